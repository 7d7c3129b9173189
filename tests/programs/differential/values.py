"""The field values of random requests: mostly existing names and IDs, often similar ones, and sometimes invalid ones.

VALUES maps `Struct.field`, `Api.field` or `field` to a function that generates the value. All randomness
comes from the pool.
"""

from __future__ import annotations

import random
import struct
from collections.abc import Callable
from functools import partial
from typing import Any

from tests.programs.differential.replay import USERS
from tests.programs.differential.request_identities import (
    MULTI_PARTITION,
    OFFSETS,
    PREFIX,
    PRODUCERS,
    SINGLE_PARTITION,
    ClientIdentities,
)
from wire.records.batch import TRANSACTIONAL_BIT, Codec
from wire.records.record import Record, build_batch
from wire.schema import Bool, Bytes, Records, String, Type, Uint16, Uuid

COMPACTED = f"{PREFIX}-compacted"
NOW_MS = 1_700_000_000_000
INT32_MAX = 2**31 - 1
HOUR_MS = 3_600_000
UNKNOWN_ID = b"\1" * 16
TOPIC_SETTINGS = {  # The first value of each is valid, and has no time-dependent effect.
    "retention.ms": ("-1", "x", "-2", ""),
    "cleanup.policy": ("compact", "delete", "compact,delete", "delete,compact", "burn", ""),
    "max.message.bytes": ("100000", "200", "-1", "1.5"),
    "segment.bytes": ("1048576", "100000000", "13"),
    "message.timestamp.type": ("CreateTime", "LogAppendTime", "createtime"),
    "min.insync.replicas": ("1", "2", "0"),
    "compression.type": ("producer", "zstd", "uncompressed", "brotli"),
    "unclean.leader.election.enable": ("true", "false", "maybe"),
    "min.cleanable.dirty.ratio": ("0.5", "1.5", "x"),
    "leader.replication.throttled.replicas": ("*", "0:1", "0:1,1:0", "x", ""),
    "no.such.setting": ("1",),
    "": ("1",),
}
GROUP_SETTINGS = {
    "consumer.session.timeout.ms": ("50000", "1", "x"),
    "consumer.heartbeat.interval.ms": ("6000", "1", "-1"),
    "share.auto.offset.reset": ("earliest", "latest", "by_duration:PT1H", "by_duration:x", "none"),
    "share.isolation.level": ("read_committed", "read_uncommitted", "x"),
    "share.record.lock.duration.ms": ("30000", "1"),
    "streams.num.standby.replicas": ("1", "-1", "100"),
    "consumer.assignment.interval.ms": ("0", "-1"),
    "no.such.setting": ("1",),
    "": ("1",),
}
BROKER_SETTINGS = {
    "message.max.bytes": ("1048588", "-1", "x"),
    "log.cleaner.threads": ("2", "1", "0", "x"),
    "background.threads": ("10", "0", "1000"),
    "compression.type": ("producer", "brotli"),
    "max.connections": ("10000", "-1"),
    "log.segment.bytes": ("1073741824", "13"),
    "broker.id": ("1",),  # read-only
    "offsets.retention.minutes": ("10080",),
    "no.such.setting": ("1",),
    "": ("1",),
}
METRICS_SETTINGS = {
    "metrics": ("org.apache.kafka.", "*", ""),
    "interval.ms": ("600000", "1", "x"),  # Earlier pushes are rejected.
    "match": ("client_id=x", "client_software_name=apache.*", "color=blue", "client_id=("),
    "no.such.setting": ("1",),
    "": ("1",),
}
# The settings by resource type.
SETTINGS = {2: TOPIC_SETTINGS, 4: BROKER_SETTINGS, 16: METRICS_SETTINGS, 32: GROUP_SETTINGS}
QUOTAS = {  # the quota keys to try for each entity type
    "user": ("producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"),
    "client-id": (
        "producer_byte_rate",
        "consumer_byte_rate",
        "request_percentage",
        "connection_creation_rate",
    ),
    "ip": ("connection_creation_rate", "producer_byte_rate"),
}


