"""`pykbroker record` writes client traffic to a file, and `pykbroker replay` sends it to another broker."""

from __future__ import annotations

import json
import socket
import time
from collections.abc import Callable
from io import BytesIO
from pathlib import Path
from typing import Any, BinaryIO

import pytest
from confluent_kafka import Consumer, Producer

from pykbroker.cli.traffic.replay import parse_speed
from pykbroker.testing import Broker
from pykbroker.tools.traffic.conversation import Timestamp
from pykbroker.tools.traffic.recorder import Recorder
from pykbroker.tools.traffic.recording import (
    CLOSED,
    LEFT_OUT,
    OPENED,
    REQUEST,
    RESPONSE,
    Event,
    encode_event,
    encode_header,
    read_events,
)
from tests.support.cli.fixtures import Run
from tests.support.traffic.running_tap import RunningTap
from tests.support.traffic.sample_messages import exchange, request, response
from tests.support.waiting import DEADLINE_S
from wire.framing import LENGTH_BYTES
from wire.messages.join_group import (
    JoinGroupRequest,
    JoinGroupRequestProtocol,
    JoinGroupResponse,
    JoinGroupResponseMember,
)
from wire.messages.metadata import MetadataRequest, MetadataResponse
from wire.messages.sasl_authenticate import SaslAuthenticateRequest, SaslAuthenticateResponse
from wire.messages.sync_group import SyncGroupRequest, SyncGroupRequestAssignment, SyncGroupResponse


def lag_without_ages(run):
    return [row | {"age_seconds": None} for row in run("lag", "--output", "json").json]


def recorder_into(path: Path, notices: list[str], max_bytes: int = 1_000_000) -> Recorder:
    return Recorder(path.open("wb"), max_bytes, notices.append)


@pytest.mark.slower
def test_transaction_and_group_are_replayed(broker: Broker, run: Run, tmp_path: Path) -> None:
    """The broker is empty again, and assigns different IDs and offsets."""
    path, notices = tmp_path / "shop.recording", []
    run("topic", "create", "orders", "--partitions", "2")
    run("produce", "orders", *map(str, range(50)), "--partition", "1")
    recorder = recorder_into(path, notices)
    tapped = RunningTap(broker.bootstrap_servers, listener=recorder)
    settings = {"bootstrap.servers": tapped.address, "log_level": 0}
    producer = Producer(settings | {"transactional.id": "shop"})
    producer.init_transactions(DEADLINE_S)
    for value, end in ((b"lost", producer.abort_transaction), (b"kept", producer.commit_transaction)):
        producer.begin_transaction()
        producer.produce("orders", value, partition=1)
        producer.flush(DEADLINE_S)
        end(60)
    consumer = Consumer(
        settings | {"group.id": "readers", "auto.offset.reset": "earliest", "fetch.wait.max.ms": 10}
    )
    consumer.subscribe(["orders"])
    read = [message.value() for message in consumer.consume(51, DEADLINE_S)]
    assert read[-1] == b"kept"
    consumer.commit(asynchronous=False)
    consumer.close()
    tapped.close()
    recorder.close()
    assert notices == []
    lag = lag_without_ages(run)
    broker.clear()
    run("topic", "create", "another", "--partitions", "5")
    done = run("replay", str(path), "--speed", "max")
    assert (done.code, done.out) == (0, ""), done.out
    assert "created topic orders with 2 partitions, as on the recorded broker\n" in done.err
    assert "0 responses with different errors" in done.err
    assert run("consume", "orders", "--stop-at-end", "--committed").out == "kept\n"
    assert lag_without_ages(run) == lag
    again = run("replay", str(path), "--speed", "max", "--output", "json")
    assert again.code == 0, "a second replay on the same broker must succeed"


def write_metadata_recording(path: Path, *times_ms: float) -> None:
    """Write a recording of a client that sends Metadata at these times."""
    lines = [encode_header(0), encode_event(Event(0, 1, OPENED, broker="kafka:9092"))]
    for number, ms in enumerate(times_ms):
        lines.append(
            encode_event(
                Event(ms, 1, REQUEST, request(MetadataRequest, 12, number, topics=[])[LENGTH_BYTES:])
            )
        )
        lines.append(
            encode_event(
                Event(ms, 1, RESPONSE, response(MetadataResponse, 12, number, error_code=0)[LENGTH_BYTES:])
            )
        )
    path.write_bytes(b"".join(lines))


