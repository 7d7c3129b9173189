"""`pykbroker group` and `pykbroker lag`."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from datetime import UTC, datetime
from types import SimpleNamespace
from unittest.mock import ANY

import confluent_kafka
import pytest
from confluent_kafka import Consumer

from pykbroker.base.processes.programs import quote_argument
from pykbroker.base.text.terminal import escape_line
from pykbroker.cli.admin import lag
from pykbroker.testing import Broker
from pykbroker.tools.client import group_offsets
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.group_offsets import MAX_OFFSETS_PER_COMMIT, commit
from pykbroker.tools.client.group_requests import MAX_GROUPS_PER_REQUEST
from pykbroker.tools.client.offset_target import Target, disambiguate, parse_target
from tests.support.cli.fixtures import Run
from tests.support.cli.groups import active_consumer, create_lagging_group
from tests.support.share_consumers import count_fetching_members
from tests.support.waiting import DEADLINE_S, eventually
from wire.messages.streams_group_heartbeat import (
    StreamsGroupHeartbeatRequest,
    Subtopology,
    Topology,
)


def test_groups_are_listed(run: Run, broker: Broker) -> None:
    assert "A consumer with a group.id creates one" in run("groups").err
    create_lagging_group(run, broker)
    for words in ("groups", "group", "group list", "consumer-groups"):
        assert run(*words.split()).out == "NAME     STATE  TYPE\nreaders  Empty  classic\n"


def test_lag_is_shown_per_topic_and_partition(run: Run, broker: Broker) -> None:
    create_lagging_group(run, broker)
    lag_row = {"group": "readers", "state": "Empty", "topic": "orders", "partitions": 1, "lag": 3}
    assert run("lag", "--output", "json").json == [lag_row | {"age_seconds": ANY}]
    assert run("lag", "readers").out.splitlines()[1].split() == ["readers", "Empty", "orders", "1", "3", ANY]
    table = run("group", "describe", "readers").out
    assert table.splitlines()[0] == "readers  (empty, 0 members, coordinator 0)"
    assert table.splitlines()[2].split() == ["orders", "0", "2", "5", "3", ANY, "-"]


def test_partitions_without_a_commit_count_as_not_consumed(run: Run, broker: Broker) -> None:
    """A second column shows the lag as Kafka computes it, without those partitions."""
    run("topic", "create", "orders", "--partitions", "3")
    for partition in (0, 1, 1, 2):
        broker.produce("orders", b"a book", partition=partition)
    run("group", "reset", "readers", "--topic", "orders:0", "--to", "latest", "--execute")
    shown = run("lag")
    assert shown.out.splitlines()[0].endswith("PARTITIONS  LAG  KAFKA LAG  AGE")
    assert shown.out.split()[-4:-1] == ["3", "3", "0"]
    assert "Group readers has no committed offset in 2 partitions of orders" in shown.err
    assert [line.split()[4] for line in run("group", "describe", "readers").out.splitlines()[2:]] == [
        "0",
        "2",
        "1",
    ]
    assert run("kafka-consumer-groups", "--describe", "--group", "readers").out.count("orders") == 1
    reset = run("group", "reset", "readers", "--to", "latest", "--execute", "--output", "json").json
    assert [(step["committed"], step["new"]) for step in reset] == [(1, 1), (None, 2), (None, 1)]
    shown = run("lag")
    assert (shown.out.split()[-4:], shown.err) == (["orders", "3", "0", "0s"], "")


def test_lag_of_a_consumer_without_commits_is_the_whole_log(run: Run, broker: Broker) -> None:
    create_lagging_group(run, broker)
    with active_consumer(broker, "fresh", **{"enable.auto.commit": "false"}):
        assert run("lag", "fresh").out.split()[-4:-1] == ["1", "5", "-"]
    assert run("lag", "readers").err == ""


def test_watched_lag_is_printed_when_it_changes(
    run: Run, broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The command keeps polling while the broker is unreachable."""
    create_lagging_group(run, broker)
    monkeypatch.setattr("pykbroker.tools.client.retries.RETRY_TIMEOUT_MS", 0)
    away = broker.faults.on(api="DescribeGroups")
    actions: Iterator[Callable[[], object]] = iter(
        [
            lambda: None,
            lambda: broker.produce("orders", b"a book"),
            away.close_connection,
            lambda: None,
            broker.faults.clear,
            lambda: broker.produce("orders", b"a book"),
        ]
    )

    def pause(_seconds: float) -> None:
        turn = next(actions, None)
        if turn is None:
            raise KeyboardInterrupt
        turn()

    monkeypatch.setattr(lag, "time", SimpleNamespace(sleep=pause, strftime=time.strftime))
    shown = run("lag", "readers", "--follow")
    lags = [line.split()[-2] for line in shown.out.splitlines() if line.startswith("readers")]
    assert lags == ["3", "4", "5"]
    assert shown.err.count("Retrying.") == 1


