"""`pykbroker compile` says what it does, and what helps where it cannot."""

from __future__ import annotations

import os
import sys
import sysconfig
from pathlib import Path

import pytest

import wire.records
from pykbroker.cli.compile import compile as compile_command
from pykbroker.errors import StartError
from pykbroker.machine import compiling
from wire.records import COMPILED

run = compile_command.callback
assert run is not None


@pytest.fixture(autouse=True)
def package(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Path:
    """A copy of the loops, of which nothing is compiled, on a machine that could."""
    for file in Path(wire.records.__file__).parent.glob("*.py"):
        (tmp_path / file.name).write_bytes(file.read_bytes())
    monkeypatch.setattr(compiling, "PACKAGE", tmp_path)
    monkeypatch.setattr(compiling, "what_is_missing", lambda: None)
    return tmp_path


def test_it_says_what_it_gets_and_where_the_loops_go(
    package: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    asked = []
    monkeypatch.setattr(compiling, "compile_alone", asked.append)
    run()
    said = capsys.readouterr().out
    assert [tool.partition("<")[0].partition(">")[0] for tool in asked[0]] == ["mypy", "setuptools"]
    assert asked[0][0] in said
    assert str(package) in said


def test_who_may_not_write_there_is_told_so_at_once(package: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "access", lambda path, mode: False)
    with pytest.raises(StartError, match="you may not write to") as refused:
        run()
    assert str(package) in str(refused.value)


@pytest.mark.skipif(sys.platform != "linux", reason="other systems are told so, and nothing of a compiler")
@pytest.mark.parametrize(
    ("name", "value", "said"),
    [("CC", "no-such-compiler", "there is no C compiler"), ("PYKBROKER_PLAIN", "1", "unset it first")],
)
def test_what_stands_in_the_way_is_named(
    name: str, value: str, said: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.undo()
    monkeypatch.setattr(compiling, "is_there", lambda: False)
    monkeypatch.setenv(name, value)
    with pytest.raises(StartError, match=said):
        run()


def test_what_a_tool_says_is_shown_when_it_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        compiling,
        "compile_alone",
        lambda tools: compiling.run([sys.executable, "-c", "print('no space'); exit(1)"], "."),
    )
    with pytest.raises(StartError, match=r"nothing was compiled(.|\n)*no space"):
        run()


def test_loops_that_were_compiled_of_another_text_are_not_used(package: Path) -> None:
    """Also where only the types have changed on which they rely."""
    for text in ("walk.py", "batch.py"):
        compiling.made_folder().mkdir()
        for name in COMPILED:
            assert not compiling.is_there(), "a run that was interrupted leaves some"
            (compiling.made_folder() / f"{name}{sysconfig.get_config_var('EXT_SUFFIX')}").touch()
        assert compiling.is_there()
        with open(package / text, "a") as file:
            file.write("# a newer version\n")
        assert not compiling.is_there()
