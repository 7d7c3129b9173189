"""The paths and JSON formats of the cluster metadata. They are Kafka 3.9's, so that its tools understand them.

The encoders write what Kafka writes: compact UTF-8 JSON in the same field order. The parsers accept what any Kafka
version wrote, and raise MalformedZnode for anything else. Null data (None) differs from empty data. A "version" in the
JSON is the format's version, not the znode's.

Encoding does not use the json module, which takes 5 ms to import: the first startup writes a few znodes and reads none.
Parsing imports it at first use. Kafka counterpart: kafka.zk.ZkData.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from pykbroker.base.uuids import format_uuid, parse_uuid
from pykbroker.core.cluster.image import EMPTY_MAP, NO_LEADER, DeletedTopic, PartitionImage
from pykbroker.core.cluster.stored_json import MalformedZnode as MalformedZnode
from pykbroker.core.cluster.stored_json import (
    ZnodeJson,
    broker_ids,
    format_ints,
    format_object,
    parse,
    parse_decimal,
    parse_int,
    parse_string,
    quote,
)

BROKER_IDS = "/brokers/ids"
BROKER_TOPICS = "/brokers/topics"
BROKER_SEQUENCE = "/brokers/seqid"
BROKER_RUNS = "/brokers/runs"  # not in Kafka
CHANGE_COUNTS = "/brokers/notes"  # not in Kafka: the change counts (log/directories/metadata_copy.py)
CLUSTER_ID = "/cluster/id"
COPY_BEGUN = "/pykbroker_copy_metadata"  # the top-level names that an unfinished copy has created
CONTROLLER = "/controller"
CONTROLLER_EPOCH = "/controller_epoch"
CONFIG = "/config"
CONFIG_CHANGES = "/config/changes"
CONFIG_CHANGE_PREFIX = "/config/changes/config_change_"
DELETE_TOPICS = "/admin/delete_topics"
DELETED_LOGS = "/admin/deleted_logs"  # not in Kafka
PREFERRED_ELECTION = "/admin/preferred_replica_election"
REASSIGNMENT = "/admin/reassign_partitions"
ISR_CHANGES = "/isr_change_notification"
ISR_CHANGE_PREFIX = "/isr_change_notification/isr_change_"
LOG_DIR_EVENTS = "/log_dir_event_notification"
LOG_DIR_EVENT_PREFIX = "/log_dir_event_notification/log_dir_event_"
PRODUCER_ID_BLOCK = "/latest_producer_id_block"

# Every broker creates these at startup if they are missing. Parents precede their children.
PERSISTENT_PATHS = (
    "/consumers",
    "/brokers",
    BROKER_IDS,
    BROKER_TOPICS,
    CONFIG,
    CONFIG_CHANGES,
    "/admin",
    DELETE_TOPICS,
    BROKER_SEQUENCE,
    ISR_CHANGES,
    PRODUCER_ID_BLOCK,
    LOG_DIR_EVENTS,
    "/config/topics",
    "/config/clients",
    "/config/users",
    "/config/brokers",
    "/config/ips",
)


# -- paths ------------------------------------------------------------------------------------------------------------


def broker_path(broker_id: int) -> str:
    return f"/brokers/ids/{broker_id}"


def parse_broker_id(name: str) -> int:
    """Parse the name of a child of /brokers/ids."""
    try:
        return parse_decimal(name)
    except ValueError as error:
        raise MalformedZnode(f"{BROKER_IDS}/{name}", None, f"invalid broker ID: {error}") from None


def run_path(broker_id: int) -> str:
    return f"{BROKER_RUNS}/{broker_id}"


def change_count_path(broker_id: int) -> str:
    return f"{CHANGE_COUNTS}/{broker_id}"


def topic_path(topic: str) -> str:
    return f"/brokers/topics/{topic}"


def partitions_path(topic: str) -> str:
    return f"/brokers/topics/{topic}/partitions"


def partition_path(topic: str, index: int) -> str:
    return f"/brokers/topics/{topic}/partitions/{index}"


def state_path(topic: str, index: int) -> str:
    return f"/brokers/topics/{topic}/partitions/{index}/state"


def topic_config_path(topic: str) -> str:
    return f"/config/topics/{topic}"


def delete_topic_path(topic: str) -> str:
    return f"/admin/delete_topics/{topic}"


def deleted_logs_path(topic_id: bytes) -> str:
    return f"{DELETED_LOGS}/{format_uuid(topic_id)}"


def config_path(entity: str) -> str:
    """Return the config path of an entity such as "topics/orders" or "brokers/<default>". Names must be sanitized."""
    return f"/config/{entity}"


# -- names in paths ---------------------------------------------------------------------------------------------------

_UNRESERVED = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_"


def sanitize(name: str) -> str:
    """Percent-encode an entity name for a path. Kafka counterpart: Sanitizer (URLEncoder, but with %20 and %2A)."""
    raw = name.encode()
    if not raw.translate(None, _UNRESERVED):  # A fast path, because every heartbeat calls this.
        return name
    return "".join(chr(byte) if byte in _UNRESERVED else f"%{byte:02X}" for byte in raw)


def desanitize(text: str) -> str:
    """Reverse `sanitize`, or raise ValueError."""
    head, *rest = text.split("%")
    raw = head.encode() + b"".join(bytes((int(part[:2], 16),)) + part[2:].encode() for part in rest)
    return raw.decode()


# -- /brokers/topics/T ------------------------------------------------------------------------------------------------


class Assignment(NamedTuple):
    """The content of /brokers/topics/T.

    Attributes:
        topic_id: None if a tool from before Kafka 2.8 wrote the znode.
        awaits_brokers: This is the first assignment of an internal topic that was created for too few brokers
            (server/controller/internal_replicas.py). Kafka and earlier versions ignore the field.
    """

    topic_id: bytes | None
    replicas: tuple[tuple[int, ...], ...]
    adding: Mapping[int, tuple[int, ...]]
    removing: Mapping[int, tuple[int, ...]]
    version: int
    awaits_brokers: bool = False

    def keeps(self, broker_id: int, index: int) -> bool:
        """Return whether the broker is a replica of the partition and is not being removed from it."""
        return (
            0 <= index < len(self.replicas)
            and broker_id in self.replicas[index]
            and broker_id not in self.removing.get(index, ())
        )


class UnknownAssignment(Assignment):
    """The assignment of a topic whose znode is unreadable. Every broker keeps its logs of the topic."""

    def keeps(self, broker_id: int, index: int) -> bool:
        return True


UNREADABLE = UnknownAssignment(None, (), {}, {}, 0)


def format_topic(
    topic_id: bytes, partitions: Sequence[PartitionImage], *, awaits_brokers: bool = False
) -> bytes:
    mark = ',"awaits_brokers":true' if awaits_brokers else ""
    replicas = format_object((str(each.index), format_ints(each.replicas)) for each in partitions)
    adding = format_object((str(each.index), format_ints(each.adding)) for each in partitions if each.adding)
    removing = format_object(
        (str(each.index), format_ints(each.removing)) for each in partitions if each.removing
    )
    return (
        f'{{"partitions":{replicas},"topic_id":"{format_uuid(topic_id)}","adding_replicas":{adding},'
        f'"removing_replicas":{removing},"version":3{mark}}}'
    ).encode()


def parse_topic(topic: str, data: bytes | None) -> Assignment:
    path = topic_path(topic)
    with ZnodeJson(path, data) as value:
        by_index = _replicas(value["partitions"])
        replicas = tuple(by_index[index] for index in range(len(by_index)))
        if not all(replicas):
            raise ValueError("a partition has no replica")
        topic_id = value.get("topic_id")
        return Assignment(
            None if topic_id is None else parse_uuid(topic_id),
            replicas,
            _replicas(value.get("adding_replicas") or {}),
            _replicas(value.get("removing_replicas") or {}),
            parse_int(value.get("version", 0)),
            awaits_brokers=value.get("awaits_brokers") is True,
        )


def _replicas(value: Mapping[str, Sequence[int]]) -> dict[int, tuple[int, ...]]:
    return {parse_decimal(index): broker_ids(brokers) for index, brokers in value.items()}


# -- /admin/deleted_logs/ID (not in Kafka) ----------------------------------------------------------------------------


def format_deleted(topic: DeletedTopic) -> bytes:
    """Encode which brokers still have logs of a deleted topic whose name has been reused."""
    holders = format_object((str(broker), format_ints(indexes)) for broker, indexes in topic.holders.items())
    return f'{{"version":1,"topic":{quote(topic.name)},"partitions_by_broker":{holders}}}'.encode()


def parse_deleted(topic_id: str, data: bytes | None) -> DeletedTopic:
    """Parse an entry of /admin/deleted_logs. `topic_id` is the znode's name."""
    path = f"{DELETED_LOGS}/{topic_id}"
    with ZnodeJson(path, data) as value:
        holders = {
            parse_decimal(broker): tuple(map(parse_int, indexes))
            for broker, indexes in value["partitions_by_broker"].items()
        }
        return DeletedTopic(parse_string(value["topic"]), parse_uuid(topic_id), holders, is_replaced=True)