def test_lag_of_many_groups_is_fetched_in_batches(run: Run, broker: Broker) -> None:
    create_lagging_group(run, broker)
    with closing(Cluster.bootstrap(broker.bootstrap_servers, None)) as cluster:
        for number in range(MAX_GROUPS_PER_REQUEST + 5):
            commit(cluster, f"g{number:03}", {("orders", 0): number % 5})
    broker.requests.clear()
    rows = run("lag", "--output", "json").json
    assert [row["lag"] for row in rows if row["group"] in ("g000", "g104", "readers")] == [5, 1, 3]
    assert len(broker.requests) < 20


def test_commit_beyond_the_log_end_is_reported(run: Run, broker: Broker) -> None:
    create_lagging_group(run, broker)
    with closing(Consumer(broker.client_settings() | {"group.id": "readers"})) as reader:
        reader.commit(offsets=[confluent_kafka.TopicPartition("orders", 0, 9)], asynchronous=False)
    assert run("kafka-consumer-groups", "--describe", "--group", "readers").out.split()[-4] == "-4"
    shown = run("lag", "readers")
    assert shown.out.splitlines()[1].split()[-2:] == ["0", "0s"]
    assert "1 partition ends before the committed offset of group readers: records were lost" in shown.err


@pytest.mark.parametrize(
    ("group", "in_command"),
    [("a\x1b]0;title\x07\nb", "GROUP"), ("--all", "GROUP"), ("a $(b)", quote_argument("a $(b)"))],
)
def test_notices_escape_a_group_name_and_quote_it_in_a_command(run, broker, group, in_command):
    create_lagging_group(run, broker)
    with closing(Cluster.bootstrap(broker.bootstrap_servers, None)) as cluster:
        commit(cluster, group, {("orders", 0): 9})
    notices = run("lag").err + run("kafka-consumer-groups", "--describe", "--all-groups").err
    assert f"`pykbroker group reset {in_command} --to latest" in notices
    assert notices.count(escape_line(group)) >= 2
    assert all(line.isprintable() and not line.startswith("b") for line in notices.splitlines())


@pytest.mark.slower
def test_describe_shows_the_consumer_of_each_partition(run: Run, broker: Broker) -> None:
    create_lagging_group(run, broker)
    with active_consumer(broker, "readers") as first:
        (shown,) = run("group", "describe", "readers", "--output", "json").json
        assert shown["state"] == "Stable"
        assert [member["client"] for member in shown["members"]] == ["app"]
        assert shown["partitions"][0]["consumer"] == "app@127.0.0.1"
        with consumer_without_partition(broker, first):
            assert "members without partitions: idle@127.0.0.1" in run("group", "describe", "readers").out


@contextmanager
def consumer_without_partition(broker: Broker, first: Consumer) -> Iterator[None]:
    """Join a second member. The topic has one partition, which `first` keeps."""
    reader = Consumer(broker.client_settings() | {"group.id": "readers", "client.id": "idle"})
    joined: list[object] = []
    reader.subscribe(["orders"], on_assign=lambda _, partitions: joined.append(partitions))
    try:
        while not joined:
            first.poll(0.05)
            reader.poll(0.05)
        yield
    finally:
        reader.close()


def test_reset_without_execute_only_shows_the_plan(run: Run, broker: Broker) -> None:
    create_lagging_group(run, broker)
    targets = {"earliest": 0, "latest": 5, "4": 4, "+1": 3, "-1": 1, "99": 5, "-99": 0, "2000-01-01": 0}
    for where, offset in targets.items():
        done = run("group", "reset", "readers", "--to", where, "--output", "json")
        assert done.json == [{"topic": "orders", "partition": 0, "committed": 2, "new": offset}], where
        assert done.err == "Nothing was changed. Add --execute to apply the reset.\n"
    assert broker.groups["readers"].offsets == {("orders", 0): 2}
    run("group", "reset", "readers", "--to", "latest", "--topic", "orders:0", "--execute")
    assert broker.groups["readers"].offsets == {("orders", 0): 5}


