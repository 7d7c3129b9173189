"""The tap's output for an exchange is brief, hides secrets and escapes control characters."""

from __future__ import annotations

import json
from typing import Any

import pytest

from pykbroker.cli.traffic.tap import View
from pykbroker.tools.traffic.conversation import Exchange
from pykbroker.tools.traffic.formatting import format_exchange, format_line
from pykbroker.tools.traffic.redaction import has_secrets
from pykbroker.tools.traffic.summary import ExchangeSummary, TopicNameCache
from tests.support.traffic.sample_messages import exchange, request, response
from wire.catalog import apis
from wire.framing import frame
from wire.messages.metadata import MetadataRequest, MetadataResponse, MetadataResponseTopic
from wire.messages.produce import (
    PartitionProduceData,
    PartitionProduceResponse,
    ProduceRequest,
    ProduceResponse,
    TopicProduceData,
    TopicProduceResponse,
)
from wire.records.record import Record, build_batch

SECRET = "planted-secret"


def shown(of: Exchange, output: str = "text", full: bool = False) -> str:
    return format_exchange(ExchangeSummary(of, TopicNameCache()), output, full)


def produced(
    topic: str = "orders", value: bytes = b"a book", client_id: str = "shop", code: int = 6
) -> Exchange:
    batch = build_batch([Record(0, 0, None, value, ())])
    rows = [PartitionProduceData(index=number, records=batch) for number in (0, 2)]
    codes = [PartitionProduceResponse(index=number, error_code=code) for number in (0, 2)]
    topics = [TopicProduceData(name=topic, partition_data=rows)]
    sent = request(ProduceRequest, 9, 1, client_id, acks=1, topic_data=topics)
    responses = [TopicProduceResponse(name=topic, partition_responses=codes)]
    return exchange(sent, response(ProduceResponse, 9, 1, responses=responses))


def test_summary_line_shows_partitions_records_and_errors() -> None:
    line = format_line(ExchangeSummary(produced(), TopicNameCache()))
    assert (
        line.split(maxsplit=1)[1]
        == (
            "   2.0 ms  shop              Produce v9            "
            "orders-0,2, 2 records of 148 bytes, NOT_LEADER_OR_FOLLOWER x2"
        ).strip()
    )


def test_topic_ids_are_resolved_from_earlier_responses() -> None:
    names = TopicNameCache()
    known = [MetadataResponseTopic(name="orders", topic_id=b"o" * 16)]
    ExchangeSummary(
        exchange(
            request(MetadataRequest, 12, 1, topics=None), response(MetadataResponse, 12, 1, topics=known)
        ),
        names,
    )
    sent = request(ProduceRequest, 13, 1, acks=1, topic_data=[TopicProduceData(topic_id=b"o" * 16)])
    assert "orders" not in shown(exchange(sent, response(ProduceResponse, 13, 1)))
    row = PartitionProduceData(index=0, records=b"")
    topics = [TopicProduceData(topic_id=b"o" * 16, partition_data=[row])]
    sent = request(ProduceRequest, 13, 1, acks=1, topic_data=topics)
    assert "orders-0" in format_line(ExchangeSummary(exchange(sent, response(ProduceResponse, 13, 1)), names))


def test_control_characters_are_escaped() -> None:
    hostile = "\x1b[31mred\u202e\n"
    of = produced(hostile, hostile.encode(), hostile)
    for output in ("text", "json"):
        for full in (False, True):
            text = shown(of, output, full)
            assert "red" in text
            assert not {"\x1b", "\u202e"} & {*text}
    assert "\n" not in shown(of)


@pytest.mark.parametrize(
    ("chosen", "takes"),
    [
        (View(), True),
        (View(apis=("fetch",)), False),
        (View(apis=("fetch", "produce"), topics=["ord*"], clients=["shop"]), True),
        (View(topics=["payments"]), False),
        (View(clients=["shop-?"]), False),
        (View(errors=True, slower_than=1), True),
        (View(slower_than=2), False),
    ],
)
def test_filters_select_exchanges(chosen: View, takes: bool) -> None:
    assert chosen.matches(ExchangeSummary(produced(), TopicNameCache())) is takes
    assert not View(errors=True).matches(ExchangeSummary(produced(code=0), TopicNameCache()))


def with_secrets(group: Any, version: int, depth: int = 0) -> Any:
    """Return a message with the secret in every field that can hold it."""
    made = group()
    for field in group.fields:
        kind = getattr(field.type, "element", field.type)
        if version not in field.versions:
            continue
        if hasattr(kind, "fields"):
            value = with_secrets(kind, version, depth + 1)
            setattr(made, field.name, [value] if kind is not field.type else value)
        elif kind.name in ("bytes", "records"):
            setattr(made, field.name, SECRET.encode())
        elif kind.name == "string" and field.name == "value":
            setattr(made, field.name, SECRET)
        elif kind.name == "string" and kind is field.type:
            setattr(made, field.name, "ssl.keystore.password")
    return made


OPEN = {
    0: "records",
    1: "records",
    11: "what members of a group tell each other",
    14: "the same",
    15: "the same",
    58: "who asks",
    72: "metrics",
    78: "records",
    88: "settings of topics, tags of clients",
    89: "the same",
}


@pytest.mark.slower
def test_secrets_are_hidden() -> None:
    """Every bytes field is either declared public or hidden, and so are config values."""
    for key, (sent, received) in apis().items():
        version = sent.versions.last
        one = exchange(
            request(sent, version, 1, **fields_of(with_secrets(sent, version))),
            response(received, version, 1, **fields_of(with_secrets(received, version))),
        )
        for output in ("text", "json"):
            text = shown(one, output, full=True)
            is_shown = SECRET in text or SECRET.encode().hex() in text
            assert is_shown is (key in OPEN), sent.name
        assert ("(hidden)" in shown(one, full=True)) is has_secrets(key), sent.name
        assert not decoding_errors(one), sent.name


def decoding_errors(one: Exchange) -> list[str]:
    return [fault for fault in ExchangeSummary(one, TopicNameCache()).notes if "cannot decode" in fault]


def fields_of(struct: Any) -> dict[str, Any]:
    return {field.name: getattr(struct, field.name) for field in struct._group.fields}


def test_secrets_in_undecodable_messages_are_hidden() -> None:
    for key in filter(has_secrets, apis()):
        head = key.to_bytes(2, "big") + b"\0\0" + b"\0\0\0\1" + b"\0\2me"
        one = exchange(frame([head, SECRET.encode()]), frame([b"\0\0\0\1", SECRET.encode()]))
        text = shown(one, "text", full=True) + json.dumps(shown(one, "json", full=True))
        assert SECRET not in text
        assert SECRET.encode().hex() not in text


def test_malformed_request_is_decoded_as_far_as_possible() -> None:
    broken = frame([b"\0\x03\0\x0c\0\0\0\1\0\2me\0", b"\x7f"])
    text = shown(exchange(broken, frame([b"\0\0\0\1"])), full=True)
    assert "cannot decode the request" in text
    assert "topics" in text
    assert "^^" in text
