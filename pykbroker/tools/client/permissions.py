"""Check the user's permissions before a restore or a copy, by the authorized operations that brokers report (KIP-430).

Writes, commits and new ACLs have no dry run, and neither has a change of settings while its topic does not exist. Brokers
also report the operations for topics and groups that do not exist yet. Those before Kafka 2.3 report none.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from pykbroker.core.security.operations import AclOperation
from pykbroker.tools.client.acl_requests import is_denied
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import broker_error, require_success
from wire.errors import ErrorCode
from wire.messages.describe_groups import DescribeGroupsRequest
from wire.messages.metadata import MetadataRequest, MetadataRequestTopic

METADATA_VERSIONS = (8, 10)  # Later ones lack the operations on the cluster.
DESCRIBE_GROUPS_VERSIONS = (3, 5)  # Later ones return only an error for a group that does not exist.


def require_permissions(
    cluster: Cluster,
    topics: Mapping[str, Collection[AclOperation]],
    groups: Collection[str],
    creates_acls: bool = False,
    action: str = "restore",
) -> None:
    """Raise CommandError unless the user has these permissions on the topics, and may set the groups' offsets.

    Args:
        action: What the error says cannot be done with a topic.
    """
    if not cluster.supports(MetadataRequest, METADATA_VERSIONS):
        return
    request = MetadataRequest(
        topics=[MetadataRequestTopic(name=name) for name in topics],
        allow_auto_topic_creation=False,
        include_topic_authorized_operations=True,
        include_cluster_authorized_operations=True,
    )
    response = cluster.send(request, versions=METADATA_VERSIONS)
    for topic in response.topics:
        for operation in topics[topic.name or ""]:
            if is_denied(operation, topic.topic_authorized_operations):
                subject = f"cannot {action} topic {topic.name}"
                raise broker_error(ErrorCode.TOPIC_AUTHORIZATION_FAILED, None, subject, operation.name)
    if creates_acls and is_denied(AclOperation.ALTER, response.cluster_authorized_operations):
        raise broker_error(ErrorCode.CLUSTER_AUTHORIZATION_FAILED, None, "cannot restore the ACLs", "ALTER")

    for name in groups:
        describe = DescribeGroupsRequest(groups=[name], include_authorized_operations=True)
        (group,) = cluster.send_to_coordinator(name, describe, DESCRIBE_GROUPS_VERSIONS).groups
        subject = f"cannot set the offsets of group {name}"
        require_success(group, subject, "READ")
        if is_denied(AclOperation.READ, group.authorized_operations):
            raise broker_error(ErrorCode.GROUP_AUTHORIZATION_FAILED, None, subject, "READ")
