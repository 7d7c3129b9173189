"""Tests of the ACL cache and evaluator, against a plain set of ACL bindings."""

from __future__ import annotations

from collections.abc import Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pykbroker.core.security.acls import (
    ALL,
    ALL_OPERATION_BITS,
    ALLOW,
    ANY,
    DENY,
    LITERAL,
    MATCH,
    PREFIXED,
    WILDCARD_HOST,
    WILDCARD_PRINCIPAL,
    AclCache,
    AclEntry,
    AclEvaluator,
    AclFilter,
    ResourcePattern,
    with_entries,
    without_entries,
)
from pykbroker.core.security.operations import AclOperation, ResourceType, operation_bits

READ, WRITE, DESCRIBE = AclOperation.READ, AclOperation.WRITE, AclOperation.DESCRIBE
TOPIC, GROUP = ResourceType.TOPIC, ResourceType.GROUP
ALICE, HOST, OTHER_HOST = "User:alice", "192.0.2.1", "192.0.2.2"

NAMES = ("a", "ab", "abc", "b", "*")
PRINCIPALS = (ALICE, "User:bob", WILDCARD_PRINCIPAL)
HOST_NETWORK = "192.0.2.0/31"  # a network that contains HOST
HOSTS = (HOST, OTHER_HOST, HOST_NETWORK, "*")

patterns = st.builds(
    ResourcePattern, st.sampled_from([int(TOPIC), int(GROUP)]), st.sampled_from(NAMES), st.sampled_from([LITERAL, PREFIXED])
)  # fmt: skip
entries = st.builds(
    AclEntry,
    st.sampled_from(PRINCIPALS),
    st.sampled_from(HOSTS),
    st.sampled_from([ALL, *map(int, AclOperation)]),
    st.sampled_from([ALLOW, DENY]),
)
changes = st.lists(st.tuples(st.booleans(), patterns, st.lists(entries, max_size=3)), max_size=30)

Model = set[tuple[ResourcePattern, AclEntry]]


def apply_changes(updates: list[tuple[bool, ResourcePattern, list[AclEntry]]]) -> tuple[AclCache, Model]:
    """Apply the same additions (True) and removals (False) to a cache and a model."""
    acls, model = AclCache(), set()
    for is_added, pattern, rows in updates:
        change: Callable[..., object] = with_entries if is_added else without_entries
        acls.put(pattern, change(acls.rules(pattern), rows))
        bindings = {(pattern, each) for each in rows}
        model = model | bindings if is_added else model - bindings
    return acls, model


def applies_to(pattern: ResourcePattern, kind: int, name: str) -> bool:
    if pattern.resource_type != kind:
        return False
    return name.startswith(pattern.name) if pattern.pattern_type == PREFIXED else pattern.name in (name, "*")


def is_allowed(model: Model, principal: str, host: str, operation: int, kind: int, name: str) -> bool | None:
    """Decide as KIP-11 and KIP-290 specify. Return None if no ACL applies to the resource."""
    implied_by = {
        DESCRIBE: {READ, WRITE, AclOperation.DELETE, AclOperation.ALTER},
        AclOperation.DESCRIBE_CONFIGS: {AclOperation.ALTER_CONFIGS},
    }
    applicable = [entry for pattern, entry in model if applies_to(pattern, kind, name)]
    if not applicable:
        return None
    hosts = (host, "*", HOST_NETWORK) if host == HOST else (host, "*")
    matching = [
        each
        for each in applicable
        if each.principal in (principal, WILDCARD_PRINCIPAL) and each.host in hosts
    ]
    if any(each.permission == DENY and each.operation in (operation, ALL) for each in matching):
        return False
    sufficient = {ALL, operation, *implied_by.get(operation, ())}
    return any(each.permission == ALLOW and each.operation in sufficient for each in matching)


@pytest.mark.slower
@given(changes)
def test_additions_and_removals_match_a_set_model(
    updates: list[tuple[bool, ResourcePattern, list[AclEntry]]],
) -> None:
    """Removing one ACL removes no other."""
    acls, model = apply_changes(updates)
    assert {(pattern, entry) for pattern, rows in acls.find(AclFilter()) for entry in rows} == model


@pytest.mark.slower
@given(
    changes,
    st.sampled_from(["a", "abcd", "b", "c"]),
    st.sampled_from(PRINCIPALS[:2]),
    st.sampled_from(HOSTS[:2]),
)
def test_decision_combines_all_matching_acls(
    updates: list[tuple[bool, ResourcePattern, list[AclEntry]]], name: str, principal: str, host: str
) -> None:  # fmt: skip
    acls, model = apply_changes(updates)
    for default_allow in (False, True):
        evaluator = AclEvaluator(acls, allow_if_no_acl=default_allow)
        for operation in AclOperation:
            decision = is_allowed(model, principal, host, operation, TOPIC, name)
            expected = default_allow if decision is None else decision
            assert (
                bool(evaluator.allowed_operations(principal, host, TOPIC, name) >> operation & 1) is expected
            )