# -- /brokers/topics/T/partitions/P/state -----------------------------------------------------------------------------


def format_state(partition: PartitionImage, controller_epoch: int) -> bytes:
    """Encode a partition state.

    `isr` includes the eligible replicas, and `eligible` marks them. A broker that does not know the second field takes
    them for ISR members, so it cannot commit a record without them unless it writes the state again.
    """
    recovery = '"leader_recovery_state":1,' if partition.leader_recovery_state else ""
    eligible = ""
    if partition.eligible:  # This field and the next three are not in Kafka.
        eligible = f',"eligible":{format_ints(partition.eligible)}'
    lost = ""
    if partition.lost and partition.leader == NO_LEADER:
        lost = f',"lost":{format_object((str(each), str(run)) for each, run in partition.lost.items())}'
    witnesses = ""
    if partition.reported_ends is not None and partition.leader == NO_LEADER and not partition.isr:
        ends = format_object((str(each), format_ints(log)) for each, log in partition.reported_ends.items())
        witnesses = f',"witnesses":{ends}'
    trusted = ""
    # A single replica leads with whatever it has.
    if partition.isr_incarnations and len(partition.replicas) > 1:
        trusted = f',"whole":{format_object((str(each), str(life)) for each, life in partition.isr_incarnations.items())}'
    return (
        f'{{"controller_epoch":{controller_epoch},"leader":{partition.leader},"version":1,{recovery}'
        f'"leader_epoch":{partition.leader_epoch},"isr":{format_ints(partition.candidates)}{eligible}{lost}{witnesses}{trusted}}}'
    ).encode()