def test_reset_distinguishes_offsets_from_times(run: Run, broker: Broker) -> None:
    run("topic", "create", "orders", "--set", "retention.ms=-1")
    for month in (1, 3):
        broker.produce(
            "orders", b"a book", timestamp_ms=int(datetime(2026, month, 1, tzinfo=UTC).timestamp() * 1000)
        )
    reset = ["group", "reset", "readers", "--topic", "orders", "--output", "json", "--to"]
    for text in ("1769900000000", "1769900000", "20260201", "2026-02-01"):
        done = run(*reset, text)
        assert done.json[0]["new"] == 1, text
        assert ("as the time 2026-0" in done.err) == text.isdigit()
    ends = {("orders", 0): 20_260_201}
    with pytest.raises(
        CommandError, match=r"an offset of orders-0 or the time 2026-02-01.* write offset:20260201 or"
    ):
        disambiguate(parse_target("20260201", "--to"), ends)
    assert disambiguate(parse_target("offset:20260201", "--to"), ends) == Target(offset=20_260_201)


@pytest.mark.slower
def test_reset_of_many_partitions_uses_several_commits(run: Run, broker: Broker) -> None:
    broker.create_topic("wide", partitions=MAX_OFFSETS_PER_COMMIT + 1)
    broker.requests.clear()
    assert run("group", "reset", "readers", "--topic", "wide", "--to", "latest", "--execute").code == 0
    assert len(broker.groups["readers"].offsets) == MAX_OFFSETS_PER_COMMIT + 1
    assert len(broker.requests.of("OffsetCommit")) == 2


def test_relative_reset_needs_a_committed_offset(run: Run, broker: Broker) -> None:
    create_lagging_group(run, broker)
    expected = "Cannot shift offset for partition orders-0 since there is no current committed offset"
    assert expected in run("group", "reset", "new", "--topic", "orders", "--to", "-1").err


def test_active_group_cannot_be_reset_or_deleted(run: Run, broker: Broker) -> None:
    create_lagging_group(run, broker)
    with active_consumer(broker, "readers"):
        done = run("group", "reset", "readers", "--to", "earliest", "--execute")
        why = "its consumers would overwrite the new offsets; stop its consumers first: app@127.0.0.1"
        assert done == (1, "", f"pykbroker: group readers is active: {why}\n")
        assert "stop its consumers first: app@127.0.0.1" in run("group", "delete", "readers", "--yes").err
        script = [
            "kafka-consumer-groups",
            "--reset-offsets",
            "--group",
            "readers",
            "--all-topics",
            "--to-earliest",
        ]
        inactive = "Assignments can only be reset if the group 'readers' is inactive, but the current state is Stable."
        assert inactive in run(*script, "--execute").out
    assert "This permanently deletes the offsets of readers" in run("group", "delete", "readers").err
    assert run("group", "delete", "readers", "--yes").out == "Deleted group readers.\n"
    assert "readers" not in broker.groups


def test_usage_errors_name_the_cause(run: Run, broker: Broker) -> None:
    create_lagging_group(run, broker)
    bad_commands = {
        "group describe readrs": "group readrs does not exist; did you mean readers?",
        "group delete x --yes": "group x does not exist; `pykbroker group list` lists the groups",
        "group reset readers --to tomorrow": "--to tomorrow: give earliest, latest, an offset, +N or -N",
        "group reset readers --to 1 --topic ordrs": "topic ordrs does not exist; did you mean orders?",
        "group reset readers --to 1 --topic orders:7": "topic orders has no partition 7 with a leader; it has [0]",
        "group reset readers --to 1 --topic orders:x": "--topic orders:x: give NAME, or NAME:0,1",
        "group reset new --to 1": "group new does not exist",
    }
    for words, expected in bad_commands.items():
        done = run(*words.split())
        assert done.code in (1, 2), words
        assert expected in done.err, words
        assert not done.out


def test_group_with_the_consumer_protocol_is_described(run: Run, broker: Broker) -> None:
    """KIP-848: DescribeGroups does not return these groups."""
    run("topic", "create", "orders")
    broker.produce("orders", b"a book")
    with active_consumer(broker, "modern", **{"group.protocol": "consumer"}):
        (shown,) = run("group", "describe", "modern", "--output", "json").json
        assert (shown["state"], len(shown["members"])) == ("Stable", 1)
        assert shown["partitions"][0]["consumer"] == "app@127.0.0.1"
        assert "is active" in run("group", "reset", "modern", "--to", "earliest").err
    assert run("group", "reset", "modern", "--topic", "orders", "--to", "earliest", "--execute").code == 0


