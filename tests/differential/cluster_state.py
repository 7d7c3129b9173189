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
    RESOURCE_NAMES,
    TOPIC,
    describe_configs,
    list_config_resources,
)
from pykbroker.client.errors import CommandError
from pykbroker.client.group_descriptions import list_all_groups
from pykbroker.client.group_offsets import committed_offsets
from pykbroker.client.quota_requests import ENTITY_TYPES, describe_client_quotas
from pykbroker.client.topic_lookup import EARLIEST, LATEST, all_topics, list_offsets
from pykbroker.core.security.acls import AclFilter


def state_of(bootstrap: str) -> list[str]:
    """In an order of its own. Raises: Failed."""
    with closing(Cluster.bootstrap(bootstrap, None)) as cluster:
        return sorted({*topics(cluster), *settings(cluster), *rights(cluster), *groups(cluster)})


def topics(cluster: Cluster) -> Iterator[str]:
    found = [topic for topic in all_topics(cluster) if not topic.is_internal]
    first, end = list_offsets(cluster, found, EARLIEST), list_offsets(cluster, found, LATEST)
    for topic in found:
        name = topic.name or ""
        yield from own_settings(cluster, TOPIC, name)
        for each in topic.partitions:
            place = name, each.partition_index
            replicas = list(each.replica_nodes)
            yield f"{name}-{each.partition_index}: {replicas}, offsets {first.get(place)} to {end.get(place)}"


def own_settings(cluster: Cluster, kind: int, name: str) -> Iterator[str]:
    for each in describe_configs(cluster, kind, name):
        if each.is_override and not each.name.startswith("pykbroker."):
            yield f"{RESOURCE_NAMES[kind]} {name or '(default)'}: {each.name}={each.value}"


def settings(cluster: Cluster) -> Iterator[str]:
    for name in ["", *map(str, cluster.nodes())]:
        yield from own_settings(cluster, BROKER, name)
    for kind in (CLIENT_METRICS, GROUP):
        for name in list_config_resources(cluster, kind):
            yield from own_settings(cluster, kind, name)
    for type in ENTITY_TYPES.values():
        for entity, quotas in describe_client_quotas(cluster, {type: ""}, strict=False):
            yield f"quotas of {sorted(entity.items(), key=str)}: {sorted(quotas.items())}"


def rights(cluster: Cluster) -> Iterator[str]:
    for user, mechanisms in credentials.describe_credentials(cluster).items():
        yield f"user {user}: {sorted(mechanisms.items())}"
    try:
        for acl in acl_requests.describe_acls(cluster, AclFilter()):
            yield str(acl)
    except CommandError:
        pass  # there is no authorizer


def groups(cluster: Cluster) -> Iterator[str]:
    for group in list_all_groups(cluster):
        yield f"group {group.name}: {group.state}, {sorted(committed_offsets(cluster, group.name).items())}"
