"""The configs of entities other than topics: brokers, groups, users, client IDs and IP addresses.

There can be one for every user in a company, and they change one at a time. So the map is split into buckets. A change
copies one bucket and shares the rest, and comparing two images skips the shared buckets.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain
from types import MappingProxyType
from zlib import crc32

BUCKET_COUNT = 256

Config = Mapping[str, str]
NOTHING: Config = MappingProxyType({})


class EntityConfigs(Mapping[str, Config]):
    """An immutable map of configs by path below /config, such as "brokers/0" or "users/alice"."""

    __slots__ = ("_buckets", "_count")

    def __init__(self, buckets: Sequence[Mapping[str, Config]] = ({},) * BUCKET_COUNT) -> None:
        self._buckets = buckets
        self._count = sum(map(len, buckets))

    @classmethod
    def of(cls, configs: Iterable[tuple[str, Config]]) -> EntityConfigs:
        buckets: list[dict[str, Config]] = [{} for _ in range(BUCKET_COUNT)]
        for entity, config in configs:
            buckets[bucket_of(entity)][entity] = config
        return cls(buckets)

    def with_config(self, entity: str, config: Config) -> EntityConfigs:
        """Return a copy in which this is the entity's entire config. An empty config removes the entity."""
        buckets = [*self._buckets]
        index = bucket_of(entity)
        bucket = buckets[index] = {**buckets[index], entity: config}
        if not config:
            del bucket[entity]
        return EntityConfigs(buckets)

    def changed_since(self, before: EntityConfigs) -> dict[str, Config]:
        """Return the current config of each entity that differs from `before`. A removed entity has an empty one."""
        return {
            entity: new.get(entity, NOTHING)
            for old, new in zip(before._buckets, self._buckets, strict=True)
            if old is not new
            for entity in {**old, **new}
            if old.get(entity) != new.get(entity)
        }

    def __eq__(self, other: object) -> bool:
        # This must be fast, because the controller compares images for each broker that it updates.
        if isinstance(other, EntityConfigs):
            return not self.changed_since(other)
        return super().__eq__(other)

    def __getitem__(self, entity: str) -> Config:
        return self._buckets[bucket_of(entity)][entity]

    def __iter__(self) -> Iterator[str]:
        """Iterate in sorted order, for display."""
        return iter(sorted(chain.from_iterable(self._buckets)))

    def __len__(self) -> int:
        return self._count


def bucket_of(entity: str) -> int:
    """Return the entity's bucket. Unlike `hash`, this is the same in every run, which keeps tests reproducible."""
    return crc32(entity.encode()) % BUCKET_COUNT
