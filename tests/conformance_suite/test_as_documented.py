"""The command without options, against a broker that the suite did not start."""

from __future__ import annotations

import os
import subprocess
import sys
from contextlib import closing
from itertools import count
from pathlib import Path
from types import SimpleNamespace

import pytest

from pykbroker.testing import Broker
from pykbroker_conformance.frame import (
    BrokerInfo,
    Kafka,
    cleanup,
    consumer_groups,
    groups,
    housekeeping,
    polling,
    share_groups,
)
from pykbroker_conformance.frame.admin import GROUP_CONFIG, create_one, override
from pykbroker_conformance.frame.cleanup import clean_up
from pykbroker_conformance.frame.polling import eventually
from pykbroker_conformance.frame.transactions import transactional
from tests import skips
from tests.programs.conformance import as_documented
from tests.support.paths import ROOT
from wire.errors import ErrorCode, WireError
from wire.messages.alter_configs import AlterConfigsRequest
from wire.messages.delete_topics import DeleteTopicsRequest

UNDECLARED_CASE = '''
from pykbroker_conformance.frame import ClusterChanges, case
from wire.messages.elect_leaders import ElectLeadersRequest

@case(ElectLeadersRequest, versions="latest", feature="elections", why="KIP-460", needs=NEEDS)
def test_all_partitions(kafka):
    """It elects the preferred leaders."""
    kafka.request(ElectLeadersRequest(topic_partitions=None))
'''