class ValuePool:
    """The state of a round: its random generator, its names, and the IDs from responses by kind."""

    def __init__(self, source: random.Random) -> None:
        self.random = source
        self.ids: dict[str, list[Any]] = {}
        self.groups = [OFFSETS, f"{PREFIX}-members", f"{PREFIX}-third"]
        self.identities = ClientIdentities(source)
        self.identity_fields: dict[str, Any] = {}  # the fields that identify this request's client
        self.drawn: dict[str, Any] = {}  # the last value of each field
        self.api = ""
        self.version = 0
        self.setting = "retention.ms"
        self.by_id = False  # whether this request identifies topics by ID

    def pick(self, *weighted: tuple[float, Any]) -> Any:
        """Choose a value from (weight, value) pairs. If it is callable, return its result."""
        values = [value for _, value in weighted]
        chosen = self.random.choices(values, [weight for weight, _ in weighted])[0]
        return chosen() if callable(chosen) else chosen

    def one_of(self, *values: Any) -> Any:
        return self.random.choice(values)

    def known(self, kind: str, otherwise: Any) -> Any:
        """Choose one of the six newest IDs of this kind, or return `otherwise` if there is none."""
        found = self.ids.get(kind, [])[-6:]
        return self.random.choice(found) if found else otherwise


def default_value(pool: ValuePool, type_: Type) -> Any:
    """Return a random value for a field that VALUES does not list."""
    if type_ is Bool:
        return pool.one_of(True, False)
    if type_ is String:
        return pool.one_of("", "x")
    if type_ in (Bytes, Records):
        return pool.one_of(b"", b"x")
    if type_ is Uuid:
        return bytes(16)
    return pool.one_of(0, 1, 2) if type_ is Uint16 else pool.one_of(0, 1, -1, 2)


def batch(count: int = 1, **fields: Any) -> bytes:
    """Return a record batch with fixed timestamps in the past."""
    rows = [Record(i, NOW_MS + i, b"k%d" % (i % 2), b"v%d" % i, [("h", b"x")]) for i in range(count)]
    return bytes(build_batch(rows, **fields))


def _topic(pool: ValuePool) -> str:
    return str(
        pool.pick(
            (
                6,
                lambda: pool.one_of(
                    SINGLE_PARTITION, SINGLE_PARTITION, MULTI_PARTITION, MULTI_PARTITION, COMPACTED
                ),
            ),
            (2, lambda: f"{PREFIX}-new{pool.random.randint(0, 2)}"),
            (1, f"{PREFIX}-unknown"),
            (0.5, lambda: pool.one_of("", "a b", ".", "..", f"{PREFIX}-{'n' * 250}", "ü")),
        )
    )


def _new_topic(pool: ValuePool) -> str:
    return str(
        pool.pick(
            (6, lambda: f"{PREFIX}-new{pool.random.randint(0, 2)}"),
            (2, lambda: pool.one_of(SINGLE_PARTITION, f"{PREFIX}_new.0", f"{PREFIX}.new_0")),
            (1, lambda: pool.one_of("", "a b", ".", "..", f"{PREFIX}-{'n' * 250}", "ü")),
        )
    )


def _topic_id(pool: ValuePool) -> bytes:
    return bytes(pool.pick((8, lambda: pool.known("topic id", bytes(16))), (1, UNKNOWN_ID), (1, bytes(16))))


def topic_or_none(pool: ValuePool) -> str | None:
    return None if pool.by_id else _topic(pool)


def _id_if_no_name(pool: ValuePool) -> bytes:
    """Return a topic ID if the name is null. Kafka versions disagree about an entry that has neither."""
    if not pool.by_id:
        return bytes(16)
    found = _topic_id(pool)
    return UNKNOWN_ID if found == bytes(16) else found


def _partition(pool: ValuePool) -> int:
    return int(pool.pick((8, 0), (3, 1), (1, 2), (1, 3), (0.5, -1), (0.5, 1000)))


def _group(pool: ValuePool) -> str:
    return str(pool.pick((8, lambda: pool.one_of(*pool.groups)), (1, f"{PREFIX}-nobody"), (1, "")))


