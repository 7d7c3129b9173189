"""Describe a cluster as lines of text: its topics and offsets, configs, quotas, users, ACLs and groups."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing

from pykbroker.core.security.acls import AclFilter
from pykbroker.tools.client import acl_requests, credentials
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.config_requests import (
    BROKER,
    CLIENT_METRICS,
    GROUP,
    RESOURCE_NAMES,
    TOPIC,
    describe_configs,
    list_config_resources,
)
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.group_descriptions import list_all_groups
from pykbroker.tools.client.group_offsets import committed_offsets
from pykbroker.tools.client.quota_requests import ENTITY_TYPES, describe_client_quotas
from pykbroker.tools.client.reassignment_requests import list_reassignments
from pykbroker.tools.client.topic_lookup import EARLIEST, LATEST, all_topics, list_offsets

REASSIGNING = "a reassignment is in progress"


def cluster_state(bootstrap: str) -> list[str]:
    """Return the sorted lines. Raises CommandError if a request fails."""
    with closing(Cluster.bootstrap(bootstrap, None)) as cluster:
        return sorted({*topics(cluster), *settings(cluster), *users_and_acls(cluster), *groups(cluster)})


def topics(cluster: Cluster) -> Iterator[str]:
    if list_reassignments(cluster):
        yield REASSIGNING
    found = [topic for topic in all_topics(cluster) if not topic.is_internal]
    first, end = list_offsets(cluster, found, EARLIEST), list_offsets(cluster, found, LATEST)
    for topic in found:
        name = topic.name or ""
        yield from overrides(cluster, TOPIC, name)
        for each in topic.partitions:
            key = name, each.partition_index
            replicas = list(each.replica_nodes)
            yield f"{name}-{each.partition_index}: {replicas}, offsets {first.get(key)} to {end.get(key)}"


def overrides(cluster: Cluster, kind: int, name: str) -> Iterator[str]:
    for each in describe_configs(cluster, kind, name):
        if each.is_override and not each.name.startswith("pykbroker."):
            yield f"{RESOURCE_NAMES[kind]} {name or '(default)'}: {each.name}={each.value}"


def settings(cluster: Cluster) -> Iterator[str]:
    for name in ["", *map(str, cluster.nodes())]:
        yield from overrides(cluster, BROKER, name)
    for kind in (CLIENT_METRICS, GROUP):
        for name in list_config_resources(cluster, kind):
            yield from overrides(cluster, kind, name)
    for type in ENTITY_TYPES.values():
        for entity, quotas in describe_client_quotas(cluster, {type: ""}, strict=False):
            yield f"quotas of {sorted(entity.items(), key=str)}: {sorted(quotas.items())}"


def users_and_acls(cluster: Cluster) -> Iterator[str]:
    for user, mechanisms in credentials.describe_credentials(cluster).items():
        yield f"user {user}: {sorted(mechanisms.items())}"
    try:
        for acl in acl_requests.describe_acls(cluster, AclFilter()):
            yield str(acl)
    except CommandError:
        pass  # The cluster has no authorizer.


def groups(cluster: Cluster) -> Iterator[str]:
    for group in list_all_groups(cluster):
        yield f"group {group.name}: {group.state}, {sorted(committed_offsets(cluster, group.name).items())}"
