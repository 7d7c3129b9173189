"""Consumer group members that copy exactly once, each with its own transactional ID, as in Kafka Streams.

The member that is assigned a partition continues from the group's offset, and writes records and offsets in one
transaction. No producer epoch fences the previous owner, which may still be working. Members therefore commit offsets
with their member ID and generation (KIP-447), and a member that lost the partition is rejected and aborts.

A member has two independent tasks: one joins and sends heartbeats, and the other copies. Members die, stop sending
heartbeats while they continue to copy, leave, or change their subscription, and new ones join. Some groups use static
membership (KIP-345). If a member dies together with its coordinator, no member joins or leaves until the next
coordinator has noticed. At the end, one existing member remains, so that no join triggers the rebalance that reassigns
the partitions of dead members. copiers.Checker finds missing, duplicated and reordered records in the copy.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, NamedTuple

import trio

from pykbroker.core.cluster.topics import OFFSETS_TOPIC
from tests.programs.simulation.clients import Producer as SourceProducer
from tests.programs.simulation.commit_check import state_of
from tests.programs.simulation.copiers import PARTITIONS, is_fenced
from tests.programs.simulation.run_context import InvariantViolation, RunContext
from tests.support.world.cluster import Cluster
from tests.support.world.transactional import (
    GROUP,
    PAUSE_S,
    ClusterClient,
    NonRetriableError,
    TransactionalProducer,
)
from wire.errors import ErrorCode
from wire.messages.consumer_group_heartbeat import TopicPartitions
from wire.messages.join_group import JoinGroupRequestProtocol
from wire.messages.leave_group import MemberIdentity
from wire.messages.sync_group import SyncGroupRequestAssignment

SESSION_MS = 6_000
REBALANCE_MS = 5_000
TIMEOUT_MS = 10_000  # the transaction timeout
HEARTBEAT_S = 1.0
MAX_RECORDS = 20  # per transaction
MAX_MEMBERS = 4
SILENT_S = 30.0  # how long a member keeps copying after its heartbeats have stopped
SAME_MACHINE = 0.5  # the probability that the copying member dies together with its coordinator
LEAVES, STATIC_LEAVES = -1, -2  # special member epochs
PROTOCOL = "copy"
SETTINGS = {
    "group.consumer.min.session.timeout.ms": f"{SESSION_MS}",
    "group.consumer.session.timeout.ms": f"{SESSION_MS}",
    "group.consumer.min.heartbeat.interval.ms": "1000",
    "group.consumer.heartbeat.interval.ms": "1000",
}
MEMBERSHIP_ERRORS = (
    ErrorCode.ILLEGAL_GENERATION,
    ErrorCode.UNKNOWN_MEMBER_ID,
    ErrorCode.REBALANCE_IN_PROGRESS,
    ErrorCode.FENCED_MEMBER_EPOCH,
    ErrorCode.STALE_MEMBER_EPOCH,
    ErrorCode.FENCED_INSTANCE_ID,
    ErrorCode.UNRELEASED_INSTANCE_ID,
)


class Membership(NamedTuple):
    """A member's ID, generation and assignment."""

    member_id: str
    generation: int
    has_partition: bool


NOT_A_MEMBER = Membership("", -1, False)


