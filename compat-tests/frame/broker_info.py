"""Facts about the broker or cluster under test, requested once per run."""

from __future__ import annotations

import contextlib
import socket
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any

from pykbroker.base.text.json_text import parse_json
from pykbroker.tools.client.settings import ClientSettings
from pykbroker_conformance.frame.connection import Connection, Connector, InvalidResponse
from pykbroker_conformance.frame.exchanges import Trace
from pykbroker_conformance.frame.report.rerun import without_secrets
from pykbroker_conformance.harness.rawwire import parse_address
from wire.messages.api_versions import ApiVersionsRequest
from wire.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource
from wire.messages.metadata import MetadataRequest
from wire.schema import Message
from wire.text_encoding import decode_text

BROKER_RESOURCE = 4  # ConfigResource.Type.BROKER
METADATA = 3  # The API key.
FIRST_4X_METADATA = 13  # Metadata v13 was added in Kafka 4.0.
FIRST_4X_METADATA_LEVEL = 22  # metadata.version of 4.0-IV0
FIRST_METADATA_WITH_IDS = 10
FIRST_API_VERSIONS_WITH_FEATURES = 3
ZOOKEEPER_MODE_APIS = {4, 6}  # The keys of LeaderAndIsr and UpdateMetadata.
LAST_BY_TOPIC_NAME = {0: 12, 1: 12, 8: 9, 9: 9}  # By API key: Produce, Fetch, OffsetCommit and OffsetFetch.


@dataclass(frozen=True)
class Account:
    """A SASL user."""

    password: str
    mechanisms: tuple[str, ...] = ("PLAIN",)


