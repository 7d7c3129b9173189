"""The headers with which frameworks record where a dead letter came from."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

Headers = Sequence[tuple[str, bytes | None]]


class Framework(NamedTuple):
    """One framework's headers.

    Attributes:
        prefix: Precedes `topic`, `partition` and `offset`.
        own_prefixes: Those of all its headers, including the counters of attempts.
        is_binary: Its numbers are big-endian, and not text.
        repeated_index: Which of a repeated header counts. That is the latest failure, except where a framework repeats them
            for its own retry topics.
    """

    name: str
    prefix: str
    own_prefixes: tuple[str, ...]
    is_binary: bool = False
    repeated_index: int = -1


SPRING_PREFIXES = "kafka_dlt-", "kafka_original-", "kafka_exception-", "kafka_key-exception-", "retry_topic-"
SHARE_GROUPS = Framework("a share group", "__dlq.errors.", ("__dlq.errors.",))
FRAMEWORKS = (
    Framework("Spring Kafka", "kafka_dlt-original-", SPRING_PREFIXES, is_binary=True),
    Framework("Spring's retry topics", "kafka_original-", SPRING_PREFIXES, is_binary=True, repeated_index=0),
    Framework("Kafka Connect", "__connect.errors.", ("__connect.errors.",)),
    Framework("Kafka Streams", "__streams.errors.", ("__streams.errors.",)),
    SHARE_GROUPS,
    Framework("SmallRye", "dead-letter-", ("dead-letter-",), repeated_index=0),
)
# Applications use such names for their own headers too. So only the exact ones are removed, and any other framework wins.
KARAFKA = Framework(
    "Karafka",
    "source_",
    tuple(
        f"source_{name}"
        for name in ("topic", "partition", "offset", "consumer_group", "attempts", "trace_id")
    ),
)


class Origin(NamedTuple):
    """Where a dead letter was consumed. `own_prefixes` begin the names of the frameworks' headers."""

    topic: str
    partition: int
    own_prefixes: tuple[str, ...]


def find_origin(headers: Headers) -> Origin:
    """Return a dead letter's origin, or raise ValueError with the reason why it has none."""
    names = {name for name, _ in headers}
    found = [each for each in FRAMEWORKS if f"{each.prefix}topic" in names]
    if not found and f"{KARAFKA.prefix}topic" in names:
        found = [KARAFKA]
    if not found:
        raise ValueError("it has no header that names its origin, such as kafka_dlt-original-topic")

    places = {
        (header_text(each, "topic", headers), header_number(each, "partition", headers)) for each in found
    }
    if len(places) > 1:
        raise ValueError(f"the headers of {' and '.join(each.name for each in found)} name different origins")
    ((topic, partition),) = places
    return Origin(topic, partition, tuple(prefix for each in found for prefix in each.own_prefixes))


def header_text(framework: Framework, field: str, headers: Headers) -> str:
    return _header(framework, field, headers).decode(errors="replace")


def header_number(framework: Framework, field: str, headers: Headers) -> int:
    """Return the origin's partition or offset, or raise ValueError."""
    data = _header(framework, field, headers)
    if framework.is_binary and len(data) in (4, 8):
        return int.from_bytes(data, signed=True)
    if not framework.is_binary and data.isdigit() and len(data) < 20:
        return int(data)
    raise ValueError(f"its header {framework.prefix}{field} is not a number as {framework.name} writes it")


def _header(framework: Framework, field: str, headers: Headers) -> bytes:
    wanted = framework.prefix + field
    values = [value for name, value in headers if name == wanted]
    value = values[framework.repeated_index] if values else None
    if not value:
        raise ValueError(f"its header {wanted} is missing or empty")
    return value