def parse_state(
    topic: str,
    index: int,
    data: bytes | None,
    partition_epoch: int,
    assignment: Assignment,
    config_version: int | None = None,
) -> PartitionImage:
    """Parse a partition state.

    Args:
        partition_epoch: The version of its znode.
        config_version: The version of the topic's config. The eligible replicas that pykbroker 1.0.0 has stored count
            only for the version that it has stored with them.
    """
    path = state_path(topic, index)
    with ZnodeJson(path, data) as value:
        isr = broker_ids(value["isr"])
        eligible = broker_ids(value.get("eligible", []))
        incarnations = _incarnations(value.get("whole", {}))
        if eligible:
            eligible = tuple(each for each in isr if each in eligible)
            isr = tuple(each for each in isr if each not in eligible)
        elif "eligible_lives" in value and parse_int(value["eligible_config_version"]) == config_version:
            listed = _incarnations(value["eligible_lives"])
            eligible, incarnations = tuple(listed), incarnations | listed
        return PartitionImage(
            index,
            parse_int(value["leader"], NO_LEADER),
            parse_int(value["leader_epoch"]),
            isr,
            assignment.replicas[index],
            partition_epoch,
            assignment.adding.get(index, ()),
            assignment.removing.get(index, ()),
            parse_int(value.get("leader_recovery_state", 0), maximum=1),
            eligible,
            {parse_decimal(each): parse_int(run) for each, run in value.get("lost", {}).items()} or EMPTY_MAP,
            _reported_ends(value),
            incarnations or EMPTY_MAP,
        )


def _incarnations(value: Mapping[str, object]) -> dict[int, int]:
    return {parse_decimal(each): parse_int(life, -(2**63)) for each, life in value.items()}


def _reported_ends(state: Mapping[str, Mapping[str, Sequence[int]]]) -> Mapping[int, tuple[int, int]] | None:
    if "witnesses" not in state:
        return None
    return {int(each): (int(epoch), int(end)) for each, (epoch, end) in state["witnesses"].items()}


def new_partition(index: int, replicas: Sequence[int], incarnations: Mapping[int, int]) -> PartitionImage:
    """Return the initial state of a partition: the live replicas are the ISR, and the first of them leads.

    `incarnations` has the log incarnation of each live broker.
    """
    isr = tuple(each for each in replicas if each in incarnations)
    trusted = {each: incarnations[each] for each in isr} if len(replicas) > 1 else EMPTY_MAP
    return PartitionImage(
        index,
        isr[0] if isr else NO_LEADER,
        0,
        isr or tuple(replicas),
        tuple(replicas),
        isr_incarnations=trusted,
    )


# -- /brokers/runs/N (not in Kafka) -----------------------------------------------------------------------------------


def format_run(run: int, directories: int) -> bytes:
    return f'{{"version":1,"run":{run},"directories":{directories}}}'.encode()


