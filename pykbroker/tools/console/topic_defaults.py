"""The value that a topic's setting takes if its override is deleted."""

from __future__ import annotations

from pykbroker.config.broker import SYNONYM_GROUPS, UNIT_MS
from pykbroker.config.topic import SYNONYMS, TOPIC
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.config_requests import BROKER, Config, describe_configs
from pykbroker.tools.client.errors import CommandError


def default_value(cluster: Cluster, setting: Config) -> str | None:
    """Return None if the default is unknown, because the user may not read it or the brokers disagree."""
    if not setting.is_override:
        return setting.value
    if len(setting.synonyms) > 1:
        return setting.synonyms[1][1]
    if setting.name not in SYNONYMS:
        return TOPIC[setting.name].default if setting.name in TOPIC else None

    # A topic's description omits a default in another unit, such as log.retention.hours for retention.ms.
    try:
        values = {broker_value(cluster, node, setting.name) for node in cluster.nodes()}
    except CommandError:
        return None
    return values.pop() if len(values) == 1 else None


def broker_value(cluster: Cluster, node: int, setting: str) -> str | None:
    """Return one broker's default for a topic setting, in the unit of that setting."""
    synonym = SYNONYMS[setting]
    names = next((group for group in SYNONYM_GROUPS if group[0] == synonym), (synonym,))
    values = {row.name: row.value for row in describe_configs(cluster, BROKER, str(node))}
    for name in names:
        value = values.get(name)
        if value is None:
            continue
        unit_ms = UNIT_MS.get(name.rpartition(".")[2])
        if unit_ms is None:
            return value
        return str(max(int(value) * unit_ms, -1))  # -1 means unlimited in every unit.
    return None
