"""What is in a cluster, as lines of text: topics with offsets, settings, quotas, users, ACLs and groups."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing

from pykbroker.client import acl_requests, credentials
from pykbroker.client.cluster import Cluster
from pykbroker.client.config_requests import (
    BROKER,
    CLIENT_METRICS,
    GROUP,
    KINDS,
    TOPIC,
    configs_of,
    with_settings,
)
from pykbroker.client.failure import Failed
from pykbroker.client.group_descriptions import all_groups
from pykbroker.client.group_offsets import committed
from pykbroker.client.quota_requests import TYPES, quotas_of
from pykbroker.client.topic_lookup import EARLIEST, LATEST, all_topics, offsets_at
from pykbroker.core.security.acls import AclFilter


def state_of(bootstrap: str) -> list[str]:
    """In an order of its own. Raises: Failed."""
    with closing(Cluster.reach(bootstrap, None)) as cluster:
        return sorted({*topics(cluster), *settings(cluster), *rights(cluster), *groups(cluster)})


def topics(cluster: Cluster) -> Iterator[str]:
    found = [topic for topic in all_topics(cluster) if not topic.is_internal]
    first, end = offsets_at(cluster, found, EARLIEST), offsets_at(cluster, found, LATEST)
    for topic in found:
        name = topic.name or ""
        yield from own_settings(cluster, TOPIC, name)
        for each in topic.partitions:
            place = name, each.partition_index
            replicas = list(each.replica_nodes)
            yield f"{name}-{each.partition_index}: {replicas}, offsets {first.get(place)} to {end.get(place)}"


def own_settings(cluster: Cluster, kind: int, name: str) -> Iterator[str]:
    for each in configs_of(cluster, kind, name):
        if each.is_own and not each.name.startswith("pykbroker."):
            yield f"{KINDS[kind]} {name or '(default)'}: {each.name}={each.value}"


def settings(cluster: Cluster) -> Iterator[str]:
    for name in ["", *map(str, cluster.nodes())]:
        yield from own_settings(cluster, BROKER, name)
    for kind in (CLIENT_METRICS, GROUP):
        for name in with_settings(cluster, kind):
            yield from own_settings(cluster, kind, name)
    for type in TYPES.values():
        for entity, quotas in quotas_of(cluster, {type: ""}, strict=False):
            yield f"quotas of {sorted(entity.items(), key=str)}: {sorted(quotas.items())}"


def rights(cluster: Cluster) -> Iterator[str]:
    for user, mechanisms in credentials.iterations_of(cluster).items():
        yield f"user {user}: {sorted(mechanisms.items())}"
    try:
        for acl in acl_requests.acls_found(cluster, AclFilter()):
            yield str(acl)
    except Failed:
        pass  # there is no authorizer


def groups(cluster: Cluster) -> Iterator[str]:
    for group in all_groups(cluster):
        yield f"group {group.name}: {group.state}, {sorted(committed(cluster, group.name).items())}"
