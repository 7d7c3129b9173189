"""Find the intact batches of a damaged segment, for `restore --skip-damaged`.

A batch has a checksum of its own, which does not cover its base offset. If two batches overlap, either may have the wrong
offset, so both are left out.
"""

from __future__ import annotations

import errno
from collections.abc import Iterator
from contextlib import closing
from itertools import pairwise
from typing import NamedTuple

from pykbroker.base.machine.files import DiskFiles
from pykbroker.log.segments.batch_scan import find_batch
from pykbroker.tools.backups.manifest import Segment
from wire.records.batch import BatchHeader


class Salvage(NamedTuple):
    """The positions of the intact batches in the file, and the offsets that the other bytes may have held."""

    positions: list[range]
    lost_offsets: list[range]

    def batches(self, path: str) -> Iterator[bytes]:
        if not self.positions:  # The file may be missing.
            return
        with open(path, "rb") as file:
            for span in self.positions:
                file.seek(span.start)
                yield file.read(len(span))


def salvage_segment(path: str, segment: Segment) -> Salvage:
    found = batches_with_valid_checksums(path, segment)
    overlapping = set()
    for (position, header), (next_position, next_header) in pairwise(found):
        if next_header.base_offset < header.next_offset:
            overlapping |= {position, next_position}

    salvage = Salvage([], [])
    next_position = 0
    next_offset = segment.base_offset
    for position, header in found:
        # The first batch begins before the segment if the source had deleted its first records.
        fits = header.next_offset - header.count >= next_offset and header.next_offset <= segment.end_offset
        if position in overlapping or not fits:
            continue
        if position > next_position and header.base_offset > next_offset:
            salvage.lost_offsets.append(range(next_offset, header.base_offset))
        salvage.positions.append(range(position, position + header.size))
        next_position = position + header.size
        next_offset = header.next_offset
    if next_position < segment.size and next_offset < segment.end_offset:
        salvage.lost_offsets.append(range(next_offset, segment.end_offset))
    return salvage


def batches_with_valid_checksums(path: str, segment: Segment) -> list[tuple[int, BatchHeader]]:
    """Return the position and the header of each one, as far as the file can be read."""
    found = []
    offsets = range(segment.end_offset)
    position = 0
    try:
        with closing(DiskFiles().open(path, write=False)) as file:
            end = min(segment.size, file.size())
            # Only after damage is it worth reading ahead.
            while batch := (
                find_batch(file, range(position, position + 1), end, offsets)
                or find_batch(file, range(position, end), end, offsets)
            ):
                found.append(batch)
                position, header = batch
                position += header.size
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.EIO):
            raise
    return found