class Member(ClusterClient):
    """A member of a classic group. The source has one partition, so one member copies and the others wait.

    Attributes:
        is_subscribed: It wants the partition.
        is_leaving: It is about to leave the group.
        is_busy: It has an open transaction.
    """

    def __init__(self, cluster: Cluster, group: str, source: str, instance_id: str | None) -> None:
        super().__init__(cluster)
        self._group, self._source, self._instance_id = group, source, instance_id
        self.membership = NOT_A_MEMBER
        self.is_subscribed = True
        self.is_leaving = False
        self.is_busy = False

    async def _request_coordinator(self, api: str, version: int, **fields: Any) -> Any:
        return await self.request_with_retries(
            lambda: self.coordinator(self._group, GROUP),
            lambda response: response.error_code,
            api,
            version,
            group_id=self._group,
            **fields,
        )

    async def keep_membership(self) -> None:
        """Stay in the group until `is_leaving` is set, and rejoin after each loss of the membership."""
        while not self.is_leaving:
            try:
                await self._participate()
            except NonRetriableError as error:
                if error.code not in MEMBERSHIP_ERRORS:
                    raise InvariantViolation(f"a member of {self._group} got {error.code.name}") from error
                self._on_membership_error(error.code)
                await trio.sleep(PAUSE_S)
        membership, self.membership = self.membership, NOT_A_MEMBER
        while self.is_busy:  # noqa: ASYNC110 - waits for its transaction
            await trio.sleep(0.05)
        with suppress(NonRetriableError):  # It has already been removed.
            await self._leave(membership)

    async def _participate(self) -> None:
        """Join, and send heartbeats until the member leaves or changes its subscription."""
        is_subscribed = self.is_subscribed
        await self._join()
        while is_subscribed == self.is_subscribed and not self.is_leaving:
            await trio.sleep(HEARTBEAT_S)
            await self._request_coordinator("Heartbeat", 3, **self._identity())

    def _identity(self) -> dict[str, Any]:
        return {
            "member_id": self.membership.member_id,
            "generation_id": self.membership.generation,
            "group_instance_id": self._instance_id,
        }

    def _on_membership_error(self, code: ErrorCode) -> None:
        member_id = self.membership.member_id if code is ErrorCode.REBALANCE_IN_PROGRESS else ""
        self.membership = self.membership._replace(member_id=member_id)

    async def _join(self) -> None:
        """Send JoinGroup and SyncGroup. The group leader assigns the partition to the first subscribed member."""
        protocol = JoinGroupRequestProtocol(name=PROTOCOL, metadata=b"reads" if self.is_subscribed else b"")
        joined = await self._request_coordinator(
            "JoinGroup",
            3 if self._instance_id is None else 5,
            member_id=self.membership.member_id,
            session_timeout_ms=SESSION_MS,
            rebalance_timeout_ms=REBALANCE_MS,
            protocol_type=PROTOCOL,
            protocols=[protocol],
            **({} if self._instance_id is None else {"group_instance_id": self._instance_id}),
        )
        chosen = min((each.member_id for each in joined.members if each.metadata), default=None)
        self.membership = Membership(joined.member_id, joined.generation_id, False)
        assignments = [
            SyncGroupRequestAssignment(
                member_id=each.member_id, assignment=b"\1" if each.member_id == chosen else b""
            )
            for each in joined.members
        ]
        synced = await self._request_coordinator("SyncGroup", 3, assignments=assignments, **self._identity())
        self.membership = self.membership._replace(has_partition=bool(synced.assignment))

    async def _leave(self, membership: Membership) -> None:
        if self._instance_id is None:  # A static member does not leave.
            await self._request_coordinator(
                "LeaveGroup", 3, members=[MemberIdentity(member_id=membership.member_id)]
            )


class ConsumerProtocolMember(Member):
    """A member of a KIP-848 group, which must revoke its partition before another member gets it.

    Args:
        owners: The members that have not revoked the partition, each with the time until which the coordinator must
            wait for it. All members share this dictionary.
    """

    def __init__(
        self,
        cluster: Cluster,
        group: str,
        source: str,
        instance_id: str | None,
        topic_id: bytes,
        name: str,
        owners: dict[str, float],
    ) -> None:
        super().__init__(cluster, group, source, instance_id)
        self._name = name
        self._topic_id = topic_id
        self._owners = owners

    async def _participate(self) -> None:
        """Join, and send heartbeats until the member leaves."""
        self.membership = Membership(self._name, 0, False)
        while not self.is_leaving:
            await self._heartbeat()
            await trio.sleep(HEARTBEAT_S)

    def _on_membership_error(self, code: ErrorCode) -> None:
        """Do nothing, because the member always rejoins with epoch 0."""

    async def _heartbeat(self) -> None:
        """Send a heartbeat with all fields, as after a lost response, and check that no other member owns the assignment."""
        _, epoch, has_partition = self.membership
        held = [TopicPartitions(topic_id=self._topic_id, partitions=[0])] if has_partition else []
        if not has_partition:
            self._owners.pop(self._name, None)
        sent_s = trio.current_time()
        response = await self._request_coordinator(
            "ConsumerGroupHeartbeat",
            1,
            member_id=self._name,
            member_epoch=epoch,
            instance_id=self._instance_id,
            rebalance_timeout_ms=REBALANCE_MS,
            subscribed_topic_names=[self._source] if self.is_subscribed else [],
            topic_partitions=held,
        )
        if response.assignment is not None:
            has_partition = bool(response.assignment.topic_partitions)
        if has_partition:
            others = [name for name, until_s in self._owners.items() if until_s > trio.current_time()]
            if {*others} - {self._name}:
                raise InvariantViolation(f"{self._name} was assigned a partition that {others} may still own")
            self._owners[self._name] = sent_s + min(SESSION_MS, REBALANCE_MS) / 1000
        self.membership = Membership(self._name, response.member_epoch, has_partition)
        while self.is_busy and not has_partition:  # noqa: ASYNC110 - the next heartbeat confirms the revocation
            await trio.sleep(0.05)

    async def _leave(self, membership: Membership) -> None:
        self._owners.pop(self._name, None)
        await self._request_coordinator(
            "ConsumerGroupHeartbeat",
            1,
            member_id=self._name,
            member_epoch=LEAVES if self._instance_id is None else STATIC_LEAVES,
            instance_id=self._instance_id,
        )


