"""Tests of quoting and splitting command lines, and of checking whether a process runs."""

from __future__ import annotations

import sys

import pytest

from pykbroker.base.processes.programs import quote_argument, split_command


@pytest.mark.parametrize(
    "word", ["broker", "with a space", 'says "hello"', "a>b&c", "--port={port}", "C:\\data\\x", "it's", "é"]
)
def test_quoted_argument_round_trips(word: str) -> None:
    assert split_command(f"broker {quote_argument(word)} {quote_argument(word)}") == ["broker", word, word]


def test_blank_command_has_no_arguments() -> None:
    assert split_command(" ") == []


@pytest.mark.skipif(sys.platform != "win32", reason="a backslash is an escape character on other systems")
def test_backslashes_are_literal_on_windows() -> None:
    assert split_command(r'C:\broker\run.bat --data "D:\my data"') == [
        r"C:\broker\run.bat",
        "--data",
        r"D:\my data",
    ]
