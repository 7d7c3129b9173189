"""`pykbroker topic`."""

from __future__ import annotations

import os

import pytest

from pykbroker import cli
from pykbroker.testing import Broker
from tests.support.cli.fixtures import Run
from tests.support.waiting import eventually
from wire.errors import ErrorCode
from wire.messages.delete_topics import DeletableTopicResult


@pytest.mark.parametrize("words", ["topics", "topic", "topic list", "topics list"])
def test_each_alias_lists_topics(words: str, run: Run) -> None:
    run("topic", "create", "orders", "--partitions", "3")
    done = run(*words.split())
    assert done.out == "NAME    PARTITIONS  REPLICAS  SIZE\norders           3         1  0 B\n"
    assert run(*words.split(), "--output", "json").json == [
        {"name": "orders", "partitions": 3, "replicas": 1, "bytes": 0}
    ]


def test_sizes_are_shown_if_the_broker_reports_them(run: Run, broker: Broker) -> None:
    broker.create_topic("orders", 2)
    for partition in (0, 1):
        broker.produce("orders", b"x" * 2000, partition=partition)
    assert run("topics").out.endswith("  4.1 kB\n")
    assert run("topic", "describe", "orders").out.count("  2.1 kB\n") == 2
    with broker.faults.on("DescribeLogDirs").fail("CLUSTER_AUTHORIZATION_FAILED"):
        done = run("topics", "--output", "json")
    assert (done.code, done.json[0]["bytes"]) == (0, None)


@pytest.mark.slower
def test_topics_are_listed_while_a_leader_does_not_report_sizes(
    run: Run, broker: Broker, monkeypatch
) -> None:
    monkeypatch.setattr("pykbroker.tools.client.log_dir_requests.SIZES_TIMEOUT_S", 0.01)
    broker.create_topic("orders")
    with broker.faults.on("DescribeLogDirs").hold() as held:
        done = run("topics", "--output", "json")
        eventually(lambda: held.hits)
    assert (done.code, done.json[0]["bytes"]) == (0, None)


def test_empty_list_suggests_how_to_create_a_topic(run: Run) -> None:
    done = run("topics")
    assert (done.code, done.out) == (0, "")
    assert done.err == "There are no topics yet. `pykbroker topic create NAME` creates one.\n"


def test_topic_is_created_described_altered_and_deleted(run: Run, broker: Broker) -> None:
    assert run("topic", "create", "orders", "--set", "retention.ms=60000").out == "Created topic orders.\n"
    broker.produce("orders", b"a book")
    (described,) = run("topic", "describe", "orders", "--output", "json").json
    assert described["settings"] == {"retention.ms": "60000"}
    assert described["partitions"] == [
        {
            "partition": 0,
            "leader": 0,
            "replicas": [0],
            "in_sync": [0],
            "first_offset": 0,
            "end_offset": 1,
            "bytes": 74,
        }
    ]
    run("topic", "alter", "orders", "--partitions", "2", "--yes", "--unset", "retention.ms")
    table = run("topic", "describe", "orders").out
    assert table.startswith("orders  (2 partitions)\n  PARTITION  LEADER")
    assert "retention" not in table
    assert run("topic", "delete", "orders", "--yes").out == "Deleted topic orders.\n"
    assert not broker.topics


def test_repeated_topic_name_counts_once(run: Run, broker: Broker) -> None:
    run("topic", "create", "orders", "payments")
    described = run("topic", "describe", "orders", "payments", "orders", "--output", "json").json
    assert [each["name"] for each in described] == ["orders", "payments"]
    assert run("topic", "delete", "orders", "orders", "--yes").out == "Deleted topic orders.\n"
    assert [*broker.topics] == ["payments"]


def test_dry_run_changes_nothing(run: Run, broker: Broker) -> None:
    assert run("topic", "create", "orders", "--dry-run").out == "Topic orders can be created.\n"
    assert not broker.topics
    run("topic", "create", "orders")
    done = run("topic", "alter", "orders", "--partitions", "2", "--set", "retention.ms=1", "--dry-run")
    assert done.out == "The change to topic orders is valid.\n"
    assert run("topic", "describe", "orders", "--output", "json").json[0]["settings"] == {}
    assert broker.topics["orders"].partitions == 1


def test_irreversible_changes_need_confirmation(run: Run, broker: Broker) -> None:
    run("topic", "create", "orders")
    broker.produce("orders", b"a book")
    done = run("topic", "delete", "orders")
    assert done.code == 2
    assert "This permanently deletes orders with 1 record" in done.err
    assert "add --yes" in done.err
    assert run("topic", "alter", "orders", "--partitions", "2").code == 2
    assert broker.topics["orders"].partitions == 1


def test_usage_errors_name_the_cause(run: Run) -> None:
    run("topic", "create", "orders")
    bad_commands = {
        "topic describe ordrs": "topic ordrs does not exist; did you mean orders?",
        "topic delete nothing": "topic nothing does not exist; `pykbroker topic list` lists the topics",
        "topic create orders": "topic orders: Topic 'orders' already exists",
        "topic create new --set retention.m=1": "nearest: retention.ms",
        "topic create new --set retention.ms": "--set retention.ms: expected NAME=VALUE",
        "topic create new --partitions 99999999999": "cannot encode the request: ",
        "topic create \udcff": "cannot encode the request: ",
        "topic alter orders": "nothing to change; give --partitions, --set or --unset",
        "topic alter orders --partitions 1 --yes": "that number can only increase",
    }
    for words, said in bad_commands.items():
        done = run(*words.split())
        assert done.code in (1, 2), words
        assert said in done.err, words
        assert done.err.count("\n") == 1, "the error must be one line"


@pytest.mark.parametrize(("answer", "code", "left"), [(b"n\n", 130, 1), (b"y\n", 0, 0)])
def test_delete_prompts_on_a_terminal(
    answer: bytes, code: int, left: int, broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    broker.create_topic("orders")
    keyboard, terminal = os.openpty()
    os.write(keyboard, answer)
    with open(terminal) as stdin:
        monkeypatch.setattr("sys.stdin", stdin)
        command = ["topic", "delete", "orders", "--bootstrap-server", broker.bootstrap_servers]
        assert cli.main(command) == code
    os.close(keyboard)
    assert len(broker.topics) == left


def test_delete_says_what_depends_on_the_topic(run: Run, broker: Broker) -> None:
    broker.create_topic("orders")
    broker.create_topic("_schemas")
    assert "with 0 records. Continue?" in run("topic", "delete", "orders").err
    assert "loses all schemas" in run("topic", "delete", "orders", "_schemas").err


def test_deleted_topics_are_reported_when_others_fail(
    run: Run, broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    responses = [
        DeletableTopicResult(name="clients", error_code=ErrorCode.TOPIC_AUTHORIZATION_FAILED),
        DeletableTopicResult(name="orders"),
    ]
    monkeypatch.setattr("pykbroker.cli.admin.topic.delete_topics", lambda *_: responses)
    broker.create_topic("orders")
    broker.create_topic("clients")
    done = run("topic", "delete", "clients", "orders", "--yes")
    assert (done.code, done.out) == (1, "Deleted topic orders.\n")
    assert "topic clients: " in done.err


def test_create_if_not_exists_leaves_a_topic_and_creates_the_others(run, broker):
    broker.create_topic("orders")
    done = run("topic", "create", "orders", "invoices", "--partitions", "2", "--if-not-exists")
    assert done[:2] == (0, "Topic orders already exists.\nCreated topic invoices.\n")
    assert {name: topic.partitions for name, topic in broker.topics.items()} == {"invoices": 2, "orders": 1}
