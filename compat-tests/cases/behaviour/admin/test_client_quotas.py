"""DescribeClientQuotas and AlterClientQuotas. Each case uses unique entity names or validate_only."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker_conformance.frame import ClusterChanges, Kafka, case, eventually, make
from wire.errors import ErrorCode
from wire.messages.alter_client_quotas import AlterClientQuotasRequest
from wire.messages.describe_client_quotas import DescribeClientQuotasRequest

FEATURE = "client quotas"
WHY = "KIP-546; ClientQuotaControlManager"
EXACT, DEFAULT, ANY = range(3)
PRODUCER, CONSUMER, CONNECTIONS = "producer_byte_rate", "consumer_byte_rate", "connection_creation_rate"
ALSO = (AlterClientQuotasRequest, DescribeClientQuotasRequest)
Entity = list[tuple[str, str | None]]
Component = tuple[str, int, str | None]


def change(entity: Entity, *ops: tuple[str, float | None]) -> dict[str, Any]:
    """Build a request entry. A value of None removes the quota."""
    return {
        "entity": [{"entity_type": kind, "entity_name": name} for kind, name in entity],
        "ops": [{"key": key, "value": value or 0.0, "remove": value is None} for key, value in ops],
    }


def alter(kafka: Kafka, *changes: dict[str, Any], validate_only: bool = False) -> list[Any]:
    values = {"entries": list(changes), "validate_only": validate_only}
    rows: list[Any] = kafka.request(make(AlterClientQuotasRequest, values)).entries
    return rows


def tried(kafka: Kafka, entity: Entity, *ops: tuple[str, float | None]) -> int:
    """Return the error code of the change with validate_only."""
    (row,) = alter(kafka, change(entity, *ops), validate_only=True)
    return int(row.error_code)


def describe_quotas(kafka: Kafka, *components: Component, strict: bool = False) -> Any:
    rows = [{"entity_type": kind, "match_type": match, "match": name} for kind, match, name in components]
    return kafka.request(make(DescribeClientQuotasRequest, {"components": rows, "strict": strict}))


def found(kafka: Kafka, *components: Component, strict: bool = False) -> dict[Any, dict[str, float]]:
    """Return the quotas of each matching entity, keyed by a frozenset of (type, name) pairs."""
    response = describe_quotas(kafka, *components, strict=strict)
    assert response.error_code == 0
    return {
        frozenset((each.entity_type, each.entity_name) for each in entry.entity): {
            each.key: each.value for each in entry.values
        }
        for entry in response.entries
    }


class Limited:
    """A new user with three quota entities: the user alone, with the default client ID, and with client ID `client`."""

    def __init__(self, kafka: Kafka) -> None:
        self.kafka, self.name, self.client = kafka, kafka.name("user"), kafka.name("client")
        self.alone: Entity = [("user", self.name)]
        self.by_default: Entity = [*self.alone, ("client-id", None)]
        self.with_client: Entity = [*self.alone, ("client-id", self.client)]

    def __enter__(self) -> Limited:
        changes = [
            change(self.alone, (PRODUCER, 1000.0)),
            change(self.by_default, (PRODUCER, 2000.0)),
            change(self.with_client, (PRODUCER, 3000.0), (CONSUMER, 4000.0)),
        ]
        assert {row.error_code for row in alter(self.kafka, *changes)} == {0}
        eventually(lambda: len(self.found()) == 3)
        return self

    def found(self) -> dict[Any, dict[str, float]]:
        return found(self.kafka, ("user", EXACT, self.name))

    def __exit__(self, *exc: object) -> None:
        keys = [(PRODUCER, None), (CONSUMER, None)]
        alter(self.kafka, *(change(each, *keys) for each in (self.alone, self.by_default, self.with_client)))


# --- describe


@case(DescribeClientQuotasRequest, feature=FEATURE, why=WHY, also=ALSO)
def test_exact(kafka: Kafka) -> None:
    """An exact match on a user returns every entity that includes the user, each with its quotas."""
    with Limited(kafka) as user:
        assert user.found() == {
            frozenset(user.alone): {PRODUCER: 1000.0},
            frozenset(user.by_default): {PRODUCER: 2000.0},
            frozenset(user.with_client): {PRODUCER: 3000.0, CONSUMER: 4000.0},
        }


@case(DescribeClientQuotasRequest, feature=FEATURE, why=WHY, also=ALSO)
def test_strict(kafka: Kafka) -> None:
    """A strict filter returns only entities that have exactly the entity types in the filter."""
    with Limited(kafka) as user:
        assert set(found(kafka, ("user", EXACT, user.name), strict=True)) == {frozenset(user.alone)}


@case(DescribeClientQuotasRequest, feature=FEATURE, why=WHY, also=ALSO)
def test_default(kafka: Kafka) -> None:
    """A default match returns the entity whose name is null."""
    with Limited(kafka) as user:
        entities = found(kafka, ("user", EXACT, user.name), ("client-id", DEFAULT, None))
        assert set(entities) == {frozenset(user.by_default)}


@case(DescribeClientQuotasRequest, feature=FEATURE, why=WHY, also=ALSO)
def test_any(kafka: Kafka) -> None:
    """A match on any name returns the entities of that type, including the default entity."""
    with Limited(kafka) as user:
        entities = found(kafka, ("user", EXACT, user.name), ("client-id", ANY, None))
        assert set(entities) == {frozenset(user.by_default), frozenset(user.with_client)}


@case(DescribeClientQuotasRequest, feature=FEATURE, why=WHY, also=ALSO)
def test_several_components(kafka: Kafka) -> None:
    """An entity is returned only if it matches all components of the filter."""
    with Limited(kafka) as user:
        entities = found(kafka, ("user", ANY, None), ("client-id", EXACT, user.client))
        assert set(entities) == {frozenset(user.with_client)}


@case(DescribeClientQuotasRequest, feature=FEATURE, why=WHY, also=ALSO)
def test_no_components(kafka: Kafka) -> None:
    """A filter without components returns all entities, or none if it is strict."""
    with Limited(kafka) as user:
        assert frozenset(user.with_client) in found(kafka)
        assert found(kafka, strict=True) == {}


@case(DescribeClientQuotasRequest, feature=FEATURE, why=WHY)
def test_nothing_found(kafka: Kafka) -> None:
    """A filter that matches nothing returns an empty list of entries."""
    assert list(describe_quotas(kafka, ("user", EXACT, kafka.name("user"))).entries) == []


@pytest.mark.parametrize(
    ("components", "code"),
    [
        ([("nope", EXACT, "x")], ErrorCode.UNSUPPORTED_VERSION),
        ([("", EXACT, "x")], ErrorCode.INVALID_REQUEST),
        ([("user", EXACT, "x"), ("user", EXACT, "y")], ErrorCode.INVALID_REQUEST),
        ([("user", ANY, None), ("ip", ANY, None)], ErrorCode.INVALID_REQUEST),
        ([("client-id", ANY, None), ("ip", ANY, None)], ErrorCode.INVALID_REQUEST),
    ],
    ids=["unknown type", "empty type", "type twice", "user and ip", "client-id and ip"],
)
@case(DescribeClientQuotasRequest, feature=FEATURE, why=WHY)
def test_bad_filter(kafka: Kafka, components: list[Component], code: int) -> None:
    """An invalid filter returns null entries and INVALID_REQUEST, or UNSUPPORTED_VERSION for an unknown entity type."""
    response = describe_quotas(kafka, *components)
    assert (response.error_code, response.entries) == (code, None)
    assert response.error_message


@pytest.mark.parametrize(
    "component",
    [("user", EXACT, None), ("user", DEFAULT, "x"), ("user", ANY, "x"), ("user", 3, "x"), ("user", -1, None)],
    ids=str,
)
@case(DescribeClientQuotasRequest, feature=FEATURE, why="ClientQuotasImage.describe", line="4.x")
def test_bad_match(kafka: Kafka, component: Component) -> None:
    """An unknown match type, an exact match without a name, or another match type with a name returns INVALID_REQUEST."""
    assert describe_quotas(kafka, component).error_code == ErrorCode.INVALID_REQUEST


# --- alter


@case(AlterClientQuotasRequest, feature=FEATURE, why=WHY, also=ALSO)
def test_set_and_remove(kafka: Kafka) -> None:
    """One request can set one quota of an entity and remove another. Removing the last quota removes the entity."""
    with Limited(kafka) as user:
        (row,) = alter(kafka, change(user.with_client, (PRODUCER, None), (CONSUMER, 5.0)))
        assert (row.error_code, row.error_message) == (0, None)
        eventually(lambda: user.found().get(frozenset(user.with_client)) == {CONSUMER: 5.0})
        alter(kafka, change(user.with_client, (CONSUMER, None)))
        eventually(lambda: frozenset(user.with_client) not in user.found())


@case(AlterClientQuotasRequest, feature=FEATURE, why=WHY, also=ALSO)
def test_response_names_the_entity(kafka: Kafka) -> None:
    """The response echoes the entity, with a null name for a default."""
    entity: Entity = [("user", kafka.name("user")), ("client-id", None)]
    (row,) = alter(kafka, change(entity, (PRODUCER, 1.0)), validate_only=True)
    assert {(each.entity_type, each.entity_name) for each in row.entity} == set(entity)


@case(AlterClientQuotasRequest, feature=FEATURE, why=WHY, also=ALSO)
def test_validate_only(kafka: Kafka) -> None:
    """With validate_only, a quota change succeeds but is not applied."""
    with Limited(kafka) as user:
        assert tried(kafka, user.alone, (PRODUCER, 5.0)) == 0
        alter(kafka, change(user.by_default, (PRODUCER, 6.0)))
        eventually(lambda: user.found()[frozenset(user.by_default)] == {PRODUCER: 6.0})
        assert user.found()[frozenset(user.alone)] == {PRODUCER: 1000.0}


@pytest.mark.parametrize(
    "key", ["producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"]
)
@pytest.mark.parametrize("kinds", [("user",), ("client-id",), ("user", "client-id")], ids=str)
@case(AlterClientQuotasRequest, versions="latest", feature=FEATURE, why="QuotaConfig")
def test_quotas_of_users_and_clients(kafka: Kafka, key: str, kinds: tuple[str, ...]) -> None:
    """Users, client IDs and their combinations accept the byte rate, request percentage and mutation rate quotas."""
    assert tried(kafka, [(kind, kafka.name("x")) for kind in kinds], (key, 10.0)) == 0


@case(AlterClientQuotasRequest, feature=FEATURE, why="KIP-612", needs=(ClusterChanges(),))
def test_quota_of_an_address(kafka: Kafka) -> None:
    """An IP address and the default IP entity accept a connection_creation_rate quota."""
    assert tried(kafka, [("ip", "192.0.2.7")], (CONNECTIONS, 10.0)) == 0
    assert tried(kafka, [("ip", None)], (CONNECTIONS, 10.0)) == 0


@pytest.mark.parametrize(
    ("entity", "key"),
    [
        ([("user", "x")], "no_such_quota"),
        ([("user", "x")], ""),
        ([("user", "x")], CONNECTIONS),
        ([("client-id", "x")], CONNECTIONS),
        ([("ip", "192.0.2.7")], PRODUCER),
        ([("ip", "not an address")], CONNECTIONS),
        ([("user", "x"), ("ip", "192.0.2.7")], CONNECTIONS),
        ([("client-id", "x"), ("ip", "192.0.2.7")], CONNECTIONS),
        ([("nope", "x")], PRODUCER),
        ([("user", "")], PRODUCER),
        ([("client-id", "")], PRODUCER),
        ([], PRODUCER),
    ],
    ids=str,
)
@case(AlterClientQuotasRequest, versions="latest", feature=FEATURE, why=WHY)
def test_bad_entity_or_key(kafka: Kafka, entity: Entity, key: str) -> None:
    """An invalid entity, or a quota key that does not apply to the entity, returns INVALID_REQUEST."""
    if all(name != "x" for _, name in entity):
        kafka.require(ClusterChanges())
    entity = [(kind, kafka.name("entity") if name == "x" else name) for kind, name in entity]
    assert tried(kafka, entity, (key, 10.0)) == ErrorCode.INVALID_REQUEST


@pytest.mark.parametrize(
    ("key", "value", "code"),
    [
        (PRODUCER, 1.5, ErrorCode.INVALID_REQUEST),
        (PRODUCER, -1.0, ErrorCode.INVALID_REQUEST),
        (PRODUCER, 1e300, ErrorCode.INVALID_REQUEST),
        (PRODUCER, 1e15, 0),
        ("request_percentage", 0.5, 0),
        ("request_percentage", 250.0, 0),
        ("controller_mutation_rate", 0.5, 0),
    ],
)
@case(
    AlterClientQuotasRequest, versions="latest", feature=FEATURE, why="QuotaConfig; ClientQuotaControlManager"
)
def test_values(kafka: Kafka, key: str, value: float, code: int) -> None:
    """A byte rate must be a positive integer that fits an int64. Percentages and mutation rates can be fractional."""
    assert tried(kafka, [("user", kafka.name("user"))], (key, value)) == code


@case(AlterClientQuotasRequest, feature=FEATURE, why="ClientQuotaControlManager", line="4.x")
def test_zero(kafka: Kafka) -> None:
    """A quota of 0 returns INVALID_REQUEST, because it would block the client permanently."""
    assert tried(kafka, [("user", kafka.name("user"))], (PRODUCER, 0.0)) == ErrorCode.INVALID_REQUEST


@pytest.mark.parametrize("key", [PRODUCER, "no_such_quota"])
@case(AlterClientQuotasRequest, feature=FEATURE, why=WHY)
def test_remove_what_is_not_set(kafka: Kafka, key: str) -> None:
    """Removing a quota succeeds even if the quota is not set or its key is unknown."""
    (row,) = alter(kafka, change([("user", kafka.name("user"))], (key, None)))
    assert row.error_code == 0


@case(AlterClientQuotasRequest, feature=FEATURE, why=WHY)
def test_errors_are_per_entry(kafka: Kafka) -> None:
    """An error for one entity does not affect the other entities in the request."""
    good, bad = kafka.name("user"), kafka.name("user")
    rows = alter(
        kafka,
        change([("user", bad)], ("no_such_quota", 1.0)),
        change([("user", good)], (PRODUCER, 1.0)),
        validate_only=True,
    )
    codes = {row.entity[0].entity_name: row.error_code for row in rows}
    assert codes == {bad: ErrorCode.INVALID_REQUEST, good: 0}


@case(AlterClientQuotasRequest, feature=FEATURE, why="ClientQuotaControlManager", line="4.x")
def test_entity_twice(kafka: Kafka) -> None:
    """A duplicate entity returns a single entry with INVALID_REQUEST."""
    user = kafka.name("user")
    rows = alter(
        kafka, *(change([("user", user)], (PRODUCER, value)) for value in (1.0, 2.0)), validate_only=True
    )
    assert [row.error_code for row in rows] == [ErrorCode.INVALID_REQUEST]


@case(AlterClientQuotasRequest, feature=FEATURE, why=WHY)
def test_none(kafka: Kafka) -> None:
    """A request with no entries gets a response with no entries."""
    assert list(alter(kafka)) == []
