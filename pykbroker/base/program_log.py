"""Application logging: short lines on stderr through the standard `logging` module, which Trio imports anyway.

    09:12:33.120 INFO    broker  Emulating Kafka 3.9.1 in KRaft mode

Lines that go to a file or a pipe begin with the date. Each module calls `get_logger(__name__)`. Only the command line
calls `configure`, so a test or an embedding program keeps its own handlers.

The event loop writes the lines and must never block on their reader, such as a full pipe or a terminal that was paused
with Ctrl-S. A line that cannot be written immediately is dropped and counted, and the next line reports the count.
Output is also dropped on a full disk, and by `print_line`. An event that a client can cause repeatedly is logged only
on its 1st, 10th, 100th ... occurrence (`RepetitionCounter`).
"""

from __future__ import annotations

import logging
import os
import select
import sys
from collections.abc import Callable, Hashable
from typing import TextIO

from pykbroker.errors import shorten

MAX_LINE_CHARS = 2000  # characters per message
PIPE_BUF = 4096  # A pipe that is reported writable accepts this many bytes without blocking.
REPETITION_RESET_MS = 60_000  # After this long, an event counts as new again.
MAX_TRACKED_EVENTS = 1000
BROKER_THREAD_PREFIX = "broker "
"""The prefix of the name of a thread that runs one of several brokers. Its log messages start with the thread's name."""
LEVELS = ("debug", "info", "warning", "error")

_FORMAT = "%(asctime)s.%(msecs)03d %(levelname)-7s %(short)s  %(message)s"


def get_logger(name: str) -> logging.Logger:
    return logging.getLogger(name)


def configure(level: str) -> None:
    """Log to stderr at `level`, which is one of LEVELS. A second call keeps the handler."""
    root = logging.getLogger("pykbroker")
    root.setLevel(level.upper())
    root.propagate = False
    for package in ("wire", "zk"):
        logging.getLogger(package).parent = root
    if not root.handlers:
        handler = _stderr_handler()
        handler.setFormatter(ShortFormatter(_FORMAT))
        root.addHandler(handler)
    # A forked process inherits the handler, but may have another stderr.
    for handler in root.handlers:
        if isinstance(handler.formatter, ShortFormatter):
            handler.formatter.datefmt = "%H:%M:%S" if _is_terminal() else "%Y-%m-%d %H:%M:%S"


def _is_terminal() -> bool:
    try:
        return sys.stderr.isatty()
    except (AttributeError, OSError, ValueError):
        return False


def _stderr_handler() -> logging.Handler:
    try:
        sys.stderr.fileno()
        return LineHandler(sys.stderr)
    except (AttributeError, OSError, ValueError):
        # There is no stderr, or a program that embeds the command line has replaced it.
        return logging.StreamHandler()


class LineHandler(logging.Handler):
    """A log handler that never blocks on its stream, which may be a pipe.

    It gets the stream's file descriptor for every line. Once the stream is closed, the number can be reused for another
    file, such as a log segment.
    """

    def __init__(self, stream: TextIO) -> None:
        super().__init__()
        self._stream = stream
        self._dropped = 0

    def emit(self, record: logging.LogRecord) -> None:
        try:
            text = self.format(record)
        except Exception as error:  # A wrong logging call is a bug, but must not stop the broker.
            text = f"Failed to format the log line at {record.pathname}:{record.lineno}: {error!r}"
        if self._dropped:
            text = f"({self._dropped} log lines were dropped because stderr was not writable)\n{text}"
        try:
            fd = self._stream.fileno()
        except ValueError:
            return
        is_written = write_nonblocking(fd, f"{text}\n".encode(self._stream.encoding, "backslashreplace"))
        self._dropped = 0 if is_written else self._dropped + 1


def prepare_standard_streams() -> None:
    """Make sure that file descriptors 0 to 2 are open, and set up the Windows console. Call this first.

    The parent process may have closed one of them. The next file to be opened, such as a log segment, would get that
    number, and a library's error output would be written into it.
    """
    while (fd := os.open(os.devnull, os.O_RDWR)) <= 2:
        pass
    os.close(fd)
    if sys.platform == "win32":
        from pykbroker.base.windows import stop_signals, streams  # noqa: PLC0415

        streams.use_console_code_page()
        stop_signals.exit_on_blocked_ctrl_c()


def write_nonblocking(fd: int, data: bytes) -> bool:
    """Write without blocking, and return whether all of the data was written."""
    if sys.platform == "win32":
        from pykbroker.base.windows import streams  # noqa: PLC0415

        return streams.write_now(fd, data)
    ready = select.poll()
    ready.register(fd, select.POLLOUT)
    try:
        for at in range(0, len(data), PIPE_BUF):
            if not ready.poll(0):
                return False
            os.write(fd, data[at : at + PIPE_BUF])
    except OSError:
        return False
    return True


def print_line(stream: TextIO | None, line: str) -> bool:
    """Write a line to a standard stream without blocking, and return whether that succeeded.

    Characters that the stream cannot encode are escaped. Nothing stays in the stream's buffer, because a failed flush
    at exit would change the exit code.
    """
    if stream is None:  # It was closed before this process started.
        return False
    try:
        fd = stream.fileno()
    except (OSError, ValueError):  # A program that embeds the command line has replaced it.
        print(line, file=stream, flush=True)
        return True
    return write_nonblocking(fd, f"{line}\n".encode(stream.encoding, "backslashreplace"))


class RepetitionCounter:
    """A counter that limits how often a repeated event is logged. The first `always_log` occurrences are all logged."""

    def __init__(self, monotonic_ms: Callable[[], int], always_log: int = 1) -> None:
        self._monotonic_ms = monotonic_ms
        self._always_log = always_log
        self._seen: dict[Hashable, tuple[int, int]] = {}  # (occurrences, time of the last one)

    def count(self, event: Hashable) -> int:
        """Record an occurrence. Return its number if it should be logged (1, 10, 100 ...), and otherwise 0."""
        now_ms = self._monotonic_ms()
        times, last_ms = self._seen.pop(event, (0, now_ms))
        times = 1 if now_ms - last_ms > REPETITION_RESET_MS else times + 1
        if len(self._seen) >= MAX_TRACKED_EVENTS:
            del self._seen[next(iter(self._seen))]
        self._seen[event] = times, now_ms
        return times if times <= self._always_log or str(times).strip("0") == "1" else 0


class ShortFormatter(logging.Formatter):
    """A formatter that shortens logger names: `pykbroker.server.net.listener` becomes `listener`.

    Each message becomes one line of bounded length, even if it quotes a client's input. Unprintable characters are
    escaped, and the middle of a long message is removed.
    """

    def format(self, record: logging.LogRecord) -> str:
        record.short = record.name.rpartition(".")[2]
        return super().format(record)

    def formatMessage(self, record: logging.LogRecord) -> str:
        record.message = shorten(record.message, MAX_LINE_CHARS)
        if not record.message.isprintable():
            record.message = "".join(c if c.isprintable() else repr(c)[1:-1] for c in record.message)
        if record.threadName is not None and record.threadName.startswith(BROKER_THREAD_PREFIX):
            record.message = f"{record.threadName}: {record.message}"
        return super().formatMessage(record)
