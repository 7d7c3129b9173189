"""ISR shrinks that a leader writes to the metadata store without the controller."""

from __future__ import annotations

from pathlib import Path

import pytest

from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import BrokerImage, PartitionImage
from pykbroker.core.controller.isr_changes import IsrChange, apply_isr_change
from pykbroker.core.controller.leader_election import incarnations_of, trusted_replicas
from pykbroker.core.controller.topic_creation_rules import NewTopic
from pykbroker.server.controller.direct_isr_updates import IsrShrink, shrink_isrs_directly
from tests.support.handlers.controller_broker import BROKER_ID, ENDPOINTS, ControllerBroker, start_controller
from wire.errors import ErrorCode

OTHERS = (BrokerImage(1, 0, ENDPOINTS), BrokerImage(2, 0, ENDPOINTS))
CHANGES = "/isr_change_notification"


async def create_shrink(cluster: ControllerBroker) -> IsrShrink:
    """Create a partition with replicas 0, 1 and 2, and return a shrink of its ISR to 0 and 1."""
    (error,) = await cluster.controller.topics.create([NewTopic("t", -1, -1, assignments=((0, (0, 1, 2)),))])
    assert not isinstance(error, Exception)
    topic = cluster.image.topics["t"]
    (partition,) = topic.partitions
    return IsrShrink("t", 0, topic.topic_id, partition.leader_epoch, partition.partition_epoch, (0, 1))


async def stored_state(cluster: ControllerBroker) -> bytes | None:
    return await cluster.data(znodes.state_path("t", 0))


async def test_shrink_writes_the_state_and_notification_in_kafkas_format(tmp_path: Path) -> None:
    async with start_controller(tmp_path, other_brokers=OTHERS) as cluster:
        shrink = await create_shrink(cluster)
        found = await shrink_isrs_directly(cluster.store, BROKER_ID, cluster.image, [shrink])
        assert found["t", 0].isr == (0, 1)
        assert found["t", 0].partition_epoch == shrink.partition_epoch + 1
        incarnations = ",".join(f'"{each}":{cluster.image.brokers[each].log_incarnation}' for each in (0, 1))
        assert await stored_state(cluster) == (
            b'{"controller_epoch":1,"leader":0,"version":1,"leader_epoch":0,"isr":[0,1],"whole":{%s}}'
            % incarnations.encode()
        )
        assert await cluster.tree(CHANGES) == {
            f"{CHANGES}/isr_change_0000000000": b'{"version":1,"partitions":[{"topic":"t","partition":0}]}'
        }


async def test_state_without_incarnations_gets_those_of_its_trusted_replicas(tmp_path: Path) -> None:
    """Apache Kafka and earlier versions of pykbroker write such states."""
    async with start_controller(tmp_path, other_brokers=OTHERS) as cluster:
        shrink = await create_shrink(cluster)
        legacy = znodes.format_state(cluster.image.topics["t"].partitions[0]._replace(isr_incarnations={}), 1)
        assert b"whole" not in legacy
        await cluster.store.set(znodes.state_path("t", 0), legacy)
        shrink = shrink._replace(partition_epoch=shrink.partition_epoch + 1, isr=(0,))
        found = await shrink_isrs_directly(cluster.store, BROKER_ID, cluster.image, [shrink])
        incarnations = incarnations_of(cluster.image.brokers)
        assert trusted_replicas(found["t", 0], incarnations) == {0}


@pytest.mark.parametrize("reason", ["leader", "leader epoch", "topic", "registration"])
async def test_possibly_deposed_leader_writes_nothing(tmp_path: Path, reason: str) -> None:
    async with start_controller(tmp_path, other_brokers=OTHERS) as cluster:
        shrink = await create_shrink(cluster)
        broker_id = BROKER_ID
        if reason == "leader":
            broker_id = 1
        elif reason == "leader epoch":
            shrink = shrink._replace(leader_epoch=shrink.leader_epoch + 1)
        elif reason == "topic":
            shrink = shrink._replace(topic_id=bytes(16))
        else:
            await cluster.store.delete(znodes.broker_path(BROKER_ID))
        before = await stored_state(cluster)
        assert await shrink_isrs_directly(cluster.store, broker_id, cluster.image, [shrink]) == {}
        assert await stored_state(cluster) == before
        assert await cluster.tree(CHANGES) == {}


async def test_concurrent_change_by_the_controller_is_kept_and_returned(tmp_path: Path) -> None:
    """The controller's response was lost, so the leader learns the stored state this way."""
    async with start_controller(tmp_path, other_brokers=OTHERS) as cluster:
        shrink = await create_shrink(cluster)
        assert cluster.registration is not None
        change = IsrChange(shrink.leader_epoch, shrink.partition_epoch, (0, 2), {})
        key = shrink.topic_id, 0
        response = (
            await cluster.controller.state_machine.alter_isr(
                BROKER_ID, cluster.registration.epoch, {key: change}
            )
        )[key]
        assert isinstance(response, PartitionImage)
        before = await stored_state(cluster)
        assert await shrink_isrs_directly(cluster.store, BROKER_ID, cluster.image, [shrink]) == {
            ("t", 0): response
        }
        assert await stored_state(cluster) == before


async def test_controller_with_an_older_partition_epoch_returns_not_controller(tmp_path: Path) -> None:
    async with start_controller(tmp_path, other_brokers=OTHERS) as cluster:
        shrink = await create_shrink(cluster)
        later = IsrChange(shrink.leader_epoch, shrink.partition_epoch + 1, (0,), {})
        assert (
            apply_isr_change({}, cluster.image.topics["t"], 0, BROKER_ID, later) is ErrorCode.NOT_CONTROLLER
        )
