"""ACL operations and resource types with Kafka's codes, and the permissions that requests require."""

from __future__ import annotations

from collections.abc import Callable
from enum import IntEnum
from typing import Any, NamedTuple


class ResourceType(IntEnum):
    """Kafka counterpart: org.apache.kafka.common.resource.ResourceType."""

    TOPIC = 2
    GROUP = 3
    CLUSTER = 4
    TRANSACTIONAL_ID = 5
    DELEGATION_TOKEN = 6
    USER = 7


class AclOperation(IntEnum):
    """Kafka counterpart: org.apache.kafka.common.acl.AclOperation."""

    READ = 3
    WRITE = 4
    CREATE = 5
    DELETE = 6
    ALTER = 7
    DESCRIBE = 8
    CLUSTER_ACTION = 9
    DESCRIBE_CONFIGS = 10
    ALTER_CONFIGS = 11
    IDEMPOTENT_WRITE = 12
    CREATE_TOKENS = 13
    DESCRIBE_TOKENS = 14
    TWO_PHASE_COMMIT = 15

    def on(self, resource_type: ResourceType, **details: Any) -> RequiredPermission:
        """Require this operation on each resource of the type. `details` are further fields of `RequiredPermission`."""
        return RequiredPermission(self, resource_type, **details)


class RequiredPermission(NamedTuple):
    """A permission that a request requires.

    Attributes:
        when: A predicate of (context, request, resource name) that limits the check to some resources.
        or_cluster: An operation on the cluster that suffices instead, for all resources.
        or_any: An operation that suffices instead if it is allowed on any resource of that type.
        reported_as: The resource type whose authorization error is returned, if it is not `resource_type`.
        filters_response: The response may list resources that the request did not name. Unauthorized ones are omitted.
        all_or_nothing: If one resource is denied, the others fail with OPERATION_NOT_ATTEMPTED.
        reports_missing: A denied topic that does not exist fails with UNKNOWN_TOPIC_OR_PARTITION if the
            client may describe it.
    """

    operation: AclOperation
    resource_type: ResourceType
    when: Callable[[Any, Any, str], bool] | None = None
    or_cluster: AclOperation | None = None
    or_any: tuple[AclOperation, ResourceType] | None = None
    reported_as: ResourceType | None = None
    filters_response: bool = False
    all_or_nothing: bool = False
    reports_missing: bool = False

    def __str__(self) -> str:
        return f"{self.operation.name} {self.resource_type.name}"


SUPPORTED_OPERATIONS = {
    ResourceType.TOPIC: (
        AclOperation.READ,
        AclOperation.WRITE,
        AclOperation.CREATE,
        AclOperation.DELETE,
        AclOperation.ALTER,
        AclOperation.DESCRIBE,
        AclOperation.DESCRIBE_CONFIGS,
        AclOperation.ALTER_CONFIGS,
    ),
    ResourceType.GROUP: (
        AclOperation.READ,
        AclOperation.DELETE,
        AclOperation.DESCRIBE,
        AclOperation.DESCRIBE_CONFIGS,
        AclOperation.ALTER_CONFIGS,
    ),
    ResourceType.CLUSTER: (
        AclOperation.CREATE,
        AclOperation.ALTER,
        AclOperation.DESCRIBE,
        AclOperation.CLUSTER_ACTION,
        AclOperation.DESCRIBE_CONFIGS,
        AclOperation.ALTER_CONFIGS,
        AclOperation.IDEMPOTENT_WRITE,
    ),
    ResourceType.TRANSACTIONAL_ID: (AclOperation.WRITE, AclOperation.DESCRIBE, AclOperation.TWO_PHASE_COMMIT),
    ResourceType.DELEGATION_TOKEN: (AclOperation.DESCRIBE,),
    ResourceType.USER: (AclOperation.CREATE_TOKENS, AclOperation.DESCRIBE_TOKENS),
}
"""The operations that apply to each resource type, as in Kafka's AclEntry. ACLs for others are stored but never checked."""


def operation_bits(*operations: int) -> int:
    """Return the bit field of KIP-430, in which bit n stands for AclOperation n."""
    return sum(1 << operation for operation in operations)
