"""Every change that the controller makes to a partition's leader, ISR and replicas.

The causes are a broker failure, a controlled shutdown, a leader's AlterPartition request, and an administrator's
election or reassignment. core/controller makes the decisions, and its leader_election.py defines the terms.

A change is decided on the metadata image under the writer's lock. It is written with one SetData per partition,
conditional on the version in the image, and only then becomes the new image. Every method that writes raises ApiError
if the write fails or this broker is not the controller. An election or a reassignment replaces a running leader only
after that leader has yielded, and leaves an ISR of one only after that replica has flushed (planned_changes.py).

Kafka counterparts: PartitionStateMachine, ReplicaStateMachine,
KafkaController (processAlterPartition, onPartitionReassignment).
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping

import trio

from pykbroker.base.partition_ids import TopicIdPartition, TopicPartition
from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import (
    EMPTY_MAP,
    NO_BROKERS,
    NO_LEADER,
    BrokerImage,
    ClusterImage,
    PartitionImage,
    TopicImage,
)
from pykbroker.core.controller.assignment import Replicas
from pykbroker.core.controller.eligible_leaders import has_unaware_leader, with_trimmed_eligible
from pykbroker.core.controller.isr_changes import IsrChange, apply_isr_change
from pykbroker.core.controller.leader_election import (
    Incarnations,
    awaits_comparison,
    elect_leader,
    has_deferred_shrink,
    healthy_members,
    incarnations_of,
    with_isr,
    with_new_epoch,
    with_sole_leader,
)
from pykbroker.core.controller.log_choice import LogChoice
from pykbroker.core.controller.partition_changes import (
    diff_partitions,
    elect_requested_leader,
    map_partitions,
    with_newer_states,
    without_departed_follower,
    without_departing_broker,
    without_offline_replica,
)
from pykbroker.core.controller.reassignment import (
    maybe_complete_reassignment,
    plan_reassignment,
    possible_witnesses,
    replica_assignment,
    target_replicas,
)
from pykbroker.errors import ApiError
from pykbroker.server.cluster.cluster_writer import ClusterWriter
from pykbroker.server.cluster.image_loading import state_write, stored_partitions
from pykbroker.server.cluster.liveness_check import LivenessCheck
from pykbroker.server.cluster.pipelined import map_concurrently
from pykbroker.server.controller.planned_changes import (
    Outcome,
    PrepareLocally,
    SuccessorLags,
    prepare_leader_changes,
    prepare_remaining_replicas,
    repeat_while_lagging,
)
from wire.errors import ErrorCode
from zk.operations import SetData, Step

logger = get_logger(__name__)

DECISION_BATCH_SIZE = 100  # The number of partitions to decide before yielding to other tasks.
RETRY_S = 0.5
EMPTY = ClusterImage()
Restarted = Callable[[TopicPartition], Collection[int]]
RemoveReplica = Callable[[PartitionImage, int, Incarnations, frozenset[int], Collection[int]], PartitionImage]


def _none_restarted(_: TopicPartition) -> Collection[int]:
    return NO_BROKERS


def _pending_handovers(
    image: ClusterImage, broker_id: int, handed_over: Collection[TopicPartition]
) -> set[TopicPartition]:
    """Return the partitions that were in no batch of a stopping broker, or still have it in their ISR."""
    return {
        (topic.name, each.index)
        for topic in image.topics.values()
        for each in topic.partitions
        if broker_id in each.isr or (topic.name, each.index) not in handed_over
    }


class PartitionStateMachine:
    def __init__(
        self,
        writer: ClusterWriter,
        unclean: Callable[[TopicImage], bool],
        voters: Callable[[], Collection[int | None]],
        prepare_locally: PrepareLocally,
    ) -> None:
        """`unclean` returns whether a topic allows unclean leader elections, and `voters` the voters' node IDs."""
        self._writer = writer
        writer.elect = self._elect_on_load
        # The partitions that will change as soon as certain brokers are known to be responsive.
        self._deferred: set[TopicPartition] = set()
        self._has_deferred = trio.Event()
        self.allows_unclean = unclean
        self._voters = voters
        self._prepare_locally = prepare_locally
        self._shutting_down: dict[int, int] = {}  # The brokers in controlled shutdown, with their epochs.
        # The partitions that each of them has handed over in batches.
        self._handed_over: dict[int, set[TopicPartition]] = {}
        # The set of brokers for which all elections are done.
        self._handled_brokers: Mapping[int, BrokerImage] = {}

    def _active_brokers(self, image: ClusterImage) -> frozenset[int]:
        """Return the brokers that may lead and join ISRs: those that are not shutting down."""
        return frozenset(
            each.id for each in image.brokers.values() if self._shutting_down.get(each.id, -1) < each.epoch
        )

    async def _responsive_brokers(self, image: ClusterImage) -> frozenset[int]:
        """Return the active brokers that respond to the controller."""
        living = self._writer.liveness_check(image)
        await living.probe()
        return self._active_brokers(image) & living.confirmed

    async def update_brokers(self, brokers: Mapping[int, BrokerImage]) -> None:
        """Elect leaders for a new set of registered brokers. A broker with a new first epoch has restarted in between."""
        async with self._writer.change() as image:
            known = self._handled_brokers
            if brokers == known:
                return
            # Compare with the last elections and not with the image, which may already show the new registrations.
            restarted = {
                each.id
                for each in brokers.values()
                if each.id in known and each.running_since != known[each.id].running_since
            }
            # A broker that has lost a log, or has it back, writes that before it registers
            # (core/controller/partitions_without_logs.py).
            started = restarted | (brokers.keys() - known.keys())
            image = await self.reload_states(
                image,
                {
                    (topic.name, each.index)
                    for topic in image.topics.values()
                    for each in topic.partitions
                    if not each.isr or not started.isdisjoint(each.candidates)
                },
            )
            for departed in image.brokers.keys() - brokers.keys():
                if departed in self._active_brokers(image):
                    logger.warning("Broker %d has left the cluster", departed)
                else:
                    logger.info("Broker %d has left the cluster after a controlled shutdown", departed)
            for joined in brokers.keys() - image.brokers.keys():
                logger.info("Broker %d has joined the cluster", joined)
            await self._run_elections(image, brokers, lambda _: restarted)
            self._handled_brokers = brokers

    async def start_term(self) -> None:
        """Start a controller term.

        The partitions of brokers that died earlier got new leaders when the metadata was loaded.
        """
        # If the metadata was lost since the last term, broker epochs have restarted lower.
        self._shutting_down.clear()
        self._handed_over.clear()
        async with self._writer.change() as image:
            self._handled_brokers = image.brokers
            await self._complete_reassignments(image.topics)

    async def elect_for_topics(self, topics: Collection[str]) -> None:
        """Elect leaders for topics that another program has written. The caller must hold the writer's lock."""
        image = self._writer.image
        await self._run_elections(image, image.brokers, topics=topics)

    async def _elect_on_load(
        self, image: ClusterImage, restarted: Mapping[TopicPartition, Collection[int]]
    ) -> ClusterImage:
        """Return the image with the elections that `ClusterWriter` needs when it loads the metadata."""
        after = await self._plan_elections(image, image.brokers, lambda key: restarted.get(key, NO_BROKERS))
        return with_trimmed_eligible(image, after)

    async def _run_elections(
        self,
        image: ClusterImage,
        brokers: Mapping[int, BrokerImage],
        restarted: Restarted = _none_restarted,
        topics: Collection[str] | None = None,
        living: LivenessCheck | None = None,
    ) -> None:
        """Write the result of `_plan_elections`, and complete the reassignments that are ready."""
        await self._commit(await self._plan_elections(image, brokers, restarted, topics, living))
        await self._complete_reassignments(image.topics if topics is None else topics, living)

    async def _plan_elections(
        self,
        image: ClusterImage,
        brokers: Mapping[int, BrokerImage],
        restarted: Restarted = _none_restarted,
        topics: Collection[str] | None = None,
        living: LivenessCheck | None = None,
    ) -> ClusterImage:
        """Return the image with the leaders and ISRs that follow if `brokers` are registered.

        Args:
            restarted: Returns the `restarted` argument of `elect_leader` for a partition.
            topics: Only these topics are considered. None means all.
            living: The result of a liveness check that the caller has already made.
        """
        current = image if brokers is image.brokers else image._replace(brokers=dict(brokers))
        incarnations, living = incarnations_of(brokers), living or self._writer.liveness_check(current)
        deferred: set[TopicPartition] = set()
        unconfirmed: set[TopicPartition] = set()  # The partitions whose new leaders may be dead.
        active = self._active_brokers(current)

        def change(topic: TopicImage, partition: PartitionImage) -> PartitionImage:
            key = topic.name, partition.index
            responsive = living.confirmed_for(key, partition)
            damaged = current.damaged_replicas(*key)
            elected_state = elect_leader(partition, incarnations, restarted(key), responsive, damaged)
            if elected_state.leader in damaged:
                healthy = [
                    each for each in healthy_members(elected_state, incarnations, damaged) if each in active
                ]
                successor = next((each for each in healthy if each in responsive), None)
                if successor is not None:
                    elected_state = with_new_epoch(partition, successor, elected_state.isr, incarnations)
                elif healthy:
                    deferred.add(key)
            if elected_state is partition and has_unaware_leader(partition, brokers):
                # This is trimmed when it is written.
                elected_state = with_isr(partition, partition.isr, incarnations)
            if has_deferred_shrink(elected_state, incarnations):
                deferred.add(key)
            elif elected_state is not partition and elected_state.leader not in living.confirmed:
                unconfirmed.add(key)
            return elected_state

        def change_until_unsure(topic: TopicImage, partition: PartitionImage) -> PartitionImage:
            return partition if deferred or unconfirmed else change(topic, partition)

        after = map_partitions(current, change_until_unsure, topics)
        if deferred or unconfirmed:
            await living.probe()
            deferred.clear()
            after = map_partitions(current, change, topics)
        self._defer(deferred)
        return after

    def _defer(self, keys: Collection[TopicPartition]) -> None:
        """Decide these partitions again later, when more brokers may respond."""
        if keys:
            self._deferred.update(keys)
            self._has_deferred.set()

    async def reload_states(self, image: ClusterImage, keys: Collection[TopicPartition]) -> ClusterImage:
        """Read these partitions' states, which others may have written, and publish and return the updated image.

        This may raise ZkError.
        """
        topics = sorted({topic for topic, _ in keys} & image.topics.keys())

        async def states(topic: str) -> list[PartitionImage]:
            return await stored_partitions(
                self._writer.store, topic, lambda each: (topic, each.index) in keys, image.brokers
            )

        stored = zip(topics, await map_concurrently(topics, states), strict=True)
        after = with_newer_states(
            image, {(topic, each.index): each for topic, partitions in stored for each in partitions}
        )
        if after is not image:
            self._writer.publish(after)
        return after

    async def run(self) -> None:
        """Retry the deferred decisions, until cancelled."""
        slow_retry = trio.Semaphore(1)

        async def retry_slowly(keys: Collection[TopicPartition], living: LivenessCheck) -> None:
            """Retry with the time that slow brokers need. A broker that hangs gets no more time."""
            try:
                if needed_s := await living.time_unconfirmed():
                    await self._retry(keys, needed_s)
            finally:
                slow_retry.release()

        async with trio.open_nursery() as nursery:
            while True:
                await self._has_deferred.wait()
                self._has_deferred = trio.Event()
                await trio.sleep(RETRY_S)
                keys, self._deferred = self._deferred, set()
                living = await self._retry(keys, EMPTY_MAP)
                if self._deferred and slow_retry.value:
                    slow_retry.acquire_nowait()
                    nursery.start_soon(retry_slowly, frozenset(self._deferred), living)

    async def _retry(self, keys: Collection[TopicPartition], needed_s: Mapping[int, float]) -> LivenessCheck:
        """Decide these partitions again or defer them, and return the liveness check that was used."""
        image = self._writer.image
        living = self._writer.liveness_check(image)
        # Ask outside the lock, so that a hanging broker does not block the controller.
        await living.probe(needed_s)
        try:
            async with self._writer.change() as current:
                if current.brokers == image.brokers:
                    topics = current.topics.keys() & {topic for topic, _ in keys}
                    await self._run_elections(current, current.brokers, topics=topics, living=living)
                else:
                    self._defer(keys)
        except ApiError as error:
            logger.debug("Cannot update partition states; retrying: %s", error)
            self._defer(keys)
        return living

    def awaiting_comparison(self, seen: ClusterImage = EMPTY) -> dict[TopicPartition, PartitionImage]:
        """Return the partitions that wait for a log comparison. `seen` is an earlier image that had none."""
        image = self._writer.image
        known = seen if seen.brokers is image.brokers and seen.configs is image.configs else EMPTY
        incarnations = incarnations_of(image.brokers)
        return {
            (topic.name, each.index): each
            for _, topic in image.topics_changed_since(known)
            if topic is not None
            for each in topic.partitions
            if each.leader == NO_LEADER and awaits_comparison(each, incarnations, self.allows_unclean(topic))
        }

    async def elect_compared(
        self, compared: ClusterImage, chosen: Mapping[TopicPartition, LogChoice]
    ) -> list[TopicPartition]:
        """Elect the winners of a log comparison that began with the image `compared`, and return their partitions.

        A partition is skipped if its state or the registration of a replica has changed since.
        """
        async with self._writer.change() as image:
            incarnations = incarnations_of(image.brokers)

            def change(topic: TopicImage, partition: PartitionImage) -> PartitionImage:
                key = topic.name, partition.index
                if (
                    key not in chosen
                    or partition != compared.partition(*key)
                    or any(
                        image.brokers.get(each) != compared.brokers.get(each) for each in partition.replicas
                    )
                ):
                    return partition
                leader, last_epoch, is_clean = chosen[key]
                elected = with_sole_leader(partition, leader, incarnations, last_epoch)
                return elected if is_clean else elected._replace(leader_recovery_state=1)

            after = map_partitions(image, change, {topic for topic, _ in chosen if topic in image.topics})
            await self._commit(after)
            winners = [
                (name, each) for name, changed in diff_partitions(image, after).items() for each in changed
            ]

            # A winner that is the whole target of a reassignment sends no ISR change that would complete it.
            # Other moves wait for that change, because their winner may not have flushed its records yet.
            await self._complete_reassignments(
                {name for name, each in winners if target_replicas(each) == (each.leader,)}
            )
            return [(name, each.index) for name, each in winners]

    async def controlled_shutdown(self, broker_id: int, broker_epoch: int) -> list[TopicPartition]:
        """Move a broker's leaderships away and remove it from the ISRs (ControlledShutdown).

        Return the partitions that it still leads because no other replica is in sync. Partitions without other replicas
        are left out, because waiting would not help them.
        """
        async with self._writer.change() as image:
            self._mark_shutting_down(image, broker_id, broker_epoch)
            if broker_id in self._handed_over:
                # It has fetched the rest during the batches, and may have caught up without being allowed into the ISR.
                rest = _pending_handovers(image, broker_id, self._handed_over[broker_id])
                after = await self._remove_from_isrs(broker_id, image, without_departed_follower, rest)
                self._handed_over.pop(broker_id, None)
            else:
                after = await self._remove_from_isrs(broker_id, image, without_departing_broker)
            return [
                (topic.name, each.index)
                for topic in after.topics.values()
                for each in topic.partitions
                if each.leader == broker_id and len(each.replicas) > 1
            ]

    def count_awaiting_successor(self, broker_id: int) -> int:
        """Return the number of ISRs that a stopping broker could leave if all active brokers responded."""
        image = self._writer.image
        incarnations = incarnations_of(image.brokers)
        active = self._active_brokers(image)
        return sum(
            without_departing_broker(partition, broker_id, incarnations, active) is not partition
            for topic in image.topics.values()
            for partition in topic.partitions
        )

    async def shut_down_batch(
        self, broker_id: int, broker_epoch: int, keys: Collection[TopicPartition]
    ) -> list[TopicPartition]:
        """Like `controlled_shutdown`, for some partitions. Return those whose other ISR members wait for the broker."""
        async with self._writer.change() as image:
            self._mark_shutting_down(image, broker_id, broker_epoch)
            after = await self._remove_from_isrs(broker_id, image, without_departed_follower, keys)
            existing = (key for key in keys if after.partition(*key) is not None)
            self._handed_over.setdefault(broker_id, set()).update(existing)
        remaining = []
        for key in sorted(keys):
            partition = after.partition(*key)
            if partition is not None and broker_id in partition.isr and len(partition.isr) > 1:
                remaining.append(key)
        return remaining

    def _mark_shutting_down(self, image: ClusterImage, broker_id: int, broker_epoch: int) -> None:
        broker = image.brokers.get(broker_id)
        if broker is None:
            raise ApiError(ErrorCode.BROKER_ID_NOT_REGISTERED, f"broker {broker_id} is not registered")
        if -1 < broker_epoch < broker.epoch:
            raise ApiError(ErrorCode.STALE_BROKER_EPOCH)
        if broker_id in self._active_brokers(image):
            self._handed_over.pop(broker_id, None)  # An earlier shutdown may not have finished.
        # It may just have registered again.
        self._shutting_down[broker_id] = max(broker_epoch, broker.epoch)

    async def remove_offline_replicas(
        self, broker_id: int, keys: Collection[TopicPartition], reason: str = "its disk has failed or is full"
    ) -> None:
        """Remove a broker's offline replicas from their ISRs and leaderships, wherever another replica is in sync."""
        async with self._writer.change() as image:
            after = await self._remove_from_isrs(broker_id, image, without_offline_replica, keys)
        if after is not image:
            count = sum(map(len, diff_partitions(image, after).values()))
            logger.warning("Removed broker %d from the ISRs of %d partitions: %s", broker_id, count, reason)

    async def _remove_from_isrs(
        self,
        broker_id: int,
        image: ClusterImage,
        remove: RemoveReplica,
        keys: Collection[TopicPartition] | None = None,
    ) -> ClusterImage:
        """Remove a broker from the ISRs of these partitions, or from all for None, and return the new image."""
        incarnations = incarnations_of(image.brokers)
        responsive = await self._responsive_brokers(image)

        def change(topic: TopicImage, partition: PartitionImage) -> PartitionImage:
            if keys is not None and (topic.name, partition.index) not in keys:
                return partition
            damaged = image.damaged_replicas(topic.name, partition.index)
            return remove(partition, broker_id, incarnations, responsive, damaged)

        topics = None if keys is None else image.topics.keys() & {topic for topic, _ in keys}
        after = map_partitions(image, change, topics)
        await self._commit(after)
        return after

    async def elect(self, keys: Iterable[TopicPartition], unclean: bool = False) -> Outcome:
        """Run `elect_requested_leader`, and return an error or None for each partition."""

        async def attempt(remaining: Iterable[TopicPartition]) -> Outcome:
            async with self._writer.change_for_client() as image:
                incarnations = incarnations_of(image.brokers)

                def decide(key: TopicPartition) -> PartitionImage:
                    partition = image.partition(*key)
                    if partition is None:
                        raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "The partition does not exist.")
                    return elect_requested_leader(
                        partition, incarnations, unclean, image.damaged_replicas(*key)
                    )

                return await self._decide_each(
                    image, remaining, decide, ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE
                )

        return await repeat_while_lagging(keys, attempt)

    async def reassign(
        self, requested: Mapping[TopicPartition, Replicas | None], allow_resize: bool = True
    ) -> Outcome:
        """Start reassignments, or cancel those whose target is None. Return an error or None for each partition.

        `allow_resize` allows a change of the replication factor.
        """
        responsive = await self._probe_witnesses(requested)

        async def attempt(remaining: Iterable[TopicPartition]) -> Outcome:
            async with self._writer.change_for_client():
                targets = {key: requested[key] for key in remaining}
                return await self.reassign_locked(targets, allow_resize, responsive)

        return await repeat_while_lagging(requested, attempt)

    async def _probe_witnesses(self, requested: Mapping[TopicPartition, Replicas | None]) -> dict[int, float]:
        """Return the brokers that respond, among those that the request needs (core/controller/reassignment.py)."""
        async with self._writer.change_for_client() as image:
            check = self._writer.liveness_check(image)

        groups = set()
        for number, (key, target) in enumerate(requested.items(), start=1):
            if witnesses := possible_witnesses(image, *key, target):
                groups.add(witnesses)
            if number % DECISION_BATCH_SIZE == 0:
                await trio.lowlevel.checkpoint()

        # Ask outside the lock, so that a hanging broker does not block the controller.
        while True:
            await check.probe_one_of_each(groups)
            silent = {group for group in groups if group.isdisjoint(check.confirmed)}
            if not silent:
                return check.responsive
            # The other responses have become old during that wait.
            groups -= silent
            check = self._writer.liveness_check(image)

    async def reassign_locked(
        self,
        requested: Mapping[TopicPartition, Replicas | None],
        allow_resize: bool = True,
        responsive: Mapping[int, float] = EMPTY_MAP,
    ) -> Outcome:
        """Like one attempt of `reassign`, for a caller that holds the writer's lock."""
        image = self._writer.image
        outcome = await self._decide_each(
            image,
            requested,
            lambda key: plan_reassignment(image, *key, requested[key], allow_resize, responsive),
            ErrorCode.INVALID_REPLICA_ASSIGNMENT,
            responsive,
        )
        accepted = [key for key, error in outcome.items() if error is None]
        # An offline partition may have waited for a replica that it no longer has.
        states = {key: self._writer.image.partition(*key) for key in accepted}
        self._defer([key for key, state in states.items() if state is not None and state.leader == NO_LEADER])
        await self._complete_reassignments({name for name, _ in accepted})
        return outcome

    async def _decide_each(
        self,
        image: ClusterImage,
        keys: Iterable[TopicPartition],
        decide: Callable[[TopicPartition], PartitionImage],
        code_if_lagging: ErrorCode,
        responsive: Mapping[int, float] = EMPTY_MAP,
    ) -> Outcome:
        """Write the result of `decide` for each partition, and return an error or None for each."""
        outcome: Outcome = {}
        decided: dict[str, dict[int, PartitionImage]] = {}
        for key in keys:
            if outcome and len(outcome) % DECISION_BATCH_SIZE == 0:
                await trio.lowlevel.checkpoint()
            try:
                decided.setdefault(key[0], {})[key[1]] = decide(key)
                outcome[key] = None
            except ApiError as error:
                outcome[key] = error
        lagging = await self._commit_planned(_with_partitions(image, decided), responsive)
        return outcome | dict.fromkeys(lagging, SuccessorLags(code_if_lagging))

    async def _commit_planned(
        self,
        after: ClusterImage,
        responsive: Mapping[int, float],
    ) -> Collection[TopicPartition]:
        """Like `_commit`, but let the replicas prepare first. Return the partitions that are left unchanged.

        `responsive` is `LivenessCheck.responsive`, if the change has needed such a check.
        """
        before = self._writer.image
        brokers = self._writer.liveness_check(before)

        # The flushes come first, because a leader that yields holds writes.
        unflushed = await prepare_remaining_replicas(
            before, after, brokers, self._prepare_locally, responsive
        )
        after = _without_changes(before, after, unflushed)
        lagging = await prepare_leader_changes(before, after, brokers, self._prepare_locally)
        await self._commit(_without_changes(before, after, lagging))
        return unflushed + lagging

    async def _complete_reassignments(
        self, topics: Iterable[str], living: LivenessCheck | None = None
    ) -> None:
        """Complete the reassignments whose target replicas are in sync and responsive.

        The check for responsiveness matters because the removed replicas delete their logs, which may hold records that
        a failed target replica has lost in the meantime.
        """
        image = self._writer.image
        incarnations = incarnations_of(image.brokers)
        check = living or self._writer.liveness_check(image)

        def if_all_respond(_: TopicImage, partition: PartitionImage) -> PartitionImage:
            return maybe_complete_reassignment(partition, incarnations, incarnations)

        def change(topic: TopicImage, partition: PartitionImage) -> PartitionImage:
            responsive = active & check.confirmed_for((topic.name, partition.index), partition)
            return maybe_complete_reassignment(partition, incarnations, responsive)

        ready = diff_partitions(image, map_partitions(image, if_all_respond, topics))
        if not ready:
            return
        await check.probe()
        active = self._active_brokers(image)
        after = map_partitions(image, change, ready)
        completed = diff_partitions(image, after)
        if completed != ready:
            self._defer([(name, each.index) for name, partitions in ready.items() for each in partitions])
        if completed:
            lagging = await self._commit_planned(after, check.responsive)
            self._defer(lagging)
            if count := sum(map(len, completed.values())) - len(lagging):
                logger.info("Completed the reassignment of %d partitions", count)

    async def alter_isr(
        self, broker_id: int, broker_epoch: int, requested: Mapping[TopicIdPartition, IsrChange]
    ) -> dict[TopicIdPartition, PartitionImage | ErrorCode]:
        """Handle a leader's AlterPartition request, and return the new state or an error code for each partition."""
        async with self._writer.change() as image:
            broker = image.brokers.get(broker_id)
            if broker is None or broker.epoch != broker_epoch:
                raise ApiError(ErrorCode.STALE_BROKER_EPOCH)
            results: dict[TopicIdPartition, PartitionImage | ErrorCode] = {}
            accepted: dict[str, dict[int, PartitionImage]] = {}
            active = {each: image.brokers[each] for each in self._active_brokers(image)}
            voters = self._voters()
            for key, change in requested.items():
                if results and len(results) % DECISION_BATCH_SIZE == 0:
                    await trio.lowlevel.checkpoint()
                topic = image.topic_by_id(key[0])
                result = results[key] = apply_isr_change(active, topic, key[1], broker_id, change, voters)
                if topic is not None and not isinstance(result, ErrorCode):
                    accepted.setdefault(topic.name, {})[key[1]] = result
            await self._commit(_with_partitions(image, accepted))
            # The response must have the eligible replicas that were written.
            for name, indexes in accepted.items():
                topic = self._writer.image.topics[name]
                results |= {(topic.topic_id, index): topic.partitions[index] for index in indexes}
            await self._complete_reassignments(accepted)
            return results

    async def _commit(self, image: ClusterImage) -> None:
        """Write the differences between `image` and the current image."""
        before = self._writer.image
        if image is before:
            return
        image = with_trimmed_eligible(before, image)
        groups: list[list[Step]] = []
        for name, partitions in diff_partitions(before, image).items():
            topic = image.topics[name]
            known = before.topics[name].partitions
            if any(replica_assignment(each) != replica_assignment(known[each.index]) for each in partitions):
                data = znodes.format_topic(topic.topic_id, topic.partitions)
                groups.append([SetData(znodes.topic_path(name), data)])
            groups += [[state_write(name, each, image.controller_epoch)] for each in partitions]
            # A damaged leader may now be able to hand over, for example because the ISR has grown.
            self._defer(
                [
                    (name, each.index)
                    for each in partitions
                    if each.leader in image.damaged_replicas(name, each.index)
                ]
            )
        await self._writer.commit(groups, image)


def _without_changes(
    before: ClusterImage, after: ClusterImage, keys: Iterable[TopicPartition]
) -> ClusterImage:
    """Return `after` with these partitions as they were in `before`."""
    unchanged: dict[str, dict[int, PartitionImage]] = {}
    for name, index in keys:
        unchanged.setdefault(name, {})[index] = before.topics[name].partitions[index]
    return _with_partitions(after, unchanged)


def _with_partitions(
    image: ClusterImage, partitions: Mapping[str, Mapping[int, PartitionImage]]
) -> ClusterImage:
    """Return the image with these partitions replaced, by topic and index."""
    return map_partitions(image, lambda topic, each: partitions[topic.name].get(each.index, each), partitions)
