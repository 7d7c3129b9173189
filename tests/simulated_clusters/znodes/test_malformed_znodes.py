"""Brokers tolerate malformed, unexpected and deleted znodes at every path that they read.

No broker crashes or fails to start, and unrelated topics keep working. After the znode is repaired,
all records are available.
"""

from __future__ import annotations

import pytest
import trio

from pykbroker.core.cluster.znodes import Assignment, parse_state
from pykbroker.server.cluster.recovery_progress import PROGRESS_PATH
from tests.support.world.admin import create_topic_on
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import on_cluster
from tests.support.world.znode_client import delete_all, wait_until_deleted, znode_client
from wire.errors import ErrorCode
from wire.messages.create_topics import CreatableTopic
from zk.client import ClientStore
from zk.data import Stat

MALFORMED_DATA = {
    "nothing": None,
    "garbage": b"garbage",
    "an empty object": b"{}",
    "other types": (
        b'{"version":1,"partitions":{"0":"x","1":[{}]},"leader":"a","isr":5,"leader_epoch":null,"config":[1],"brokerid":"",'
        b'"endpoints":["nonsense"],"id":7,"entity_path":{},"host":1,"port":"a","block_end":{}}'
    ),
    "other ranges": (
        b'{"version":1,"partitions":{"0":[],"1":[99999999999]},"leader":99999999999,"isr":[-7],"leader_epoch":-5,'
        b'"config":{"retention.ms":"soon"},"brokerid":-3,"endpoints":["PLAINTEXT://b0:99999"],"id":"\\ud800",'
        b'"entity_path":"topics//t","host":"\\ud800","port":0,"block_end":"-9"}'
    ),
    "deep": b"[" * 100_000,
}
EXTRA_ZNODES = {
    "/config/brokers/0": b'{"version":1,"config":{"log.cleaner.threads":"1"}}',
    "/config/brokers/<default>": b'{"version":1,"config":{}}',
    "/config/groups": None,
    "/config/groups/g": b'{"version":1,"config":{}}',
    "/config/changes/config_change_": b'{"version":2,"entity_path":"topics/t"}',
    "/config/changes/config_change_0000000000": b'{"version":2,"entity_path":"topics/t"}',
}
# The controller deletes these after reading them.
ADMIN_REQUESTS = ("/admin/preferred_replica_election", "/admin/reassign_partitions")
ASSIGNMENT = Assignment(None, ((0, 1, 2),), {}, {}, 3)
UNEXPECTED_CHILDREN = ("test", "-1", "007", "99999999999", "ü", "a b")


async def tree(store: ClientStore, path: str = "/") -> dict[str, tuple[bytes | None, Stat]]:
    """Return the znode at `path` and all its descendants."""
    found = {path: await store.get(path)}
    for name in sorted((await store.children(path))[0]):
        found |= await tree(store, f"{path.rstrip('/')}/{name}")
    return found


async def create_topics(cluster: Cluster) -> None:
    """Create the topic whose znodes the test damages, and an unrelated one."""
    await cluster.create_topic("untouched")
    await cluster.create_topic("t", partitions=2)
    await cluster.produce("t", b"a")


async def check_cluster_works(cluster: Cluster, number: int) -> None:
    """Check that all brokers are registered, and that producing, consuming, topic creation and deletion work."""
    await cluster.wait_until(
        lambda: all(len(each.metadata.image.brokers) == 3 for each in cluster.brokers.values())
    )
    await cluster.produce("untouched", b"%d" % number)
    assert (await cluster.consume("untouched"))[-1] == b"%d" % number
    topic = CreatableTopic(name=f"new-{number}", num_partitions=2, replication_factor=-1)
    await admin_request(cluster, "CreateTopics", 5, topics=[topic])
    await cluster.produce(topic.name, b"x")
    await admin_request(cluster, "DeleteTopics", 5, topic_names=[topic.name])


