"""Every command survives a transient fault in each of its requests, with the same result as without one."""

from __future__ import annotations

import json
import shutil
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace

import pytest

from pykbroker.testing import Broker, Fault
from pykbroker.tools.client import record_reader, retries
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.connection import BrokerConnection
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.group_offsets import commit, committed_offsets
from pykbroker.tools.client.topic_requests import delete_topics
from tests.support.cli.fixtures import Run
from tests.support.cli.interleaving import before_first_call

COMMANDS = [
    "topic list",
    "topic describe orders",
    "topic create invoices --partitions 2 --set retention.ms=-1",
    "topic alter orders --partitions 3 --yes",
    "topic delete orders --yes",
    "apply kafka --yes",
    "config describe topic orders",
    "config set topic orders max.message.bytes=100000",
    "config set user alice producer_byte_rate=1000",
    "group list",
    "group describe readers",
    "group reset readers --topic orders --to latest --execute",
    "group delete readers --yes",
    "lag",
    "transactions list",
    "user list",
    "reassign list",
    "reassign balance",
    "consume orders --stop-at-end",
    "export orders --to -",
    "import orders.jsonl --topic orders --append",
    "copy orders --to orders --execute",
    "backup saved",
    "restore saved --topic orders --as restored",
    "kafka-topics --describe",
    "kafka-get-offsets --topic orders",
    "kafka-consumer-groups --describe --group readers",
    "kafka-delete-records --offset-json-file delete.json",
    "kafka-leader-election --election-type preferred --all-topic-partitions",
    "kafka-log-dirs --describe",
    "kafka-transactions describe-producers --topic orders --partition 0",
]

ERRORS = {
    "NOT_LEADER_OR_FOLLOWER": "DeleteRecords DescribeProducers Fetch ListOffsets",
    "NOT_ENOUGH_REPLICAS": "Produce",
    "NOT_COORDINATOR": "DeleteGroups DescribeGroups OffsetCommit OffsetFetch",
    "COORDINATOR_LOAD_IN_PROGRESS": "InitProducerId ListGroups ListTransactions",
    "COORDINATOR_NOT_AVAILABLE": "FindCoordinator",
    "NOT_CONTROLLER": "CreatePartitions DeleteTopics ElectLeaders ListPartitionReassignments",
    "THROTTLING_QUOTA_EXCEEDED": "CreateTopics",
}
ERROR_OF_API = {api: error for error, apis in ERRORS.items() for api in apis.split()}


def lose_response(broker: Broker, api: str) -> Fault:
    return broker.faults.on(api, times=1).close_connection_after()


def return_error(broker: Broker, api: str) -> Fault:
    return broker.faults.on(api, times=1).fail(ERROR_OF_API.get(api, "REQUEST_TIMED_OUT"))


