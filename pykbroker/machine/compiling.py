"""Compiles the loops over records: for `pykbroker compile`, and for wheels that are given to others (hatch_build.py).

mypyc makes C of the same files that run as plain Python elsewhere; wire/records/__init__.py says how the compiled ones are
found, and docs/decisions/0009-compiled-walks.md why it is so.
"""

from __future__ import annotations

import os
import platform
import shlex
import shutil
import subprocess
import sys
import sysconfig
from collections.abc import Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

import wire.records

PACKAGE = Path(wire.records.__file__).parent
SERVED = {("Linux", "x86_64"), ("Linux", "aarch64"), ("Darwin", "x86_64"), ("Darwin", "arm64")}
"""Elsewhere mypy may have no wheel, and its parser would need Rust, or the compiler is another one."""

# Runs in a copy of the text, so that neither setuptools nor mypy reads pyproject.toml or leaves files behind. It ends by
# importing what it made.
SCRIPT = """
import shutil, subprocess, sys
from mypyc.build import mypycify
from setuptools import setup
from wire.records import COMPILED, compiled_folder

files = [f"wire/records/{name}.py" for name in COMPILED]
options = ["--ignore-missing-imports", "--follow-imports=silent", "--cache-dir=/dev/null"]
modules = mypycify(options + files, group_name="wire.records.walks", debug_level="0", opt_level="1")
setup(name="walks", ext_modules=modules, script_args=["--quiet", "build_ext", "--build-lib", "made"])
shutil.copytree("made/wire/records", compiled_folder("wire/records"))
check = "from wire.records import record, retain, walk; assert walk.IS_COMPILED"
subprocess.run([sys.executable, "-c", check], check=True)
"""


class CannotCompile(Exception):
    """Its text says why, and what helps."""


def what_is_missing() -> str | None:
    """Why nothing can be compiled on this machine; None: it can."""
    compiler = shlex.split(os.environ.get("CC") or sysconfig.get_config_var("CC") or "")
    if platform.python_implementation() != "CPython" or sysconfig.get_config_var("Py_GIL_DISABLED"):
        return "only the usual CPython can use compiled loops, and this is another Python"
    if (platform.system(), platform.machine()) not in SERVED:
        return "that is done on Linux and macOS alone, on processors of the kinds x86_64 and ARM64"
    if os.environ.get("PYKBROKER_PLAIN") == "1":
        return "PYKBROKER_PLAIN=1 has brokers leave compiled loops aside; unset it first"
    if not compiler or shutil.which(compiler[0]) is None:
        return "there is no C compiler; on Debian and Ubuntu `apt install gcc` brings one, on macOS `xcode-select --install`"
    if not Path(sysconfig.get_path("include"), "Python.h").exists():
        return "Python's headers are missing; on Debian and Ubuntu `apt install python3-dev` brings them"
    return None


def is_there() -> bool:
    """Whether this text is compiled for this Python."""
    folder, suffix = made_folder(), sysconfig.get_config_var("EXT_SUFFIX")
    return all((folder / f"{name}{suffix}").exists() for name in wire.records.COMPILED)


def made_folder() -> Path:
    return Path(wire.records.compiled_folder(str(PACKAGE)))


def compile_by(python: str) -> Path:
    """Makes them beside their text. python: has mypy and setuptools. Raises: CannotCompile, OSError."""
    with TemporaryDirectory() as scratch:
        text = shutil.ignore_patterns("__pycache__", "compiled-*")
        shutil.copytree(PACKAGE.parent, Path(scratch, "wire"), ignore=text)
        run([python, "-c", SCRIPT], scratch)
        (made,) = Path(scratch, "wire/records").glob("compiled-*")
        folder = made_folder()
        for old in PACKAGE.glob("compiled-*"):
            if old != folder:
                shutil.rmtree(old)
        folder.mkdir(exist_ok=True)
        # First what the others load: a broker may start at this moment.
        for file in sorted(made.iterdir(), key=lambda file: "__mypyc" not in file.name):
            new = folder / f"{file.name}.new"
            shutil.copy(file, new)
            new.replace(folder / file.name)
        return folder


def compile_alone(tools: Sequence[str]) -> None:
    """The same with tools that go again, whatever this environment has. Raises: CannotCompile, OSError."""
    with TemporaryDirectory() as scratch:
        run([sys.executable, "-m", "venv", scratch], scratch)
        python = str(Path(scratch, "bin", "python"))
        run([python, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", *tools], scratch)
        compile_by(python)


def run(command: Sequence[str], folder: str) -> None:
    """Raises: CannotCompile, with what it has said."""
    done = subprocess.run(command, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    if done.returncode:
        raise CannotCompile(f"`{shlex.join(command)[:100]}` failed:\n{done.stdout.strip()[-3000:]}")
