"""`pykbroker kafka-configs` describes and alters the configs and quotas of each entity type."""

from __future__ import annotations

import pytest

from tests.support.cli.fixtures import Run


def test_configs_of_new_groups_and_client_metrics_are_listed(run: Run) -> None:
    run("kafka-configs", "--alter", "--group", "reports", "--add-config", "consumer.session.timeout.ms=50000")
    run("kafka-configs", "--alter", "--client-metrics", "all", "--add-config", "interval.ms=5000")
    groups = run("kafka-configs", "--describe", "--entity-type", "groups").out.splitlines()
    assert groups[0] == "Dynamic configs for group reports are:"
    assert groups[1].startswith("  consumer.session.timeout.ms=50000 sensitive=false")
    assert "interval.ms=5000" in run("kafka-configs", "--describe", "--entity-type", "client-metrics").out


def test_unset_config_is_printed_as_null(run: Run) -> None:
    output = run("kafka-configs", "--describe", "--broker", "0", "--all").out
    assert "  broker.rack=null sensitive=false synonyms={" in output
    assert "None" not in output
    assert "=null sensitive=true" in output


def test_entity_default_can_replace_an_entity_name(run: Run) -> None:
    """The quota applies to alice with any client ID that has no quota of its own."""
    where = "--entity-type users --entity-name alice --entity-type clients --entity-default"
    assert (
        run("kafka-configs", "--alter", *where.split(), "--add-config", "producer_byte_rate=1000").code == 0
    )
    output = "Quota configs for user-principal 'alice', the default client-id are producer_byte_rate=1000.0\n"
    assert run("kafka-configs", "--describe", *where.split()).out == output


@pytest.mark.parametrize("entity", ["--user alice", "--client-defaults", "--ip 127.0.0.1"])
def test_deleting_an_unset_quota_fails(run: Run, entity: str) -> None:
    done = run("kafka-configs", "--alter", *entity.split(), "--delete-config", "producer_byte_rate, x")
    assert done.code == 1
    assert "Invalid config(s): producer_byte_rate,x" in done.err


@pytest.mark.parametrize("entity", ["topic x", "broker 7", "group x", "client-metrics x"])
def test_missing_entity_is_reported(run: Run, entity: str) -> None:
    option, name = entity.split()
    kind = "client-metric" if option == "client-metrics" else option
    output = f"The {kind} '{name}' doesn't exist and doesn't have dynamic config.\n"
    assert run("kafka-configs", "--describe", f"--{option}", name) == (0, output, "")


def test_broker_loggers_need_a_broker_id(run: Run) -> None:
    assert (
        "Dynamic configs for broker-logger 0 are:"
        in run("kafka-configs", "--describe", "--broker-logger", "0").out
    )
    refused = run("kafka-configs", "--describe", "--entity-type", "broker-loggers")
    assert "needs a broker ID" in refused.err


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        (
            "--describe --topic orders --add-config a=b",
            "--add-config applies only to --alter, not to --describe",
        ),
        ("--alter --topic a --all --add-config a=b", "--all applies only to --describe"),
        ("--describe --entity-type topics --topic orders", "--topic is short for --entity-type topics"),
        ("--describe --entity-type topics --entity-default", "topics have no default entity"),
        ("--describe --entity-type users --entity-type users", "each --entity-type can be given once"),
        ("--alter --user a --add-config SCRAM-SHA-256=[password=x],producer_byte_rate=1", "use two commands"),
        ("--alter --topic a --add-config a=b --add-config-file x", "mutually exclusive"),
        ("--describe --topic a --bootstrap-controller x:1", "Connect to a broker"),
    ],
)
def test_usage_errors_name_the_cause(run: Run, words: str, expected: str) -> None:
    done = run("kafka-configs", *words.split())
    assert (done.code, expected in done.err) == (1, True), done.err
