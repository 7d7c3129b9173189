"""How to start another Python interpreter for one of pykbroker's modules."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from importlib.machinery import PathFinder
from typing import NamedTuple

STANDARD_LIBRARY = os.path.dirname(os.__file__)


class PythonCommand(NamedTuple):
    """The command line and the environment of a child process."""

    arguments: list[str]
    environ: dict[str, str]


def python_command(
    module: str, *arguments: str, environ: Mapping[str, str] | None = None, inherits_path: bool = True
) -> PythonCommand:
    """Return a command that runs a module.

    A plain `python -m` searches the working directory first, and would import a user's `queue.py` instead of Python's.

    Args:
        environ: The child's environment variables. The default is those of this process.
        inherits_path: The child gets this process's `sys.path`, and so finds the same modules.
    """
    child_environ = dict(os.environ if environ is None else environ)
    if inherits_path:
        # A launcher script may have added a Path object, which imports ignore.
        module_paths = [entry for entry in sys.path if isinstance(entry, str)]
        if _shadows_encodings(module_paths):
            module_paths.insert(0, STANDARD_LIBRARY)
        child_environ["PYTHONPATH"] = os.pathsep.join(module_paths)
    return PythonCommand([sys.executable, "-P", "-m", module, *arguments], child_environ)


def _shadows_encodings(module_paths: list[str]) -> bool:
    """Return whether a user's module would replace `encodings`, without which Python cannot start.

    This process imported it before `python -m` added the working directory to the path, but PYTHONPATH applies earlier.
    """
    found = PathFinder.find_spec("encodings", module_paths)
    return found != PathFinder.find_spec("encodings", [STANDARD_LIBRARY])
