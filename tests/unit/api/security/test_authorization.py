"""Every request is authorized before its handler runs, and a handler never sees a denied resource."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Any

import pytest

from pykbroker.api.handlers import metadata
from pykbroker.api.security.client_authorizer import ClientAuthorizer
from pykbroker.api.security.named_resources import CLUSTER_NAME, TopicNames, known_name, merge
from pykbroker.api.security.operations import TOPIC_OPERATIONS, AclOperation, ResourceType, operation_bits
from pykbroker.api.served_versions import APIS, Api
from pykbroker.server.net.connection import Connection
from tests.support.faults.sample_requests import error_codes, sample_struct
from tests.support.world.client import create_topic
from tests.support.world.fault_injection import TOPICS, BrokerWithFaults, run_with_faults
from wire.errors import ErrorCode
from wire.messages.describe_topic_partitions import Cursor
from wire.messages.fetch import FetchPartition, FetchTopic
from wire.messages.metadata import MetadataRequestTopic
from wire.messages.offset_commit import OffsetCommitRequestPartition, OffsetCommitRequestTopic
from wire.messages.offset_fetch import OffsetFetchRequestGroup
from wire.schema import WireStruct

# These return an empty list instead of an error (DescribeLogDirs only before v3).
LIST_APIS = {"ListGroups", "ListTransactions", "DescribeLogDirs"}
AUTHORIZATION_ERRORS = {each for each in ErrorCode if each.name.endswith("_AUTHORIZATION_FAILED")}

FIRST_VERSION_BY_ID = 12  # the first Metadata version that accepts topic IDs
LAST_CLIENT_VERSION = 3  # later versions of AddPartitionsToTxn are for brokers


class SimpleAuthorizer(ClientAuthorizer):
    """An authorizer that derives all its results from `allows`."""

    def __init__(self) -> None:
        super().__init__(None)

    def identify_permissions(self, client: Connection) -> object:
        return object()

    def allows_on_any(self, client: Connection, operation: AclOperation, kind: ResourceType) -> bool:
        return self.allows(client, operation, kind, "")

    def authorized_operations(self, client: Connection, kind: ResourceType, name: str) -> int:
        return operation_bits(*(each for each in AclOperation if self.allows(client, each, kind, name)))


class DenyingAuthorizer(SimpleAuthorizer):
    """Deny the resources in `denied`, or everything while `denies_all` is set. `checks` records each check."""

    def __init__(self) -> None:
        super().__init__()
        self.denied: tuple[tuple[ResourceType, str], ...] = ()
        self.denies_all = False
        self.checks: list[str] = []

    def allows(self, client: Connection, operation: AclOperation, kind: ResourceType, name: str) -> bool:
        self.checks.append(f"{operation.name} {kind.name} {name}")
        return not self.denies_all and (kind, name) not in self.denied


async def topic_ids(broker: BrokerWithFaults) -> dict[str, bytes]:
    found = await broker.request("Metadata", topics=None)
    return {topic.name: topic.topic_id for topic in found.topics}


@pytest.mark.parametrize("api", [each for each in APIS if each.permissions], ids=lambda api: api.name)
def test_denied_request_never_reaches_its_handler(api: Api) -> None:
    async def main(broker: BrokerWithFaults) -> None:
        request, _ = api.messages()
        full = sample_struct(request, (await topic_ids(broker))["orders"])
        fields = {name: getattr(full, name) for name in request.slots}
        broker.requests.clear()
        authorizer.denies_all = True
        for version in range(api.lowest, api.highest + 1):
            authorizer.checks.clear()
            response = await broker.request(api.name, version, **fields)
            assert authorizer.checks or api.name in LIST_APIS, version
            seen = [
                each
                for each in broker.requests
                if each.topic_partitions or each.groups or each.transactional_ids
            ]
            assert seen == [], version
            assert error_codes(response) & AUTHORIZATION_ERRORS or api.name in LIST_APIS, (version, response)

    authorizer = DenyingAuthorizer()
    run_with_faults(main, authorizer)


def request_for(api: Api, version: int, name: str, topic_id: bytes) -> Any:
    """Return a client's request for this API that names the topic."""
    body = sample_struct(api.messages()[0], topic_id, name)
    for field in ("replica_id", "replica_state"):
        if hasattr(body, field):
            setattr(body, field, getattr(type(body)(), field))
    for resource in getattr(body, "resources", ()):
        resource.resource_type = ResourceType.TOPIC
    for topic in body.topics if api.name == "Metadata" else ():
        if version < FIRST_VERSION_BY_ID:
            topic.topic_id = bytes(16)
        else:
            topic.name = None
    return body


