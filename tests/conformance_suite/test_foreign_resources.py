"""A run against a cluster that the suite did not start changes only what it created."""

from __future__ import annotations

import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest

from pykbroker.testing import Broker
from pykbroker_conformance.frame import (
    TRANSACTION,
    Account,
    BrokerInfo,
    Kafka,
    NotObservable,
    all_requests,
    api_name,
    groups,
    make,
)
from pykbroker_conformance.frame.acls import EVERY_ACL, MATCH, acl
from pykbroker_conformance.frame.admin import BROKER, GROUP_CONFIG, SET, TOPIC, alter, describe
from pykbroker_conformance.frame.foreign_changes import CLUSTER_APIS, IS_TOO_BROAD, check_request
from pykbroker_conformance.frame.housekeeping import protect_foreign_resources, upsertion
from pykbroker_conformance.frame.names import unique_name
from pykbroker_conformance.frame.transactions import transactional
from pykbroker_conformance.reference import observable

REQUESTS = {api_name(each): each for each in all_requests()}
TOPICS = ("orders", "x", "topic", "unknown")  # Cases use some of these as names that do not exist.
DAY_MS = 86_400_000  # The foreign transaction must outlast the suite on a busy machine.
DEFAULTS = {"log.cleaner.delete.retention.ms": "604800000", "background.threads": "9"}
OVERRIDES = {"log.index.interval.bytes": "8192", "num.network.threads": "4"}


def send_request(kafka: Kafka, api: str, **fields: Any) -> Any:
    return kafka.request(make(REQUESTS[api], fields))


@pytest.fixture
def broker() -> Iterator[Broker]:
    authorizer = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
    settings = {"super.users": "User:ANONYMOUS", "transaction.max.timeout.ms": str(DAY_MS)}
    with Broker(observable.settings("time", "size", "validation") | authorizer | settings) as made:
        yield made


@pytest.fixture
def kafka(broker: Broker) -> Iterator[Kafka]:
    """Return a client of a broker that has foreign topics, groups, a transaction, ACLs, users, quotas and settings."""
    with closing(Kafka(BrokerInfo(broker.bootstrap_servers))) as kafka:
        for name in TOPICS:
            topic = kafka.topic(2, name=name, retention_ms=-1)
            kafka.produce(topic, b"kept")
            kafka.wait_coordinator(name)
            groups.commit(kafka, name, topic)
        kafka.coordinator("payments", TRANSACTION)
        transactional(kafka, "payments", timeout_ms=DAY_MS).write(topic, b"pending")
        alter(kafka, BROKER, "", *((key, SET, value) for key, value in DEFAULTS.items()))
        alter(kafka, BROKER, "0", *((key, SET, value) for key, value in OVERRIDES.items()))
        alter(kafka, GROUP_CONFIG, "orders", ("consumer.session.timeout.ms", SET, "50000"))
        rules = [
            acl("User:alice", 3, 2, "orders"),
            acl("User:*", 8, 2, "*"),
            acl("User:bob", 8, 4, "kafka-cluster"),
        ]
        send_request(kafka, "CreateAcls", creations=rules)
        send_request(
            kafka,
            "AlterUserScramCredentials",
            upsertions=[upsertion("alice", "SCRAM-SHA-256", Account("secret"))],
        )
        entities = [("user", "alice"), ("user", "x"), ("user", None), ("client-id", None)]
        rate = [{"key": "consumer_byte_rate", "value": 1e12}]
        send_request(
            kafka,
            "AlterClientQuotas",
            entries=[
                {"entity": [{"entity_type": kind, "entity_name": name}], "ops": rate}
                for kind, name in entities
            ],
        )
        yield kafka