@pytest.fixture(autouse=True)
def no_backoff(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(retries, "FIRST_BACKOFF_MS", 1)
    monkeypatch.setattr(retries, "NOTICE_AFTER_MS", 60_000)


def prepare(run: Run, broker: Broker, words: str) -> None:
    broker.clear()
    broker.create_topic("orders", 2)
    broker.produce("orders", "a", "b", partition=0)
    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        commit(cluster, "readers", {("orders", 0): 1})
    Path("orders.jsonl").write_text('{"partition": 0, "value": "c"}\n{"partition": 1, "value": "d"}\n')
    Path("delete.json").write_text(
        json.dumps({"partitions": [{"topic": "orders", "partition": 0, "offset": 1}]})
    )
    Path("kafka").mkdir(exist_ok=True)
    Path("kafka/topics.toml").write_text('[orders]\npartitions = 3\n"retention.ms" = -1\n[invoices]\n')
    shutil.rmtree("saved", ignore_errors=True)
    if words.startswith("restore"):
        assert run("backup", "saved").code == 0


def cluster_state(broker: Broker) -> object:
    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        offsets = committed_offsets(cluster, "readers")
    records = {
        name: sorted((each.partition, each.offset, each.value) for each in broker.records(name))
        for name in broker.topics
    }
    return dict(broker.topics), records, offsets


@pytest.mark.slower(keep=3)
@pytest.mark.parametrize("words", COMMANDS)
def test_command_survives_a_fault_in_the_first_request_of_each_api(
    run: Run, broker: Broker, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, words: str
) -> None:
    monkeypatch.chdir(tmp_path)
    prepare(run, broker, words)
    apis = set()
    write = BrokerConnection.write

    def record_api(connection, version, request, *options):
        apis.add(request._group.name.removesuffix("Request"))
        write(connection, version, request, *options)

    with monkeypatch.context() as patch:
        patch.setattr(BrokerConnection, "write", record_api)
        expected = run(*words.split())
    assert expected.code == 0, expected.err
    expected_state = cluster_state(broker)

    add_fault: Callable[[Broker, str], Fault]
    for add_fault in lose_response, return_error:
        prepare(run, broker, words)
        faults = [add_fault(broker, api) for api in sorted(apis - {"ApiVersions"})]
        done = run(*words.split())
        assert done.code == 0, (add_fault.__name__, done.err)
        assert [fault.hits for fault in faults] == [1] * len(faults)
        assert len(done.out.split()) == len(expected.out.split())
        assert cluster_state(broker) == expected_state


@pytest.mark.parametrize(
    "words",
    [
        "consume orders --stop-at-end",
        "export orders --to -",
        "group reset readers --topic orders --to latest --execute",
        "kafka-get-offsets --topic orders",
    ],
)
def test_command_waits_for_an_election(run: Run, broker: Broker, words: str) -> None:
    broker.produce("orders", "a")
    fault = broker.faults.on("Metadata", times=2).leader_unavailable()
    done = run(*words.split())
    assert (done.code, fault.hits, "orders" in done.out or done.out == "a\n") == (0, 2, True)


def test_first_connection_may_be_closed_once(run: Run, broker: Broker) -> None:
    fault = lose_response(broker, "ApiVersions")
    assert (run("topic", "list").code, fault.hits) == (0, 1)


def test_existing_topic_is_not_taken_for_a_created_one(run: Run, broker: Broker) -> None:
    broker.create_topic("orders")
    lose_response(broker, "CreateTopics")
    done = run("topic", "create", "orders")
    assert (done.code, "already exists" in done.err) == (1, True)


def test_repeated_deletion_spares_a_recreated_topic(broker: Broker, monkeypatch: pytest.MonkeyPatch) -> None:
    broker.create_topic("orders")
    lose_response(broker, "DeleteTopics")
    before_first_call(monkeypatch, retries.Retrier, "_report", lambda: broker.produce("orders", "new"))
    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        assert [each.error_code for each in delete_topics(cluster, ["orders"])] == [0]
    assert [each.value for each in broker.records("orders")] == [b"new"]


@pytest.mark.parametrize(
    ("api", "words", "is_uncertain"),
    [("CreateTopics", "topic create invoices", True), ("ListGroups", "group list", False)],
)
def test_error_at_the_deadline_says_whether_a_change_may_have_been_applied(
    run: Run, broker: Broker, tmp_path: Path, api: str, words: str, is_uncertain: bool
) -> None:
    (tmp_path / "client.properties").write_text("default.api.timeout.ms=0\n")
    lose_response(broker, api)
    done = run(*words.split(), "--command-config", str(tmp_path / "client.properties"))
    assert (done.code, "may have been applied" in done.err) == (69, is_uncertain)


@pytest.mark.parametrize("words", ["export orders --to -", "consume orders --stop-at-end"])
def test_rejected_fetches_are_reported_once_and_end_the_command(
    run: Run, broker: Broker, monkeypatch: pytest.MonkeyPatch, words: str
) -> None:
    broker.produce("orders", "a")
    monkeypatch.setattr(retries, "NOTICE_AFTER_MS", 0)
    fault = broker.faults.on("Fetch").fail("NOT_LEADER_OR_FOLLOWER")
    monkeypatch.setattr(retries.Retrier, "_has_time", lambda *_: fault.hits < 3)
    done = run(*words.split())
    notice, error = done.err.splitlines()
    assert (done.code, fault.hits) == (1, 3)
    assert notice.startswith("orders-0: ")
    assert notice.endswith("(NOT_LEADER_OR_FOLLOWER). Retrying for up to 300 s.")
    assert "orders-0 at offset 0" in error


def test_reader_gives_up_before_an_end_that_the_log_no_longer_has(
    broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(record_reader, "MAX_STALL_MS", 0)
    monkeypatch.setattr(record_reader, "MAX_WAIT_MS", 0)
    broker.produce("orders", "a")
    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        reader = record_reader.RecordReader(cluster, "orders", {0: 0}, {0: 2})
        assert [len(reader.poll()), len(reader.poll())] == [1, 0]
        with pytest.raises(CommandError, match="orders-0: the leader has returned nothing at offset 1"):
            reader.poll()


def test_retry_waits_for_the_throttle_time(run: Run, broker: Broker, monkeypatch: pytest.MonkeyPatch) -> None:
    return_error(broker, "CreateTopics")
    read = BrokerConnection.read

    def add_throttle_time(connection, version, request, *options):
        response = read(connection, version, request, *options)
        if request._group.name == "CreateTopicsRequest" and response.topics[0].error_code:
            response.throttle_time_ms = 600_000
        return response

    pauses_s: list[float] = []
    monkeypatch.setattr(BrokerConnection, "read", add_throttle_time)
    monkeypatch.setattr(retries, "system", SimpleNamespace(time=SimpleNamespace(sleep=pauses_s.append)))
    done = run("topic", "create", "invoices")
    assert (done.code, [round(each / 600) for each in pauses_s]) == (0, [1])
    assert "THROTTLING_QUOTA_EXCEEDED" in done.err
