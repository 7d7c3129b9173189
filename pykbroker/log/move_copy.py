"""A log on its way to another directory of the same broker (KIP-113).

The copy is a log of its own and follows the first one as a replica follows its leader, batch by batch, so that compaction,
retention and new records in between need no thought; where something was cut off, it begins anew. When it has everything, it
takes the place of the first one at once (move_switch.py). A large batch is read and written in another thread first.
"""

from __future__ import annotations

import errno

from pykbroker.log.batch_file import LARGE, BatchFile
from pykbroker.log.checkpoints import write_topic_id
from pykbroker.log.file_pool import FilePool
from pykbroker.log.file_slice import FileSlice
from pykbroker.log.log import Log
from pykbroker.log.log_dir_owner import LogDir
from pykbroker.log.log_names import FUTURE, marked_path
from pykbroker.machine.files import Files
from wire.records.batch import HEADER_SIZE, read_header

PIECE = 1024 * 1024  # bytes that are copied at once: two milliseconds


class Move:
    """to: the directory. copy: what is there so far. large: the batch that comes next, if it is one.

    log_is_at: the path of the log while it has given up its name for the copy (move_switch.py).
    """

    def __init__(
        self, files: Files, pool: FilePool, log: Log, to: LogDir, unique: bytes, now_ms: int
    ) -> None:
        """unique: random bytes for the name. Raises: OSError."""
        self._files = files
        self.log = log
        self.to = to
        path = marked_path(f"{to.path}/{log.topic}-{log.partition}", unique, FUTURE)
        self.copy = Log.open(files, path, log.topic, log.partition, log.settings, now_ms, pool=pool)
        if log.topic_id is not None:
            self.copy.set_topic_id(log.topic_id)
        self.log_is_at: str | None = None
        self._cuts = -1
        self.large: FileSlice | None = None
        self._written: tuple[bytes, BatchFile | None] = b"", None

    def make_known(self) -> None:
        """Have the topic's id on the disk, before any record is: a copy whose name was cut short is known by nothing else,
        and may be all that is left after a power cut. Waits for the disk. Raises: OSError."""
        if self.log.topic_id is not None:
            write_topic_id(self._files, self.copy.path, self.log.topic_id, durable=True)

    @property
    def lag(self) -> int:
        """Offsets that are still missing."""
        return max(0, self.log.log_end_offset - self.copy.log_end_offset)

    def step(self, now_ms: int) -> int:
        """Copies the next piece; its bytes, 0 when there is nothing more. If it is `large`, `write` and `take_in` have to
        follow. Raises: OSError, ApiError.
        """
        log, copy = self.log, self.copy
        is_new = log.cuts != self._cuts or copy.log_end_offset < log.log_start_offset
        offset = log.log_start_offset if is_new else copy.log_end_offset
        records = log.read_or_point(offset, PIECE, log.log_end_offset, at_once=LARGE)
        if is_new:
            first = records.read(HEADER_SIZE) if isinstance(records, FileSlice) else records
            copy.restart_at(read_header(first).base_offset if first else offset)
            self._cuts = log.cuts
        if isinstance(records, FileSlice):
            self.large = records
        elif records:
            copy.append_as_follower(records, now_ms)
        elif self.lag:
            raise OSError(errno.EIO, f"there is nothing at offset {offset}", log.path)
        return len(records)

    def write(self) -> None:
        """Reads what is large, and writes it beside the copy. May be called in another thread. Raises: OSError."""
        records = bytes(self.large or b"")
        self._written = records, self.copy.write_run(records, self.copy.log_end_offset)

    def take_in(self, now_ms: int) -> None:
        """Raises: OSError, ApiError."""
        (records, file), self._written, self.large = self._written, (b"", None), None
        self.copy.append_as_follower(records, now_ms, file)
