"""Reads the settings of a test broker as `pykbroker serve` would, and warns about those that cannot apply to it."""

from __future__ import annotations

import os
from collections.abc import Container, Mapping

from pykbroker.base.text.words import parse_list
from pykbroker.config.broker import LISTENER_PREFIX, base_setting
from pykbroker.config.config_providers import PROVIDERS, resolve_placeholders
from pykbroker.config.listener_prefixes import resolve_listener_prefixes
from pykbroker.config.loading import Layer, merge
from pykbroker.config.normalization import canonical_name, normalize_value
from pykbroker.testing.mistakes import warn

ID_SETTINGS = ("broker.id", "node.id")
QUORUM_SETTINGS = ("controller.quorum.voters", "controller.quorum.bootstrap.servers")
IN_MEMORY = "a test broker keeps its data in memory, or in the directory that data_dir= names"
NO_QUORUM = (
    "a test broker takes no part in a metadata quorum; kafka_cluster and Cluster start several brokers"
)
REASONS = {
    **dict.fromkeys(("log.dir", "log.dirs", "metadata.log.dir"), IN_MEMORY),
    "broker.session.timeout.ms": "a test broker has no metadata quorum; set zookeeper.session.timeout.ms",
}
"""Why a setting that `serve` uses has no effect on a test broker."""


def resolve_settings(defaults: Mapping[str, str], given: Mapping[str, str]) -> dict[str, str]:
    """Return the settings with aliases, placeholders, paths and listener prefixes resolved.

    Raises:
        ConfigError: A setting is invalid.
    """
    __tracebackhide__ = True
    for name, value in given.items():
        if reason := explain_no_effect(name, value):
            warn(f"{name}={value} has no effect: {reason}", may_fail=False)
    values = merge([Layer(dict(defaults), {}), Layer(dict(given), {})]).values
    if values.get(PROVIDERS):
        values = resolve_placeholders(values, os.environ)
    for name in given.keys() & values.keys():
        if (setting := base_setting(name)) is not None and setting.name.endswith(".location"):
            values[name] = normalize_value(name, values[name], "the test's settings", is_resolved=True)
    if any(name.startswith(LISTENER_PREFIX) for name in given):
        values = resolve_listener_prefixes(values, {})
    return values


def explain_no_effect(name: str, value: str) -> str | None:
    if name in QUORUM_SETTINGS and len(parse_list(value)) > 1:
        return NO_QUORUM
    if name == "process.roles" and parse_list(value) == ["controller"]:
        return NO_QUORUM
    return REASONS.get(name)


def without_id(settings: Mapping[str, object], names: Container[str]) -> dict[str, object]:
    """Return the settings for a cluster's brokers, whose IDs are their indexes."""
    __tracebackhide__ = True
    ids = [name for name in settings if canonical_name(name) in names]
    for name in ids:
        text = (
            f"{name}={settings[name]} has no effect: the brokers of a cluster have the IDs 0, 1, 2 and so on"
        )
        warn(text, may_fail=False)
    return {name: value for name, value in settings.items() if name not in ids}
