"""`pykbroker kafka-dump-log` prints what Kafka 3.9.2 printed for the same segment (dumped_segment.txt)."""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path

import pytest

from pykbroker.core.coordinator_machine import Producer
from pykbroker.core.groups.records import (
    GroupRecord,
    OffsetRecord,
    StoredGroup,
    StoredMember,
    StoredOffset,
    encode,
)
from pykbroker.core.transactions.records import Transaction
from pykbroker.core.transactions.records import encode as encode_transaction
from pykbroker.log.segments.index import ABORTED_ENTRY, OffsetIndex, TimeIndex
from pykbroker.log.state.producers import ProducerStateEntry, ProducerStateManager
from tests.support.cli.fixtures import Run
from wire.records.batch import TRANSACTIONAL_BIT, Codec
from wire.records.markers import EndMarker, build_marker
from wire.records.record import Record, build_batch

NAME = f"{3:020}.log"
SUBSCRIPTION = b"\0\0" + b"\0\0\0\1" + b"\0\6orders" + bytes(4)
"""A version 0 subscription with one topic and no user data."""

TIME_MS = 1_700_000_000_000
KAFKA_OUTPUT = Path(__file__).with_name("dumped_segment.txt")

COMPRESSION_DEPENDENT = re.compile(r"(?<=position: )\d+|(?<=crc: )\d+|(?<=size: )\d+")
"""The values that depend on the compression library."""


def segment() -> bytes:
    """Return a segment with a compressed batch, a transaction and its marker, a gap, and a LogAppendTime batch."""
    first = [
        Record(0, TIME_MS, b"k", b"a book", [("a", b"1"), ("b", None)]),
        Record(0, TIME_MS + 5, None, None),
    ]
    empty = [Record(0, TIME_MS + 7, b"", b"")]
    producer = {"producer_id": 9, "producer_epoch": 1}
    marker = build_marker(EndMarker(True, 3), 9, 1, TIME_MS + 9)
    return (
        build_batch(first, base_offset=3, codec=Codec.GZIP, level=6, leader_epoch=2)
        + build_batch(empty, base_offset=5, base_sequence=4, attributes=TRANSACTIONAL_BIT, **producer)
        + (6).to_bytes(8, "big")
        + marker[8:]
        + build_batch([Record(0, TIME_MS, b"k", b"x")], base_offset=9, log_append_time_ms=TIME_MS + 100)
    )


