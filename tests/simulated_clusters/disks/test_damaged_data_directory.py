"""Start a broker after damaging each file of its data directory in each way, one at a time.

Startup either fails with a StartError or succeeds. After it succeeds, each partition returns its records or a
storage error, and every undamaged partition has all its records.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache

import pytest
import trio

from pykbroker.assembly.process import first_error
from pykbroker.errors import StartError
from pykbroker.testing.simulated.client import Client
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.seeds import seeded_world
from tests.support.world.broker import broker_client
from tests.support.world.client import fetch, new_topic, send_batch
from wire.errors import ErrorCode
from wire.messages.offset_commit import OffsetCommitRequestPartition, OffsetCommitRequestTopic
from wire.records.record import Record, build_batch

TOPICS = {"plain": {}, "small": {"segment.bytes": "300"}, "table": {"cleanup.policy": "compact"}}
VALUES = 3
SETTINGS = {"offsets.topic.num.partitions": "1"}


def replace_contents(by: Callable[[bytes], bytes]) -> Callable[[MemoryDisk, str], None]:
    def replace(disk: MemoryDisk, path: str) -> None:
        disk.names[path].data[:] = by(bytes(disk.names[path].data))

    return replace


def replace_with_directory(disk: MemoryDisk, path: str) -> None:
    disk.unlink(path)
    disk.mkdir(path)
    disk.mkdir(f"{path}/inside")


DAMAGES: dict[str, Callable[[MemoryDisk, str], None]] = {
    "gone": lambda disk, path: disk.unlink(path),
    "empty": replace_contents(lambda data: b""),
    "half": replace_contents(lambda data: data[: len(data) // 2]),
    "zeros": replace_contents(lambda data: bytes(len(data))),
    "garbage": replace_contents(lambda data: bytes(251 - each % 251 for each in range(max(len(data), 40)))),
    "text": replace_contents(lambda data: b"0\n1\nplain 0 -7\n"),
    "longer": replace_contents(lambda data: data + b"\xff\xfe more"),
    "a directory": replace_with_directory,
}


@cache
def populated_disk(clean: bool) -> MemoryDisk:
    """Return the disk of a broker that wrote several kinds of data, and was then stopped or killed."""
    world = seeded_world()
    host = world.host("a")

    async def main() -> None:
        async with broker_client(host, SETTINGS) as client:
            for name, config in TOPICS.items():
                topic = new_topic(name, settings=config)
                assert (await client.request("CreateTopics", topics=[topic])).topics[0].error_code == 0
                for number in range(VALUES):
                    await produce(client, name, number)
            await commit(client)
            if not clean:
                host.kill()

    world.run(main)
    return host.disk


async def produce(client: Client, topic: str, number: int) -> None:
    batch = build_batch(
        [Record(0, 0, b"%d" % number, b"v" * 100, ())], producer_id=1, producer_epoch=0, base_sequence=number
    )
    assert (await send_batch(client, topic, batch)).error_code == 0


async def commit(client: Client) -> None:
    partition = OffsetCommitRequestPartition(partition_index=0, committed_offset=3)
    topics = [OffsetCommitRequestTopic(name="plain", partitions=[partition])]
    for _ in range(100):
        await client.request("FindCoordinator", 1, key="g")
        response = await client.request("OffsetCommit", 5, group_id="g", topics=topics)
        if response.topics[0].partitions[0].error_code == 0:
            return
        await trio.sleep(0.1)
    raise AssertionError("no coordinator")


async def high_watermark(client: Client, topic: str) -> int | ErrorCode:
    partition = await fetch(client, topic)
    return ErrorCode(partition.error_code) if partition.error_code else int(partition.high_watermark)


async def outcome(world: MemoryWorld) -> str | dict[str, int | ErrorCode]:
    """Start the broker, and return either the startup error or the high watermark of each topic."""
    with catch_start_error() as messages:
        async with broker_client(world.host("a"), SETTINGS) as client:
            return {name: await high_watermark(client, name) for name in TOPICS}
    return messages[0]


@contextmanager
def catch_start_error() -> Iterator[list[str]]:
    """Suppress a StartError, and collect its message."""
    messages: list[str] = []
    try:
        yield messages
    except* StartError as group:
        messages.append(str(first_error(group)))


def is_shared_by_all_logs(path: str) -> bool:
    """Return whether all logs depend on this file, so that damage to it may prevent startup."""
    return path.count("/") == 3 or path.startswith("/data/zk")


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("clean", [True, False])
@pytest.mark.parametrize("damage", DAMAGES)
def test_damaged_file_does_not_affect_other_partitions(damage: str, clean: bool) -> None:
    for path in sorted(populated_disk(clean).names):
        data = bytes(populated_disk(clean).names[path].data)
        if (damage == "zeros" and not any(data)) or (damage in ("empty", "half") and not data):
            continue  # The file would be unchanged.
        world = seeded_world()
        host = world.host("a")
        host.disk = populated_disk(clean).after_kill()
        DAMAGES[damage](host.disk, path)
        host.kill()
        for _ in range(2):  # The second start must cope with what the first one left.
            found = world.run(outcome, world)
            if isinstance(found, str):
                assert is_shared_by_all_logs(path), (path, found)
            elif not path.startswith("/data/zk"):
                untouched = {name: end for name, end in found.items() if f"/{name}-0/" not in path}
                assert untouched == dict.fromkeys(untouched, VALUES), path


LEFTOVERS = (
    "log/plain-0.tmp",
    "log/recovery-point-offset-checkpoint.new",
    "log/recovery-point-offset-checkpoint.tmp",
    "log/meta.properties.tmp",
    "log/.kafka_cleanshutdown.tmp",
    "log/other-0.0123456789abcdef-delete",
    "log/other-1.0123456789abcdef-stray",
    "log/other-2.0123456789abcdef-future",
    "log/plain-1",
    "log/plain-007",
    "log/no topic's name-0",
    "log/small-0/00000000000000000001.log.deleted",
    "log/small-0/00000000000000000001.log.cleaned",
    "log/small-0/00000000000000000001.index.cleaned",
    "log/small-0/00000000000000000001.index.swap",
    "log/small-0/00000000000000000000.log.cut",
    "log/small-0/partition.metadata.tmp",
    "log/small-0/1.log",
    "log/small-0/notes",
    "zk/version-2/.snapshot",
    "zk/version-2/snapshot.ff",
    "zk/version-2/snapshot.nonsense",
    "zk/version-2/cut.log.1",
    "zk/version-2/notes",
)


@pytest.mark.parametrize("directory", [True, False])
def test_leftover_and_foreign_files_do_not_affect_other_partitions(directory: bool) -> None:
    for name in LEFTOVERS:
        world = seeded_world()
        host = world.host("a")
        host.disk = populated_disk(False).after_kill()
        path = f"/data/{name}"
        if directory:
            host.disk.mkdir(f"{path}/inside")
        else:
            host.disk.atomic_write(path, b"whatever was there")
        host.kill()
        found = world.run(outcome, world)
        assert isinstance(found, dict), (path, found)
        others = {key: end for key, end in found.items() if f"/{key}-0/" not in path}
        assert others == dict.fromkeys(others, VALUES), path