def parse_run(broker_id: int, data: bytes | None) -> tuple[int, int]:
    """Return the number of a broker's last run, and how many log directories it had."""
    path = run_path(broker_id)
    with ZnodeJson(path, data) as value:
        return parse_int(value["run"]), parse_int(value["directories"])


# -- other znodes -----------------------------------------------------------------------------------------------------


def parse_change_count(data: bytes | None) -> int:
    """Parse /brokers/notes/N, which counts how often the broker has written its local copy of the metadata."""
    return int(data) if data and data.isdigit() else 0


def format_config(config: Mapping[str, str]) -> bytes:
    """Encode /config/<type>/<name>, in which all values are strings."""
    entries = format_object((key, quote(value)) for key, value in config.items())
    return f'{{"version":1,"config":{entries}}}'.encode()


def parse_config(path: str, data: bytes | None) -> dict[str, str]:
    """Parse a config znode. One without data, such as the parent of other entities, has an empty config."""
    if not data:
        return {}
    value = parse(path, data).get("config", {})
    if not isinstance(value, dict):
        raise MalformedZnode(path, data, "config is not a JSON object")
    return {str(key): str(each) for key, each in value.items()}


def format_config_change(entity: str) -> bytes:
    """Encode a notification for /config/changes. `entity` is as in `config_path`."""
    return f'{{"version":2,"entity_path":{quote(entity)}}}'.encode()


def format_log_dir_event(broker_id: int) -> bytes:
    """Encode a notification that some of a broker's logs have gone offline or come back online."""
    return f'{{"version":1,"broker":{broker_id},"event":1}}'.encode()


def parse_log_dir_event(path: str, data: bytes | None) -> int:
    """Return the broker ID in a log directory notification."""
    with ZnodeJson(path, data) as value:
        return parse_int(value["broker"])


def format_isr_change(partitions: Iterable[tuple[str, int]], isolated_leader: int | None = None) -> bytes:
    """Encode a notification that a leader has written these partitions' states itself.

    Args:
        isolated_leader: A broker that leads the partitions, and asks the controller to elect other leaders.
    """
    rows = ",".join(f'{{"topic":{quote(topic)},"partition":{index}}}' for topic, index in partitions)
    by = "" if isolated_leader is None else f',"cut_off":{isolated_leader}'  # not in Kafka
    return f'{{"version":1,"partitions":[{rows}]{by}}}'.encode()


def parse_isolated_leader(path: str, data: bytes | None) -> int | None:
    """Return the `isolated_leader` of an ISR change notification, if it has one."""
    with ZnodeJson(path, data) as value:
        return parse_int(value["cut_off"]) if value.get("cut_off") is not None else None


class PartitionEntry(NamedTuple):
    """A partition in an admin request znode or an ISR change notification. `replicas` is set only for a reassignment."""

    topic: str
    partition: int
    replicas: tuple[int, ...]


def parse_partition_entries(path: str, data: bytes | None) -> list[PartitionEntry]:
    """Parse /admin/preferred_replica_election, /admin/reassign_partitions or a child of /isr_change_notification."""
    with ZnodeJson(path, data) as value:
        return [
            PartitionEntry(
                parse_string(each["topic"]),
                parse_int(each["partition"]),
                broker_ids(each.get("replicas", ())),
            )
            for each in value["partitions"]
        ]


def parse_config_change(path: str, data: bytes | None) -> str:
    """Return the entity in a config change notification. Before Kafka 0.10, it was split into two fields."""
    with ZnodeJson(path, data) as value:
        if value.get("version") == 1:
            return f"{value['entity_type']}/{value['entity_name']}"
        return str(value["entity_path"])


def format_cluster_id(cluster_id: str) -> bytes:
    return f'{{"version":"1","id":{quote(cluster_id)}}}'.encode()


def parse_cluster_id(data: bytes | None) -> str:
    with ZnodeJson(CLUSTER_ID, data) as value:
        return parse_string(value["id"])


def format_controller(broker_id: int, now_ms: int) -> bytes:
    return f'{{"version":2,"brokerid":{broker_id},"timestamp":"{now_ms}","kraftControllerEpoch":-1}}'.encode()


def parse_controller(data: bytes | None) -> int:
    """Return the controller's broker ID."""
    with ZnodeJson(CONTROLLER, data) as value:
        return parse_int(value["brokerid"])


def format_controller_epoch(epoch: int) -> bytes:
    return str(epoch).encode()


def parse_controller_epoch(data: bytes | None) -> int:
    try:
        return parse_int(int(data or b""))
    except ValueError:
        raise MalformedZnode(CONTROLLER_EPOCH, data, "expected a decimal number") from None
