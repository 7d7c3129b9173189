"""Probe a cluster continuously, to measure its stalls and record what it acknowledged.

Each node is probed on its own connections, because a paused or isolated node blocks its client. A success on any node
counts as progress, since a real client would find that node. A probe waits only briefly for a silent node, so the
measured stalls are the cluster's and not those of a client library.
"""

from __future__ import annotations

import struct
import threading
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import count
from typing import Any

from tests.support.processes.background import BackgroundThread
from tests.support.processes.process import parse_address
from tests.support.processes.socket_client import SocketClient, batch
from tests.support.waiting import DEADLINE_S
from wire.messages.alter_user_scram_credentials import ScramCredentialUpsertion
from wire.messages.create_topics import CreatableTopic, CreatableTopicConfig
from wire.messages.delete_topics import DeleteTopicState
from wire.messages.describe_configs import DescribeConfigsResource
from wire.messages.incremental_alter_configs import AlterableConfig, AlterConfigsResource
from wire.messages.produce import PartitionProduceData, TopicProduceData

REQUEST_TIMEOUT_S = 1.0
INTERVAL_S = 0.25
CREATE_EVERY = 20  # Every 20th request creates a topic, and the others change a config.
DELETE_EVERY = 4  # Every fourth of those deletes a topic instead.
METADATA = "the metadata"
RETENTION_MS = 10**9
TOPIC = 2  # The resource type.
CONNECTION_ERRORS = (OSError, EOFError, struct.error)


class Progress:
    """Track the longest time without a success for each named operation, since `reset`."""

    def __init__(self, names: Iterable[str]) -> None:
        self._names = tuple(names)
        self._lock = threading.Lock()
        self.reset()

    def reset(self) -> None:
        now = time.monotonic()
        with self._lock:
            self._since = dict.fromkeys(self._names, now)
            self._longest_stalls = dict.fromkeys(self._names, 0.0)

    def record_success(self, name: str) -> None:
        now = time.monotonic()
        with self._lock:
            self._longest_stalls[name] = max(self._longest_stalls[name], now - self._since[name])
            self._since[name] = now

    def longest_stalls(self) -> Mapping[str, float]:
        """Return the longest stall of each operation, including one that has not ended."""
        for name in self._names:
            now = time.monotonic()
            with self._lock:
                self._longest_stalls[name] = max(self._longest_stalls[name], now - self._since[name])
        return dict(self._longest_stalls)

    def has_progressed(self, since: float) -> bool:
        """Return whether every operation has succeeded after the time `since`."""
        return all(each > since for each in self._since.values())


class Probe(BackgroundThread):
    """A thread that calls `probe` on one node repeatedly, and reconnects after a connection error."""

    def __init__(self, address: str) -> None:
        self._address = parse_address(address)
        super().__init__()
        self.error: Exception | None = None

    def _run(self) -> None:
        try:
            while not self._stopped.is_set():
                with suppress(*CONNECTION_ERRORS), SocketClient(self._address) as client:
                    while not self._stopped.wait(INTERVAL_S):
                        client.sock.settimeout(2 * self.timeout_s)
                        self.probe(client)
                self._stopped.wait(INTERVAL_S)
        except Exception as error:
            self.error = error

    @property
    def timeout_s(self) -> float:
        return REQUEST_TIMEOUT_S

    def probe(self, client: SocketClient) -> None:
        raise NotImplementedError


class ProduceProbe(Probe):
    """Produce to partition 0 of each topic. The node accepts the partitions that it leads."""

    def __init__(self, address: str, topics: Sequence[str], progress: Progress) -> None:
        super().__init__(address)
        self._topics, self._progress = topics, progress

    def probe(self, client: SocketClient) -> None:
        record = PartitionProduceData(index=0, records=batch(b"x"))
        response = client.call(
            "Produce",
            9,
            acks=-1,
            timeout_ms=int(self.timeout_s * 1000),
            topic_data=[TopicProduceData(name=each, partition_data=[record]) for each in self._topics],
            transactional_id=None,
        )
        for topic in response.responses:
            if topic.partition_responses[0].error_code == 0:
                self._progress.record_success(topic.name)


