"""Generate valid random requests for every API and version that both brokers advertise, reproducibly from a seed.

A round first creates a few topics, records and offsets, and then sends random requests about them. Field values are names
that exist, IDs from earlier responses, values close to those, and invalid ones. Each round has its own names, so a
difference in state does not affect the next round.

values.py provides a field's values by its name, and request_identities.py the fields that must be consistent with each
other. No request stops a broker, changes its configuration permanently, or waits for long.
"""

from __future__ import annotations

import random
from collections.abc import Iterator
from typing import Any

from tests.programs.differential.compare import element_name
from tests.programs.differential.fields import Request, api_messages
from tests.programs.differential.replay import USERS, Outcome
from tests.programs.differential.request_identities import CONSUMERS, MULTI_PARTITION, SINGLE_PARTITION
from tests.programs.differential.translation import collect_ids
from tests.programs.differential.values import (
    COMPACTED,
    VALUES,
    ValuePool,
    batch,
    default_value,
    topic_or_none,
)
from wire.schema import Array, Field, Group, Records

# Inter-broker and quorum APIs, and those whose effect would outlast the round.
EXCLUDED_APIS = {
    4,
    5,
    6,
    7,
    52,
    53,
    54,
    55,
    56,
    57,
    58,
    59,
    62,
    63,
    64,
    67,
    70,
    73,
    80,
    81,
    82,
    83,
    84,
    85,
    86,
    87,
}
# The relative frequency of an API, 1 by default. Stateful APIs are sent more often.
WEIGHTS = {
    0: 5,
    1: 6,
    2: 3,
    8: 3,
    9: 3,
    11: 5,
    12: 3,
    13: 2,
    14: 4,
    19: 2,
    23: 2,
    32: 2,
    44: 2,
    22: 2,
    24: 3,
    25: 2,
    26: 4,
    28: 3,
    50: 2,
    51: 2,
    68: 3,
    **dict.fromkeys((17, 36, 93), 0.2),  # rejected immediately without SASL or a plugin
}
TOKEN_APIS = {38, 39, 40, 41}  # delegation token APIs, which need an authenticated user
# The APIs that define what happens to a duplicated list element.
ALLOWS_DUPLICATES = frozenset(
    (
        "CreateTopics",
        "DeleteTopics",
        "CreatePartitions",
        "AlterConfigs",
        "IncrementalAlterConfigs",
        "DescribeGroups",
    )
)
BY_ID = {3: 12, 20: 6}  # the first version that accepts a topic ID instead of a name
MOSTLY_EMPTY = {  # Clients rarely set these, and let the broker choose.
    "CreateTopics.assignments",
    "CreatePartitions.assignments",
    "DescribeTopicPartitions.cursor",
}
NEVER_EMPTY = {"AlterShareGroupOffsets.partitions"}  # all-differences.md: share-offsets-unknown-partition


