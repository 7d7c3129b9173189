"""The replacements for kafka-consumer-groups.sh, kafka-share-groups.sh, kafka-streams-groups.sh and kafka-groups.sh.

Their output was compared with Apache Kafka 4.4.0 (tests/programs/differential/lines).
"""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest

from pykbroker.testing import Broker
from pykbroker.tools.client.cluster import Cluster
from tests.support.cli.fixtures import CommandResult, Run
from tests.support.cli.groups import active_consumer, create_lagging_group
from wire.messages.streams_group_heartbeat import (
    StreamsGroupHeartbeatRequest,
    Subtopology,
    TopicInfo,
    Topology,
)


def table(done: CommandResult) -> list[list[str]]:
    return [line.split() for line in done.out.splitlines() if line.strip()]


def test_active_group_does_not_block_the_reset_of_other_groups(run: Run, broker: Broker) -> None:
    create_lagging_group(run, broker)
    with active_consumer(broker, "busy"):
        done = run(
            "kafka-consumer-groups",
            "--reset-offsets",
            "--all-groups",
            "--topic",
            "orders",
            "--to-earliest",
            "--execute",
        )
        assert done.code == 1
        assert (
            "Assignments can only be reset if the group 'busy' is inactive, but the current state is Stable."
            in done.out
        )
        assert "Stop its consumers first: app@127.0.0.1" in done.err
        assert ["readers", "orders", "0", "0"] in table(done)
        verbose = table(
            run("kafka-consumer-groups", "--describe", "--group", "busy", "--members", "--verbose")
        )
        assert verbose[1][4:] == ["1", "-", "orders:0", "-", "-"]
    assert broker.groups["readers"].offsets == {("orders", 0): 0}


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ("--list --state Lazy", "Invalid state list 'Lazy'. Valid states are: PreparingRebalance"),
        ("--list --type share", "Invalid types list 'share'. Valid types are: Consumer, Classic"),
        ("--list --group readers", "--group applies only to"),
        ("--describe --group readers --members --state", "takes at most one of these options"),
        ("--delete --group readers --topic orders", "--topic applies only to"),
        (
            "--reset-offsets --group readers --topic orders --to-latest --execute --dry-run",
            "mutually exclusive",
        ),
        (
            "--reset-offsets --group readers --to-latest --execute",
            "One of the reset scopes should be defined",
        ),
        (
            "--reset-offsets --group new --topic orders --shift-by 1 --execute",
            "Cannot shift offset for partition orders-0",
        ),
        ("--reset-offsets --group readers --topic orders --by-duration 1h", "give a duration such as P7D"),
    ],
)
def test_invalid_options_are_rejected_as_in_kafka(
    run: Run, broker: Broker, words: str, expected: str
) -> None:
    create_lagging_group(run, broker)
    done = run("kafka-consumer-groups", *words.split())
    assert (done.code, expected in done.out + done.err) == (1, True), done
    assert broker.groups["readers"].offsets == {("orders", 0): 2}


def test_reset_to_a_time_after_all_records_uses_the_end_offset(run: Run, broker: Broker) -> None:
    create_lagging_group(run, broker)
    reset = [
        "kafka-consumer-groups",
        "--reset-offsets",
        "--group",
        "readers",
        "--topic",
        "orders",
        "--dry-run",
    ]
    done = run(*reset, "--to-datetime", "2099-01-01T00:00:00.000")
    assert "Warn: Partition 0 from topic orders is empty. Falling back to latest known offset." in done.out
    assert table(done)[-1] == ["readers", "orders", "0", "5"]


def test_validate_regex_needs_no_broker(run_plain: Run) -> None:
    script = ["kafka-consumer-groups", "--validate-regex"]
    assert run_plain(*script, "shop.*") == (0, "The regular expression `shop.*` is valid.\n", "")
    assert "The regular expression `(a` is invalid: " in run_plain(*script, "(a").out


def test_kafka_share_groups_resets_and_describes_offsets(run: Run, broker: Broker) -> None:
    """A reset creates the group, without any consumer."""
    create_lagging_group(run, broker)
    script = "kafka-share-groups"
    target = ["--group", "workers", "--topic", "orders"]
    assert (
        "takes the option --execute or --dry-run"
        in run(script, "--reset-offsets", *target, "--to-earliest").err
    )
    done = run(script, "--reset-offsets", *target, "--to-offset", "1", "--execute")
    assert table(done) == [["GROUP", "TOPIC", "PARTITION", "NEW-OFFSET"], ["workers", "orders", "0", "1"]]
    assert run(script, "--list").out == "workers\n"
    assert table(run(script, "--list", "--state", "empty"))[1] == ["workers", "Empty"]
    offsets = table(run(script, "--describe", "--group", "workers", "--verbose"))
    assert offsets[0][3:] == ["LEADER-EPOCH", "START-OFFSET", "LAG"]
    assert offsets[1][4:] == ["1", "4"]
    state = table(run(script, "--describe", "--all-groups", "--state"))
    assert (state[1][0], state[1][-2:]) == ("workers", ["Empty", "0"])
    assert "Share group 'readers' does not exist." in run(script, "--describe", "--group", "readers").out
    assert "is not a share group" in run(script, "--delete", "--group", "readers").out
    assert table(run(script, "--delete-offsets", *target))[1] == ["orders", "Successful"]
    assert run(script, "--delete-offsets", *target).code == 1
    assert run(script, "--delete", "--group", "workers").out.startswith(
        "Deletion of requested share groups ('workers')"
    )
    assert "readers" in broker.groups


