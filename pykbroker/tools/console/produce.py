"""Build a record to produce, either a new one or an edited copy. pending_changes.py describes how it is then sent.

Bytes arrive in the encoding of json_bytes.py. When the page resends a record, it omits the parts that the user has not
edited, and the server copies them from the original. So they stay byte-identical, even if a browser cannot hold them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.web.web_server import HttpError
from pykbroker.core.cluster.topics import is_internal
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.key_placement import infer_placement
from pykbroker.tools.client.partitioner import CRC32, partition_for_key
from pykbroker.tools.client.record_writer import MAY_BE_STORED, RecordWriter
from pykbroker.tools.client.target_topic import TargetTopic
from pykbroker.tools.client.topic_lookup import require_topics, select_partitions
from pykbroker.tools.console.chunk_reader import AbortedRecord
from pykbroker.tools.console.opened_record import read_record, record_document
from pykbroker.tools.console.params import Params
from pykbroker.tools.console.pending_changes import Change
from pykbroker.tools.console.record_encoding import build_part, schema_warnings
from pykbroker.tools.decoding.decoded_record import DecodedRecord
from wire.records.batch import Codec
from wire.records.record import Record

if TYPE_CHECKING:
    from wire.messages.metadata import MetadataResponseTopic

NO_ORIGINAL = DecodedRecord("", -1, Record(0, 0, None, None, []))


def plan_record(cluster: Cluster, params: Params) -> Change:
    """Produce a record with `key`, `value` and `headers` to `topic`, and to `partition` if that is given.

    `like` names an existing record as for `read_record`, which supplies the absent parts. The key and the value
    can be {"schema": JSON}, whose Protobuf messages `key_message` and `value_message` select.
    """
    name = params.text("topic")
    (topic,) = require_topics(cluster, [name])
    like = params.optional_object("like")
    if like is None:
        original = NO_ORIGINAL
        params.require("value")
    else:
        original = read_record(cluster, like)

    headers = params.headers("headers", original.record.headers)
    key = build_part(cluster, params, "key", original, headers)
    value = build_part(cluster, params, "value", original, headers)
    partition, reason = choose_partition(
        cluster, topic, params.optional_number("partition"), key, value, original
    )
    built = DecodedRecord(name, partition, Record(0, 0, key, value, headers), params.schemas)
    require_accepted(cluster, name, built.record)

    def apply(cluster: Cluster) -> None:
        record = Record(0, SystemClock().now_ms(), key, value, headers)
        try:
            RecordWriter(cluster, name).write_records(partition, [record])
        except CommandError as error:
            error.args = (str(error).replace(MAY_BE_STORED, "the record may have been written"),)
            raise

    warnings = [*schema_warnings(built, original)]
    if isinstance(original.record, AbortedRecord):
        warnings.append("The transaction of the original was aborted. Every consumer will read this copy.")
    preview = record_document(built) | {
        "topic": name,
        "partition": partition,
        "partition_reason": reason,
        "warnings": warnings,
    }
    header_bytes = sum(len(header) + len(data or b"") for header, data in headers)
    return Change(preview, apply, [topic], record_bytes=len(key or b"") + len(value or b"") + header_bytes)


def require_accepted(cluster: Cluster, topic: str, record: Record) -> None:
    """Reject a record that the broker would reject."""
    if is_internal(topic):
        raise HttpError(400, f"topic {topic} is internal, so only the brokers write to it")
    try:
        TargetTopic(cluster, topic).check(record, Codec.NONE)
    except ValueError as error:
        raise HttpError(400, f"this record cannot be produced: {error}") from None


def choose_partition(
    cluster: Cluster,
    topic: MetadataResponseTopic,
    requested: int | None,
    key: bytes | None,
    value: bytes | None,
    original: DecodedRecord,
) -> tuple[int, str]:
    """Return the partition, and the reason for it: "requested", "original", "key", "key-crc32" or "random"."""
    if requested is not None:
        select_partitions(topic, [requested])
        return requested, "requested"
    # The original's producer may have another partitioner, and records with one key must stay together.
    if original.topic == topic.name and original.record.key == key:
        return original.partition, "original"
    if key is None:
        return partition_for_key(None, len(topic.partitions)), "random"

    placement = infer_placement(cluster, topic.name or "")
    if value is None and placement.misfit is not None:
        raise HttpError(
            400, f"a tombstone could miss its key, because {placement.misfit}; enter the key's partition"
        )
    reason = "key-crc32" if placement.partitioner == CRC32 else "key"
    return partition_for_key(key, len(topic.partitions), placement.partitioner), reason
