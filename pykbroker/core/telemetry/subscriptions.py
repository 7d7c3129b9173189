"""Merges the subscriptions that match a client into its requested metrics and push interval (KIP-714).

Each subscription is a "client-metrics" config resource (config/client_metrics.py).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple, cast
from zlib import crc32

from pykbroker.base.program_log import get_logger
from pykbroker.base.text import java_patterns
from pykbroker.base.text.bounded_match import BoundedPattern, MatchLimitError
from pykbroker.config.client_metrics import CLIENT_METRICS, parse_match

logger = get_logger(__name__)

ENTITY_PREFIX = "client-metrics/"
ALL = "*"
DEFAULT_INTERVAL_MS = 300_000
MAX_ATTRIBUTE_LENGTH = 1000  # A longer client attribute matches no pattern.


class Subscription(NamedTuple):
    """One subscription. A client must match all of `patterns`, which are keyed by attribute name."""

    metrics: tuple[str, ...]
    interval_ms: int
    patterns: Mapping[str, BoundedPattern]


class ClientSubscription(NamedTuple):
    """The merged subscription of one client.

    `metrics` has name prefixes, or "*" for all. If it is empty, the client only asks again after the interval.
    """

    metrics: tuple[str, ...] = ()
    interval_ms: int = DEFAULT_INTERVAL_MS

    def id_for(self, instance_id: bytes) -> int:
        """Return the subscription ID. Every broker computes the same one, so a client may push to any of them."""
        number = crc32(f"{self.interval_ms} {' '.join(self.metrics)}".encode()) ^ crc32(instance_id)
        return number - (1 << 32) if number >> 31 else number


def parse_subscriptions(configs: Mapping[str, Mapping[str, str]]) -> list[Subscription]:
    """Parse the subscriptions in the entity configs. Skip any with an unsupported pattern that an older version stored."""
    subscriptions = []
    for entity, settings in configs.items():
        if entity.startswith(ENTITY_PREFIX):
            try:
                subscriptions.append(parse_subscription(settings))
            except ValueError as error:
                logger.warning("Ignoring the unsupported client metrics subscription %s: %s", entity, error)
    return subscriptions


def parse_subscription(settings: Mapping[str, str]) -> Subscription:

    def value(name: str) -> object:
        setting = CLIENT_METRICS[name]
        return setting.parse(settings.get(name, setting.default or ""))

    metrics = tuple(cast("Iterable[str]", value("metrics")))
    patterns = {
        attribute: BoundedPattern(java_patterns.parse(each))
        for attribute, each in parse_match(settings.get("match", ""))
    }
    return Subscription(metrics, cast("int", value("interval.ms")), patterns)


def subscription_for(client: Mapping[str, str], subscriptions: Iterable[Subscription]) -> ClientSubscription:
    """Merge the subscriptions that match the client's attributes. Call it in a worker thread."""
    metrics: set[str] = set()
    interval_ms = DEFAULT_INTERVAL_MS
    for subscription in subscriptions:
        if matches(client, subscription.patterns):
            metrics.update(subscription.metrics)
            interval_ms = min(interval_ms, subscription.interval_ms)
    return ClientSubscription((ALL,) if ALL in metrics else tuple(sorted(metrics)), interval_ms)


def matches(client: Mapping[str, str], patterns: Mapping[str, BoundedPattern]) -> bool:
    for attribute, pattern in patterns.items():
        text = client.get(attribute)
        try:
            if text is None or len(text) > MAX_ATTRIBUTE_LENGTH or not pattern.matches(text):
                return False
        except MatchLimitError:
            return False
    return True