@pytest.mark.parametrize("name", ["Produce", "Fetch"])
def test_empty_topic_name_is_authorized_unless_the_version_has_topic_ids(name: str) -> None:
    api = next(each for each in APIS if each.name == name)

    async def main(broker: BrokerWithFaults) -> None:
        authorizer.denied = ((ResourceType.TOPIC, ""),)
        for version, error in (12, ErrorCode.TOPIC_AUTHORIZATION_FAILED), (13, ErrorCode.UNKNOWN_TOPIC_ID):
            body = request_for(api, version, "", bytes(16))
            fields = {field: getattr(body, field) for field in api.messages()[0].slots}
            assert error_codes(await broker.request(name, version, **fields)) - {ErrorCode.NONE} == {error}

    authorizer = DenyingAuthorizer()
    run_with_faults(main, authorizer)


def topic_entries(struct: Any, names: TopicNames) -> Iterator[tuple[str, Any]]:
    """Yield the name and entry of each topic in a response, at any depth."""
    for field in struct._group.fields:
        value = getattr(struct, field.name)
        for row in value if isinstance(value, list) else ():
            if isinstance(row, WireStruct):
                name = getattr(row, "resource_name", None) or known_name(row, names)
                if name is not None:
                    yield name, row
                else:
                    yield from topic_entries(row, names)


ALL_OR_NOTHING_APIS = ("ConsumerGroupHeartbeat", "ShareGroupHeartbeat")
"""These APIs reject the whole request if one subscribed topic is denied."""
TOPIC_APIS = [
    api
    for api in APIS
    if any(permission.resource_type is ResourceType.TOPIC for permission in api.permissions)
    and api.name != "DescribeTransactions"  # only its response names topics
]


@pytest.mark.parametrize(
    "api", [api for api in TOPIC_APIS if api.name not in ALL_OR_NOTHING_APIS], ids=lambda api: api.name
)
def test_denied_topic_does_not_affect_an_allowed_one(api: Api) -> None:
    async def main(broker: BrokerWithFaults) -> None:
        ids = await topic_ids(broker)
        await broker.request("FindCoordinator", coordinator_keys=["others"])
        authorizer.denied = ((ResourceType.TOPIC, "orders"), (ResourceType.CLUSTER, CLUSTER_NAME))
        for version in range(
            api.lowest, 1 + (LAST_CLIENT_VERSION if api.name == "AddPartitionsToTxn" else api.highest)
        ):
            orders, others = (request_for(api, version, name, ids[name]) for name in TOPICS)
            both = merge(others, orders)
            fields = {name: getattr(both, name) for name in both._group.slots}
            response = await broker.request(api.name, version, **fields)
            reported = {
                name: error_codes(row)
                for name, row in topic_entries(response, {id: name for name, id in ids.items()})
            }
            assert reported["orders"] - {0} == {ErrorCode.TOPIC_AUTHORIZATION_FAILED}, version
            assert ErrorCode.TOPIC_AUTHORIZATION_FAILED not in reported.get("others", ()), version

    authorizer = DenyingAuthorizer()
    run_with_faults(main, authorizer)


