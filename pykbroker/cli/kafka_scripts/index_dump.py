"""The output of kafka-dump-log.sh for index files and producer snapshots."""

from __future__ import annotations

import os
from collections.abc import Iterator

from pykbroker.log.segments.index import OffsetIndex, TimeIndex, decode_aborted
from pykbroker.log.state.producers import CorruptSnapshot, ProducerStateManager
from pykbroker.tools.client.errors import CommandError
from wire.records.batch import HEADER_SIZE, read_header


def index_lines(path: str, sanity_check: bool, verify_only: bool) -> Iterator[str]:
    """Yield the lines for an index or a snapshot. Raise CommandError or OSError.

    `sanity_check` only validates the index itself. `verify_only` only compares an offset index with its segment.
    """
    stem, extension = os.path.splitext(path)
    base = base_offset(path)
    with open(path, "rb") as file:
        data = file.read()
    if extension == ".txnindex":
        for each in decode_aborted(data):
            first, last, stable = each.first_offset, each.last_offset, each.last_stable_offset
            yield (
                f"version: 0 producerId: {each.producer_id} firstOffset: {first} lastOffset: {last}"
                f" lastStableOffset: {stable}"
            )
    elif extension == ".snapshot":
        yield from snapshot_lines(path, data, base)
    elif extension == ".timeindex":
        times = TimeIndex.decode(data)
        if times is None:
            raise CommandError(f"{path}: the index is corrupt; the broker rebuilds it at its next startup")
        if sanity_check:
            yield f"{path} passed sanity check."
        elif not verify_only:
            entries = zip(times.timestamps, times.offsets, strict=True)
            yield from (f"timestamp: {time} offset: {base + offset}" for time, offset in entries)
    else:
        index = OffsetIndex.decode(data)
        if index is None:
            raise CommandError(f"{path}: the index is corrupt; the broker rebuilds it at its next startup")
        if not len(index):
            yield f"{path} is empty."
        elif sanity_check:
            yield f"{path} passed sanity check."
        else:
            rows = [(base + offset, at) for offset, at in zip(index.offsets, index.positions, strict=True)]
            if not verify_only:
                yield from (f"offset: {offset} position: {at}" for offset, at in rows)
            mismatch_lines = list(mismatches(path, f"{stem}.log", rows))
            yield from mismatch_lines
            if verify_only and mismatch_lines:
                raise CommandError(f"{path}: the index does not match its segment")


def base_offset(path: str) -> int:
    name = os.path.basename(path).partition(".")[0]
    if not name.isdigit():
        raise CommandError(f"{path}: the file name must be an offset, such as 00000000000000000000.log")
    return int(name)


def mismatches(path: str, segment: str, rows: list[tuple[int, int]]) -> Iterator[str]:
    """Report the index entries whose offset differs from that of the batch at their position."""

    lines = []
    with open(segment, "rb") as file:
        for offset, position in rows:
            file.seek(position)
            head = file.read(HEADER_SIZE)
            log_offset = read_header(head).last_offset if len(head) == HEADER_SIZE else None
            if log_offset != offset:
                lines.append(f"  Index offset: {offset}, log offset: {log_offset}")
    if lines:
        yield f"Mismatches in :{os.path.abspath(path)}"
        yield from lines


def snapshot_lines(path: str, data: bytes, end: int) -> Iterator[str]:
    try:
        state = ProducerStateManager.decode(data, end)
    except CorruptSnapshot as error:
        raise CommandError(f"{path}: {error}") from error
    for producer_id, each in state.entries.items():
        first_offset = (
            f"OptionalLong[{each.txn_first_offset}]" if each.txn_first_offset >= 0 else "OptionalLong.empty"
        )
        line = (
            f"producerId: {producer_id} producerEpoch: {each.epoch} coordinatorEpoch: {each.coordinator_epoch}"
            f" currentTxnFirstOffset: {first_offset} lastTimestamp: {each.last_timestamp}"
        )
        if each.batches:
            last = each.batches[-1]
            line += (
                f" firstSequence: {last.first_sequence} lastSequence: {last.last_sequence} lastOffset: {last.last_offset}"
                f" offsetDelta: {last.offset_delta} timestamp: {last.timestamp}"
            )
        yield line
