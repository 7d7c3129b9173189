"""Random histories of three replicas and their controller, by the rules of leaders and ISRs: nothing acknowledged is lost.

Brokers are killed, machines lose power and disks are replaced at any time, one or all, and who is gone stays registered for
a while. A machine loses some part of what was not on its disk. What any of them still has counts, whether or not it is in
sync; only where the last one in sync has lost its disk, an administrator has to choose another one. Orders of the
controller, and answers to it, come late or never, and so do its news of who is back; another one takes over at any time.
Some brokers state no life of their logs, as Apache Kafka's, and leaders write smaller ISRs themselves. In every other
history the partition moves to fewer replicas and to more, and no disk is replaced.
"""

from __future__ import annotations

import random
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
    isr_incarnations_for,
    with_sole_leader,
)
from pykbroker.core.controller.partition_changes import (
    elect_preferred_or_unclean_leader,
    without_departing_broker,
)
from pykbroker.core.controller.partitions_without_logs import without_log
from pykbroker.core.controller.reassignment import (
    is_reassigning,
    maybe_complete_reassignment,
    plan_reassignment,
)
from pykbroker.errors import ApiError

REPLICAS = (0, 1, 2)
HISTORIES, DAYS = 200, 5

Record = tuple[int, int]
"""The leader epoch in which it was written, and a number of its own."""


class Replica:
    """One broker. told: the partition as it has heard of it; None while it has not. reached: how far each follower has come,
    in the leader epoch that it knows. registration: of the process that runs, or ran last. life: of its log.
    """

    def __init__(self) -> None:
        self.log: list[Record] = []
        self.on_disk = 0
        self.is_up = True
        self.registration = 1
        self.life = 1
        self.has_new_disk = False
        self.told: PartitionImage | None = None
        self.reached: dict[int, int] = {}

    def leads(self, broker_id: int) -> bool:
        return self.is_up and self.told is not None and self.told.leader == broker_id