def test_output_matches_kafka_dump_log(
    run_plain: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Path(NAME).write_bytes(segment())
    by_kafka = COMPRESSION_DEPENDENT.sub("N", KAFKA_OUTPUT.read_text())

    def dumped(*options: str) -> str:
        done = run_plain("kafka-dump-log", "--files", NAME, *options)
        assert done.code == 0, done.err
        return COMPRESSION_DEPENDENT.sub("N", done.out)

    assert dumped("--print-data-log") == by_kafka
    batches = "".join(
        line for line in by_kafka.splitlines(True) if line.startswith(("Dumping", "Log ", "baseOffset"))
    )
    assert dumped() == batches
    assert "| key: k payload: a book\n" in dumped("--print-data-log", "--skip-record-metadata")
    assert dumped("--deep-iteration") == re.sub(" key: .*| payload: .*", "", by_kafka)
    assert dumped("--max-bytes", "1").count("baseOffset") == 1


def test_batch_with_a_bad_crc_is_shown_as_invalid(run_plain: Run, tmp_path: Path) -> None:
    path = tmp_path / NAME
    path.write_bytes(build_batch([Record(0, 0, b"k", b"x")])[:-1] + b"y")
    done = run_plain("kafka-dump-log", "--files", str(path), "--print-data-log")
    assert done.out.endswith("isvalid: false\n")
    assert (done.code, "the batch at byte 0 has a wrong checksum" in done.err) == (1, True)


def test_unknown_file_fails_after_the_others_are_dumped(run_plain: Run, tmp_path: Path) -> None:
    path = tmp_path / NAME
    path.write_bytes(segment())
    done = run_plain("kafka-dump-log", "--files", f"{path}.cut,{path}")
    assert "isvalid: true" in done.out
    assert (done.code, f"{NAME}.cut: its name does not end with .log" in done.err) == (1, True)


def test_zeros_are_allowed_only_at_the_end_of_a_segment(run_plain: Run, tmp_path: Path) -> None:
    path = tmp_path / NAME
    preallocated = segment() + bytes(4096)
    path.write_bytes(preallocated)
    assert run_plain("kafka-dump-log", "--files", str(path)).code == 0
    path.write_bytes(preallocated + segment())
    done = run_plain("kafka-dump-log", "--files", str(path))
    assert (done.code, f"corrupt at byte {len(segment())}" in done.err) == (1, True)


def test_indexes_and_snapshots_are_dumped(run_plain: Run, tmp_path: Path) -> None:
    """Both the file formats and the output are Kafka's."""
    offsets, times = OffsetIndex(), TimeIndex()
    for offset, position in ((2, 0), (5, len(segment()))):
        offsets.append(offset, position)
        times.append(TIME_MS + offset, offset)
    producers = ProducerStateManager(10)
    producers.entries[9] = ProducerStateEntry(1)
    files = {
        ".log": segment(),
        ".index": offsets.encode(),
        ".timeindex": times.encode(),
        ".txnindex": ABORTED_ENTRY.pack(0, 9, 3, 5, 6),
        ".snapshot": producers.encode(),
    }
    for kind, data in files.items():
        (tmp_path / f"{3:020}{kind}").write_bytes(data)
    names = [str(tmp_path / f"{3:020}{kind}") for kind in (*files, ".old")]
    lines = run_plain("kafka-dump-log", "--files", ",".join(names[1:])).out.splitlines()
    dumped_lines = [line for line in lines if not line.startswith("Dumping")]
    assert dumped_lines[:2] == ["offset: 5 position: 0", f"offset: 8 position: {len(segment())}"]
    assert dumped_lines[2:4] == [f"Mismatches in :{names[1]}", "  Index offset: 5, log offset: 4"]
    assert dumped_lines[5:7] == [f"timestamp: {TIME_MS + offset} offset: {3 + offset}" for offset in (2, 5)]
    assert dumped_lines[7] == "version: 0 producerId: 9 firstOffset: 3 lastOffset: 5 lastStableOffset: 6"
    assert dumped_lines[8].startswith(
        "producerId: 9 producerEpoch: 1 coordinatorEpoch: -1 currentTxnFirstOffset: OptionalLong.empty"
    )
    assert dumped_lines[9] == f"Ignoring unknown file {names[-1]}"
    verified = run_plain("kafka-dump-log", "--files", names[1], "--verify-index-only")
    assert (verified.code, "does not match its segment" in verified.err) == (1, True)
    checked = run_plain("kafka-dump-log", "--files", names[1], "--index-sanity-check").out
    assert checked.endswith(" passed sanity check.\n")
    (tmp_path / "x.index").write_bytes(b"")
    assert (
        "the file name must be an offset"
        in run_plain("kafka-dump-log", "--files", str(tmp_path / "x.index")).err
    )


def test_coordinator_records_are_decoded(run_plain: Run, tmp_path: Path) -> None:
    """The expected lines are those of Apache Kafka 4.4.0."""
    path = tmp_path / f"{0:020}.log"

    def dumped(records: Iterable[tuple[bytes, bytes | None]], *options: str) -> list[str]:
        path.write_bytes(build_batch([Record(0, 0, *each) for each in records]))
        done = run_plain("kafka-dump-log", "--files", str(path), "--skip-record-metadata", *options)
        return [line for line in done.out.splitlines() if line.startswith("|")]

    member = StoredMember("m", None, "app", "/127.0.0.1", 9, 8, SUBSCRIPTION, b"?")
    offsets = dumped(
        [
            encode(OffsetRecord("g", "orders", 0, StoredOffset(7, 1, "", 5))),
            encode(OffsetRecord("g", "orders", 0, None)),
            encode(GroupRecord("g", StoredGroup("consumer", 1, "range", "m", 3, (member,)))),
        ],
        "--offsets-decoder",
    )
    key = '| key: {"type":"1","data":{"group":"g","topic":"orders","partition":0}} payload: '
    value = '{"version":"4","data":{"offset":7,"leaderEpoch":1,"metadata":"","commitTimestamp":5}}'
    assert offsets[:2] == [key + value, f"{key}<DELETE>"]
    assert '"subscription":{"topics":["orders"],"userData":""},"assignment":"Pw=="' in offsets[2]
    (transaction,) = dumped(
        [encode_transaction(Transaction("shop", Producer(1, 0), 60))], "--transaction-log-decoder"
    )
    assert '"transactionTimeoutMs":60,"transactionStatus":"Empty","transactionPartitions":[]' in transaction
    numbers = [((5).to_bytes(4, "big"), (6).to_bytes(8, "big"))]
    classes = [
        "--key-decoder-class",
        "org.apache.kafka.tools.api.IntegerDecoder",
        "--value-decoder-class",
        "LongDecoder",
    ]
    assert dumped(numbers, *classes) == ["| key: 5 payload: 6"]
    refusals = {
        ("--value-decoder-class", "com.shop.Decoder"): "Java classes cannot be loaded",
        ("--cluster-metadata-decoder",): "use Kafka's own script to read one",
    }
    for options, said in refusals.items():
        done = run_plain("kafka-dump-log", "--files", str(path), *options)
        assert (done.code, said in done.err) == (1, True)