async def admin_request(cluster: Cluster, api: str, version: int, **fields: object) -> None:
    """Send an admin request, and retry on NOT_CONTROLLER as a client does."""
    with trio.fail_after(60):
        while True:
            controller = cluster.controller
            if controller in cluster.brokers:
                response = await cluster.request(controller, api, version, timeout_ms=10_000, **fields)
                (row,) = response.topics if api == "CreateTopics" else response.responses
                if row.error_code != ErrorCode.NOT_CONTROLLER:
                    assert row.error_code == 0, row
                    return
            await trio.sleep(0.1)


async def read_paths(store: ClientStore) -> list[str]:
    """Create the config znodes in EXTRA_ZNODES, and return the paths of all znodes whose data brokers read."""
    for path, data in EXTRA_ZNODES.items():
        await store.create(path, data)
    return [path for path, (data, _) in (await tree(store)).items() if data and "untouched" not in path]


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("damage", MALFORMED_DATA)
@on_cluster()
async def test_running_cluster_tolerates_malformed_znodes(cluster: Cluster, damage: str) -> None:
    async with znode_client(cluster) as store:
        await create_topics(cluster)
        # The controller deletes malformed admin requests.
        for path in ADMIN_REQUESTS:
            await store.create(path, MALFORMED_DATA[damage])
            await wait_until_deleted(store, path)
        # Damage each znode in turn.
        for number, path in enumerate(await read_paths(store)):
            await store.set(path, MALFORMED_DATA[damage])
            await check_cluster_works(cluster, number)
            assert await cluster.consume("t") == [b"a"], path


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("damage", ["garbage", "other ranges"])
@on_cluster()
async def test_brokers_start_with_a_malformed_znode(cluster: Cluster, damage: str) -> None:
    """A topic that was skipped becomes available as soon as its znode is repaired."""
    async with znode_client(cluster) as store:
        await create_topics(cluster)
        for number, path in enumerate([*ADMIN_REQUESTS, *await read_paths(store)]):
            # Damage one znode while all brokers are stopped.
            for broker in [*cluster.brokers]:
                await cluster.stop(broker)
            original = await data_of(store, path)
            if await store.exists(path) is None:
                await store.create(path, MALFORMED_DATA[damage])
            else:
                await store.set(path, MALFORMED_DATA[damage])
            await cluster.start(0, 1, 2)
            await check_cluster_works(cluster, number)
            # Repair the znode, unless the controller has rewritten it.
            is_rewritten = path.endswith("/state")
            if (
                original is not None
                and not is_rewritten
                and await data_of(store, path) == MALFORMED_DATA[damage]
            ):
                await store.set(path, original)
            with trio.fail_after(60):
                await cluster.wait_until(
                    lambda: all("t" in each.metadata.image.topics for each in cluster.brokers.values())
                )
                assert await cluster.consume("t") == [b"a"], path


@on_cluster()
async def test_broker_registers_again_if_its_registration_is_deleted(cluster: Cluster) -> None:
    async with znode_client(cluster) as store:
        await cluster.create_topic("untouched")
        await cluster.produce("untouched", b"a")
        for broker in range(3):  # One of them is the controller.
            before = await store.exists(f"/brokers/ids/{broker}")
            assert before is not None
            await store.delete(f"/brokers/ids/{broker}")
            # The broker registers again in the same session.
            await cluster.wait_until(
                lambda broker=broker, old=before.czxid: has_registered_again(cluster, broker, old)
            )
            await check_cluster_works(cluster, broker)
            await cluster.wait_until_in_sync("untouched")
            after = await store.exists(f"/brokers/ids/{broker}")
            assert after is not None
            assert after.ephemeral_owner == before.ephemeral_owner


