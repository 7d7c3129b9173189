"""Tests of eligible leader replicas (KIP-966): replicas outside the ISR that can be elected safely."""

from __future__ import annotations

import pytest

from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import BrokerImage, ClusterImage, PartitionImage, TopicImage
from pykbroker.core.controller.eligible_leaders import effective_min_isr, trim_eligible
from pykbroker.core.controller.isr_changes import IsrChange, apply_isr_change
from pykbroker.core.controller.leader_election import elect_leader, with_isr, with_sole_leader
from pykbroker.core.controller.partition_changes import without_offline_replica
from pykbroker.core.replication.replica_commands import HostReplica, is_safe_to_send
from wire.errors import ErrorCode

MIN_ISR = "min.insync.replicas"
INCARNATIONS = {1: 10, 2: 20, 3: 30}
BROKERS = {
    each: BrokerImage(each, 1, (), incarnation=number, static_min_isr=1)
    for each, number in INCARNATIONS.items()
}
IMAGE = ClusterImage(brokers=BROKERS)
FULL_ISR = PartitionImage(0, 1, 5, (1, 2, 3), (1, 2, 3), 7, isr_incarnations=INCARNATIONS)
WITH_ELIGIBLE = FULL_ISR._replace(isr=(1,), eligible=(2, 3))
TOPIC = TopicImage("t", bytes(16), (WITH_ELIGIBLE,))
ASSIGNMENT = znodes.Assignment(bytes(16), ((1, 2, 3),), {}, {}, 3)


def test_effective_min_isr_follows_the_precedence_of_the_settings() -> None:
    image, leader = IMAGE, BROKERS[1]._replace(static_min_isr=2)
    assert effective_min_isr(image, TOPIC, leader) == 2
    for entity, value, expected in (("<default>", "3", 3), ("2", "9", 3), ("1", "invalid", 3), ("1", "4", 4)):
        image = image.with_config(f"brokers/{entity}", {MIN_ISR: value})
        assert effective_min_isr(image, TOPIC, leader) == expected
    assert effective_min_isr(image, TOPIC._replace(config={MIN_ISR: "1"}), leader) == 1


@pytest.mark.parametrize(
    ("min_isr", "expected"), [(1, [(), (2,), ()]), (2, [(), (2,), ()]), (3, [(3,), (2, 3), (2,)])]
)
def test_replicas_stay_eligible_while_the_isr_is_too_small(
    min_isr: int, expected: list[tuple[int, ...]]
) -> None:
    topic, partition = TOPIC._replace(config={MIN_ISR: str(min_isr)}), FULL_ISR
    for isr, eligible in zip([(1, 2), (1,), (1, 3)], expected, strict=True):
        partition = trim_eligible(IMAGE, topic, with_isr(partition, isr, INCARNATIONS))
        assert partition.eligible == eligible
        assert partition.isr_incarnations.keys() == {*isr, *eligible}


@pytest.mark.parametrize(("isr", "eligible"), [((1, 2, 3), ()), ((1, 2), (3, 4))])
def test_replicas_stay_eligible_while_several_are_outside_the_isr(
    isr: tuple[int, ...], eligible: tuple[int, ...]
) -> None:
    partition = FULL_ISR._replace(replicas=(1, 2, 3, 4), isr=(1, 2, 3, 4))
    assert trim_eligible(IMAGE, TOPIC, with_isr(partition, isr, INCARNATIONS)).eligible == eligible


def test_leader_of_an_earlier_version_gets_no_eligible_replicas() -> None:
    earlier = BROKERS[1]._replace(static_min_isr=0)
    assert trim_eligible(ClusterImage(brokers={1: earlier}), TOPIC, WITH_ELIGIBLE).eligible == ()
    command = HostReplica("t", bytes(16), WITH_ELIGIBLE)
    assert is_safe_to_send(command, BROKERS[1])
    assert not is_safe_to_send(command, earlier)


def test_eligible_replica_is_elected_only_if_no_isr_member_can_lead() -> None:
    elected = elect_leader(WITH_ELIGIBLE, {2: 21, 3: 30})
    assert elected == WITH_ELIGIBLE._replace(
        leader=3, leader_epoch=6, isr=(3,), eligible=(1, 2), partition_epoch=8
    )
    waiting = WITH_ELIGIBLE._replace(leader=-1)
    assert elect_leader(waiting, INCARNATIONS, responsive={2, 3}).leader == 1
    assert elect_leader(waiting, INCARNATIONS | {1: 11}).leader == 2, "broker 1 has lost data"
    assert elect_leader(waiting, {2: 21}) is waiting


def test_offline_leader_is_replaced_by_an_eligible_replica_and_does_not_stay_eligible() -> None:
    elected = without_offline_replica(WITH_ELIGIBLE, 1, INCARNATIONS, frozenset({1, 3}))
    assert (elected.leader, elected.isr, elected.eligible) == (3, (3,), (2,))


def test_log_comparison_leaves_no_eligible_replica() -> None:
    assert with_sole_leader(WITH_ELIGIBLE, 2, INCARNATIONS).candidates == (2,)


@pytest.mark.parametrize(
    ("active", "voters", "is_released"),
    [
        ((1,), (), True),
        ((1, 2), (1, 2, 3), True),
        ((1,), (7, 8, 9), True),
        ((1,), (1, 2, 3), False),
        ((2, 3), (), False),
    ],
)
def test_unchanged_isr_releases_the_eligible_replicas_unless_the_cluster_is_stopping(
    active: tuple[int, ...], voters: tuple[int, ...], is_released: bool
) -> None:
    result = apply_isr_change(
        {each: BROKERS[each] for each in active}, TOPIC, 0, 1, IsrChange(5, 7, (1,), {}), voters
    )
    released = WITH_ELIGIBLE._replace(eligible=(), isr_incarnations={1: 10}, partition_epoch=8)
    assert result == (released if is_released else ErrorCode.OPERATION_NOT_ATTEMPTED)


def test_stored_state_shows_eligible_replicas_as_isr_members_to_other_versions() -> None:
    text = znodes.format_state(WITH_ELIGIBLE, 3)
    assert text == (
        b'{"controller_epoch":3,"leader":1,"version":1,"leader_epoch":5,"isr":[1,2,3],"eligible":[2,3],'
        b'"whole":{"1":10,"2":20,"3":30}}'
    )
    assert znodes.parse_state("t", 0, text, 7, ASSIGNMENT) == WITH_ELIGIBLE


def test_eligible_replicas_of_version_1_0_count_until_the_topic_config_changes() -> None:
    text = (
        b'{"controller_epoch":3,"leader":1,"version":1,"leader_epoch":5,"isr":[1],"eligible_lives":{"2":20,"3":30},'
        b'"eligible_config_version":4,"whole":{"1":10}}'
    )
    assert znodes.parse_state("t", 0, text, 7, ASSIGNMENT, config_version=4) == WITH_ELIGIBLE
    assert znodes.parse_state("t", 0, text, 7, ASSIGNMENT, config_version=5).candidates == (1,)
