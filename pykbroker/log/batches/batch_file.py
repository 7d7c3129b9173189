"""Large batches, which the validating thread writes to a temporary file that then becomes a new segment.

An append blocks the event loop, and writing 80 MB takes 70 ms. So the bytes are written in advance to a .tmp file in
the log's directory, which the next startup would remove. The append only writes the 16-byte prefix with the offset and
leader epoch, and renames the file. A power cut before the next flush can leave zeros in place of the prefix, and
recovery then truncates the segment. So after a crash, the batch is either completely in the log or not at all.

The file is deleted if the log does not take it, because the batch is rejected, the client disconnects or the disk is full.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from itertools import count

from pykbroker.base.machine.files import Buffer, Files
from wire.records.batch import PREFIX_SIZE, BatchHeader

LARGE_BATCH_BYTES = 8 * 1024 * 1024
"""Writing this much takes a few milliseconds. A lower threshold would create too many segments."""
TEMPORARY_SUFFIX = ".tmp"
_numbers = count()


class BatchFile(tuple[BatchHeader, int, list[Buffer]]):
    """A `ValidatedBatch`, or consecutive batches from a leader, that was also written to a temporary file.

    Attributes:
        files: The `Log.files` of the log that the file was written for.
        batches: (position, header) of each batch, if they come from a leader.
    """

    files: Files
    batches: Sequence[tuple[int, BatchHeader]] = ()
    # the arguments of an OSError; the error itself would keep the batch in memory
    _failure: tuple[object, ...] = ()
    _path = ""

    @property
    def header(self) -> BatchHeader:
        """The header of the first batch."""
        header, _, _ = self
        return header

    def write(self, files: Files, directory: str) -> BatchFile:
        """Write the file, in any thread. An error is kept for `path` to raise."""
        _, size, tail = self
        self.files = files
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
        """Return the file's path, or raise OSError if it could not be written."""
        if self._failure:
            raise OSError(*self._failure)
        return self._path

    def _remove(self) -> None:
        with suppress(OSError):
            self.files.unlink(self._path)

    def __del__(self) -> None:
        if self._path:
            self._remove()  # does nothing once the file was renamed to a segment
