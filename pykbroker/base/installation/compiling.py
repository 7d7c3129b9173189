"""Build the C extension of wire/records, for `pip install` (hatch_build.py) and `pykbroker compile`.

Cython translates the source into C, and the C compiler is called directly, because installing and importing setuptools
would take longer than compiling. wire/records/__init__.py describes how the extension is found, and
docs/decisions/0009-c-extension.md gives the reasons for this design.

The build hook imports this module before any dependency is installed, so it uses only the standard library.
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
from concurrent.futures import ThreadPoolExecutor  # noqa: TID251 - No broker runs this code.
from pathlib import Path
from tempfile import TemporaryDirectory

import wire.records

PACKAGE = Path(wire.records.__file__).parent
CYTHON_REQUIREMENT = "cython>=3.3,<4"
C_FLAGS = ("-O1", "-DNDEBUG")  # -O2 takes half as long again to compile and is no faster per message

# Without the types of parsing.pxd, Cython would build an extension that works but is hardly faster than plain Python.
SELF_TEST = """
from wire.records import checksums, key_offsets, parsing
assert parsing.IS_COMPILED, "the extension was not imported"
assert not hasattr(parsing, "_skip_headers"), "the types of parsing.pxd were not applied"
assert not hasattr(key_offsets.KeyOffsets, "_find"), "the types of key_offsets.pxd were not applied"
assert not hasattr(checksums, "_uint32"), "the types of checksums.pxd were not applied"
assert parsing.validate_records(memoryview(bytes([12, 0, 6, 0, 1, 1, 0])), 1) == 3
"""


class BuildError(Exception):
    """A build tool failed. The message contains its output."""


def c_compiler() -> list[str] | None:
    """Return the command in $CC, or else the compiler that built Python or `cc`. Return None if it is not installed."""
    chosen = os.environ.get("CC")
    for candidate in [chosen] if chosen else [sysconfig.get_config_var("CC") or "", "cc"]:
        command = shlex.split(candidate)
        if command and shutil.which(command[0]):
            return command
    return None


def why_unavailable() -> str | None:
    """Return the reason why the extension cannot be built on this machine, or None if it can."""
    is_cpython = platform.python_implementation() == "CPython"
    if not is_cpython or sysconfig.get_config_var("Py_GIL_DISABLED") or sys.maxsize < 2**32:
        return "it needs a 64-bit CPython that is not a free-threaded build"
    if platform.system() not in ("Linux", "Darwin"):
        return "it is supported on Linux and macOS only"
    if os.environ.get("PYKBROKER_PLAIN") == "1":
        return "PYKBROKER_PLAIN=1 disables it; unset that environment variable first"
    if c_compiler() is None:
        return "there is no C compiler; run `apt install gcc` on Debian and Ubuntu, or `xcode-select --install` on macOS"
    if not Path(sysconfig.get_path("include"), "Python.h").exists():
        return "Python's header files are missing; run `apt install python3-dev` on Debian and Ubuntu"
    return None


def extension_path(package: Path, module: str = "parsing") -> Path:
    """Return the file from which this Python imports a compiled module, for the current sources in `package`."""
    directory = wire.records.extension_directory(str(package))
    return Path(directory, f"{module}{sysconfig.get_config_var('EXT_SUFFIX')}")


def build_extension(scratch: Path, python: str = sys.executable, flags: Sequence[str] = C_FLAGS) -> Path:
    """Copy the package `wire` into the directory `scratch`, build the extension there, and return its directory.

    Args:
        python: An interpreter that has Cython installed.
        flags: Options for the C compiler.

    Raises BuildError or OSError.
    """
    unneeded = shutil.ignore_patterns("__pycache__", "compiled-*", "messages")
    shutil.copytree(PACKAGE.parent, scratch / "wire", ignore=unneeded)
    package = scratch / "wire" / "records"
    directory = extension_path(package).parent
    directory.mkdir()
    link = ["-bundle", "-undefined", "dynamic_lookup"] if platform.system() == "Darwin" else ["-shared"]
    includes = [f"-I{sysconfig.get_path(name)}" for name in ("include", "platinclude")]
    compiler = c_compiler() or ["cc"]

    def build(module: str) -> None:
        target = str(extension_path(package, module))
        run([python, "-m", "cython", f"wire/records/{module}.py", "-o", f"{module}.c"], scratch)
        run([*compiler, *link, "-fPIC", *flags, *includes, f"{module}.c", "-o", target], scratch)

    with ThreadPoolExecutor() as pool:
        list(pool.map(build, wire.records.EXTENSION_MODULES))
    return directory


def build_tested_extension(scratch: Path, python: str = sys.executable) -> Path:
    """Call `build_extension`, and check that the result can be imported and works."""
    extension = build_extension(scratch, python)
    run_self_test(scratch)
    return extension


def run_self_test(root: Path) -> None:
    """Test the extension of the package `wire` in the directory `root`, or raise BuildError."""
    run([sys.executable, "-I", "-c", f"import sys; sys.path.insert(0, '.'){SELF_TEST}"], root)


def has_working_extension(root: Path) -> bool:
    """Return whether a checkout already has an extension for its current sources and this Python."""
    try:
        run_self_test(root)
    except (BuildError, OSError):
        return False
    return True


def install_extension(built: Path) -> None:
    """Copy an extension's directory into the package, and delete those of other sources. Raises OSError."""
    target = PACKAGE / built.name
    for directory in PACKAGE.glob("compiled-*"):
        if directory != target:
            shutil.rmtree(directory)
    target.mkdir(exist_ok=True)
    # All modules are copied first and then renamed, because a broker may be starting.
    copies = {
        file.name: shutil.copy(file, target / f"{file.name}.{os.getpid()}.tmp")
        for file in sorted(built.iterdir())
    }
    for name, copy in copies.items():
        os.replace(copy, target / name)


def compile_in_temporary_environment() -> None:
    """Build and install the extension without adding Cython to the user's environment. Raises BuildError or OSError."""
    with TemporaryDirectory() as directory:
        scratch = Path(directory)
        python = str(scratch / "venv" / "bin" / "python")
        run([sys.executable, "-m", "venv", "venv"], scratch)
        options = ["--quiet", "--disable-pip-version-check", "--no-compile"]
        run([python, "-m", "pip", "install", *options, CYTHON_REQUIREMENT], scratch)
        install_extension(build_tested_extension(scratch, python))


def run(command: Sequence[str], directory: Path) -> None:
    """Run a build tool. Raises BuildError with the end of its output if it fails."""
    done = subprocess.run(
        command, cwd=directory, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace"
    )
    if done.returncode:
        raise BuildError(f"`{shlex.join(command)[:100]}` failed:\n{done.stdout.strip()[-3000:]}")
