"""The state of all coordinators survives a restart, also after their topics were compacted."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from pykbroker_conformance.cases.behaviour.histories.coordinator_states import (
    STATE_APIS,
    all_coordinator_states,
    many_offsets,
)
from pykbroker_conformance.frame import (
    Kafka,
    Setting,
    case,
    eventually,
)
from pykbroker_conformance.frame.admin import CONFIG_APIS, TOPIC, override
from pykbroker_conformance.frame.groups import commit
from pykbroker_conformance.frame.logs import CLEANER
from pykbroker_conformance.frame.setup_steps import setup_step
from pykbroker_conformance.frame.transactions import transactional
from pykbroker_conformance.harness.process import BrokerProcess
from wire.messages.delete_topics import DeleteTopicsRequest

EAGER_COMPACTION = {"segment.ms": 100, "min.cleanable.dirty.ratio": 0.001}
SINGLE_PARTITIONS = (
    Setting("offsets.topic.num.partitions", at_most=1),
    Setting("transaction.state.log.num.partitions", at_most=1),
)

restart_case = partial(
    case, feature="restart", also=(*STATE_APIS, *CONFIG_APIS, DeleteTopicsRequest), slow=True
)


@restart_case(why="KIP-848, KIP-932, KIP-1071; CoordinatorLoaderImpl")
def test_consumer_share_and_streams_groups(kafka: Kafka, own_broker: BrokerProcess) -> None:
    """Groups of every type, share deliveries and transactions continue where they were before a restart."""
    with all_coordinator_states(kafka):
        own_broker.restart()
        kafka.reconnect()


@restart_case(
    why="GroupMetadataManager.replay; ShareCoordinatorShard.replay",
    needs=(*CLEANER, *SINGLE_PARTITIONS),
    profile="compaction",
)
def test_state_from_compacted_topics(kafka: Kafka, own_broker: BrokerProcess) -> None:
    """The coordinators load the same state after compaction has removed the earlier records of their topics."""
    commit_offset = partial(commit, kafka, kafka.group(), kafka.topic())
    bump_epoch = partial(transactional, kafka, kafka.transactional_id())
    with many_offsets(kafka), all_coordinator_states(kafka):
        compact(kafka, "__consumer_offsets", commit_offset)
        compact(kafka, "__transaction_state", bump_epoch)
        own_broker.restart()
        kafka.reconnect()


@setup_step("compact an internal topic")
def compact(kafka: Kafka, name: str, overwrite_a_key: Callable[[], object]) -> None:
    """Wait until the cleaner has processed all records that the topic has now."""
    topic = kafka.wait_for_leaders(name, 1)
    end = kafka.offset(topic)

    def has_removed_a_later_record() -> bool:
        overwrite_a_key()
        written = kafka.offset(topic) - end
        return len(kafka.records(topic, end)) < written

    override(kafka, TOPIC, name, EAGER_COMPACTION)
    try:
        eventually(has_removed_a_later_record, every_s=0.1)
    finally:
        override(kafka, TOPIC, name, dict.fromkeys(EAGER_COMPACTION))