def _share_group(pool: ValuePool) -> str:
    return str(pool.pick((5, f"{PREFIX}-sharers"), (1, lambda: _group(pool))))


def _member(pool: ValuePool) -> str:
    return str(pool.pick((6, lambda: pool.known("member id", "")), (3, ""), (1, "nobody")))


def _generation(pool: ValuePool) -> int:
    return int(pool.pick((4, 1), (3, 2), (1, 3), (2, -1), (1, 0), (0.5, 100)))


def _offset(pool: ValuePool) -> int:
    return int(pool.pick((4, 0), (4, lambda: pool.random.randint(0, 12)), (1, -1), (1, 10_000), (0.5, -2)))


def _epoch(pool: ValuePool) -> int:
    return int(pool.pick((6, -1), (4, 0), (1, 1), (0.5, -2)))


def _records(pool: ValuePool) -> bytes:
    """Return valid or malformed records. They are never null, because Kafka may not respond to that."""
    if "producer_id" in pool.identity_fields and "producer_epoch" in pool.identity_fields:
        return _in_transaction(pool)
    producer = partial(pool.known, "producer id", 77)
    sequence = pool.one_of(0, 0, 1, 3, 5)
    valid = batch(pool.random.randint(1, 4))
    records: bytes = pool.pick(
        (6, valid),
        (
            4,
            lambda: batch(
                2, producer_id=producer(), producer_epoch=pool.one_of(0, 0, 1), base_sequence=sequence
            ),
        ),
        (1, lambda: batch(2, codec=Codec(pool.one_of(1, 2, 3, 4)))),
        (0.5, valid[:-1] + bytes([valid[-1] ^ 1])),  # a wrong checksum
        (0.5, valid[:-3]),  # truncated
        (0.5, valid + batch(1)),
        (0.5, valid + b"\0" * 5),
        (0.5, valid[:16] + b"\1" + valid[17:]),  # an older magic
        (0.5, b""),
        (0.5, struct.pack(">qi", 0, INT32_MAX) + valid[12:]),  # a length beyond the end of the data
        (0.5, lambda: batch(20, base_offset=pool.one_of(5, -1))),
    )
    return records


def _in_transaction(pool: ValuePool) -> bytes:
    """Return a transactional producer's next batch, sometimes with a sequence gap or without the flag."""
    count = pool.random.randint(1, 3)
    producer = {name: pool.identity_fields[name] for name in ("producer_id", "producer_epoch")}
    sequence = pool.identities.next_sequence(producer, pool.drawn, count) + pool.pick((12, 0), (1, 1))
    bit = pool.pick((12, TRANSACTIONAL_BIT), (1, 0))
    return batch(count, base_sequence=sequence, attributes=bit, **producer)


def _resource_type(pool: ValuePool) -> int:
    return int(pool.pick((8, 2), (3, 4), (0.5, 8), (0.5, 16), (0.5, 32), (0.5, 0), (0.5, 3)))


def _altered_type(pool: ValuePool) -> int:
    return int(pool.pick((9, 2), (1, 4), (1, 16), (2, 32), (0.5, 0), (0.5, 3)))


def _resource_name(pool: ValuePool) -> str:
    """Return a resource name for the resource type that was just drawn."""
    brokers = ("0", "0", "0", "", "7", "x")
    names = {4: brokers, 8: brokers, 16: (f"{PREFIX}-metrics", ""), 32: (*pool.groups, "")}
    known = names.get(pool.drawn["resource_type"])
    return _topic(pool) if known is None else str(pool.one_of(*known))


def _settings(pool: ValuePool) -> dict[str, tuple[str, ...]]:
    return SETTINGS.get(
        0 if pool.api == "CreateTopics" else pool.drawn.get("resource_type", 0), TOPIC_SETTINGS
    )


def _setting(pool: ValuePool) -> str:
    """Return a config name, and keep it for `_setting_value`."""
    pool.setting = pool.pick(
        (12, lambda: pool.one_of(*list(_settings(pool))[:-2])), (1, "no.such.setting"), (1, "")
    )
    return pool.setting