def test_members_rejoin_when_the_new_broker_forms_other_generations(run: Run, tmp_path: Path) -> None:
    """The recorded broker waited for both members and put them into one generation. This one does not wait."""
    lines, names = [encode_header(0)], ("one-" + "x" * 36, "two-" + "y" * 36)

    def add(ms: int, connection: int, kind: str, message: Any, **fields: Any) -> None:
        made = (request if kind == REQUEST else response)(message, 3, 1 + (ms > 100), **fields)
        lines.append(encode_event(Event(ms, connection, kind, made[LENGTH_BYTES:])))

    join: dict[str, Any] = {
        "group_id": "readers",
        "session_timeout_ms": 1_800_000,  # A replay that waited for this timeout would exceed the test's.
        "rebalance_timeout_ms": 1_800_000,
    }
    join |= {
        "protocol_type": "consumer",
        "protocols": [JoinGroupRequestProtocol(name="range", metadata=b"")],
    }
    for number in (0, 1):
        lines.append(encode_event(Event(0, number, OPENED, broker="kafka:9092")))
        add(50 * number, number, REQUEST, JoinGroupRequest, **join)
    for number, name in enumerate(names):
        rows = [JoinGroupResponseMember(member_id=each, metadata=b"") for each in names if not number]
        joined = {"protocol_name": "range", "leader": names[0], "members": rows}
        add(100, number, RESPONSE, JoinGroupResponse, generation_id=1, member_id=name, **joined)
    for number, name in enumerate(names):
        rows = [SyncGroupRequestAssignment(member_id=each, assignment=b"") for each in names if not number]
        add(
            110,
            number,
            REQUEST,
            SyncGroupRequest,
            group_id="readers",
            generation_id=1,
            member_id=name,
            assignments=rows,
        )
    for number in (0, 1):
        add(120, number, RESPONSE, SyncGroupResponse)
    (tmp_path / "r").write_bytes(b"".join(lines))
    done = run("replay", str(tmp_path / "r"))
    assert (done.code, done.out) == (0, ""), done.out


@pytest.mark.slower
@pytest.mark.parametrize(
    ("reason", "earlier_requests", "code"),
    [('"oversized"', 0, 1), ('"malformed"', 1, 1), ('"sasl"', 1, 0), ("true", 0, 0), ("true", 1, 1)],
)
def test_replay_fails_if_it_skips_a_request_other_than_sasl(run, tmp_path, reason, earlier_requests, code):
    path = tmp_path / "r"
    write_metadata_recording(path, *range(earlier_requests))
    path.write_text(path.read_text() + f'{{"ms": 5, "connection": 1, "left_out": {reason}}}\n')
    done = run("replay", str(path), "--speed", "max")
    assert done.code == code
    assert ("1 request skipped" in done.err) == bool(code)


def test_pauses_between_requests_are_kept(run: Run, tmp_path: Path) -> None:
    write_metadata_recording(tmp_path / "slow", 0, 600)
    began = time.monotonic()
    assert run("replay", str(tmp_path / "slow"), "--speed", "2x").code == 0
    assert time.monotonic() - began > 0.3


def test_different_responses_are_reported(run: Run, tmp_path: Path) -> None:
    """The recording deletes a topic that this broker does not have."""
    from wire.messages.delete_topics import DeletableTopicResult, DeleteTopicsRequest, DeleteTopicsResponse

    rows = [DeletableTopicResult(name="orders", error_code=0)]
    sent = request(DeleteTopicsRequest, 4, 1, topic_names=["orders"])[LENGTH_BYTES:]
    received = response(DeleteTopicsResponse, 4, 1, responses=rows)[LENGTH_BYTES:]
    events_ = [
        Event(0, 1, OPENED, broker="kafka:9092"),
        Event(5, 1, REQUEST, sent),
        Event(9, 1, RESPONSE, received),
    ]
    (tmp_path / "r").write_bytes(encode_header(0) + b"".join(map(encode_event, events_)))
    done = run("replay", str(tmp_path / "r"), "--speed", "max", "--output", "json")
    assert (done.code, done.json) == (
        1,
        [
            {
                "api": "DeleteTopics",
                "recorded": "no error",
                "now": "UNKNOWN_TOPIC_OR_PARTITION",
                "answers": 1,
                "first_ms": 5,
            }
        ],
    )
    run("topic", "create", "orders")
    refused = run("replay", str(tmp_path / "r"), "--speed", "max")
    assert (refused.code, "so the replay will too: orders. Continue?" in refused.err) == (2, True)
    assert "orders" in run("topics").out
    assert run("replay", str(tmp_path / "r"), "--speed", "max", "--yes").code == 0
    assert "orders" not in run("topics").out


