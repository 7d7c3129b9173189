"""The ZooKeeper format of ACLs, which is that of Kafka's AclAuthorizer so that its brokers and tools can share them.

    /kafka-acl/Topic/orders                       {"version":1,"acls":[{"principal":"User:alice","operation":"Read",...}]}
    /kafka-acl-extended/prefixed/Topic/orders-    the same, for all topics with this prefix
    /kafka-acl-changes/acl_changes_0000000007     TOPIC:orders    a notification that makes all brokers reload these ACLs
    /kafka-acl-extended-changes/acl_changes_...   {"version":1,"resourceType":"TOPIC","name":"orders-",...}

Kafka counterparts: kafka.zk.ZkAclStore, ZkAclChangeStore and AclEntry.
"""

from __future__ import annotations

from functools import lru_cache

from pykbroker.core.cluster.stored_json import MalformedZnode, Reading, parse, quote, text_of
from pykbroker.core.security.acls import (
    ALL,
    ALLOW,
    DENY,
    EVERY_HOST,
    EVERYBODY,
    LITERAL,
    PREFIXED,
    Entry,
    Pattern,
    Rules,
    told_by,
    with_entries,
)
from pykbroker.core.security.operations import AclOperation, Kind

ROOTS = {LITERAL: "/kafka-acl", PREFIXED: "/kafka-acl-extended/prefixed"}
CHANGES = {LITERAL: "/kafka-acl-changes", PREFIXED: "/kafka-acl-extended-changes"}
CHANGE_PREFIXES = {pattern_type: f"{directory}/acl_changes_" for pattern_type, directory in CHANGES.items()}


def pascal(name: str) -> str:
    return "".join(part.capitalize() for part in name.split("_"))


KIND_NAMES = {int(resource_type): pascal(resource_type.name) for resource_type in Kind}
OPERATION_NAMES = {ALL: "All"} | {int(each): pascal(each.name) for each in AclOperation}
PERMISSION_NAMES = {ALLOW: "Allow", DENY: "Deny"}

KINDS = {name.upper(): resource_type for resource_type, name in KIND_NAMES.items()}
OPERATIONS = {name.upper(): operation for operation, name in OPERATION_NAMES.items()}
PERMISSIONS = {name.upper(): permission for permission, name in PERMISSION_NAMES.items()}

NOBODY: Rules = with_entries({}, [Entry(EVERYBODY, EVERY_HOST, ALL, DENY)])
"""The substitute for ACLs that cannot be parsed, because they may have included a denial."""

PATHS = (
    *CHANGES.values(),
    *(f"{root}/{resource_type}" for root in ROOTS.values() for resource_type in KIND_NAMES.values()),
)
"""The znodes that every broker with an authorizer creates if they are missing."""


def kind_path(resource_type: int, pattern_type: int) -> str:
    return f"{ROOTS[pattern_type]}/{KIND_NAMES[resource_type]}"


def path_of(pattern: Pattern) -> str:
    return f"{kind_path(pattern.kind, pattern.form)}/{pattern.name}"


def pattern_of(path: str) -> Pattern | None:
    for pattern_type, root in ROOTS.items():
        if path.startswith(f"{root}/"):
            resource_type, _, name = path.removeprefix(f"{root}/").partition("/")
            if name and resource_type.upper() in KINDS:
                return Pattern(KINDS[resource_type.upper()], name, pattern_type)
    return None


def format_acls(rules: Rules) -> bytes:
    rows = ",".join(
        f'{{"principal":{quote(principal)},{permission},"host":{quote(host)}}}'
        for (principal, host), mask in rules.items()
        for permission in formatted(mask)
    )
    return f'{{"version":1,"acls":[{rows}]}}'.encode()


@lru_cache(1000)
def formatted(mask: int) -> list[str]:
    """Return the permissionType and operation JSON fields for each entry in a bit mask."""
    return [
        f'"permissionType":"{PERMISSION_NAMES[permission]}","operation":"{OPERATION_NAMES[operation]}"'
        for operation, permission in told_by(mask)
    ]


def parse_acls(path: str, data: bytes | None) -> Rules:
    """Parse a pattern's ACLs. Raise MalformedZnode if even one entry is invalid, because it may be a denial."""
    if not data:
        return {}
    with Reading(path, data) as value:
        if value["version"] != 1:
            raise ValueError(f"unknown ACL format version {value['version']!r}")
        return with_entries({}, [_parse_entry(each) for each in value["acls"]])


def _parse_entry(value: dict[str, str]) -> Entry:
    principal = text_of(value["principal"])
    if ":" not in principal:
        raise ValueError(f"invalid principal {principal!r}; expected TYPE:NAME")
    return Entry(
        principal,
        text_of(value["host"]),
        OPERATIONS[value["operation"].upper()],
        PERMISSIONS[value["permissionType"].upper()],
    )


def format_change(pattern: Pattern) -> bytes:
    resource_type = Kind(pattern.kind).name
    if pattern.form == LITERAL:
        return f"{resource_type}:{pattern.name}".encode()
    return f'{{"version":1,"resourceType":"{resource_type}","name":{quote(pattern.name)},"patternType":"PREFIXED"}}'.encode()


def parse_change(path: str, data: bytes | None) -> Pattern:
    """Return the pattern that a change notification refers to. Raise MalformedZnode if it is invalid."""
    try:
        if path.startswith(f"{CHANGES[LITERAL]}/"):
            resource_type, colon, name = (data or b"").decode().partition(":")
            if not colon:
                raise ValueError("expected RESOURCE_TYPE:NAME")
            return Pattern(_parse_resource_type(resource_type), name)
        value = parse(path, data)
        if value["patternType"].upper() not in ("PREFIXED", "LITERAL"):
            raise ValueError(f"unknown pattern type {value['patternType']!r}")
        pattern_type = PREFIXED if value["patternType"].upper() == "PREFIXED" else LITERAL
        return Pattern(_parse_resource_type(value["resourceType"]), text_of(value["name"]), pattern_type)
    except MalformedZnode:
        raise
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        raise MalformedZnode(path, data, repr(error)) from None


def _parse_resource_type(text: str) -> int:
    """Parse a resource type. Older Kafka versions wrote Topic, and newer ones write TOPIC."""
    return KINDS[text.upper().replace("_", "")]
