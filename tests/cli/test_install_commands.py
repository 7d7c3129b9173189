"""The command that messages give for a missing package adds it to the environment that runs, however that was made."""

from __future__ import annotations

import sys
from importlib import metadata
from pathlib import Path

import pytest

from pykbroker.machine import install_commands
from pykbroker.machine.install_commands import extra_install_command, install_command


@pytest.fixture
def environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """One in a folder with a blank in its name; with pip, which is not the first on the PATH."""
    folder = tmp_path / "my env"
    (folder / "bin").mkdir(parents=True)
    monkeypatch.setattr(sys, "prefix", str(folder))
    monkeypatch.setattr(sys, "executable", str(folder / "bin" / "python"))
    monkeypatch.setattr(install_commands, "find_spec", lambda _name: object())
    monkeypatch.setattr(install_commands, "which", lambda _name: "/usr/bin/pip")
    return folder


def test_pip(environment: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert install_command(["a>=1", "b"]) == f"'{environment}/bin/python' -m pip install 'a>=1' b"
    monkeypatch.setattr(install_commands, "which", lambda _name: f"{environment}/bin/pip")
    assert install_command(["b"]) == "pip install b"


def test_shells_of_windows_know_no_single_quotes(environment: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """And would write to a file what stands behind a >."""
    monkeypatch.setattr(sys, "platform", "win32")
    assert install_command(["a>=1", "b"]) == f'"{environment}/bin/python" -m pip install "a>=1" b'


def test_environments_without_pip(environment: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(install_commands, "find_spec", lambda _name: None)
    python = f"'{environment}/bin/python'"
    assert install_command(["b"]) == f"pip --python {python} install b"
    (environment / "pyvenv.cfg").write_text("home = /usr/bin\nuv = 0.9.1\n")
    assert install_command(["b"]) == f"uv pip install --python {python} b"


def test_pipx(environment: Path) -> None:
    (environment / "pipx_metadata.json").touch()
    assert install_command(["b"]) == "pipx inject 'my env' b"


def test_an_extra_is_named_by_its_packages(monkeypatch: pytest.MonkeyPatch) -> None:
    """An index may have nothing of the name pykbroker, or something else."""
    for extra, package in (("auth", "cryptography>="), ("parquet", "pyarrow>="), ("conformance", "jinja2>=")):
        command = extra_install_command(extra)
        assert package in command
        assert "pykbroker[" not in command

    def not_installed(_name: str) -> None:
        raise metadata.PackageNotFoundError

    monkeypatch.setattr(metadata, "requires", not_installed)
    assert f"{Path(__file__).parents[2]}[auth]" in extra_install_command("auth")
