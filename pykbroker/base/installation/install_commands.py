"""Builds the command that installs an optional dependency, using the tool that installed pykbroker.

The command names the packages themselves. `pip install 'pykbroker[auth]'` would look up pykbroker in an index, but this
copy may come from a checkout, a wheel or a git URL, and the index may have no such package or a different one.
"""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Iterable
from importlib import metadata
from importlib.util import find_spec
from shutil import which

from pykbroker.base.installation.name_clashes import ROOT
from pykbroker.base.processes.programs import quote_argument

EXTRA_REQUIREMENT = re.compile(r"(?P<package>[^;]+);.*\bextra *== *['\"](?P<extra>[^'\"]+)['\"]")


def extra_install_command(extra: str) -> str:
    """Return the command that installs the packages of an extra in pyproject.toml."""
    requirements = extra_requirements(extra)
    if requirements:
        return install_command(requirements)
    return install_command([f"{ROOT}[{extra}]"])


def extra_requirements(extra: str) -> list[str]:
    """Return an extra's requirements, or none if pykbroker runs from a source tree that is not installed."""
    try:
        declared = metadata.requires("pykbroker") or []
    except metadata.PackageNotFoundError:
        return []
    requirements = map(EXTRA_REQUIREMENT.match, declared)
    return [match["package"].strip() for match in requirements if match and match["extra"] == extra]


def install_command(packages: Iterable[str]) -> str:
    """Return the command that installs these requirements."""
    return f"{installer()} {' '.join(map(quote_argument, packages))}"


def installer() -> str:
    """Return the install command for the running environment, even if another pip comes first on the PATH."""
    python, bin_directory = quote_argument(sys.executable), os.path.dirname(sys.executable)
    if os.path.exists(os.path.join(sys.prefix, "pipx_metadata.json")):
        return f"pipx inject {quote_argument(os.path.basename(sys.prefix))}"
    if find_spec("pip") is not None:
        is_first = sys.prefix != sys.base_prefix and os.path.dirname(which("pip") or "") == bin_directory
        return "pip install" if is_first else f"{python} -m pip install"
    return f"uv pip install --python {python}" if is_uv_environment() else f"pip --python {python} install"


def is_uv_environment() -> bool:
    """Return whether uv created this environment, which then has no pip."""
    try:
        with open(os.path.join(sys.prefix, "pyvenv.cfg"), encoding="utf-8") as file:
            return any(line.partition("=")[0].strip() == "uv" for line in file)
    except OSError:
        return False
