"""The stand-in for kafka-metadata-quorum.sh.

A cluster without a quorum, such as one on ZooKeeper, does not support DescribeQuorum. The status then names only its
controller, so that health checks which call this script still pass.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.uuids import format_uuid
from pykbroker.cli.common.client_options import CLUSTER, Cluster
from pykbroker.cli.common.options import argument, flag
from pykbroker.cli.common.tables import print_lines
from pykbroker.cli.kafka_scripts.script import ignored_options, reject_unsupported, script
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.quorum_requests import describe_quorum
from wire.messages.metadata import MetadataRequest
from zk.ensemble.change_rules import PENDING_CHANGE

if TYPE_CHECKING:
    from wire.messages.describe_quorum import DescribeQuorumResponse, ReplicaState, ResponsePartitionData

UNSUPPORTED = dict.fromkeys(
    ["add-controller", "remove-controller"],
    "not supported; to change pykbroker's voters, see `pykbroker manual quorum`",
)
HEADINGS = (
    "NodeId",
    "DirectoryId",
    "LogEndOffset",
    "Lag",
    "LastFetchTimestamp",
    "LastCaughtUpTimestamp",
    "Status",
)


@script(
    "pykbroker kafka-metadata-quorum describe --status",
    "pykbroker kafka-metadata-quorum describe --replication",
)
@ignored_options(flags=["--dry-run"])
def kafka_metadata_quorum(
    action: str = argument(choices=["describe", *UNSUPPORTED]),
    status: bool = flag("Show the quorum's leader and voters. Without a quorum, show the controller."),
    replication: bool = flag("Show the log end offset and the lag of each node."),
    human_readable: bool = flag("Print times as `N ms ago`."),
    cluster: Cluster = CLUSTER,
) -> None:
    """Describe the metadata quorum."""
    reject_unsupported(action, UNSUPPORTED)
    if status == replication:
        raise CommandError("describe needs one of --status and --replication")
    response = describe_quorum(cluster)
    if response is None:
        if replication:
            raise CommandError(
                "--replication needs the DescribeQuorum API, which this cluster does not support; use --status"
            )
        print_controller(cluster)
        return
    partition = response.topics[0].partitions[0]
    changes = [
        line for line in (partition.error_message or "").splitlines() if line.startswith(PENDING_CHANGE)
    ]
    if replication:
        print_replication(partition, human_readable)
        # Scripts read each line of the table as a voter.
        for change in changes:
            print(change, file=sys.stderr)
    else:
        print_status(fetch_cluster_id(cluster), response, partition)
        for change in changes:
            print_fields(PendingChange=change)


def print_controller(cluster: Cluster) -> None:
    """Print the controller. A lone broker is its own voter, but the voters of a larger cluster are unknown."""
    metadata = cluster.metadata(MetadataRequest(topics=[]))
    if metadata.controller_id < 0:
        raise CommandError("the cluster has no active controller, or the broker has lost the metadata store")
    print_fields(ClusterId=metadata.cluster_id, LeaderId=metadata.controller_id)
    if len(metadata.brokers) == 1:
        print_fields(CurrentVoters=[metadata.controller_id], CurrentObservers=[])


def print_fields(**fields: object) -> None:
    for name, value in fields.items():
        print_lines(f"{f'{name}:':<23} {value}")


def fetch_cluster_id(cluster: Cluster) -> str | None:
    return cluster.metadata(MetadataRequest(topics=[])).cluster_id


def print_status(
    cluster_id: str | None, response: DescribeQuorumResponse, partition: ResponsePartitionData
) -> None:
    endpoints = {
        node.node_id: [f"{each.name}://{each.host}:{each.port}" for each in node.listeners]
        for node in response.nodes
    }
    leader = quorum_leader(partition)
    slowest = min(partition.current_voters, key=lambda each: each.log_end_offset)
    times = leader.last_caught_up_timestamp, slowest.last_caught_up_timestamp
    lag_ms = 0 if slowest is leader else times[0] - times[1] if min(times) >= 0 else -1
    print_fields(
        ClusterId=cluster_id,
        LeaderId=partition.leader_id,
        LeaderEpoch=partition.leader_epoch,
        HighWatermark=partition.high_watermark,
        MaxFollowerLag=leader.log_end_offset - slowest.log_end_offset,
        MaxFollowerLagTimeMs=lag_ms,
        CurrentVoters=format_replicas(partition.current_voters, endpoints),
        CurrentObservers=format_replicas(partition.observers, endpoints),
    )


def quorum_leader(partition: ResponsePartitionData) -> ReplicaState:
    for each in partition.current_voters:
        if each.replica_id == partition.leader_id:
            return each
    raise CommandError("the quorum currently has no leader")


def format_replicas(replicas: Sequence[ReplicaState], endpoints: dict[int, list[str]]) -> str:
    rows = []
    for each in replicas:
        directory_id = bytes(each.replica_directory_id)
        row: dict[str, object] = {"id": each.replica_id}
        row |= {"directoryId": format_uuid(directory_id)} if any(directory_id) else {}
        rows.append(row | ({"endpoints": endpoints[each.replica_id]} if each.replica_id in endpoints else {}))
    return json.dumps(rows)


def print_replication(partition: ResponsePartitionData, human_readable: bool) -> None:
    leader, now_ms = quorum_leader(partition), SystemClock().now_ms()
    rows: list[tuple[str, ...]] = [HEADINGS]
    followers = [each for each in partition.current_voters if each is not leader]
    for kind, replicas in {
        "Leader": [leader],
        "Follower": followers,
        "Observer": partition.observers,
    }.items():
        for each in replicas:
            times = (
                f"{now_ms - time} ms ago" if human_readable and time >= 0 else str(time)
                for time in (each.last_fetch_timestamp, each.last_caught_up_timestamp)
            )
            lag = leader.log_end_offset - each.log_end_offset
            identity = format_uuid(bytes(each.replica_directory_id))
            rows.append((str(each.replica_id), identity, str(each.log_end_offset), str(lag), *times, kind))
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        print_lines("".join(f"{text:<{width}}\t" for text, width in zip(row, widths, strict=True)))
