"""API handlers that change the cluster and require `--write`. The page asks for confirmation before it calls them.

Bytes arrive in the encoding of json_bytes.py. When the page resends a record, it omits the parts that the user has not
edited, and the server copies them from the original. So they stay byte-identical, even if a browser cannot hold them.
"""

from __future__ import annotations

from typing import Any

from pykbroker.cli.web_console.asked import AskedValues
from pykbroker.cli.web_console.records import record_at
from pykbroker.client.cluster import PATIENCE_MS, Cluster
from pykbroker.client.config_requests import TOPIC, change_configs
from pykbroker.client.failure import require_success
from pykbroker.client.group_offsets import set_offsets
from pykbroker.client.offset_reset import planned
from pykbroker.client.offset_target import target_from
from pykbroker.client.partitioner import partition_of
from pykbroker.client.record_writer import RecordWriter
from pykbroker.client.topic_requests import create_topic, delete_topics
from pykbroker.machine.clock import SystemClock
from wire.records.record import Record


def make_topic(cluster: Cluster, params: AskedValues) -> Any:
    """Create topic `name` with `settings`. `partitions` and `replicas` default to the broker's settings."""
    name = params.text("name")
    numbers = params.number_if_any("partitions", 1), params.number_if_any("replicas", 1)
    row = create_topic(cluster, name, *numbers, params.pairs("settings"))
    require_success(row, f"topic {name}")
    return {"name": name}


def delete_topic(cluster: Cluster, params: AskedValues) -> Any:
    name = params.text("name")
    for row in delete_topics(cluster, [name]):
        require_success(row, f"topic {name}")
    return {"name": name}


def change_setting(cluster: Cluster, params: AskedValues) -> Any:
    """Set `setting` of `topic` to `value`, or delete it if `value` is absent. Without `execute=1`, only validate."""
    topic, setting = params.text("topic"), params.text("setting")
    value = params.text("value") if params.has("value") else None
    change_configs(cluster, TOPIC, topic, {setting: value}, dry_run=not params.number("execute", 0, 0, 1))
    return {"topic": topic}


def reset_group(cluster: Cluster, params: AskedValues) -> Any:
    """Plan a reset of group `name` for `topic` (default: all), and apply it if `execute=1`.

    `to` has the syntax of `pykbroker group reset --to`.
    """
    name, topic = params.text("name"), params.text("topic", "")
    steps = planned(cluster, name, target_from(params.text("to"), "to"), [topic] if topic else [])
    if params.number("execute", 0, 0, 1):
        set_offsets(cluster, name, {step.place: step.new for step in steps})
    return [
        {"topic": step.place[0], "partition": step.place[1], "committed": step.now, "new": step.new}
        for step in steps
    ]


EMPTY_RECORD = Record(0, 0, None, None, [])


def write_record(cluster: Cluster, params: AskedValues) -> Any:
    """Produce a record with `key`, `value`, `headers` and the current time to `topic`.

    The key selects the partition unless `partition` is given. `like` has the topic, partition and offset of an existing
    record, which supplies the absent parts. The key and the value can be JSON to serialize with a schema.
    """
    topic, like = params.text("topic"), params.part_if_any("like")
    if like is None:
        original = EMPTY_RECORD
        params.require("value")
    else:
        original = record_at(cluster, like.text("topic"), like.number("partition"), like.number("offset"))
    record = Record(
        0,
        SystemClock().now_ms(),
        params.by_schema("key", f"{topic}-key", original.key),
        params.by_schema("value", f"{topic}-value", original.value),
        params.headers("headers", original.headers),
    )
    writer = RecordWriter(cluster, topic, patience_ms=PATIENCE_MS)
    partition = params.number_if_any("partition")
    writer.write_to(partition_of(record.key, writer.partitions) if partition is None else partition, [record])
    return {"written": 1}
