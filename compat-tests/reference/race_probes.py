"""Find the races of a broker: changes that it completes only after it has responded.

Each probe makes one change and returns a function that reports whether a request still sees the old state. The name of a
probe, with hyphens, is the name of the race in `pykbroker.races.catalog`. `record_releases.py` stores how often each Apache
Kafka release lost the race, and the tests run the same probes against `pykbroker serve --races`.

The broker needs `SETTINGS`, and a SASL_PLAINTEXT listener as well as a PLAINTEXT one.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from typing import Any

from pykbroker_conformance.frame import acls, admin, consumer_groups, groups, transactions
from pykbroker_conformance.frame.broker_info import Account, BrokerInfo
from pykbroker_conformance.frame.brokers import COORDINATOR_NOT_READY, Topic, eventually
from pykbroker_conformance.frame.kafka import NO_ID, Kafka, produce_request
from pykbroker_conformance.frame.messages import make, message_of
from pykbroker_conformance.frame.records import batch
from pykbroker_conformance.frame.security import AuthenticationFailed
from wire.errors import ErrorCode
from wire.messages.alter_client_quotas import AlterClientQuotasRequest
from wire.messages.alter_user_scram_credentials import AlterUserScramCredentialsRequest
from wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from wire.messages.create_acls import CreateAclsRequest
from wire.messages.create_partitions import CreatePartitionsRequest
from wire.messages.create_topics import CreateTopicsRequest
from wire.messages.delete_topics import DeleteTopicsRequest
from wire.messages.describe_acls import DescribeAclsRequest
from wire.messages.describe_client_quotas import DescribeClientQuotasRequest
from wire.messages.describe_user_scram_credentials import DescribeUserScramCredentialsRequest
from wire.messages.end_txn import EndTxnRequest
from wire.messages.find_coordinator import FindCoordinatorRequest
from wire.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from wire.messages.init_producer_id import InitProducerIdRequest
from wire.messages.leader_and_isr import LeaderAndIsrRequest
from wire.messages.produce import ProduceRequest

SASL = "SASL_PLAINTEXT"
PASSWORD = "alice-secret"
MODULES = "org.apache.kafka.common.security"
SETTINGS = {
    "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
    "listener.name.sasl_plaintext.plain.sasl.jaas.config": (
        f'{MODULES}.plain.PlainLoginModule required user_alice="{PASSWORD}";'
    ),
    "listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config": f"{MODULES}.scram.ScramLoginModule required;",
    "super.users": "User:ANONYMOUS",
    "log.cleaner.dedupe.buffer.size": "4194304",  # A changed broker setting allocates it again, in a small heap.
}
LAST_PRODUCE_BY_NAME = 12
FIRST_LIMIT = 5000
LOADED_KEYS = 20
BUSY_PARTITIONS = 20

IsStale = Callable[[], bool]
Probe = Callable[[Kafka], IsStale | None]
"""Makes a change and returns the check for the old state, or None if the broker lacks the feature."""


class Client(Kafka):
    """A client that can keep the broker busy, as other clients would: it then creates a topic just before each change.

    A broker that is also its own controller is otherwise often faster than the client's next request.
    """

    keeps_busy = False

    def request(self, request: Any, version: int | None = None, **options: Any) -> Any:
        if self.keeps_busy and message_of(request).name.startswith(
            ("Create", "Delete", "Alter", "Incremental")
        ):
            # With ZooKeeper, it would wait for the logs.
            timeout_ms = 0 if self.announces(LeaderAndIsrRequest) else 30_000
            super().request(
                CreateTopicsRequest(
                    topics=[admin.new_topic(self.name(), BUSY_PARTITIONS)], timeout_ms=timeout_ms
                )
            )
        return super().request(request, version, **options)


def connect(bootstrap: str, sasl_address: str) -> Client:
    return Client(
        BrokerInfo(bootstrap, listeners={SASL: sasl_address}, accounts={"alice": Account(PASSWORD)})
    )


def count_races(kafka: Client, attempts: int = 2, busy_attempts: int = 2) -> dict[str, list[int]]:
    """Return race -> [attempts that saw the old state, all attempts], for a broker that no client has used.

    A race that was not seen in `attempts` is tried on a busy broker until it is seen, at most `busy_attempts` times. An
    attempt that saw the old state then waits for the new one, as a correct application does.
    """
    found = {}
    for name, probe in PROBES.items():
        seen = made = 0
        while made < attempts or (not seen and made < attempts + busy_attempts):
            kafka.keeps_busy = made >= attempts
            is_stale = probe(kafka)
            if is_stale is None:
                break
            made += 1
            if is_stale():
                seen += 1
                try:
                    wait_for_new_state(name, is_stale)
                except NeverCompleted:  # KRaft in Kafka 2.8 ignores some changes, which is not a race.
                    made = 0
                    break
            if probe is coordinator_loading:  # It happens once in a broker's life.
                break
        if made:
            found[name] = [seen, made]
    return found


class NeverCompleted(AssertionError):
    """The broker kept showing the old state."""


def wait_for_new_state(race: str, is_stale: IsStale) -> None:
    def check() -> bool:
        if is_stale():
            raise NeverCompleted(f"{race}: the broker still shows the old state")
        return True

    eventually(check, 40)


def shared_topic(kafka: Kafka) -> Topic:
    """Return a topic that the probes reuse, because creating one is the slowest step on Kafka."""
    if "race topic" not in kafka.broker_info.shared:
        kafka.broker_info.shared["race topic"] = kafka.topic(max_message_bytes=FIRST_LIMIT)
    topic: Topic = kafka.broker_info.shared["race topic"]
    return topic


# --- coordinators


def coordinator_loading(kafka: Kafka) -> IsStale:
    """Find the first coordinator of each kind, and use it. Several keys reach several partitions of its topic."""
    keys = [kafka.name() for _ in range(LOADED_KEYS)]

    def found(key_type: int) -> None:
        request = FindCoordinatorRequest(key=keys[0], key_type=key_type)
        eventually(lambda: not kafka.request(request, 2).error_code, 60, every_s=0)

    def is_stale() -> bool:
        found(0)
        codes = {kafka.request(groups.fetch_request(key, None), 7, to=kafka.home).error_code for key in keys}
        if kafka.announces(InitProducerIdRequest):
            found(1)
        for key in keys if kafka.announces(InitProducerIdRequest) else ():
            request = InitProducerIdRequest(transactional_id=key, transaction_timeout_ms=60_000)
            codes.add(kafka.request(request, to=kafka.home, timeout_s=60).error_code)
        return bool(codes & COORDINATOR_NOT_READY)

    return is_stale


def transaction_markers(kafka: Kafka) -> IsStale | None:
    """Commit a transaction, and then read its offsets and records or begin the next transaction."""
    if not kafka.announces(EndTxnRequest):
        return None
    topic, group = shared_topic(kafka), kafka.group()
    producer = transactions.transactional(kafka)
    offset = producer.write(topic, b"committed")
    assert producer.add_offsets(group) == 0
    assert producer.commit_offset(group, topic, offset) == 0
    assert producer.end(True).error_code == 0
    return lambda: (
        groups.committed(kafka, group, topic).committed_offset != offset
        or not transactions.committed_values(kafka, topic, offset)
        or producer.add_offsets(group) == ErrorCode.CONCURRENT_TRANSACTIONS
    )


def pattern_subscription(kafka: Kafka) -> IsStale | None:
    """Create a topic that matches a member's pattern, wait until it exists, and send a few heartbeats."""
    if not kafka.announces(ConsumerGroupHeartbeatRequest, 1) or kafka.broker_info.shared.get(
        "pattern probed"
    ):
        return None
    kafka.broker_info.shared["pattern probed"] = True  # Kafka needs ten seconds for each attempt.
    prefix = kafka.name()
    first = kafka.topic(name=f"{prefix}-first")
    member = consumer_groups.Consumer(kafka, kafka.group(), subscribed_topic_regex=f"{prefix}-.*")
    assert member.join().error_code == 0
    member.settle({first.id: [0]})
    second = kafka.topic(name=f"{prefix}-second")

    def is_stale() -> bool:
        for _ in range(10):
            assert member.full_heartbeat().error_code == 0
        return second.id not in member.owned

    return is_stale


