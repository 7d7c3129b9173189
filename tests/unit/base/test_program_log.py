"""Logging never blocks its caller, and suppresses repeated messages."""

from __future__ import annotations

import logging
import os
import socket
from pathlib import Path

from pykbroker.base.program_log import REPETITION_RESET_MS, LineHandler, RepetitionCounter, ShortFormatter
from pykbroker.testing import Broker
from tests.support.clocks import SteppingClock


def line(text: str) -> logging.LogRecord:
    return logging.LogRecord("x", logging.INFO, "x.py", 1, "%s", (text,), None)


def test_line_names_its_broker() -> None:
    said: list[str] = []

    class Handler(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            said.append(ShortFormatter("%(message)s").format(record))

    logger, handler = logging.getLogger("pykbroker"), Handler()
    logger.addHandler(handler)
    try:
        for name in ("OrderTest", None):
            with Broker(name=name) as broker, socket.create_connection(address_of(broker)) as client:
                client.sendall(b"\xff" * 8)  # no request has such a length
                assert client.recv(1) == b""
    finally:
        logger.removeHandler(handler)
    first, second = (each for each in said if "closed the connection" in each)
    assert first.startswith("broker OrderTest: closed the connection")
    assert second.startswith("closed the connection")


def address_of(broker: Broker) -> tuple[str, int]:
    host, _, port = broker.bootstrap_servers.partition(":")
    return host, int(port)


def test_full_pipe_drops_lines_without_blocking() -> None:
    read_fd, write_fd = os.pipe()
    try:
        handler = LineHandler(os.fdopen(write_fd, "w", closefd=False))
        for _ in range(1000):
            handler.emit(line("x" * 999))
        got = os.read(read_fd, 1 << 20)
        assert set(got.splitlines()) == {b"x" * 999}
        lost = 1000 - len(got) // 1000
        assert 0 < lost < 1000
        handler.emit(line("after"))
        assert os.read(read_fd, 1 << 20).decode() == (
            f"({lost} log lines were dropped because stderr was not writable)\nafter\n"
        )
        handler.emit(line("next"))
        assert os.read(read_fd, 1 << 20) == b"next\n"
    finally:
        os.close(read_fd)
        os.close(write_fd)


def test_closed_pipe_raises_nothing() -> None:
    read_fd, write_fd = os.pipe()
    os.close(read_fd)
    try:
        LineHandler(os.fdopen(write_fd, "w", closefd=False)).emit(line("x"))
    finally:
        os.close(write_fd)


def test_bad_format_arguments_are_logged_without_raising() -> None:
    read_fd, write_fd = os.pipe()
    try:
        LineHandler(os.fdopen(write_fd, "w", closefd=False)).emit(
            logging.LogRecord("x", logging.INFO, "x.py", 7, "%d", ("text",), None)
        )
        assert b"x.py:7" in os.read(read_fd, 1 << 20)
    finally:
        os.close(read_fd)
        os.close(write_fd)


def test_repetitions_are_logged_at_powers_of_ten() -> None:
    clock = SteppingClock(1)
    repetitions = RepetitionCounter(clock.monotonic_ms)
    assert [n for _ in range(2000) if (n := repetitions.count("fault"))] == [1, 10, 100, 1000]
    assert repetitions.count("another") == 1
    clock.step_ms = REPETITION_RESET_MS + 1
    assert repetitions.count("fault") == 1  # after a quiet period, it is logged again


def test_first_repetitions_are_always_logged() -> None:
    repetitions = RepetitionCounter(SteppingClock().monotonic_ms, always_log=5)
    assert [n for _ in range(100) if (n := repetitions.count("host"))] == [1, 2, 3, 4, 5, 10, 100]


def test_tracked_events_are_bounded() -> None:
    repetitions = RepetitionCounter(SteppingClock().monotonic_ms)
    assert all(repetitions.count(number) == 1 for number in range(5000))
    assert len(repetitions._seen) <= 1000


def test_reused_file_descriptor_gets_no_log_lines(tmp_path: Path) -> None:
    """A test or a calling program may replace standard error temporarily, and its descriptor is reused afterwards."""
    captured = (tmp_path / "captured").open("w")
    handler = LineHandler(captured)
    handler.emit(line("x"))
    number = captured.fileno()
    captured.close()
    with (tmp_path / "log").open("w") as other:
        assert other.fileno() == number
        handler.emit(line("y"))
    assert ((tmp_path / "captured").read_text(), (tmp_path / "log").read_text()) == ("x\n", "")
