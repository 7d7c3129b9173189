"""Model test of the election and ISR rules: no acknowledged record is lost in random histories of three replicas.

At any time, brokers are killed, lose power (and part of their unflushed log) or lose their disk, and a dead broker
stays registered for a while. An acknowledged record must survive as long as any replica has it, in sync or not.

Controller requests, their responses and broker registrations are delayed or lost, and the controller fails over. Some
brokers report no log incarnation, like Apache Kafka's, and leaders shrink the ISR directly. Every second history
reassigns the partition instead of replacing disks.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress

from pykbroker.core.cluster.image import BrokerImage, ClusterImage, PartitionImage, TopicImage
from pykbroker.core.controller.isr_changes import IsrChange, apply_isr_change
from pykbroker.core.controller.leader_election import (
    Incarnations,
    awaits_comparison,
    elect_leader,
    has_deferred_shrink,
    incarnations_of,
    with_isr,
    with_sole_leader,
    without_eligible,
)
from pykbroker.core.controller.log_choice import choose_log
from pykbroker.core.controller.partition_changes import (
    without_departing_broker,
)
from pykbroker.core.controller.partitions_without_logs import without_log
from pykbroker.core.controller.reassignment import (
    is_reassigning,
    maybe_complete_reassignment,
    plan_reassignment,
)
from pykbroker.errors import ApiError
from tests.support.seeds import seeded_random

REPLICAS = (0, 1, 2)
HISTORIES, ROUNDS = 200, 5

Record = tuple[int, int]
"""The leader epoch in which the record was written, and a unique number."""


class Replica:
    """One broker's replica.

    `view` is the partition state that the broker last received, if any. `follower_offsets` holds the log end offset of
    each follower in that leader epoch. `registration` is the epoch of the broker's latest process.
    """

    def __init__(self) -> None:
        self.log: list[Record] = []
        self.on_disk = 0
        self.is_up = True
        self.registration = 1
        self.incarnation = 1
        self.has_new_disk = False
        self.view: PartitionImage | None = None
        self.follower_offsets: dict[int, int] = {}

    def leads(self, broker_id: int) -> bool:
        return self.is_up and self.view is not None and self.view.leader == broker_id


class History:
    """One random history of the replicas and their controller.

    `registered` holds the current broker registrations, and `known` those that the controller last read.
    `state_written_at` is the counter value at the last election. `kafka_brokers` report no incarnation.
    `destroyed` holds the records whose last copy among the assigned replicas was lost in a power cut.
    """

    def __init__(self, seed: int) -> None:
        self.rng = seeded_random(seed)
        self.replicas = {each: Replica() for each in REPLICAS}
        self.reassigns = seed % 2 == 1
        self.kafka_brokers = self.rng.sample(REPLICAS, self.rng.choice((0, 0, 1)))
        self.registered = {each: self._registration(each) for each in REPLICAS}
        self.known = dict(self.registered)
        self.partition = PartitionImage(0, 0, 0, REPLICAS, REPLICAS, isr_incarnations=self._incarnations())
        self.acknowledged: list[Record] = []
        self.destroyed: set[Record] = set()
        self.count = self.state_written_at = 1
        self.trace: list[str] = []

    def run(self) -> None:
        common: list[Callable[[int], None]] = [
            self.write,
            self.follow,
            self.follow,
            self.send_state,
            self.send_state,
        ]
        rare = [
            self.kill,
            self.start,
            self.end_session,
            self.check_brokers,
            self.shrink,
            self.stop,
            self.flush,
        ]
        rare += [self.lose_power, self.fail_over, self.shrink_directly]
        rare += [self.reassign, self.complete_reassignment] if self.reassigns else [self.lose_disk]
        for _ in range(ROUNDS):
            self.recover()
            for _ in range(self.rng.randint(1, 10)):
                self.apply(self.rng.choice(common), self.rng.choice(REPLICAS))
            for each in self.rng.sample(REPLICAS, self.rng.choice((0, 1, 3))):
                self.apply(self.lose_power, each)
            for _ in range(self.rng.randint(1, 20)):
                self.apply(self.rng.choice(rare + common), self.rng.choice(REPLICAS))
        self.recover()
        self.kill_all()

    def kill_all(self) -> None:
        """Kill all brokers, and check that the first to restart leads once the other sessions have expired."""
        first, *others = self.rng.sample(REPLICAS, len(REPLICAS))
        for each in REPLICAS:
            self.apply(self.kill, each)
        for event, each in ((self.start, first), *((self.end_session, each) for each in others)):
            self.apply(event, each)
            self.apply(self.check_brokers, first)
        assert self.partition.leader == first or first in self.kafka_brokers, self.trace

    def recover(self) -> None:
        """Start all brokers, and run until the partition has a leader and a full ISR."""
        for each in REPLICAS:
            self.apply(self.start, each)
        if self.reassigns:
            self.apply(self.check_brokers, 0)
            self.apply(self.reassign_to_all, 0)
        for _ in range(8):
            for each in REPLICAS:
                for event in (
                    self.check_brokers,
                    self.elect_unclean,
                    self.send_state,
                    self.write,
                    self.follow,
                ):
                    self.apply(event, each)
        assert set(self.partition.isr) == set(REPLICAS), self.trace
        assert self.replicas[self.partition.leader].log[: len(self.acknowledged)] == self.acknowledged
        if self.reassigns:
            self.partition = maybe_complete_reassignment(self.partition, self._incarnations(), REPLICAS)
            assert not is_reassigning(self.partition), self.trace

    def apply(self, event: Callable[[int], None], broker_id: int) -> None:
        self.trace.append(f"{event.__name__} {broker_id}")
        event(broker_id)

    # Clients and followers.

    def write(self, broker_id: int) -> None:
        replica = self.replicas[broker_id]
        if replica.leads(broker_id):
            assert replica.view is not None
            self.count += 1
            replica.log.append((replica.view.leader_epoch, self.count))
            self._acknowledge(broker_id)

    def follow(self, broker_id: int) -> None:
        """Fetch the leader's whole log, and join the ISR."""
        replica = self.replicas[broker_id]
        if not replica.is_up or replica.view is None or replica.view.leader in (-1, broker_id):
            return
        if broker_id not in replica.view.replicas:
            return
        leader_id, epoch = replica.view.leader, replica.view.leader_epoch
        leader = self.replicas[leader_id]
        if not leader.leads(leader_id) or leader.view is None or leader.view.leader_epoch != epoch:
            return
        same = common_length(replica.log, leader.log)
        replica.on_disk = min(replica.on_disk, same)
        replica.log = list(leader.log)
        leader.follower_offsets[broker_id] = len(leader.log)
        if broker_id not in leader.view.isr:
            self._alter_isr(leader_id, (*leader.view.isr, broker_id))
        self._acknowledge(leader_id)

    def _acknowledge(self, leader_id: int) -> None:
        """Acknowledge the records that the leader knows to be on all candidates."""
        leader = self.replicas[leader_id]
        assert leader.view is not None
        followers = [
            leader.follower_offsets.get(each, 0) for each in leader.view.candidates if each != leader_id
        ]
        committed = leader.log[: min([len(leader.log), *followers])]
        if leader_id not in self.partition.replicas and not self.destroyed.isdisjoint(committed):
            return  # A removed leader does not know that the remaining replicas have lost what they fetched.
        if len(committed) > len(self.acknowledged):
            assert committed[: len(self.acknowledged)] == self.acknowledged, self.trace
            self.acknowledged = committed

    def shrink(self, broker_id: int) -> None:
        """Let the leader drop a random follower from the ISR, or else release the eligible replicas."""
        replica = self.replicas[broker_id]
        if replica.leads(broker_id) and replica.view is not None:
            lost = self.rng.choice(REPLICAS)
            if lost != broker_id and lost in replica.view.candidates:
                self._alter_isr(broker_id, tuple(each for each in replica.view.isr if each != lost))

    def shrink_directly(self, broker_id: int) -> None:
        """Let a leader that cannot reach the controller write the state (server/controller/direct_isr_updates.py)."""
        view, current = self.replicas[broker_id].view, self.partition
        if (
            view is not None
            and view.partition_epoch == current.partition_epoch
            and current.leader == broker_id
        ):
            isr = tuple(each for each in current.isr if each == broker_id or self.replicas[each].is_up)
            self.partition = self.replicas[broker_id].view = without_eligible(
                with_isr(current, isr, {}), REPLICAS
            )
            self._acknowledge(broker_id)

    def _alter_isr(self, leader_id: int, isr: tuple[int, ...]) -> None:
        leader = self.replicas[leader_id]
        assert leader.view is not None
        if not self._is_reachable(leader_id):
            return
        epochs = {each: self.replicas[each].registration for each in isr}
        change = IsrChange(leader.view.leader_epoch, leader.view.partition_epoch, isr, epochs)
        found = apply_isr_change(self.known, TopicImage("t", b"", (self.partition,)), 0, leader_id, change)
        if isinstance(found, PartitionImage):
            self.partition = leader.view = found
            self._acknowledge(leader_id)

    # Broker faults and restarts.

    def kill(self, broker_id: int) -> None:
        replica = self.replicas[broker_id]
        replica.is_up, replica.view = False, None

    def start(self, broker_id: int) -> None:
        """Start the broker, which ends its previous session."""
        replica = self.replicas[broker_id]
        if not replica.is_up:
            if replica.has_new_disk:  # The broker removes itself from the ISR.
                others = {each: found for each, found in self.registered.items() if each != broker_id}
                self.partition = without_log(self.partition, broker_id, 1, incarnations_of(others))
                replica.has_new_disk = False
            self.count += 1
            replica.is_up, replica.registration = True, self.count
            self.registered[broker_id] = self._registration(broker_id)

    def _registration(self, broker_id: int) -> BrokerImage:
        replica = self.replicas[broker_id]
        incarnation = 0 if broker_id in self.kafka_brokers else replica.incarnation
        return BrokerImage(broker_id, replica.registration, (), incarnation=incarnation)

    def end_session(self, broker_id: int) -> None:
        if not self.replicas[broker_id].is_up:
            self.registered.pop(broker_id, None)

    def stop(self, broker_id: int) -> None:
        """Perform a controlled shutdown, as Registration.finish does."""
        replica = self.replicas[broker_id]
        if self._is_reachable(broker_id):
            responsive = self._responsive() - {broker_id}
            self.partition = without_departing_broker(
                self.partition, broker_id, self._incarnations(), responsive
            )
            self.send_state(broker_id)
            replica.on_disk = len(replica.log)
            self.kill(broker_id)
            self.end_session(broker_id)

    def flush(self, broker_id: int) -> None:
        self.replicas[broker_id].on_disk = len(self.replicas[broker_id].log)

    def lose_power(self, broker_id: int) -> None:
        replica = self.replicas[broker_id]
        before = self._stored_records()
        del replica.log[self.rng.randint(replica.on_disk, len(replica.log)) :]
        self.destroyed |= before - self._stored_records()
        replica.on_disk, replica.incarnation = len(replica.log), replica.incarnation + 1
        self.kill(broker_id)
        self._forget()

    def lose_disk(self, broker_id: int) -> None:
        replica = self.replicas[broker_id]
        replica.log, replica.on_disk, replica.has_new_disk = [], 0, True
        replica.incarnation += 1
        self.kill(broker_id)
        self._forget()

    def _stored_records(self) -> set[Record]:
        return {record for each in self.partition.replicas for record in self.replicas[each].log}

    def _forget(self) -> None:
        """Stop expecting the acknowledged records that no replica has any more."""
        logs = [self.replicas[each].log for each in self.partition.replicas]
        left = max(common_length(each, self.acknowledged) for each in logs)
        del self.acknowledged[left:]

    # The controller.

    def check_brokers(self, _: int) -> None:
        """Let the controller read the registrations and probe the brokers, some of which respond too late."""
        self._decide(
            each
            for each, broker in self.registered.items()
            if self.known.get(each, broker).epoch != broker.epoch
        )

    def fail_over(self, _: int) -> None:
        """Fail over to a controller that knows only the stored state."""
        self._decide(each for each, broker in self.registered.items() if broker.epoch > self.state_written_at)

    def _decide(self, restarted: Iterable[int]) -> None:
        found = frozenset(restarted)
        self.known = dict(self.registered)
        incarnations, before = self._incarnations(), self.partition
        self.partition = elect_leader(before, incarnations, found, self._responsive())
        if awaits_comparison(self.partition, incarnations):
            self._compare_logs()
        if self.partition is not before:
            self.state_written_at = self.count

    def _compare_logs(self, unclean: bool = False) -> None:
        logs = {each: self.replicas[each].log for each in self.partition.replicas if self._is_reachable(each)}
        choice = choose_log(
            self.partition, {each: (log[-1][0] if log else -1, len(log)) for each, log in logs.items()}
        )
        if choice is not None and (choice.is_clean or unclean):
            self.partition = with_sole_leader(
                self.partition, choice.leader, self._incarnations(), choice.last_epoch
            )

    def elect_unclean(self, _: int) -> None:
        """Force an unclean election if there is no candidate. All replicas are running, so it loses nothing."""
        if not self.partition.candidates:
            self._compare_logs(unclean=True)

    def reassign(self, _: int) -> None:
        """Reassign the partition to random brokers."""
        self._reassign(*self.rng.sample(REPLICAS, self.rng.choice((1, 2, 3))))

    def reassign_to_all(self, _: int) -> None:
        self._reassign(*REPLICAS)

    def _reassign(self, *target: int) -> None:
        topic = TopicImage("t", bytes(16), (self.partition,))
        with suppress(ApiError):  # No target replica is in sync.
            image = ClusterImage(brokers=self.known).with_topics([topic])
            self.partition = plan_reassignment(
                image, "t", 0, target, allow_resize=True, responsive=self._responsive()
            )

    def complete_reassignment(self, _: int) -> None:
        self.partition = maybe_complete_reassignment(self.partition, self._incarnations(), self._responsive())
        if len(self.partition.replicas) == 1:
            # The znode stores no incarnation for a single replica.
            self.partition = self.partition._replace(isr_incarnations={})

    def _incarnations(self) -> Incarnations:
        return incarnations_of(self.known)

    def _responsive(self) -> frozenset[int]:
        """Return the brokers that respond in time."""
        return frozenset(each for each in self.known if self._is_reachable(each) and self.rng.random() < 0.7)

    def _is_reachable(self, broker_id: int) -> bool:
        replica = self.replicas[broker_id]
        known = self.known.get(broker_id)
        return replica.is_up and known is not None and known.epoch == replica.registration

    def send_state(self, broker_id: int) -> None:
        """Send the partition state to a broker, and deliver its response to the controller."""
        replica, current = self.replicas[broker_id], self.partition
        if not self._is_reachable(broker_id):
            return
        if replica.view is None or replica.view.leader_epoch != current.leader_epoch:
            replica.follower_offsets = {}
            if current.leader == broker_id:
                kept = replica.log[: len(self.acknowledged)]
                assert kept == self.acknowledged, (
                    f"{broker_id} leads without acknowledged records: {self.trace}"
                )
        replica.view = current
        if broker_id not in current.replicas:  # The broker deletes its log.
            replica.log, replica.on_disk = [], 0
        if has_deferred_shrink(current, self._incarnations()):
            self.partition = elect_leader(current, self._incarnations(), responsive=frozenset({broker_id}))


def common_length(one: list[Record], other: list[Record]) -> int:
    pairs = zip(one, other, strict=False)
    return next((at for at, (a, b) in enumerate(pairs) if a != b), min(len(one), len(other)))


def test_leader_has_all_acknowledged_records() -> None:
    for seed in range(HISTORIES):
        History(seed).run()