# --- topics


def create(kafka: Kafka) -> Topic:
    row = admin.create_one(kafka, kafka.name())
    assert row.error_code == 0, row.error_message
    return Topic(row.name, NO_ID, 1)


def delete(kafka: Kafka) -> str:
    name = kafka.topic().name
    request = {"topic_names": [name], "topics": [{"name": name}], "timeout_ms": 30_000}
    (row,) = kafka.request(make(DeleteTopicsRequest, request), timeout_s=40).responses
    assert row.error_code == 0, row.error_message
    return name


def produce(kafka: Kafka, topic: Topic, value: bytes = b"x", client_id: str = "conformance") -> Any:
    """Produce without looking up the leader first, and return the whole response."""
    version = min(LAST_PRODUCE_BY_NAME, kafka.broker_info.version(ProduceRequest))
    return kafka.request(produce_request(topic, batch(value)), version, to=kafka.home, client_id=client_id)


def produce_error(kafka: Kafka, topic: Topic, value: bytes = b"x") -> int:
    return int(produce(kafka, topic, value).responses[0].partition_responses[0].error_code)


def topic_creation(kafka: Kafka) -> IsStale:
    """Create a topic, and then describe it."""
    name = create(kafka).name
    return lambda: admin.topic_row(kafka, name).error_code != 0


