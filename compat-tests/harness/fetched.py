"""Third-party programs, downloaded or built once into the suite's cache."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

SUITE = Path(__file__).parents[1]


def cache_dir(folder: Path) -> Path:
    """Return `folder`/.cache in a checkout. An installed suite may be read-only, so it uses the user's cache."""
    if SUITE.name == "compat-tests":
        return folder / ".cache"
    user_cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    return user_cache / SUITE.name / folder.relative_to(SUITE)


CACHE = cache_dir(SUITE) / "fetched"
TIMEOUT_S = 900
PIP = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-deps"]


class Unavailable(Exception):
    """A program cannot be downloaded or built on this machine."""


def install_wheels(*requirements: str, timeout_s: float = TIMEOUT_S) -> Path:
    """Install wheels (`name==version`) without their dependencies and return the directory, or raise Unavailable."""
    target = CACHE / requirements[0]
    with build_lock(target):
        if not target.exists():
            fresh = CACHE / f"{target.name}.new"
            shutil.rmtree(fresh, ignore_errors=True)
            run_build_step([*PIP, "--target", str(fresh), *requirements], timeout_s=timeout_s)
            fresh.rename(target)
    return target


def build_go_program(source: Path) -> Path:
    """Build the Go program in this directory and return the binary, or raise Unavailable."""
    target = CACHE / source.name
    files = [*source.glob("*.go"), source / "go.mod"]
    with build_lock(target):
        if not target.exists() or target.stat().st_mtime < max(file.stat().st_mtime for file in files):
            run_build_step(["go", "build", "-p", "1", "-o", str(target), "."], source)
    return target


def run_build_step(command: list[str], folder: Path | None = None, timeout_s: float = TIMEOUT_S) -> None:
    """Run a build command. On failure, raise Unavailable with the end of its output."""
    if shutil.which(command[0]) is None:
        raise Unavailable(f"{command[0]} is not installed")
    try:
        done = subprocess.run(
            command,
            cwd=folder,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=timeout_s,
        )
    except subprocess.TimeoutExpired:
        raise Unavailable(f"{command[0]} timed out after {timeout_s} s") from None
    if done.returncode:
        raise Unavailable(f"{' '.join(command[:4])} failed:\n{done.stdout[-2000:]}")


@contextmanager
def build_lock(target: Path) -> Iterator[None]:
    """Hold a file lock, so that only one test process builds the target."""
    target.parent.mkdir(parents=True, exist_ok=True)
    with open(target.with_name(f"{target.name}.lock"), "w") as lock:
        if sys.platform != "win32":  # On Windows, each process builds it.
            import fcntl

            fcntl.flock(lock, fcntl.LOCK_EX)
        yield
