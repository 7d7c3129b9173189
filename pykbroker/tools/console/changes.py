"""The changes of topics and groups that `--write` allows. Each function builds one, as pending_changes.py describes."""

from __future__ import annotations

from datetime import UTC, timezone
from functools import partial

from pykbroker.base.text.times import EXAMPLE, parse_time
from pykbroker.base.web.web_server import HttpError
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.config_requests import TOPIC, alter_configs, describe_configs
from pykbroker.tools.client.errors import CommandError, broker_error, require_success
from pykbroker.tools.client.group_descriptions import delete_group, describe_group, require_inactive
from pykbroker.tools.client.group_offsets import current_offsets, set_offsets
from pykbroker.tools.client.offset_reset import plan_reset
from pykbroker.tools.client.offset_target import Target, parse_target
from pykbroker.tools.client.retention_changes import deletion_warning
from pykbroker.tools.client.topic_lookup import offset_bounds, require_topics
from pykbroker.tools.client.topic_requests import DELETION_WARNINGS, create_topic, delete_topics
from pykbroker.tools.console.params import Params
from pykbroker.tools.console.pending_changes import Change
from pykbroker.tools.console.topic_defaults import default_value
from wire.errors import ErrorCode

MAX_INT16 = 2**15 - 1
MAX_INT32 = 2**31 - 1
ACTIVE_GROUP_ERRORS = (
    ErrorCode.UNKNOWN_MEMBER_ID,
    ErrorCode.REBALANCE_IN_PROGRESS,
    ErrorCode.ILLEGAL_GENERATION,
    ErrorCode.NON_EMPTY_GROUP,
)


def plan_topic_creation(cluster: Cluster, params: Params) -> Change:
    """Create topic `name` with `settings`. `partitions` and `replicas` default to the broker's settings."""
    name = params.text("name")
    partitions = params.optional_number("partitions", 1, MAX_INT32)
    replicas = params.optional_number("replicas", 1, MAX_INT16)
    settings = params.pairs("settings")
    row = create_topic(cluster, name, partitions, replicas, settings, dry_run=True)
    require_success(row, f"topic {name}", "CREATE")

    # A broker reports its defaults only to a user who may describe the topic's settings.
    if row.num_partitions > 0:
        partitions = row.num_partitions
        replicas = row.replication_factor

    def apply(cluster: Cluster) -> None:
        require_success(
            create_topic(cluster, name, partitions, replicas, settings), f"topic {name}", "CREATE"
        )

    return Change({"name": name, "partitions": partitions, "replicas": replicas, "settings": settings}, apply)


def plan_topic_deletion(cluster: Cluster, params: Params) -> Change:
    """Delete topic `name`."""
    name = params.text("name")
    (topic,) = require_topics(cluster, [name])
    first, end = offset_bounds(cluster, [topic])
    counts = [end[partition] - first[partition] for partition in first.keys() & end.keys()]
    preview = {
        "offsets": sum(counts),
        "uncounted_partitions": len(topic.partitions) - len(counts),
        "warning": DELETION_WARNINGS.get(name),
    }

    def apply(cluster: Cluster) -> None:
        for row in delete_topics(cluster, [name]):
            require_success(row, f"topic {name}", "DELETE")

    return Change(preview, apply, [topic])


def plan_setting_change(cluster: Cluster, params: Params) -> Change:
    """Set `setting` of `topic` to `value`, or restore its default if `value` is absent."""
    name = params.text("topic")
    setting = params.text("setting")
    value = params.text("value") if params.has("value") else None
    topics = require_topics(cluster, [name])
    alter_configs(cluster, TOPIC, name, {setting: value}, dry_run=True)

    current = next((row for row in describe_configs(cluster, TOPIC, name) if row.name == setting), None)
    new_value = value
    if value is None and current is not None:
        new_value = default_value(cluster, current)
    preview = {
        "current": current and current.value,
        "new": new_value,
        "is_default": value is None,
        "warning": deletion_warning(cluster, TOPIC, name, {setting: value}),
    }
    return Change(preview, partial(alter_configs, kind=TOPIC, name=name, changes={setting: value}), topics)


def plan_group_deletion(cluster: Cluster, params: Params) -> Change:
    """Delete group `name` with its committed offsets."""
    name = params.text("name")
    group = describe_group(cluster, name)
    require_inactive(group, "only an empty group can be deleted")

    def apply(cluster: Cluster) -> None:
        if error := delete_group(cluster, name):
            raise broker_error(error.code, error.message, f"group {name}", "DELETE")

    return Change({"partitions": len(current_offsets(cluster, group))}, apply)


def plan_group_reset(cluster: Cluster, params: Params) -> Change:
    """Reset group `name` for `topic` (default: all). `to` has the syntax of `pykbroker group reset --to`."""
    name = params.text("name")
    topic = params.text("topic", "")
    target = parse_reset_target(params.text("to"))
    steps = plan_reset(cluster, name, target, [topic] if topic else [])
    offsets = {step.topic_partition: step.new for step in steps}

    def apply(cluster: Cluster) -> None:
        try:
            set_offsets(cluster, name, offsets)
        except CommandError as error:
            if error.code in ACTIVE_GROUP_ERRORS and not error.may_have_been_applied:
                require_inactive(describe_group(cluster, name), "a consumer has joined since the preview")
            raise

    is_time = target.offset is None and target.time is not None and target.time >= 0
    rows = [
        {
            "topic": step.topic_partition[0],
            "partition": step.topic_partition[1],
            "committed": step.current,
            "new": step.new,
        }
        for step in steps
    ]
    return Change(
        {"time_ms": target.time if is_time else None, "rows": rows},
        apply,
        require_topics(cluster, {topic for topic, _ in offsets}),
    )


def parse_reset_target(text: str) -> Target:
    """Parse a target without using this machine's time zone, which may not be the user's."""
    target = parse_target(text, "reset to")
    if target.time is None or not depends_on_zone(text):
        return target
    if target.offset is not None:  # A number such as 20261220 is also a date.
        return Target(offset=target.offset)
    raise HttpError(400, f"the time zone of {text} is unknown; write the time like {EXAMPLE}")


def depends_on_zone(text: str) -> bool:
    try:
        return parse_time(text, 0, UTC) != parse_time(text, 0, timezone.max)
    except ValueError:  # This is a keyword.
        return False
