"""The ways in which a disk or an operator damages the segment files of a simulated broker."""

from __future__ import annotations

from unittest.mock import patch

from pykbroker.log.state.damage_marker import MARKER_NAME
from pykbroker.log.verification.segment_check import SegmentCheck
from wire.messages.elect_leaders import TopicPartitions
from wire.records.batch import HEADER_SIZE

MARKERS_ONLY = {"pykbroker.log.scan.bytes.per.second": "0", "pykbroker.log.repair.enable": "false"}


def log_path(cluster, topic):
    return f"{cluster.paths.log_dirs[0]}/{topic}-0"


def log_files(cluster, node, topic):
    prefix = log_path(cluster, topic) + "/"
    return sorted(path for path in cluster.host(node).disk.names if path.startswith(prefix))


def segment_files(cluster, node, topic):
    return [path for path in log_files(cluster, node, topic) if path.endswith(".log")]


def markers(cluster, node, topic):
    """Return the names of the marker files in the node's log of partition 0."""
    names = (path.rpartition("/")[2] for path in log_files(cluster, node, topic))
    return [name for name in names if MARKER_NAME.fullmatch(name)]


def flip_bit(disk, path, position=HEADER_SIZE + 8, mask=1):
    inode = disk.inode(path)
    inode.data[position] ^= mask
    inode.fsync()


def zero_block(disk, path, position=0):
    inode = disk.inode(path)
    end = min(position + 2 * HEADER_SIZE, len(inode.data))
    inode.data[position:end] = bytes(end - position)
    inode.fsync()


def truncate_file(disk, path, position=HEADER_SIZE):
    inode = disk.inode(path)
    del inode.data[position:]
    inode.fsync()


def remove_segment(disk, path, with_indexes=False):
    disk.unlink(path)
    if with_indexes:
        for suffix in (".index", ".timeindex", ".snapshot"):
            disk.unlink(path.removesuffix(".log") + suffix)
    disk.sync_directory(path.rpartition("/")[0])


def false_findings():
    """Return a context manager in which the scan reports damage in every segment."""

    def report(check):
        check._add_corrupt(check._base_offset, "is said to be corrupt")

    return patch.object(SegmentCheck, "_check_end", report)


async def elect_preferred(cluster, topic):
    """Request a preferred election of partition 0, and return the response."""
    requested = [TopicPartitions(topic=topic, partitions=[0])]
    return await cluster.request_controller("ElectLeaders", election_type=0, topic_partitions=requested)
