"""Stateful test of a classic group: Hypothesis interleaves client requests, timeouts and coordinator restarts.

The invariants are checked after every step. The driver also checks that no request gets two responses. At the end all
clients fall silent, and every request must have completed and the group must be empty.
"""

from __future__ import annotations

from hypothesis import HealthCheck, settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    Bundle,
    RuleBasedStateMachine,
    consumes,
    invariant,
    rule,
    run_state_machine_as_test,
)

from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.coordinator_machine import ImageChanged
from pykbroker.core.groups.classic.states import ClassicGroupState
from pykbroker.core.groups.commands import DeleteGroup, DeleteOffsets, JoinProtocol, JoinResult, LeavingMember
from tests.support.core.group_driver import GROUP, PARKED, GroupDriver, durable, topic_id
from wire.errors import ErrorCode

NAMES = ("x", "y", "z")
protocols = st.lists(st.sampled_from(NAMES), min_size=1, unique=True).map(
    lambda names: tuple(JoinProtocol(name, b"\0\0\0\0\0\1\0\1t") for name in names)
)
instances = st.sampled_from([None, None, None, "i", "j"])


class ClassicGroupModel(RuleBasedStateMachine):
    joins = Bundle("joins")

    def __init__(self) -> None:
        super().__init__()
        self.driver = GroupDriver(max_size=4, initial_rebalance_delay_ms=3_000)
        self.generation = 0

    def known(self) -> list[str]:
        group = self.driver.groups.get(GROUP)
        return [] if group is None else [*group.members, *sorted(group.pending_ids)]

    def latest(self, index: int) -> JoinResult:
        """Return the current identity of a member, or an unknown member if the group is empty."""
        group = self.driver.groups.get(GROUP)
        if group is None or not group.members:
            return JoinResult(member_id="nobody", generation=1)
        member = list(group.members.values())[index % len(group.members)]
        return JoinResult(
            member_id=member.member_id,
            generation=group.generation,
            protocol_type=group.protocol_type,
            protocol_name=group.protocol_name,
        )

    def instance(self, member_id: str) -> str | None:
        group = self.driver.groups.get(GROUP)
        member = None if group is None else group.members.get(member_id)
        return None if member is None else member.instance_id

    @rule(
        target=joins,
        offered=protocols,
        instance_id=instances,
        requires=st.booleans(),
        timeout=st.sampled_from([6, 30]),
    )
    def join_new(
        self, offered: tuple[JoinProtocol, ...], instance_id: str | None, requires: bool, timeout: int
    ) -> int:
        return self.driver.join(
            protocols=offered,
            instance_id=instance_id,
            requires_known_id=requires,
            session_timeout_ms=timeout * 1_000,
            rebalance_timeout_ms=20_000,
        )

    @rule(target=joins, offered=protocols, index=st.integers(0, 9))
    def join_again(self, offered: tuple[JoinProtocol, ...], index: int) -> int:
        ids = self.known() or ["nobody"]
        member_id = ids[index % len(ids)]
        return self.driver.join(member_id, protocols=offered, instance_id=self.instance(member_id))

    @rule(ticket=consumes(joins))
    def sync_after_join(self, ticket: int) -> None:
        """Send SyncGroup with the result of an earlier JoinGroup, however stale it is."""
        joined = self.driver.result_of(ticket)
        if joined is not PARKED and joined.error is ErrorCode.NONE:
            assignments = {member.member_id: b"a" for member in joined.members}
            self.driver.sync(joined, assignments, instance_id=self.instance(joined.member_id))

    @rule(index=st.integers(0, 9))
    def sync(self, index: int) -> None:
        joined = self.latest(index)
        group = self.driver.groups.get(GROUP)
        assignments = dict.fromkeys(group.members, b"b") if group is not None else {}
        self.driver.sync(joined, assignments, instance_id=self.instance(joined.member_id))

    @rule(index=st.integers(0, 9), old=st.booleans())
    def heartbeat(self, index: int, old: bool) -> None:
        joined = self.latest(index)
        if old:
            joined = JoinResult(member_id=joined.member_id, generation=joined.generation - 1)
        assert self.driver.heartbeat(joined, self.instance(joined.member_id)) is not PARKED

    @rule(index=st.integers(0, 9), by_instance=st.booleans())
    def leave(self, index: int, by_instance: bool) -> None:
        ids = self.known() or ["nobody"]
        member_id = ids[index % len(ids)]
        instance_id = self.instance(member_id)
        self.driver.leave(LeavingMember("" if by_instance and instance_id else member_id, instance_id))

    @rule(index=st.integers(0, 9), simple=st.booleans(), topic=st.sampled_from("tu"))
    def commit(self, index: int, simple: bool, topic: str) -> None:
        joined = None if simple else self.latest(index)
        instance_id = self.instance(joined.member_id) if joined else None
        assert self.driver.commit(index, joined, topic, instance_id=instance_id) is not PARKED

    @rule()
    def delete_group(self) -> None:
        self.driver.call(DeleteGroup(GROUP))

    @rule(topic=st.sampled_from("tu"), delete_topic=st.booleans())
    def delete_offsets(self, topic: str, delete_topic: bool) -> None:
        if delete_topic:
            self.driver.notify(ImageChanged(ClusterImage(), {topic: topic_id(topic)}))
        else:
            self.driver.call(DeleteOffsets(GROUP, ((topic, (0,)),)))

    @rule(milliseconds=st.sampled_from([0, 1, 3_000, 6_000, 20_000, 300_000, 8 * 24 * 3_600_000]))
    def wait(self, milliseconds: int) -> None:
        self.driver.advance(milliseconds)

    @rule()
    def restart(self) -> None:
        """Restart the coordinator, which drops the pending requests."""
        self.driver = self.driver.restart()
        self.generation = 0

    # --- invariants ---

    @invariant()
    def pending_requests_are_parked(self) -> None:
        parked = list(self.driver.machine.parked())
        assert len(parked) == len(set(parked)), "a ticket is parked twice"
        assert set(parked) == self.driver.pending

    @invariant()
    def leader_is_a_member(self) -> None:
        group = self.driver.groups.get(GROUP)
        if group is not None:
            assert (group.leader is None) == (not group.members)
            assert group.leader is None or group.leader in group.members

    @invariant()
    def generation_never_decreases(self) -> None:
        group = self.driver.groups.get(GROUP)
        if group is None:
            self.generation = 0
        else:
            assert group.generation >= self.generation
            self.generation = group.generation

    @invariant()
    def counters_match_the_members(self) -> None:
        group = self.driver.groups.get(GROUP)
        if group is None:
            return
        members = group.members.values()
        offers: dict[str, int] = {}
        for member in members:
            for protocol in member.protocols:
                offers[protocol.name] = offers.get(protocol.name, 0) + 1
        assert group.protocol_counts == offers
        assert group.joining_count == sum(member.join_ticket is not None for member in members)
        assert group.static_ids == {m.instance_id: m.member_id for m in members if m.instance_id is not None}
        assert all(member.member_id == member_id for member_id, member in group.members.items())
        assert group.unsynced_ids <= group.members.keys()
        assert not group.pending_ids & group.members.keys()
        if group.state is ClassicGroupState.EMPTY:
            assert not group.members

    @invariant()
    def every_member_can_expire(self) -> None:
        """A vanished client is detected by its session timeout, or by the timeout of the rebalance phase."""
        group = self.driver.groups.get(GROUP)
        if group is None:
            return
        for member_id, member in group.members.items():
            has_session = ("session", GROUP, member_id) in self.driver.timers
            waits = member.join_ticket is not None or member.sync_ticket is not None
            assert has_session or waits
        if group.state is ClassicGroupState.PREPARING_REBALANCE:
            assert group.join_key in self.driver.timers
        if group.state is ClassicGroupState.COMPLETING_REBALANCE and group.unsynced_ids:
            assert group.sync_key in self.driver.timers

    @invariant()
    def replay_restores_the_durable_state(self) -> None:
        assert durable(self.driver.restart().machine) == durable(self.driver.machine)

    def teardown(self) -> None:
        self.driver.advance(2_000_000)
        assert not self.driver.pending
        assert self.driver.state() in ("Empty", "Dead")


def test_classic_group_keeps_its_invariants_under_random_events() -> None:
    run_state_machine_as_test(
        ClassicGroupModel,
        settings=settings(
            max_examples=40,
            stateful_step_count=40,
            suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large],
        ),
    )
