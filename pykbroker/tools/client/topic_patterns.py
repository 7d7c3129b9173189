"""Arguments that name topics, or match them with the wildcards of a shell. No topic's name can contain those."""

from __future__ import annotations

from collections.abc import Sequence
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING

from pykbroker.core.cluster.topics import is_internal
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import NotFound
from pykbroker.tools.client.topic_lookup import all_topics, require_topics

if TYPE_CHECKING:
    from wire.messages.metadata import MetadataResponseTopic

WILDCARDS = frozenset("*?[")


def is_pattern(argument: str) -> bool:
    return not WILDCARDS.isdisjoint(argument)


def is_one_topic(arguments: Sequence[str]) -> bool:
    """Return whether the arguments can only mean one topic, so that the form of an output does not depend on the cluster."""
    return len(set(arguments)) == 1 and not is_pattern(arguments[0])


def matches(topic: str, argument: str) -> bool:
    """Return whether an argument selects a topic. An internal topic has to be named."""
    return topic == argument or (fnmatchcase(topic, argument) and not is_internal(topic))


def find_topics(cluster: Cluster, arguments: Sequence[str]) -> list[MetadataResponseTopic]:
    """Return the metadata of each selected topic once. Raise NotFound for an argument that selects none."""
    existing = [each.name or "" for each in all_topics(cluster)] if any(map(is_pattern, arguments)) else []
    names = []
    for argument in arguments:
        selected = (
            [name for name in existing if matches(name, argument)] if is_pattern(argument) else [argument]
        )
        if not selected:
            raise NotFound(f"no topic matches {argument}; `pykbroker topic list` lists the topics")
        names += selected
    return require_topics(cluster, names)
