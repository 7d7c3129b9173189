"""Detection of a project's own `wire` or `zk` module, which collides with pykbroker's packages of these names."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable, Iterator
from importlib.machinery import PathFinder

PACKAGES = ("wire", "zk")
ROOT = os.path.abspath(os.path.join(os.path.dirname(__file__), "..", "..", ".."))
"""The directory that contains pykbroker/, wire/ and zk/."""


def _foreign_modules(search_paths: Iterable[list[str]]) -> Iterator[tuple[str, str]]:
    """Yield the name and file of each `wire` or `zk` that one of the search paths resolves to another project's module."""
    for path in search_paths:
        for name in PACKAGES:
            spec = PathFinder.find_spec(name, path)
            if spec is not None and spec.origin is not None:
                sibling = os.path.join(os.path.dirname(os.path.dirname(spec.origin)), "pykbroker")
                if not (spec.submodule_search_locations and os.path.isdir(sibling)):
                    yield name, spec.origin


def _message(name: str, file: str) -> str:
    return (
        f"the module {name!r} ({file}) has the same name as one of pykbroker's packages; install pykbroker outside "
        "this environment, with `pipx install` or `uv tool install`, and use `pykbroker run -- COMMAND`"
    )


def describe_clash() -> str | None:
    """Describe a collision in either direction: the project's module may hide pykbroker's, or be hidden by it."""
    found = next(_foreign_modules([entry] for entry in sys.path), None)
    return None if found is None else _message(*found)


def require_own_packages() -> None:
    """Raise ImportError if `import wire` or `import zk` would load another project's module."""
    for name, file in _foreign_modules([sys.path]):
        raise ImportError(_message(name, file), name=name)


def prefer_own_packages() -> None:
    """Let pykbroker's packages win over a module on PYTHONPATH. Only the command line may do this: it owns its process."""
    if any(_foreign_modules([sys.path])):
        sys.path.insert(0, ROOT)