@dataclass
class BrokerInfo:
    """The broker or cluster under test.

    Attributes:
        bootstrap: HOST:PORT of a PLAINTEXT listener, or of a secured one if `connector` is set.
        listeners: The other listeners' addresses, by security protocol.
        given_line: The value of --line.
        client_settings: The content of --command-config.
        allows_cluster_changes: Cases may change what the run did not create (foreign_changes.py).
        foreign_identifiers: The topics, topic IDs, groups and transactional IDs that existed before the run.
        assigns_topic_ids: False if the run's first topic got the ID zero, and None before that topic exists.
        is_exclusive: The suite started the broker for this process, which runs one check at a time.
        topic_ids: The last ID that Metadata returned for each topic of the run.
        deleted_topic_ids: The former IDs of topics that were created again. A broker may still return one for a moment.
    """

    bootstrap: str
    name: str = "foreign"
    broker_version: str = ""  # Empty if unknown.
    started_by: str | None = None  # The value of --start.
    listeners: dict[str, str] = field(default_factory=dict)
    accounts: dict[str, Account] = field(default_factory=dict)
    ca_file: str | None = None
    given_line: str | None = None
    connector: Connector | None = None
    # Created by cases, and deleted afterwards if the suite did not start the broker.
    topics: list[str] = field(default_factory=list)
    groups: list[str] = field(default_factory=list)
    shared: dict[str, Any] = field(default_factory=dict)  # Resources that several cases reuse.
    allows_cluster_changes: bool = True
    foreign_identifiers: frozenset[str | bytes] = frozenset()
    assigns_topic_ids: bool | None = None
    client_settings: ClientSettings | None = None
    is_exclusive: bool = False
    topic_ids: dict[str, bytes] = field(default_factory=dict)
    deleted_topic_ids: set[bytes] = field(default_factory=set)

    @property
    def address(self) -> tuple[str, int]:
        return parse_address(self.bootstrap)

    def _connection(self, address: tuple[str, int]) -> Connection:
        return Connection(address, Trace(), self.version, connector=self.connector)

    def _request(self, request: Any, version: int | None = None) -> Any:
        with self._connection(self.address) as connection:
            return connection.request(request, version)

    @cached_property
    def _versions(self) -> Any:
        """The ApiVersions response, in the highest version that works."""
        request = ApiVersionsRequest(
            client_software_name="pykbroker-conformance", client_software_version="1"
        )
        response = self._request(request, 0)
        rows = {row.api_key: row for row in response.api_keys}
        if ApiVersionsRequest.key not in rows:
            return response
        highest = min(rows[ApiVersionsRequest.key].max_version, ApiVersionsRequest.versions.last)
        if highest < FIRST_API_VERSIONS_WITH_FEATURES:
            return response
        try:
            return self._request(request, highest)
        except InvalidResponse:
            return response

    @cached_property
    def announced(self) -> dict[int, tuple[int, int]]:
        """The advertised (lowest, highest) version of each API key."""
        return {row.api_key: (row.min_version, row.max_version) for row in self._versions.api_keys}

    @cached_property
    def features(self) -> dict[str, int]:
        """The level of each finalized feature."""
        return {row.name: row.max_version_level for row in self._versions.finalized_features}

    def announces(self, message: Message, version: int) -> bool:
        key = message.key or 0
        if key not in self.announced:
            return False
        lowest, highest = self.announced[key]
        return lowest <= version <= highest

    def version(self, message: Message) -> int:
        """Return the highest version that both sides support, or `wire`'s highest if the API is not advertised.

        A version that names topics by ID counts only if Metadata provides the IDs.
        """
        key = message.key or 0
        _, highest = self.announced.get(key, (0, message.versions.last))
        needs_topic_ids = key in LAST_BY_TOPIC_NAME and highest > LAST_BY_TOPIC_NAME[key]
        if needs_topic_ids and not self.provides_topic_ids:
            highest = LAST_BY_TOPIC_NAME[key]
        return min(highest, message.versions.last)

    @property
    def provides_topic_ids(self) -> bool:
        return self.assigns_topic_ids is not False and self.metadata_version >= FIRST_METADATA_WITH_IDS

    @property
    def is_zookeeper_mode(self) -> bool:
        return ZOOKEEPER_MODE_APIS.issubset(self.announced)

    @cached_property
    def line(self) -> str | None:
        """The Kafka release line that the broker resembles: "3.9", "4.x" or None."""
        if self.given_line:
            return None if self.given_line == "none" else self.given_line
        if self.is_zookeeper_mode and self.announced[METADATA][1] < FIRST_4X_METADATA:
            return "3.9"
        level = self.features.get("metadata.version")
        if level is None:
            return None
        return "4.x" if level >= FIRST_4X_METADATA_LEVEL else "3.9"

    @cached_property
    def nodes(self) -> dict[int, tuple[str, int]]:
        """The address of each broker ID. For a single broker, `bootstrap` overrides a different advertised address."""
        advertised = {broker.node_id: (broker.host, broker.port) for broker in self._cluster().brokers}
        if len(advertised) == 1 and not is_same_address(*advertised.values(), self.address):
            return dict.fromkeys(advertised, self.address)
        return advertised

    @property
    def controller(self) -> int:
        """The controller's ID or, with KRaft, that of a broker that forwards to it."""
        return int(self._cluster().controller_id)

    @cached_property
    def settings(self) -> dict[str, str | None]:
        """The first broker's settings; empty if DescribeConfigs is unsupported or denied."""
        return {name: config.value for name, config in self.configs.items()}

    @cached_property
    def configs(self) -> dict[str, Any]:
        """The DescribeConfigs entry of each of `settings`."""
        if DescribeConfigsRequest.key not in self.announced:
            return {}
        node = min(self.nodes)
        resource = DescribeConfigsResource(
            resource_type=BROKER_RESOURCE, resource_name=str(node), configuration_keys=None
        )
        with self._connection(self.nodes[node]) as connection:
            (result,) = connection.request(DescribeConfigsRequest(resources=[resource])).results
        return {config.name: config for config in result.configs}

    @cached_property
    def metadata_version(self) -> int:
        """The version for metadata lookups: the highest whose response matches its schema."""
        for version in range(self.version(MetadataRequest), MetadataRequest.versions.first, -1):
            with contextlib.suppress(InvalidResponse):
                self._request(MetadataRequest(topics=[]), version)
                return version
        return MetadataRequest.versions.first

    def _cluster(self) -> Any:
        return self._request(MetadataRequest(topics=[]), self.metadata_version)

    def reset_after_restart(self, bootstrap: str) -> None:
        """Reset the cached state after a restart, which may have changed the address."""
        self.bootstrap = bootstrap
        self.shared.clear()
        self.__dict__.pop("nodes", None)

    def describe(self) -> None:
        """Complete `description` now, because the reports are written after the broker has stopped."""
        self.description |= {
            "line": self.line,
            "brokers": len(self.nodes),
            "announced": {str(key): list(span) for key, span in sorted(self.announced.items())},
            "features": self.features,
        }

    @cached_property
    def description(self) -> dict[str, Any]:
        return {
            "name": self.name,
            "version": self.broker_version,
            "bootstrap": self.bootstrap,
            "started_by": self.started_by and without_secrets(self.started_by),
            "listeners": self.listeners,
        }

    def register_topic(self, name: str, topic_id: bytes) -> None:
        """Record a topic that CreateTopics has created. `topic_id` is zero if the response has none."""
        self.topics.append(name)
        former_id = self.topic_ids.pop(name, topic_id)
        if any(former_id) and former_id != topic_id:
            self.deleted_topic_ids.add(former_id)

    def setting(self, name: str) -> str | None:
        return self.settings.get(name)

    def number(self, name: str) -> int:
        """Return a numeric setting, which the case lists in its `needs`."""
        return int(self.settings[name] or "")


def read_credentials(path: Path) -> tuple[dict[str, Account], str | None]:
    """Return the users and the CA file's path from a --credentials file, or raise ValueError.

    {"users": {"alice": {"password": "secret", "mechanisms": ["PLAIN", "SCRAM-SHA-256"]}}, "ca_file": "ca.pem"}
    """
    data = parse_json(decode_text(path.read_bytes()))
    users = data.get("users", {}) if isinstance(data, dict) else None
    if not isinstance(users, dict):
        raise ValueError('expected {"users": {NAME: {"password": ...}}}')
    accounts = {}
    for name, user in users.items():
        if not isinstance(user, dict) or not isinstance(user.get("password"), str):
            raise ValueError(f'user {name} has no password; add {{"password": "..."}}')
        accounts[name] = Account(user["password"], tuple(user.get("mechanisms", ("PLAIN",))))
    ca_file = data.get("ca_file")
    return accounts, None if ca_file is None else str((path.parent / ca_file).resolve())


def is_same_address(one: tuple[str, int], other: tuple[str, int]) -> bool:
    """Return whether both resolve to one address, as localhost and 127.0.0.1 do."""
    if one == other:
        return True
    host, port = one
    other_host, other_port = other
    return port == other_port and not resolve_host(host).isdisjoint(resolve_host(other_host))


def resolve_host(name: str) -> set[object]:
    try:
        return {found[4][0] for found in socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)}
    except (OSError, UnicodeError):
        return set()
