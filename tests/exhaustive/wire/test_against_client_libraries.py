"""kio and kafka-python read our messages as the same values, and write them back as the same bytes.

Both derive their parsers from Kafka's definitions, independently of this package. The messages that they lack are listed
here with the reason, and a test fails if any other is missing. Each test is skipped if its library is not installed.
"""

from __future__ import annotations

import dataclasses
import datetime
import enum
import importlib
import io
import pkgutil
import re
import sys
import uuid
from random import Random
from typing import Any

import pytest

from tests.support.seeds import SEED
from tests.support.wire.kafka_definitions import CURRENT, OLD, defined
from tests.support.wire.message_samples import MESSAGES, random_object, versions
from wire import schema
from wire.schema import Group, Message

ROUNDS = 3
UNKNOWN_OPERATIONS = -(2**31)
STORED = {message.name for message in MESSAGES if message.kind in ("key", "value")}

# kafka-python lacks these APIs, which are new or which clients do not use.
NOT_IN_KAFKA_PYTHON = (
    "AlterPartition AssignReplicasToDirs BrokerHeartbeat BrokerRegistration ControlledShutdown ControllerRegistration "
    "AllocateProducerIds Envelope LeaderAndIsr StopReplica UnregisterBroker UpdateMetadata "
    "AddRaftVoter BeginQuorumEpoch EndQuorumEpoch FetchSnapshot RemoveRaftVoter UpdateRaftVoter Vote "
    "InitializeShareGroupState ReadShareGroupState ReadShareGroupStateSummary WriteShareGroupState DeleteShareGroupState "
    "AlterShareGroupOffsets DeleteShareGroupOffsets DescribeShareGroupOffsets "
    "ShareAcknowledge ShareFetch ShareGroupDescribe ShareGroupHeartbeat StreamsGroupDescribe StreamsGroupHeartbeat "
    "ConsumerGroupDescribe ConsumerGroupHeartbeat "
    "CreateDelegationToken DescribeDelegationToken ExpireDelegationToken RenewDelegationToken "
    "GetTelemetrySubscriptions ListClientMetricsResources PushTelemetry"
)

# These came with Kafka 4.4, and neither library has them yet.
NEW_IN_KAFKA_4_4 = {
    (f"{api}{kind}", version)
    for api, version in {
        "ApiVersions": 5,
        "DeleteGroups": 3,
        "TxnOffsetCommit": 6,
        "StreamsGroupDescribe": 1,
        "StreamsGroupHeartbeat": 1,
        "StreamsGroupTopologyDescriptionUpdate": 0,
        "UnregisterController": 0,
    }.items()
    for kind in ("Request", "Response")
} | {
    ("AbortedTxn", 0),
    ("StreamsGroupHeartbeatResponse", 0),  # Kafka 4.4 gave a field's name to another field.
}


def not_in_kio() -> set[tuple[str, int]]:
    """Return the versions that Kafka 4 has dropped or only just added, and the records that are not in kafka-clients."""
    dropped = {(each.name, each.version) for each in defined(OLD)}
    dropped -= {(each.name, each.version) for each in defined(CURRENT)}
    stored = {(name, version) for name, version in every_version() if name in STORED}
    return dropped | stored | NEW_IN_KAFKA_4_4


def not_in_kafka_python() -> set[tuple[str, int]]:
    names = {
        f"{api}{kind}" for api in NOT_IN_KAFKA_PYTHON.split() for kind in ("Request", "Response")
    } | STORED
    names |= {message.name for message in MESSAGES if message.kind in ("data", "header")}
    return {(name, version) for name, version in every_version() if name in names} | NEW_IN_KAFKA_4_4


def every_version() -> set[tuple[str, int]]:
    return {(message.name, version) for message in MESSAGES for version in versions(message)}


def random_message(message: Message, version: int, random: Random) -> tuple[Any, bytes]:
    instance = random_object(message, version, message.flexible_version(version), random)
    restrict_values(instance, version, random)
    return instance, b"".join(message.build(version, instance))


def restrict_values(instance: Any, version: int, random: Random) -> None:
    """Restrict a struct to what both libraries support: known error codes, valid datetimes, and no unknown tags."""
    for field in instance._group.fields:
        value = getattr(instance, field.name)
        for element in value if isinstance(value, list) else [value]:
            if isinstance(element, schema.WireStruct) and element is not field.default:
                restrict_values(element, version, random)
        if version not in field.versions:
            continue
        if field.name.endswith("error_code"):
            setattr(instance, field.name, random.randrange(-1, 120))
        elif field.type is schema.Int64 and value is not None:
            setattr(instance, field.name, random.choice((0, 1, 5, 1_700_000_000_000)))
        elif field.type is schema.Int32 and field.name.endswith("_ms"):
            setattr(instance, field.name, random.randrange(2**31))
    instance.unknown_tags = None


def snake_case(name: str) -> str:
    return re.sub(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])", "_", name).lower()


def kio_class(message: Message, version: int) -> Any:
    """Return kio's class for a message version, or None if it has none."""
    name = snake_case(message.name)
    if message.kind in ("request", "response"):
        name = name.removesuffix(f"_{message.kind}")
    try:
        return getattr(importlib.import_module(f"kio.schema.{name}.v{version}.{message.kind}"), message.name)
    except ImportError:
        return None


