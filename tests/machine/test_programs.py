"""Command lines as the shells of this system take them."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from pykbroker.machine.programs import is_running, quote_argument, split_command


@pytest.mark.parametrize(
    "word", ["broker", "with a space", 'says "hello"', "a>b&c", "--port={port}", "C:\\data\\x", "it's", "é"]
)
def test_a_word_in_quotes_is_that_word(word: str) -> None:
    assert split_command(f"broker {quote_argument(word)} {quote_argument(word)}") == ["broker", word, word]


def test_no_words() -> None:
    assert split_command(" ") == []


@pytest.mark.skipif(
    sys.platform != "win32", reason="elsewhere a backslash takes away the next letter's meaning"
)
def test_paths_of_windows() -> None:
    assert split_command(r'C:\broker\run.bat --data "D:\my data"') == [
        r"C:\broker\run.bat",
        "--data",
        r"D:\my data",
    ]


def test_a_process_runs_until_it_has_ended() -> None:
    assert is_running(os.getpid())
    with subprocess.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE) as process:
        assert is_running(process.pid)
        process.communicate(b"\n")
        assert not is_running(process.pid)
