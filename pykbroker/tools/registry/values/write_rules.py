"""The rules of a data contract that a serializer must execute before it writes a record.

pykbroker executes none. Skipping one could write a field that must be encrypted as clear text, under a schema ID that
says otherwise. So a schema with such a rule is refused, as by Confluent's serializers if they lack the rule's executor.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from pykbroker.errors import shorten
from pykbroker.tools.registry.contracts import merge_rule_sets, parse_rule_set, rules_of
from pykbroker.tools.registry.fields import Document

WRITE_MODES = ("WRITE", "WRITEREAD")
CLIENT_ENVIRONMENTS = ("ALL", "CLIENT")


class WriteRule(NamedTuple):
    """An enabled rule. A condition only validates records, and every other rule changes them."""

    name: str
    type: str
    is_condition: bool


def write_rules(version: Document, config: Document) -> tuple[WriteRule, ...]:
    """Return the rules of a schema version and of its subject's config. Raise ValueError if a rule set is malformed."""
    layers: list[Any] = [config.get("defaultRuleSet"), version.get("ruleSet"), config.get("overrideRuleSet")]
    rule_set = merge_rule_sets(*(parse_rule_set(layer) for layer in layers if layer))
    if rule_set is None or rule_set.get("enableAt", "ALL") not in CLIENT_ENVIRONMENTS:
        return ()
    return tuple(
        WriteRule(rule.get("name", ""), rule.get("type", ""), rule["kind"] == "CONDITION")
        for rule in rules_of(rule_set)
        if rule["mode"] in WRITE_MODES and not rule["disabled"]
    )


def reject_rules(rules: Sequence[WriteRule], subject: str, skips_conditions: bool) -> None:
    """Raise ValueError if there is a rule to execute. `subject` begins the message."""
    transforms = [rule for rule in rules if not rule.is_condition]
    blocking = transforms if transforms or skips_conditions else rules
    if not blocking:
        return
    names = shorten(", ".join(f"{rule.name!r} ({rule.type})" for rule in blocking), 200)
    fix = "use a serializer that executes them"
    if not transforms:
        fix += ", or skip the validation with `pykbroker produce --skip-conditions`"
    raise ValueError(f"{subject} has rules that pykbroker cannot execute: {names}; {fix}")
