"""Fail if installing the required dependencies needs a source build that KNOWN_BUILDS does not list.

    python .ci/check_dependencies.py [pyproject.toml]

Like pip, uv chooses the newest allowed version of each package, even if only an older one has a wheel. It resolves all
platforms at once and installs nothing. It ignores the files published after INDEX_DATE, so a third party's new release
cannot change the result.

Where the newest versions need a build, `pip install --only-binary :all:` chooses older ones. The check also fails if a
lower bound excludes those on one of OLDER_WHEELS.
"""

from __future__ import annotations

import subprocess
import sys
import tomllib
from collections.abc import Iterator
from fnmatch import fnmatchcase
from itertools import product
from typing import Any, NamedTuple

from packaging.markers import Marker
from packaging.tags import Tag, compatible_tags, cpython_tags, mac_platforms
from packaging.utils import parse_wheel_filename

INDEX_DATE = "2026-12-29T00:00:00Z"
PYTHONS = ("3.11", "3.12", "3.13", "3.14", "3.14t", "3.15")  # "t" is the free-threaded build.

KNOWN_BUILDS = {
    "confluent-kafka": ["glibc-2.17-*", "musl-*"],
    "cramjam": ["glibc-2.17-*"],
}
"""The targets on which a package is already built from source, as patterns for "PLATFORM PYTHON"."""

OLDER_WHEELS = (("x86_64-manylinux2014", "3.11"), ("x86_64-manylinux2014", "3.12"))
"""The targets with known builds on which older versions have wheels, as uv's platform and the Python version."""


class Platform(NamedTuple):
    """An operating system, as `platform.system` names it, with its CPU and the platform tags of its wheels."""

    system: str
    machine: str
    tags: list[str]


def glibc(minor: int, machine: str) -> Platform:
    tags = [f"manylinux_2_{each}_{machine}" for each in range(5, minor + 1)]
    tags += [f"manylinux{name}_{machine}" for name in ("1", "2010", "2014")]
    return Platform("Linux", machine, tags)


def musl(machine: str) -> Platform:
    return Platform("Linux", machine, [f"musllinux_1_1_{machine}", f"musllinux_1_2_{machine}"])


def macos(major: int, machine: str) -> Platform:
    return Platform("Darwin", machine, list(mac_platforms((major, 0), machine)))


PLATFORMS = {
    "glibc-2.17-x86_64": glibc(17, "x86_64"),
    "glibc-2.28-x86_64": glibc(28, "x86_64"),
    "glibc-2.28-aarch64": glibc(28, "aarch64"),
    "musl-x86_64": musl("x86_64"),
    "musl-aarch64": musl("aarch64"),
    "macos-13-x86_64": macos(13, "x86_64"),
    "macos-13-arm64": macos(13, "arm64"),
    "macos-15-arm64": macos(15, "arm64"),
    "windows-x86_64": Platform("Windows", "AMD64", ["win_amd64"]),
}


def compile_command(project: str, python: str) -> list[str]:
    command = [sys.executable, "-m", "uv", "pip", "compile", project, "--quiet"]
    command += ["--python", sys.executable, "--python-version", python]
    return [*command, "--exclude-newer", INDEX_DATE]


def resolve(project: str) -> list[dict[str, Any]]:
    """Return the packages of a lock file (PEP 751) for all platforms, each with its marker and its wheels."""
    command = [*compile_command(project, PYTHONS[0]), "--universal", "--format", "pylock.toml"]
    lock = subprocess.run(command, stdout=subprocess.PIPE, encoding="utf-8", check=True).stdout
    return list(tomllib.loads(lock)["packages"])


def lost_wheels(project: str) -> Iterator[str]:
    """Yield uv's explanation for each of OLDER_WHEELS on which no allowed version has a wheel."""
    for platform, python in OLDER_WHEELS:
        command = [*compile_command(project, python), "--python-platform", platform, "--only-binary", ":all:"]
        result = subprocess.run(command, capture_output=True, encoding="utf-8", check=False)
        if result.returncode:
            yield f"The dependencies do not resolve from wheels on {platform} {python}:\n{result.stderr}"


def supported_tags(platform: Platform, python: str) -> set[Tag]:
    major, minor = python.removesuffix("t").split(".")
    version = (int(major), int(minor))
    abi = "cp" + python.replace(".", "")
    native = cpython_tags(version, [abi], platform.tags)
    pure = compatible_tags(version, f"cp{major}{minor}", platform.tags)
    return {*native, *pure}


def marker_environment(platform: Platform, python: str) -> dict[str, str]:
    version = python.removesuffix("t")
    is_windows = platform.system == "Windows"
    return {
        "implementation_name": "cpython",
        "platform_python_implementation": "CPython",
        "python_version": version,
        "python_full_version": f"{version}.0",
        "os_name": "nt" if is_windows else "posix",
        "sys_platform": "win32" if is_windows else platform.system.lower(),
        "platform_system": platform.system,
        "platform_machine": platform.machine,
    }


def wheel_tags(package: dict[str, Any]) -> set[Tag]:
    tags: set[Tag] = set()
    for wheel in package.get("wheels", ()):
        file_name = wheel.get("name") or wheel["url"].rpartition("/")[2]
        *_, file_tags = parse_wheel_filename(file_name)
        tags |= file_tags
    return tags


def source_builds(packages: list[dict[str, Any]]) -> Iterator[tuple[str, str]]:
    """Yield the name and the target wherever a package is needed but has no wheel."""
    for (platform_name, platform), python in product(PLATFORMS.items(), PYTHONS):
        tags = supported_tags(platform, python)
        environment = marker_environment(platform, python)
        for package in packages:
            is_needed = "marker" not in package or Marker(package["marker"]).evaluate(environment)
            if is_needed and tags.isdisjoint(wheel_tags(package)):
                yield package["name"], f"{platform_name} {python}"


def new_builds(packages: list[dict[str, Any]]) -> list[str]:
    return [
        f"{name} has no wheel for {target}"
        for name, target in source_builds(packages)
        if not any(fnmatchcase(target, known) for known in KNOWN_BUILDS.get(name, ()))
    ]


def main(project: str = "pyproject.toml") -> None:
    packages = resolve(project)
    if problems := [*sorted(new_builds(packages)), *lost_wheels(project)]:
        sys.exit("\n".join([*problems, "Use another version or library, or make it an optional extra."]))
    print(f"{len(packages)} packages need no new source build on {len(PLATFORMS) * len(PYTHONS)} targets")


if __name__ == "__main__":
    main(*sys.argv[1:])
