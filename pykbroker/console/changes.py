"""API handlers that change the cluster and require `--write`. The page asks for confirmation before it calls them.

Bytes arrive in the encoding of json_bytes.py. When the page resends a record, it omits the parts that the user has not
edited, and the server copies them from the original. So they stay byte-identical, even if a browser cannot hold them.
"""

from __future__ import annotations

from typing import Any

from pykbroker.client.cluster import RETRY_TIMEOUT_MS, Cluster
from pykbroker.client.config_requests import TOPIC, alter_configs
from pykbroker.client.errors import broker_error, require_success
from pykbroker.client.group_descriptions import delete_group
from pykbroker.client.group_offsets import set_offsets
from pykbroker.client.offset_reset import plan_reset
from pykbroker.client.offset_target import parse_target
from pykbroker.client.partitioner import partition_for_key
from pykbroker.client.record_writer import RecordWriter
from pykbroker.client.retention_changes import deletion_warning
from pykbroker.client.topic_requests import create_topic, delete_topics
from pykbroker.console.params import Params
from pykbroker.console.records import read_record
from pykbroker.machine.clock import SystemClock
from wire.records.record import Record


def handle_create_topic(cluster: Cluster, params: Params) -> Any:
    """Create topic `name` with `settings`. `partitions` and `replicas` default to the broker's settings."""
    name = params.text("name")
    numbers = params.optional_number("partitions", 1), params.optional_number("replicas", 1)
    row = create_topic(cluster, name, *numbers, params.pairs("settings"))
    require_success(row, f"topic {name}", "CREATE")
    return {"name": name}


def delete_topic(cluster: Cluster, params: Params) -> Any:
    name = params.text("name")
    for row in delete_topics(cluster, [name]):
        require_success(row, f"topic {name}", "DELETE")
    return {"name": name}


def change_setting(cluster: Cluster, params: Params) -> Any:
    """Set `setting` of `topic` to `value`, or delete it if `value` is absent.

    Without `execute=1`, only validate, and return a `warning` if the change would delete records.
    """
    topic, setting = params.text("topic"), params.text("setting")
    value = params.text("value") if params.has("value") else None
    dry_run = not params.number("execute", 0, 0, 1)
    alter_configs(cluster, TOPIC, topic, {setting: value}, dry_run)
    warning = deletion_warning(cluster, TOPIC, topic, {setting: value}) if dry_run else None
    return {"topic": topic, "warning": warning}


def handle_delete_group(cluster: Cluster, params: Params) -> Any:
    """Delete group `name` with its committed offsets. The broker rejects this while the group has members."""
    name = params.text("name")
    if error := delete_group(cluster, name):
        raise broker_error(error.code, error.message, f"group {name}", "DELETE")
    return {"name": name}


def reset_group(cluster: Cluster, params: Params) -> Any:
    """Plan a reset of group `name` for `topic` (default: all), and apply it if `execute=1`.

    `to` has the syntax of `pykbroker group reset --to`.
    """
    name, topic = params.text("name"), params.text("topic", "")
    steps = plan_reset(cluster, name, parse_target(params.text("to"), "to"), [topic] if topic else [])
    if params.number("execute", 0, 0, 1):
        set_offsets(cluster, name, {step.topic_partition: step.new for step in steps})
    return [
        {
            "topic": step.topic_partition[0],
            "partition": step.topic_partition[1],
            "committed": step.current,
            "new": step.new,
        }
        for step in steps
    ]


EMPTY_RECORD = Record(0, 0, None, None, [])


def write_record(cluster: Cluster, params: Params) -> Any:
    """Produce a record with `key`, `value`, `headers` and the current time to `topic`.

    The key selects the partition unless `partition` is given. `like` has the topic, partition and offset of an existing
    record, which supplies the absent parts. The key and the value can be JSON to serialize with a schema.
    """
    topic, like = params.text("topic"), params.optional_object("like")
    if like is None:
        original = EMPTY_RECORD
        params.require("value")
    else:
        original = read_record(cluster, like.text("topic"), like.number("partition"), like.number("offset"))
    record = Record(
        0,
        SystemClock().now_ms(),
        params.octets_or_json("key", f"{topic}-key", original.key),
        params.octets_or_json("value", f"{topic}-value", original.value),
        params.headers("headers", original.headers),
    )
    writer = RecordWriter(cluster, topic, delivery_timeout_ms=RETRY_TIMEOUT_MS)
    partition = params.optional_number("partition")
    writer.write_records(
        partition_for_key(record.key, writer.partitions) if partition is None else partition, [record]
    )
    return {"written": 1}
