"""Seeded histories of requests, checked against a model after each step. A failure shows the shortest history."""

from __future__ import annotations

from contextlib import ExitStack, closing
from functools import partial

import pytest

from pykbroker_conformance.cases.behaviour.histories.acl_model import Permissions, StoredAcls
from pykbroker_conformance.cases.behaviour.histories.config_model import GroupSettings, TopicSettings
from pykbroker_conformance.cases.behaviour.histories.offset_model import Offsets
from pykbroker_conformance.cases.behaviour.histories.quota_model import Quotas
from pykbroker_conformance.frame import (
    AUTHORIZER,
    Credentials,
    Kafka,
    Listener,
    NotSupported,
    acls,
    api_name,
    case,
)
from pykbroker_conformance.frame.admin import CONFIG_APIS
from pykbroker_conformance.frame.consumer_groups import CONSUMER_GROUPS
from pykbroker_conformance.frame.histories import Model, check_history, random_history
from pykbroker_conformance.frame.quotas import QUOTA_APIS
from pykbroker_conformance.frame.transactions import TRANSACTION_APIS
from pykbroker_conformance.harness.process import BrokerProcess
from wire.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from wire.messages.alter_client_quotas import AlterClientQuotasRequest
from wire.messages.alter_configs import AlterConfigsRequest
from wire.messages.delete_acls import DeleteAclsRequest
from wire.messages.delete_groups import DeleteGroupsRequest
from wire.messages.delete_topics import DeleteTopicsRequest
from wire.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from wire.messages.metadata import MetadataRequest
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.offset_delete import OffsetDeleteRequest
from wire.messages.offset_fetch import OffsetFetchRequest
from wire.messages.txn_offset_commit import TxnOffsetCommitRequest
from wire.schema import Message

LENGTH = 16
SETTING_APIS = (*CONFIG_APIS, AlterConfigsRequest, DeleteTopicsRequest)
OFFSET_APIS = (
    *TRANSACTION_APIS,
    AddOffsetsToTxnRequest,
    TxnOffsetCommitRequest,
    OffsetCommitRequest,
    OffsetDeleteRequest,
    DeleteGroupsRequest,
)
FIRST_STABLE_FETCH = 7

history_case = partial(case, feature="histories", versions="latest")


def seeds(count: int) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("seed", range(count), ids="seed{}".format)


def require_version(kafka: Kafka, api: Message, version: int) -> None:
    if kafka.version(api) < version:
        raise NotSupported(f"the broker does not advertise {api_name(api)} v{version}")


@seeds(8)
@history_case(DeleteAclsRequest, why="KIP-140, KIP-290; KAFKA-13892", also=acls.APIS, needs=(AUTHORIZER,))
def test_stored_acls(kafka: Kafka, seed: int) -> None:
    """After any history of CreateAcls and DeleteAcls, a filter selects exactly the stored ACLs that it matches."""
    require_version(kafka, DeleteAclsRequest, 1)
    check_history(kafka, StoredAcls, seed, LENGTH)


@seeds(8)
@history_case(
    MetadataRequest,
    why="KIP-290, KIP-430; StandardAuthorizerData",
    also=acls.APIS,
    needs=(AUTHORIZER, Listener("SASL_PLAINTEXT"), Credentials("PLAIN", "alice")),
)
def test_permissions(kafka: Kafka, seed: int) -> None:
    """After any history of ACLs, a user may do what a matching ACL allows and none denies."""
    require_version(kafka, MetadataRequest, 8)
    check_history(kafka, Permissions, seed, LENGTH)


@seeds(8)
@history_case(IncrementalAlterConfigsRequest, why="KIP-339; ConfigurationControlManager", also=SETTING_APIS)
def test_topic_settings(kafka: Kafka, seed: int) -> None:
    """After any history of changes, a topic has the settings of the accepted ones, and these take effect."""
    check_history(kafka, TopicSettings, seed, LENGTH)


@seeds(3)
@history_case(
    IncrementalAlterConfigsRequest, why="KIP-848; GroupConfig", also=SETTING_APIS, needs=CONSUMER_GROUPS
)
def test_group_settings(kafka: Kafka, seed: int) -> None:
    """After any history of changes, a group has the settings of the accepted ones."""
    check_history(kafka, GroupSettings, seed, LENGTH)


@seeds(8)
@history_case(AlterClientQuotasRequest, why="KIP-546; ClientQuotasImage", also=QUOTA_APIS)
def test_quotas(kafka: Kafka, seed: int) -> None:
    """After any history of changes, a filter selects exactly the entities that it matches, with their accepted quotas."""
    check_history(kafka, Quotas, seed, LENGTH + LENGTH // 2)


@seeds(16)
@history_case(OffsetFetchRequest, why="KIP-447, KIP-496; OffsetMetadataManager", also=OFFSET_APIS)
def test_committed_offsets(kafka: Kafka, seed: int) -> None:
    """After any history of commits, transactions and deletions, a partition has the last offset that was committed."""
    require_version(kafka, OffsetFetchRequest, FIRST_STABLE_FETCH)
    check_history(kafka, Offsets, seed, LENGTH)


@history_case(
    OffsetFetchRequest,
    why="The replay of the metadata log and of __consumer_offsets",
    also=(*OFFSET_APIS, *SETTING_APIS, *QUOTA_APIS),
    line="4.x",  # A restart of 3.9 restores an offset that was deleted before its transaction committed.
    slow=True,
)
def test_histories_across_a_restart(kafka: Kafka, own_broker: BrokerProcess) -> None:
    """A restart in the middle of a history changes no setting, quota, ACL, committed offset or pending offset."""
    require_version(kafka, OffsetFetchRequest, FIRST_STABLE_FETCH)
    kinds: list[type[Model]] = [Offsets] * 6 + [TopicSettings, Quotas] * 2
    if AUTHORIZER.lack(kafka.broker_info) is None:
        kinds += [StoredAcls] * 2
    with ExitStack() as stack:
        models = [stack.enter_context(closing(kind(kafka))) for kind in kinds]
        histories = [random_history(kind, seed, LENGTH) for seed, kind in enumerate(kinds, 100)]
        for model, steps in zip(models, histories, strict=True):
            for step in steps[:-4]:
                # After a restart, Kafka 4.4.0 can describe a recreated topic with the settings of the deleted one.
                if step.action != "recreate":
                    model.apply(step)
        own_broker.restart()
        kafka.broker_info.reset_after_restart(own_broker.bootstrap)
        kafka.reconnect()
        for model, steps in zip(models, histories, strict=True):
            model.wait_for_state()
            for step in steps[-4:]:
                model.apply(step)
