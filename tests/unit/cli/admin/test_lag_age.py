"""The age of a group's oldest unread record, in `pykbroker lag` and `pykbroker group describe`."""

from types import SimpleNamespace

import pytest
from confluent_kafka import Producer

from pykbroker.base.text.times import format_age
from pykbroker.tools.client import lag_age
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.group_offsets import commit
from tests.support.waiting import DEADLINE_S, eventually

NOW_MS = 1_500_000_000_000


@pytest.fixture(autouse=True)
def stopped_clock(monkeypatch):
    clock = SimpleNamespace(now_ms=lambda: NOW_MS, monotonic_ms=lambda: 0)
    monkeypatch.setattr(lag_age, "SystemClock", lambda: clock)
    return clock


def seconds_ago(seconds):
    return NOW_MS - 1000 * seconds


def commit_offsets(broker, group, *offsets):
    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        commit(cluster, group, {("orders", number): offset for number, offset in enumerate(offsets)})


def ages(run):
    return {row["group"]: row["age_seconds"] for row in run("lag", "--output", "json").json}


def delete_records(run, tmp_path, offset):
    file = tmp_path / "offsets.json"
    file.write_text(
        f'{{"version": 1, "partitions": [{{"topic": "orders", "partition": 0, "offset": {offset}}}]}}'
    )
    assert run("kafka-delete-records", "--offset-json-file", str(file)).code == 0


def write_transaction(producer, age_s):
    producer.begin_transaction()
    producer.produce("orders", "a", timestamp=seconds_ago(age_s))
    assert producer.flush(DEADLINE_S) == 0


@pytest.mark.parametrize("codec", ["none", "zstd"])
def test_age_is_that_of_the_record_at_the_offset_within_a_batch(run, broker, codec):
    broker.create_topic("orders")
    producer = Producer(broker.client_settings() | {"compression.type": codec, "linger.ms": 60_000})
    producer.list_topics("orders", DEADLINE_S)
    for age_s in (300, 200, 100, -50):
        producer.produce("orders", "a" * 100, partition=0, timestamp=seconds_ago(age_s))
    assert producer.flush(DEADLINE_S) == 0
    for offset in range(5):
        commit_offsets(broker, f"at-{offset}", offset)
    broker.requests.clear()
    assert ages(run) == {"at-0": 300, "at-1": 200, "at-2": 100, "at-3": 0, "at-4": 0}
    assert len(broker.requests.of("Fetch")) == 1


def test_topic_has_the_highest_age_of_its_partitions(run, broker):
    broker.create_topic("orders", 3)
    for partition, age_s in enumerate((9000, 61, 187)):
        broker.produce("orders", "a", partition=partition, timestamp_ms=seconds_ago(age_s))
    commit_offsets(broker, "readers", 1, 0)  # The last partition has no commit.
    assert run("lag").out.split()[-1] == "3m07s"
    (group,) = run("group", "describe", "readers", "--output", "json").json
    assert [row["age_seconds"] for row in group["partitions"]] == [0, 61, 187]
    table = run("group", "describe", "readers").out.splitlines()[1:]
    assert [line.split()[5] for line in table] == ["AGE", "0s", "1m01s", "3m07s"]


def test_markers_and_aborted_records_are_not_late_but_an_open_transaction_is(run, broker):
    broker.create_topic("orders")
    producer = Producer(broker.client_settings() | {"transactional.id": "writer"})
    producer.init_transactions(DEADLINE_S)
    write_transaction(producer, 500)
    producer.commit_transaction(DEADLINE_S)
    write_transaction(producer, 400)
    producer.abort_transaction(DEADLINE_S)
    commit_offsets(broker, "readers", 1)
    eventually(lambda: run("lag", "--output", "json").json[0]["lag"] == 3)
    assert ages(run) == {"readers": 0}

    write_transaction(producer, 300)
    assert ages(run) == {"readers": 300}
    producer.commit_transaction(DEADLINE_S)


def test_deleted_records_are_skipped(run, broker, tmp_path):
    for age_s in (300, 200):
        broker.produce("orders", "a", timestamp_ms=seconds_ago(age_s))
    commit_offsets(broker, "readers", 0)
    for offset, age_s in ((1, 200), (2, 0)):
        delete_records(run, tmp_path, offset)
        assert ages(run) == {"readers": age_s}


@pytest.mark.parametrize(("log_start", "lost"), [(2, "1 record"), (4, "3 records")])
def test_deleted_unread_records_fail_the_check(run, broker, tmp_path, log_start, lost):
    for _ in range(4):
        broker.produce("orders", "a", timestamp_ms=seconds_ago(1))
    commit_offsets(broker, "stopped", 1)
    commit_offsets(broker, "current", log_start)
    delete_records(run, tmp_path, log_start)

    shown = run("lag", "--max-age", "5m")
    assert shown.code == 1
    assert f"stopped has lost up to {lost} of orders-0" in shown.err
    assert shown.err.endswith("for stopped (lost records)\n")
    assert lost in run("group", "describe", "stopped").err
    assert run("lag").code == 0


def test_offset_after_the_end_fails_the_check(run, broker):
    broker.produce("orders", "a", timestamp_ms=seconds_ago(1))
    commit_offsets(broker, "readers", 2)
    shown = run("lag", "--max-age", "5m")
    assert (shown.code, "ends before the committed offset" in shown.err) == (1, True)


