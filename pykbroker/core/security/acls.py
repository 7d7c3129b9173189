"""Access control lists (ACLs) and the authorization decisions that follow from them.

An ACL allows or denies one operation on a resource to one principal from one host. A resource pattern is a literal
name, a name prefix, or the wildcard `*`. The wildcard principal is `User:*`. A host is an address, a network such as
`10.0.0.0/8`, or `*`.

An operation is permitted if a matching ACL allows or implies it, and no matching ACL denies it. Super users may do
everything. For a resource without any ACL, allow.everyone.if.no.acl.found decides.

The ACLs of one pattern, principal and host are stored as one bit mask: bit n allows AclOperation n, and bit 32 + n
denies it. So a decision takes a few dict lookups however many ACLs exist, and covers all operations at once.

The numeric codes are those of org.apache.kafka.common.acl and .resource. Kafka
counterparts: StandardAuthorizerData and AclAuthorizer.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from functools import lru_cache
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network
from typing import NamedTuple

from pykbroker.core.security.operations import AclOperation, ResourceType, operation_bits

ANY = 1  # In a filter, this matches every resource type, pattern type, operation or permission.
ALL = 2  # The operation that stands for all operations.
DENY = 2
ALLOW = 3
MATCH = 2
LITERAL = 3
PREFIXED = 4
WILDCARD_RESOURCE = "*"
WILDCARD_PRINCIPAL = "User:*"
WILDCARD_HOST = "*"

OPERATIONS = frozenset({ALL, *AclOperation})
ALL_OPERATION_BITS = operation_bits(*AclOperation)
IMPLY_DESCRIBE = operation_bits(
    AclOperation.READ, AclOperation.WRITE, AclOperation.DELETE, AclOperation.ALTER
)
ALL_BIT = 1 << ALL
DENY_SHIFT = 32
ALLOW_MASK = (1 << DENY_SHIFT) - 1


class ResourcePattern(NamedTuple):
    """The resources that an ACL applies to. `pattern_type` is LITERAL or PREFIXED."""

    resource_type: int
    name: str
    pattern_type: int = LITERAL


class AclEntry(NamedTuple):
    """An ACL without its resource pattern. `permission` is ALLOW or DENY. Kafka counterpart: AccessControlEntry."""

    principal: str
    host: str
    operation: int
    permission: int


AclRules = Mapping[tuple[str, str], int]
"""The ACLs of one pattern, as bit masks by principal and host. It is replaced, never mutated."""


@lru_cache(1000)
def unpack_mask(mask: int) -> tuple[tuple[int, int], ...]:
    """Return the (operation, permission) pairs of a bit mask. It is cached because most principals have the same mask."""
    return tuple(
        (operation, permission)
        for operation in sorted(OPERATIONS)
        for permission, shift in ((ALLOW, 0), (DENY, DENY_SHIFT))
        if mask >> shift + operation & 1
    )


def with_entries(rules: AclRules, entries: Iterable[AclEntry]) -> AclRules:
    result = dict(rules)
    for entry in entries:
        key = (entry.principal, entry.host)
        result[key] = result.get(key, 0) | _bit(entry)
    return result


def without_entries(rules: AclRules, entries: Iterable[AclEntry]) -> AclRules:
    result = dict(rules)
    for entry in entries:
        key = (entry.principal, entry.host)
        remaining = result.pop(key, 0) & ~_bit(entry)
        if remaining:
            result[key] = remaining
    return result


def _bit(entry: AclEntry) -> int:
    return 1 << entry.operation + (DENY_SHIFT if entry.permission == DENY else 0)


class AclFilter(NamedTuple):
    """A filter for ACLs. Kafka counterpart: AclBindingFilter.

    None and ANY match everything. The pattern type MATCH selects all patterns that apply to the resource `name`.
    """

    resource_type: int = ANY
    name: str | None = None
    pattern_type: int = ANY
    principal: str | None = None
    host: str | None = None
    operation: int = ANY
    permission: int = ANY

    def matches_pattern(self, pattern: ResourcePattern) -> bool:
        if self.resource_type not in (ANY, pattern.resource_type) or self.pattern_type not in (
            ANY,
            MATCH,
            pattern.pattern_type,
        ):
            return False
        if self.name is None or self.name == pattern.name:
            return True
        if self.pattern_type != MATCH:
            return False
        if pattern.pattern_type == PREFIXED:
            return self.name.startswith(pattern.name)
        return pattern.name == WILDCARD_RESOURCE

    def matching_entries(self, rules: AclRules) -> list[AclEntry]:
        """Return the entries of one pattern that match the filter's principal, host, operation and permission."""
        return [
            AclEntry(principal, host, operation, permission)
            for (principal, host), mask in rules.items()
            if self.principal in (None, principal) and self.host in (None, host)
            for operation, permission in unpack_mask(mask)
            if self.operation in (ANY, operation) and self.permission in (ANY, permission)
        ]


