"""What an API does, and to what: the words of the rules in served_versions.py, which a gate decides on (gate.py).

    READ.on(GROUP), READ.on(TOPIC)        OffsetCommit reads the group and each topic that it names

Operations and kinds of resources are Kafka's, with its codes; the rules follow what its handlers ask of an authorizer
(KafkaApis, ControllerApis). Which resources a request names follows from its fields: see named_resources.py.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pykbroker.core.security.operations import MEANT
from pykbroker.core.security.operations import AclOperation as AclOperation
from pykbroker.core.security.operations import Kind as Kind
from pykbroker.core.security.operations import Need as Need
from pykbroker.core.security.operations import bits as bits
from pykbroker.log.validate import header_of

if TYPE_CHECKING:
    from pykbroker.api.context import Context
    from wire.messages.add_partitions_to_txn import AddPartitionsToTxnRequest
    from wire.messages.fetch import FetchRequest
    from wire.messages.init_producer_id import InitProducerIdRequest
    from wire.messages.metadata import MetadataRequest
    from wire.messages.produce import ProduceRequest


def by_follower(_ctx: Context, request: FetchRequest, _name: str) -> bool:
    """Of Fetch: a broker replicates."""
    return bool(request.replica_id >= 0 or request.replica_state.replica_id >= 0)


def by_consumer(ctx: Context, request: FetchRequest, name: str) -> bool:
    return not by_follower(ctx, request, name)


def in_a_transaction(_ctx: Context, request: ProduceRequest, _name: str) -> bool:
    """Of Produce: plain records are nobody's transaction, whatever id stands beside them."""
    headers = (header_of(data.records) for topic in request.topic_data for data in topic.partition_data)
    return any(header is not None and header.is_transactional for header in headers)


def makes_it(ctx: Context, request: MetadataRequest, name: str) -> bool:
    """Of Metadata: the topic is missing, and is to be created."""
    creates = request.allow_auto_topic_creation and ctx.broker.config.boolean("auto.create.topics.enable")
    return creates and name not in ctx.broker.metadata.image.topics


def without_transactions(_ctx: Context, request: InitProducerIdRequest, _name: str) -> bool:
    """Of InitProducerId: an idempotent producer, who needs no more than leave to write to any topic (KIP-679)."""
    return request.transactional_id is None


def by_broker(ctx: Context, _request: AddPartitionsToTxnRequest, _name: str) -> bool:
    """Of AddPartitionsToTxn: from version 4 on brokers ask (KIP-890)."""
    return ctx.version >= 4


# What everyone may do while there is no authorizer: all that the kind of resource supports, as in Kafka.
TOPIC_OPERATIONS = bits(*MEANT[Kind.TOPIC])
GROUP_OPERATIONS = bits(*MEANT[Kind.GROUP])
CLUSTER_OPERATIONS = bits(*MEANT[Kind.CLUSTER])
NOT_ASKED = -(2**31)
"""Stands for operations that the client did not ask for."""


def group_operations(ctx: Context) -> int:
    """Return the bits of GROUP_OPERATIONS that exist in the emulated release."""
    return GROUP_OPERATIONS & ctx.broker.config.behavior.group_operations