def test_deleted_marker_is_no_loss(run, broker, tmp_path):
    broker.create_topic("orders")
    producer = Producer(broker.client_settings() | {"transactional.id": "writer"})
    producer.init_transactions(DEADLINE_S)
    write_transaction(producer, 500)
    producer.commit_transaction(DEADLINE_S)
    commit_offsets(broker, "readers", 1)
    eventually(lambda: run("lag", "--output", "json").json[0]["lag"] == 1)
    delete_records(run, tmp_path, 2)
    assert run("lag", "--max-age", "5m").code == 0

    write_transaction(producer, 1)
    producer.commit_transaction(DEADLINE_S)
    assert run("lag", "--max-age", "5m").code == 0


def test_records_that_are_committed_and_deleted_during_the_check_are_no_loss(
    run, broker, tmp_path, monkeypatch
):
    for _ in range(3):
        broker.produce("orders", "a", timestamp_ms=seconds_ago(1))
    commit_offsets(broker, "readers", 0)
    delete_records(run, tmp_path, 2)
    start_searches = lag_age.start_searches

    def commit_first(*arguments, **options):
        commit_offsets(broker, "readers", 2)
        return start_searches(*arguments, **options)

    monkeypatch.setattr(lag_age, "start_searches", commit_first)
    assert run("lag", "--max-age", "5m").code == 0


@pytest.mark.parametrize(("first_age_s", "size"), [(-3000, 1), (-3000, 100_000), (1, 1)])
def test_one_wrong_timestamp_does_not_hide_late_records(run, broker, first_age_s, size):
    broker.produce("orders", bytes(size), timestamp_ms=seconds_ago(first_age_s))
    broker.produce("orders", "a", timestamp_ms=seconds_ago(400))
    commit_offsets(broker, "readers", 0)
    assert ages(run) == {"readers": 400}


def test_age_is_unknown_after_many_timestamps_in_the_future(run, broker, monkeypatch):
    monkeypatch.setattr(lag_age, "MAX_FUTURE_RECORDS", 0)
    for _ in range(2):
        broker.produce("orders", bytes(100_000), timestamp_ms=seconds_ago(-3000))
    commit_offsets(broker, "readers", 0)
    shown = run("lag", "--max-age", "5m")
    assert (shown.code, "timestamps in the future" in shown.err) == (1, True)


def test_many_partitions_take_few_fetches_even_with_large_batches(run, broker):
    broker.create_topic("orders", 40)
    for partition in range(40):
        value = bytes(200_000 if partition % 10 == 9 else 10)
        broker.produce("orders", value, partition=partition, timestamp_ms=seconds_ago(partition + 1))
    commit_offsets(broker, "readers", 0)
    broker.requests.clear()
    (group,) = run("group", "describe", "readers", "--output", "json").json
    assert [row["age_seconds"] for row in group["partitions"]] == [*range(1, 41)]
    assert len(broker.requests.of("Fetch")) <= 3


def test_max_age_sets_the_exit_code(run, broker):
    broker.produce("orders", "a", timestamp_ms=seconds_ago(300))
    commit_offsets(broker, "late", 0)
    commit_offsets(broker, "done", 1)
    assert run("lag", "--max-age", "5m").code == 0
    assert run("lag", "done", "--max-age", "0s").code == 0
    shown = run("lag", "--max-age", "299s", "--output", "json")
    assert (shown.code, len(shown.json)) == (1, 2)
    assert shown.err.endswith("for late (5m00s)\n")


@pytest.mark.parametrize("words", ["300", "5M", "soon", "5m --follow"])
def test_unclear_max_age_is_rejected(run, words):
    assert run("lag", "--max-age", *words.split()).code == 2


def test_unknown_age_is_explained_and_fails_only_a_check(run, broker):
    broker.produce("orders", "a", timestamp_ms=seconds_ago(1))
    commit_offsets(broker, "readers", 0)
    broker.faults.on("Fetch").fail("TOPIC_AUTHORIZATION_FAILED")
    shown = run("lag")
    assert (shown.code, shown.out.split()[-2:]) == (0, ["1", "-"])
    assert "needs the READ permission" in shown.err
    assert "needs the READ permission" in run("group", "describe", "readers").err
    assert run("lag", "--max-age", "1h").code == 1


def test_fetch_is_repeated_after_a_leader_change(run, broker):
    broker.produce("orders", "a", timestamp_ms=seconds_ago(1))
    commit_offsets(broker, "readers", 0)
    fault = broker.faults.on("Fetch", times=2).fail("NOT_LEADER_OR_FOLLOWER")
    assert ages(run) == {"readers": 1}
    assert fault.hits == 2


def test_search_ends_at_its_timeout(run, broker, stopped_clock):
    broker.produce("orders", "a", timestamp_ms=seconds_ago(1))
    commit_offsets(broker, "readers", 0)
    stopped_clock.monotonic_ms = iter([0, lag_age.TIMEOUT_MS + 1]).__next__
    shown = run("lag", "--output", "json")
    assert (shown.json[0]["age_seconds"], "takes more than 60 s" in shown.err) == (None, True)


@pytest.mark.parametrize(
    ("seconds", "text"), [(0.9, "0s"), (59, "59s"), (60, "1m00s"), (3660, "1h01m"), (183_600, "2d03h")]
)
def test_age_has_two_units(seconds, text):
    assert format_age(seconds) == text