def parse_network(host: str) -> IPv4Network | IPv6Network:
    """Parse a network in CIDR notation. Raise ValueError if it is invalid."""
    address, slash, length = host.partition("/")
    if not slash or not (length.isascii() and length.isdigit()):
        raise ValueError(f"{host!r} is not a valid network; expected ADDRESS/LENGTH, such as 10.0.0.0/8")
    return ip_network((address, int(length)), strict=False)


class NetworkIndex:
    """An index of the networks that ACLs name as hosts, by address prefix."""

    def __init__(self) -> None:
        self._uses: Counter[str] = Counter()  # The number of patterns that name each network.
        # By IP version and prefix length, then by prefix.
        self._names: dict[tuple[int, int], dict[int, tuple[str, ...]]] = {}

    def __bool__(self) -> bool:
        return bool(self._names)

    def adjust_count(self, name: str, delta: int) -> None:
        before = self._uses[name]
        self._uses[name] += delta
        if before and self._uses[name]:
            return
        try:
            network = parse_network(name)
        except ValueError:  # An invalid network matches no host.
            return
        prefix = int(network.network_address) >> network.max_prefixlen - network.prefixlen
        table = self._names.setdefault((network.version, network.prefixlen), {})
        others = tuple(each for each in table.get(prefix, ()) if each != name)
        names = others if before else (*others, name)
        if names:
            table[prefix] = names
        else:
            del table[prefix]
            if not table:
                del self._names[network.version, network.prefixlen]
        if before:
            del self._uses[name]

    def containing(self, host: str) -> list[str]:
        """Return the networks that contain the host, spelled as in the ACLs."""
        address = parse_address(host)
        if address is None:
            return []
        number = int(address)
        found: list[str] = []
        for (version, length), names in list(self._names.items()):
            if version == address.version:
                found += names.get(number >> address.max_prefixlen - length, ())
        return found


@lru_cache(1000)
def parse_address(host: str) -> IPv4Address | IPv6Address | None:
    try:
        return ip_address(host.partition("%")[0])
    except ValueError:
        return None


class _PatternIndex:
    __slots__ = ("lengths", "literal", "prefixed")

    def __init__(self) -> None:
        self.literal: dict[str, AclRules] = {}
        self.prefixed: dict[str, AclRules] = {}
        self.lengths: dict[int, int] = {}  # The number of prefixes of each length, sorted by length.

    def of_pattern_type(self, pattern_type: int) -> dict[str, AclRules]:
        return self.prefixed if pattern_type == PREFIXED else self.literal

    def count(self, length: int, delta: int) -> None:
        counts = dict(self.lengths)
        counts[length] = counts.get(length, 0) + delta
        self.lengths = {each: counts[each] for each in sorted(counts) if counts[each]}

    def matching_rules(self, name: str) -> list[AclRules]:
        found = [rules for rules in (self.literal.get(name), self.literal.get(WILDCARD_RESOURCE)) if rules]
        for length in self.lengths:
            if length > len(name):
                break
            rules = self.prefixed.get(name[:length])
            if rules:
                found.append(rules)
        return found


