"""What `pykbroker reassign` says about disks, progress and delays."""

from __future__ import annotations

import pytest

from pykbroker.cli.reassigning.preview import require_free_space
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.reassignment.copy_monitor import STALL_MS, CopyMonitor
from pykbroker.tools.reassignment.delays import REPEAT_REPORT_MS, REPORT_AFTER_MS, Delays
from pykbroker.tools.reassignment.plans import plan_balance, plan_drain, plan_move
from pykbroker.tools.reassignment.snapshot import Disks, PartitionState, Snapshot
from wire.errors import ErrorCode
from wire.messages.describe_log_dirs import (
    DescribeLogDirsPartition,
    DescribeLogDirsResult,
    DescribeLogDirsTopic,
)

GB = 10**9
ORDERS = "orders", 0
ON_1 = PartitionState(replicas=[1], holders=[1], leader=1, in_sync=[1], is_moving=False)


def log_dir(*sizes, free=100 * GB, path="/data", **fields):
    """A directory with the first partitions of `orders`."""
    partitions = [
        DescribeLogDirsPartition(partition_index=n, partition_size=size) for n, size in enumerate(sizes)
    ]
    topics = [DescribeLogDirsTopic(name="orders", partitions=partitions)]
    return DescribeLogDirsResult(log_dir=path, topics=topics, usable_bytes=free, **fields)


def move_two_gigabytes_to(*log_dirs):
    partitions = {("orders", 0): ON_1, ("orders", 1): ON_1}
    disks = Disks({1: [log_dir(GB, GB)], 2: log_dirs})
    require_free_space(Snapshot([1, 2], {}, partitions), disks, {each: [2] for each in partitions})


def test_copies_must_fit_into_the_directories_that_will_get_them():
    move_two_gigabytes_to(log_dir(free=3 * GB))
    move_two_gigabytes_to(log_dir(free=2 * GB), log_dir(free=2 * GB))
    with pytest.raises(
        CommandError, match=r"fill /data on broker 2: it copies 2\.0 GB there, and 2\.1 GB are free"
    ):
        move_two_gigabytes_to(log_dir(free=2_100_000_000), log_dir(is_cordoned=True))
    with pytest.raises(CommandError, match="fill /small on broker 2"):
        move_two_gigabytes_to(log_dir(), log_dir(free=GB // 2, path="/small"))
    with pytest.raises(CommandError, match="broker 2 has no working log directory"):
        move_two_gigabytes_to(log_dir(error_code=ErrorCode.KAFKA_STORAGE_ERROR))


def test_unknown_free_space_is_reported(capsys):
    move_two_gigabytes_to(log_dir(free=-1))
    assert "Broker 2 does not report the free space of /data" in capsys.readouterr().err


def test_broker_without_a_rack_is_refused_if_others_have_one():
    snapshot = Snapshot([1, 2, 3], {1: "a", 2: "b"}, {ORDERS: ON_1})
    with pytest.raises(CommandError, match="broker 3 has no rack"):
        plan_balance(snapshot, Disks({}))
    with pytest.raises(CommandError, match="broker 3 has no rack"):
        plan_move(snapshot, Disks({}), ["orders"], brokers=None, replication_factor=2)
    assert plan_drain(snapshot, Disks({}), [1, 3]) == {ORDERS: [2]}


def monitor_of_a_gigabyte():
    return CopyMonitor({ORDERS: [2]}, {ORDERS: ON_1}, Disks({1: [log_dir(GB)], 2: [log_dir()]}), now_ms=0)


def test_progress_has_bytes_rate_and_remaining_time():
    monitor = monitor_of_a_gigabyte()
    assert monitor.describe() == "Moved 0 of 1 partitions, 0 B of 1.0 GB, 0 B/s, time left unknown"
    monitor.record({ORDERS: ON_1}, Disks({1: [log_dir(GB)], 2: [log_dir(GB // 4)]}), now_ms=25_000)
    assert monitor.describe() == "Moved 0 of 1 partitions, 250.0 MB of 1.0 GB, 10.0 MB/s, 75 s left"
    assert monitor.problem(ORDERS, ON_1) is None


@pytest.mark.parametrize(
    ("log_dirs", "cause"),
    [
        ({1: [log_dir(GB)]}, "broker 2 does not respond"),
        ({1: [log_dir(GB)], 2: [log_dir(5, free=0)]}, "a log directory of broker 2 is full or has failed"),
        (
            {1: [log_dir(3 * GB)], 2: [log_dir(GB), log_dir(free=0)]},
            "broker 2 is not catching up; a throttle",
        ),
    ],
)
def test_copy_without_progress_has_a_cause(log_dirs, cause):
    monitor = monitor_of_a_gigabyte()
    monitor.record({ORDERS: ON_1}, Disks(log_dirs), now_ms=STALL_MS)
    assert monitor.problem(ORDERS, ON_1).startswith(cause)


def test_only_lasting_delays_are_reported_and_not_too_often():
    lines = []
    delays = Delays(lines.append)
    delays.update({ORDERS: "broker 2 is down", ("other", 0): "broker 2 is down"}, 0)
    delays.update({("other", 0): None}, 1)
    for now_ms in (
        REPORT_AFTER_MS - 1,
        REPORT_AFTER_MS,
        REPORT_AFTER_MS + 1,
        REPORT_AFTER_MS + REPEAT_REPORT_MS,
    ):
        delays.update({ORDERS: "broker 2 is down", ("other", 0): "broker 2 is down"}, now_ms)
    assert lines == [
        "Waiting for orders-0: broker 2 is down",
        "Waiting for orders-0, other-0: broker 2 is down",
    ]
