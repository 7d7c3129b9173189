"""Log directory moves for `pykbroker kafka-reassign-partitions`."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from pykbroker.cli.kafka_scripts.kafka_log_dirs import log_dirs_of
from pykbroker.cli.tables import say_lines
from pykbroker.client.cluster import Cluster, attempts
from pykbroker.client.failure import Failed, refusal
from pykbroker.client.topic_lookup import of_topics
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


class Where(NamedTuple):
    """The log directory of a replica, and that of its future replica during a move."""

    now: str | None = None
    future: str | None = None


def places_in_log_dirs(cluster: Cluster, replicas: Iterable[Replica]) -> dict[Replica, Where]:
    locations: dict[Replica, Where] = defaultdict(Where)
    for node in sorted({replica.node for replica in replicas}):
        for log_dir in log_dirs_of(cluster, node):
            for topic in log_dir.topics:
                for each in topic.partitions:
                    replica = Replica(topic.name, each.partition_index, node)
                    known, path = locations[replica], log_dir.log_dir
                    locations[replica] = (
                        Where(known.now, path) if each.is_future_key else Where(path, known.future)
                    )
    return locations


def start(cluster: Cluster, moves: Mapping[Replica, str], timeout_ms: int) -> None:
    """Start moving replicas to log directories. Retry for those that do not exist yet, until the timeout."""
    pending = dict(moves)
    for _ in attempts(timeout_ms):
        for replica, path in list(pending.items()):
            code = _request_move(cluster, replica, path)
            if code == ErrorCode.REPLICA_NOT_AVAILABLE:
                continue
            if code:
                raise refusal(code, None, f"{path} for {_format_replica(replica)}")
            del pending[replica]
            name, number, node = replica
            say_lines(
                f"Successfully started moving log directory to {path} for replica {name}-{number} with broker {node}"
            )
        if not pending:
            return
    plural = "s" if len(pending) > 1 else ""
    names = ",".join(map(_format_replica, pending))
    raise Failed(f"Timed out before log directory move{plural} could be started for: {names}")


def _request_move(cluster: Cluster, replica: Replica, path: str) -> int:
    topics = [
        AlterReplicaLogDirTopic(name=name, partitions=numbers)
        for name, numbers in of_topics([replica[:2]]).items()
    ]
    request = AlterReplicaLogDirsRequest(dirs=[AlterReplicaLogDir(path=path, topics=topics)])
    response = cluster.ask(request, replica.node)
    return response.results[0].partitions[0].error_code


def move_in_words(replica: Replica, target: str, location: Where) -> str:
    """Describe the status of a move, with the text of Kafka's script."""
    name = f"{replica.topic}-{replica.partition}"
    if location.now == target and location.future is None:
        return f"Reassignment of replica {_format_replica(replica)} completed successfully."
    if location.now is None:
        offline = "There is likely an offline log directory on the broker."
        return f"Partition {name} is not found in any live log dir on broker {replica.node}. {offline}"
    if location.future == target:
        return f"Reassignment of replica {_format_replica(replica)} is still in progress."
    on_broker = f"Partition {name} on broker {replica.node}"
    if location.future is not None:
        return f"{on_broker} is being moved to log dir {location.future} instead of {target}."
    return f"{on_broker} is not being moved from log dir {location.now} to {target}."


def _format_replica(replica: Replica) -> str:
    return f"{replica.topic}-{replica.partition}-{replica.node}"