@pytest.mark.parametrize("name", ALL_OR_NOTHING_APIS)
def test_heartbeat_is_rejected_if_one_subscribed_topic_is_denied(name: str) -> None:
    async def main(broker: BrokerWithFaults) -> None:
        await broker.request("FindCoordinator", coordinator_keys=["g"])
        authorizer.denied = ((ResourceType.TOPIC, "orders"),)
        member: dict[str, Any] = {"group_id": "g", "member_id": "m"}
        if name == "ConsumerGroupHeartbeat":
            member |= {"rebalance_timeout_ms": 1, "topic_partitions": []}
        response = await broker.request(name, 1, subscribed_topic_names=["orders", "others"], **member)
        assert (response.error_code, response.assignment) == (ErrorCode.TOPIC_AUTHORIZATION_FAILED, None)
        response = await broker.request(name, 1, subscribed_topic_names=["others"], **member)
        assert response.error_code == 0

    authorizer = DenyingAuthorizer()
    run_with_faults(main, authorizer)


@pytest.mark.parametrize("api", TOPIC_APIS, ids=lambda api: api.name)
def test_response_does_not_reveal_whether_a_denied_topic_exists(api: Api) -> None:
    async def main(broker: BrokerWithFaults) -> None:
        await broker.request("FindCoordinator", coordinator_keys=["absent"])
        authorizer.denied = ((ResourceType.TOPIC, "absent"), (ResourceType.CLUSTER, CLUSTER_NAME))
        body = request_for(api, api.lowest, "absent", bytes(16))
        fields = {name: getattr(body, name) for name in body._group.slots}
        response = await broker.request(api.name, api.lowest, **fields)
        assert error_codes(response) - {0} == {ErrorCode.TOPIC_AUTHORIZATION_FAILED}, response

    authorizer = DenyingAuthorizer()
    run_with_faults(main, authorizer)


def test_metadata_for_a_denied_topic_lists_no_other_topic() -> None:
    """Removing the denied topic leaves an empty list, which means all topics in Metadata v0."""

    async def main(broker: BrokerWithFaults) -> None:
        authorizer.denied = ((ResourceType.TOPIC, "orders"),)
        for version in range(2):
            found = await broker.request("Metadata", version, topics=[MetadataRequestTopic(name="orders")])
            assert [topic.name for topic in found.topics] == ["orders"]
            assert found.brokers

    authorizer = DenyingAuthorizer()
    run_with_faults(main, authorizer)


class ReadOnlyAuthorizer(SimpleAuthorizer):
    """Once `enforcing` is set, allow only READ and DESCRIBE, except on the topic "others"."""

    enforcing = False

    def allows(self, client: Connection, operation: AclOperation, kind: ResourceType, name: str) -> bool:
        reads = operation in (AclOperation.READ, AclOperation.DESCRIBE)
        return reads or name == "others" or not self.enforcing


def test_authorized_operations_come_from_the_authorizer() -> None:
    """KIP-430."""

    async def main(broker: BrokerWithFaults) -> None:
        authorizer.enforcing = True
        topics = [MetadataRequestTopic(name=name) for name in TOPICS]
        options = {"include_topic_authorized_operations": True, "include_cluster_authorized_operations": True}
        found = await broker.request("Metadata", 9, topics=topics, **options)
        reported = {topic.name: topic.topic_authorized_operations for topic in found.topics}
        assert reported == {
            "orders": operation_bits(AclOperation.READ, AclOperation.DESCRIBE),
            "others": TOPIC_OPERATIONS,
        }
        assert found.cluster_authorized_operations == operation_bits(AclOperation.DESCRIBE)
        described = await broker.request("DescribeCluster", include_cluster_authorized_operations=True)
        assert described.cluster_authorized_operations == operation_bits(AclOperation.DESCRIBE)

    authorizer = ReadOnlyAuthorizer()
    run_with_faults(main, authorizer)


