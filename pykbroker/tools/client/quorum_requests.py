"""The DescribeQuorum request."""

from __future__ import annotations

from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.connection import REQUEST_TIMEOUT_S
from pykbroker.tools.client.errors import require_success
from wire.messages.describe_quorum import (
    DescribeQuorumRequest,
    DescribeQuorumResponse,
    RequestPartitionData,
    RequestTopicData,
)

METADATA_TOPIC = "__cluster_metadata"


def describe_quorum(cluster: Cluster, timeout_s: float = REQUEST_TIMEOUT_S) -> DescribeQuorumResponse | None:
    """Return the response for the metadata partition, or None if the cluster has no quorum. Raise CommandError."""
    if not cluster.supports(DescribeQuorumRequest):
        return None
    topic = RequestTopicData(topic_name=METADATA_TOPIC, partitions=[RequestPartitionData(partition_index=0)])
    response = cluster.send(DescribeQuorumRequest(topics=[topic]), timeout_s=timeout_s)
    require_success(response, "the quorum")
    require_success(response.topics[0].partitions[0], "the quorum")
    return response
