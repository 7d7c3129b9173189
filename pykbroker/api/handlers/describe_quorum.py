"""DescribeQuorum (key 55): the leader and the voters of the metadata quorum, as its leader reports them (KIP-595).

Only a broker that has voters offers it. An offset is a zxid plus one, so its upper 32 bits hold the
epoch. Brokers do not replicate the metadata log, and so there are no observers. Kafka has no field for a pending
change of the voters, so the error message of a successful response describes it.

Versions:

- v1 adds the times of each voter's last fetch and of when it was last caught up (KIP-836).
- v2 adds directory IDs, error messages and the voters' addresses (KIP-853).
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.base.uuids import parse_uuid
from pykbroker.core.cluster.topics import CLUSTER_METADATA_TOPIC
from pykbroker.server.cluster.quorum_status import UNKNOWN, NoLeader, QuorumStatus, VoterStatus
from wire.errors import ErrorCode
from wire.messages.describe_quorum import (
    DescribeQuorumRequest,
    DescribeQuorumResponse,
    Listener,
    Node,
    ReplicaState,
    ResponsePartitionData,
    ResponseTopicData,
)


async def handle(ctx: Context, request: DescribeQuorumRequest) -> DescribeQuorumResponse:
    """Describe the metadata partition. As in Kafka, a request for anything else fails for all of its partitions."""
    topics = request.topics
    if not (
        len(topics) == len(topics[0].partitions if topics else ()) == 1
        and (topics[0].topic_name, topics[0].partitions[0].partition_index) == (CLUSTER_METADATA_TOPIC, 0)
    ):
        return await ctx.maybe_offload(fail_partitions, request, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    status = await ctx.broker.metadata_store.leader_status()
    if isinstance(status, NoLeader):
        message = f"No voter responds as the leader: {status.reason}. A majority of the voters must be up and reachable."
        message = " ".join([message, *status.pending_changes])
        return fail_partitions(request, ErrorCode.NOT_LEADER_OR_FOLLOWER, message)
    partition = ResponsePartitionData(
        leader_id=status.leader_id,
        leader_epoch=status.epoch,
        high_watermark=status.committed_zxid + 1,
        current_voters=[replica_state(each) for each in status.voters],
    )
    if status.pending_changes:
        partition.error_message = "\n".join(status.pending_changes)
    topic = ResponseTopicData(topic_name=CLUSTER_METADATA_TOPIC, partitions=[partition])
    return DescribeQuorumResponse(topics=[topic], nodes=voter_nodes(ctx, status))


def replica_state(voter: VoterStatus) -> ReplicaState:
    state = ReplicaState(
        replica_id=voter.node_id,
        log_end_offset=UNKNOWN if voter.zxid == UNKNOWN else voter.zxid + 1,
        last_fetch_timestamp=voter.heard_ms,
        last_caught_up_timestamp=voter.caught_up_ms,
    )
    if voter.directory_id is not None:
        state.replica_directory_id = parse_uuid(voter.directory_id)
    return state


def voter_nodes(ctx: Context, status: QuorumStatus) -> list[Node]:
    """Return the voters with the addresses at which this broker reaches them, or else with those that the leader has."""
    plan = ctx.broker.metadata_store.quorum
    if plan is None:
        return [Node(node_id=each.node_id) for each in status.voters]
    by_id = {each.id: each for each in plan.voters}
    nodes = []
    for position, reported in enumerate(status.voters):
        address = by_id.get(reported.node_id) or reported.voter
        if None in by_id and len(plan.voters) == len(status.voters):
            address = plan.voters[position]
        listeners = (
            [] if address is None else [Listener(name=plan.outgoing[0], host=address.host, port=address.port)]
        )
        nodes.append(Node(node_id=reported.node_id, listeners=listeners))
    return nodes


def fail_partitions(
    request: DescribeQuorumRequest, code: ErrorCode, message: str = ""
) -> DescribeQuorumResponse:
    return DescribeQuorumResponse(
        topics=[
            ResponseTopicData(
                topic_name=topic.topic_name,
                partitions=[
                    ResponsePartitionData(
                        partition_index=each.partition_index,
                        error_code=code,
                        error_message=message or code.meaning,
                    )
                    for each in topic.partitions
                ],
            )
            for topic in request.topics
        ]
    )