@pytest.mark.slower
def test_classic_groups_run_without_an_option(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    selection = ["groups/test_heartbeat.py", "-k", "generation or empty_group", "--workers=1"]
    assert as_documented.main(["--times=2", f"--reports={tmp_path}", "--", *selection]) == 0
    assert capfd.readouterr().out.count("Passing areas: groups.") == 2


@pytest.mark.slower
@pytest.mark.parametrize(("needs", "code"), [("()", 1), ("(ClusterChanges(),)", 0)])
def test_undeclared_cluster_change_fails_ci(tmp_path: Path, needs: str, code: int) -> None:
    file = tmp_path / "test_election.py"
    file.write_text(UNDECLARED_CASE.replace("NEEDS", needs))
    command = [
        sys.executable,
        "-m",
        "pytest",
        "-p",
        "pykbroker_conformance.conftest",
        "-p",
        "conftest",
        "-q",
        str(file),
    ]
    environ = os.environ | {skips.VARIABLE: "1"}
    done = subprocess.run(command, cwd=ROOT, env=environ, capture_output=True, text=True)
    assert done.returncode == code, done.stdout
    assert ("its ElectLeaders needs ClusterChanges()" in done.stdout) == bool(code)


def test_cleanup_removes_groups_with_members_and_their_settings() -> None:
    with Broker() as broker, closing(Kafka(BrokerInfo(broker.bootstrap_servers))) as kafka:
        topic = kafka.topic()
        groups.stable(kafka, 2)
        consumer_groups.joined(kafka, topic)
        share_groups.sharing(kafka, topic)
        override(kafka, GROUP_CONFIG, kafka.name("group"), {"consumer.session.timeout.ms": 50_000})
        transactional(kafka).write(topic, b"open")
        assert groups.commit(kafka, "", topic) == 0
        kinds = {resource.split()[0] for resource in as_documented.resources(broker.bootstrap_servers)}
        assert kinds == {"topic", "group", "open", "configuration"}
        clean_up(kafka.broker_info)
        assert as_documented.leftovers(broker.bootstrap_servers, timeout_s=15) == []


def poll_without_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let each poll take one second of a simulated clock."""
    monkeypatch.setattr(polling, "time", SimpleNamespace(monotonic=count().__next__, sleep=lambda _: None))


@pytest.mark.parametrize("is_in_response", [True, False])
def test_cleanup_removes_the_unnamed_group_while_deleted_topics_are_listed(
    monkeypatch: pytest.MonkeyPatch, is_in_response: bool
) -> None:
    send = Kafka.request

    def send_without_deleting(kafka, request, *args, **options):
        if not isinstance(request, DeleteTopicsRequest):
            return send(kafka, request, *args, **options)
        rows = [SimpleNamespace(name=name, error_code=0) for name in request.topic_names]
        return SimpleNamespace(responses=rows if is_in_response else [])

    with Broker() as broker, closing(Kafka(BrokerInfo(broker.bootstrap_servers))) as kafka:
        kafka.group()
        for topic in kafka.topic(partitions=2), kafka.topic(partitions=2):
            assert groups.commit(kafka, "", topic, partition=0) == 0
            assert groups.commit(kafka, "", topic, partition=1) == 0
        poll_without_waiting(monkeypatch)
        monkeypatch.setattr(Kafka, "request", send_without_deleting)
        clean_up(kafka.broker_info)
        assert topic.name in housekeeping.listed_topics(kafka)
        assert list(housekeeping.listed_groups(kafka)) == []


@pytest.mark.parametrize("offset", [-1, 7])
def test_cleanup_keeps_the_offsets_of_others_in_the_unnamed_group(
    monkeypatch: pytest.MonkeyPatch, offset: int
) -> None:
    with (
        Broker() as broker,
        closing(Kafka(BrokerInfo(broker.bootstrap_servers))) as kafka,
        closing(Kafka(BrokerInfo(broker.bootstrap_servers))) as other,
    ):
        kafka.group()
        assert groups.commit(kafka, "", kafka.topic()) == 0
        assert create_one(other, "orders", partitions=2).error_code == 0
        orders = other.wait_for_leaders("orders", 2)
        assert groups.commit(other, "", orders, offset, committed_metadata="checkpoint") == 0
        unused = housekeeping.UNUSED_METADATA
        assert groups.commit(other, "", orders, partition=1, committed_metadata=unused) == 0
        poll_without_waiting(monkeypatch)
        clean_up(kafka.broker_info)
        kept = groups.committed(other, "", orders)
        assert (kept.committed_offset, kept.metadata) == (offset, "checkpoint")


@pytest.mark.parametrize("error", [AssertionError, IndexError, KeyError, ValueError, WireError])
def test_cleanup_removes_the_unnamed_group_if_its_offsets_cannot_be_marked(
    monkeypatch: pytest.MonkeyPatch, error: type[Exception]
) -> None:
    def fail(*_, **__):
        raise error("the broker failed")

    with Broker() as broker, closing(Kafka(BrokerInfo(broker.bootstrap_servers))) as kafka:
        kafka.group()
        assert groups.commit(kafka, "", kafka.topic()) == 0
        monkeypatch.setattr(cleanup, "commit", fail)
        clean_up(kafka.broker_info)
        assert as_documented.leftovers(broker.bootstrap_servers, timeout_s=15) == []


@pytest.mark.parametrize(
    "response",
    [
        (ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, []),
        (ErrorCode.NONE, [SimpleNamespace(name="orders", partitions=[])]),
    ],
)
def test_offsets_count_as_in_use_if_the_broker_does_not_list_them(
    monkeypatch: pytest.MonkeyPatch, response: tuple
) -> None:
    monkeypatch.setattr(housekeeping, "fetched", lambda *_: response)
    monkeypatch.setattr(housekeeping, "listed_topics", lambda _: ["orders"])
    assert housekeeping.has_offsets(None, "")


def test_cleanup_waits_for_a_controller_that_is_busy(monkeypatch: pytest.MonkeyPatch) -> None:
    send = Kafka.request

    def send_to_busy_controller(kafka, request, *args, timeout_s=None, **options):
        if isinstance(request, (AlterConfigsRequest, DeleteTopicsRequest)) and (timeout_s or 0) < 60:
            raise AssertionError("no response")
        return send(kafka, request, *args, timeout_s=timeout_s, **options)

    with Broker() as broker, closing(Kafka(BrokerInfo(broker.bootstrap_servers))) as kafka:
        kafka.topic()
        for _ in range(3):
            override(kafka, GROUP_CONFIG, kafka.name("group"), {"consumer.session.timeout.ms": 50_000})
        monkeypatch.setattr(Kafka, "request", send_to_busy_controller)
        clean_up(kafka.broker_info)
        assert as_documented.leftovers(broker.bootstrap_servers, timeout_s=15) == []


@pytest.mark.parametrize(
    ("code", "expected_sizes"), [(ErrorCode.NONE, [2, 2, 1]), (ErrorCode.REQUEST_TIMED_OUT, [2, 3])]
)
def test_cleanup_deletes_topics_in_batches_until_one_times_out(
    monkeypatch: pytest.MonkeyPatch, code: ErrorCode, expected_sizes: list[int]
) -> None:
    send = Kafka.request
    sizes = []

    def send_and_count(kafka, request, *args, **options):
        response = send(kafka, request, *args, **options)
        if isinstance(request, DeleteTopicsRequest):
            sizes.append(len(request.topics))
            for row in response.responses:
                row.error_code = code
        return response

    with Broker() as broker, closing(Kafka(BrokerInfo(broker.bootstrap_servers))) as kafka:
        for _ in range(5):
            kafka.topic()
        monkeypatch.setattr(cleanup, "TOPICS_PER_REQUEST", 2)
        monkeypatch.setattr(Kafka, "request", send_and_count)
        clean_up(kafka.broker_info)
        assert sizes == expected_sizes
        assert as_documented.leftovers(broker.bootstrap_servers, timeout_s=15) == []


def test_wait_for_leaders_ignores_the_id_of_a_deleted_topic(monkeypatch: pytest.MonkeyPatch) -> None:
    with Broker() as broker, closing(Kafka(BrokerInfo(broker.bootstrap_servers))) as kafka:
        old = kafka.topic()
        stale = [exchange.response for exchange in kafka.trace.exchanges if exchange.api == "Metadata"][-1:]
        kafka.request(DeleteTopicsRequest(topic_names=[old.name], timeout_ms=10_000), 5)
        eventually(lambda: create_one(kafka, old.name).error_code == 0)
        current = kafka._metadata
        monkeypatch.setattr(
            kafka, "_metadata", lambda *args, **kwargs: stale.pop() if stale else current(*args, **kwargs)
        )
        assert kafka.wait_for_leaders(old.name, 1).id != old.id
        assert stale == []
