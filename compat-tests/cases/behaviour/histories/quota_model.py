"""A model of the quotas of a few users and client IDs. No client of the suite has these names."""

from __future__ import annotations

from random import Random
from typing import Any, NamedTuple

from pykbroker_conformance.frame import Kafka, make
from pykbroker_conformance.frame.histories import Model, Step, expect
from pykbroker_conformance.frame.quotas import CLIENT_ID, USER
from wire.messages.alter_client_quotas import AlterClientQuotasRequest
from wire.messages.describe_client_quotas import DescribeClientQuotasRequest

ABSENT = "-"
DEFAULT = "default"
ANY = "any"
MATCH_TYPES = {DEFAULT: 1, ANY: 2}  # A name has the type 0.
KEYS = "producer_byte_rate", "consumer_byte_rate", "request_percentage"
INVALID_KEY = "connection_creation_rate"  # Only an IP address can have it.
NAMES = "a", "a b/%41"  # ZooKeeper mode stores names in URL encoding.


class Entity(NamedTuple):
    """A user and a client ID, either of which can be ABSENT or DEFAULT, or ANY in a filter."""

    user: str
    client: str

    def __repr__(self) -> str:
        return f"<user {self.user}, client ID {self.client}>"

    def selects(self, entity: Entity, strict: bool) -> bool:
        for wanted, name in zip(self, entity, strict=True):
            if wanted == ABSENT:
                is_match = name == ABSENT or not strict
            else:
                is_match = name != ABSENT if wanted == ANY else name == wanted
            if not is_match:
                return False
        return True


PARTS = *NAMES, ABSENT, DEFAULT
ENTITIES = [Entity(user, client) for user in PARTS for client in PARTS if user in NAMES or client in NAMES]
"""Each has a name of the model, so that its quotas apply to no other client."""


class Quotas(Model):
    def __init__(self, kafka: Kafka) -> None:
        super().__init__(kafka)
        self.prefix = f"{kafka.name('quota')}-"
        self.stored: dict[Entity, dict[str, float]] = {}

    @classmethod
    def random_step(cls, rng: Random) -> Step:
        if rng.random() < 0.35:
            wanted = Entity(rng.choice((*PARTS, ANY, ABSENT)), rng.choice((*PARTS, ANY, ABSENT)))
            is_empty = wanted == (ABSENT, ABSENT)
            return Step("describe", {"wanted": wanted, "strict": rng.random() < 0.5 and not is_empty})
        entries = []
        for entity in sorted(
            {rng.choice(ENTITIES[rng.randint(0, 1) :: 3]) for _ in range(rng.randint(1, 3))}
        ):
            keys = rng.sample(KEYS, rng.randint(1, 3)) + [INVALID_KEY] * (rng.random() < 0.12)
            values = {key: rng.choice((None, 1e6, 2e6)) if key in KEYS else 5.0 for key in keys}
            entries.append((entity, values))
        if rng.random() < 0.3:
            entries[0] = rng.choice([each for each in ENTITIES if each not in dict(entries)]), entries[0][1]
        return Step("alter", {"entries": entries, "validate_only": rng.random() < 0.15})

    def alter(self, entries: list[tuple[Entity, dict[str, float | None]]], validate_only: bool) -> None:
        """Set quotas, and remove those that are None."""
        expected = {entity: "rejected" if INVALID_KEY in values else "accepted" for entity, values in entries}
        for entity, values in entries:
            if expected[entity] == "accepted" and not validate_only:
                merged = self.stored.pop(entity, {}) | values
                if kept := {key: value for key, value in merged.items() if value is not None}:
                    self.stored[entity] = kept
        rows = self._send(entries, validate_only)
        found = {self._entity_of(row): "rejected" if row.error_code else "accepted" for row in rows}
        expect("AlterClientQuotas", "the entry", found, expected)

    def _send(self, entries: list[tuple[Entity, dict[str, float | None]]], validate_only: bool) -> list[Any]:
        rows = []
        for entity, values in entries:
            names = [
                {"entity_type": kind, "entity_name": self._name(part)} for kind, part in parts_of(entity)
            ]
            ops = [
                {"key": key, "value": value or 0.0, "remove": value is None} for key, value in values.items()
            ]
            rows.append({"entity": names, "ops": ops})
        request = make(AlterClientQuotasRequest, {"entries": rows, "validate_only": validate_only})
        return list(self.kafka.request(request).entries)

    def describe(self, wanted: Entity, strict: bool) -> None:
        components = [
            {"entity_type": kind, "match_type": MATCH_TYPES.get(part, 0), "match": self._name(part)}
            for kind, part in parts_of(wanted)
        ]
        request = make(DescribeClientQuotasRequest, {"components": components, "strict": strict})
        response = self.kafka.request(request)
        expect("DescribeClientQuotas", "the error", response.error_code, 0)
        found = {
            self._entity_of(row): {quota.key: quota.value for quota in row.values}
            for row in response.entries
            if any(self.prefix in (part.entity_name or "") for part in row.entity)
        }
        expected = {
            entity: quotas for entity, quotas in self.stored.items() if wanted.selects(entity, strict)
        }
        expect("DescribeClientQuotas", "the entry", found, expected)

    def _name(self, part: str) -> str | None:
        return self.prefix + part if part in NAMES else None

    def _entity_of(self, row: Any) -> Entity:
        names = {part.entity_type: part.entity_name or DEFAULT for part in row.entity}
        return Entity(*(names.get(kind, ABSENT).removeprefix(self.prefix) for kind in (USER, CLIENT_ID)))

    def check_state(self) -> None:
        self.describe(Entity(ABSENT, ABSENT), strict=False)

    def close(self) -> None:
        self._send([(entity, dict.fromkeys(KEYS)) for entity in self.stored], validate_only=False)


def parts_of(entity: Entity) -> list[tuple[str, str]]:
    return [(kind, part) for kind, part in zip((USER, CLIENT_ID), entity, strict=True) if part != ABSENT]
