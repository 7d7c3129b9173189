"""The kind of programs that this machine executes."""

from __future__ import annotations

import platform

ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}  # Docker's names, where they differ


def docker_platform() -> str:
    """Return the operating system and the CPU architecture as Docker names them, such as linux/amd64."""
    machine = platform.machine().lower()
    return f"{platform.system().lower()}/{ARCHITECTURES.get(machine, machine)}"


def kernel_release() -> str:
    """Return the release of this machine's kernel, in the form in which Docker reports its own."""
    return platform.release()