def normalize_name(name: str) -> str:
    """Remove what the libraries spell differently from a field name.

    That is the unit, the underscores, the prefix of authorized operations, and the suffix that Kafka 4.4 added to the
    generation ID of TxnOffsetCommit.
    """
    short = re.sub(r"_ms$|_or_member_epoch$", "", name.rstrip("_")).replace("_", "")
    return re.sub(r"^(cluster|topic)(?=authorizedoperations)", "", short)


def differences(ours: Any, theirs: Any, path: str) -> list[str]:
    """Return the fields that a library has read differently.

    kio uses objects for times, and None for the zero UUID. kafka-python uses sets for authorized operations, and None for
    unknown operations and for an absent tagged struct.
    """
    if isinstance(ours, schema.WireStruct):
        group: Group = ours._group
        if theirs is None:
            return [] if ours == group.default else [path]
        names = {normalize_name(snake_case(field.kafka_name)): field.name for field in group.fields}
        return [
            bad
            for name in field_names(theirs)
            for bad in differences(
                getattr(ours, names[normalize_name(name)]), getattr(theirs, name), f"{path}.{name}"
            )
        ]
    if isinstance(ours, list | tuple):
        if theirs is None or len(ours) != len(theirs):
            return [path]
        return [bad for one, other in zip(ours, theirs, strict=True) for bad in differences(one, other, path)]
    if isinstance(theirs, datetime.datetime):
        theirs = round(theirs.timestamp() * 1000)
    elif isinstance(theirs, datetime.timedelta):
        theirs = round(theirs.total_seconds() * 1000)
    elif isinstance(theirs, uuid.UUID):
        theirs = theirs.bytes
    elif isinstance(theirs, enum.Enum):
        theirs = theirs.value
    elif isinstance(theirs, set):
        ours = {bit for bit in range(32) if ours >> bit & 1}
    elif theirs is None and ours in (bytes(16), UNKNOWN_OPERATIONS):
        return []
    return [] if ours == theirs else [f"{path}: {ours!r} {theirs!r}"]


def field_names(theirs: Any) -> list[str]:
    """Return the fields of a library's object, in the version that it was parsed as."""
    if dataclasses.is_dataclass(theirs):
        return [field.name for field in dataclasses.fields(theirs)]
    return [name for name, field in theirs.fields.items() if field.for_version_q(theirs.version)]


@pytest.mark.skipif(sys.version_info >= (3, 15), reason="kio does not support this Python")
def test_kio_reads_the_same_values_and_writes_the_same_bytes() -> None:
    kio = pytest.importorskip("kio.serial")
    missing = set()
    for message in MESSAGES:
        random = Random(f"{SEED} {message.name}")
        for version in versions(message):
            cls = kio_class(message, version)
            if cls is None or (message.name, version) in NEW_IN_KAFKA_4_4:
                missing.add((message.name, version))
                continue
            read, write = kio.entity_reader(cls), kio.entity_writer(cls)
            for _ in range(ROUNDS):
                instance, data = random_message(message, version, random)
                theirs, size = read(data, 0)
                assert size == len(data)
                assert differences(instance, theirs, f"{message.name} v{version}") == []
                again = io.BytesIO()
                write(again, theirs)
                assert again.getvalue() == data
                assert message.parse(version, again.getvalue()) == (instance, len(data))
    assert missing <= not_in_kio()


def kafka_python_classes() -> dict[str, Any]:
    """Return kafka-python's message classes by Kafka's name."""
    package = pytest.importorskip("kafka.protocol")
    api_message = pytest.importorskip("kafka.protocol.api_message")
    for module in pkgutil.walk_packages(package.__path__, "kafka.protocol."):
        if ".old" not in module.name and "generate" not in module.name:
            importlib.import_module(module.name)
    found: dict[str, Any] = {}
    waiting = list(api_message.ApiMessage.__subclasses__())
    while waiting:
        cls = waiting.pop()
        waiting += cls.__subclasses__()
        if getattr(cls, "_json", None) and cls._class_version is None:
            found[cls.name] = cls
    return found


@pytest.mark.slower
def test_kafka_python_reads_the_same_values_and_writes_the_same_bytes() -> None:
    """kafka-python also has the versions that Kafka 4.0 dropped."""
    classes = kafka_python_classes()
    missing = set()
    for message in MESSAGES:
        cls = classes.get(message.name)
        random = Random(f"{SEED} {message.name}")
        for version in versions(message):
            if cls is None or not cls.min_version <= version <= cls.max_version:
                missing.add((message.name, version))
                continue
            for _ in range(ROUNDS):
                instance = random_object(message, version, message.flexible_version(version), random)
                restrict_values(instance, version, random)
                if message.name == "ApiVersionsResponse":
                    instance.error_code = 0  # After an error it expects version 0 (KIP-511).
                data = b"".join(message.build(version, instance))
                theirs = cls.decode(data, version=version)
                assert differences(instance, theirs, f"{message.name} v{version}") == []
                theirs._header = None
                again = bytes(cls.encode(theirs, version=version))
                assert again == data, f"{message.name} v{version}"
                assert message.parse(version, again) == (instance, len(data))
    assert missing <= not_in_kafka_python()
