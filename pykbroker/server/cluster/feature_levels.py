"""The cluster's finalized feature levels. Kafka counterpart: FinalizedFeatures."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from pykbroker.core.cluster import features

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.core.cluster.image import BrokerImage
    from pykbroker.server.cluster.metadata_cache import MetadataCache


class FeatureLevels:
    def __init__(self, config: Callable[[], BrokerConfig], metadata: MetadataCache) -> None:
        self._config = config
        self._metadata = metadata
        # Every heartbeat needs a level, so each is cached with the config and brokers that it was computed from.
        self._cache: dict[str, tuple[BrokerConfig, Mapping[int, BrokerImage], int]] = {}

    def level(self, feature: str) -> int:
        config = self._config()
        brokers = self._metadata.image.brokers
        cached = self._cache.get(feature)
        if cached is None or cached[0] is not config or cached[1] is not brokers:
            configured = config.integer(features.SETTINGS[feature])
            level = features.finalized_level(feature, configured, brokers.values())
            cached = self._cache[feature] = config, brokers, level
        return cached[2]
