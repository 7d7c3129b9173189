"""The clients and tools that each API's failure affects. USERS is ordered by impact."""

from __future__ import annotations

from typing import NamedTuple

from pykbroker_conformance.frame.report.results import Result


class Users(NamedTuple):
    """Space-separated API names, and the end of the sentence "... is sent by"."""

    apis: str
    senders: str


USERS = [
    Users("ApiVersions Metadata", "every client, before any other request."),
    Users("Produce", "every producer."),
    Users("Fetch", "every consumer, and follower replicas."),
    Users("ListOffsets", "consumers that seek to the start, the end or a timestamp, and lag monitors."),
    Users("FindCoordinator", "every consumer in a group, and every transactional producer."),
    Users(
        "JoinGroup SyncGroup Heartbeat LeaveGroup",
        "every consumer in a classic group, Kafka Connect, and schema registries.",
    ),
    Users("OffsetCommit OffsetFetch", "consumers that resume from committed offsets, and lag monitors."),
    Users(
        "InitProducerId",
        "idempotent and transactional producers, which includes the default Java producer since 3.0.",
    ),
    Users(
        "AddPartitionsToTxn AddOffsetsToTxn TxnOffsetCommit EndTxn WriteTxnMarkers",
        "exactly-once applications: Kafka Streams, Kafka Connect, Flink and transactional producers.",
    ),
    Users("ConsumerGroupHeartbeat", "consumers with group.protocol=consumer (KIP-848)."),
    Users("OffsetForLeaderEpoch", "consumers and followers, after a leader change."),
    Users("SaslHandshake SaslAuthenticate", "every client that authenticates with SASL."),
    Users("CreateTopics", "admin tools, and by Kafka Connect and Kafka Streams for their internal topics."),
    Users(
        "DeleteTopics CreatePartitions DeleteRecords",
        "admin tools. Kafka Streams also deletes records from its internal topics.",
    ),
    Users(
        "DescribeConfigs",
        "web consoles (kafbat UI, AKHQ, Redpanda Console) at startup, and by Kafka Connect for its internal topics.",
    ),
    Users("IncrementalAlterConfigs AlterConfigs", "admin tools, web consoles and Terraform."),
    Users(
        "DescribeGroups ListGroups ConsumerGroupDescribe",
        "lag exporters, web consoles and admin tools.",
    ),
    Users("DescribeLogDirs", "AKHQ to list topics, and by web consoles to show sizes."),
    Users("DeleteGroups OffsetDelete", "admin tools that clean up groups."),
    Users("DescribeCluster", "the Java admin client, and therefore by AKHQ and kafbat UI at startup."),
    Users("DescribeTopicPartitions", "the Java admin client, to describe topics."),
    Users(
        "DescribeAcls CreateAcls DeleteAcls",
        "tools that manage ACLs, and by web consoles to detect whether ACLs are enabled.",
    ),
    Users(
        "DescribeUserScramCredentials AlterUserScramCredentials DescribeClientQuotas AlterClientQuotas",
        "tools that manage users and quotas.",
    ),
    Users(
        "CreateDelegationToken RenewDelegationToken ExpireDelegationToken DescribeDelegationToken",
        "workers that authenticate with delegation tokens.",
    ),
    Users(
        "AlterPartitionReassignments ListPartitionReassignments ElectLeaders AlterReplicaLogDirs",
        "tools that balance partitions: Cruise Control, kafka-reassign-partitions and topicctl.",
    ),
    Users(
        "DescribeProducers DescribeTransactions ListTransactions",
        "tools that look for hanging transactions.",
    ),
    Users("DescribeQuorum UpdateFeatures", "tools that upgrade a cluster or inspect its controllers."),
    Users(
        "GetTelemetrySubscriptions PushTelemetry ListConfigResources ListClientMetricsResources",
        "clients that report their metrics (KIP-714).",
    ),
    Users(
        "ShareGroupHeartbeat ShareGroupDescribe ShareFetch ShareAcknowledge DescribeShareGroupOffsets "
        "AlterShareGroupOffsets DeleteShareGroupOffsets",
        "share consumers (KIP-932).",
    ),
    Users(
        "StreamsGroupHeartbeat StreamsGroupDescribe StreamsGroupTopologyDescriptionUpdate",
        "Kafka Streams with group.protocol=streams (KIP-1071).",
    ),
    Users(
        "LeaderAndIsr StopReplica UpdateMetadata ControlledShutdown AlterPartition AllocateProducerIds "
        "InitializeShareGroupState ReadShareGroupState ReadShareGroupStateSummary WriteShareGroupState "
        "DeleteShareGroupState AssignReplicasToDirs BrokerHeartbeat BrokerRegistration ControllerRegistration "
        "Envelope FetchSnapshot Vote BeginQuorumEpoch EndQuorumEpoch",
        "other brokers and controllers of the cluster.",
    ),
    Users(
        "AddRaftVoter RemoveRaftVoter UpdateRaftVoter UnregisterBroker UnregisterController",
        "tools that add and remove brokers and controllers.",
    ),
]
IMPACT_RANKS = {api: index for index, users in enumerate(USERS) for api in users.apis.split()}

TOOLS = "/tools/"  # A case in this directory has a tool's name as its feature.
MALFORMED = "Clients cannot parse such a response."
HOSTILE = (
    "Correct clients are not affected, but malformed input must not block other clients or crash the broker."
)
SCENARIO = "Affects everyday use of this client library."


def describe_impact(check: Result) -> str:
    """Describe the impact of a failure, or return "" if the check has no API."""
    if check.kind == "hostile":
        return HOSTILE
    if check.kind == "client":
        return SCENARIO
    if TOOLS in check.id:
        return f"Affects users of {check.feature}."
    api = check.culprit or check.api or ""
    index = IMPACT_RANKS.get(api)
    if index is None:
        return ""
    is_malformed = "InvalidResponse" in check.reason.partition(": ")[0]
    return f"{MALFORMED if is_malformed else ''} {api} is sent by {USERS[index].senders}".strip()


def rank(check: Result) -> tuple[int, int]:
    """Return a sort key for impact: client scenarios, tools, schema, behavior and hostile input, each by API."""
    kinds = {"client": 0, "schema": 2, "hostile": 4}
    kind = 1 if TOOLS in check.id else kinds.get(check.kind, 3)
    return kind, IMPACT_RANKS.get(check.culprit or check.api or "", len(USERS))
