"""A summary of one exchange: its client, topics, groups, record counts and errors, with secrets redacted."""

from __future__ import annotations

from collections import Counter
from typing import Any

from pykbroker.api.security.named_resources import (
    NO_ID,
    NamedPartition,
    groups,
    named_partitions,
    transactional_ids,
)
from pykbroker.tools.traffic.conversation import UNKNOWN, Exchange
from pykbroker.tools.traffic.frames import MessageCopy
from pykbroker.tools.traffic.messages import locate_body
from pykbroker.tools.traffic.redaction import redact
from wire.api_keys import API_VERSIONS, METADATA, SASL_HANDSHAKE
from wire.catalog import apis
from wire.contents import errors_in, records_in
from wire.errors import WireError
from wire.headers import parse_request_header
from wire.records.batch import iterate_batches

MAX_TOPIC_NAMES = 100_000


class TopicNameCache(dict[bytes, str]):
    """Topic names by topic ID, collected from responses."""

    def learn(self, response: Any) -> None:
        for row in getattr(response, "topics", None) or ():
            if (
                getattr(row, "name", None)
                and getattr(row, "topic_id", NO_ID) != NO_ID
                and len(self) < MAX_TOPIC_NAMES
            ):
                self[bytes(row.topic_id)] = row.name


class ExchangeSummary:
    """A decoded exchange.

    Attributes:
        request, response: The redacted bodies, or None for one that is missing or cannot be decoded.
        is_redacted: Whether a secret was removed from the request, and from the response.
        errors: How often each error name occurs.
        omits_records: Whether a message was too large to keep its records.
        notes: Decoding errors and other anomalies.
    """

    def __init__(self, exchange: Exchange, names: TopicNameCache) -> None:
        self.exchange = exchange
        self.notes = list(exchange.notes)
        self.client_id: str | None = None
        self.request: Any = None
        self.response: Any = None
        self.is_redacted = [False, False]
        self.api = api_name(exchange.key)
        if exchange.key == UNKNOWN:
            self.notes.insert(0, "SASL token" if exchange.request else "response without a matching request")
        elif exchange.key not in apis():
            self.notes.insert(0, "unknown API")
        else:
            self.request, self.response = (
                self._decode(0, exchange.request),
                self._decode(1, exchange.response),
            )
            names.learn(self.response)
        self.partitions = self._named_partitions(names)
        self.groups = [*groups(self.request)] if self.request else []
        self.transactional_ids = [*transactional_ids(self.request)] if self.request else []
        self.details = request_details(self.request) if self.request else []
        self.errors: Counter[str] = Counter()
        self.records = self.record_bytes = 0
        self.omits_records = False
        for copy, body in ((exchange.request, self.request), (exchange.response, self.response)):
            if body is not None and copy is not None:
                self.errors.update(errors_in(body))
                record_sets = records_in(body)
                self.records += copy.records + sum(map(count_records, record_sets))
                self.record_bytes += copy.record_bytes + sum(map(len, record_sets))
                self.omits_records |= copy.record_bytes > 0

    def _decode(self, direction: int, copy: MessageCopy | None) -> Any:
        """Decode and redact the request (0) or the response (1). Return None if it is missing or malformed."""
        if copy is None:
            return None
        key, title = self.exchange.key, ("request", "response")[direction]
        try:
            if direction == 0:
                self.client_id = parse_request_header(copy.data)[0].client_id
            start, version = locate_body(key, direction, self.exchange.version, copy.data)
            if not copy.is_complete:
                raise WireError(f"only {len(copy.data)} of its {copy.size} bytes were captured")
            body, end = apis()[key][direction].parse(version, copy.data, start)
        except WireError as error:
            self.notes.append(f"cannot decode the {title}: {error}")
            return None
        if end != len(copy.data):
            self.notes.append(f"{len(copy.data) - end} trailing bytes after the {title}")
        self.is_redacted[direction] = redact(key, body)
        return body

    def _named_partitions(self, names: TopicNameCache) -> list[NamedPartition]:
        """Return the request's partitions, or the response's if the request names none, as in an incremental fetch."""
        partitions = [*named_partitions(self.request, names)] if self.request else []
        rows = getattr(self.response, "responses", None)
        if not partitions and rows and hasattr(rows[0], "partitions"):
            for row in rows:
                topic = (
                    getattr(row, "topic", "") or names.get(bytes(row.topic_id)) or bytes(row.topic_id).hex()
                )
                partitions += (NamedPartition(topic, each.partition_index) for each in row.partitions)
        return partitions


def request_details(request: Any) -> list[str]:
    """Describe the subject of a request that names no topics or groups."""
    if request._group.key == API_VERSIONS:
        return [f"{request.client_software_name} {request.client_software_version}".strip()]
    if request._group.key == SASL_HANDSHAKE:
        return [request.mechanism]
    return ["all topics"] if request._group.key == METADATA and request.topics is None else []


def api_name(key: int) -> str:
    known = apis().get(key)
    return known[0].name.removesuffix("Request") if known else "?" if key == UNKNOWN else f"API {key}"


def count_records(records: Any) -> int:
    """Return the number of records, or 0 for the legacy message formats, which have no count."""
    try:
        return sum(header.count for _, header in iterate_batches(records))
    except WireError:
        return 0
