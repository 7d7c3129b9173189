"""A scan examines each record exactly once, wherever its limits stop it."""

from __future__ import annotations

import json
from itertools import count
from types import SimpleNamespace
from typing import Any
from urllib.parse import urlencode

import pytest

from pykbroker.testing import Broker
from pykbroker.tools.console import records, topic_scan
from pykbroker.tools.console.chunk_reader import ScannedChunk, add_records
from pykbroker.tools.console.listener import ConsoleListener
from tests.support.json_http import call_api
from wire.messages.fetch import PartitionData
from wire.records.batch import Codec
from wire.records.record import Record, build_batch


def read_pages(console: ConsoleListener, **query: Any) -> list[Any]:
    pages = [call_api(console, f"/api/records?{urlencode(query)}")[1]]
    while cursor := pages[-1]["cursor"]:
        assert cursor not in [page["cursor"] for page in pages[:-1]]
        pages.append(call_api(console, f"/api/records?{urlencode(query | {'cursor': cursor})}")[1])
    return pages


@pytest.mark.parametrize("order", ["newest", "oldest"])
def test_search_finds_a_record_in_the_middle_of_a_fetch(
    console: ConsoleListener, broker: Broker, order: str
) -> None:
    broker.produce("t", *(f"<{number}>" for number in range(1000)))
    (page,) = read_pages(console, topic="t", search="<500>", order=order)
    assert ([row["offset"] for row in page["rows"]], page["searched"]) == ([500], 1000)


@pytest.mark.parametrize("order", ["newest", "oldest"])
@pytest.mark.parametrize("limit", ["rows", "time", "bytes", "memory"])
def test_pages_have_each_match_once(
    console: ConsoleListener, broker: Broker, monkeypatch: pytest.MonkeyPatch, order: str, limit: str
) -> None:
    if limit == "time":
        clock = SimpleNamespace(monotonic_ms=count(step=topic_scan.SCAN_TIMEOUT_MS // 40).__next__)
        monkeypatch.setattr(records, "SystemClock", lambda: clock)
    elif limit == "bytes":
        monkeypatch.setattr(topic_scan, "MAX_SCAN_BYTES", 0)
        monkeypatch.setattr(topic_scan, "MAX_CHUNK_OFFSETS", 8)
    elif limit == "memory":
        monkeypatch.setattr(records, "MAX_BUFFERED_BYTES", 5000)
    broker.create_topic("t", 3)
    for batch in range(9):
        values = ["miss" if number % 10 else "hit" for number in range(50)]
        broker.produce("t", *values, partition=batch % 3, timestamp_ms=1000 * batch)
    pages = read_pages(console, topic="t", search="hit", order=order, limit=7 if limit == "rows" else 200)
    expected = [(batch % 3, batch // 3 * 50 + number) for batch in range(9) for number in range(0, 50, 10)]
    found = [(row["partition"], row["offset"]) for page in pages for row in page["rows"]]
    assert found == (expected if order == "oldest" else expected[::-1])
    assert sum(page["searched"] for page in pages) == 450
    assert (len(pages) == 1) == (limit == "memory")


@pytest.mark.parametrize("order", ["newest", "oldest"])
@pytest.mark.parametrize("limit", [1, 3, 200])
def test_all_partitions_of_a_wide_topic_are_searched(
    console: ConsoleListener, broker: Broker, monkeypatch: pytest.MonkeyPatch, order: str, limit: int
) -> None:
    monkeypatch.setattr(topic_scan, "MAX_PARTITIONS", 2)
    broker.create_topic("t", 8)
    filled = [0, 1, 2, 4, 5, 6, 7]
    for number in filled:
        broker.produce("t", '{"id": 1}', '{"id": 2}', '{"id": 1}', partition=number)
    pages = read_pages(console, topic="t", field="id", equals="1", order=order, limit=limit)
    found = [(row["partition"], row["offset"]) for page in pages for row in page["rows"]]
    assert sorted(found) == [(number, offset) for number in filled for offset in (0, 2)]
    assert pages[-1]["waiting_partitions"] == 0


@pytest.mark.parametrize("cursor", ["0:1", "0:1/", "0/1", "0:1:2/1", "-1:0/0", "/x"])
def test_invalid_cursor_is_rejected(console: ConsoleListener, broker: Broker, cursor: str) -> None:
    broker.create_topic("t")
    assert call_api(console, f"/api/records?topic=t&cursor={cursor}")[0] == 400


@pytest.mark.parametrize(("order", "offsets"), [("newest", [2, 1, 0]), ("oldest", [1, 2, 3])])
def test_start_time_includes_its_whole_second(
    console: ConsoleListener, broker: Broker, order: str, offsets: list[int]
) -> None:
    for timestamp_ms in (4999, 5000, 5999, 6000):
        broker.produce("t", "a", timestamp_ms=timestamp_ms)
    (page,) = read_pages(console, topic="t", time_ms=5000, order=order)
    assert [row["offset"] for row in page["rows"]] == offsets


@pytest.mark.parametrize("limit", [1, 200])
@pytest.mark.parametrize(
    ("order", "lookahead", "offsets"),
    [("newest", 100, [6, 4, 2, 0]), ("newest", 2, [2, 0, 6, 4]), ("oldest", 2, [1, 3, 5])],
)
def test_time_selects_records_whose_timestamps_are_out_of_order(
    console: ConsoleListener,
    broker: Broker,
    monkeypatch: pytest.MonkeyPatch,
    order: str,
    lookahead: int,
    offsets: list[int],
    limit: int,
) -> None:
    monkeypatch.setattr(records, "LOOKAHEAD_OFFSETS", lookahead)
    for timestamp_ms in (1000, 9000, 2000, 9000, 3000, 9000, 4000):
        broker.produce("t", "a", timestamp_ms=timestamp_ms)
    pages = read_pages(console, topic="t", time_ms=5000, order=order, limit=limit)
    assert [row["offset"] for page in pages for row in page["rows"]] == offsets
    assert pages[0]["deferred_offsets"] == (4 if (order, lookahead) == ("newest", 2) else 0)

    lines = call_api(console, f"/api/record-lines?topic=t&time_ms=5000&order={order}")[1]["lines"]
    assert [json.loads(line)["offset"] for line in lines] == sorted(offsets, reverse=order == "newest")


@pytest.mark.parametrize(("is_forward", "kept"), [(True, [0, 1, 2]), (False, [98, 99])])
def test_chunk_keeps_few_records_of_a_highly_compressed_batch(is_forward: bool, kept: list[int]) -> None:
    batch = build_batch([Record(0, 0, None, bytes(10_000))] * 100, codec=Codec.GZIP)
    chunk = ScannedChunk(0, 100, 0)
    add_records(chunk, PartitionData(records=bytes(batch)), is_forward, 25_000)
    assert [record.offset for record in chunk.records] == kept
    assert (chunk.start, chunk.position) == (kept[0], kept[-1] + 1)
