"""Connects the races to the components of one broker."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

import trio

from pykbroker.base.program_log import get_logger
from pykbroker.config.authorizer import authorizer_settings
from pykbroker.config.dynamic import apply_dynamic
from pykbroker.core.cluster.image import DEFAULT_ENTITY, ClusterImage
from pykbroker.core.cluster.znodes import sanitize
from pykbroker.races import images
from pykbroker.races.acls import LateAcls, LateEvaluator
from pykbroker.races.catalog import CLIENT_RACES, Race
from pykbroker.races.pending import Change, PendingChanges
from pykbroker.server.race_hooks import RaceHooks

if TYPE_CHECKING:
    from pykbroker.api.services import Services
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.config.topic_settings import TopicSettings
    from pykbroker.core.transactions.commands import SendMarkers

logger = get_logger(__name__)

MAX_MATCHED_GROUPS = 10_000


class RaceInjector(RaceHooks):
    """Delays the completion of a broker's changes. Construct it before the components, and `attach` it afterwards.

    Attributes:
        described_image: The metadata that requests describe.
        described_config: The settings that requests describe, or None if they are the current ones.
        described_acls: The ACLs that requests describe, or None without an authorizer.
        group_producers: The groups and producer IDs of transactional offset commits.
        unannounced_topics: The new internal topics whose coordinator no client has found yet.
        unpositioned: The hash of each (client ID, topic, partition) for which OffsetFetch has found no offset.
        peers: Returns the injectors of the cluster's other brokers in this process. Without them, a read of a
            transaction that another broker coordinates still sees the old state, but is not recorded.
    """

    def __init__(self, broker: Services) -> None:
        super().__init__(broker.metadata)
        self._broker = broker
        config = self._static_config = broker.config
        self._delay_ms = config.integer("pykbroker.races.delay.ms")
        enabled = set(Race) if config.release is None else config.release.races | CLIENT_RACES
        self.pending = PendingChanges(enabled, self._delay_ms, broker.clock)
        self.described_image = self._quota_image = ClusterImage()
        self.described_config: BrokerConfig | None = None
        self.described_acls: LateAcls | None = None
        self.group_producers: dict[tuple[str, int], None] = {}
        self.unannounced_topics: set[str] = set()
        self.unpositioned: dict[int, bool] = {}
        self.peers: Callable[[], Iterable[RaceInjector]] = tuple
        self._late_topics: set[str] = set()
        self._matches: dict[str, object] = {}

    def attach(self, apply_quotas: Callable[[ClusterImage, ClusterImage], None]) -> None:
        super().attach(apply_quotas)
        broker = self._broker
        broker.metadata.subscribe(self._image_changed)
        self.pending.subscribers.append(self._changes_completed)
        broker.replicas.settings.adjust = self._applied_settings
        settings = authorizer_settings(self._static_config)
        if (authorizer := broker.authorizer) is not None and settings is not None:
            self.described_acls = LateAcls(Race.DESCRIBED_ACL, authorizer.acls, self.pending)
            applied = LateAcls(Race.APPLIED_ACL, authorizer.acls, self.pending)
            authorizer.evaluator = LateEvaluator(
                applied.acls, authorizer.acls, settings.super_users, settings.is_open, self.pending
            )
            authorizer.subscribers += self.described_acls.begin_changes, applied.begin_changes

    def start(self, nursery: trio.Nursery) -> None:
        """Begin to delay changes. Those of the startup are complete, except that the coordinators are loading."""
        logger.info("Kafka's races are on: changes complete %d ms after their response", self._delay_ms)
        nursery.start_soon(self.pending.run)
        self.resume()

    def pause(self) -> None:
        """Complete all changes, and let the next ones complete at once."""
        self.pending.is_paused = True
        self.pending.complete()
        self._matches.clear()
        self.unpositioned.clear()

    def resume(self) -> None:
        """Delay changes again, as after a startup."""
        self.pending.is_paused = False
        self.begin_loading(images.COORDINATOR_TOPICS)

    def begin_loading(self, topics: Iterable[str]) -> None:
        """Let the coordinators of these internal topics load again."""
        images.begin_loading(
            self.pending, self._broker.id, ClusterImage(), self._broker.metadata.image, topics
        )

    def complete_topic(self, topic: str) -> None:
        """Complete the changes of a topic now."""
        self.pending.complete(lambda each: each.key == topic and each.race in images.RACES_BY_TOPIC_NAME)

    # --- metadata

    def _image_changed(self, old: ClusterImage, new: ClusterImage) -> None:
        images.begin_changes(self.pending, self._broker.id, old, new)
        self._update_described()

    def _changes_completed(self) -> None:
        self._update_described()
        self._apply_completed_quotas()
        for topic in [*self._late_topics]:
            self._late_topics.remove(topic)
            self._broker.replicas.settings.refresh(topic)
        self._broker.metadata.wake_waiters()

    def _update_described(self) -> None:
        broker = self._broker
        changes = self.pending.of(*images.TOPIC_RACES, *images.DESCRIBED_ENTITY_RACES)
        image = self.described_image = images.without_changes(broker.metadata.image, changes)
        self.described_config = None
        if self.pending.of(Race.DESCRIBED_BROKER_CONFIG):
            layers = (image.config(f"brokers/{name}") for name in (broker.id, DEFAULT_ENTITY))
            self.described_config, _ = apply_dynamic(self._static_config, *layers)

    def update_quotas(self, old: ClusterImage, new: ClusterImage) -> None:
        self._apply_completed_quotas()

    def _apply_completed_quotas(self) -> None:
        before = self._quota_image
        self._quota_image = images.without_changes(
            self._broker.metadata.image, self.pending.of(Race.APPLIED_QUOTA)
        )
        super().update_quotas(before, self._quota_image)

    def _applied_settings(self, topic: str, settings: TopicSettings) -> TopicSettings:
        for change in self.pending.of(Race.APPLIED_CONFIG):
            if change.key == topic:
                self._late_topics.add(topic)
                old = self._broker.replicas.settings.resolve(change.old)
                fields = (name.replace(".", "_") for name in images.PRODUCE_SETTINGS)
                return replace(settings, **{field: getattr(old, field) for field in fields})
        return settings

    def applied_user(self, name: str) -> Mapping[str, str]:
        entity = f"users/{sanitize(name)}"
        changes = [each for each in self.pending.of(Race.APPLIED_USER) if each.key == entity]
        if changes:
            self.pending.record_hit(changes[-1], "SaslAuthenticate", f"user {name}")
        return images.without_changes(self._broker.metadata.image, changes).config(entity)

    # --- coordinators

    def delay_markers(self, effect: SendMarkers) -> trio.Event | None:
        change = self.pending.begin(Race.TRANSACTION_MARKERS, effect.transactional_id, effect)
        return None if change is None else change.completed

    def ending_transactions(self) -> list[Change]:
        """Return the transactions that wait for their markers, on this broker and its `peers`."""
        return [
            each for races in (self, *self.peers()) for each in races.pending.of(Race.TRANSACTION_MARKERS)
        ]

    async def delay_matches(self, group: str, matches: Mapping[str, frozenset[str]]) -> None:
        """Delay the topics that match a group's patterns, unless a periodic refresh has found the same ones."""
        if self._matches.get(group) != matches:
            if len(self._matches) >= MAX_MATCHED_GROUPS:
                self._matches.clear()
            self._matches[group] = matches
            if (change := self.pending.begin(Race.PATTERN_SUBSCRIPTION, group)) is not None:
                self.pending.record_hit(change, "ConsumerGroupHeartbeat", f"group {group}")
                await change.completed.wait()
