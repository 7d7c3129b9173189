"""The clients that random requests act as: transactional producers, group members and a consumer with a fetch session.

Their fields are valid only together. For example, a broker rejects one producer's ID with another's epoch before it does
anything else. So this module tracks the clients through the responses, and most requests take these fields from one of them.
Sometimes one field is left random.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator
from typing import Any

from tests.programs.differential.corpus import MARKER
from tests.programs.differential.fields import Request, api_name
from tests.programs.differential.replay import Outcome
from wire.errors import ErrorCode

PREFIX = f"{MARKER.decode()}-g"
SINGLE_PARTITION, MULTI_PARTITION = f"{PREFIX}-lone", f"{PREFIX}-spread"  # topics
PRODUCERS = (f"{PREFIX}-transfers", f"{PREFIX}-payments")  # transactional ids
OFFSETS, CONSUMERS = f"{PREFIX}-offsets", f"{PREFIX}-consumers"
"""A group without members, and a group that uses the consumer protocol."""
CONSUMER = f"{PREFIX}-m"  # its only member, because brokers may assign partitions to several differently
JOIN_EPOCH, LEAVE_EPOCH = 0, -1
# Their identity fields are never random.
ALWAYS_CONSISTENT = ("ConsumerGroupHeartbeat", "CreateDelegationToken")
TIMEOUT_MS = 60_000

Fields = dict[str, Any]


class ClientIdentities:
    """The known clients of a round, each stored as the request fields that identify it."""

    def __init__(self, source: random.Random) -> None:
        self._random = source
        self.producers: dict[str, Fields] = {}
        self.members: dict[str, Fields] = {}  # members of classic groups, by member ID
        self.consumer: Fields = {"member_epoch": JOIN_EPOCH, "topic_partitions": []}
        self.session: Fields = {}
        self.metrics_client: Fields = {}  # the client with the newest metrics subscription
        self._topic_names: dict[bytes, str] = {}
        self._written: dict[tuple[Any, ...], int] = {}  # producer, epoch, topic, partition -> next sequence
        self._sent: dict[tuple[Any, ...], int] = {}  # the same, if the last Produce succeeds
        self._generators: dict[str, Callable[[], Fields]] = {
            "InitProducerId": self.init_producer_fields,
            "AddPartitionsToTxn": self._add_partitions_fields,
            "AddOffsetsToTxn": lambda: self._producer(group_id=OFFSETS),
            "TxnOffsetCommit": self._txn_offset_commit_fields,
            "EndTxn": self._producer,
            "Produce": self._produce_fields,
            "JoinGroup": self._member,
            "SyncGroup": self._member,
            "Heartbeat": self._member,
            "LeaveGroup": self._member,
            "OffsetCommit": self._offset_commit_fields,
            "ConsumerGroupHeartbeat": self.heartbeat_fields,
            "CreateDelegationToken": self._owner,
            "GetTelemetrySubscriptions": lambda: (
                dict(self.metrics_client) if self._random.random() < 0.4 else {}
            ),
            "PushTelemetry": lambda: dict(self.metrics_client),
            "Fetch": lambda: dict(self.session) if self._random.random() < 0.6 else {},
        }

        self._observers: dict[str, Callable[[Fields, Fields], None]] = {
            "InitProducerId": self._on_init_producer_id,
            "EndTxn": self._on_end_txn,
            "Produce": self._on_produce,
            "JoinGroup": self._on_join_group,
            "LeaveGroup": self._on_leave_group,
            "ConsumerGroupHeartbeat": self._on_heartbeat,
            "Fetch": self._on_fetch,
            "GetTelemetrySubscriptions": self._on_telemetry_subscriptions,
        }

    def fields(self, api: str) -> Fields:
        """Return the identity fields for a request, or {} if all its fields are random."""
        if api == "AlterUserScramCredentials":  # all-differences.md: two-scram-mechanisms
            return {self._random.choice(("deletions", "upsertions")): []}
        make = self._generators.get(api)
        if make is None or (api not in ALWAYS_CONSISTENT and self._random.random() < 0.15):
            return {}
        fields = make()
        if fields and api not in ALWAYS_CONSISTENT and self._random.random() < 0.1:
            del fields[self._random.choice(sorted(fields))]
        return fields

    # --- producers

    def _producer(self, **more: Any) -> Fields:
        known = list(self.producers.values())
        return {**self._random.choice(known), **more} if known else {}

    def init_producer_fields(self) -> Fields:
        fresh: Fields = {
            "transactional_id": self._random.choice(PRODUCERS),
            "transaction_timeout_ms": TIMEOUT_MS,
            "producer_id": -1,
            "producer_epoch": -1,
            "enable_2pc": False,
            "keep_prepared_txn": False,
        }
        existing = self.producers.get(fresh["transactional_id"])
        return {**fresh, **existing} if existing and self._random.random() < 0.4 else fresh

    def _add_partitions_fields(self) -> Fields:
        producer = self._producer(**self._existing_topic(), partitions=[0])
        return producer | {f"v3_and_below_{name}": value for name, value in producer.items()}

    def _txn_offset_commit_fields(self) -> Fields:
        no_member = {"generation_id_or_member_epoch": -1, "member_id": "", "group_instance_id": None}
        return self._producer(group_id=OFFSETS, partition_index=0, **self._existing_topic(), **no_member)

    def _produce_fields(self) -> Fields:
        return (
            self._producer(acks=-1, index=0, **self._existing_topic()) if self._random.random() < 0.5 else {}
        )

    def _existing_topic(self) -> Fields:
        """Return the name and ID of a topic that probably still exists."""
        name = self._random.choice((MULTI_PARTITION, MULTI_PARTITION, SINGLE_PARTITION))
        found = [topic_id for topic_id, each in self._topic_names.items() if each == name]
        return {"name": name, "topic_id": found[-1] if found else bytes(16)}

    def next_sequence(self, producer: Fields, drawn: Fields, count: int) -> int:
        """Return the sequence number of a batch of `count` records for the partition that was just drawn."""
        topic = drawn.get("name") or self._topic_names.get(drawn.get("topic_id", b""))
        key = producer["producer_id"], producer["producer_epoch"], topic, drawn["index"]
        sequence = self._written.get(key, 0)
        self._sent[key] = sequence + count
        return sequence

    # --- members and consumers

    def _member(self) -> Fields:
        return dict(self._random.choice(list(self.members.values()))) if self.members else {}

    def _offset_commit_fields(self) -> Fields:
        epoch = self.consumer["member_epoch"]
        if epoch <= JOIN_EPOCH or self._random.random() < 0.5:
            return self._member()
        member = {"group_id": CONSUMERS, "member_id": CONSUMER, "group_instance_id": None}
        return {**member, "generation_id_or_member_epoch": epoch}

    def heartbeat_fields(self) -> Fields:
        """Return the consumer's next heartbeat: always full when it joins, and otherwise full, minimal or leaving."""
        fields = {"group_id": CONSUMERS, "member_id": CONSUMER, "instance_id": None, "rack_id": None}
        joins = self.consumer["member_epoch"] == JOIN_EPOCH
        if joins or self._random.random() < 0.5:
            assignor = self._random.choice((None, None, "uniform", "range"))
            subscription = {
                "rebalance_timeout_ms": TIMEOUT_MS,
                "server_assignor": assignor,
                "subscribed_topic_regex": None,
            }
            return {**fields, **self.consumer, **subscription}
        unchanged = (
            "subscribed_topic_names",
            "subscribed_topic_regex",
            "server_assignor",
            "topic_partitions",
        )
        epoch = LEAVE_EPOCH if self._random.random() < 0.15 else self.consumer["member_epoch"]
        return {**fields, **dict.fromkeys(unchanged), "rebalance_timeout_ms": -1, "member_epoch": epoch}

    def _owner(self) -> Fields:
        """Return the owner of a new delegation token. Null means the requester."""
        owners = ((None, None), (None, None), ("User", "ann"), ("User", "bob"), ("Group", "ann"))
        return dict(
            zip(("owner_principal_type", "owner_principal_name"), self._random.choice(owners), strict=True)
        )

    # --- tracking the responses

    def observe(self, request: Request, outcome: Outcome) -> None:
        if not isinstance(outcome, dict):
            return
        for row in outcome.get("topics") or ():
            if isinstance(row, dict) and row.get("name") and row.get("topic_id"):
                self._topic_names[row["topic_id"]] = row["name"]
        if outcome.get("error_code") == ErrorCode.UNKNOWN_MEMBER_ID:
            self.members.pop(request.body.get("member_id", ""), None)
        observe = self._observers.get(api_name(request.key))
        if observe is not None:
            observe(request.body, outcome)
        self._sent.clear()

    def _on_init_producer_id(self, body: Fields, outcome: Fields) -> None:
        name = body["transactional_id"]
        if not outcome["error_code"] and name:
            self._record_producer(name, outcome)

    def _on_end_txn(self, body: Fields, outcome: Fields) -> None:
        if not outcome["error_code"] and outcome.get("producer_id", -1) >= 0:
            self._record_producer(body["transactional_id"], outcome)  # KIP-890: with a new epoch

    def _record_producer(self, name: str, outcome: Fields) -> None:
        known = {field: outcome[field] for field in ("producer_id", "producer_epoch")}
        self.producers[name] = {"transactional_id": name, **known}

    def _on_produce(self, _body: Fields, outcome: Fields) -> None:
        stored = {key for key in _partitions(outcome["responses"]) if key is not None}
        for key, sequence in self._sent.items():
            _, _, topic, partition = key
            if any(
                (self._topic_names.get(name, name), index) == (topic, partition) for name, index in stored
            ):
                self._written[key] = sequence

    def _on_join_group(self, body: Fields, outcome: Fields) -> None:
        """Record the member ID from a JoinGroup response, including one with MEMBER_ID_REQUIRED."""
        if outcome["error_code"] not in (ErrorCode.NONE, ErrorCode.MEMBER_ID_REQUIRED):
            return
        generation = outcome["generation_id"]
        self.members[outcome["member_id"]] = {
            "group_id": body["group_id"],
            "member_id": outcome["member_id"],
            "group_instance_id": body.get("group_instance_id"),
            "generation_id": generation,
            "generation_id_or_member_epoch": generation,
            "protocol_type": "consumer",
            "protocol_name": outcome.get("protocol_name"),
        }

    def _on_leave_group(self, body: Fields, outcome: Fields) -> None:
        for row in body.get("members", (body,)):
            if not outcome["error_code"]:
                self.members.pop(row["member_id"], None)

    def _on_heartbeat(self, body: Fields, outcome: Fields) -> None:
        if (body["group_id"], body["member_id"]) != (CONSUMERS, CONSUMER):
            return
        lost = outcome["error_code"] in (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH)
        if lost or (outcome["member_epoch"] <= JOIN_EPOCH and not outcome["error_code"]):
            self.consumer = {"member_epoch": JOIN_EPOCH, "topic_partitions": []}
        elif not outcome["error_code"]:
            self.consumer["member_epoch"] = outcome["member_epoch"]
            if outcome["assignment"] is not None:
                self.consumer["topic_partitions"] = outcome["assignment"]["topic_partitions"]

    def _on_fetch(self, body: Fields, outcome: Fields) -> None:
        session_id = outcome.get("session_id", 0)
        if outcome.get("error_code") or not session_id:
            self.session = {}
        else:
            self.session = {"session_id": session_id, "session_epoch": max(body["session_epoch"], 0) + 1}

    def _on_telemetry_subscriptions(self, _body: Fields, outcome: Fields) -> None:
        if not outcome["error_code"]:
            self.metrics_client = {name: outcome[name] for name in ("client_instance_id", "subscription_id")}


def _partitions(topics: list[Fields]) -> Iterator[tuple[Any, int]]:
    """Yield the topic name or ID and the partition of each entry without an error."""
    for topic in topics:
        for row in topic["partition_responses"]:
            if not row["error_code"]:
                yield topic.get("name") or topic.get("topic_id"), row["index"]