def state_of(broker: Broker, kafka: Kafka) -> dict[str, Any]:
    resources = [(BROKER, ""), (BROKER, "0"), (GROUP_CONFIG, "orders"), *((TOPIC, name) for name in TOPICS)]
    quotas = send_request(kafka, "DescribeClientQuotas", components=[]).entries
    return {
        "topics": {
            name: (topic, broker.records(name, uncommitted=True)) for name, topic in broker.topics.items()
        },
        "groups": dict(broker.groups),
        "configurations": send_request(
            kafka, "ListConfigResources", resource_types=[16, 32]
        ).config_resources,
        "transaction": send_request(
            kafka, "DescribeTransactions", transactional_ids=["payments"]
        ).transaction_states,
        "settings": [describe(kafka, kind, name).configs for kind, name in resources],
        "ACLs": sorted(map(repr, send_request(kafka, "DescribeAcls", **EVERY_ACL).resources)),
        "users": send_request(kafka, "DescribeUserScramCredentials", users=None).results,
        "quotas": sorted(map(repr, quotas)),
        "features": BrokerInfo(broker.bootstrap_servers).features,
    }


def run_suite(broker: Broker, *arguments: str) -> int:
    """Run the suite and return the number of checks that passed. A test broker's defaults fail a few."""
    command = [sys.executable, "-m", "pykbroker", "conformance", broker.bootstrap_servers, "--timeout=250"]
    done = subprocess.run([*command, *arguments], capture_output=True, text=True)
    passed = re.search(r" matches Apache Kafka in ([\d,]+) of", done.stdout)
    assert passed, done.stderr
    return int(passed[1].replace(",", ""))


@pytest.mark.slower
@pytest.mark.timeout(1500)
def test_whole_suite_leaves_the_cluster_unchanged(broker: Broker, kafka: Kafka) -> None:
    before = state_of(broker, kafka)
    assert (len(before["groups"]), len(before["ACLs"]), len(before["users"]), len(before["quotas"])) == (
        4,
        3,
        1,
        4,
    )
    assert run_suite(broker, "--quick", "--workers=3") > 4000
    assert state_of(broker, kafka) == before


def test_allowed_cluster_changes_are_restored(broker: Broker, kafka: Kafka) -> None:
    before = state_of(broker, kafka)
    cases = [
        f"admin/test_broker_configs.py::test_{each}" for each in ("one_broker", "all_brokers", "one_over_all")
    ]
    assert run_suite(broker, *cases, "--allow-cluster-changes") == 5
    assert state_of(broker, kafka) == before


def test_guard_blocks_changes_of_foreign_resources(kafka: Kafka) -> None:
    broker_info, own = kafka.broker_info, unique_name("own")
    foreign_id = kafka.wait_for_leaders("orders", 2).id
    protect_foreign_resources(broker_info)

    def is_blocked(api: str, **fields: Any) -> bool:
        try:
            check_request(broker_info, make(REQUESTS[api], fields))
        except NotObservable:
            return True
        return False

    assert is_blocked("ElectLeaders", topic_partitions=None)
    assert is_blocked("DeleteTopics", topics=[{"name": None, "topic_id": foreign_id}])
    assert is_blocked(
        "DeleteAcls", filters=[EVERY_ACL | {"resource_name_filter": own, "pattern_type_filter": MATCH}]
    )
    assert is_blocked("InitProducerId", transactional_id="payments")
    assert is_blocked("IncrementalAlterConfigs", resources=[{"resource_type": BROKER, "resource_name": ""}])
    for name, expected in [
        ("orders", True),
        ("__consumer_offsets", True),
        (own, False),
        ("no-such-name", False),
    ]:
        assert is_blocked("DeleteTopics", topic_names=[name]) == expected
        assert is_blocked("DeleteGroups", groups_names=[name]) == expected
        assert is_blocked("ElectLeaders", topic_partitions=[{"topic": name}]) == expected
        assert (
            is_blocked("AlterConfigs", resources=[{"resource_type": TOPIC, "resource_name": name}])
            == expected
        )
        assert is_blocked("CreateAcls", creations=[acl("User:a", 3, 2, name)]) == (name != own)
        assert is_blocked("AlterUserScramCredentials", deletions=[{"name": name}]) == (name != own)
        assert not is_blocked("DescribeConfigs", resources=[{"resource_type": TOPIC, "resource_name": name}])
    assert {*CLUSTER_APIS, *IS_TOO_BROAD} <= REQUESTS.keys()