@pytest.mark.slower
def test_large_request_is_split_into_allowed_and_denied_topics() -> None:
    """A request this large is authorized in a worker thread."""

    async def main(broker: BrokerWithFaults) -> None:
        authorizer.denied = tuple((ResourceType.TOPIC, f"missing-{number}") for number in range(1, 2000, 2))
        names = ["orders", *(f"missing-{number}" for number in range(2000))]
        topics = [MetadataRequestTopic(name=name) for name in names]
        found = await broker.request("Metadata", 12, topics=topics, allow_auto_topic_creation=False)
        reported = Counter(ErrorCode(topic.error_code) for topic in found.topics)
        assert reported == {
            ErrorCode.NONE: 1,
            ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: 1000,
            ErrorCode.TOPIC_AUTHORIZATION_FAILED: 1000,
        }

    authorizer = DenyingAuthorizer()
    run_with_faults(main, authorizer)


def test_listings_omit_denied_topics_groups_and_offsets() -> None:

    async def main(broker: BrokerWithFaults) -> None:
        requested = [OffsetFetchRequestGroup(group_id="readers", topics=None)]
        await broker.request("FindCoordinator", coordinator_keys=["readers"])
        for group in ("readers", "spies"):
            topics = [
                OffsetCommitRequestTopic(
                    name=topic, partitions=[OffsetCommitRequestPartition(committed_offset=0)]
                )
                for topic in TOPICS
            ]
            await broker.request(
                "OffsetCommit", 9, group_id=group, generation_id_or_member_epoch=-1, topics=topics
            )
        assert {each.group_id for each in (await broker.request("ListGroups")).groups} == {"readers", "spies"}
        authorizer.denied = (
            (ResourceType.TOPIC, "orders"),
            (ResourceType.GROUP, "spies"),
            (ResourceType.CLUSTER, CLUSTER_NAME),
        )
        assert "orders" not in await topic_ids(broker)
        assert "others" in await topic_ids(broker)
        assert [each.group_id for each in (await broker.request("ListGroups")).groups] == ["readers"]
        (group,) = (await broker.request("OffsetFetch", 9, groups=requested)).groups
        assert [topic.name for topic in group.topics] == ["others"]

    authorizer = DenyingAuthorizer()
    run_with_faults(main, authorizer)


def test_fetch_session_is_authorized_again_on_every_request() -> None:
    """A session remembers topics that its later requests do not name (KIP-227)."""

    async def main(broker: BrokerWithFaults) -> None:
        topics = [FetchTopic(topic=name, partitions=[FetchPartition()]) for name in TOPICS]
        async with await broker.connect() as client:

            async def fetch(epoch: int, **fields: Any) -> dict[str, set[int]]:
                response = await client.request("Fetch", 11, max_wait_ms=0, session_epoch=epoch, **fields)
                nonlocal session
                session = response.session_id
                return {row.topic: error_codes(row) for row in response.responses}

            session = 0
            denied = {ErrorCode.TOPIC_AUTHORIZATION_FAILED}
            authorizer.denied = ((ResourceType.TOPIC, "others"),)
            assert await fetch(0, topics=topics) == {"orders": {0}, "others": denied}
            assert session != 0
            assert await fetch(1, session_id=session) == {"others": denied}
            authorizer.denied = ((ResourceType.TOPIC, "orders"),)
            assert await fetch(2, session_id=session) == {"orders": denied, "others": {0}}
            authorizer.denied = ()
            assert await fetch(3, session_id=session) == {"orders": {0}}

    authorizer = DenyingAuthorizer()
    run_with_faults(main, authorizer, {"max.incremental.fetch.session.cache.slots": "10"})


ID_APIS = ("Produce", "Fetch", "Metadata", "OffsetCommit", "OffsetFetch", "DeleteTopics", "TxnOffsetCommit")