class AclCache:
    """All ACLs of a cluster. `version` counts the changes.

    Only one thread may write at a time. Concurrent readers see either the old or the new ACLs of each pattern.
    """

    def __init__(self) -> None:
        self._indexes = {int(resource_type): _PatternIndex() for resource_type in ResourceType}
        # By resource type and principal.
        self._patterns: dict[tuple[int, str], dict[ResourcePattern, None]] = {}
        self._networks = NetworkIndex()
        self._count = 0
        self.version = 0

    def __len__(self) -> int:
        """Return the number of (pattern, principal, host) combinations."""
        return self._count

    def rules(self, pattern: ResourcePattern) -> AclRules:
        return (
            self._indexes[pattern.resource_type].of_pattern_type(pattern.pattern_type).get(pattern.name, {})
        )

    def put(self, pattern: ResourcePattern, rules: AclRules) -> None:
        """Replace the ACLs of a pattern. Empty `rules` remove it."""
        index = self._indexes[pattern.resource_type]
        table = index.of_pattern_type(pattern.pattern_type)
        before = table.get(pattern.name, {})
        if rules is before or rules == before:
            return
        self._count += len(rules) - len(before)
        # Usually only one of thousands has been added or removed.
        added = rules.keys() - before.keys()
        removed = before.keys() - rules.keys()
        old_networks: set[str] = set()
        new_networks: set[str] = set()
        if any("/" in host for _, host in added | removed):
            old_networks, new_networks = (
                {host for _, host in each if "/" in host} for each in (before, rules)
            )
        # Index new networks first, so that a concurrent reader misses no denial.
        for network in new_networks - old_networks:
            self._networks.adjust_count(network, 1)
        if rules:
            table[pattern.name] = rules
        else:
            table.pop(pattern.name, None)
        if pattern.pattern_type == PREFIXED and bool(before) != bool(rules):
            index.count(len(pattern.name), 1 if rules else -1)
        for network in old_networks - new_networks:
            self._networks.adjust_count(network, -1)
        for principal, _ in added:
            self._patterns.setdefault((pattern.resource_type, principal), {})[pattern] = None
        kept = {principal for principal, _ in rules} if removed else set()
        for principal in {principal for principal, _ in removed} - kept:
            named = self._patterns[pattern.resource_type, principal]
            del named[pattern]
            if not named:
                del self._patterns[pattern.resource_type, principal]
        self.version += 1

    def patterns(self) -> list[tuple[ResourcePattern, AclRules]]:
        """Return a snapshot of all patterns with their ACLs."""
        return [
            (ResourcePattern(resource_type, name, pattern_type), rules)
            for resource_type, index in self._indexes.items()
            for pattern_type in (LITERAL, PREFIXED)
            for name, rules in list(index.of_pattern_type(pattern_type).items())
        ]

    def find(self, acl_filter: AclFilter) -> list[tuple[ResourcePattern, list[AclEntry]]]:
        found = []
        for pattern, rules in self._candidates(acl_filter):
            if acl_filter.matches_pattern(pattern):
                entries = acl_filter.matching_entries(rules)
                if entries:
                    found.append((pattern, entries))
        return found

    def _candidates(self, acl_filter: AclFilter) -> Iterable[tuple[ResourcePattern, AclRules]]:
        if acl_filter.name is None or acl_filter.pattern_type == MATCH:
            return self.patterns()
        resource_types = (
            ResourceType
            if acl_filter.resource_type == ANY
            else [
                resource_type for resource_type in ResourceType if resource_type == acl_filter.resource_type
            ]
        )
        named = (
            ResourcePattern(int(resource_type), acl_filter.name, pattern_type)
            for resource_type in resource_types
            for pattern_type in (LITERAL, PREFIXED)
        )
        return [(pattern, self.rules(pattern)) for pattern in named]

    def allowed_operations(self, principal: str, host: str, resource_type: int, name: str) -> int | None:
        """Return the bit field of allowed operations, or None if no ACL applies to the resource."""
        found = self._indexes[resource_type].matching_rules(name)
        if not found:
            return None
        mask = 0
        any_host = (principal, WILDCARD_HOST)
        any_principal = (WILDCARD_PRINCIPAL, host)
        any_both = (WILDCARD_PRINCIPAL, WILDCARD_HOST)
        for rules in found:
            get = rules.get
            mask |= get((principal, host), 0) | get(any_host, 0) | get(any_principal, 0) | get(any_both, 0)
        others = self._networks.containing(host) if self._networks else []
        if ":" in host:
            others.append(java_address(host))
        for alias in others:
            for rules in found:
                mask |= rules.get((principal, alias), 0) | rules.get((WILDCARD_PRINCIPAL, alias), 0)
        return effective_operations(mask)

    def patterns_for(self, principal: str, resource_type: int) -> list[ResourcePattern]:
        return [
            *self._patterns.get((resource_type, principal), ()),
            *self._patterns.get((resource_type, WILDCARD_PRINCIPAL), ()),
        ]


@lru_cache(1000)
def java_address(host: str) -> str:
    """Format an IPv6 address as Java does, such as 0:0:0:0:0:0:0:1 for ::1. ACLs written for Kafka use this form."""
    address, percent, zone = host.partition("%")
    try:
        groups = IPv6Address(address).exploded.split(":")
    except ValueError:
        return host
    return ":".join(f"{int(each, 16):x}" for each in groups) + percent + zone


def effective_operations(mask: int) -> int:
    """Return the bit field of operations that a combined mask allows, including implied ones."""
    allowed = mask & ALLOW_MASK
    denied = mask >> DENY_SHIFT
    if denied & ALL_BIT:
        return 0
    if allowed & ALL_BIT:
        return ALL_OPERATION_BITS & ~denied
    if allowed & IMPLY_DESCRIBE:
        allowed |= 1 << AclOperation.DESCRIBE
    if allowed >> AclOperation.ALTER_CONFIGS & 1:
        allowed |= 1 << AclOperation.DESCRIBE_CONFIGS
    return allowed & ~denied


class AclEvaluator:
    """Decides authorization for one broker. `allow_if_no_acl` is allow.everyone.if.no.acl.found."""

    UNNAMED = "\0"  # No resource name contains this character.

    def __init__(
        self, acls: AclCache, super_users: Iterable[str] = (), allow_if_no_acl: bool = False
    ) -> None:
        self.acls = acls
        self._super_users = frozenset(super_users)
        self._default_operations = ALL_OPERATION_BITS if allow_if_no_acl else 0

    def allowed_operations(self, principal: str, host: str, resource_type: int, name: str) -> int:
        if principal in self._super_users:
            return ALL_OPERATION_BITS
        allowed = self.acls.allowed_operations(principal, host, resource_type, name)
        return self._default_operations if allowed is None else allowed

    def allows_on_any(self, principal: str, host: str, operation: int, resource_type: int) -> bool:
        """Return whether the operation is allowed on at least one resource of this type, whether or not it exists."""
        if self.allowed_operations(principal, host, resource_type, self.UNNAMED) >> operation & 1:
            return True
        return any(
            self.allowed_operations(
                principal, host, resource_type, name if pattern_type == LITERAL else name + self.UNNAMED
            )
            >> operation
            & 1
            for _, name, pattern_type in self.acls.patterns_for(principal, resource_type)
        )
