"""Check the state that a log derives from its batches against a simple, independent model.

The leader epochs, the producer state, and the offset, time and transaction indexes all follow from the batches. Each
function here derives one of them again, and yields a sentence for each difference.
"""

from __future__ import annotations

import random
from collections.abc import Container, Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

from pykbroker.log.log import Log
from pykbroker.testing.simulated.disk import MemoryDisk
from wire.records.batch import BatchHeader, iterate_batches
from wire.records.markers import read_marker
from wire.records.record import Record, read_records

LOOKUPS = 3  # per log and index


class Batch(NamedTuple):
    """A record batch in a segment file. `data` includes the header."""

    header: BatchHeader
    data: bytes

    def records(self) -> Sequence[Record]:
        return read_records(self.data, self.header)


def stored_batches(log: Log) -> list[Batch]:
    """Return the batches in the log's segments. This bypasses the log's file pool and caches, and injected errors."""
    disk = log.pool.files
    assert isinstance(disk, MemoryDisk)
    batches = []
    obsolete_count = log.segments.index_of(log.log_start_offset)
    for number, segment in enumerate(log.segments):
        # A disk error can interrupt the deletion of a segment before the log start offset. The log resumes it later.
        is_half_deleted = number < obsolete_count and not disk.exists(segment.handle.path)
        if segment.size and not is_half_deleted:
            data = bytes(disk.inode(segment.handle.path).data[: segment.size])
            batches += [Batch(header, data[at : at + header.size]) for at, header in iterate_batches(data)]
    return batches


class Transactions(NamedTuple):
    """The base offsets of the aborted batches, and the first offset of each producer's open transaction."""

    aborted: set[int]
    open: dict[int, int]


def transactions_in(batches: Sequence[Batch]) -> Transactions:
    aborted: set[int] = set()
    pending: dict[int, list[int]] = {}
    for batch in batches:
        header = batch.header
        if header.is_control:
            for marker in filter(None, map(read_marker, batch.records())):
                ended = pending.pop(header.producer_id, ())
                if not marker.committed:
                    aborted.update(ended)
        elif header.is_transactional:
            pending.setdefault(header.producer_id, []).append(header.base_offset)
    return Transactions(aborted, {producer_id: offsets[0] for producer_id, offsets in pending.items()})


def inconsistencies(
    log: Log,
    batches: Sequence[Batch],
    rng: random.Random,
    written: Sequence[Batch] = (),
    reopened: Container[int] = (),
) -> Iterator[str]:
    """Yield the differences between the log's derived state and its `batches`. This reads from the log.

    `written` are all batches that were ever written, if segments with parts of transactions may have been deleted.
    `reopened` are the producers whose marker a crash has removed. Their transaction may be open without any batch,
    because a compaction has already removed those.
    """
    for before, after in pairwise(each.header for each in batches):
        is_gap = before.next_offset < after.base_offset and not log.settings.is_compacted
        if is_gap or before.next_offset > after.base_offset:
            yield f"offset {after.base_offset} follows offset {before.last_offset}"
        if before.partition_leader_epoch > after.partition_leader_epoch:
            yield f"the leader epoch decreases at offset {after.base_offset}"
    readable = [each for each in batches if each.header.base_offset >= log.log_start_offset]
    transactions = transactions_in(written or batches)
    yield from _wrong_epochs(log, readable)
    yield from _wrong_producers(log, readable, transactions, reopened)
    yield from _wrong_aborts(log, readable, transactions)
    for batch in rng.sample(readable, min(LOOKUPS, len(readable))):
        offset = rng.randint(batch.header.base_offset, batch.header.last_offset)
        if log.read(offset, 1, log.log_end_offset) != batch.data:
            yield f"a read at offset {offset} returns another batch"


def _wrong_epochs(log: Log, batches: Sequence[Batch]) -> Iterator[str]:
    for header, _ in batches:
        if (cached := log.epochs.epoch_of(header.base_offset)) != header.partition_leader_epoch:
            yield (
                f"the batch at offset {header.base_offset} has leader epoch {header.partition_leader_epoch},"
                f" but the epoch cache has {cached}"
            )


def _wrong_producers(
    log: Log, batches: Sequence[Batch], transactions: Transactions, reopened: Container[int]
) -> Iterator[str]:
    """Compare the producer state with each producer's last batch. No producer expires within a run."""
    last_batches = {each.header.producer_id: each.header for each in batches if each.header.producer_id >= 0}
    for producer_id, header in last_batches.items():
        entry = log.producers.entries.get(producer_id)
        if header.is_control:
            is_right = entry is None or entry.txn_first_offset < 0 or producer_id in reopened
        else:
            is_right = (
                entry is not None
                and entry.epoch == header.producer_epoch
                and [(each.last_sequence, each.last_offset) for each in entry.batches[-1:]]
                == [(header.last_sequence, header.last_offset)]
                and (entry.txn_first_offset >= 0) == (producer_id in transactions.open)
            )
        if not is_right:
            yield f"the state of producer {producer_id} does not match its batch at offset {header.base_offset}"
    for producer_id, entry in log.producers.entries.items():
        if any(each.last_offset >= log.log_end_offset for each in entry.batches):
            yield f"the state of producer {producer_id} has a batch after the log end offset"


def _wrong_aborts(log: Log, batches: Sequence[Batch], transactions: Transactions) -> Iterator[str]:
    """Check what a read_committed consumer would learn if it fetched each transactional batch alone."""
    for header, _ in batches:
        if header.is_transactional and not header.is_control and header.count:
            listed = log.aborted_transactions(header.base_offset, header.next_offset)
            is_listed = any(producer_id == header.producer_id for producer_id, _ in listed)
            if is_listed != (header.base_offset in transactions.aborted):
                yield (
                    f"the batch at offset {header.base_offset} is {'not ' if is_listed else ''}aborted,"
                    " but the transaction index says the opposite"
                )
