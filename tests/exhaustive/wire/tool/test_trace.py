"""`trace` records the position of each field. It reads the same values as the parsers, and fails where they fail."""

from __future__ import annotations

import re
from itertools import pairwise
from random import Random
from typing import Any

import pytest

from tests.support.wire.malformed_messages import corrupt
from tests.support.wire.message_samples import MESSAGES, by_name, random_object, versions
from wire.errors import WireError
from wire.schema import Message
from wire.tool.decoding import decode_body
from wire.tool.json_format import node_to_json, struct_from_json, to_bytes, to_json
from wire.tool.trace import TraceError, TraceNode, trace

every_message = pytest.mark.parametrize("message", MESSAGES, ids=lambda message: message.name)


def traced(message: Message, version: int, data: bytes, pos: int = 0) -> TraceNode:
    root = TraceNode("body", message.name, "struct", pos, pos, pos, 1)
    assert trace(message, version, data, pos, root) == root.end
    return root


def own_bytes(piece: TraceNode) -> list[tuple[int, int]]:
    """Return the byte ranges that the table's rows show, in order."""
    spans = [(piece.start, piece.head)] if piece.head > piece.start else []
    if piece.type.endswith("records") and piece.value is not None:
        spans.append((piece.head, piece.end))
    return spans + [span for inner in piece.children for span in own_bytes(inner)]


@pytest.mark.slower(keep=40)
@every_message
def test_nodes_cover_every_byte_once_and_match_the_parser(message: Message, random: Random) -> None:
    for version in 2 * [*versions(message)]:
        instance = random_object(message, version, message.flexible_version(version), random)
        data = b"..." + b"".join(message.build(version, instance)) + b"behind"
        root = traced(message, version, data, 3)
        parsed, end = message.parse(version, data, 3)
        assert root.end == end == len(data) - 6
        at = 3
        for start, stop in own_bytes(root):
            assert start == at
            at = stop
        assert at == end
        assert struct_from_json(message, version, node_to_json(root), "body") == parsed


@pytest.mark.slower(keep=40)
@every_message
def test_malformed_input_fails_at_the_same_field_and_byte_as_the_reference_parser(
    message: Message, random: Random
) -> None:
    for version in 2 * [*versions(message)]:
        instance = random_object(message, version, message.flexible_version(version), random)
        bad = corrupt(b"".join(message.build(version, instance)), random)
        expected = parse_error(message.reference_parse, version, bad)
        assert (expected is None) == (parse_error(message.parse, version, bad) is None)
        root = TraceNode("body", message.name, "struct", 0, 0, 0, 1)
        if expected is None:
            assert trace(message, version, bad, 0, root) == message.parse(version, bad)[1]
            continue
        with pytest.raises(TraceError) as caught:
            trace(message, version, bad, 0, root)
        error = caught.value
        assert error.position is not None
        assert expected.position is not None
        assert 0 <= error.start <= error.position == expected.position <= len(bad)
        assert error.message == expected.message
        assert normalize_path(error.path) == normalize_path(expected.path.partition(": ")[2])
        read = own_bytes(root)
        assert all(one[1] <= other[0] for one, other in pairwise(read))
        assert not read or read[-1][1] <= error.position


def parse_error(parse: Any, version: int, data: bytes) -> WireError | None:
    try:
        parse(version, data)
    except WireError as error:
        return error
    return None


def normalize_path(path: str) -> str:
    """Remove indexes and tag sections, which the reference parser does not name."""
    return re.sub(r"\[\d+\]|\.?\(tagged fields\)", "", path)


@pytest.mark.slower(keep=40)
@every_message
def test_json_round_trips_valid_and_corrupt_input(message: Message, random: Random) -> None:
    for version in 2 * [*versions(message)]:
        instance = random_object(message, version, message.flexible_version(version), random)
        data = b"".join(message.build(version, instance))
        written = to_json(decode_body(data, message, version))
        assert to_bytes(written) == data
        assert "raw" not in written
        bad = corrupt(data, random)
        assert to_bytes(to_json(decode_body(bad, message, version))) == bad


def test_flexible_request_has_the_expected_nodes() -> None:
    message = by_name("ApiVersionsRequest")
    root = traced(message, 3, b"\x05kcat\x041.7" + b"\x01\x90\x01\x02hi")
    assert [(p.name, p.type, p.start, p.head, p.end, p.value) for p in root.children] == [
        ("client_software_name", "compact string", 0, 5, 5, "kcat"),
        ("client_software_version", "compact string", 5, 9, 9, "1.7"),
        ("tagged fields", "uvarint", 9, 10, 15, 1),
    ]
    label = root.children[-1].children[0]
    assert (label.name, label.start, label.head, label.end, label.value) == ("144", 10, 13, 15, (144, 2))
    assert label.children[0].value == b"hi"


def test_invalid_utf8_error_points_at_the_byte() -> None:
    with pytest.raises(TraceError, match="not UTF-8") as caught:
        traced(by_name("ApiVersionsRequest"), 3, b"\x05kc\xfft\x041.7\x00")
    assert (caught.value.path, caught.value.start, caught.value.position) == ("client_software_name", 3, 5)


def test_fields_before_an_error_are_kept() -> None:
    message = by_name("FetchRequest")
    fetch = message.fields
    topics: Any = next(field for field in fetch if field.name == "topics").type.element
    instance = message(max_wait_ms=500, topics=[topics(topic="a"), topics(topic="orders")])
    data = b"".join(message.build(4, instance))
    root = TraceNode("body", message.name, "struct", 0, 0, 0, 1)
    with pytest.raises(TraceError) as caught:
        trace(message, 4, data[:-7], 0, root)
    assert caught.value.path == "topics[1].topic"
    assert node_to_json(root) == {
        "replica_id": -1,
        "max_wait_ms": 500,
        "min_bytes": 0,
        "max_bytes": 2**31 - 1,
        "isolation_level": 0,
        "topics": [{"topic": "a", "partitions": []}, {}],
    }
