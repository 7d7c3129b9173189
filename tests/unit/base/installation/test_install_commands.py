"""The install command in a "missing package" message targets the running environment, however it was created."""

from __future__ import annotations

import sys
from importlib import metadata
from pathlib import Path

import pytest

from pykbroker.base.installation import install_commands
from pykbroker.base.installation.install_commands import extra_install_command, install_command
from tests.support.paths import ROOT


@pytest.fixture
def environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """An environment with a space in its path, whose pip is not the first on the PATH."""
    folder = tmp_path / "my env"
    (folder / "bin").mkdir(parents=True)
    monkeypatch.setattr(sys, "prefix", str(folder))
    monkeypatch.setattr(sys, "executable", str(folder / "bin" / "python"))
    monkeypatch.setattr(install_commands, "find_spec", lambda _name: object())
    monkeypatch.setattr(install_commands, "which", lambda _name: "/usr/bin/pip")
    return folder


def test_pip_is_named_by_path_unless_it_is_on_the_path(
    environment: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert install_command(["a>=1", "b"]) == f"'{environment}/bin/python' -m pip install 'a>=1' b"
    monkeypatch.setattr(install_commands, "which", lambda _name: f"{environment}/bin/pip")
    assert install_command(["b"]) == "pip install b"


def test_windows_command_uses_double_quotes(environment: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its shells have no single quotes, and would treat an unquoted > as a redirection."""
    monkeypatch.setattr(sys, "platform", "win32")
    assert install_command(["a>=1", "b"]) == f'"{environment}/bin/python" -m pip install "a>=1" b'


def test_environment_without_pip_uses_an_outside_installer(
    environment: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(install_commands, "find_spec", lambda _name: None)
    python = f"'{environment}/bin/python'"
    assert install_command(["b"]) == f"pip --python {python} install b"
    (environment / "pyvenv.cfg").write_text("home = /usr/bin\nuv = 0.9.1\n")
    assert install_command(["b"]) == f"uv pip install --python {python} b"


def test_pipx_environment_uses_inject(environment: Path) -> None:
    (environment / "pipx_metadata.json").touch()
    assert install_command(["b"]) == "pipx inject 'my env' b"


def test_extra_is_installed_by_its_package_names(monkeypatch: pytest.MonkeyPatch) -> None:
    """A package index may have no project named pykbroker, or an unrelated one."""
    for extra, package in (("auth", "cryptography>="), ("parquet", "pyarrow>="), ("conformance", "jinja2>=")):
        command = extra_install_command(extra)
        assert package in command
        assert "pykbroker[" not in command

    def not_installed(_name: str) -> None:
        raise metadata.PackageNotFoundError

    monkeypatch.setattr(metadata, "requires", not_installed)
    assert f"{ROOT}[auth]" in extra_install_command("auth")