def new_leader(kafka: Kafka) -> IsStale:
    """Create a topic, and then produce to it."""
    topic = create(kafka)
    return lambda: produce_error(kafka, topic) != 0


def topic_deletion(kafka: Kafka) -> IsStale:
    """Delete a topic, and then describe it."""
    name = delete(kafka)
    return lambda: admin.topic_row(kafka, name).error_code == 0


def topic_recreation(kafka: Kafka) -> IsStale:
    """Delete a topic, and then create it."""
    name = delete(kafka)
    return lambda: admin.create_one(kafka, name).error_code == ErrorCode.TOPIC_ALREADY_EXISTS


def added_partitions(kafka: Kafka) -> IsStale | None:
    """Add a partition, and then describe the topic."""
    if not kafka.announces(CreatePartitionsRequest):
        return None
    name = kafka.topic().name
    request = {"topics": [{"name": name, "count": 2, "assignments": None}], "timeout_ms": 10_000}
    assert kafka.request(make(CreatePartitionsRequest, request)).results[0].error_code == 0
    return lambda: len(admin.topic_row(kafka, name).partitions) < 2


# --- settings and quotas


def raise_limit(kafka: Kafka, kind: int, name: str, key: str) -> int | None:
    """Raise a limit on the size of record batches by 1,000 bytes, and return it."""
    if not kafka.announces(IncrementalAlterConfigsRequest):
        return None
    limit: int = kafka.broker_info.shared.get(key, 2_000_000 if kind == admin.BROKER else FIRST_LIMIT) + 1000
    kafka.broker_info.shared[key] = limit
    row = admin.alter(kafka, kind, name, (key, admin.SET, str(limit)))
    assert row.error_code == 0, row.error_message
    return limit


def described_config(kafka: Kafka) -> IsStale | None:
    """Change a topic setting, and then describe it."""
    name, key = shared_topic(kafka).name, "max.message.bytes"
    limit = raise_limit(kafka, admin.TOPIC, name, key)
    return None if limit is None else lambda: admin.entry(kafka, admin.TOPIC, name, key).value != str(limit)


def applied_config(kafka: Kafka) -> IsStale | None:
    """Raise a topic's max.message.bytes, and then produce a record that needs the new limit."""
    topic = shared_topic(kafka)
    limit = raise_limit(kafka, admin.TOPIC, topic.name, "max.message.bytes")
    return None if limit is None else lambda: produce_error(kafka, topic, bytes(limit - 500)) != 0


def described_broker_config(kafka: Kafka) -> IsStale | None:
    """Change a setting of all brokers, and then describe a broker."""
    node, key = str(kafka.home), "message.max.bytes"
    limit = raise_limit(kafka, admin.BROKER, "", key)
    return None if limit is None else lambda: admin.entry(kafka, admin.BROKER, node, key).value != str(limit)


def set_quota(kafka: Kafka) -> str | None:
    """Limit a new client ID to 100 bytes per second, and return that ID."""
    if not kafka.announces(AlterClientQuotasRequest):
        return None
    client_id = kafka.name()
    entity = [{"entity_type": "client-id", "entity_name": client_id}]
    entry = {"entity": entity, "ops": [{"key": "producer_byte_rate", "value": 100.0}]}
    assert kafka.request(make(AlterClientQuotasRequest, {"entries": [entry]})).entries[0].error_code == 0
    return client_id


