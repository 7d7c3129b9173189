"""Users with different rights. Each lacks, or has, one operation on one kind of resource:

    all, none                everything, and nothing at all
    only-topic-read          READ alone on topics, and all other resources
    but-topic-read           everything but to read topics, by a denial

They are about names that begin with PREFIX, and about the cluster.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from pykbroker.core.security.acls import ALL, ALLOW, DENY, LITERAL, PREFIXED
from pykbroker.core.security.operations import AclOperation, ResourceType

PREFIX = "m-"
PASSWORD = "secret"

OPERATIONS = {
    ResourceType.TOPIC: "READ WRITE CREATE DELETE ALTER DESCRIBE DESCRIBE_CONFIGS ALTER_CONFIGS",
    ResourceType.GROUP: "READ DELETE DESCRIBE DESCRIBE_CONFIGS ALTER_CONFIGS",
    ResourceType.CLUSTER: "CREATE ALTER DESCRIBE CLUSTER_ACTION DESCRIBE_CONFIGS ALTER_CONFIGS IDEMPOTENT_WRITE",
    ResourceType.TRANSACTIONAL_ID: "DESCRIBE WRITE",
}
"""That each kind supports (org.apache.kafka.security.authorizer.AclEntry)."""


def name_of(rule: str, kind: ResourceType, operation: str) -> str:
    return f"{rule}-{kind.name}-{operation}".lower().replace("_", ".")


def profiles() -> dict[str, list[tuple[ResourceType, int, int]]]:
    """By name the ACLs of each: kind, operation, permission."""
    everything = [(kind, ALL, ALLOW) for kind in OPERATIONS]
    found = {"all": everything, "none": []}
    for kind, operations in OPERATIONS.items():
        others = [each for each in everything if each[0] is not kind]
        for operation in operations.split():
            code = int(AclOperation[operation])
            found[name_of("only", kind, operation)] = [*others, (kind, code, ALLOW)]
            found[name_of("but", kind, operation)] = [*everything, (kind, code, DENY)]
    return found


def creations() -> Iterator[dict[str, Any]]:
    """The rows of a CreateAcls request for all of them."""
    for name, acls in profiles().items():
        for kind, operation, permission in acls:
            is_cluster = kind is ResourceType.CLUSTER
            yield {
                "resource_type": int(kind),
                "resource_name": "kafka-cluster" if is_cluster else PREFIX,
                "resource_pattern_type": LITERAL if is_cluster else PREFIXED,
                "principal": f"User:{name}",
                "host": "*",
                "operation": operation,
                "permission_type": permission,
            }
