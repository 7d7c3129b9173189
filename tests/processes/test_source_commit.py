"""`pykbroker version` reports the commit of its own source, and never that of another repository."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from pykbroker.base.installation.source_commit import COMMIT_FILE, source_commit

pytestmark = pytest.mark.skipif(shutil.which("git") is None, reason="Git is not installed")


def git(repository: Path, *arguments: str) -> str:
    identity = ["-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"]
    return subprocess.check_output(["git", *identity, *arguments], cwd=repository, text=True).strip()


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    (tmp_path / "file").write_text("a")
    git(tmp_path, "init", "--quiet")
    git(tmp_path, "add", "file")
    git(tmp_path, "commit", "--quiet", "--message=first")
    git(tmp_path, "-c", "tag.gpgsign=false", "tag", "--message=release", "v1.0.0")
    return tmp_path


def test_checkout_reports_its_commit_and_uncommitted_changes(checkout: Path) -> None:
    commit = git(checkout, "rev-parse", "--short=8", "HEAD")
    assert source_commit(checkout) == commit
    (checkout / "file").write_text("changed")
    assert source_commit(checkout) == f"{commit}-dirty"


def test_package_inside_another_repository_reports_only_a_recorded_commit(checkout: Path) -> None:
    packages = checkout / "site-packages"
    (packages / "pykbroker").mkdir(parents=True)
    assert source_commit(packages) is None
    (packages / COMMIT_FILE).write_text("0123abcd\n")
    assert source_commit(packages) == "0123abcd"


def test_commit_is_unknown_without_git(checkout: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "")
    assert source_commit(checkout) is None
