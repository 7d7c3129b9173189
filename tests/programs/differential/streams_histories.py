"""The steps of a history (histories.py) in a streams group (KIP-1071)."""

from __future__ import annotations

from typing import Any

from pykbroker_conformance.frame.consumer_groups import LEAVE_STATIC
from pykbroker_conformance.frame.streams_groups import (
    LEAVE,
    StreamsMember,
    Tasks,
    rows_of,
    tasks_of,
    topology,
)
from tests.programs.differential.histories import FENCING_ERRORS, JOIN, PARTITIONS, Side
from wire.errors import ErrorCode
from wire.messages.create_topics import CreatableTopic, CreateTopicsRequest
from wire.messages.streams_group_describe import StreamsGroupDescribeRequest
from wire.messages.streams_group_heartbeat import TopicInfo


class StreamThread(StreamsMember):
    """A stream thread, which also tracks its standby tasks."""

    standby: Tasks

    def send_heartbeat(self, **changes: Any) -> Any:
        fields: dict[str, Any] = {"instance_id": self.fields.get("instance_id")}
        response = self.heartbeat(**fields | changes)
        if not response.error_code and response.standby_tasks is not None:
            self.standby = tasks_of(response.standby_tasks)
        return response

    def owned(self) -> dict[str, Any]:
        return {
            "active_tasks": rows_of(self.active),
            "standby_tasks": rows_of(self.standby),
            "warmup_tasks": [],
        }


class StreamsSide(Side):
    """One broker with a streams group. Pairs of threads share a process ID, as the threads of one instance do."""

    settings = (
        ("streams.assignment.interval.ms", "0"),
        ("streams.initial.rebalance.delay.ms", "0"),
        ("streams.num.standby.replicas", "1"),
    )

    def __init__(self, bootstrap: str, marker: str) -> None:
        super().__init__(bootstrap, marker)
        self._changelog = f"{marker}-kept"
        row = CreatableTopic(name=self._changelog, num_partitions=PARTITIONS, replication_factor=1)
        (created,) = self.request(CreateTopicsRequest(topics=[row], timeout_ms=10_000)).topics
        assert created.error_code == 0, created.error_message
        self.threads: dict[str, StreamThread] = {}

    def name(self, what: str) -> str:
        return what

    def begin(self, group: str) -> None:
        self.threads.clear()
        super().begin(group)

    def join(self, name: str, instance: str | None) -> tuple[Any, ...]:
        if name not in self.threads:
            changelogs = [TopicInfo(name=self._changelog)]
            parts = topology("0", self.topic, state_changelog_topics=changelogs)
            process = f"p{sum(map(ord, name)) // 2}"
            fields = {"process_id": process, "instance_id": instance}
            self.threads[name] = StreamThread(self, self.group, parts, **fields)
            self.threads[name].id = name
        return self._rejoin(self.threads[name])

    def _rejoin(self, thread: StreamThread) -> tuple[Any, ...]:
        thread.epoch, thread.active, thread.standby = JOIN, {}, {}
        return summarize(thread.send_heartbeat(**thread.fields | thread.owned()))

    def heartbeat(self, name: str, is_full: bool = True) -> tuple[Any, ...]:
        thread = self.threads[name]
        if thread.epoch == JOIN:
            if thread.fields["instance_id"] is not None:
                # This avoids static-member-rejoin in all-differences.md.
                thread.send_heartbeat(member_epoch=LEAVE_STATIC)
            return self._rejoin(thread)
        response = thread.send_heartbeat(**thread.owned() if is_full else {})
        if response.error_code in FENCING_ERRORS:
            thread.epoch = JOIN
        return summarize(response)

    def lose_response(self, name: str) -> tuple[Any, ...]:
        thread = self.threads[name]
        before = thread.epoch
        response = thread.send_heartbeat(**thread.owned())
        # It keeps the tasks, which only pykbroker would repeat (all-differences.md: streams-task-resend).
        thread.epoch = before
        return summarize(response)

    def leave(self, name: str, epoch: int) -> tuple[Any, ...]:
        return summarize(self.threads.pop(name).send_heartbeat(member_epoch=epoch))

    def epoch_of(self, name: str) -> int:
        return self.threads[name].epoch

    def unknown_member(self) -> tuple[Any, ...]:
        unknown_member = StreamsMember(self, self.group)
        return summarize(unknown_member.heartbeat(member_id="stranger", member_epoch=3))

    def describe(self) -> tuple[Any, ...]:
        """Describe the group. Only the total of standby tasks is compared, because the assignor distributes them."""
        (row,) = self.request(StreamsGroupDescribeRequest(group_ids=[self.group])).groups
        members = sorted(
            (
                each.member_id,
                each.member_epoch,
                count(each.assignment.active_tasks),
                count(each.target_assignment.active_tasks),
            )
            for each in row.members
        )
        standbys: int | None = sum(count(each.target_assignment.standby_tasks) for each in row.members)
        if row.group_state == "Assigning":
            standbys = None  # The target assignment still counts on a member that has left.
        return row.error_code, row.group_state, row.group_epoch, row.assignment_epoch, members, standbys


def summarize(response: Any) -> tuple[Any, ...]:
    """Return the error, the member epoch, and the number of active tasks or None if the response has none."""
    if response.error_code or response.active_tasks is None or response.member_epoch <= LEAVE:
        tasks = None
    else:
        tasks = count(response.active_tasks)
    return ErrorCode(response.error_code).name, response.member_epoch, tasks


def count(rows: Any) -> int:
    return sum(len(row.partitions) for row in rows)
