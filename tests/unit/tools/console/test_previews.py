"""The console applies exactly the change that it has previewed."""

from __future__ import annotations

import pytest

from pykbroker.testing import Broker
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.connection import DEFAULT_OPTIONS
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.group_offsets import commit, committed_offsets
from pykbroker.tools.client.partitioner import partition_for_key
from pykbroker.tools.client.retries import RetryPolicy
from pykbroker.tools.console import pending_changes
from pykbroker.tools.console.client_pool import ClientPool
from pykbroker.tools.console.listener import ConsoleListener
from pykbroker.tools.console.routes import ConsoleApi
from tests.support.json_http import apply_api, call_api

FIRST = {"topic": "t", "partition": 0, "offset": 0}


def apply(console, preview):
    return call_api(console, "/api/apply", {"change": preview["change"]})


def offsets_of(broker, group):
    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        return committed_offsets(cluster, group)


def test_preview_writes_nothing_and_is_applied_once(console, broker):
    broker.create_topic("t", 8)
    _, preview = call_api(console, "/api/produce", {"topic": "t", "value": "a"})
    assert broker.records("t") == []
    assert [apply(console, preview)[0] for _ in range(2)] == [200, 409]
    assert [(each.partition, each.value) for each in broker.records("t")] == [(preview["partition"], b"a")]


@pytest.mark.parametrize(
    ("record", "reason"),
    [
        ({"topic": "t", "key": "k", "value": "v" * 1000}, "max.message.bytes=1000"),
        ({"topic": "t", "value": "v"}, "it has no key"),
        ({"topic": "__consumer_offsets", "key": "k", "value": "v"}, "is internal"),
    ],
)
def test_preview_rejects_a_record_that_cannot_be_produced(console, broker, record, reason):
    broker.create_topic("t", config={"cleanup.policy": "compact", "max.message.bytes": 1000})
    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        commit(cluster, "readers", {("t", 0): 0})
    status, response = call_api(console, "/api/produce", record)
    assert status == 400
    assert reason in response["error"]


def test_oldest_preview_expires(console, broker, monkeypatch):
    monkeypatch.setattr(pending_changes, "pending", {})
    monkeypatch.setattr(pending_changes, "MAX_PENDING", 2)
    previews = [call_api(console, "/api/create-topic", {"name": name})[1] for name in "abc"]
    assert [apply(console, preview)[0] for preview in previews] == [409, 200, 200]
    assert sorted(broker.topics) == ["b", "c"]


def test_large_previews_expire_earlier(console, broker, monkeypatch):
    monkeypatch.setattr(pending_changes, "MAX_PENDING_BYTES", 2500)
    broker.produce("t", "v" * 400, key="k" * 300, headers=[("h", "h" * 300)])
    previews = [call_api(console, "/api/produce", {"topic": "t", "like": FIRST})[1] for _ in range(3)]
    assert [apply(console, preview)[0] for preview in previews] == [409, 200, 200]


def test_latest_preview_is_kept_whatever_its_size(console, broker, monkeypatch):
    monkeypatch.setattr(pending_changes, "MAX_PENDING_BYTES", 1)
    broker.create_topic("t")
    assert apply_api(console, "/api/produce", {"topic": "t", "value": "large"})[0] == 200


@pytest.mark.parametrize(("route", "name"), [("delete-group", "g"), ("create-topic", "new")])
def test_preview_does_not_apply_to_another_cluster(console, broker, route, name):
    with Broker() as other, ClientPool(other.bootstrap_servers) as pool:
        for each in (broker, other):
            each.create_topic("t")
            with Cluster.bootstrap(each.bootstrap_servers, None) as cluster:
                commit(cluster, "g", {("t", 0): 0})
        _, preview = call_api(console, f"/api/{route}", {"name": name})
        with pytest.raises(CommandError, match="another cluster"):
            ConsoleApi(pool, None, may_write=True).handle("POST", "apply", {"change": preview["change"]})
        assert ("new" in other.topics, offsets_of(other, "g")) == (False, {("t", 0): 0})


def test_applying_needs_write_the_token_and_the_same_origin(console, broker):
    _, preview = call_api(console, "/api/create-topic", {"name": "new"})
    body = {"change": preview["change"]}
    with ClientPool(broker.bootstrap_servers) as pool:
        read_only = ConsoleApi(pool, None, may_write=False)
        with ConsoleListener(lambda: read_only, 0, requires_token=True) as locked:
            assert call_api(locked, "/api/apply", body)[0] == 401
            assert call_api(locked, "/api/apply", body, Authorization=f"Bearer {locked.token}")[0] == 403
    assert call_api(console, "/api/apply", body, Origin="http://other.example")[0] == 403
    assert "new" not in broker.topics
    assert apply(console, preview)[0] == 200