def test_recording_contains_no_credentials(tmp_path: Path) -> None:
    notices: list[str] = []
    recorder = recorder_into(tmp_path / "r", notices)
    proof = {"auth_bytes": b"planted-secret"}
    for one in (
        exchange(
            request(SaslAuthenticateRequest, 2, 1, **proof), response(SaslAuthenticateResponse, 2, 1, **proof)
        ),
        exchange(request(MetadataRequest, 12, 2), response(MetadataResponse, 12, 2)),
    ):
        recorder.on_request(one)
        recorder.on_response(one)
    recorder.on_close(one.peers, Timestamp(0, 10_000_000))
    recorder.close()
    content = (tmp_path / "r").read_bytes()
    found = [(event.kind, event.ms) for event in read_events(BytesIO(content))]
    assert found == [(OPENED, 0), (LEFT_OUT, 0), (REQUEST, 0), (RESPONSE, 2), (CLOSED, 10)]
    assert b'"left_out": "sasl"' in content
    assert b"planted" not in content


def test_recording_stops_at_its_size_limit(tmp_path: Path) -> None:
    notices: list[str] = []
    recorder = recorder_into(tmp_path / "r", notices, max_bytes=250)
    for number in range(20):
        one = exchange(request(MetadataRequest, 12, number), response(MetadataResponse, 12, number))
        recorder.on_request(one)
        recorder.on_response(one)
    recorder.close()
    assert (tmp_path / "r").stat().st_size <= 250
    assert notices == [
        "the recording has reached --max-size; recording has stopped, but clients are not affected"
    ]


@pytest.mark.parametrize(
    ("content", "why"),
    [
        (b"", "not written by `pykbroker record`"),
        (b'{"pykbroker_recording": 2, "began_ms": 0}\n', "the file has format 2"),
        (encode_header(0) + b'{"ms": 1, "connection": 1, "request": "?"}\n', "line 2 is corrupt"),
        (encode_header(0) + b'{"ms": 1, "connection": 1, "request": "AAAA"}\n', "malformed"),
    ],
)
def test_invalid_recording_is_rejected(content: bytes, why: str, run: Run, tmp_path: Path) -> None:
    (tmp_path / "r").write_bytes(content)
    done = run("replay", str(tmp_path / "r"))
    assert (done.code, done.err.count("\n")) == (65, 1)
    assert why in done.err


def test_capture_is_converted_to_a_recording(run_plain: Run, tmp_path: Path) -> None:
    clients, made = str(Path(__file__).with_name("clients.pcapng")), str(tmp_path / "r")
    assert run_plain("record", made, "--read", clients).code == 0
    received = [
        [
            json.loads(line)["api"]
            for line in run_plain("tap", "--read", name, "--output", "json").out.splitlines()
        ]
        for name in (clients, made)
    ]
    assert received[0] == received[1]
    assert "already exists" in run_plain("record", made, "--read", clients).err


def test_incomplete_recording_fails(run_plain: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def small_recorder(file: BinaryIO, max_bytes: int, on_failure: Callable[[str], None]) -> Recorder:
        return Recorder(file, 250, on_failure)

    monkeypatch.setattr("pykbroker.cli.traffic.record.Recorder", small_recorder)
    done = run_plain("record", str(tmp_path / "r"), "--read", str(Path(__file__).with_name("clients.pcapng")))
    assert (done.code, "is incomplete: the recording has reached --max-size" in done.err) == (1, True)
    assert (tmp_path / "r").exists()


@pytest.mark.parametrize("limit", ["MAX_MESSAGE_BYTES", "MAX_BUFFERED_MEGABYTES"])
def test_recording_that_lacks_a_large_request_fails(run_plain, tmp_path, monkeypatch, limit):
    monkeypatch.setattr(f"pykbroker.cli.traffic.record.{limit}", 0)
    done = run_plain("record", str(tmp_path / "r"), "--read", str(Path(__file__).with_name("clients.pcapng")))
    assert (done.code, "is incomplete: it lacks" in done.err) == (1, True)


def test_failed_start_leaves_no_recording_file(run_plain: Run, tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        done = run_plain("record", str(tmp_path / "made"), "--listen", f"127.0.0.1:{taken.getsockname()[1]}")
    assert (done.code, "in use" in done.err, "0 requests" in done.err) == (69, True, False)
    assert not (tmp_path / "made").exists()


def test_speed_option_is_parsed() -> None:
    assert [parse_speed(text) for text in ("2x", "0.5", "max")] == [2, 0.5, None]