def described_quota(kafka: Kafka) -> IsStale | None:
    """Set a quota, and then describe it."""
    client_id = set_quota(kafka) if kafka.announces(DescribeClientQuotasRequest) else None
    request = {"components": [{"entity_type": "client-id", "match": client_id}]}
    return (
        None
        if not client_id
        else lambda: not kafka.request(make(DescribeClientQuotasRequest, request)).entries
    )


def applied_quota(kafka: Kafka) -> IsStale | None:
    """Set a quota, and then exceed it."""
    topic = shared_topic(kafka)
    client_id = set_quota(kafka)
    if client_id is None:
        return None
    is_throttled = False

    def is_stale() -> bool:
        nonlocal is_throttled
        if not is_throttled and (
            is_throttled := produce(kafka, topic, bytes(3000), client_id).throttle_time_ms > 0
        ):
            kafka.reconnect()  # The broker has stopped reading from the throttled connection.
        return not is_throttled

    return is_stale


# --- security


def allow_writing(kafka: Kafka, topic: str) -> None:
    creation = acls.acl("User:alice", acls.WRITE, acls.TOPICS, topic)
    assert kafka.request(CreateAclsRequest(creations=[creation])).results[0].error_code == 0


def has_authorizer(kafka: Kafka) -> bool:
    request = acls.acl_filter(DescribeAclsRequest, resource_name_filter="none")
    return kafka.announces(DescribeAclsRequest) and not kafka.request(request).error_code


def described_acl(kafka: Kafka) -> IsStale | None:
    """Create an ACL, and then describe it."""
    if not has_authorizer(kafka):
        return None
    allow_writing(kafka, name := kafka.name())
    return lambda: not acls.describe_acls(kafka, resource_name_filter=name)


def applied_acl(kafka: Kafka) -> IsStale | None:
    """Allow a user to write to a topic, and then write as that user. The topic need not exist to be authorized."""
    if not has_authorizer(kafka):
        return None
    alice, topic = kafka.login(SASL, "alice"), Topic(kafka.name(), NO_ID, 1)

    def is_stale() -> bool:
        return produce_error(alice, topic) == ErrorCode.TOPIC_AUTHORIZATION_FAILED

    assert is_stale()  # This also opens the connection.
    allow_writing(kafka, topic.name)
    return is_stale


def create_user(kafka: Kafka) -> str | None:
    if not kafka.announces(AlterUserScramCredentialsRequest):
        return None
    salted = hashlib.pbkdf2_hmac("sha256", PASSWORD.encode(), b"salt", 4096)
    user = {
        "name": kafka.name(),
        "mechanism": 1,
        "iterations": 4096,
        "salt": b"salt",
        "salted_password": salted,
    }
    (row,) = kafka.request(make(AlterUserScramCredentialsRequest, {"upsertions": [user]})).results
    assert row.error_code == 0, row.error_message
    return str(row.user)


def described_user(kafka: Kafka) -> IsStale | None:
    """Create a SCRAM user, and then describe it."""
    user = create_user(kafka)
    if user is None:
        return None
    request = make(DescribeUserScramCredentialsRequest, {"users": [{"name": user}]})
    return lambda: not any(row.credential_infos for row in kafka.request(request).results)


def applied_user(kafka: Kafka) -> IsStale | None:
    """Create a SCRAM user, and then authenticate as that user."""
    user = create_user(kafka)

    def is_stale() -> bool:
        try:
            kafka.login(SASL, user, "SCRAM-SHA-256", password=PASSWORD).connection().close()
        except AuthenticationFailed:
            return True
        return False

    return None if user is None else is_stale


PROBES: dict[str, Probe] = {
    probe.__name__.replace("_", "-"): probe
    for probe in (
        *(coordinator_loading, transaction_markers, pattern_subscription),
        *(topic_creation, new_leader, topic_deletion, topic_recreation, added_partitions),
        *(described_config, applied_config, described_broker_config, described_quota, applied_quota),
        *(described_acl, applied_acl, described_user, applied_user),
    )
}
