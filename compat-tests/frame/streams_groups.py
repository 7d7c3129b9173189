"""Members of streams groups (KIP-1071). A subtopology has one task per partition of its source topics.

member = StreamsMember(kafka, kafka.group(), topology("sub", topic))
member.join()
member.settle({"sub": [0, 1]})
"""

from __future__ import annotations

from typing import Any

from pykbroker_conformance.frame.brokers import Topic, eventually
from pykbroker_conformance.frame.kafka import Kafka
from pykbroker_conformance.frame.needs import Feature
from wire.messages.streams_group_describe import StreamsGroupDescribeRequest
from wire.messages.streams_group_heartbeat import (
    Endpoint,
    KeyValue,
    StreamsGroupHeartbeatRequest,
    Subtopology,
    TaskIds,
    Topology,
)

STREAMS_GROUPS = (Feature("streams.version"),)

# Member epochs
JOIN = 0
LEAVE = -1


Tasks = dict[str, list[int]]  # subtopology -> partitions


def topology(name: str, *topics: Topic | str, epoch: int = 0, **parts: Any) -> Any:
    """Build a topology with one subtopology that reads these topics."""
    sources = [topic if isinstance(topic, str) else topic.name for topic in topics]
    return Topology(
        epoch=epoch,
        subtopologies=[Subtopology(**{"subtopology_id": name, "source_topics": sources} | parts)],
    )


def rows_of(tasks: Tasks) -> list[Any]:
    return [TaskIds(subtopology_id=name, partitions=list(partitions)) for name, partitions in tasks.items()]


def tasks_of(rows: Any) -> Tasks:
    return {row.subtopology_id: sorted(row.partitions) for row in rows}


def process_fields(number: int) -> dict[str, Any]:
    """Return the optional heartbeat fields that describe a process, with values that depend on its number."""
    return {
        "rack_id": f"rack-{number}",
        "user_endpoint": Endpoint(host="localhost", port=7000 + number),
        "client_tags": [KeyValue(key="zone", value=str(number))],
    }


class StreamsMember:
    """A group member. `active` and `standby` hold the tasks that it reports as running."""

    def __init__(self, kafka: Kafka, group: str, topology: Any = None, **fields: Any) -> None:
        self.kafka = kafka
        self.group = group
        self.id = kafka.name("member")
        self.fields = {
            "topology": topology,
            "rebalance_timeout_ms": 30_000,
            "process_id": kafka.name("process"),
            "client_tags": [],
            "standby_tasks": [],
            "warmup_tasks": [],
        } | fields
        self.epoch = JOIN
        self.active: Tasks = {}
        self.standby: Tasks = {}

    def heartbeat(self, **changes: Any) -> Any:
        """Send a minimal heartbeat with `changes`, and apply the response if it succeeds."""
        fields = {"group_id": self.group, "member_id": self.id, "member_epoch": self.epoch} | changes
        response = self.kafka.request(StreamsGroupHeartbeatRequest(**fields))
        if response.error_code == 0 and response.member_epoch >= 0:
            self.epoch = response.member_epoch
            if response.active_tasks is not None:
                self.active = tasks_of(response.active_tasks)
                self.standby = tasks_of(response.standby_tasks or ())
        return response

    def join(self, **changes: Any) -> Any:
        self.epoch = JOIN
        self.active = {}
        self.standby = {}
        return self.heartbeat(**self.fields | {"active_tasks": []} | changes)

    def run(self) -> Any:
        """Send a heartbeat that reports all assigned tasks as running."""
        return self.heartbeat(
            active_tasks=rows_of(self.active), standby_tasks=rows_of(self.standby), warmup_tasks=[]
        )

    def settle(self, until: Tasks) -> Tasks:
        """Send heartbeats until the member runs exactly these tasks."""
        eventually(lambda: self.run().error_code == 0 and self.active == until)
        return self.active

    def leave(self) -> Any:
        return self.heartbeat(member_epoch=LEAVE)


def described(kafka: Kafka, group: str) -> Any:
    (row,) = kafka.request(StreamsGroupDescribeRequest(group_ids=[group])).groups
    return row