@on_cluster(UNLIMITED_RETENTION)
async def test_deleting_all_broker_and_topic_znodes_loses_no_records(cluster: Cluster) -> None:
    await cluster.create_topic("t")
    await cluster.produce("t", b"a")
    await cluster.wait_until_in_sync("t")
    async with znode_client(cluster) as store:
        for path in ("/brokers/ids", "/brokers/topics"):
            await delete_all(store, path)
            await trio.sleep(10)
    await cluster.produce("t", b"b")
    # The next controller depends on the rewritten znodes.
    former = cluster.controller
    await cluster.stop(former)
    await cluster.start(former)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == [b"a", b"b"]


@pytest.mark.parametrize("running", [0, 1])
@on_cluster(UNLIMITED_RETENTION, brokers=2)
async def test_topic_znodes_deleted_without_a_controller_are_recovered(
    cluster: Cluster, running: int
) -> None:
    await cluster.create_topic("t", replicas=2)
    await cluster.produce("t", b"a")
    await cluster.wait_until_in_sync("t")
    await trio.sleep(5)  # Each broker writes its copy of the metadata.
    async with znode_client(cluster) as store:
        # Kill the controller, and stop all but `running` of the other brokers.
        absent = [cluster.controller]
        cluster.kill(absent[0])
        while len(cluster.brokers) > running:
            absent.append(min(cluster.brokers))
            await cluster.stop(absent[-1])
        await delete_all(store, "/brokers/topics")
        await trio.sleep(20)
    await cluster.start(*absent)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == [b"a"]


@on_cluster(UNLIMITED_RETENTION)
async def test_deleting_the_last_topic_after_a_recovery_is_not_another_loss(cluster: Cluster) -> None:
    await cluster.create_topic("t")
    await trio.sleep(100)  # Each broker writes its copy of the metadata.
    async with znode_client(cluster) as store:
        await delete_all(store, "/brokers/topics")
        await trio.sleep(100)
        assert await store.exists("/brokers/topics/t")
        epochs = broker_epochs(cluster)
        await cluster.delete_topic("t")
        await trio.sleep(100)
        assert await store.exists("/brokers/topics/t") is None
    assert broker_epochs(cluster) == epochs  # No broker started another recovery.


@on_cluster()
async def test_topic_deleted_right_after_its_znodes_stays_deleted(cluster: Cluster) -> None:
    """An operator who tried one method often tries the other next. The simulation found this bug."""
    await cluster.create_topic("t")
    async with znode_client(cluster) as store:
        await delete_all(store, "/brokers/topics/t")
        await trio.sleep(1)
        await cluster.delete_topic("t")
        await trio.sleep(100)
        assert await store.exists("/brokers/topics/t") is None


@on_cluster()
async def test_topic_can_be_created_after_its_parent_znode_was_deleted(
    cluster: Cluster,
) -> None:
    async with znode_client(cluster) as store:
        for number, path in enumerate(("/brokers/topics", "/config/topics")):
            await delete_all(store, path)
            await cluster.create_topic(f"t{number}")
            await cluster.delete_topic(f"t{number}")


def broker_epochs(cluster: Cluster) -> dict[int, int]:
    """Return the epoch of each broker."""
    image = cluster.brokers[0].metadata.image
    return {each.id: each.epoch for each in image.brokers.values()}


@on_cluster(UNLIMITED_RETENTION)
async def test_controller_rewrites_deleted_topic_znodes_without_waiting_for_an_offline_broker(
    cluster: Cluster,
) -> None:
    """That broker also misses a deletion and recreation of the topic."""
    await cluster.create_topic("t")
    await cluster.produce("t", b"old")
    await cluster.wait_until_in_sync("t")
    await trio.sleep(100)  # Each broker writes its copy of the metadata.
    absent = next(each for each in cluster.brokers if each != cluster.controller)
    await cluster.stop(absent)
    async with znode_client(cluster) as store:
        await delete_all(store, "/brokers/topics")
        await trio.sleep(100)
        with trio.fail_after(10):
            await cluster.produce("t", b"newer")
        await cluster.delete_topic("t")
        await cluster.create_topic("t", replicas=2)
        await cluster.produce("t", b"new")
        await cluster.start(absent)
        await trio.sleep(10)
        assert await cluster.consume("t") == [b"new"]
        assert await store.exists(PROGRESS_PATH) is None  # No recovery from the logs was needed.


