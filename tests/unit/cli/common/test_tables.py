"""Tables and progress lines on narrow terminals, and with long or double-width names."""

from __future__ import annotations

import io
import os
import pty
import struct
import termios
from collections.abc import Iterator
from contextlib import redirect_stderr, redirect_stdout
from fcntl import ioctl

import pytest

from pykbroker.cli.common.progress import Progress
from pykbroker.cli.common.tables import print_rows

COLUMNS = 40
LONG = "a-long-name." * 20


class Terminal(io.StringIO):
    """An output buffer that reports the width of a real pseudo-terminal."""

    def __init__(self, number: int) -> None:
        super().__init__()
        self._number = number

    def isatty(self) -> bool:
        return True

    def fileno(self) -> int:
        return self._number


@pytest.fixture
def terminal() -> Iterator[Terminal]:
    ends = pty.openpty()
    ioctl(ends[1], termios.TIOCSWINSZ, struct.pack("4H", 24, COLUMNS, 0, 0))
    yield Terminal(ends[1])
    for each in ends:
        os.close(each)


ROWS = [{"name": "orders", "partitions": 3}, {"name": LONG, "partitions": 1}, {"name": "", "partitions": 12}]


def test_one_long_name_does_not_widen_the_other_rows(terminal: Terminal) -> None:
    with redirect_stdout(terminal):
        print_rows(ROWS, "table")
    assert terminal.getvalue().splitlines() == [
        "NAME    PARTITIONS",
        "orders           3",
        f"{LONG}           1",
        '""              12',
    ]


def test_columns_stay_aligned_when_no_row_fits(terminal: Terminal) -> None:
    with redirect_stdout(terminal):
        print_rows([{"name": LONG, "partitions": 1}, {"name": f"{LONG}b", "partitions": 2}], "table")
    first, second = terminal.getvalue().splitlines()[1:]
    assert len(first) == len(second)


def test_all_rows_are_aligned_in_a_pipe(capsys: pytest.CaptureFixture[str]) -> None:
    print_rows(ROWS, "table")
    assert len({len(line) for line in capsys.readouterr().out.splitlines()}) == 1


def test_wide_characters_take_two_columns(capsys: pytest.CaptureFixture[str]) -> None:
    print_rows(
        [{"user": "漢字", "quota": "a"}, {"user": "e\u0301va", "quota": "a"}, {"user": "anna", "quota": "a"}],
        "table",
    )
    lines = capsys.readouterr().out.splitlines()
    assert [line.index("a", 4) for line in lines[1:]] == [4, 7, 6]  # A combining accent has no width.


def test_progress_is_truncated_to_one_line(terminal: Terminal) -> None:
    with redirect_stderr(terminal), Progress() as progress:
        progress.begin(f"{LONG}: 1 record")
        progress.begin("漢" * 50)
    shown = terminal.getvalue().split("\r")
    assert shown == ["", LONG[: COLUMNS - 1], "漢" * 19 + " " * 20, " " * (COLUMNS - 1), ""]
