"""Large batches are written by the thread that checks them, and begin a segment of their own.

An append is done at once, and everybody else waits for it: 80 MB take 70 ms. So these bytes are written before, beside the
log's segments, into a file that the next start would remove. The append itself adds the 16 bytes in front that only the log
knows (offset, leader epoch), and gives the file the name of a new segment. Whenever the process dies, the batch is in the
log as a whole or not at all.

The file goes when the log does not take it: because the batch is refused, or its client has gone, or the disk is full.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from itertools import count

from pykbroker.machine.files import Buffer, Files
from wire.records.batch import PREFIX_SIZE, BatchHeader

LARGE = 8 * 1024 * 1024
"""Bytes, which take some milliseconds to write. With smaller ones a log would have very many segments."""
TEMPORARY_SUFFIX = ".tmp"
_numbers = count()


class BatchFile(tuple[BatchHeader, int, list[Buffer]]):
    """What `check` has given for a batch (validate.Checked), which stands in a file, too; or batches that follow each other.

    directory: of the log that it was written for. found: position and header of each batch, where a leader has sent them.
    """

    directory = ""
    found: Sequence[tuple[int, BatchHeader]] = ()
    _failure: tuple[object, ...] = ()  # of an OSError, which itself would keep all this in memory
    _path = ""
    _files: Files

    @property
    def header(self) -> BatchHeader:
        """The header of the first batch."""
        header, _, _ = self
        return header

    def write(self, files: Files, directory: str) -> BatchFile:
        """Writes the file. May be called in any thread."""
        _, size, tail = self
        self._files, self.directory = files, directory
        self._path = f"{directory}/batch-{next(_numbers)}{TEMPORARY_SUFFIX}"
        try:
            file = files.open(self._path, create=True)
            try:
                file.reserve(size)
                file.pwritev(tail, size - PREFIX_SIZE, PREFIX_SIZE)
            finally:
                file.close()
        except OSError as error:
            self._failure = error.errno, error.strerror, error.filename
            self._remove()
        return self

    def path(self) -> str:
        """Of the file. Raises: OSError if it could not be written."""
        if self._failure:
            raise OSError(*self._failure)
        return self._path

    def _remove(self) -> None:
        with suppress(OSError):
            self._files.unlink(self._path)

    def __del__(self) -> None:
        if self._path:
            self._remove()  # which does nothing once it is a segment's