@pytest.mark.slower
@given(changes, st.sampled_from(PRINCIPALS[:2]), st.booleans())
def test_authorization_by_resource_type_matches_the_model(
    updates: list[tuple[bool, ResourcePattern, list[AclEntry]]], principal: str, default_allow: bool
) -> None:
    """Some topic, existing or not, must be writable. Names that end in a hyphen represent all other names."""
    acls, model = apply_changes(updates)
    others = [name + rest for name in ("", *NAMES) for rest in ("", "-") if name + rest]
    expected = any(
        default_allow if decision is None else decision
        for decision in (is_allowed(model, principal, HOST, WRITE, TOPIC, name) for name in others)
    )
    assert (
        AclEvaluator(acls, allow_if_no_acl=default_allow).allows_on_any(principal, HOST, WRITE, TOPIC)
        is expected
    )


def matches(wanted: AclFilter, pattern: ResourcePattern, entry: AclEntry) -> bool:
    """Match as Kafka's ResourcePatternFilter and AccessControlEntryFilter do."""
    if wanted.name is None:
        named = True
    elif wanted.pattern_type == MATCH:
        named = applies_to(pattern, pattern.resource_type, wanted.name)
    else:
        named = wanted.name == pattern.name
    return (
        named
        and wanted.resource_type in (ANY, pattern.resource_type)
        and wanted.pattern_type in (ANY, MATCH, pattern.pattern_type)
        and wanted.principal in (None, entry.principal)
        and wanted.host in (None, entry.host)
        and wanted.operation in (ANY, entry.operation)
        and wanted.permission in (ANY, entry.permission)
    )


filters = st.builds(
    AclFilter,
    st.sampled_from([ANY, TOPIC, GROUP, 99]),
    st.sampled_from([None, *NAMES]),
    st.sampled_from([ANY, MATCH, LITERAL, PREFIXED, 99]),
    st.sampled_from([None, ALICE]),
    st.sampled_from([None, HOST, "*"]),
    st.sampled_from([ANY, ALL, READ, 99]),
    st.sampled_from([ANY, ALLOW, DENY]),
)


@pytest.mark.slower
@given(changes, filters)
def test_filter_finds_the_matching_acls(
    updates: list[tuple[bool, ResourcePattern, list[AclEntry]]], wanted: AclFilter
) -> None:
    acls, model = apply_changes(updates)
    found = {(pattern, entry) for pattern, rows in acls.find(wanted) for entry in rows}
    assert found == {binding for binding in model if matches(wanted, *binding)}


def test_super_users_may_do_everything() -> None:
    acls = AclCache()
    acls.put(ResourcePattern(TOPIC, "*"), with_entries({}, [AclEntry(WILDCARD_PRINCIPAL, "*", ALL, DENY)]))
    evaluator = AclEvaluator(acls, [ALICE])
    assert evaluator.allowed_operations(ALICE, HOST, TOPIC, "orders") == ALL_OPERATION_BITS
    assert evaluator.allowed_operations("User:bob", HOST, TOPIC, "orders") == 0


@pytest.mark.parametrize(
    ("host", "written"),
    [("::1", "0:0:0:0:0:0:0:1"), ("fe80::a%eth0", "fe80:0:0:0:0:0:0:a%eth0"), ("2001:db8::f", "2001:db8::f")],
)
def test_denial_in_java_ipv6_format_applies(host: str, written: str) -> None:
    """Java prints all eight groups of an IPv6 address."""
    acls = AclCache()
    everywhere = AclEntry("User:a", WILDCARD_HOST, AclOperation.READ, ALLOW)
    for principal in ("User:a", WILDCARD_PRINCIPAL):
        denial = AclEntry(principal, written, AclOperation.READ, DENY)
        acls.put(ResourcePattern(ResourceType.TOPIC, "t"), with_entries({}, [everywhere, denial]))
        assert AclEvaluator(acls).allowed_operations(
            "User:a", host, ResourceType.TOPIC, "t"
        ) == operation_bits(AclOperation.DESCRIBE)
        assert (
            AclEvaluator(acls).allowed_operations("User:a", "::2", ResourceType.TOPIC, "t")
            >> AclOperation.READ
            & 1
        )


@pytest.mark.parametrize(
    ("host", "network", "is_in"),
    [
        ("10.1.2.3", "10.0.0.0/8", True),
        ("10.1.2.3", "10.9.9.9/8", True),
        ("11.1.2.3", "10.0.0.0/8", False),
        ("10.1.2.3", "0.0.0.0/0", True),
        ("10.1.2.3", "::/0", False),
        ("10.1.2.3", "10.1.2.3/33", False),
        ("2001:db8::7%eth0", "2001:db8::/32", True),
        ("nowhere", "0.0.0.0/0", False),
    ],
)
def test_acl_host_may_be_a_network(host: str, network: str, is_in: bool) -> None:
    acls, pattern = AclCache(), ResourcePattern(ResourceType.TOPIC, "t")
    acls.put(pattern, with_entries({}, [AclEntry("User:a", network, AclOperation.READ, ALLOW)]))
    assert bool(AclEvaluator(acls).allowed_operations("User:a", host, ResourceType.TOPIC, "t")) is is_in
    acls.put(pattern, {})
    assert not acls._networks
