"""Who leads and who is in sync: every change of a partition's state, as the controller writes it.

Each is decided on the image under the writer's lock, written as one SetData a partition at the version that the image knows,
and then is the image. A broker that is dead loses what it led as soon as its registration is gone; one that is about to stop
hands it over first; a leader asks for another ISR; administrators elect leaders and move partitions to other brokers. What
is decided stands in core/controller. Kafka counterparts: ReplicaStateMachine, PartitionStateMachine,
KafkaController.processAlterPartition and onPartitionReassignment.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from functools import partial

import trio

from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import (
    NO_LEADER,
    NOBODY,
    BrokerImage,
    ClusterImage,
    PartitionImage,
    TopicImage,
)
from pykbroker.core.controller.assignment import Replicas
from pykbroker.core.controller.broker_changes import (
    changed_partitions,
    changes,
    elected,
    unbalanced,
    with_states,
    without_leaving,
)
from pykbroker.core.controller.isr_changes import IsrChange, judged
from pykbroker.core.controller.leader_election import (
    awaits_comparison,
    elect_leader,
    is_undecided,
    led_by,
    lives_of,
)
from pykbroker.core.controller.reassignment import arrived, placement, plan_move
from pykbroker.errors import ApiError
from pykbroker.machine.clock import Clock
from pykbroker.partition_ids import TopicIdPartition, TopicPartition
from pykbroker.program_log import get_logger
from pykbroker.server.cluster.cluster_writer import ClusterWriter
from pykbroker.server.cluster.image_loading import state_write, stored_partitions
from pykbroker.server.cluster.living_brokers import LivingBrokers
from pykbroker.server.cluster.pipelined import each_of
from pykbroker.server.controller.eligible_notes import EligibleNotes
from wire.errors import ErrorCode
from zk.operations import SetData, Step

logger = get_logger(__name__)

DECIDED_AT_ONCE = 100  # partitions
ASKED_EACH_S = 0.5
EMPTY = ClusterImage()
Restarted = Callable[[TopicPartition], Collection[int]]


def nobody(_: TopicPartition) -> Collection[int]:
    return NOBODY


class Leaders:
    def __init__(self, writer: ClusterWriter, unclean: Callable[[TopicImage], bool], clock: Clock) -> None:
        """unclean: whether a topic may be led by a replica outside its ISR."""
        self._writer = writer
        writer.elect = self._elected
        # Partitions that become others as soon as certain brokers are known to live.
        self._undecided: set[TopicPartition] = set()
        self._has_undecided = trio.Event()
        self._notes = EligibleNotes(writer.store, clock)
        self._unclean = unclean
        self._leaving: dict[int, int] = {}  # brokers that are about to stop, with their epochs
        self._settled: Mapping[int, BrokerImage] = {}  # for whom all has been decided

    def _staying(self, image: ClusterImage) -> frozenset[int]:
        """Brokers that may lead and be in sync."""
        return frozenset(
            each.id for each in image.brokers.values() if self._leaving.get(each.id, -1) < each.epoch
        )

    async def _answering(self, image: ClusterImage, living: LivingBrokers | None = None) -> frozenset[int]:
        """Those of them that live."""
        living = living or self._writer.living(image)
        await living.ask()
        return self._staying(image) & living.known

    async def brokers_are(self, brokers: Mapping[int, BrokerImage]) -> None:
        """These are there now. One that runs since another epoch was dead in between. Raises: ApiError."""
        async with self._writer.change() as image:
            known = self._settled
            if brokers == known:
                return
            # A broker that has its log back says so before it registers (core/controller/partitions_without_logs.py).
            every = ((topic.name, each) for topic in image.topics.values() for each in topic.partitions)
            image = await self.read_again(image, {(name, each.index) for name, each in every if not each.isr})
            # The image may have heard of them since (ClusterWriter.is_behind), and their partitions may not.
            restarted = {
                each.id
                for each in brokers.values()
                if each.id in known and each.since != known[each.id].since
            }
            for gone in image.brokers.keys() - brokers.keys():
                logger.warning("broker %d is gone", gone)
            for come in brokers.keys() - image.brokers.keys():
                logger.info("broker %d is there", come)
            await self._decide(image, brokers, lambda _: restarted)
            self._settled = brokers

    async def begin(self) -> None:
        """This broker is the controller now. For who died before, others were elected when it loaded the cluster.

        Raises: ApiError.
        """
        self._leaving.clear()  # if the znodes were lost since its last term, later epochs have smaller numbers
        async with self._writer.change() as image:
            self._settled = image.brokers
            await self._let_go(image.topics)

    async def look_at(self, topics: Collection[str]) -> None:
        """Decide on what others have written. Only within a change. Raises: ApiError."""
        image = self._writer.image
        await self._decide(image, image.brokers, topics=topics)

    async def _elected(
        self, image: ClusterImage, restarted: Mapping[TopicPartition, Collection[int]]
    ) -> ClusterImage:
        """See ClusterWriter."""
        after = await self._decided(image, image.brokers, lambda place: restarted.get(place, NOBODY))
        return await self._notes.noted(image, after)

    async def _decide(
        self,
        image: ClusterImage,
        brokers: Mapping[int, BrokerImage],
        restarted: Restarted = nobody,
        topics: Collection[str] | None = None,
        living: LivingBrokers | None = None,
    ) -> None:
        """What follows where these are registered; see `_decided`. Raises: ApiError."""
        await self._commit(await self._decided(image, brokers, restarted, topics, living))
        await self._let_go(image.topics if topics is None else topics, living)

    async def _decided(
        self,
        image: ClusterImage,
        brokers: Mapping[int, BrokerImage],
        restarted: Restarted = nobody,
        topics: Collection[str] | None = None,
        living: LivingBrokers | None = None,
    ) -> ClusterImage:
        """With these brokers registered. restarted, by partition: as in `elect_leader`. topics: only these. living: if they
        were asked.
        """
        now = image if brokers is image.brokers else image._replace(brokers=dict(brokers))
        lives, living = lives_of(brokers), living or self._writer.living(now)
        may_lead = await self._notes.electable(image, lives)

        undecided: set[TopicPartition] = set()
        chosen: set[TopicPartition] = set()  # whose leaders may be dead

        def change(topic: TopicImage, partition: PartitionImage) -> PartitionImage:
            place = topic.name, partition.index
            eligible = may_lead.get(place, ())
            led = elect_leader(
                partition, lives, restarted(place), living.known, eligible, self._unclean(topic)
            )
            if is_undecided(led, lives):
                undecided.add(place)
            elif led is not partition and led.leader not in living.known:
                chosen.add(place)
            return led

        after = changed_partitions(now, change, topics)
        if (undecided or chosen) and await living.ask():
            undecided.clear()
            after = changed_partitions(now, change, topics)
        self._ask_again(undecided)
        return after

    def _ask_again(self, places: Collection[TopicPartition]) -> None:
        """Decide these once more, when others may answer."""
        if places:
            self._undecided.update(places)
            self._has_undecided.set()

    async def read_again(self, image: ClusterImage, places: Collection[TopicPartition]) -> ClusterImage:
        """The image with what others have written of these partitions, and now that of this broker. Raises: ZkError."""
        topics = sorted({topic for topic, _ in places} & image.topics.keys())

        async def states(topic: str) -> list[PartitionImage]:
            return await stored_partitions(
                self._writer.store, topic, lambda each: (topic, each.index) in places, image.brokers
            )

        stored = zip(topics, await each_of(topics, states), strict=True)
        after = with_states(image, {(topic, each.index): each for topic, found in stored for each in found})
        if after is not image:
            self._writer.hear(after)
        return after

    async def run(self) -> None:
        """Decide what was undecided when others answer, until cancelled."""
        while True:
            await self._has_undecided.wait()
            self._has_undecided = trio.Event()
            await trio.sleep(ASKED_EACH_S)
            places, self._undecided = self._undecided, set()
            image = self._writer.image
            living = self._writer.living(image)
            await living.ask()  # one that hangs does not hold up what else the controller does
            try:
                async with self._writer.change() as now:
                    if now.brokers == image.brokers:
                        topics = now.topics.keys() & {topic for topic, _ in places}
                        await self._decide(now, now.brokers, topics=topics, living=living)
                    else:
                        self._ask_again(places)
            except ApiError as error:
                logger.debug("partitions cannot be decided now: %s", error)
                self._ask_again(places)

    def to_compare(self, seen: ClusterImage = EMPTY) -> dict[TopicPartition, PartitionImage]:
        """Partitions whose logs have to be compared (log_comparison.py). seen: there were none in that image."""
        image = self._writer.image
        known = seen.topics if seen.brokers is image.brokers else {}
        lives = lives_of(image.brokers)
        return {
            (topic.name, each.index): each
            for topic in image.topics.values()
            if known.get(topic.name) is not topic
            for each in topic.partitions
            if awaits_comparison(each, lives)
        }

    async def settle(self, chosen: Mapping[TopicPartition, tuple[int, int]]) -> None:
        """Have partitions whose logs were compared led by these brokers; with each the leader epoch of its last record.

        Raises: ApiError.
        """
        async with self._writer.change() as image:
            waiting, lives = self.to_compare(), lives_of(image.brokers)

            def change(topic: TopicImage, partition: PartitionImage) -> PartitionImage:
                place = topic.name, partition.index
                leader, last_epoch = chosen.get(place, (NO_LEADER, -1))
                if place not in waiting or leader not in image.brokers:
                    return partition
                return led_by(partition, leader, lives, last_epoch)

            topics = {topic for topic, _ in chosen if topic in image.topics}
            await self._commit(changed_partitions(image, change, topics))

    async def broker_leaves(self, broker_id: int, broker_epoch: int) -> list[tuple[str, int]]:
        """Move away what it leads; what it still leads of that, because nobody else is in sync (ControlledShutdown).

        What has no other replica cannot be moved at all, and nobody is to wait for it.

        Raises: ApiError.
        """
        async with self._writer.change() as image:
            broker = image.brokers.get(broker_id)
            if broker is None:
                raise ApiError(ErrorCode.BROKER_ID_NOT_REGISTERED, f"there is no broker {broker_id}")
            if -1 < broker_epoch < broker.epoch:
                raise ApiError(ErrorCode.STALE_BROKER_EPOCH)
            self._leaving[broker_id] = max(broker_epoch, broker.epoch)  # it may have registered anew just now
            after = await self._go_on_without(broker_id, image)
            return [
                (topic.name, each.index)
                for topic in after.topics.values()
                for each in topic.partitions
                if each.leader == broker_id and len(each.replicas) > 1
            ]

    async def replicas_offline(
        self, broker_id: int, places: Collection[TopicPartition], reason: str = "whose disk fails or is full"
    ) -> None:
        """A broker cannot write these. Where another one is in sync, that leads, and nobody waits for the first.

        Raises: ApiError.
        """
        async with self._writer.change() as image:
            after = await self._go_on_without(broker_id, image, places)
        if after is not image:
            count = sum(map(len, changes(image, after).values()))
            logger.warning("%d partitions go on without broker %d, %s", count, broker_id, reason)

    async def _go_on_without(
        self, broker_id: int, image: ClusterImage, places: Collection[TopicPartition] | None = None
    ) -> ClusterImage:
        """places: only these. Raises: ApiError."""
        lives, answering = lives_of(image.brokers), await self._answering(image)

        def change(topic: TopicImage, partition: PartitionImage) -> PartitionImage:
            if places is not None and (topic.name, partition.index) not in places:
                return partition
            return without_leaving(partition, broker_id, lives, answering)

        topics = None if places is None else image.topics.keys() & {topic for topic, _ in places}
        after = changed_partitions(image, change, topics)
        await self._commit(after)
        return after

    async def elect(
        self, places: Iterable[TopicPartition], unclean: bool = False
    ) -> dict[TopicPartition, ApiError | None]:
        """Have partitions led as `elected` says; why not, where that cannot be. Raises: ApiError."""
        async with self._writer.change_for_client() as image:
            lives = lives_of(image.brokers)
            may_lead = await self._notes.electable(image, lives) if unclean else {}

            def decide(place: TopicPartition) -> PartitionImage:
                partition = image.partition(*place)
                if partition is None:
                    raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "The partition does not exist.")
                if unclean and awaits_comparison(partition, lives):
                    reason = "Its logs are being compared, and the replica that has most will lead."
                    raise ApiError(ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE, reason)
                return elected(partition, lives, unclean, may_lead.get(place, ()))

            return await self._each(image, places, decide)

    async def balance(self, percentage: int) -> None:
        """Give brokers back what they should lead, where that is much. Raises: ApiError."""
        places = unbalanced(self._writer.image, percentage)
        if places:
            outcome = await self.elect(places)
            given = sum(error is None for error in outcome.values())
            logger.info("%d partitions are led by their preferred replicas again", given)

    async def reassign(
        self, wanted: Mapping[TopicPartition, Replicas | None], resize: bool = True
    ) -> dict[TopicPartition, ApiError | None]:
        """Begin to move partitions to these brokers, or call a move off (None); why not, where that cannot be.

        resize: they may get more or fewer replicas than they have. Raises: ApiError.
        """
        async with self._writer.change_for_client() as image:
            outcome = await self._each(
                image, wanted, lambda place: plan_move(image, *place, wanted[place], resize)
            )
            await self._let_go({topic for (topic, _), error in outcome.items() if error is None})
            return outcome

    async def _each(
        self,
        image: ClusterImage,
        places: Iterable[TopicPartition],
        decide: Callable[[TopicPartition], PartitionImage],
    ) -> dict[TopicPartition, ApiError | None]:
        """Write what is decided for each."""
        outcome: dict[TopicPartition, ApiError | None] = {}
        decided: dict[str, dict[int, PartitionImage]] = {}
        for place in places:
            if outcome and len(outcome) % DECIDED_AT_ONCE == 0:
                await trio.lowlevel.checkpoint()
            try:
                decided.setdefault(place[0], {})[place[1]] = decide(place)
                outcome[place] = None
            except ApiError as error:
                outcome[place] = error
        await self._commit(replaced(image, decided))
        return outcome

    async def _let_go(self, topics: Iterable[str], living: LivingBrokers | None = None) -> None:
        """The former replicas of partitions that have arrived where they were moved to, if the new ones live: with their
        logs the former ones give up what others may have lost meanwhile.
        """
        image = self._writer.image
        lives = lives_of(image.brokers)

        def change(answering: Collection[int], _: TopicImage, partition: PartitionImage) -> PartitionImage:
            return arrived(partition, lives, answering)

        arriving = changes(image, changed_partitions(image, partial(change, lives), topics))
        if not arriving:
            return
        answering = await self._answering(image, living)
        after = changed_partitions(image, partial(change, answering), arriving)
        moved = changes(image, after)
        if moved != arriving:
            self._ask_again([(name, each.index) for name, found in arriving.items() for each in found])
        if moved:
            logger.info("moved %d partitions", sum(map(len, moved.values())))
            await self._commit(after)

    async def alter_isr(
        self, broker_id: int, broker_epoch: int, wanted: Mapping[TopicIdPartition, IsrChange]
    ) -> dict[TopicIdPartition, PartitionImage | ErrorCode]:
        """What a leader asks for; the state that is written, or why it is not. Raises: ApiError."""
        async with self._writer.change() as image:
            broker = image.brokers.get(broker_id)
            if broker is None or broker.epoch != broker_epoch:
                raise ApiError(ErrorCode.STALE_BROKER_EPOCH)
            results: dict[TopicIdPartition, PartitionImage | ErrorCode] = {}
            accepted: dict[str, dict[int, PartitionImage]] = {}
            staying = {each: image.brokers[each] for each in self._staying(image)}
            for place, change in wanted.items():
                if results and len(results) % DECIDED_AT_ONCE == 0:
                    await trio.lowlevel.checkpoint()
                topic = image.topic_by_id(place[0])
                result = results[place] = judged(staying, topic, place[1], broker_id, change)
                if topic is not None and not isinstance(result, ErrorCode):
                    accepted.setdefault(topic.name, {})[place[1]] = result
            await self._commit(replaced(image, accepted))
            await self._let_go(accepted)
            return results

    async def _commit(self, image: ClusterImage) -> None:
        """Write what is another thing in this image than in that of now. Raises: ApiError."""
        before = self._writer.image
        if image is before:
            return
        image = await self._notes.noted(before, image)
        groups: list[list[Step]] = []
        for name, partitions in changes(before, image).items():
            topic, known = image.topics[name], before.topics[name].partitions
            if any(placement(each) != placement(known[each.index]) for each in partitions):
                data = znodes.format_topic(topic.topic_id, topic.partitions)
                groups.append([SetData(znodes.topic_path(name), data)])
            groups += [[state_write(name, each, image.controller_epoch)] for each in partitions]
        await self._writer.commit(groups, image)


def replaced(image: ClusterImage, partitions: Mapping[str, Mapping[int, PartitionImage]]) -> ClusterImage:
    """The image with these in place of its own, by topic and index."""
    return changed_partitions(
        image, lambda topic, each: partitions[topic.name].get(each.index, each), partitions
    )