class MetadataProbe(Probe):
    """Change a topic config, create and delete topics, and create users.

    A request without a successful response may or may not take effect, even later. Each topic and user is therefore
    requested only once, and the config may end up with any unacknowledged value.
    """

    def __init__(self, address: str, name: str, progress: Progress) -> None:
        super().__init__(address)
        self.name = name
        self._progress = progress
        self._numbers = count()
        self.created: dict[str, str] = {}  # The retention.ms of each topic.
        self.deleted: set[str] = set()
        self.users: set[str] = set()
        self.altered_topic = f"changed-by-{name}"  # The test creates this topic.
        self._acknowledged_value = ""
        self._unacknowledged_values: set[str] = set()

    def probe(self, client: SocketClient) -> None:
        number = next(self._numbers)
        if number % CREATE_EVERY and self.has_created_topic_and_user:
            self._alter_config(client, str(RETENTION_MS + number))
        elif number % (DELETE_EVERY * CREATE_EVERY) or not self.has_created_topic_and_user:
            self._create_topic(client, f"made-by-{self.name}-{number}", str(RETENTION_MS + number))
            self._create_user(client, f"user-of-{self.name}-{number}")
        else:
            self._delete_topic(client, next(iter(self.created)))

    @property
    def has_created_topic_and_user(self) -> bool:
        """Whether at least one topic and one user have been acknowledged."""
        return bool(self.created and self.users)

    @property
    def timeout_s(self) -> float:
        """A long timeout before the faults begin. On a busy machine, each timed-out topic would slow down the next."""
        return REQUEST_TIMEOUT_S if self.has_created_topic_and_user else DEADLINE_S

    def _record_result(self, code: int) -> bool:
        if code == 0:
            self._progress.record_success(METADATA)
        return code == 0

    def _alter_config(self, client: SocketClient, value: str) -> None:
        self._unacknowledged_values.add(value)
        setting = AlterableConfig(name="retention.ms", config_operation=0, value=value)
        resource = AlterConfigsResource(
            resource_type=TOPIC, resource_name=self.altered_topic, configs=[setting]
        )
        response = client.call("IncrementalAlterConfigs", 1, resources=[resource], validate_only=False)
        if self._record_result(response.responses[0].error_code):
            self._acknowledged_value = value
            self._unacknowledged_values.discard(value)

    def _create_topic(self, client: SocketClient, name: str, retention_ms: str) -> None:
        setting = CreatableTopicConfig(name="retention.ms", value=retention_ms)
        topic = CreatableTopic(name=name, num_partitions=1, replication_factor=-1, configs=[setting])
        response = client.call("CreateTopics", 5, topics=[topic], timeout_ms=int(self.timeout_s * 1000))
        if self._record_result(response.topics[0].error_code):
            self.created[name] = retention_ms

    def _create_user(self, client: SocketClient, name: str) -> None:
        user = ScramCredentialUpsertion(
            name=name, mechanism=1, iterations=4096, salt=b"salt", salted_password=bytes(32)
        )
        response = client.call("AlterUserScramCredentials", 0, deletions=[], upsertions=[user])
        if self._record_result(response.results[0].error_code):
            self.users.add(name)

    def _delete_topic(self, client: SocketClient, name: str) -> None:
        del self.created[name]  # Its state is unknown until the deletion is acknowledged.
        response = client.call(
            "DeleteTopics", 6, topics=[DeleteTopicState(name=name)], timeout_ms=int(self.timeout_s * 1000)
        )
        if self._record_result(response.responses[0].error_code):
            self.deleted.add(name)

    def violations(self, client: SocketClient) -> Iterator[str]:
        """Describe each acknowledged change that this node lacks."""
        topics = {topic.name for topic in client.call("Metadata", 7, topics=None).topics}
        for name in self.created.keys() - topics:
            yield f"topic {name} is lost"
        for name in self.deleted & topics:
            yield f"topic {name} was deleted, but still exists"
        users = client.call("DescribeUserScramCredentials", 0, users=None).results
        for name in self.users - {each.user for each in users}:
            yield f"user {name} is lost"
        allowed = {name: {value} for name, value in self.created.items()}
        allowed[self.altered_topic] = self._unacknowledged_values | {self._acknowledged_value}
        for name, value in retentions(client, allowed.keys() & topics).items():
            if value not in allowed[name]:
                yield f"retention.ms of topic {name} is {value}, and should be {min(allowed[name])}"


def retentions(client: SocketClient, topics: Iterable[str]) -> Mapping[str, str]:
    resources = [
        DescribeConfigsResource(resource_type=TOPIC, resource_name=name, configuration_keys=["retention.ms"])
        for name in topics
    ]
    response: Any = client.call("DescribeConfigs", 1, resources=resources, include_synonyms=False)
    return {row.resource_name: row.configs[0].value for row in response.results}
