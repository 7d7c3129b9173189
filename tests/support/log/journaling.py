"""Uses a log directory's journal synchronously, with the same steps as the server."""

from __future__ import annotations

from itertools import count
from unittest.mock import patch

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.journal import ring, tails
from pykbroker.log.journal.rounds import BLOCK_BYTES, MAX_ENTRY_OVERHEAD
from pykbroker.log.log import Log
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.log.log_contents import records_of
from tests.support.log.log_directories import SETTINGS, TOPIC_ID, start_log_manager
from wire.records.record import Record, build_batch

IDS = (number.to_bytes(8) for number in count(1))


def append(log: Log, *values: bytes) -> None:
    """Append one batch for each value. All have the same key."""
    for value in values:
        log.append(build_batch([Record(0, 1000, b"k", value)]), 0, 1000)


def values_of(log: Log) -> list[bytes | None]:
    return [record.value for record in records_of(log)]


def values_after_start(disk: MemoryDisk, *paths: str) -> dict[str, list[bytes | None]]:
    """Start on `disk`, and return the values in each topic."""
    manager = start_log_manager(disk, *paths)
    assert not manager.offline
    found = {topic: values_of(log) for (topic, _), log in manager.logs.items()}
    manager.abandon()
    return found


class Journaling:
    """The journal of the manager's first log directory, which has `blocks` blocks."""

    def __init__(self, manager: LogManager, blocks: int = 16) -> None:
        self.manager = manager
        with patch.object(ring, "MAX_JOURNAL_BYTES", blocks * BLOCK_BYTES):
            self.journal = manager.dirs[0].journals.create(next(IDS))

    def new_log(self, topic: str, settings: TopicSettings = SETTINGS) -> Log:
        """Return a linked log with the flushed value `first`."""
        self.manager.set_preferred_dir((topic, 0), self.manager.dirs[0])
        log = self.manager.create(topic, 0, TOPIC_ID, settings, 1000)
        append(log, b"first")
        self.flush(log)
        return log

    def flush(self, log: Log) -> None:
        """Flush the log on its own, and link it if possible."""
        if tails.can_link(log):
            tails.link(log, next(IDS))
        log.flush()

    def fits(self, *logs: Log) -> bool:
        sizes = [tails.tail_size(log) for log in logs]
        return all(sizes) and sum(size + MAX_ENTRY_OVERHEAD for size in sizes) <= self.journal.room

    def write_round(self, *logs: Log) -> None:
        assert self.fits(*logs) if logs else self.journal.has_undeclared_space
        taken = [(log, *tails.take_tail(log)) for log in logs]
        for log, link, _ in taken:
            self.journal.add_log(link, log)
        written = self.journal.begin_round([entry for _, _, entry in taken])
        written.write()
        self.journal.end_round(written)
        for log, link, entry in taken:
            tails.commit_tail(log, link, entry)

    def produce(self, log: Log, *values: bytes) -> None:
        """Append each value, and write a round for it."""
        for value in values:
            append(log, value)
            self.write_round(log)

    def checkpoint(self) -> bool:
        journal = self.journal
        checkpoint = journal.begin_checkpoint()
        for link in checkpoint.unsynced_links():
            log = journal.logs[link]
            if not log.files.is_revoked and log.failure is None:
                log.flush()
        if abandoned := journal.abandoned_logs(checkpoint):
            journal.sync_abandoned(abandoned)
        has_freed = journal.end_checkpoint(checkpoint)
        if journal.has_undeclared_space:
            self.write_round()
        return has_freed
