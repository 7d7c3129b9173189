"""Metadata, rule sets and configs, in the form in which Confluent's registry stores them.

There are many ways to write the same metadata or rule, and both are part of a schema's identity. So they are converted to
one form on the way in: defaults filled in, sets and maps sorted, empty fields omitted. The registry only stores rules;
clients execute them.
"""

from __future__ import annotations

import re
from functools import partial
from typing import Any

from pykbroker.tools.registry.errors import invalid_rule_set
from pykbroker.tools.registry.fields import (
    Converter,
    Document,
    OneOf,
    as_bool,
    as_list,
    as_map,
    as_string,
    as_string_map,
    as_string_set,
    read_fields,
)

MIGRATION_MODES, DATA_MODES = ("UPGRADE", "DOWNGRADE", "UPDOWN"), ("WRITE", "READ", "WRITEREAD")
RULE_PHASES = {
    "migrationRules": ("Migration", MIGRATION_MODES),
    "domainRules": ("Domain", DATA_MODES),
    "encodingRules": ("Encoding", DATA_MODES),
}
"""The lists of a rule set, each with its name in messages and the modes that its rules can have."""
RULE_FIELDS: dict[str, Converter] = {
    "name": as_string,
    "doc": as_string,
    "kind": OneOf("TRANSFORM", "CONDITION"),
    "mode": OneOf(*MIGRATION_MODES, *DATA_MODES),
    "type": as_string,
    "tags": as_string_set,
    "params": as_string_map,
    "expr": as_string,
    "onSuccess": as_string,
    "onFailure": as_string,
    "disabled": as_bool,
}
"""In the order in which Confluent stores and hashes them."""
RULE_DEFAULTS = {"kind": "TRANSFORM", "mode": "WRITEREAD", "disabled": False}
RULE_NAME = re.compile(r"[^\W\d][\w-]*")
MAX_RULE_NAME_LENGTH = 256
METADATA_FIELDS: dict[str, Converter] = {
    "tags": partial(as_map, convert=lambda tags: as_string_set(tags) or []),
    "properties": as_string_map,
    "sensitive": as_string_set,
}
COMPATIBILITY_POLICIES = ("STRICT", "LENIENT", "LOGICAL")


def parse_metadata(value: Any, is_stored: bool = False) -> Document:
    return read_fields(value, METADATA_FIELDS, is_stored)


def parse_rule(value: Any, is_stored: bool) -> Document:
    rule = RULE_DEFAULTS | read_fields(value, RULE_FIELDS, is_stored)
    return {name: rule[name] for name in RULE_FIELDS if name in rule} | rule


def parse_rule_set(value: Any, is_stored: bool = False) -> Document:
    def parse_rules(rules: Any) -> list[Document] | None:
        return as_list(rules, partial(parse_rule, is_stored=is_stored), "an array of rules") or None

    converters: dict[str, Converter] = dict.fromkeys(RULE_PHASES, parse_rules)
    converters["enableAt"] = OneOf("ALL", "CLIENT", "GATEWAY", "SERVER", "NONE")
    return read_fields(value, converters, is_stored)


def parse_policy(value: Any) -> str | None:
    """Return a compatibility policy. Like Confluent's registry, treat an unknown one as unset."""
    policy = as_string(value).upper()
    return policy if policy in COMPATIBILITY_POLICIES else None


def config_fields(is_stored: bool) -> dict[str, Converter]:
    """Return the converters for the fields of a CONFIG record."""
    return {
        **dict.fromkeys(("alias", "aliasForDeks"), as_string),
        **dict.fromkeys(("normalize", "validateFields", "validateNewSchemas", "validateRules"), as_bool),
        "compatibilityLevel": as_string,
        "compatibilityPolicy": parse_policy,
        "compatibilityGroup": as_string,
        **dict.fromkeys(
            ("defaultMetadata", "overrideMetadata"), partial(parse_metadata, is_stored=is_stored)
        ),
        **dict.fromkeys(("defaultRuleSet", "overrideRuleSet"), partial(parse_rule_set, is_stored=is_stored)),
    }


def property_of(metadata: Document | None, name: str) -> str | None:
    return (metadata or {}).get("properties", {}).get(name)  # type: ignore[no-any-return]


def rules_of(rule_set: Document | None) -> list[Document]:
    return [rule for phase in RULE_PHASES for rule in (rule_set or {}).get(phase) or ()]


def validate_rule_set(rule_set: Document | None) -> None:
    """Raise RegistryError if a parsed rule set of a request is invalid."""
    names = set()
    for phase, (label, modes) in RULE_PHASES.items():
        for rule in (rule_set or {}).get(phase, ()):
            validate_rule(rule)
            if rule["name"] in names:
                raise invalid_rule_set(f"Found rule with duplicate name '{rule['name']}'")
            names.add(rule["name"])
            if rule["mode"] not in modes:
                raise invalid_rule_set(f"{label} rules can only be {', '.join(modes)}")


def validate_rule(rule: Document) -> None:
    name = rule.get("name")
    if name is None:
        raise invalid_rule_set("Missing rule name")
    if len(name) > MAX_RULE_NAME_LENGTH:
        raise invalid_rule_set("Rule name too long")
    if not RULE_NAME.fullmatch(name):
        raise invalid_rule_set(f"Illegal character in rule name: {name}")
    if "type" not in rule:
        raise invalid_rule_set(f"Missing rule type of '{name}'")
    has_two_actions = "," in rule.get("onSuccess", "") + rule.get("onFailure", "")
    if has_two_actions and rule["mode"] not in ("UPDOWN", "WRITEREAD"):
        raise invalid_rule_set("Multiple actions only valid with WRITEREAD and UPDOWN")


def merge_metadata(*layers: Document | None) -> Document | None:
    """Merge metadata. A later layer overrides single tags and properties, and adds sensitive names."""
    present = [layer for layer in layers if layer is not None]
    if len(present) < 2:
        return present[0] if present else None
    merged: dict[str, Any] = {
        field: {name: value for layer in present for name, value in layer.get(field, {}).items()}
        for field in ("tags", "properties")
    }
    merged["sensitive"] = [name for layer in present for name in layer.get("sensitive", ())]
    return parse_metadata(merged)


def merge_rule_sets(*layers: Document | None) -> Document | None:
    """Merge rule sets. A later rule replaces an earlier one of the same name, and runs at the later position."""
    present = [layer for layer in layers if layer is not None]
    if not present:
        return None
    merged = dict(present[0])
    for layer in present[1:]:
        for field, value in layer.items():
            if field in RULE_PHASES:
                names = {rule.get("name") for rule in value}
                merged[field] = [
                    rule for rule in merged.get(field, ()) if rule.get("name") not in names
                ] + value
            else:
                merged[field] = value
    return {phase: merged[phase] for phase in RULE_PHASES if phase in merged} | merged
