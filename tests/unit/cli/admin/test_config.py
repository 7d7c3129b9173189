"""`pykbroker config`: settings and quotas."""

from __future__ import annotations

from math import inf

from pykbroker.testing import Broker
from pykbroker.tools.client.quota_requests import as_number
from tests.support.cli.fixtures import Run


def test_topic_configs_are_set_and_described(run: Run, broker: Broker) -> None:
    broker.create_topic("orders")
    assert "No settings are overridden for this topic" in run("config", "describe", "topic", "orders").out
    assert run("config", "set", "topic", "orders", "retention.ms=7", "--dry-run").out.endswith("is valid.\n")
    assert not broker.topics["orders"].config
    run("config", "set", "topic", "orders", "retention.ms=7", "cleanup.policy=compact,delete")
    own = run("config", "describe", "topic", "orders", "--output", "json").json
    assert own == [
        {"setting": "cleanup.policy", "value": "compact,delete", "set_for": "topic"},
        {"setting": "retention.ms", "value": "7", "set_for": "topic"},
    ]
    run("config", "delete", "topic", "orders", "retention.ms")
    assert broker.topics["orders"].config == {"cleanup.policy": "compact,delete"}
    everything = run("config", "describe", "topic", "orders", "--all", "--output", "json").json
    assert {"setting": "min.insync.replicas", "value": "1", "set_for": "default"} in everything


def test_broker_configs_are_set_per_broker_and_as_defaults(run: Run, broker: Broker) -> None:
    run("config", "set", "broker", "--default", "log.retention.ms=86400000")
    run("config", "set", "broker", "0", "log.retention.ms=1000")
    found = {"setting": "log.retention.ms", "value": "86400000", "set_for": "all brokers"}
    assert run("config", "describe", "broker", "--output", "json").json == [found]
    own = found | {"value": "1000", "set_for": "broker"}
    assert run("config", "describe", "broker", "0", "--output", "json").json == [own]


def test_misspelled_pykbroker_setting_gets_a_warning(run: Run, broker: Broker) -> None:
    misspelled = run("config", "set", "broker", "--default", "pykbroker.log.repair.enabled=false")
    assert misspelled.err.endswith("; nearest: pykbroker.log.repair.enable\n")
    assert not run("config", "set", "broker", "--default", "pykbroker.log.repair.enable=false").err


def test_client_metrics_subscription_is_set_and_described(run: Run, broker: Broker) -> None:
    run("config", "set", "client-metrics", "all", "metrics=*", "match=client_id=shop")
    assert run("config", "describe", "client-metrics", "all", "--output", "json").json == [
        {"setting": "match", "value": "client_id=shop", "set_for": "client metrics"},
        {"setting": "metrics", "value": "*", "set_for": "client metrics"},
    ]


def test_infinite_quota_is_formatted_as_a_number() -> None:
    assert [as_number(each) for each in (inf, 2.0, 2.5)] == [inf, 2, 2.5]


def test_quotas_are_set_and_described(run: Run, broker: Broker) -> None:
    run("config", "set", "user", "alice", "producer_byte_rate=1000", "request_percentage=12.5")
    run("config", "set", "user", "alice", "--client", "shop", "producer_byte_rate=500")
    run("config", "set", "client", "--default", "consumer_byte_rate=9")
    alice = {"user": "alice", "client": None, "quota": "producer_byte_rate", "value": 1000}
    shop = alice | {"client": "shop", "value": 500}
    found = run("config", "describe", "user", "--output", "json").json
    assert found == [alice, alice | {"quota": "request_percentage", "value": 12.5}, shop]
    assert run("config", "describe", "user", "alice", "--client", "shop", "--output", "json").json == [shop]
    row = run("config", "describe", "client", "--default").out.splitlines()[1].split()
    assert row == ["-", "(default)", "consumer_byte_rate", "9"]
    run("config", "delete", "user", "alice", "producer_byte_rate", "request_percentage")
    assert run("config", "describe", "user", "--output", "json").json == [shop]


def test_usage_errors_name_the_cause(run: Run, broker: Broker) -> None:
    broker.create_topic("orders")
    bad_commands = {
        "config set topic orders retention.m=1": "nearest: retention.ms",
        "config set topic orders": "give the name of the topic, followed by the settings",
        "config set topic orders retention.ms": "SETTING=VALUE retention.ms: expected NAME=VALUE",
        "config set broker log.retention.ms=1": "--default in place of NAME changes all brokers",
        "config describe topic": "give the name of the topic: pykbroker config describe topic NAME",
        "config describe broker 7": "broker 7 is not available; the live brokers are 0",
        "config describe broker first": "a broker ID is a number",
        "config set user alice producer_byte_rate=much": "producer_byte_rate=much: give a number",
        "config set topic orders --client x retention.ms=1": "--client applies only to a user",
        "config describe orders": "is not one of topic, broker, ",
    }
    for words, said in bad_commands.items():
        done = run(*words.split())
        assert done.code in (1, 2), words
        assert said in done.err, (words, done.err)