class RunningMember(NamedTuple):
    """A member and its tasks. Cancelling `process` kills it, and cancelling `heartbeats` leaves it copying for a while."""

    member: Member
    name: str
    instance_id: str | None
    process: trio.CancelScope
    heartbeats: trio.CancelScope


class CopierGroup:
    """A consumer group that copies the records of `source` to the topic `copy` while its members change."""

    def __init__(self, context: RunContext, source: SourceProducer, copy: str) -> None:
        self._cluster = context.cluster
        self._log = context.log
        self._pace = context.pace
        self._rng = random.Random(f"{context.seed} members")
        self._source, self._copy = source, copy
        self._topic_id = context.cluster.brokers[0].metadata.image.topics[source.topic].topic_id
        self._uses_consumer_protocol = self._rng.random() < 0.5
        self._is_static = self._rng.random() < 0.3
        self._legacy_protocol = self._rng.random() < 0.5  # from before KIP-890
        self._group = "consumer protocol members" if self._uses_consumer_protocol else "members"
        self._longest_s = self._rng.choice((3, 6, 30))  # between two changes of the members
        self._count = 0
        self._max_records = MAX_RECORDS  # per transaction
        self._offset = 0  # The group has copied up to here.
        self._owners: dict[str, float] = {}

    async def run(self, until: trio.Event) -> None:
        """Replace members until the event is set, and then wait until all records are copied."""
        alive: list[RunningMember] = []
        async with trio.open_nursery() as nursery:
            while not until.is_set():
                while len(alive) < 2 or (len(alive) < MAX_MEMBERS and self._rng.random() < 0.4):
                    alive.append(self._new_member([each.instance_id for each in alive]))
                    nursery.start_soon(self._run_member, alive[-1])
                is_gone = await self._wait_for_coordinator_loss(
                    self._rng.uniform(0.5, self._longest_s), until
                )
                working = [each for each in alive if each.member.membership.has_partition]
                if is_gone and working and self._rng.random() < SAME_MACHINE:
                    await self._kill_with_coordinator(working[0], alive)
                    continue
                chosen = self._rng.choice(working if working and self._rng.random() < 0.5 else alive)
                if self._rng.random() < 0.5:
                    chosen.member.is_subscribed = not chosen.member.is_subscribed
                else:
                    alive.remove(chosen)
                    self._end(chosen)
            alive[0].member.is_subscribed = True
            self._max_records = 5 * MAX_RECORDS  # Many records may remain.
            for each in alive[1:]:
                each.process.cancel()
            await self._source.ended.wait()
            while self._offset < len(self._source.acknowledged):  # noqa: ASYNC110 - polls the members' progress
                await trio.sleep(0.2)
            nursery.cancel_scope.cancel()

    async def _wait_for_coordinator_loss(self, longest_s: float, until: trio.Event) -> bool:
        """Return whether the coordinator's broker stops within `longest_s` and before the event."""
        coordinator = state_of(self._cluster, (OFFSETS_TOPIC, 0))["leader"]
        running = self._cluster.brokers.get(coordinator)
        with trio.move_on_after(longest_s):
            while not until.is_set():
                await trio.sleep(PAUSE_S)
                if running is not None and self._cluster.brokers.get(coordinator) is not running:
                    return True
        return False

    async def _kill_with_coordinator(self, running_member: RunningMember, alive: list[RunningMember]) -> None:
        """Kill a member whose coordinator has just died, and wait until another member gets its partition."""
        self._log(f"{running_member.name} dies with its coordinator")
        alive.remove(running_member)
        running_member.process.cancel()
        for each in alive:
            each.member.is_subscribed = True
        while not any(each.member.membership.has_partition for each in alive):  # noqa: ASYNC110 - polls the members' state
            await trio.sleep(PAUSE_S)

    def _new_member(self, taken: Sequence[str | None]) -> RunningMember:
        self._count += 1
        name = f"{self._group} {self._count}"
        instance_ids = [f"instance {number}" for number in range(MAX_MEMBERS)] if self._is_static else [None]
        instance_id = next(each for each in instance_ids if each is None or each not in taken)
        given = self._cluster, self._group, self._source.topic, instance_id
        member = (
            ConsumerProtocolMember(*given, self._topic_id, name, self._owners)
            if self._uses_consumer_protocol
            else Member(*given)
        )
        return RunningMember(member, name, instance_id, trio.CancelScope(), trio.CancelScope())

    def _end(self, running_member: RunningMember) -> None:
        """Kill the member, stop only its heartbeats, or let it leave."""
        choice = self._rng.random()
        if choice < 0.4:
            running_member.process.cancel()
        elif choice < 0.7:
            running_member.heartbeats.cancel()
        else:
            running_member.member.is_leaving = True

    async def finish(self) -> None:
        """Do nothing, because `CopyChecker` checks the copy."""

    async def _run_member(self, running_member: RunningMember) -> None:
        async def keep_membership() -> None:
            with running_member.heartbeats:
                await running_member.member.keep_membership()
            if running_member.heartbeats.cancelled_caught:
                await trio.sleep(SILENT_S)
            running_member.process.cancel()

        with running_member.process:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(keep_membership)
                await self._work(running_member.member, running_member.name)

    async def _work(self, member: Member, name: str) -> None:
        """Copy whenever the member has the partition, until cancelled."""
        producer = TransactionalProducer(self._cluster, name, legacy_protocol=self._legacy_protocol)
        while True:
            await producer.init_transactions(TIMEOUT_MS)
            try:
                while True:
                    membership = member.membership
                    if membership.has_partition:
                        await self._copy_as(member, membership, producer)
                    await self._pace.rest(2)
            except NonRetriableError as error:
                if not is_fenced(error.code):
                    raise InvariantViolation(f"{name} unexpectedly got {error.code.name}") from error

    async def _copy_as(self, member: Member, membership: Membership, producer: TransactionalProducer) -> None:
        """Run one transaction after another until the membership changes."""
        position = await producer.group_offset(self._group, self._source.topic, self._source.index)
        # The previous owner may have died before it learned of its commit.
        self._offset = max(self._offset, position)
        while member.membership == membership:
            found = await producer.read_committed(self._source.topic, self._source.index, position)
            offsets = [offset for offset, _ in found][: self._rng.randint(1, self._max_records)]
            if not offsets:
                await self._pace.rest(4)
            elif member.membership == membership:
                member.is_busy = True
                try:
                    if not await self._copy_these(offsets, membership, producer):
                        return
                finally:
                    member.is_busy = False
                position = offsets[-1] + 1
                self._offset = max(self._offset, position)

    async def _copy_these(
        self, offsets: Sequence[int], membership: Membership, producer: TransactionalProducer
    ) -> bool:
        """Copy the records in one transaction. Return False, and abort, if the group rejects the offset commit."""
        for index in range(PARTITIONS):
            values = [b"%d" % offset for offset in offsets if offset % PARTITIONS == index]
            if values:
                await producer.send(self._copy, index, *values)
        await trio.sleep(self._rng.choice((0, 0, 0.5, 2)))
        try:
            await producer.commit_offset(
                self._group,
                self._source.topic,
                offsets[-1] + 1,
                self._source.index,
                membership.member_id,
                membership.generation,
            )
        except NonRetriableError as error:
            if error.code not in MEMBERSHIP_ERRORS:
                raise
            self._log(
                f"{producer.transactional_id} lost its assignment and aborts {offsets[0]} to {offsets[-1]}"
            )
            await producer.end_transaction(False)
            return False
        await producer.end_transaction(True)
        self._log(
            f"{producer.transactional_id} copied {offsets[0]} to {offsets[-1]} in generation {membership.generation}"
        )
        return True