@pytest.mark.parametrize(
    ("route", "body"),
    [
        ("produce", {"topic": "t", "value": "a"}),
        ("delete-topic", {"name": "t"}),
        ("change-setting", {"topic": "t", "setting": "retention.ms", "value": "1"}),
        ("reset-group", {"name": "g", "topic": "t", "to": "latest"}),
    ],
)
def test_preview_does_not_apply_to_a_recreated_topic(console, broker, route, body):
    broker.create_topic("t")
    _, preview = call_api(console, f"/api/{route}", body)
    broker.delete_topic("t")
    broker.create_topic("t")
    status, result = apply(console, preview)
    assert (status, "has been recreated" in result["error"]) == (409, True)
    assert (broker.records("t"), broker.topics["t"].config, offsets_of(broker, "g")) == ([], {}, {})


def test_resend_rejects_another_record_at_the_same_offset(console, broker):
    broker.produce("t", "old", timestamp_ms=1000)
    (row,) = call_api(console, "/api/records?topic=t")[1]["rows"]
    resend = {"topic": "t", "like": FIRST | {"digest": row["digest"]}}
    assert call_api(console, "/api/produce", resend)[0] == 200
    broker.delete_topic("t")
    broker.produce("t", "new", timestamp_ms=1000)
    status, result = call_api(console, "/api/produce", resend)
    assert (status, "has another record now" in result["error"]) == (404, True)


@pytest.mark.parametrize(
    ("change", "partition", "reason"),
    [
        ({}, 0, "original"),
        ({"value": "b"}, 0, "original"),
        ({"key": "other"}, partition_for_key(b"other", 7), "key"),
        ({"topic": "copy"}, partition_for_key(b"k", 7), "key"),
        ({"topic": "copy", "partition": "0"}, 0, "requested"),
        ({"key": "other", "partition": "0"}, 0, "requested"),
    ],
)
def test_partition_of_a_resend(console, broker, change, partition, reason):
    assert (reason == "key") == (partition != 0)
    broker.create_topic("t", 7)
    broker.create_topic("copy", 7)
    broker.produce("t", "a", key="k", partition=0, timestamp_ms=1000)
    _, preview = apply_api(console, "/api/produce", {"topic": "t", "like": FIRST} | change)
    assert (preview["partition"], preview["partition_reason"]) == (partition, reason)
    written = [each.partition for each in broker.records(preview["topic"]) if each.timestamp_ms > 1000]
    assert written == [partition]


def test_new_topic_is_validated_in_its_preview(console, broker):
    broker.create_topic("t")
    for wrong in (
        {"name": "t"},
        {"name": "a b"},
        {"partitions": "abc"},
        {"partitions": str(2**31)},
        {"replicas": "9"},
        {"settings": [["retention.ms", "soon"]]},
    ):
        assert call_api(console, "/api/create-topic", {"name": "new"} | wrong)[0] in (400, 409), wrong
    _, preview = call_api(console, "/api/create-topic", {"name": "new", "partitions": ""})
    assert (preview["partitions"], preview["replicas"], list(broker.topics)) == (1, 1, ["t"])


@pytest.mark.parametrize(
    "settings", [{}, {"log.retention.hours": 2, "log.roll.hours": 3}, {"log.retention.hours": -1}]
)
def test_restored_default_is_the_previewed_value(settings):
    overrides = {
        "retention.ms": "5000",
        "segment.ms": "70000",
        "segment.jitter.ms": "5",
        "flush.ms": "5",
        "cleanup.policy": "compact",
        "leader.replication.throttled.replicas": "*",
    }
    with Broker(settings) as broker, ClientPool(broker.bootstrap_servers) as pool:
        api = ConsoleApi(pool, None, may_write=True)
        broker.create_topic("t", config=overrides)
        previewed = {}
        for name, value in overrides.items():
            preview = api.handle("POST", "change-setting", {"topic": "t", "setting": name})
            assert preview["current"] == value
            previewed[name] = preview["new"]
            api.handle("POST", "apply", {"change": preview["change"]})
        rows = api.handle("GET", "settings", {"name": "t"})
    assert previewed == {row["name"]: row["value"] for row in rows if row["name"] in overrides}


