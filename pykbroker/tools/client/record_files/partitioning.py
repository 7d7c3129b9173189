"""The choice of a partition for each record of a file."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from pykbroker.base.text.words import pluralize
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.record_chunks import RecordChunk, to_chunks
from wire.records.record import Record

AssignedChunk = tuple[int, RecordChunk]
"""A chunk and its target partition."""


class MissingPartition(CommandError):
    """The file has a partition that the topic lacks."""


def assign_partitions(
    chunks: Iterable[RecordChunk],
    partitions: int,
    by_key: bool,
    topic: str,
    choose: Callable[[bytes, bytes | None, int], int],
) -> Iterator[AssignedChunk]:
    """Assign each chunk to a partition. `choose` gets a key, its value and the number of partitions.

    Raises:
        MissingPartition: The topic lacks a partition that a chunk names.
    """
    keyless_count = 0
    for chunk in chunks:
        if chunk.partition is not None and not by_key:
            if chunk.partition >= partitions:
                hint = (
                    f"run `pykbroker topic alter {topic} --partitions {chunk.partition + 1}`, or use --by-key"
                )
                existing = pluralize(partitions, "partition")
                raise MissingPartition(
                    f"the file has partition {chunk.partition}, and topic {topic} has {existing}; {hint}"
                )
            yield (chunk.partition, chunk)
        elif not chunk.is_aborted:
            by_partition: dict[int | None, list[Record]] = {}
            for record in chunk.decode():
                # Records without a key are distributed round-robin, so that a resumed import places them alike.
                if record.key is None:
                    keyless_count += 1
                    number = keyless_count % partitions
                else:
                    number = choose(record.key, record.value, partitions)
                by_partition.setdefault(number, []).append(record)
            append_time_partitions = by_partition.keys() if chunk.is_append_time else ()
            for each in to_chunks(by_partition, append_time_partitions):
                yield (each.partition or 0, each._replace(offset=-1))