def has_registered_again(cluster: Cluster, broker: int, epoch: int) -> bool:
    """Return whether all brokers know a newer registration of this broker."""
    images = [each.metadata.image for each in cluster.brokers.values()]
    return all(broker in image.brokers and image.brokers[broker].epoch > epoch for image in images)


@on_cluster()
async def test_partition_with_a_malformed_state_is_led_by_the_most_recent_log(cluster: Cluster) -> None:
    async with znode_client(cluster) as store:
        await cluster.create_topic("t")
        await create_topic_on(cluster, "alone", 1)
        alone = "/brokers/topics/alone/partitions/0/state"
        await cluster.produce("t", b"a")
        # Each shutdown raises the leader epoch.
        for stopped in (1, 2):
            await cluster.stop(stopped)
            await cluster.wait_until(lambda stopped=stopped: stopped not in cluster.isr("t"))
            await cluster.produce("t", b"b")
            if stopped == 1:
                await cluster.start(stopped)
                await cluster.wait_until(lambda: len(cluster.isr("t")) == 3)
        await cluster.start(2)
        await cluster.produce("alone", b"a")
        in_logs = [epoch_of_last_record(cluster, topic) for topic in ("t", "alone")]
        # Stop all brokers, and damage the partition states.
        await cluster.stop(2)
        await cluster.stop(0)
        await cluster.stop(1)
        path = "/brokers/topics/t/partitions/0/state"
        for each in (path, alone):
            await store.set(each, b"garbage")
        # The most recent log leads, in an epoch higher than any in the logs.
        await cluster.start(2)
        await cluster.start(0, 1)
        assert await cluster.consume("t") == [b"a", b"b", b"b"]
        await cluster.wait_until(lambda: len(cluster.isr("t")) == 3)
        assert await cluster.consume("alone") == [b"a"]
        assert await leader_epoch(store, path) > in_logs[0] > 0
        assert await leader_epoch(store, alone) > in_logs[1] > 0
        assert await cluster.produce("t", b"c") == 3


def epoch_of_last_record(cluster: Cluster, topic: str) -> int:
    leader = cluster.partition(topic).leader
    return cluster.brokers[leader].replicas.partition(topic, 0).last_epoch_and_offset[0]


async def leader_epoch(store: ClientStore, path: str) -> int:
    return parse_state("t", 0, await data_of(store, path), 0, ASSIGNMENT).leader_epoch


async def data_of(store: ClientStore, path: str) -> bytes | None:
    return None if await store.exists(path) is None else (await store.get(path))[0]


@on_cluster()
async def test_unexpected_child_znodes_are_ignored(cluster: Cluster) -> None:
    """This holds both in a running cluster and at startup."""
    async with znode_client(cluster) as store:
        await create_topics(cluster)
        # Add meaningless children to each znode.
        for number, (path, (_, stat)) in enumerate((await tree(store)).items()):
            if stat.ephemeral_owner or path.startswith("/zookeeper") or "untouched" in path:
                continue
            for name in UNEXPECTED_CHILDREN:
                await store.create(f"{path.rstrip('/')}/{name}", b"{}")
            await check_cluster_works(cluster, number)
            assert await cluster.consume("t") == [b"a"], path
        for broker in [*cluster.brokers]:
            await cluster.stop(broker)
        await cluster.start(0, 1, 2)
        await check_cluster_works(cluster, 1000)
        assert await cluster.consume("t") == [b"a"]
        await admin_request(cluster, "DeleteTopics", 5, topic_names=["t"])
        assert await store.exists("/brokers/topics/t") is None
