"""Log directory moves for `pykbroker kafka-reassign-partitions`."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from pykbroker.cli.common.tables import print_lines
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError, broker_error
from pykbroker.tools.client.log_dir_requests import describe_log_dirs
from pykbroker.tools.client.retries import polls
from pykbroker.tools.client.topic_lookup import group_by_topic
from wire.errors import ErrorCode
from wire.messages.alter_replica_log_dirs import (
    AlterReplicaLogDir,
    AlterReplicaLogDirsRequest,
    AlterReplicaLogDirTopic,
)


class Replica(NamedTuple):
    """A partition's replica on one broker."""

    topic: str
    partition: int
    node: int


class ReplicaLocation(NamedTuple):
    """The log directory of a replica, and that of its future replica during a move."""

    current: str | None = None
    future: str | None = None


def locate_replicas(cluster: Cluster, replicas: Iterable[Replica]) -> dict[Replica, ReplicaLocation]:
    locations: dict[Replica, ReplicaLocation] = defaultdict(ReplicaLocation)
    for node in sorted({replica.node for replica in replicas}):
        for log_dir in describe_log_dirs(cluster, node):
            for topic in log_dir.topics:
                for each in topic.partitions:
                    replica = Replica(topic.name, each.partition_index, node)
                    known, path = locations[replica], log_dir.log_dir
                    locations[replica] = (
                        ReplicaLocation(known.current, path)
                        if each.is_future_key
                        else ReplicaLocation(path, known.future)
                    )
    return locations


def start_moves(cluster: Cluster, moves: Mapping[Replica, str], timeout_ms: int) -> None:
    """Start moving replicas to log directories. Retry for those that do not exist yet, until the timeout."""
    pending = dict(moves)
    for _ in polls(timeout_ms):
        for replica, path in list(pending.items()):
            code = _request_move(cluster, replica, path)
            if code == ErrorCode.REPLICA_NOT_AVAILABLE:
                continue
            if code:
                raise broker_error(code, None, f"{path} for {_format_replica(replica)}", "ALTER")
            del pending[replica]
            name, number, node = replica
            print_lines(
                f"Successfully started moving log directory to {path} for replica {name}-{number} with broker {node}"
            )
        if not pending:
            return
    plural = "s" if len(pending) > 1 else ""
    names = ",".join(map(_format_replica, pending))
    raise CommandError(f"Timed out before log directory move{plural} could be started for: {names}")


def _request_move(cluster: Cluster, replica: Replica, path: str) -> int:
    topics = [
        AlterReplicaLogDirTopic(name=name, partitions=numbers)
        for name, numbers in group_by_topic([replica[:2]]).items()
    ]
    request = AlterReplicaLogDirsRequest(dirs=[AlterReplicaLogDir(path=path, topics=topics)])
    response = cluster.send(request, replica.node)
    return response.results[0].partitions[0].error_code


def format_move_status(replica: Replica, target: str, location: ReplicaLocation) -> str:
    """Describe the status of a move, with the text of Kafka's script."""
    name = f"{replica.topic}-{replica.partition}"
    if location.current == target and location.future is None:
        return f"Reassignment of replica {_format_replica(replica)} completed successfully."
    if location.current is None:
        offline = "There is likely an offline log directory on the broker."
        return f"Partition {name} is not found in any live log dir on broker {replica.node}. {offline}"
    if location.future == target:
        return f"Reassignment of replica {_format_replica(replica)} is still in progress."
    on_broker = f"Partition {name} on broker {replica.node}"
    if location.future is not None:
        return f"{on_broker} is being moved to log dir {location.future} instead of {target}."
    return f"{on_broker} is not being moved from log dir {location.current} to {target}."


def _format_replica(replica: Replica) -> str:
    return f"{replica.topic}-{replica.partition}-{replica.node}"
