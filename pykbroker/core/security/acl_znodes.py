"""The ZooKeeper format of ACLs, which is that of Kafka's AclAuthorizer so that its brokers and tools can share them.

    /kafka-acl/Topic/orders                       {"version":1,"acls":[{"principal":"User:alice","operation":"Read",...}]}
    /kafka-acl-extended/prefixed/Topic/orders-    the same, for all topics with this prefix
    /kafka-acl-changes/acl_changes_0000000007     TOPIC:orders    a notification that makes all brokers reload these ACLs
    /kafka-acl-extended-changes/acl_changes_...   {"version":1,"resourceType":"TOPIC","name":"orders-",...}

A resource name that ZooKeeper does not allow as a znode name, such as the group shop/orders, is stored and announced as
pykbroker-escaped:shop%2Forders. Other names are stored unchanged, as in Kafka. Kafka reads an escaped name as an
ordinary one, so it keeps those ACLs, but does not apply them to the intended resource.

Kafka counterparts: kafka.zk.ZkAclStore, ZkAclChangeStore and AclEntry.
"""

from __future__ import annotations

from functools import lru_cache

from pykbroker.core.cluster.stored_json import MalformedZnode, ZnodeJson, parse, parse_string, quote
from pykbroker.core.cluster.znodes import desanitize, sanitize
from pykbroker.core.security.acls import (
    ALL,
    ALLOW,
    DENY,
    LITERAL,
    PREFIXED,
    WILDCARD_HOST,
    WILDCARD_PRINCIPAL,
    AclEntry,
    AclRules,
    ResourcePattern,
    unpack_mask,
    with_entries,
)
from pykbroker.core.security.operations import AclOperation, ResourceType
from zk.data import check_path
from zk.errors import BadArguments

ESCAPE_PREFIX = "pykbroker-escaped:"
ROOTS = {LITERAL: "/kafka-acl", PREFIXED: "/kafka-acl-extended/prefixed"}
CHANGE_ROOTS = {LITERAL: "/kafka-acl-changes", PREFIXED: "/kafka-acl-extended-changes"}
CHANGE_PREFIXES = {
    pattern_type: f"{directory}/acl_changes_" for pattern_type, directory in CHANGE_ROOTS.items()
}


def pascal_case(name: str) -> str:
    return "".join(part.capitalize() for part in name.split("_"))


RESOURCE_TYPE_NAMES = {int(resource_type): pascal_case(resource_type.name) for resource_type in ResourceType}
OPERATION_NAMES = {ALL: "All"} | {int(each): pascal_case(each.name) for each in AclOperation}
PERMISSION_NAMES = {ALLOW: "Allow", DENY: "Deny"}

RESOURCE_TYPES = {name.upper(): resource_type for resource_type, name in RESOURCE_TYPE_NAMES.items()}
OPERATIONS = {name.upper(): operation for operation, name in OPERATION_NAMES.items()}
PERMISSIONS = {name.upper(): permission for permission, name in PERMISSION_NAMES.items()}

DENY_ALL: AclRules = with_entries({}, [AclEntry(WILDCARD_PRINCIPAL, WILDCARD_HOST, ALL, DENY)])
"""The substitute for ACLs that cannot be parsed, because they may have included a denial."""

PATHS = (
    *CHANGE_ROOTS.values(),
    *(f"{root}/{resource_type}" for root in ROOTS.values() for resource_type in RESOURCE_TYPE_NAMES.values()),
)
"""The znodes that every broker with an authorizer creates if they are missing."""


def resource_type_path(resource_type: int, pattern_type: int) -> str:
    return f"{ROOTS[pattern_type]}/{RESOURCE_TYPE_NAMES[resource_type]}"


def needs_escape(name: str) -> bool:
    """Return whether a resource name is not allowed as the name of a znode."""
    try:
        check_path(f"/{name}")
    except BadArguments:
        return True
    return "/" in name


def stored_name(name: str) -> str:
    """Return a resource name as it appears in paths and notifications."""
    return ESCAPE_PREFIX + sanitize(name) if needs_escape(name) else name


