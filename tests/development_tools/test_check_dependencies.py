"""The check of the dependencies' wheels reports a new source build, and only where the package is needed."""

from __future__ import annotations

import re
import runpy

from tests.support.paths import ROOT

CHECK = runpy.run_path(str(ROOT / ".ci/check_dependencies.py"))
new_builds = CHECK["new_builds"]


def package(name, *tags, **fields):
    wheels = [{"url": f"https://example.org/{name}-1.0-{tag}.whl"} for tag in tags]
    return {"name": name, "wheels": wheels, **fields}


def test_pure_wheel_serves_every_target() -> None:
    assert new_builds([package("pure", "py3-none-any")]) == []


def test_wheel_for_a_newer_system_does_not_count() -> None:
    marker = "sys_platform == 'darwin' and platform_machine == 'arm64' and python_version == '3.12'"
    native = package("native", "cp312-cp312-macosx_15_0_arm64", marker=marker)
    assert new_builds([native]) == ["native has no wheel for macos-13-arm64 3.12"]


def test_stable_abi_does_not_serve_free_threaded_python() -> None:
    native = package("native", "cp39-abi3-win_amd64", marker="os_name == 'nt'")
    assert new_builds([native]) == ["native has no wheel for windows-x86_64 3.14t"]


def test_known_build_is_allowed_only_on_its_targets() -> None:
    builds = new_builds([package("confluent-kafka")])
    assert "confluent-kafka has no wheel for windows-x86_64 3.11" in builds
    assert "confluent-kafka has no wheel for musl-x86_64 3.11" not in builds


def test_every_supported_python_is_checked() -> None:
    declared = re.findall(r"Python :: (3\.\d+)", (ROOT / "pyproject.toml").read_text())
    (newest,) = re.findall(r"find_python\.sh ([\d.]+)", (ROOT / ".ci/full").read_text())
    assert newest in declared
    assert set(declared) <= set(CHECK["PYTHONS"])
