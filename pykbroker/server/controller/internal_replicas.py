"""Internal topics with fewer replicas than they would get now: the controller adds replicas once, or logs a warning.

Kafka refuses to create an internal topic until there are enough brokers. pykbroker creates it at once, so that a single
broker works, and sets `awaits_brokers` in its znode. Only such a topic grows, when three brokers run.

Only the creation writes that mark, so any later write of the assignment removes it: the growth itself, an operator's
reassignment, or a metadata recovery, also under an earlier version or Apache Kafka. The controller therefore never
overrides an operator. The mark is not in the metadata image.

The topics for transactions and share groups get `min.insync.replicas=1` with fewer than three replicas, so that they work
while a broker is down. The controller raises it to Kafka's 2 when such a topic has grown to three replicas, even if an
operator added them. It waits until the new replicas are in sync, because all writes would fail while they copy the log.
Every broker remembers which topics it has seen with fewer replicas (`awaiting_min_isr`), so the next controller can
finish this. A topic that has always had three replicas keeps its value, and so does one whose value an
operator lowers afterwards.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

import trio

from pykbroker.base.program_log import get_logger
from pykbroker.config.broker import BrokerConfig
from pykbroker.core.cluster.image import TopicImage
from pykbroker.core.cluster.znodes import MalformedZnode
from pykbroker.core.controller.eligible_leaders import MIN_ISR
from pykbroker.core.controller.internal_topics import (
    KAFKA_DEFAULT_MIN_ISR,
    KAFKA_DEFAULT_REPLICAS,
    MIN_ISR_SETTINGS,
    REPLICATION_SETTINGS,
    has_default_replicas,
    plan_more_replicas,
    replication_factor,
)
from pykbroker.errors import ApiError
from pykbroker.server.cluster.cluster_writer import ClusterWriter
from pykbroker.server.cluster.image_loading import stored_assignment
from pykbroker.server.cluster.metadata_cache import MetadataCache
from pykbroker.server.controller.config_admin import ConfigAdmin
from pykbroker.server.controller.partition_state_machine import PartitionStateMachine

logger = get_logger(__name__)

RETRY_S = 5.0


class InternalReplicas:
    """Watches the replication factors of the internal topics during one controller term."""

    def __init__(
        self,
        metadata: MetadataCache,
        writer: ClusterWriter,
        state_machine: PartitionStateMachine,
        config: Callable[[], BrokerConfig],
        configs: ConfigAdmin,
        awaiting_min_isr: Callable[[], Collection[bytes]],
    ) -> None:
        self._metadata = metadata
        self._writer = writer
        self._state_machine = state_machine
        self._config = config
        self._configs = configs
        self._awaiting_min_isr = awaiting_min_isr
        self._unmarked: set[bytes] = set()  # The IDs of the topics that are known to lack the mark.
        # The topics, each with the recommended replication factor.
        self._warned: set[tuple[str, int]] = set()

    async def run(self) -> None:
        """Check the topics after each change of the metadata, until cancelled."""
        checked: tuple[int, list[str]] = (0, [])
        while True:
            image = self._metadata.image
            try:
                for name in REPLICATION_SETTINGS:
                    await self._grow_if_marked(name)
                for name in MIN_ISR_SETTINGS:
                    await self._raise_min_isr_if_grown(name)
            except ApiError as error:
                logger.warning("Cannot raise the replication of %s; retrying: %s", name, error)
                await trio.sleep(RETRY_S)
                continue
            if self._metadata.image is not image:
                continue
            # An operator who has just removed replicas needs no warning.
            existing = [name for name in REPLICATION_SETTINGS if name in image.topics]
            if (len(image.brokers), existing) != checked:
                checked = len(image.brokers), existing
                for name in existing:
                    self._warn_if_short(image.topics[name])
            await self._metadata.wait_change()

    def _may_grow(self, topic: TopicImage) -> bool:
        is_configured = self._config().is_set(REPLICATION_SETTINGS[topic.name])
        return not is_configured and topic.topic_id not in self._unmarked

    async def _grow_if_marked(self, name: str) -> None:
        """Start the reassignment to three replicas if it is due, or raise ApiError."""
        topic = self._metadata.image.topics.get(name)
        if topic is None or not self._may_grow(topic) or not plan_more_replicas(topic, self._metadata.image):
            return
        # The lock keeps an operator's reassignment from coming between the check and the write.
        async with self._writer.change() as image:
            if image.topics.get(name) is not topic:
                return  # The caller tries again with the new image.
            if not await self._is_marked(topic):
                self._unmarked.add(topic.topic_id)
                return
            targets = plan_more_replicas(topic, image)
            outcome = await self._state_machine.reassign_locked(targets)
        for error in outcome.values():
            if error is not None:
                raise error
        if targets:
            logger.info(
                "Raising the replication factor of %s to %d, because it was created with fewer brokers",
                name,
                KAFKA_DEFAULT_REPLICAS,
            )

    async def _raise_min_isr_if_grown(self, name: str) -> None:
        """Give the topic Kafka's default `min.insync.replicas` if that is due, or raise ApiError."""
        if not self._is_min_isr_due(name):
            return

        def raise_min_isr(stored: Mapping[str, str]) -> Mapping[str, str]:
            # The topic can change during the wait for the lock.
            if stored.get(MIN_ISR) != "1" or not self._is_min_isr_due(name):
                return stored
            return {**stored, MIN_ISR: str(KAFKA_DEFAULT_MIN_ISR)}

        await self._configs.change(f"topics/{name}", raise_min_isr)

    def _is_min_isr_due(self, name: str) -> bool:
        topic = self._metadata.image.topics.get(name)
        return (
            topic is not None
            and topic.topic_id in self._awaiting_min_isr()
            and not self._config().is_set(MIN_ISR_SETTINGS[name])
            and has_default_replicas(topic)
            and all(len(each.isr) >= KAFKA_DEFAULT_MIN_ISR for each in topic.partitions)
        )

    async def _is_marked(self, topic: TopicImage) -> bool:
        try:
            stored = await stored_assignment(self._writer.store, topic.name)
        except MalformedZnode:
            return False
        return stored is not None and stored.awaits_brokers and stored.topic_id == topic.topic_id

    def _warn_if_short(self, topic: TopicImage) -> None:
        image = self._metadata.image
        actual = min((len(each.replicas) for each in topic.partitions), default=0)
        wanted = replication_factor(topic.name, self._config(), image)
        if not 0 < actual < wanted <= len(image.brokers) or (topic.name, wanted) in self._warned:
            return
        self._warned.add((topic.name, wanted))
        # A reassignment would end the automatic growth.
        may_get_third = wanted < KAFKA_DEFAULT_REPLICAS and self._may_grow(topic)
        logger.warning(
            "%s has replication factor %d, but the cluster has %d brokers (%s applies only when the topic is"
            " created). To add replicas, run `pykbroker reassign move %s --replicas %d --execute`%s",
            topic.name,
            actual,
            len(image.brokers),
            REPLICATION_SETTINGS[topic.name],
            topic.name,
            wanted,
            ". If a third broker is about to start, wait for it first" if may_get_third else "",
        )
