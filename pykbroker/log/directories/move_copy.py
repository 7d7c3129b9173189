"""The copy phase of a log directory move (KIP-113). Kafka counterpart: ReplicaAlterLogDirsThread.

The future log is a separate log that replicates the current one batch by batch, as a follower would. So concurrent
appends and retention need no special handling. The log cleaner waits for the move. After a truncation, the copy
starts again. Once the future log has caught up, it replaces the current one (move_switch.py). A large batch is read and
written in a worker thread first. The quarantine files are copied last.
"""

from __future__ import annotations

import errno
from collections.abc import Generator
from contextlib import closing

from pykbroker.log.batches.batch_file import LARGE_BATCH_BYTES, BatchFile
from pykbroker.log.checkpoints import write_topic_id
from pykbroker.log.directories.log_dir import LogDir
from pykbroker.log.fencing import LogToken
from pykbroker.log.log import Log
from pykbroker.log.segments.file_slice import FileSlice
from pykbroker.log.segments.quarantine import QuarantineFile, list_quarantine
from wire.records.batch import HEADER_SIZE, read_header

CHUNK_BYTES = 1024 * 1024  # bytes per step, which take about 2 ms


class LogMove:
    """The move of `log` to the log directory `destination`.

    Attributes:
        future_log: The copy so far.
        large_batch: The next batch, if it is too large to copy on the event loop.
        renamed_path: The current log's temporary path while it has given up its name to the future log (move_switch.py).
        is_repair: The log stays in its directory, and server/upkeep/repair fills the future log instead of `step`.
        keeps_old_segments: The repaired log may lack records of the old one.
        unique: The ID in the name of the future log, and of the old log after the switch.
        stray_path: Where the switch of a repair has put the old log, if that has files to keep.
    """

    def __init__(self, log: Log, destination: LogDir, future_log: Log, unique: bytes) -> None:
        self.unique = unique
        self.log = log
        self.destination = destination
        self.future_log = future_log
        self.renamed_path: str | None = None
        self.is_repair = False
        self.keeps_old_segments = False
        self.stray_path: str | None = None
        self._token: LogToken | None = None  # of the records that were copied so far
        self.large_batch: FileSlice | None = None
        self._written: tuple[bytes, BatchFile | None] = b"", None
        self._copied_quarantine: set[QuarantineFile] = set()

    def sync_topic_id(self) -> None:
        """Make the future log's topic ID durable before it gets any records. This waits for the disk.

        If its name was shortened, only the ID identifies it, and after a power failure it may be the only copy left.
        """
        if self.log.topic_id is not None:
            write_topic_id(self.future_log.files, self.future_log.path, self.log.topic_id, durable=True)

    @property
    def is_current(self) -> bool:
        """Whether the records that were copied so far are still those of the log."""
        return self._token is not None and self._token.is_current

    @property
    def log_start_offset(self) -> int:
        """The log start offset after the switch. A repair restores lost first segments."""
        return self.log.replicated_start_offset if self.is_repair else self.log.log_start_offset

    @property
    def lag(self) -> int:
        """The number of offsets that the future log still lacks."""
        return max(0, self.log.log_end_offset - self.future_log.log_end_offset)

    def step(self, now_ms: int) -> int:
        """Copy the next chunk and return its size, or 0 if the future log has caught up.

        If this sets `large_batch`, `write_large_batch` and `append_large_batch` must follow.
        """
        log = self.log
        future_log = self.future_log
        must_restart = not self.is_current or future_log.log_end_offset < log.log_start_offset
        offset = log.log_start_offset if must_restart else future_log.log_end_offset
        records = log.read_or_slice(offset, CHUNK_BYTES, log.log_end_offset, max_in_memory=LARGE_BATCH_BYTES)
        if must_restart:
            first = records.read(HEADER_SIZE) if isinstance(records, FileSlice) else records
            # DeleteRecords can put the log start offset inside the first batch, and compaction can leave it earlier.
            future_log.truncate_fully_and_start_at(
                min(read_header(first).base_offset, offset) if first else offset
            )
            self._token = log.token
        if isinstance(records, FileSlice):
            self.large_batch = records
        elif records:
            future_log.append_as_follower(records, now_ms)
        elif self.lag:
            raise OSError(errno.EIO, f"no batch at offset {offset}", log.path)
        return len(records)

    def write_large_batch(self) -> None:
        """Read the large batch and write it to a temporary file of the future log. This may run in a worker thread."""
        try:
            records = bytes(self.large_batch or b"")
        except OSError:
            if self.is_current:
                raise
            return  # The batch was truncated, and the next step starts again.
        self._written = records, self.future_log.write_large_batches(records, self.future_log.log_end_offset)

    def append_large_batch(self, now_ms: int) -> None:
        records, file = self._written
        self._written = b"", None
        self.large_batch = None
        self.future_log.append_as_follower(records, now_ms, file)

    def uncopied_quarantine(self) -> list[QuarantineFile]:
        """Return the quarantine files that the future log still lacks."""
        if self.is_repair:
            return []  # They are renamed after the switch, which needs no space and no readable blocks.
        present = list_quarantine(self.log.files, self.log.path)
        return [file for file in present if file not in self._copied_quarantine]

    def copy_quarantine(self, file: QuarantineFile) -> Generator[int, None, None]:
        """Copy a quarantine file durably, and yield the size of each chunk. Each step waits for the disk."""
        files = self.future_log.files
        source_path = f"{self.log.path}/{file.name}"
        target_path = f"{self.future_log.path}/{file.name}"
        try:
            source = self.log.files.open(source_path, write=False)
        except FileNotFoundError:
            return  # Retention or an operator has removed it.
        with closing(source), closing(files.open(target_path, create=True)) as target:
            target.truncate(0)
            for position in range(0, file.size, CHUNK_BYTES):
                try:
                    data = source.pread(CHUNK_BYTES, position)
                except OSError as error:
                    raise OSError(error.errno, error.strerror, source_path) from None
                target.pwritev([data], len(data), position)
                yield len(data)
            target.fsync()
        files.set_modified_ms(target_path, file.modified_ms)  # Retention counts from this time.
        files.sync_directory(self.future_log.path)
        self._copied_quarantine.add(file)