def test_only_a_stricter_retention_warns():
    with Broker({"log.retention.hours": 2}) as broker, ClientPool(broker.bootstrap_servers) as pool:
        api = ConsoleApi(pool, None, may_write=True)
        broker.create_topic("t", config={"retention.ms": 2**50})
        broker.produce("t", "a", timestamp_ms=1000)
        change = {"topic": "t", "setting": "retention.ms"}
        assert api.handle("POST", "change-setting", change | {"value": "-1"})["warning"] is None
        assert "older than retention.ms=7200000" in api.handle("POST", "change-setting", change)["warning"]


def test_deleting_the_offsets_topic_names_the_consequence(console, broker):
    broker.produce("t", "a", "b")
    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        commit(cluster, "g", {("t", 0): 1})
    _, preview = call_api(console, "/api/delete-topic", {"name": "__consumer_offsets"})
    assert preview["warning"] == "All consumer groups lose their committed offsets."
    _, preview = call_api(console, "/api/delete-topic", {"name": "t"})
    assert (preview["offsets"], preview["warning"]) == (2, None)


def test_reset_commits_the_previewed_offsets(console, broker):
    broker.produce("t", "a")
    _, preview = call_api(console, "/api/reset-group", {"name": "g", "topic": "t", "to": "latest"})
    broker.produce("t", "written after the preview")
    assert apply(console, preview)[0] == 200
    assert offsets_of(broker, "g") == {("t", 0): 1}


def test_reset_never_uses_the_time_zone_of_the_server(console, broker):
    broker.produce("t", "a")
    reset = {"name": "g", "topic": "t"}
    for text in ("2020-01-01 08:00", "20.12.2020"):
        status, result = call_api(console, "/api/reset-group", reset | {"to": text})
        assert (status, "time zone" in result["error"]) == (400, True)
    _, preview = call_api(console, "/api/reset-group", reset | {"to": "1970-01-01T09:00:01+09:00"})
    assert preview["time_ms"] == 1000
    for text in ("1h ago", "earliest", "0", "20201220"):
        assert call_api(console, "/api/reset-group", reset | {"to": text})[0] == 200, text


@pytest.mark.parametrize("topic", ["", "t"])
@pytest.mark.parametrize("target", ["earliest", "-1"])
def test_reset_with_an_offline_partition_is_rejected(console, broker, monkeypatch, topic, target):
    broker.create_topic("t", 2)
    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        commit(cluster, "g", {("t", 0): 0, ("t", 1): 0})
    metadata = Cluster.metadata

    def without_last_leader(cluster, request):
        response = metadata(cluster, request)
        for each in response.topics:
            each.partitions[1].leader_id = -1
        return response

    monkeypatch.setattr(Cluster, "metadata", without_last_leader)
    monkeypatch.setattr("pykbroker.tools.console.client_pool.CHANGE_POLICY", RetryPolicy(0, 0, 0))
    status, result = call_api(console, "/api/reset-group", {"name": "g", "topic": topic, "to": target})
    assert (status, "leader" in result["error"]) == (409, True)


@pytest.fixture
def subject_to_faults(monkeypatch):
    """Faults spare the console's own client ID."""
    monkeypatch.setattr("pykbroker.tools.console.client_pool.CONNECTION_OPTIONS", DEFAULT_OPTIONS)


def test_record_with_a_lost_response_is_stored_once(console, broker, subject_to_faults):
    broker.create_topic("t")
    _, preview = call_api(console, "/api/produce", {"topic": "t", "value": "a"})
    fault = broker.faults.on("Produce", times=1).fail_after("REQUEST_TIMED_OUT")
    assert apply(console, preview) == (200, {})
    assert (fault.hits, len(broker.records("t"))) == (1, 1)


def test_failure_says_that_the_record_may_have_been_written(console, broker, monkeypatch, subject_to_faults):
    monkeypatch.setattr("pykbroker.tools.console.client_pool.CHANGE_POLICY", RetryPolicy(0, 0, 0))
    broker.create_topic("t")
    _, preview = call_api(console, "/api/produce", {"topic": "t", "value": "a"})
    broker.faults.on("Produce").fail_after("NOT_ENOUGH_REPLICAS_AFTER_APPEND")
    status, result = apply(console, preview)
    assert (status, "may have been written" in result["error"], len(broker.records("t"))) == (409, True, 1)
