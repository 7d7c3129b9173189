"""ListGroups and its state and type filters."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker_conformance.frame import Kafka, case
from pykbroker_conformance.frame.groups import emptied, joined, lasting_group, stable
from wire.messages.list_groups import ListGroupsRequest

FEATURE = "classic groups"


def listed(kafka: Kafka, **filters: Any) -> dict[str, Any]:
    """Return the groups that all brokers list, keyed by group ID."""
    rows = {}
    for node in kafka.nodes:
        response = kafka.request(ListGroupsRequest(**filters), to=node)
        assert response.error_code == 0
        rows |= {row.group_id: row for row in response.groups}
    return rows


@case(ListGroupsRequest, feature=FEATURE, why="GroupMetadataManager.listGroups")
def test_groups_are_listed(kafka: Kafka) -> None:
    """Active, empty and offsets-only groups are all listed with their protocol type, which is empty for the last kind."""
    (member,) = stable(kafka, protocol_type="connect", protocols={"default": b""})
    types = {member.group: "connect", emptied(kafka): "consumer", lasting_group(kafka): ""}
    rows = listed(kafka)
    assert {group: rows[group].protocol_type for group in types} == types


@case(ListGroupsRequest, feature=FEATURE, why="GroupMetadataManager.listGroups")
def test_unknown_groups_are_not_listed(kafka: Kafka) -> None:
    """A group with no joins and no offset commits is not listed, even after FindCoordinator."""
    assert kafka.group() not in listed(kafka)


@case(ListGroupsRequest, versions="4+", feature=FEATURE, why="KIP-518")
def test_states_are_listed(kafka: Kafka) -> None:
    """From v4, each group is listed with its state."""
    (running,) = stable(kafka)
    (joining,) = joined(kafka)
    states = {running.group: "Stable", joining.group: "CompletingRebalance", emptied(kafka): "Empty"}
    rows = listed(kafka)
    assert {group: rows[group].group_state for group in states} == states


@case(ListGroupsRequest, versions="4+", feature=FEATURE, why="KIP-518")
@pytest.mark.parametrize("wanted", ["Stable", "stable", "STABLE"])
def test_one_state(kafka: Kafka, wanted: str) -> None:
    """From v4, states_filter selects groups by state and is case-insensitive."""
    (running,) = stable(kafka)
    empty = emptied(kafka)
    rows = listed(kafka, states_filter=[wanted])
    assert running.group in rows
    assert empty not in rows
    assert {row.group_state for row in rows.values()} == {"Stable"}


@case(ListGroupsRequest, versions="4+", feature=FEATURE, why="KIP-518")
def test_several_states(kafka: Kafka) -> None:
    """A states_filter with several states selects the groups that are in any of them."""
    (running,) = stable(kafka)
    (joining,) = joined(kafka)
    empty = emptied(kafka)
    rows = listed(kafka, states_filter=["Empty", "CompletingRebalance"])
    assert {joining.group, empty} <= set(rows)
    assert running.group not in rows


@case(ListGroupsRequest, versions="4+", feature=FEATURE, why="KIP-518")
def test_an_unknown_state(kafka: Kafka) -> None:
    """An unknown state in states_filter matches no groups and is not an error."""
    lasting_group(kafka)
    assert listed(kafka, states_filter=["Sleeping"]) == {}


@case(ListGroupsRequest, versions="5+", feature=FEATURE, why="KIP-848")
def test_types_are_listed(kafka: Kafka) -> None:
    """From v5, a classic group is listed with group_type "classic"."""
    (member,) = stable(kafka)
    assert listed(kafka)[member.group].group_type == "classic"


@case(ListGroupsRequest, versions="5+", feature=FEATURE, why="KIP-848")
@pytest.mark.parametrize("wanted", [["classic"], ["CLASSIC"], ["Classic", "Consumer"]])
def test_one_type(kafka: Kafka, wanted: list[str]) -> None:
    """From v5, types_filter selects groups by type and is case-insensitive."""
    group = lasting_group(kafka)
    assert group in listed(kafka, types_filter=wanted)


@case(ListGroupsRequest, versions="5+", feature=FEATURE, why="KIP-848")
@pytest.mark.parametrize("wanted", ["consumer", "nonsense"])
def test_another_type(kafka: Kafka, wanted: str) -> None:
    """A types_filter with a different or unknown type excludes classic groups and is not an error."""
    group = lasting_group(kafka)
    assert group not in listed(kafka, types_filter=[wanted])


@case(ListGroupsRequest, versions="5+", feature=FEATURE, why="KIP-848")
def test_type_and_state(kafka: Kafka) -> None:
    """A group must match both types_filter and states_filter to be listed."""
    group = lasting_group(kafka)
    assert group in listed(kafka, types_filter=["classic"], states_filter=["Empty"])
    assert group not in listed(kafka, types_filter=["classic"], states_filter=["Stable"])
