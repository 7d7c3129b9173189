"""`pykbroker compile` reports what it does, and how to fix what prevents it."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from pykbroker.base.installation import compiling
from pykbroker.cli.installation.compile import compile as compile_command
from pykbroker.errors import StartError
from wire.records import EXTENSION_SOURCES

run = compile_command.callback
assert run is not None


@pytest.fixture(autouse=True)
def package(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Path:
    """A copy of wire/records without an extension."""
    unneeded = shutil.ignore_patterns("__pycache__", "compiled-*", "messages")
    shutil.copytree(compiling.PACKAGE.parent, tmp_path / "wire", ignore=unneeded)
    monkeypatch.setattr(compiling, "PACKAGE", tmp_path / "wire" / "records")
    return compiling.PACKAGE


@pytest.fixture
def has_compiler(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(compiling, "why_unavailable", lambda: None)


def install_dummy_extension() -> None:
    built = compiling.PACKAGE.parents[1] / compiling.extension_path(compiling.PACKAGE).relative_to(
        compiling.PACKAGE
    )
    built.parent.mkdir()
    built.write_bytes(b"not a shared library")
    compiling.install_extension(built.parent)


@pytest.mark.usefixtures("has_compiler")
def test_extension_is_built_once(
    package: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(compiling, "compile_in_temporary_environment", install_dummy_extension)
    run()
    assert str(package) in capsys.readouterr().out
    run()
    assert capsys.readouterr().out == "The C extension is already built.\n"


@pytest.mark.usefixtures("has_compiler")
def test_read_only_package_is_reported(package: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "access", lambda path, mode: False)
    with pytest.raises(StartError, match="is not writable") as refused:
        run()
    assert str(package) in str(refused.value)


@pytest.mark.skipif(sys.platform != "linux", reason="other systems may be unsupported altogether")
@pytest.mark.parametrize(
    ("name", "value", "reason"),
    [("CC", "no-such-compiler", "there is no C compiler"), ("PYKBROKER_PLAIN", "1", "unset that")],
)
def test_obstacle_is_named(name: str, value: str, reason: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PYKBROKER_PLAIN", raising=False)
    monkeypatch.setenv(name, value)
    with pytest.raises(StartError, match=reason):
        run()


@pytest.mark.usefixtures("has_compiler")
def test_output_of_a_failed_tool_is_shown(package: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    tool = [sys.executable, "-c", "print('no' + ' space'); exit(1)"]
    monkeypatch.setattr(compiling, "compile_in_temporary_environment", lambda: compiling.run(tool, package))
    with pytest.raises(StartError, match=r"remains plain Python(.|\n)*no space"):
        run()


@pytest.mark.parametrize("source", EXTENSION_SOURCES)
def test_stale_extension_is_not_imported_and_later_deleted(package: Path, source: str) -> None:
    def imported_file() -> Path:
        program = "import importlib.util as u; print(u.find_spec('wire.records.parsing').origin)"
        environ = os.environ | {"PYKBROKER_PLAIN": ""}
        found = subprocess.check_output(
            [sys.executable, "-c", program], cwd=package.parents[1], env=environ, text=True
        )
        return Path(found.strip()).resolve()

    install_dummy_extension()
    assert imported_file() == compiling.extension_path(package).resolve()
    with open(package / source, "a") as file:
        file.write("# edited\n")
    assert imported_file() == (package / "parsing.py").resolve()
    install_dummy_extension()
    assert list(package.glob("compiled-*/*")) == [compiling.extension_path(package)]
