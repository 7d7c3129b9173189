"""Tests of the buffered appends to a compacted segment."""

from __future__ import annotations

from pykbroker.log.compaction.segment_writer import WRITE_BUFFER_BYTES, SegmentWriter


def test_buffering_changes_neither_the_segment_nor_its_indexes(new_disk, open_log) -> None:
    direct_disk = new_disk()
    buffered_disk = new_disk()
    direct = open_log(direct_disk).segments[0]
    writer = SegmentWriter(open_log(buffered_disk).segments[0])
    sizes = [100, 5000, 100, WRITE_BUFFER_BYTES + 1, 100, WRITE_BUFFER_BYTES, 5000, 100]
    for offset, size in enumerate(sizes):
        batch = bytes([offset]) * size
        direct.append([batch], size, offset, 1000 + offset)
        writer.append(batch, offset, 1000 + offset)
        assert writer.segment.size == direct.size
    assert buffered_disk.size(direct.handle.path) == sum(sizes[:-2])
    writer.write_buffered()
    writer.segment.seal()
    direct.seal()
    for suffix in (".log", ".index", ".timeindex"):
        assert buffered_disk.read(direct.prefix + suffix) == direct_disk.read(direct.prefix + suffix)
