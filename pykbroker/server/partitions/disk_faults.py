"""The read and write failures of one partition's log.

A failure is logged once, because producers and consumers retry and would repeat it. failed_log_dirs.py decides whether the
replica goes offline.
"""

from __future__ import annotations

from collections.abc import Callable

from pykbroker.base.program_log import get_logger

logger = get_logger(__name__)

MAX_LOGGED_READ_ERRORS = 10


class DiskFaults:
    """Logs a partition's disk failures and reports them to `on_failure`.

    Attributes:
        on_bad_file: Is called with the error and the offset of each failed read, which may have met damage.
        write_failed: A write or flush has failed, and no append has succeeded since.
        write_error: The latest of those errors.
        unreadable_from: The offset of a read that the disk failed, until that read succeeds.
    """

    __slots__ = (
        "_closed",
        "_name",
        "_read_errors",
        "on_bad_file",
        "on_failure",
        "unreadable_from",
        "write_error",
        "write_failed",
    )

    def __init__(self, topic: str, index: int) -> None:
        self._name = f"{topic}-{index}"
        self._closed = False
        self._read_errors: tuple[str, ...] = ()
        self.write_failed = False
        self.write_error: OSError | None = None
        self.unreadable_from: int | None = None
        self.on_failure: Callable[[OSError], object] | None = None
        self.on_bad_file: Callable[[OSError, int], object] | None = None

    def close(self) -> None:
        """Stop reporting failures. They are expected once the log's files have been deleted."""
        self._closed = True
        self.on_failure = None
        self.on_bad_file = None

    def record_write_failure(self, error: OSError) -> None:
        # The original's traceback would keep the batch in memory.
        self.write_error = OSError(error.errno, error.strerror)
        if not self.write_failed and not self._closed:
            self.write_failed = True
            logger.error("Cannot write to %s: %s", self._name, error)
        self.report(error)

    def record_write_success(self) -> None:
        self.write_failed = False
        self.write_error = None
        logger.warning("Writes to %s succeed again", self._name)

    def record_read_failure(self, error: OSError, offset: int) -> None:
        """Record a failed read that began at `offset`.

        An error with a file name concerns that file, so it is not reported as a disk failure.
        """
        if self._closed:
            return
        text = str(error)
        if text not in self._read_errors and len(self._read_errors) < MAX_LOGGED_READ_ERRORS:
            self._read_errors = (*self._read_errors, text)
            logger.error("Cannot read from %s: %s", self._name, error)
        if error.filename is None:
            self.unreadable_from = offset
            self.report(error)
        if self.on_bad_file is not None:
            self.on_bad_file(error, offset)

    def report(self, error: OSError) -> None:
        """Pass an error to `on_failure`, without logging or remembering it."""
        if self.on_failure is not None:
            self.on_failure(error)
