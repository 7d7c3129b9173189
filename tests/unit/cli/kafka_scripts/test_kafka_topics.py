"""`pykbroker kafka-topics` prints the lines of kafka-topics.sh."""

from __future__ import annotations

import re

import pytest

from pykbroker.cli.kafka_scripts.kafka_topics import partition_problems
from pykbroker.testing import Broker
from tests.support.cli.fixtures import Run
from wire.messages.metadata import MetadataResponsePartition


def test_create_list_and_describe_print_the_lines_of_kafka(run: Run) -> None:
    made = run(
        "kafka-topics", "--create", "--topic", "orders", "--partitions", "2", "--config", "retention.ms=60000"
    )
    assert made == (0, "Created topic orders.\n", "")
    run("kafka-topics", "--create", "--topic", "other", "--replica-assignment", "0,0,0")
    assert run("kafka-topics", "--list").out == "orders\nother\n"
    assert run("kafka-topics.sh", "--list", "--topic", "ord.*,x").out == "orders\n"
    described = run("kafka-topics", "--describe", "--topic", "orders").out
    assert re.sub(r"TopicId: [\w-]{22}\t", "", described) == (
        "Topic: orders\tPartitionCount: 2\tReplicationFactor: 1\tConfigs: retention.ms=60000\n"
        "\tTopic: orders\tPartition: 0\tLeader: 0\tReplicas: 0\tIsr: 0\tElr: \tLastKnownElr: \n"
        "\tTopic: orders\tPartition: 1\tLeader: 0\tReplicas: 0\tIsr: 0\tElr: \tLastKnownElr: \n"
    )
    assert run("kafka-topics", "--describe", "--topics-with-overrides").out.count("\n") == 1
    identity = described.partition("TopicId: ")[2].partition("\t")[0]
    assert run("kafka-topics", "--describe", "--topic-id", identity).out == described
    assert "does not exist as expected" in run("kafka-topics", "--describe", "--topic-id", "x").out
    assert run("kafka-topics", "--describe", "--under-replicated-partitions").out == ""
    assert run("kafka-topics", "--describe", "--at-min-isr-partitions").out.count("\n") == 5


def test_alter_and_delete_print_nothing(run: Run, broker: Broker) -> None:
    run("kafka-topics", "--create", "--topic", "orders")
    assert run("kafka-topics", "--alter", "--topic", "orders", "--partitions", "3") == (0, "", "")
    assert broker.topics["orders"].partitions == 3
    assert run("kafka-topics", "--delete", "--topic", "orders") == (0, "", "")
    assert not broker.topics


def test_failures_print_the_errors_of_kafka(run: Run) -> None:
    run("kafka-topics", "--create", "--topic", "orders")
    failed = "Error while executing topic command : "
    missing = f"{failed}Topic 'nothing' does not exist as expected\n"
    for action in ("--describe", "--delete"):
        assert run("kafka-topics", action, "--topic", "nothing") == (1, missing, "")
        assert run("kafka-topics", action, "--topic", "nothing", "--if-exists") == (0, "", "")
    again = run("kafka-topics", "--create", "--topic", "orders")
    assert again == (1, f"{failed}Topic 'orders' already exists.\n", "")
    assert run("kafka-topics", "--create", "--topic", "orders", "--if-not-exists") == (0, "", "")
    assert "exactly one action: --list, --describe" in run("kafka-topics").err
    assert "exactly one action: --list, --describe" in run("kafka-topics", "--list", "--describe").err
    assert "Did you mean one of: '--topic', " in run("kafka-topics", "--topc", "x").err


def test_exact_topic_name_is_not_treated_as_a_pattern(run: Run, broker: Broker) -> None:
    """As a pattern, `shop.orders` would also match `shop-orders`."""
    for name in ("shop.orders", "shop-orders"):
        broker.create_topic(name)
    run("kafka-topics", "--alter", "--topic", "shop.orders", "--partitions", "2")
    assert [broker.topics[name].partitions for name in ("shop.orders", "shop-orders")] == [2, 1]
    delete = ["kafka-topics", "--delete", "--topic"]
    assert [run(*delete, "shop.orders").code for _ in range(2)] == [0, 1]
    assert run("kafka-topics", "--list").out == "shop-orders\n"
    assert run(*delete, "shop.*").code == 0
    assert run("kafka-topics", "--list").out.strip() == ""


def test_new_partitions_follow_the_replica_assignment(run: Run, broker: Broker) -> None:
    run("kafka-topics", "--create", "--topic", "orders")
    grow = ("kafka-topics", "--alter", "--topic", "orders", "--partitions")
    assert "no such broker" in run(*grow, "2", "--replica-assignment", "0,9").out
    assert "1 assignment" in run(*grow, "3", "--replica-assignment", "0,0").out
    assert broker.topics["orders"].partitions == 1
    assert run(*grow, "2", "--replica-assignment", "0,0") == (0, "", "")
    assert broker.topics["orders"].partitions == 2


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ("--list --partitions 3", "--partitions applies only to --create, --alter, not to --list."),
        ("--describe --config a=b", "--config applies only to --create"),
        ("--alter --topic a --partitions 3 --config a=b", "--config applies only to --create"),
        (
            "--alter --topic a --partitions 3 --replication-factor 2",
            "--replication-factor applies only to --create",
        ),
        ("--create --topic a --topic b", "--topic can be given only once"),
        ("--create --topic a --partitions x", "'x' is not a valid integer"),
        ("--create --topic a --delete-config b", "kafka-configs"),
        ("--describe --if-exists", "--describe needs --topic"),
        ("--list --zookeeper a:2181", "Connect to a broker instead of ZooKeeper"),
    ],
)
def test_no_option_is_silently_ignored(run_plain: Run, broker: Broker, words: str, expected: str) -> None:
    done = run_plain("kafka-topics", *words.split(), "--bootstrap-server", broker.bootstrap_servers)
    assert (done.code, expected in done.err) == (1, True), done.err


def test_options_are_parsed_like_those_of_kafka(run_plain: Run, broker: Broker) -> None:
    """An option may have a single dash, and a value may begin with one."""
    broker.create_topic("orders")
    assert (
        run_plain("kafka-topics", "-list", f"-bootstrap-server={broker.bootstrap_servers}").out == "orders\n"
    )
    assert (
        "'-x'"
        in run_plain(
            "kafka-topics", "--describe", "--topic", "-x", "--bootstrap-server", broker.bootstrap_servers
        ).out
    )
    # The value of --state is optional, and absent here.
    words = f"-describe -all-groups -state -verbose -bootstrap-server {broker.bootstrap_servers}"
    assert run_plain("kafka-consumer-groups", *words.split()).code == 0
    assert run_plain("kafka-topics", "--version").out.startswith("pykbroker ")


def test_replica_being_added_does_not_count_as_under_replicated() -> None:
    partition = MetadataResponsePartition(leader_id=1, replica_nodes=[1, 2, 3], isr_nodes=[1, 2])
    assert partition_problems(partition, 1) == {"under_replicated_partitions"}
    assert partition_problems(partition, 1, adding=[3]) == set()