def _setting_value(pool: ValuePool) -> str:
    values = _settings(pool)[pool.setting]
    return str(pool.pick((4, values[0]), (1, lambda: pool.one_of(*values))))


def _timestamp(pool: ValuePool) -> int:
    return int(
        pool.pick((3, -1), (3, -2), (2, -3), (1, -4), (1, -5), (0.5, -6), (0.5, -7), (2, NOW_MS + 2), (1, 0))
    )


def _protocol_type(pool: ValuePool) -> str:
    return str(pool.pick((8, "consumer"), (1, "connect"), (0.5, "")))


def _session_timeout(pool: ValuePool) -> int:
    """Return a session timeout. It is short for version 0, which also uses it as the rebalance timeout."""
    return int(
        pool.one_of(1000) if pool.version == 0 else pool.pick((8, 30_000), (1, 5), (1, INT32_MAX), (0.5, 0))
    )


def _entity_name(pool: ValuePool) -> str | None:
    if pool.drawn.get("entity_type") == "ip":
        return str(pool.one_of("10.9.8.7", "10.9.8.6", f"{PREFIX}-ann"))
    return None if pool.random.random() < 0.1 else _user(pool)


def _user(pool: ValuePool) -> str:
    return str(
        pool.pick((8, lambda: pool.one_of(f"{PREFIX}-ann", f"{PREFIX}-bob", f"{PREFIX}-ü & co")), (0.5, ""))
    )


def _quota(pool: ValuePool) -> str:
    return str(
        pool.pick((9, lambda: pool.one_of(*QUOTAS.get(pool.drawn.get("entity_type", ""), ("x",)))), (1, "x"))
    )


ValueGenerator = Callable[[ValuePool], Any]


def _choice(*values: Any) -> ValueGenerator:
    return lambda pool: pool.one_of(*values)


_INSTANCE = _choice(None, None, None, None, f"{PREFIX}-instance", "", "other")
_BROKER = _choice(0, 0, 0, 1, -1)
_REPLICA = _choice(-1, -1, -1, -1, -1, -1, -2, 0, 1)

