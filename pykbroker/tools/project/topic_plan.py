"""Plans the changes of topics. The broker validates each one, and only the settings that the folder names are compared."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING

from pykbroker.base.text.words import pluralize
from pykbroker.core.cluster.topics import unify_collision_chars
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.config_requests import TOPIC, alter_configs, describe_configs
from pykbroker.tools.client.errors import CommandError, require_success
from pykbroker.tools.client.retention_changes import deletion_warning
from pykbroker.tools.client.retries import polls
from pykbroker.tools.client.size_changes import single_segment_notice
from pykbroker.tools.client.topic_lookup import topic_metadata
from pykbroker.tools.client.topic_requests import GROWTH_WARNING, add_partitions, create_topic
from pykbroker.tools.project.plan import Plan
from pykbroker.tools.project.topics_file import DeclaredTopic, canonical_value
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from wire.messages.metadata import MetadataResponseTopic

FIT_HINT = "for a development broker, add --fit-replicas"


class TopicPlanner:
    """Adds to a plan. With `is_read_only`, a change that the user may not make is listed without validation."""

    def __init__(self, plan: Plan, cluster: Cluster, is_read_only: bool) -> None:
        self._plan = plan
        self._cluster = cluster
        self._is_read_only = is_read_only

    def add(self, topics: Mapping[str, DeclaredTopic]) -> None:
        """Compare the topics with the cluster. Raise CommandError if it cannot be read."""
        metadata = topic_metadata(self._cluster, topics) if topics else {}
        first_names: dict[str, str] = {}
        for name, topic in topics.items():
            # The broker validates each new topic alone, so it cannot see that two of them collide.
            first_name = first_names.setdefault(unify_collision_chars(name), name)
            if first_name != name:
                self._plan.add_problem(
                    f"topic {name} collides with {first_name}, because Kafka treats . and _ alike"
                )
            elif metadata[name].error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                self._add_creation(topic)
            else:
                require_success(metadata[name], f"topic {name}")
                self._compare_replicas(topic, metadata[name])
                self._compare_partitions(topic, len(metadata[name].partitions))
                self._compare_settings(topic)

    @contextmanager
    def _validation(self) -> Iterator[None]:
        """Turn the broker's rejection into a problem of the plan."""
        try:
            yield
        except CommandError as error:
            if error.code is None:
                raise
            hint = f"; {FIT_HINT}" if error.code == ErrorCode.INVALID_REPLICATION_FACTOR else ""
            if not (error.is_unauthorized and self._is_read_only):
                self._plan.add_problem(f"{error}{hint}")

    def _add_creation(self, topic: DeclaredTopic) -> None:
        details = [pluralize(topic.partitions, "partition") if topic.partitions else "default partitions"]
        if topic.replication_factor:
            details.append(f"replication factor {topic.replication_factor}")
        details += [f"{name}={value}" for name, value in topic.settings.items()]
        self._plan.lines.append(f"+ topic {topic.name}: {', '.join(details)}")
        with self._validation():
            self._create(topic, dry_run=True)
        self._plan.steps.append(partial(self._create, topic, dry_run=False))

    def _create(self, topic: DeclaredTopic, dry_run: bool) -> str:
        settings = [*topic.settings.items()]
        row = create_topic(
            self._cluster, topic.name, topic.partitions, topic.replication_factor, settings, dry_run=dry_run
        )
        require_success(row, f"topic {topic.name}", "CREATE")
        return f"Created topic {topic.name}."

    def _compare_replicas(self, topic: DeclaredTopic, metadata: MetadataResponseTopic) -> None:
        counts = {len(partition.replica_nodes) for partition in metadata.partitions}
        if topic.replication_factor is None or counts == {topic.replication_factor}:
            return
        has_enough_brokers = topic.replication_factor <= len(self._cluster.nodes())
        fix = (
            "change it with `kafka-reassign-partitions`, or in the folder" if has_enough_brokers else FIT_HINT
        )
        self._plan.add_problem(
            f"topic {topic.name} has the replication factor {' and '.join(map(str, sorted(counts)))}"
            f" instead of {topic.replication_factor}; {fix}"
        )

    def _compare_partitions(self, topic: DeclaredTopic, count: int) -> None:
        if topic.partitions is None or topic.partitions == count:
            return
        if topic.partitions < count:
            self._plan.add_problem(
                f"topic {topic.name} has {count} partitions instead of {topic.partitions}, and that number can only increase"
            )
            return
        self._plan.lines.append(f"~ topic {topic.name}: partitions {count} -> {topic.partitions}")
        self._plan.add_warning(GROWTH_WARNING)
        with self._validation():
            self._grow(topic.name, topic.partitions, dry_run=True)
        self._plan.steps.append(partial(self._grow, topic.name, topic.partitions, dry_run=False))

    def _grow(self, name: str, count: int, dry_run: bool) -> str:
        require_success(add_partitions(self._cluster, name, count, dry_run=dry_run), f"topic {name}", "ALTER")
        return f"Added partitions to topic {name}."

    def _compare_settings(self, topic: DeclaredTopic) -> None:
        if not topic.settings:
            return
        configs = {config.name: config for config in describe_configs(self._cluster, TOPIC, topic.name)}
        changes = {}
        for name, value in topic.settings.items():
            config = configs.get(name)
            if config is None or config.value is None:
                old = "(unset)"
            elif canonical_value(name, config.value) != value:
                old = config.value
            elif not config.is_override:  # It would follow a change of the broker's default.
                old = f"{config.value} (inherited)"
            else:
                continue
            changes[name] = value
            self._plan.lines.append(f"~ topic {topic.name}: {name} {old} -> {value}")
        if not changes:
            return

        with self._validation():
            self._alter(topic.name, changes, dry_run=True)
            self._plan.add_warning(single_segment_notice(self._cluster, TOPIC, topic.name, changes))
        if all(map(is_comparable, changes.items())):
            self._plan.add_warning(deletion_warning(self._cluster, TOPIC, topic.name, changes))
        self._plan.steps.append(partial(self._alter, topic.name, changes, dry_run=False))

    def _alter(self, name: str, changes: Mapping[str, str], dry_run: bool) -> str:
        alter_configs(self._cluster, TOPIC, name, changes, dry_run)
        return f"Updated topic {name}."


def wait_until_visible(cluster: Cluster, topics: Mapping[str, DeclaredTopic]) -> list[str]:
    """Wait until the cluster shows the applied topics, since Kafka responds before that. Return what still differs."""
    for _ in polls():
        remaining = Plan()
        TopicPlanner(remaining, cluster, is_read_only=True).add(topics)
        if not remaining.lines:
            break
    return remaining.lines


def is_comparable(change: tuple[str, str]) -> bool:
    """Return False for a retention that is not a number, whose effect cannot be computed."""
    name, value = change
    return name not in ("retention.ms", "retention.bytes") or value.removeprefix("-").isdecimal()
