"""Formatting of exchanges: a summary line, optionally followed by the decoded messages, or a line of JSON.

Control characters from clients and brokers are escaped, so they cannot affect the terminal (base/text/terminal.py).
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from datetime import datetime
from itertools import groupby
from typing import Any

from pykbroker.api.security.named_resources import NamedPartition
from pykbroker.base.text.terminal import escape_line, escape_lines
from pykbroker.tools.traffic.conversation import UNKNOWN
from pykbroker.tools.traffic.frames import MessageCopy
from pykbroker.tools.traffic.messages import replace_body
from pykbroker.tools.traffic.redaction import has_secrets
from pykbroker.tools.traffic.summary import ExchangeSummary
from wire.catalog import apis
from wire.tool.decoding import Decoded, decode_request, decode_response
from wire.tool.json_format import to_json
from wire.tool.table import count_text, error_lines, message_table

MAX_TOPICS = 3
MAX_PARTITIONS = 5
MAX_NAME_LENGTH = 100


def format_line(summary: ExchangeSummary) -> str:
    """Return a line such as `14:02:11.532    1.2 ms  rdkafka  Produce v9  orders-0, 3 records of 214 bytes`."""
    exchange = summary.exchange
    time = format_time(exchange.sent_at.ms)
    latency = "-" if exchange.latency_ms is None else f"{exchange.latency_ms:.1f} ms"
    api = summary.api if exchange.key == UNKNOWN else f"{summary.api} v{exchange.version}"
    client = shorten(summary.client_id or exchange.peers.client)
    parts = [time, f"{latency:>9}", f"{client:<16}", f"{api:<20}", format_details(summary)]
    return "  ".join(parts).rstrip()


def format_time(ms: int) -> str:
    """Return the local time of day."""
    try:
        return datetime.fromtimestamp(ms / 1000).strftime("%H:%M:%S.%f")[:-3]
    except (ValueError, OverflowError, OSError):  # A capture can contain any timestamp.
        return "?"


def format_details(summary: ExchangeSummary) -> str:
    parts = [f"group {shorten(name)}" for name in summary.groups[:MAX_TOPICS]]
    parts += [f"transaction {shorten(name)}" for name in summary.transactional_ids[:MAX_TOPICS]]
    parts += format_topics(summary.partitions)
    parts += map(shorten, summary.details)
    if summary.record_bytes:
        parts.append(f"{count_text(summary.records, 'record')} of {count_text(summary.record_bytes, 'byte')}")
    parts += [
        name if hits == 1 else f"{name} x{hits}" for name, hits in summary.errors.most_common(MAX_TOPICS)
    ]
    parts += map(escape_line, summary.notes)
    return ", ".join(parts)


def format_topics(named: Sequence[NamedPartition]) -> Iterator[str]:
    """Yield phrases such as "orders-0,1", "payments" and "7 more topics"."""
    by_topic = [
        (topic, [each.partition for each in rows]) for topic, rows in groupby(named, lambda row: row.topic)
    ]
    for topic, partitions in by_topic[:MAX_TOPICS]:
        name = shorten(topic)
        if len(partitions) > MAX_PARTITIONS:
            yield f"{name} ({len(partitions)} partitions)"
        else:
            numbers = ",".join(str(number) for number in partitions if number is not None)
            yield f"{name}-{numbers}" if numbers else name
    if len(by_topic) > MAX_TOPICS:
        yield count_text(len(by_topic) - MAX_TOPICS, "more topic")


def shorten(name: str) -> str:
    name = escape_line(name)
    return name if len(name) <= MAX_NAME_LENGTH else f"{name[:MAX_NAME_LENGTH]}..."


def decode_messages(summary: ExchangeSummary) -> Iterator[Decoded]:
    """Yield the redacted request and response, decoded as by `python -m wire`."""
    exchange = summary.exchange
    if exchange.key not in apis():
        return
    response_type = apis()[exchange.key][1]
    data = redacted_bytes(summary, 0, exchange.request)
    if data is not None:
        yield decode_request(data, False)
    data = redacted_bytes(summary, 1, exchange.response)
    if data is not None:
        yield decode_response(data, response_type, exchange.version, False)


def redacted_bytes(summary: ExchangeSummary, direction: int, copy: MessageCopy | None) -> bytes | None:
    """Return a message without its secrets, or None if it is missing, or may have secrets and cannot be decoded."""
    if copy is None:
        return None
    exchange = summary.exchange
    body = (summary.request, summary.response)[direction]
    if body is None and has_secrets(exchange.key):
        return None
    if not summary.is_redacted[direction]:
        return copy.data
    return b"".join(replace_body(exchange.key, direction, exchange.version, copy.data, body))


def full_lines(summary: ExchangeSummary) -> Iterator[str]:
    if summary.omits_records:
        yield "    (records omitted: the message is too large)"
    for decoded in decode_messages(summary):
        for line in message_table(decoded):
            yield f"    {escape_lines(line)}"
        if decoded.error:
            for line in error_lines(decoded.error, decoded.data, decoded.title):
                yield f"    {escape_lines(line)}"


def exchange_to_json(summary: ExchangeSummary, full: bool) -> dict[str, Any]:
    exchange = summary.exchange
    document: dict[str, Any] = {
        "time_ms": exchange.sent_at.ms,
        "connection": exchange.peers.number,
        "client": exchange.peers.client,
        "broker": exchange.peers.broker,
        "client_id": summary.client_id,
        "api": None if exchange.key == UNKNOWN else summary.api,
        "api_key": exchange.key,
        "version": exchange.version,
        "correlation_id": exchange.correlation_id,
        "latency_ms": exchange.latency_ms,
        "request_bytes": exchange.request.size if exchange.request else None,
        "answer_bytes": exchange.response.size if exchange.response else None,
        "topics": [{"topic": each.topic, "partition": each.partition} for each in summary.partitions],
        "groups": summary.groups,
        "transactional_ids": summary.transactional_ids,
        "records": summary.records,
        "errors": summary.errors,
        "notes": summary.notes,
    }
    if exchange.sent_at.packet:
        document["request_packet"] = exchange.sent_at.packet
        document["answer_packet"] = exchange.responded_at.packet if exchange.responded_at else None
    if full:
        document["messages"] = [to_json(decoded) for decoded in decode_messages(summary)]
    return document


def format_exchange(summary: ExchangeSummary, output: str, full: bool) -> str:
    if output == "json":
        return json.dumps(exchange_to_json(summary, full))
    return "\n".join([format_line(summary), *(full_lines(summary) if full else ())])
