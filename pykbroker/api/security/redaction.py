"""Topic details in responses that need a different permission than the request itself."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from pykbroker.api.security.named_resources import TopicResolver
from pykbroker.core.security.operations import AclOperation
from wire.api_keys import CREATE_TOPICS, DELETE_TOPICS
from wire.errors import ErrorCode
from wire.schema import WireStruct

if TYPE_CHECKING:
    from wire.messages.create_topics import CreateTopicsResponse
    from wire.messages.delete_topics import DeleteTopicsResponse

UNKNOWN = -1

TopicPermissionCheck = Callable[[AclOperation, str], bool]
"""Returns whether the client may perform the operation on the named topic."""


def redact_create_topics(
    response: CreateTopicsResponse, _resolve: TopicResolver, allows: TopicPermissionCheck
) -> CreateTopicsResponse:
    """Hide a new topic's partition count, replication factor and configs unless DESCRIBE_CONFIGS is allowed (KIP-525)."""
    for row in response.topics:
        if row.error_code == ErrorCode.NONE and not allows(AclOperation.DESCRIBE_CONFIGS, row.name):
            row.topic_config_error_code = int(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
            row.num_partitions = UNKNOWN
            row.replication_factor = UNKNOWN
            row.configs = []
    return response


def redact_delete_topics(
    response: DeleteTopicsResponse, resolve: TopicResolver, allows: TopicPermissionCheck
) -> DeleteTopicsResponse:
    """Add the name of a topic whose deletion by ID was denied, if the client may describe it (KIP-516)."""
    for row in response.responses:
        if row.name is None and row.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            name = resolve(row.topic_id)
            if name is not None and allows(AclOperation.DESCRIBE, name):
                row.name = name
    return response


REDACTORS: Mapping[int, Callable[[Any, TopicResolver, TopicPermissionCheck], WireStruct]] = {
    CREATE_TOPICS: redact_create_topics,
    DELETE_TOPICS: redact_delete_topics,
}
"""By API key."""