def test_streams_group_is_described(run: Run, broker: Broker) -> None:
    """KIP-1071: a member consumes the partitions of its tasks. The broker fixture lists the group too."""
    run("topic", "create", "orders")
    broker.produce("orders", b"a book")
    parts = [Subtopology(subtopology_id="0", source_topics=["orders"])]
    request = StreamsGroupHeartbeatRequest(
        group_id="application",
        member_id="m",
        rebalance_timeout_ms=30_000,
        topology=Topology(subtopologies=parts),
        active_tasks=[],
        standby_tasks=[],
        warmup_tasks=[],
    )
    with closing(Cluster.bootstrap(broker.bootstrap_servers, None)) as cluster:
        response = cluster.send_to_coordinator("application", request)
    assert response.error_code == 0
    (shown,) = run("group", "describe", "application", "--output", "json").json
    assert (shown["state"], shown["assignor"], len(shown["members"])) == ("Stable", "sticky", 1)
    assert shown["partitions"][0]["consumer"].endswith("@127.0.0.1")
    assert "application" in run("lag").out
    assert "is active" in run("group", "delete", "application", "--yes").err
    broker.faults.rebalance("application")
    assert broker.groups["application"].state == "Assigning"
    broker.faults.expire_session("application")
    assert broker.groups["application"].members == ()


def test_describe_falls_back_if_the_consumer_protocol_is_disabled(run: Run, broker: Broker) -> None:
    """The broker advertises ConsumerGroupDescribe, but rejects it."""
    with broker.faults.on(api="ConsumerGroupDescribe").fail("UNSUPPORTED_VERSION") as fault:
        assert "group readers does not exist; " in run("group", "describe", "readers").err
        assert fault.hits


@pytest.mark.skipif(
    not hasattr(confluent_kafka, "ShareConsumer"), reason="this version of the client has no share groups"
)
def test_share_group_is_described_and_reset(run: Run, broker: Broker) -> None:
    run("topic", "create", "orders")
    for number in range(5):
        broker.produce("orders", str(number).encode())
    assert run("config", "set", "group", "workers", "share.auto.offset.reset=earliest").code == 0
    settings = {"group.id": "workers", "client.id": "app", "log_level": 0}
    first, second = [confluent_kafka.ShareConsumer(broker.client_settings() | settings) for _ in range(2)]
    first.subscribe(["orders"])
    second.subscribe(["orders"])
    eventually(lambda: first.poll(0.1) or second.poll(0.1))
    while count_fetching_members(broker) < 2:
        first.poll(0.1)
        second.poll(0.1)
    first.commit_sync()
    second.commit_sync()
    broker.wait_consumed("orders", "workers", timeout=DEADLINE_S)
    (shown,) = run("group", "describe", "workers", "--output", "json").json
    assert (shown["state"], shown["assignor"], len(shown["members"])) == ("Stable", "simple", 2)
    (row,) = shown["partitions"]
    assert (row["end"], row["lag"], row["consumer"]) == (5, 0, "app@127.0.0.1, app@127.0.0.1")
    assert "is active" in run("group", "reset", "workers", "--to", "2", "--execute").err
    first.close()
    second.close()
    assert run("group", "reset", "workers", "--to", "2", "--execute").code == 0
    lag_row = {"group": "workers", "state": "Empty", "topic": "orders", "partitions": 1, "lag": 3}
    assert run("lag", "--output", "json").json == [lag_row | {"age_seconds": ANY}]
    assert run("group", "delete", "workers", "--yes").code == 0
    assert run("groups").out == ""


def test_partition_of_a_share_group_without_a_start_offset_has_a_lag(run, broker, monkeypatch):
    """Kafka stores the start offset only with the first acknowledgement."""
    broker.produce("orders", "a")
    member = SimpleNamespace(partitions=[("orders", 0)])
    group = SimpleNamespace(name="workers", state="Stable", protocol_type="share", members=[member])
    monkeypatch.setattr(lag, "describe_group", lambda *_: group)
    monkeypatch.setattr(group_offsets, "start_offsets", lambda *_: {})
    done = run("lag", "workers", "--output", "json")
    assert (done.code, done.json[0]["lag"]) == (0, 1)
    assert "has no start offset in 1 partition of orders" in done.err


def test_invalid_reset_target_lists_the_values_of_the_help(run: Run, run_plain: Run) -> None:
    done = run("group", "reset", "readers", "--to", "nowhere")
    values = done.err.removeprefix("pykbroker: --to nowhere: give ").strip()
    assert (done.code, values[:17]) == (2, "earliest, latest,")
    assert values in " ".join(run_plain("group", "reset", "--help").out.split())


def test_reset_accepts_spaces_in_a_partition_list(run: Run, broker: Broker) -> None:
    broker.create_topic("orders", partitions=3)
    done = run("group", "reset", "readers", "--topic", "orders: 0, 2", "--to", "earliest", "--output", "json")
    assert [row["partition"] for row in done.json] == [0, 2]
