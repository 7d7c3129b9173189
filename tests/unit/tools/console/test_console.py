"""The web console's HTTP API: its responses and its access checks. test_console_page.py tests the page itself."""

from __future__ import annotations

import json
import threading
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from pykbroker.base.machine.clock import SystemClock
from pykbroker.cli.testing.dev import open_console
from pykbroker.testing import Broker
from pykbroker.testing.control_port.broker_pool import BrokerPool
from pykbroker.testing.control_port.console_access import ConsoleAccess
from pykbroker.tools.client import group_offsets
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError, broker_error
from pykbroker.tools.client.group_offsets import PartitionLag
from pykbroker.tools.client.group_requests import Group
from pykbroker.tools.console import brokers, client_pool, groups, opened_record, topic_scan
from pykbroker.tools.console.chunk_reader import ScannedChunk
from pykbroker.tools.console.client_pool import ClientPool
from pykbroker.tools.console.lag_history import MAX_GAP_MS, MAX_POINTS, Point, add_point
from pykbroker.tools.console.listener import ConsoleListener
from pykbroker.tools.console.routes import GET_ROUTES, ConsoleApi
from pykbroker.tools.console.server import PAGE_DIR
from pykbroker.tools.console.topic_scan import PartitionScan, TopicScan
from tests.support.cli.fixtures import Run
from tests.support.json_http import apply_api, call_api, request_json
from tests.support.waiting import DEADLINE_S
from wire.errors import ErrorCode
from wire.records.record import Record


def positions(response: Any) -> list[tuple[int, int]]:
    return [(row["partition"], row["offset"]) for row in response["rows"]]


def test_records_of_all_partitions_are_ordered_by_time(console: ConsoleListener, broker: Broker) -> None:
    broker.create_topic("orders", 3)
    for number in range(9):
        broker.produce("orders", str(number), partition=number % 3, timestamp_ms=1000 * number)
    _, newest = call_api(console, "/api/records?topic=orders&limit=4")
    assert positions(newest) == [(2, 2), (1, 2), (0, 2), (2, 1)]
    _, older = call_api(console, f"/api/records?topic=orders&limit=9&cursor={newest['cursor']}")
    assert positions(older) == [(1, 1), (0, 1), (2, 0), (1, 0), (0, 0)]
    assert older["cursor"] is None
    assert positions(call_api(console, "/api/records?topic=orders&order=oldest&limit=2")[1]) == [
        (0, 0),
        (1, 0),
    ]
    assert positions(call_api(console, "/api/records?topic=orders&partition=1&offset=1")[1]) == [
        (1, 1),
        (1, 0),
    ]
    assert positions(call_api(console, "/api/records?topic=orders&order=oldest&time_ms=7000")[1]) == [
        (1, 2),
        (2, 2),
    ]


