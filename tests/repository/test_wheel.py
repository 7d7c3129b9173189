"""The build hook chooses the wheel's contents and its manylinux tag. `make dist` builds a real wheel."""

from __future__ import annotations

import importlib.util
import re
import shutil
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest
from packaging.tags import Tag

from pykbroker.base.installation import compiling
from pykbroker.base.installation.source_commit import COMMIT_FILE
from tests.support.paths import ROOT
from wire.records.parsing import IS_COMPILED

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="other systems have no such tags")


@pytest.fixture
def hook() -> ModuleType:
    spec = importlib.util.spec_from_file_location("hatch_build", ROOT / "hatch_build.py")
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def test_readme_has_only_links_that_work_on_a_package_index(hook: ModuleType) -> None:
    readme, base = (ROOT / "README.md").read_text(), "https://example.com/pykbroker"
    targets = re.findall(r"\]\(([^)]+)\)", hook.without_relative_links(readme, base + "/", "v1"))
    assert len(targets) == readme.count("](")
    assert all(each.startswith("https://") for each in targets)
    assert {f"{base}/raw/v1/docs/tools/console.png", f"{base}/blob/v1/docs/README.md"} <= {*targets}
    unlinked = hook.without_relative_links(readme, "", "v1")
    assert re.findall(r"\]\(([^)]+)\)", unlinked) == [each for each in targets if not each.startswith(base)]
    assert "The manual lists all pages" in unlinked


def test_manylinux_tag_follows_the_newest_glibc_symbol(
    hook: ModuleType, monkeypatch: pytest.MonkeyPatch
) -> None:
    platforms = [f"manylinux_2_{minor}_x86_64" for minor in range(36, 4, -1)]
    machine = [Tag("cp311", "cp311", platform) for platform in [*platforms, "linux_x86_64"]]
    machine += [Tag("cp311", "abi3", platform) for platform in platforms]
    monkeypatch.setattr("packaging.tags.sys_tags", lambda: iter(machine))
    old, new = b"\0GLIBC_2.2.5\0GLIBC_2.14\0", b"\0GLIBC_2.9\0GLIBC_2.28\0"
    assert hook.manylinux_tag([old, b""]) == "cp311-cp311-manylinux_2_17_x86_64"
    assert hook.manylinux_tag([old, new]) == "cp311-cp311-manylinux_2_28_x86_64"
    assert hook.manylinux_tag([b"GLIBC_2.40"]) is None
    machine[:] = [Tag("cp311", "cp311", "musllinux_1_2_x86_64"), Tag("cp311", "cp311", "linux_x86_64")]
    assert hook.manylinux_tag([b""]) is None


def test_wheel_contains_the_conformance_suite_without_caches(hook: ModuleType, tmp_path: Path) -> None:
    for name in (
        "conftest.py",
        "cases/schema/test_responses.py",
        "cases/__pycache__/x.pyc",
        "reference/.cache/kafka.jar",
    ):
        file = tmp_path / "compat-tests" / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.touch()
    found = {
        Path(file).relative_to(tmp_path).as_posix(): place
        for file, place in hook.suite_files(tmp_path).items()
    }
    assert found == {
        "compat-tests/conftest.py": "pykbroker_conformance/conftest.py",
        "compat-tests/cases/schema/test_responses.py": "pykbroker_conformance/cases/schema/test_responses.py",
    }
    assert hook.suite_files(tmp_path / "nowhere") == {}


@contextmanager
def wheel_data(hook: ModuleType) -> Iterator[dict[str, Any]]:
    """Run the hook as hatchling does for a wheel, and yield what it adds."""
    data: dict[str, Any] = {"force_include": {}}
    contents = hook.WheelContents(str(ROOT), {}, None, None, "dist", "wheel")
    try:
        contents.initialize("standard", data)
        yield data
    finally:
        contents.finalize("standard", data, "")


@pytest.mark.parametrize("failure", ["no compiler", "failed build"])
def test_wheel_falls_back_to_plain_python_unless_the_extension_is_required(
    hook: ModuleType, failure: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(scratch: Path) -> Path:
        raise compiling.BuildError(failure)

    monkeypatch.setattr(compiling, "why_unavailable", lambda: failure if failure == "no compiler" else None)
    monkeypatch.setattr(compiling, "build_tested_extension", fail)
    monkeypatch.delenv("PYKBROKER_COMPILED", raising=False)
    with wheel_data(hook) as data:
        assert data.keys() == {"force_include"}
    added = [path for path in data["force_include"].values() if not path.startswith("pykbroker_conformance/")]
    assert added == [COMMIT_FILE] * (ROOT / ".git").exists() + ["pykbroker/manual"]
    monkeypatch.setenv("PYKBROKER_COMPILED", "1")
    with pytest.raises(RuntimeError, match=failure), wheel_data(hook):
        pass


def test_extension_is_reused_until_its_source_changes(tmp_path: Path) -> None:
    shutil.copytree(ROOT / "wire", tmp_path / "wire", ignore=shutil.ignore_patterns("messages"))
    assert compiling.has_working_extension(tmp_path) == IS_COMPILED
    with open(tmp_path / "wire/records/parsing.pxd", "a") as source:
        source.write("\n")
    assert not compiling.has_working_extension(tmp_path)


def test_concurrent_builds_each_have_a_complete_manual(hook, monkeypatch) -> None:
    monkeypatch.setattr(compiling, "why_unavailable", lambda: "no compiler")
    monkeypatch.delenv("PYKBROKER_COMPILED", raising=False)

    def manual_of(data):
        return next(
            Path(source) for source, path in data["force_include"].items() if path == "pykbroker/manual"
        )

    with wheel_data(hook) as first:
        with wheel_data(hook) as second:
            assert manual_of(first) != manual_of(second)
        index = manual_of(first) / "docs" / "README.md"
        links = re.findall(r"\]\(([\w./-]+)[#)]", index.read_text(encoding="utf-8"))
        assert [link for link in links if not (index.parent / link).is_file()] == []
