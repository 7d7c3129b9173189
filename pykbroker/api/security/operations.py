"""The building blocks of the permissions in the API table (api/served_versions.py), which authorization.py enforces.

    READ.on(GROUP), READ.on(TOPIC)        OffsetCommit needs READ on the group and on each topic that it names

The operations, the resource types and their codes are Kafka's, and the permissions are those that
KafkaApis and ControllerApis check. named_resources.py finds the resources in a request. The predicates
below make a permission conditional.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pykbroker.core.security.operations import SUPPORTED_OPERATIONS
from pykbroker.core.security.operations import AclOperation as AclOperation
from pykbroker.core.security.operations import RequiredPermission as RequiredPermission
from pykbroker.core.security.operations import ResourceType as ResourceType
from pykbroker.core.security.operations import operation_bits as operation_bits
from pykbroker.log.batches.validate import header_of

if TYPE_CHECKING:
    from pykbroker.api.context import Context
    from wire.messages.add_partitions_to_txn import AddPartitionsToTxnRequest
    from wire.messages.fetch import FetchRequest
    from wire.messages.find_coordinator import FindCoordinatorRequest
    from wire.messages.init_producer_id import InitProducerIdRequest
    from wire.messages.metadata import MetadataRequest
    from wire.messages.produce import ProduceRequest

SHARE_KEY_TYPE = 2  # of FindCoordinator
FIRST_WITH_SHARE_KEYS = 6


def is_from_follower(_ctx: Context, request: FetchRequest, _name: str) -> bool:
    """Return whether a Fetch request claims to come from a follower."""
    return bool(request.replica_id >= 0 or request.replica_state.replica_id >= 0)


def is_from_consumer(ctx: Context, request: FetchRequest, name: str) -> bool:
    return not is_from_follower(ctx, request, name)


def is_transactional(_ctx: Context, request: ProduceRequest, _name: str) -> bool:
    """Return whether a Produce request has a transactional batch. Otherwise its transactional ID is irrelevant."""
    headers = (header_of(data.records) for topic in request.topic_data for data in topic.partition_data)
    return any(header is not None and header.is_transactional for header in headers)


def would_auto_create(ctx: Context, request: MetadataRequest, name: str) -> bool:
    """Return whether a Metadata request would auto-create the topic."""
    creates = request.allow_auto_topic_creation and ctx.broker.config.boolean("auto.create.topics.enable")
    return creates and name not in ctx.broker.metadata.image.topics


def is_idempotent_only(_ctx: Context, request: InitProducerIdRequest, _name: str) -> bool:
    """Return whether InitProducerId is for an idempotent producer, for which WRITE on any topic is enough (KIP-679)."""
    return request.transactional_id is None


def finds_share_coordinator(ctx: Context, request: FindCoordinatorRequest, _name: str) -> bool:
    """Return whether FindCoordinator has the keys of share partitions, which only brokers look up (KIP-932)."""
    return request.key_type == SHARE_KEY_TYPE and ctx.version >= FIRST_WITH_SHARE_KEYS


def is_from_broker(ctx: Context, _request: AddPartitionsToTxnRequest, _name: str) -> bool:
    """Return whether AddPartitionsToTxn has a version that only brokers send (KIP-890)."""
    return ctx.version >= 4


# Without an authorizer, every operation that the resource type supports is authorized, as in Kafka.
TOPIC_OPERATIONS = operation_bits(*SUPPORTED_OPERATIONS[ResourceType.TOPIC])
GROUP_OPERATIONS = operation_bits(*SUPPORTED_OPERATIONS[ResourceType.GROUP])
CLUSTER_OPERATIONS = operation_bits(*SUPPORTED_OPERATIONS[ResourceType.CLUSTER])
OPERATIONS_OMITTED = -(2**31)
"""The value of an authorized operations field that the client did not request."""


def group_operations(ctx: Context) -> int:
    """Return the bits of GROUP_OPERATIONS that exist in the emulated release."""
    return GROUP_OPERATIONS & ctx.broker.config.behavior.group_operations