def test_most_recently_written_partitions_are_shown_when_there_are_too_many(
    console: ConsoleListener, broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(topic_scan, "MAX_PARTITIONS", 1)
    broker.create_topic("wide", 3)
    for number, time in enumerate((2000, 3000, 1000)):
        broker.produce("wide", "a", "b", partition=number, timestamp_ms=time)
    _, found = call_api(console, "/api/records?topic=wide&limit=1")
    assert (positions(found), found["waiting_partitions"]) == ([(1, 1)], 2)
    _, rest = call_api(console, f"/api/records?topic=wide&cursor={found['cursor']}")
    assert positions(rest) == [(1, 0), (0, 1), (0, 0), (2, 1), (2, 0)]


def test_search_finds_records_by_their_text(console: ConsoleListener, broker: Broker) -> None:
    broker.produce("t", "a Book", "a pen", key="k")
    broker.produce("t", b"\x00\xff", headers=[("trace", "BOOK-7")])
    _, found = call_api(console, "/api/records?topic=t&search=book")
    assert positions(found) == [(0, 2), (0, 0)]
    assert [row["value"] for row in found["rows"]] == [
        {"size": 2, "hex": "00ff"},
        {"size": 6, "text": "a Book"},
    ]
    assert found["searched"] == 3
    broker.produce("t", "ä" * 100 + "the Needle")
    _, found = call_api(console, "/api/records?topic=t&search=needle")
    assert found["rows"][0]["value"] == {"size": 210, "text": "ä" * 8 + "the Needle", "start": 184}


def test_large_record_is_truncated(broker: Broker, monkeypatch: pytest.MonkeyPatch) -> None:
    """A record that exceeds the response limit does not hide the others."""
    monkeypatch.setattr(
        client_pool,
        "CONNECTION_OPTIONS",
        client_pool.CONNECTION_OPTIONS._replace(max_response_bytes=1_000_000),
    )
    broker.create_topic("large", config={"max.message.bytes": 2_000_000})
    broker.produce("large", "small")
    broker.produce("large", "ä" * 600_000)
    broker.produce("large", "ä" * 400_000)
    with (
        ClientPool(broker.bootstrap_servers) as clients,
        ConsoleListener(lambda: ConsoleApi(clients, None, False), 0) as console,
    ):
        _, found = call_api(console, "/api/records?topic=large")
        assert [row.get("trouble") for row in found["rows"]] == [None, "too large to be shown here", None]
        assert len(json.dumps(found)) < 5000
        status, one = call_api(console, "/api/record?topic=large&partition=0&offset=2")
        assert (status, one["value"]["size"]) == (200, 800_000)
        assert len(one["value"]["text"]) == opened_record.MAX_VALUE_BYTES // 2
        assert call_api(console, "/api/record?topic=large&partition=0&offset=1")[0] == 404


class DamagedPartition:
    """A partition in which every read that includes offset 5 fails."""

    bytes_read = 0

    def read(self, spans: dict[int, tuple[int, int]], is_beginning_enough: bool) -> dict[int, ScannedChunk]:
        return {number: self.piece(*span) for number, span in spans.items()}

    def piece(self, start: int, end: int) -> ScannedChunk:
        if start <= 5 < end:
            return ScannedChunk(start, end, start, error="damaged")
        return ScannedChunk(
            start, end, end, [Record(offset, offset, None, b"") for offset in range(start, end)]
        )


@pytest.mark.parametrize("newest_first", [True, False])
def test_damaged_record_does_not_hide_the_others(newest_first: bool) -> None:
    scan = TopicScan(
        [PartitionScan(0, 0, 100, newest_first)], DamagedPartition(), newest_first, SystemClock()
    )
    rows = list(scan.rows(lambda number, record: {}))
    offsets = list(range(100))
    assert [row.offset for row in rows] == (offsets[::-1] if newest_first else offsets)
    assert [row.offset for row in rows if row.document] == [5]


def test_write_routes_change_topics_records_and_groups(console: ConsoleListener, broker: Broker) -> None:
    made = {"name": "new", "partitions": 2, "settings": [["retention.ms", "1000"]]}
    assert apply_api(console, "/api/create-topic", made)[0] == 200
    assert broker.topics["new"].config == {"retention.ms": "1000"}
    record = {"topic": "new", "partition": 1, "key": "k", "value": "v", "headers": [["a", "b"]]}
    assert apply_api(console, "/api/produce", record)[0] == 200
    assert [each.value for each in broker.records("new")] == [b"v"]
    status, result = apply_api(console, "/api/produce", record | {"partition": 7})
    assert (status, result["error"]) == (409, "topic new has no partition 7; it has [0, 1]")
    reset = {"name": "readers", "to": "latest", "topic": "new"}
    plan = [
        {"topic": "new", "partition": 0, "committed": None, "new": 0},
        {"topic": "new", "partition": 1, "committed": None, "new": 1},
    ]
    assert call_api(console, "/api/reset-group", reset)[1]["rows"] == plan
    assert call_api(console, "/api/groups")[1]["rows"] == []
    assert apply_api(console, "/api/reset-group", reset)[0] == 200
    assert call_api(console, "/api/groups")[1]["rows"][0] == {
        "name": "readers",
        "state": "Empty",
        "type": "classic",
        "members": 0,
        "topics": ["new"],
        "lag": 0,
        "age_seconds": 0,
        "unknown_because": None,
        "after_end": 0,
    }
    assert [row["name"] for row in call_api(console, "/api/readers?name=new")[1]["rows"]] == ["readers"]
    broker.create_topic("unread")
    assert call_api(console, "/api/readers?name=unread")[1]["rows"] == []
    broker.delete_topic("unread")
    assert apply_api(console, "/api/delete-topic", {"name": "new"})[0] == 200
    assert broker.topics == {}


ORIGINAL = {"like": {"topic": "t", "partition": 0, "offset": 0}}


def test_resent_record_is_identical(console: ConsoleListener, broker: Broker) -> None:
    """This holds for a record that is too large to show, and for another target topic."""
    headers = [("a", b"\xff\r"), ("a", None), ("b\udcff", "x" * 3000)]
    broker.produce("t", b"\x00\xff" * 300_000, key="a\r\nb\r", headers=headers, timestamp_ms=1000)
    broker.create_topic("other")
    assert apply_api(console, "/api/produce", ORIGINAL | {"topic": "t"})[0] == 200
    assert apply_api(console, "/api/produce", ORIGINAL | {"topic": "other", "partition": 0})[0] == 200
    first, again, moved = broker.records("t") + broker.records("other")
    for each in again, moved:
        assert (each.key, each.value, each.headers) == (first.key, first.value, first.headers)
        assert each.timestamp_ms > first.timestamp_ms


def test_resent_record_can_have_edited_parts(console: ConsoleListener, broker: Broker) -> None:
    broker.produce("t", b"\xff", key="k", headers=[("a", "b")])
    for part in (
        {"value": {"hex": "00 fe"}},
        {"key": None},
        {"headers": [["c", {"hex": "ff"}], ["d", None]]},
    ):
        assert apply_api(console, "/api/produce", ORIGINAL | {"topic": "t"} | part)[0] == 200
    written = [(each.key, each.value, list(each.headers)) for each in broker.records("t")]
    assert written[1:] == [
        (b"k", b"\x00\xfe", [("a", b"b")]),
        (None, b"\xff", [("a", b"b")]),
        (b"k", b"\xff", [("c", b"\xff"), ("d", None)]),
    ]


@pytest.mark.parametrize(
    "wrong",
    [
        {"value": {"hex": "0"}},
        {"value": {"hex": "xy"}},
        {"value": 1},
        {"value": "\ud800"},
        {"value": "", "headers": [["\ud800", ""]]},
        {"value": "", "headers": [["a", 1]]},
        {"value": "", "headers": "a"},
        {"like": "t"},
        {},
    ],
)
def test_invalid_record_is_rejected(console: ConsoleListener, broker: Broker, wrong: dict[str, Any]) -> None:
    broker.create_topic("t")
    assert apply_api(console, "/api/produce", {"topic": "t"} | wrong)[0] == 400
    assert broker.records("t") == []


def test_config_change_is_validated_before_it_is_executed(console: ConsoleListener, broker: Broker) -> None:
    broker.create_topic("t", config={"retention.ms": "1000"})
    new = {"topic": "t", "setting": "cleanup.policy", "value": "compact"}
    assert call_api(console, "/api/change-setting", new)[0] == 200  # Validation only.
    assert broker.topics["t"].config == {"retention.ms": "1000"}
    assert apply_api(console, "/api/change-setting", new)[0] == 200
    gone = {"topic": "t", "setting": "retention.ms"}
    assert apply_api(console, "/api/change-setting", gone)[0] == 200
    assert broker.topics["t"].config == {"cleanup.policy": "compact"}
    status, result = call_api(console, "/api/change-setting", new | {"value": "shred"})
    assert (status, "shred" in result["error"]) == (409, True)
    (own,) = (row for row in call_api(console, "/api/settings?name=t")[1] if row["own"])
    assert (own["value"], "compact" in own["doc"]) == ("compact", True)


def test_lag_history_is_recorded(console: ConsoleListener, broker: Broker) -> None:
    broker.produce("t", "a", "b")
    reset = {"name": "readers", "to": "earliest", "topic": "t"}
    assert apply_api(console, "/api/reset-group", reset)[0] == 200
    assert call_api(console, "/api/lags") == (200, {})
    assert [lag for _, lag in call_api(console, "/api/group?name=readers")[1]["lags"]] == [2, 2]


def test_unauthorized_group_does_not_hide_the_others(
    console: ConsoleListener, broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    broker.produce("t", "a")
    for name in "abcde":
        assert (
            apply_api(console, "/api/reset-group", {"name": name, "to": "earliest", "topic": "t"})[0] == 200
        )

    def progress_of(
        cluster: Cluster, groups: Sequence[Group], skip_errors: bool
    ) -> dict[str, list[PartitionLag]]:
        if "c" in {group.name for group in groups}:
            raise CommandError("not authorized for this group")
        return group_offsets.describe_lags(cluster, groups, skip_errors)

    monkeypatch.setattr(groups, "describe_lags", progress_of)
    rows = call_api(console, "/api/groups")[1]["rows"]
    assert [row.get("lag") for row in rows] == [1, 1, None, 1, 1]
    assert rows[2]["trouble"] == "not authorized for this group"
    assert call_api(console, "/api/readers?name=t")[1]["omitted"] == 1


def test_downsampled_history_keeps_its_peaks() -> None:
    points: list[Point] = []
    for number in range(10 * MAX_POINTS):
        lag = {700: 99, 10 * MAX_POINTS - 9: None}.get(number, number % 5)
        add_point(points, 10_000 * number, lag)
        assert len(points) <= MAX_POINTS
    assert max(lag for _, lag in points if lag is not None) == 99
    assert [lag for _, lag in points].count(None) == 1
    assert points == sorted(points, key=lambda point: point[0])
    add_point(points, 10_000 * 10 * MAX_POINTS + MAX_GAP_MS, 1)  # A long gap without samples.
    assert [lag for _, lag in points[-2:]] == [None, 1]


def test_console_requests_are_not_recorded_and_trigger_no_faults(
    console: ConsoleListener, broker: Broker
) -> None:
    fault = broker.faults.on(api="Metadata").fail("REQUEST_TIMED_OUT")
    assert call_api(console, "/api/topics")[0] == 200
    assert (len(broker.requests), fault.hits) == (0, 0)


def test_missing_objects_and_bad_queries_get_client_errors(console: ConsoleListener) -> None:
    assert call_api(console, "/api/topic?name=gone")[1]["kind"] == "missing"
    assert call_api(console, "/api/group?name=gone")[1]["kind"] == "missing"
    for path in (
        "topic",
        "records?topic=t&limit=x",
        "records?topic=t&limit=1000",
        "topics?from=-1",
        "topics?from=%D9%A1",
    ):
        assert call_api(console, f"/api/{path}")[0] in (400, 404), path
    assert call_api(console, "/api/create-topic", {"name": ["a"]})[0] == 400
    assert call_api(console, "/api/create-topic", {"name": "a b"})[0] == 409
    assert call_api(console, "/api/topics", {})[0] == 404
    assert call_api(console, "/../site.py")[0] == 404
    assert call_api(console, "//[")[0] == 404


def test_cross_origin_and_rebound_requests_are_rejected(console: ConsoleListener) -> None:
    """Another site's page can send simple requests to loopback, and any request through DNS rebinding."""
    body = {"name": "t"}
    for origin in ("http://example.com", "http://127.0.0.1:1", "null"):
        assert call_api(console, "/api/create-topic", body, Origin=origin)[0] == 403
    assert call_api(console, "/api/create-topic", body, Content_Type="text/plain")[0] == 415
    assert call_api(console, "/api/topics", None, Host=f"example.com:{console.port.number}")[0] == 403
    assert call_api(console, "/api/topics", None, Sec_Fetch_Site="cross-site")[0] == 403
    assert call_api(console, "/api/topics", None, Host="localhost:1")[0] == 200  # As through an SSH tunnel.
    assert call_api(console, "/api/create-topic", body, Origin=console.url)[0] == 200


def test_token_is_required_and_writes_are_forbidden(broker: Broker) -> None:
    clients = ClientPool(broker.bootstrap_servers)
    with (
        clients,
        ConsoleListener(
            lambda: ConsoleApi(clients, None, may_write=False), 0, requires_token=True
        ) as console,
    ):
        token = console.url.partition("#token=")[2]
        assert call_api(console, "/api/topics")[0] == 401
        assert call_api(console, "/api/topics", None, Authorization=f"Bearer {token[:-1]}")[0] == 401
        assert call_api(console, "/api/topics", None, Authorization=f"Bearer {token}")[0] == 200
        assert (
            call_api(console, "/api/create-topic", {"name": "t"}, Authorization=f"Bearer {token}")[0] == 403
        )
        assert call_api(console, "/api/requests", None, Authorization=f"Bearer {token}")[0] == 404


def test_slow_request_does_not_block_others(
    console: ConsoleListener, monkeypatch: pytest.MonkeyPatch
) -> None:
    entered, released = threading.Event(), threading.Event()

    def wait(*_: object) -> dict[str, str]:
        entered.set()
        assert released.wait(DEADLINE_S)
        return {}

    monkeypatch.setattr("pykbroker.tools.console.routes.GET_ROUTES", {**GET_ROUTES, "topic": wait})
    slow = threading.Thread(target=call_api, args=(console, "/api/topic"))
    slow.start()
    assert entered.wait(DEADLINE_S)
    assert call_api(console, "/api/topics")[0] == 200
    released.set()
    slow.join()


def test_wrong_credentials_are_distinguished_from_an_unreachable_broker(tmp_path: Path) -> None:
    settings = (
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=alice\nsasl.password=wrong\n"
    )
    (tmp_path / "client.properties").write_text(settings)
    with Broker(sasl="PLAIN", users={"alice": "right"}) as broker:
        clients = ClientPool(broker.bootstrap_servers, str(tmp_path / "client.properties"))
        with ConsoleListener(lambda: ConsoleApi(clients, None, False), 0) as console:
            status, result = call_api(console, "/api/topics")
            assert (status, result["kind"]) == (502, "login")
            broker.stop()
            assert call_api(console, "/api/topics")[1]["kind"] == "unreachable"


REFUSED = [
    ("records?topic=orders", None),
    ("settings?name=orders", None),
    ("produce", {"topic": "orders", "value": "b"}),
    ("produce", {"topic": "orders", "like": {"topic": "orders", "partition": 0, "offset": 0}}),
    ("change-setting", {"topic": "orders", "setting": "retention.ms", "value": "1"}),
    ("delete-topic", {"name": "orders"}),
    ("create-topic", {"name": "new"}),
    ("reset-group", {"name": "g", "to": "latest", "topic": "orders"}),
]


def test_unauthorized_operation_is_rejected_with_the_reason(run_plain: Run, tmp_path: Path) -> None:
    authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    settings = {"authorizer.class.name": authorizer, "super.users": "User:admin"}
    with Broker(settings, sasl="PLAIN", users={"admin": "a", "alice": "b"}) as broker:
        broker.produce("orders", "a")
        files = {}
        for user in ("admin", "alice"):
            files[user] = str(tmp_path / user)
            lines = [f"{name}={value}\n" for name, value in broker.client_settings("java", user=user).items()]
            Path(files[user]).write_text("".join(lines))
        allow = ["acl", "allow", "alice", "describe", "--topic", "orders"]
        where = ["--bootstrap-server", broker.bootstrap_servers, "--command-config", files["admin"]]
        assert run_plain(*allow, *where).code == 0
        clients = ClientPool(broker.bootstrap_servers, files["alice"])
        with clients, ConsoleListener(lambda: ConsoleApi(clients, None, may_write=True), 0) as console:
            assert call_api(console, "/api/topics")[1]["rows"][0]["name"] == "orders"
            api = [apply_api(console, f"/api/{path}", body) for path, body in REFUSED]
        assert [(status, result["kind"]) for status, result in api] == [(409, "refused")] * len(REFUSED)
        assert ["not authorized" in result["error"] for _, result in api] == [True] * len(REFUSED), api


@pytest.mark.parametrize("is_in_dev", [True, False])
def test_failed_part_of_a_page_advises_command_config_only_outside_dev(
    broker: Broker, monkeypatch: pytest.MonkeyPatch, is_in_dev: bool
) -> None:
    def deny(*_arguments: Any) -> None:
        raise broker_error(ErrorCode.CLUSTER_AUTHORIZATION_FAILED, None, "the request")

    broker.produce("orders", "give it; try --command-config")
    broker.set_offsets("orders", "billing", 0)
    monkeypatch.setattr(brokers, "describe_quorum", deny)
    monkeypatch.setattr(groups, "find_groups", deny)
    with ClientPool(broker.bootstrap_servers, None) as pool:
        api = ConsoleApi(pool, broker.requests if is_in_dev else None, may_write=False)
        quorum = api.handle("GET", "brokers", {})["quorum"]
        (group,) = api.handle("GET", "groups", {})["rows"]
        (record,) = api.handle("GET", "records", {"topic": "orders"})["rows"]
    for error in quorum["error"], group["trouble"]:
        assert "pykbroker acl allow" in error
        assert ("--command-config" in error) != is_in_dev
    assert record["value"]["text"] == "give it; try --command-config"


def test_additional_test_broker_has_its_own_console_path(broker: Broker) -> None:
    """It gets the same page under a sub-path, whatever authentication its clients need."""
    pool = BrokerPool()
    name = pool.start("Test$Late", sasl="SCRAM-SHA-256", tls=True)
    pool.named(name).create_topic("its-own")
    with ClientPool(broker.bootstrap_servers) as clients:
        api = ConsoleApi(clients, broker.requests, False, pool)
        with ConsoleListener(lambda: api, 0) as console:
            assert call_api(console, "/api/cluster")[1]["further"] == [name]
            assert call_api(console, "/api/topics")[1]["rows"] == []
            assert call_api(console, "/brokers/Test%24Late/api/cluster")[1]["name"] == name
            assert call_api(console, "/brokers/Test%24Late/api/topics")[1]["rows"][0]["name"] == "its-own"
            pool.end(name)
            assert call_api(console, "/brokers/Test%24Late/api/topics")[1]["kind"] == "unreachable"
            assert call_api(console, "/api/cluster")[1]["further"] == []


def test_dev_console_allows_writes(broker: Broker) -> None:
    url = open_console("0", broker, None, ConsoleAccess(broker.bootstrap_servers, dict, lambda: None))
    _, preview = request_json(url, "POST", "/api/create-topic", '{"name": "t"}', {})
    assert request_json(url, "POST", "/api/apply", json.dumps({"change": preview["change"]}), {})[0] == 200
    assert list(broker.topics) == ["t"]


def test_console_port_can_be_reused_at_once(broker: Broker) -> None:
    port = 0
    with ClientPool(broker.bootstrap_servers) as clients:
        for _ in range(2):
            with ConsoleListener(lambda: ConsoleApi(clients, None, may_write=False), port) as console:
                assert call_api(console, "/api/topics")[0] == 200
                port = console.port.number


def test_page_is_small_and_index_references_every_file() -> None:
    """A browser then loads all files in parallel, instead of discovering one import after another."""
    files = {file.name: file.read_text() for file in PAGE_DIR.iterdir()}
    assert sum(map(len, files.values())) < 150_000
    assert [name for name in files if f'"{name}"' not in files["index.html"]] == ["index.html"]


def test_invalid_bootstrap_address_fails_startup(run_plain: Run) -> None:
    assert run_plain("console", "--bootstrap-server", "localhost").code == 78