class History:
    """registered: who is. known: the same, as the controller has last seen it. written: when the partition's state was.
    silent: those that state no life.
    """

    def __init__(self, seed: int) -> None:
        self.dice = random.Random(seed)
        self.replicas = {each: Replica() for each in REPLICAS}
        self.moves = seed % 2 == 1
        self.silent = self.dice.sample(REPLICAS, self.dice.choice((0, 0, 1)))
        self.registered = {each: self._registration(each) for each in REPLICAS}
        self.known = dict(self.registered)
        self.partition = PartitionImage(0, 0, 0, REPLICAS, REPLICAS, isr_incarnations=self._lives())
        self.acknowledged: list[Record] = []
        self.count = self.written = 1
        self.done: list[str] = []

    def run(self) -> None:
        common: list[Callable[[int], None]] = [self.write, self.follow, self.follow, self.hear, self.hear]
        rare = [self.kill, self.start, self.end_session, self.look, self.shrink, self.stop, self.flush]
        rare += [self.lose_power, self.take_over, self.shrink_alone]
        rare += [self.move, self.arrive] if self.moves else [self.lose_disk]
        for _ in range(DAYS):
            self.all_is_well()
            for _ in range(self.dice.randint(1, 10)):
                self.happens(self.dice.choice(common), self.dice.choice(REPLICAS))
            for each in self.dice.sample(REPLICAS, self.dice.choice((0, 1, 3))):
                self.happens(self.lose_power, each)
            for _ in range(self.dice.randint(1, 20)):
                self.happens(self.dice.choice(rare + common), self.dice.choice(REPLICAS))
        self.all_is_well()
        self.all_are_killed()

    def all_are_killed(self) -> None:
        """Whoever is back leads when the sessions of the others are over."""
        first, *others = self.dice.sample(REPLICAS, len(REPLICAS))
        for each in REPLICAS:
            self.happens(self.kill, each)
        for event, each in ((self.start, first), *((self.end_session, each) for each in others)):
            self.happens(event, each)
            self.happens(self.look, first)
        assert self.partition.leader == first or first in self.silent, self.done

    def all_is_well(self) -> None:
        """All brokers are back, one of them leads, and the others are in sync."""
        for each in REPLICAS:
            self.happens(self.start, each)
        if self.moves:
            self.happens(self.look, 0)
            self.happens(self.move_to_all, 0)
        for _ in range(8):
            for each in REPLICAS:
                for event in (self.look, self.elect, self.hear, self.write, self.follow):
                    self.happens(event, each)
        assert set(self.partition.isr) == set(REPLICAS), self.done
        assert self.replicas[self.partition.leader].log[: len(self.acknowledged)] == self.acknowledged
        if self.moves:
            self.partition = maybe_complete_reassignment(self.partition, self._lives(), REPLICAS)
            assert not is_reassigning(self.partition), self.done

    def happens(self, event: Callable[[int], None], broker_id: int) -> None:
        self.done.append(f"{event.__name__} {broker_id}")
        event(broker_id)

    # Clients and followers.

    def write(self, broker_id: int) -> None:
        replica = self.replicas[broker_id]
        if replica.leads(broker_id):
            assert replica.told is not None
            self.count += 1
            replica.log.append((replica.told.leader_epoch, self.count))
            self._acknowledge(broker_id)

    def follow(self, broker_id: int) -> None:
        """Fetch everything, and come into the ISR."""
        replica = self.replicas[broker_id]
        if not replica.is_up or replica.told is None or replica.told.leader in (-1, broker_id):
            return
        if broker_id not in replica.told.replicas:
            return
        leader_id, epoch = replica.told.leader, replica.told.leader_epoch
        leader = self.replicas[leader_id]
        if not leader.leads(leader_id) or leader.told is None or leader.told.leader_epoch != epoch:
            return
        same = common_length(replica.log, leader.log)
        replica.on_disk = min(replica.on_disk, same)
        replica.log = list(leader.log)
        leader.reached[broker_id] = len(leader.log)
        if broker_id not in leader.told.isr:
            self._ask_for(leader_id, (*leader.told.isr, broker_id))
        self._acknowledge(leader_id)

    def _acknowledge(self, leader_id: int) -> None:
        """What the whole ISR has, as the leader knows it."""
        leader = self.replicas[leader_id]
        assert leader.told is not None
        followers = [leader.reached.get(each, 0) for each in leader.told.isr if each != leader_id]
        committed = leader.log[: min([len(leader.log), *followers])]
        if len(committed) > len(self.acknowledged):
            assert committed[: len(self.acknowledged)] == self.acknowledged, self.done
            self.acknowledged = committed

    def shrink(self, broker_id: int) -> None:
        """A leader waits no longer for somebody."""
        replica = self.replicas[broker_id]
        if replica.leads(broker_id) and replica.told is not None:
            lost = self.dice.choice(REPLICAS)
            if lost != broker_id and lost in replica.told.isr:
                self._ask_for(broker_id, tuple(each for each in replica.told.isr if each != lost))

    def shrink_alone(self, broker_id: int) -> None:
        """A leader that does not reach the controller writes the state itself (server/controller/direct_isr_updates.py)."""
        told, now = self.replicas[broker_id].told, self.partition
        if told is not None and told.partition_epoch == now.partition_epoch and now.leader == broker_id:
            isr = tuple(each for each in now.isr if each == broker_id or self.replicas[each].is_up)
            self.partition = self.replicas[broker_id].told = now._replace(
                isr=isr,
                partition_epoch=now.partition_epoch + 1,
                isr_incarnations=isr_incarnations_for(now, isr, {}),
            )
            self._acknowledge(broker_id)

    def _ask_for(self, leader_id: int, isr: tuple[int, ...]) -> None:
        leader = self.replicas[leader_id]
        assert leader.told is not None
        if not self._answers(leader_id):
            return
        epochs = {each: self.replicas[each].registration for each in isr}
        change = IsrChange(leader.told.leader_epoch, leader.told.partition_epoch, isr, epochs)
        found = apply_isr_change(self.known, TopicImage("t", b"", (self.partition,)), 0, leader_id, change)
        if isinstance(found, PartitionImage):
            self.partition = leader.told = found
            self._acknowledge(leader_id)

    # What happens to brokers.

    def kill(self, broker_id: int) -> None:
        replica = self.replicas[broker_id]
        replica.is_up, replica.told = False, None

    def start(self, broker_id: int) -> None:
        """It ends its former session itself."""
        replica = self.replicas[broker_id]
        if not replica.is_up:
            if replica.has_new_disk:  # it takes itself out of the ISR
                others = {each: found for each, found in self.registered.items() if each != broker_id}
                self.partition = without_log(self.partition, broker_id, 1, incarnations_of(others))
                replica.has_new_disk = False
            self.count += 1
            replica.is_up, replica.registration = True, self.count
            self.registered[broker_id] = self._registration(broker_id)

    def _registration(self, broker_id: int) -> BrokerImage:
        replica = self.replicas[broker_id]
        life = 0 if broker_id in self.silent else replica.life
        return BrokerImage(broker_id, replica.registration, (), incarnation=life)

    def end_session(self, broker_id: int) -> None:
        if not self.replicas[broker_id].is_up:
            self.registered.pop(broker_id, None)

    def stop(self, broker_id: int) -> None:
        """Cleanly, as Registration.finish has it."""
        replica = self.replicas[broker_id]
        if self._answers(broker_id):
            answering = self._answering() - {broker_id}
            self.partition = without_departing_broker(self.partition, broker_id, self._lives(), answering)
            self.hear(broker_id)
            replica.on_disk = len(replica.log)
            self.kill(broker_id)
            self.end_session(broker_id)

    def flush(self, broker_id: int) -> None:
        self.replicas[broker_id].on_disk = len(self.replicas[broker_id].log)

    def lose_power(self, broker_id: int) -> None:
        replica = self.replicas[broker_id]
        del replica.log[self.dice.randint(replica.on_disk, len(replica.log)) :]
        replica.on_disk, replica.life = len(replica.log), replica.life + 1
        self.kill(broker_id)
        self._forget()

    def lose_disk(self, broker_id: int) -> None:
        replica = self.replicas[broker_id]
        replica.log, replica.on_disk, replica.has_new_disk = [], 0, True
        replica.life += 1
        self.kill(broker_id)
        self._forget()

    def _forget(self) -> None:
        """What no replica has any more."""
        logs = [self.replicas[each].log for each in self.partition.replicas]
        left = max(common_length(each, self.acknowledged) for each in logs)
        del self.acknowledged[left:]

    # The controller.

    def look(self, _: int) -> None:
        """It sees who is registered, and asks who lives; some answer too late."""
        self._decide(
            each
            for each, broker in self.registered.items()
            if self.known.get(each, broker).epoch != broker.epoch
        )

    def take_over(self, _: int) -> None:
        """Another one does, which knows no more than the state says."""
        self._decide(each for each, broker in self.registered.items() if broker.epoch > self.written)

    def _decide(self, restarted: Iterable[int]) -> None:
        found = frozenset(restarted)
        self.known = dict(self.registered)
        lives, before = self._lives(), self.partition
        self.partition = elect_leader(before, lives, found, self._answering())
        replicas = self.partition.replicas
        if awaits_comparison(self.partition, lives) and all(self._answers(each) for each in replicas):
            logs = {each: self.replicas[each].log for each in replicas}
            best = max(logs, key=lambda each: (logs[each][-1][0] if logs[each] else -1, len(logs[each])))
            last_epoch = logs[best][-1][0] if logs[best] else -1
            self.partition = with_sole_leader(self.partition, best, lives, last_epoch)
        if self.partition is not before:
            self.written = self.count

    def elect(self, _: int) -> None:
        """An administrator does, where nobody is in sync; what the new leader lacks is lost."""
        if not self.partition.isr:
            self.partition = elect_preferred_or_unclean_leader(self.partition, self._lives(), unclean=True)
            log = self.replicas[self.partition.leader].log
            del self.acknowledged[common_length(log, self.acknowledged) :]

    def move(self, _: int) -> None:
        """An administrator has other brokers hold the partition."""
        self._move(*self.dice.sample(REPLICAS, self.dice.choice((1, 2, 3))))

    def move_to_all(self, _: int) -> None:
        self._move(*REPLICAS)

    def _move(self, *wanted: int) -> None:
        topic = TopicImage("t", bytes(16), (self.partition,))
        with suppress(ApiError):  # none of them is in sync
            image = ClusterImage(brokers=self.known).with_topic(topic)
            self.partition = plan_reassignment(image, "t", 0, wanted, allow_resize=True)

    def arrive(self, _: int) -> None:
        self.partition = maybe_complete_reassignment(self.partition, self._lives(), self._answering())
        if len(self.partition.replicas) == 1:
            self.partition = self.partition._replace(
                isr_incarnations={}
            )  # the znodes note no life of a single log

    def _lives(self) -> Incarnations:
        return incarnations_of(self.known)

    def _answering(self) -> frozenset[int]:
        """Who does so in time."""
        return frozenset(each for each in self.known if self._answers(each) and self.dice.random() < 0.7)

    def _answers(self, broker_id: int) -> bool:
        replica = self.replicas[broker_id]
        known = self.known.get(broker_id)
        return replica.is_up and known is not None and known.epoch == replica.registration

    def hear(self, broker_id: int) -> None:
        """A broker is told of the partition, and the controller hears that it was."""
        replica, now = self.replicas[broker_id], self.partition
        if not self._answers(broker_id):
            return
        if replica.told is None or replica.told.leader_epoch != now.leader_epoch:
            replica.reached = {}
            if now.leader == broker_id:
                kept = replica.log[: len(self.acknowledged)]
                assert kept == self.acknowledged, (
                    f"{broker_id} leads without acknowledged records: {self.done}"
                )
        replica.told = now
        if broker_id not in now.replicas:  # it deletes its log
            replica.log, replica.on_disk = [], 0
        if has_deferred_shrink(now, self._lives()):
            self.partition = elect_leader(now, self._lives(), responsive=frozenset({broker_id}))


def common_length(one: list[Record], other: list[Record]) -> int:
    pairs = zip(one, other, strict=False)
    return next((at for at, (a, b) in enumerate(pairs) if a != b), min(len(one), len(other)))


def test_leader_has_all_acknowledged_records() -> None:
    for seed in range(HISTORIES):
        History(seed).run()