@pytest.mark.parametrize("api", [each for each in APIS if each.name in ID_APIS], ids=lambda api: api.name)
def test_unknown_topic_id_gets_its_own_error_beside_a_known_one(api):
    async def main(broker):
        await broker.request("FindCoordinator", coordinator_keys=["others"])
        ids = {"others": (await topic_ids(broker))["others"], "unknown": b"\7" * 16}
        known, unknown = (request_for(api, api.highest, "others", each) for each in ids.values())
        for topic in (*known.topics, *unknown.topics) if api.name == "DeleteTopics" else ():
            topic.name = None
        both = merge(known, unknown)
        fields = {name: getattr(both, name) for name in both._group.slots if name != "topic_names"}
        response = await broker.request(api.name, api.highest, **fields)
        names = {topic_id: name for name, topic_id in ids.items()}
        reported = {name: error_codes(row) - {0} for name, row in topic_entries(response, names)}
        assert reported["unknown"] == {ErrorCode.UNKNOWN_TOPIC_ID}
        assert ErrorCode.UNKNOWN_TOPIC_ID not in reported["others"]

    run_with_faults(main, DenyingAuthorizer())


def test_allowed_name_does_not_authorize_the_id_of_another_topic():
    async def main(broker):
        topics = [MetadataRequestTopic(name="others", topic_id=(await topic_ids(broker))["orders"])]
        authorizer.denied = ((ResourceType.TOPIC, "orders"),)
        (row,) = (await broker.request("Metadata", 12, topics=topics)).topics
        assert (row.error_code, row.name, row.partitions) == (ErrorCode.TOPIC_AUTHORIZATION_FAILED, None, [])

    authorizer = DenyingAuthorizer()
    run_with_faults(main, authorizer)


def test_topic_that_is_deleted_after_the_authorization_is_not_auto_created(monkeypatch):
    handle = metadata.handle

    async def delete_first(ctx, request):
        await ctx.broker.controller.topics.delete(["orders"])
        return await handle(ctx, request)

    async def main(broker):
        authorizer.enforcing = True
        monkeypatch.setattr(metadata, "handle", delete_first)
        topics = [MetadataRequestTopic(name="orders")]
        (row,) = (await broker.request("Metadata", 5, topics=topics, allow_auto_topic_creation=True)).topics
        assert row.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        assert "orders" not in broker.broker.metadata.image.topics

    authorizer = ReadOnlyAuthorizer()
    run_with_faults(main, authorizer)


def test_pages_and_cursors_cover_only_visible_topics():
    async def main(broker):
        async with await broker.connect() as client:
            for name in ("a-hidden", "other-hidden", "z-hidden"):
                await create_topic(client, name)
                authorizer.denied += ((ResourceType.TOPIC, name),)
        first = await broker.request("DescribeTopicPartitions", response_partition_limit=1)
        assert [row.name for row in first.topics] == ["orders"]
        assert first.next_cursor == Cursor(topic_name="others", partition_index=0)
        last = await broker.request(
            "DescribeTopicPartitions", response_partition_limit=1, cursor=first.next_cursor
        )
        assert ([row.name for row in last.topics], last.next_cursor) == (["others"], None)

    authorizer = DenyingAuthorizer()
    run_with_faults(main, authorizer)


@pytest.mark.parametrize(
    ("hidden", "error"), [("absent", ErrorCode.NONE), ("orders", ErrorCode.TOPIC_AUTHORIZATION_FAILED)]
)
def test_consumer_group_is_hidden_only_by_an_assigned_topic(hidden, error):
    async def main(broker):
        await broker.request("FindCoordinator", coordinator_keys=["g"])
        member = {"group_id": "g", "member_id": "m", "rebalance_timeout_ms": 1, "topic_partitions": []}
        await broker.request(
            "ConsumerGroupHeartbeat", 1, subscribed_topic_names=["orders", "absent"], **member
        )
        authorizer.denied = ((ResourceType.TOPIC, hidden),)
        (group,) = (await broker.request("ConsumerGroupDescribe", group_ids=["g"])).groups
        assert group.error_code == error

    authorizer = DenyingAuthorizer()
    run_with_faults(main, authorizer)