VALUES: dict[str, ValueGenerator] = {
    # names and IDs
    "name": _topic,
    "topic": _topic,
    "topic_names": _topic,
    "topic_name": _topic,
    "topic_id": _topic_id,
    "Metadata.name": topic_or_none,
    "Metadata.topic_id": _id_if_no_name,
    "DeleteTopics.name": topic_or_none,
    "DeleteTopics.topic_id": _id_if_no_name,
    "CreatableTopic.name": _new_topic,
    "CreatableTopicConfig.name": _setting,
    "group_id": _group,
    "group": _group,
    "groups_names": _group,
    "DescribeGroups.groups": _group,
    "key": _group,
    "coordinator_keys": _group,
    "transactional_id": lambda pool: pool.pick((8, None), (0.5, f"{PREFIX}-transaction"), (0.5, "")),
    "transactional_ids": _choice(*PRODUCERS, *PRODUCERS, f"{PREFIX}-transaction", ""),
    "transactional_id_pattern": _choice(None, "", f"{PREFIX}.*", ".*payments", "("),
    "state_filters": _choice("Ongoing", "Ongoing", "Empty", "CompleteCommit", "CompleteAbort", "x"),
    "producer_id_filters": lambda pool: pool.known("producer id", 77),
    "duration_filter": _choice(-1, -1, 0, 1_000_000),
    # partitions, offsets, epochs
    "partition_index": _partition,
    "partition": _partition,
    "index": _partition,
    "partition_indexes": _partition,
    "partitions": _partition,
    "offset": _offset,
    "fetch_offset": _offset,
    "committed_offset": _offset,
    "timestamp": _timestamp,
    "current_leader_epoch": _epoch,
    "last_fetched_epoch": _epoch,
    "leader_epoch": _epoch,
    "committed_leader_epoch": _epoch,
    "committed_metadata": _choice("", "m", "m" * 5000),
    "log_start_offset": _choice(-1, 0),
    # members
    "member_id": _member,
    "generation_id": _generation,
    "generation_id_or_member_epoch": _generation,
    "member_epoch": _generation,
    "group_instance_id": _INSTANCE,
    "protocol_type": _protocol_type,
    "protocol_name": _choice("range", "range", None, "sticky", ""),
    "JoinGroup.name": _choice("range", "range", "sticky", "roundrobin"),
    "metadata": _choice(b"r", b"s", b""),
    "assignment": _choice(b"a", b"b", b""),
    "session_timeout_ms": _session_timeout,
    "rebalance_timeout_ms": _choice(100),
    "retention_time_ms": _choice(-1, -1, 100_000),
    # producers
    "acks": _choice(-1, -1, -1, 1, 1, 2),
    "records": _records,
    "transaction_timeout_ms": _choice(1000, 60_000, 0, -1, INT32_MAX),
    "producer_id": lambda pool: pool.pick((3, -1), (2, lambda: pool.known("producer id", 77)), (1, 77)),
    "producer_epoch": _choice(-1, -1, 0, 1),
    # fetching
    "replica_id": _REPLICA,
    "replica_epoch": _choice(-1, -1, 0),
    "max_wait_ms": _choice(0, 0, 10),
    "min_bytes": _choice(0, 1, 1, 100, INT32_MAX),
    "max_bytes": _choice(INT32_MAX, 1_000_000, 100, 1, 0),
    "partition_max_bytes": _choice(INT32_MAX, 1_000_000, 100, 1, 0),
    "isolation_level": _choice(0, 0, 1),
    "session_id": lambda pool: pool.pick((9, 0), (1, lambda: pool.known("fetch session", 0)), (0.5, 12345)),
    "session_epoch": _choice(-1, -1, 0, 0, 0, 0, 1),
    "rack_id": _choice("", "", "r"),
    # administration
    "timeout_ms": _choice(5000, 10_000),
    "num_partitions": _choice(1, 1, 1, 2, 3, -1, -1, -1, 0, -2),
    "replication_factor": _choice(*(1, 1, 1, -1) * 3, 0, 2),
    "broker_ids": _BROKER,
    "count": _choice(2, 3, 4, 1, 0, -1),
    "CreatePartitions.name": _topic,
    "AlterShareGroupOffsets.group_id": _share_group,
    "DescribeShareGroupOffsetsRequestGroup.group_id": _share_group,
    "DeleteShareGroupOffsets.group_id": _share_group,
    "AlterShareGroupOffsets.partition_index": _choice(
        0
    ),  # all-differences.md: share-offsets-unknown-partition
    "CreateTopics.value": _setting_value,
    "resource_type": _resource_type,
    "resource_name": _resource_name,
    "configuration_keys": _setting,
    "AlterConfigs.resource_type": _altered_type,
    "AlterConfigs.resource_name": _resource_name,
    "AlterConfigs.name": _setting,
    "AlterConfigs.value": _setting_value,
    "IncrementalAlterConfigs.resource_type": _altered_type,
    "IncrementalAlterConfigs.resource_name": _resource_name,
    "IncrementalAlterConfigs.name": _setting,
    "IncrementalAlterConfigs.value": _setting_value,
    # The reference has no list configs for client metrics, so APPEND and SUBTRACT do not apply.
    "config_operation": lambda pool: pool.one_of(
        0, 0, 0, 1, *((2, 3) if pool.drawn["resource_type"] != 16 else ())
    ),
    "key_type": _choice(0, 0, 0, 1, 2, 3),
    "states_filter": _choice("Stable", "empty", "Empty", "Dead", "x", ""),
    "types_filter": _choice("classic", "Classic", "consumer", "x", ""),
    "client_software_name": _choice("generated", "generated", "", "no spaces please"),
    "client_software_version": _choice("1.0", "1.0", "", "1 0"),
    "endpoint_type": _choice(1, 1, 1, 2, 0),
    "replicas": _choice(0, 0, 0, 0, 1),
    "election_type": _choice(0, 0, 0, 1, 1, 2),
    "resource_types": _choice(2, 4, 8, 16, 32, 1),
    "response_partition_limit": _choice(2000, 2, 1, 0),
    "path": lambda pool: pool.pick(
        (12, lambda: pool.known("log dir", "x")), (1, "/no/such/folder"), (0.5, "")
    ),
    # client metrics
    # Never an ID from another round (all-differences.md: client-metrics-throttling).
    "client_instance_id": lambda pool: pool.one_of(
        bytes(16), bytes(16), pool.known("client instance", pool.random.randbytes(16))
    ),
    "compression_type": _choice(0, 0, 0, 1, 9),
    "PushTelemetry.metrics": _choice(b"", b"", b"x" * 1_048_577),
    "terminating": _choice(False, False, False, True),
    # delegation tokens; all-differences.md: token-renewal, expired-tokens
    "hmac": lambda pool: pool.pick((8, lambda: pool.known("token hmac", b"x")), (1, b"x"), (0.5, b"")),
    "max_lifetime_ms": _choice(-1, -1, HOUR_MS, 3 * HOUR_MS, 100 * HOUR_MS, 0, -2),
    "renew_period_ms": _choice(-1, -1, HOUR_MS, 20 * HOUR_MS, -2),
    "expiry_time_period_ms": _choice(HOUR_MS, HOUR_MS, 20 * HOUR_MS, 200 * HOUR_MS, -1),
    "principal_type": _choice(*("User",) * 8, "Group", ""),
    "principal_name": _choice(*USERS.values(), "eve", ""),
    # users, ACLs and quotas
    "AlterUserScramCredentials.name": _user,
    "DescribeUserScramCredentials.name": _user,
    "AlterUserScramCredentials.mechanism": _choice(1, 1, 1, 1, 2, 2, 2, 0),
    "iterations": _choice(4096, 4096, 8192, 8192, 4095, 16_385),
    # The salted password has the mechanism's length (all-differences.md: scram-credential-validation).
    "salt": _choice(b"salt", b"pepper"),
    "salted_password": lambda pool: b"p" * (64 if pool.drawn["mechanism"] == 2 else 32),
    "entity_type": _choice(*("user", "client-id") * 4, "ip", "ip", "x"),
    "entity_name": _entity_name,
    "match_type": _choice(0, 0, 1, 2, 2, 3),
    "match": lambda pool: None if pool.drawn["match_type"] else _entity_name(pool),
    "AlterClientQuotas.key": _quota,
    "AlterClientQuotas.value": _choice(1e9, 1e9, 1e9, 2e9, 1.5e9 + 0.5, 0.0, -1.0),
    "remove": _choice(False, False, True),
    "CreateAcls.resource_type": _choice(*(2, 2, 3, 5, 4) * 3, 1),
    "CreateAcls.resource_name": lambda pool: (
        "kafka-cluster" if pool.drawn["resource_type"] == 4 else _topic(pool)
    ),
    "CreateAcls.operation": _choice(*(3, 4, 8, 10, 2) * 3, 1),
    "CreateAcls.permission_type": _choice(*(3, 2) * 8, 1),
    "resource_type_filter": _choice(1, 2, 2, 3, 5),
    "resource_name_filter": lambda pool: _topic(pool),
    "resource_pattern_type": _choice(*(3, 3, 4) * 5, 1),  # 1 is for filters
    "pattern_type_filter": _choice(1, 2, 3, 3, 4),
    "principal": _choice(
        f"User:{PREFIX}-ann", f"User:{PREFIX}-ann", f"User:{PREFIX}-bob", "Group:x", "ann", ""
    ),
    "principal_filter": _choice(f"User:{PREFIX}-ann", f"User:{PREFIX}-ann", f"User:{PREFIX}-bob", "ann"),
    "CreateAcls.host": _choice("*", "*", "*", "10.9.8.7", "10.9.0.0/16", "10.9.0.0/33", ""),
    "host_filter": _choice("*", "*", "10.9.8.7", "10.9.0.0/16"),
    "operation": _choice(3, 3, 3, 4, 8, 10, 2, 1),
    "permission_type": _choice(3, 3, 3, 2, 2, 1),
}