def test_kafka_groups_lists_and_filters_all_group_types(run: Run, broker: Broker) -> None:
    create_lagging_group(run, broker)
    run(
        "kafka-share-groups",
        "--reset-offsets",
        "--group",
        "w",
        "--topic",
        "orders",
        "--to-latest",
        "--execute",
    )
    assert table(run("kafka-groups", "--list")) == [
        ["GROUP", "TYPE", "PROTOCOL"],
        ["readers", "Classic", "-"],
        ["w", "Share", "share"],
    ]
    for words, names in {
        "--consumer": ["readers"],
        "--share": ["w"],
        "--streams": [],
        "--group-type Share": ["w"],
        "--protocol share": ["w"],
    }.items():
        assert [row[0] for row in table(run("kafka-groups", "--list", *words.split()))[1:]] == names, words
    assert "must be a valid group type" in run("kafka-groups", "--list", "--group-type", "x").err


def test_kafka_streams_groups_manages_a_streams_group(run: Run, broker: Broker) -> None:
    create_lagging_group(run, broker)
    for topic in ("app-store-changelog", "app-by-user-repartition"):
        run("topic", "create", topic)
    part = Subtopology(
        subtopology_id="0",
        source_topics=["orders"],
        repartition_sink_topics=["app-by-user-repartition"],
        repartition_source_topics=[],
        state_changelog_topics=[TopicInfo(name="app-store-changelog")],
    )
    request = StreamsGroupHeartbeatRequest(
        group_id="app",
        member_id="m",
        process_id="p",
        rebalance_timeout_ms=30_000,
        topology=Topology(subtopologies=[part]),
        active_tasks=[],
        standby_tasks=[],
        warmup_tasks=[],
    )
    with closing(Cluster.bootstrap(broker.bootstrap_servers, None)) as cluster:
        response = cluster.send_to_coordinator("app", request)
        assert response.error_code == 0, response.error_message
    script = "kafka-streams-groups"
    assert run(script, "--list").out == "app\n"
    assert run("kafka-consumer-groups", "--list").out == "readers\n"
    heads, row = table(run(script, "--describe", "--group", "app", "--members", "--verbose"))
    assert heads[-3:] == ["PROCESS", "CLIENT-ID", "ASSIGNMENTS"]
    assert "TARGET-ACTIVE: 0:[0];" in " ".join(row)
    heads, row = table(run(script, "--describe", "--group", "app", "--state"))
    assert (heads[-3:], row[-3:]) == (["ASSIGNOR", "STATE", "#MEMBERS"], ["sticky", "Stable", "1"])
    assert "is inactive, but the current state is" in run(script, *reset_options("app")).out
    broker.faults.expire_session("app")
    assert table(run(script, *reset_options("app")))[1] == ["app", "orders", "0", "0"]
    assert table(run(script, "--describe", "--group", "app"))[1] == ["app", "orders", "0", "5"]
    assert (
        "the broker knows no topology of group app"
        in run(script, "--describe", "--group", "app", "--topology").out
    )
    assert (
        "x is no internal topic of these groups"
        in run(script, *reset_options("app"), "--delete-internal-topic", "x").out
    )
    done = run(script, "--delete", "--group", "app", "--delete-all-internal-topics")
    assert "Deletion of requested streams groups ('app') was successful." in done.out
    assert set(broker.topics) == {"orders", "app-by-user-repartition"}


def reset_options(group: str) -> list[str]:
    return ["--reset-offsets", "--group", group, "--input-topic", "orders", "--to-earliest", "--execute"]


def test_kafka_delegation_tokens_manages_tokens(run_plain: Run, tmp_path: Path) -> None:
    settings = {"delegation.token.secret.key": "secret"}
    with Broker(settings, sasl="SCRAM-SHA-256", users={"alice": "a", "bob": "b"}) as broker:
        config = tmp_path / "client.properties"
        own = broker.client_settings("java", user="alice")
        config.write_text("".join(f"{name}={value}\n" for name, value in own.items()))

        def run(*words: str) -> CommandResult:
            where = ["--bootstrap-server", broker.bootstrap_servers, "--command-config", str(config)]
            return run_plain("kafka-delegation-tokens", *words, *where)

        made = run("--create", "--max-life-time-period", "-1", "--renewer-principal", "User:bob")
        assert made.out.startswith("Created delegation token with tokenId : "), made
        token, hmac, owner, requester, renewers, *_ = table(made)[-1]
        assert (owner, requester, renewers) == ("User:alice", "User:alice", "User:bob")
        assert table(run("--describe"))[-1][0] == token
        assert run("--renew", "--hmac", hmac, "--renew-time-period", "1000").out.startswith(
            "Completed renew operation."
        )
        assert "the value is not Base64" in run("--renew", "--hmac", "x", "--renew-time-period", "1").err
        assert "--expire needs --hmac TEXT and --expiry-time-period MS" in run("--expire", "--hmac", hmac).err
        assert run("--expire", "--hmac", hmac, "--expiry-time-period", "-1").code == 0
        assert len(table(run("--describe"))) == 1
