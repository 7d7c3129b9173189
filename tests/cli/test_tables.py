"""Tables and progress on terminals that are narrow, and with names that are long or wide."""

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

from pykbroker.cli.progress import Progress
from pykbroker.cli.tables import print_rows

COLUMNS = 40
LONG = "a-long-name." * 20


class Terminal(io.StringIO):
    """As wide as a real one says."""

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


def test_one_long_name_moves_no_other_row(terminal: Terminal) -> None:
    with redirect_stdout(terminal):
        print_rows(ROWS, "table")
    assert terminal.getvalue().splitlines() == [
        "NAME    PARTITIONS",
        "orders           3",
        f"{LONG}           1",
        '""              12',
    ]


def test_columns_are_as_wide_as_all_names_where_nothing_can_fit(terminal: Terminal) -> None:
    with redirect_stdout(terminal):
        print_rows([{"name": LONG, "partitions": 1}, {"name": f"{LONG}b", "partitions": 2}], "table")
    first, second = terminal.getvalue().splitlines()[1:]
    assert len(first) == len(second)


def test_in_a_pipe_all_rows_are_aligned(capsys: pytest.CaptureFixture[str]) -> None:
    print_rows(ROWS, "table")
    assert len({len(line) for line in capsys.readouterr().out.splitlines()}) == 1


def test_wide_signs_take_two_places(capsys: pytest.CaptureFixture[str]) -> None:
    print_rows(
        [{"user": "漢字", "quota": "a"}, {"user": "e\u0301va", "quota": "a"}, {"user": "anna", "quota": "a"}],
        "table",
    )
    lines = capsys.readouterr().out.splitlines()
    assert [line.index("a", 4) for line in lines[1:]] == [4, 7, 6]  # an accent of its own takes none


def test_progress_stays_in_its_line(terminal: Terminal) -> None:
    with redirect_stderr(terminal), Progress() as progress:
        progress.begin(f"{LONG}: 1 record")
        progress.begin("漢" * 50)
    shown = terminal.getvalue().split("\r")
    assert shown == ["", LONG[: COLUMNS - 1], "漢" * 19 + " " * 20, " " * (COLUMNS - 1), ""]