def resource_name(stored: str) -> str:
    """Reverse `stored_name`. Any text that it cannot have returned for another name is a name itself."""
    if not stored.startswith(ESCAPE_PREFIX):
        return stored
    try:
        name = desanitize(stored.removeprefix(ESCAPE_PREFIX))
    except ValueError:
        return stored
    return name if stored_name(name) == stored else stored


def path_of(pattern: ResourcePattern) -> str:
    return f"{resource_type_path(pattern.resource_type, pattern.pattern_type)}/{stored_name(pattern.name)}"


def pattern_of(path: str) -> ResourcePattern | None:
    for pattern_type, root in ROOTS.items():
        if path.startswith(f"{root}/"):
            resource_type, _, name = path.removeprefix(f"{root}/").partition("/")
            if name and resource_type.upper() in RESOURCE_TYPES:
                return ResourcePattern(
                    RESOURCE_TYPES[resource_type.upper()], resource_name(name), pattern_type
                )
    return None


def format_acls(rules: AclRules) -> bytes:
    rows = ",".join(
        f'{{"principal":{quote(principal)},{permission},"host":{quote(host)}}}'
        for (principal, host), mask in rules.items()
        for permission in format_mask(mask)
    )
    return f'{{"version":1,"acls":[{rows}]}}'.encode()


@lru_cache(1000)
def format_mask(mask: int) -> list[str]:
    """Return the permissionType and operation JSON fields for each entry in a bit mask."""
    return [
        f'"permissionType":"{PERMISSION_NAMES[permission]}","operation":"{OPERATION_NAMES[operation]}"'
        for operation, permission in unpack_mask(mask)
    ]


def parse_acls(path: str, data: bytes | None) -> AclRules:
    """Parse a pattern's ACLs. Raise MalformedZnode if even one entry is invalid, because it may be a denial."""
    if not data:
        return {}
    with ZnodeJson(path, data) as value:
        if value["version"] != 1:
            raise ValueError(f"unknown ACL format version {value['version']!r}")
        return with_entries({}, [_parse_entry(each) for each in value["acls"]])


def _parse_entry(value: dict[str, str]) -> AclEntry:
    principal = parse_string(value["principal"])
    if ":" not in principal:
        raise ValueError(f"invalid principal {principal!r}; expected TYPE:NAME")
    return AclEntry(
        principal,
        parse_string(value["host"]),
        OPERATIONS[value["operation"].upper()],
        PERMISSIONS[value["permissionType"].upper()],
    )


def format_change(pattern: ResourcePattern) -> bytes:
    resource_type = ResourceType(pattern.resource_type).name
    name = stored_name(pattern.name)
    if pattern.pattern_type == LITERAL:
        return f"{resource_type}:{name}".encode()
    return f'{{"version":1,"resourceType":"{resource_type}","name":{quote(name)},"patternType":"PREFIXED"}}'.encode()


def parse_change(path: str, data: bytes | None) -> ResourcePattern:
    """Return the pattern that a change notification refers to. Raise MalformedZnode if it is invalid."""
    try:
        if path.startswith(f"{CHANGE_ROOTS[LITERAL]}/"):
            resource_type, colon, name = (data or b"").decode().partition(":")
            if not colon:
                raise ValueError("expected RESOURCE_TYPE:NAME")
            return ResourcePattern(_parse_resource_type(resource_type), resource_name(name))
        value = parse(path, data)
        if value["patternType"].upper() not in ("PREFIXED", "LITERAL"):
            raise ValueError(f"unknown pattern type {value['patternType']!r}")
        pattern_type = PREFIXED if value["patternType"].upper() == "PREFIXED" else LITERAL
        return ResourcePattern(
            _parse_resource_type(value["resourceType"]),
            resource_name(parse_string(value["name"])),
            pattern_type,
        )
    except MalformedZnode:
        raise
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        raise MalformedZnode(path, data, repr(error)) from None


def _parse_resource_type(text: str) -> int:
    """Parse a resource type. Older Kafka versions wrote Topic, and newer ones write TOPIC."""
    return RESOURCE_TYPES[text.upper().replace("_", "")]
