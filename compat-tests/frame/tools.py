"""Profiles of common Kafka tools: the API versions that their client libraries use.

The versions were recorded with `pykbroker tap`, by calling each library as the tool's source does.

    committed(KAFKA_EXPORTER.at(kafka), group, topic)  # Sends OffsetFetch v4.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from pykbroker_conformance.frame.kafka import Kafka


@dataclass(frozen=True)
class Tool:
    """A tool's profile.

    Attributes:
        newest: The highest version that the tool uses, by API name.
        needs: What the tool depends on, for docs/clients.md.
    """

    name: str
    client_library: str
    newest: Mapping[str, int]
    needs: str

    def at(self, kafka: Kafka) -> Kafka:
        """Return a client that uses this tool's API versions."""
        return kafka.as_client(self.newest)


KAFKA_EXPORTER = Tool(
    "kafka_exporter",
    "Sarama, configured for Kafka 2.0",
    {"Metadata": 6, "ListOffsets": 3, "ListGroups": 0, "DescribeGroups": 0, "OffsetFetch": 4},
    "the oldest versions of the group APIs",
)
BURROW = Tool(
    "Burrow",
    "Sarama, configured for Kafka 2.8",
    {"Metadata": 11, "ListOffsets": 4, "ListGroups": 4, "Fetch": 12},
    "a readable `__consumer_offsets` in Kafka's format",
)
KAFKACTL = Tool(
    "kafkactl",
    "Sarama, configured for Kafka 2.5",
    {
        "Metadata": 9, "CreateTopics": 5, "CreatePartitions": 2, "DescribeConfigs": 2, "IncrementalAlterConfigs": 1,
        "ListGroups": 3, "FindCoordinator": 3, "DescribeGroups": 5, "OffsetFetch": 7, "AlterPartitionReassignments": 0,
        "ListPartitionReassignments": 0, "DeleteRecords": 1, "OffsetDelete": 0, "DescribeAcls": 2, "DeleteGroups": 2,
        "DeleteTopics": 4, "Produce": 8,
    },
    "old versions of the topic and group admin APIs",
)  # fmt: skip
KAFBAT_UI = Tool(
    "kafbat UI",
    "Java 3.9",
    {
        "Metadata": 12, "DescribeCluster": 1, "DescribeConfigs": 4, "DescribeAcls": 3, "DescribeTopicPartitions": 0,
        "DescribeLogDirs": 4, "ListOffsets": 9, "ListGroups": 5, "FindCoordinator": 6, "ConsumerGroupDescribe": 0,
        "DescribeGroups": 5, "OffsetFetch": 9, "DescribeClientQuotas": 1, "DescribeProducers": 0,
    },
    "the broker's version, and whether ACLs are enabled",
)  # fmt: skip
AKHQ = Tool(
    "AKHQ",
    "Java 3.6",
    {
        "Metadata": 12, "DescribeCluster": 0, "DescribeLogDirs": 4, "ListGroups": 4, "FindCoordinator": 4,
        "DescribeGroups": 5, "OffsetFetch": 8, "DescribeConfigs": 4, "DescribeAcls": 3, "ListOffsets": 8,
    },
    "DescribeLogDirs, to list topics",
)  # fmt: skip
REDPANDA_CONSOLE = Tool(
    "Redpanda Console",
    "franz-go 1.22",
    {
        "Metadata": 13, "ListOffsets": 11, "ListGroups": 5, "DescribeGroups": 6, "FindCoordinator": 6, "OffsetFetch": 10,
        "DescribeLogDirs": 4, "DescribeConfigs": 4, "DescribeAcls": 3, "DescribeClientQuotas": 1,
        "DescribeUserScramCredentials": 0, "ListPartitionReassignments": 0,
    },
    "every advertised API, since ApiVersions selects its pages",
)  # fmt: skip

TOOLS = (KAFKA_EXPORTER, BURROW, KAFKACTL, KAFBAT_UI, AKHQ, REDPANDA_CONSOLE)