class RequestGenerator:
    """The requests of one round. Pass the left broker's outcome of each to `observe` before taking the next."""

    def __init__(
        self,
        seed: int,
        number: int,
        common_versions: dict[int, tuple[int, int]],
        allows_duplicates: frozenset[str] = ALLOWS_DUPLICATES,
    ) -> None:
        self.allows_duplicates = allows_duplicates
        self.random = random.Random(f"{seed}/{number}")
        self.common_versions = {
            key: pair for key, pair in common_versions.items() if key not in EXCLUDED_APIS
        }
        self.pool = ValuePool(self.random)
        self.identities = self.pool.identities
        self._correlation_id = 0

    def observe(self, request: Request, outcome: Outcome) -> None:
        """Keep a response's IDs for later requests, except those of internal topics, which must not be deleted."""
        self.identities.observe(request, outcome)
        if isinstance(outcome, dict) and (topics := outcome.get("topics")):
            outcome = outcome | {"topics": [row for row in topics if not row.get("is_internal")]}
        collect_ids(outcome, self.pool.ids)

    def requests(self, count: int) -> Iterator[Request]:
        """Yield the setup requests, and then `count` random ones."""
        yield from self._setup()
        weights = [WEIGHTS.get(key, 1) for key in self.common_versions]
        for key in self.random.choices(list(self.common_versions), weights, k=count):
            yield self._random(key)

    def _request(self, key: int, version: int, body: dict[str, Any]) -> Request:
        low, high = self.common_versions[key]
        self._correlation_id += 1
        return Request(key, min(max(version, low), high), self._correlation_id, "generated", body)

    def _setup(self) -> Iterator[Request]:
        """Yield requests that create three topics, records, producer IDs, committed offsets and group members."""
        plain = {"replication_factor": 1, "assignments": []}
        compact = [{"name": "cleanup.policy", "value": "compact"}]
        topics = [
            {"name": SINGLE_PARTITION, "num_partitions": 1, "configs": [], **plain},
            {"name": MULTI_PARTITION, "num_partitions": 3, "configs": [], **plain},
            {"name": COMPACTED, "num_partitions": 1, "configs": compact, **plain},
        ]
        yield self._request(35, 1, {"topics": []})
        # Otherwise each broker would choose the log directory of the new topics.
        if len(dirs := self.pool.ids.get("log dir", [])) > 1:
            placed = [{"name": topic["name"], "partitions": [0, 1, 2]} for topic in topics]
            yield self._request(34, 1, {"dirs": [{"path": dirs[0], "topics": placed}]})
        yield self._request(19, 5, {"topics": topics, "timeout_ms": 10000, "validate_only": False})
        named = [{"name": topic["name"], "topic_id": bytes(16)} for topic in topics]
        yield self._request(3, 12, {"topics": named, "allow_auto_topic_creation": False})
        yield self._request(22, 2, {"transactional_id": None, "transaction_timeout_ms": 1000})
        for topic, partition in ((SINGLE_PARTITION, 0), (MULTI_PARTITION, 0), (MULTI_PARTITION, 1)):
            rows = [{"index": partition, "records": batch(5)}]
            data = [{"name": topic, "partition_data": rows}]
            for _ in range(2):
                yield self._request(0, 9, {"acks": -1, "timeout_ms": 5000, "topic_data": data})
        rows = [{"partition_index": 0, "committed_offset": 3, "committed_metadata": "m"}]
        commit = {"group_id": self.pool.groups[0], "topics": [{"name": SINGLE_PARTITION, "partitions": rows}]}
        yield self._request(8, 7, commit)
        protocols = [{"name": "range", "metadata": b"r"}, {"name": "sticky", "metadata": b"s"}]
        join = {"group_id": self.pool.groups[1], "protocol_type": "consumer", "protocols": protocols}
        yield self._request(11, 3, {**join, "session_timeout_ms": 30000, "rebalance_timeout_ms": 1500})
        member = {"member_id": self.pool.known("member id", ""), "assignment": b"a"}
        sync = {"group_id": self.pool.groups[1], "generation_id": 1, "member_id": member["member_id"]}
        yield self._request(14, 2, {**sync, "assignments": [member]})
        yield self._request(22, 5, self.identities.init_producer_fields())
        # Kafka 4 supports consumer groups. Make it compute their assignments without a delay.
        if 88 in self.common_versions:
            settings = [{"name": "consumer.assignment.interval.ms", "config_operation": 0, "value": "0"}]
            resource = {"resource_type": 32, "resource_name": CONSUMERS, "configs": settings}
            yield self._request(44, 1, {"resources": [resource], "validate_only": False})
            yield self._request(
                68, 1, {**self.identities.heartbeat_fields(), "subscribed_topic_names": [MULTI_PARTITION]}
            )

    def connection(self, request: Request) -> int:
        """Return the number of the connection on which to send the request."""
        return self.random.choice(list(USERS)) if request.key in TOKEN_APIS else 0

    def _random(self, key: int) -> Request:
        low, high = self.common_versions[key]
        # A third of the requests use the newest version, which has the most fields.
        version = high if self.random.random() < 0.33 else self.random.randint(low, high)
        message = api_messages()[key][0]
        self.pool.api, self.pool.version = message.name.removesuffix("Request"), version
        self.pool.by_id = version >= BY_ID.get(key, version) and self.random.random() < 0.3
        self.pool.identity_fields = self.identities.fields(self.pool.api)
        return self._request(key, version, self._struct(message, version))

    def _struct(self, group: Group, version: int) -> dict[str, Any]:
        return {
            field.name: self._field(field, version, group.name)
            for field in group.fields
            if version in field.versions and (field.tag is None or self.random.random() < 0.1)
        }

    def _field(self, field: Field, version: int, struct: str) -> Any:
        if field.name in self.pool.identity_fields:
            self.pool.drawn[field.name] = self.pool.identity_fields[field.name]
            return self.pool.identity_fields[field.name]
        qualified_name = f"{self.pool.api}.{field.name}"
        is_mostly_empty = qualified_name in MOSTLY_EMPTY and self.random.random() < 0.8
        if self._may_be_null(field, version) and (is_mostly_empty or self.random.random() < 0.1):
            return None
        if isinstance(field.type, Group):
            return self._struct(field.type, version)
        if not isinstance(field.type, Array):
            value = self._value(field.name, field.type, struct)
            return field.type.default if value is None and version not in field.nullable else value
        weights = (0 if qualified_name in NEVER_EMPTY else 1, 10, 4, 2)
        count = 0 if is_mostly_empty else self.random.choices((0, 1, 2, 3), weights)[0]
        element = field.type.element
        items = [
            self._struct(element, version)
            if isinstance(element, Group)
            else self._value(field.name, element, struct)
            for _ in range(count)
        ]
        if self.pool.api in self.allows_duplicates:
            return [*items, items[0]] if items and self.random.random() < 0.05 else items
        return list({element_name(item) if isinstance(item, dict) else item: item for item in items}.values())

    def _may_be_null(self, field: Field, version: int) -> bool:
        """Return whether the field may be null at random. A topic name that an ID can replace may not."""
        by_id = VALUES.get(f"{self.pool.api}.{field.name}") is topic_or_none
        return version in field.nullable and field.type is not Records and not by_id

    def _value(self, name: str, type_: Any, struct: str) -> Any:
        make = VALUES.get(f"{struct}.{name}") or VALUES.get(f"{self.pool.api}.{name}") or VALUES.get(name)
        value = make(self.pool) if make else default_value(self.pool, type_)
        self.pool.drawn[name] = value
        return value
