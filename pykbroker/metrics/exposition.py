"""Incremental encoding of metrics in the Prometheus text format or in OpenMetrics.

Prometheus's client library keeps an object per sample and encodes everything at once. With 10,000 partitions there are
100,000 samples, which would block the event loop for a second. Here samples come from iterators, and the sender yields
to other tasks between chunks.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from hashlib import sha256
from typing import NamedTuple

MAX_CHUNK_LINES = 500  # About half a millisecond of work.
# A chunk ends early if the clock has advanced, which is checked after this many lines.
CLOCK_CHECK_LINES = 32
MAX_LABEL_CHARS = 300  # A topic name has at most 249 characters, but a group ID can have thousands.
PROMETHEUS_CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
OPENMETRICS_CONTENT_TYPE = "application/openmetrics-text; version=1.0.0; charset=utf-8"

Sample = tuple[str, float]
"""The text after the family's name (a suffix such as _sum, and labels in braces), and the value."""


class Family(NamedTuple):
    """The samples of one metric. `kind` is gauge, counter (whose name ends in _total), summary or untyped."""

    name: str
    kind: str
    help: str
    samples: Iterable[Sample]


def gauge(name: str, help: str, values: float | Iterable[Sample]) -> Family:
    """Return a gauge with the given samples, or with a single unlabelled value."""
    return Family(name, "gauge", help, (("", values),) if isinstance(values, int | float) else values)


def counter(name: str, help: str, values: float | Iterable[Sample]) -> Family:
    return gauge(name, help, values)._replace(kind="counter")


def quote_label(value: str) -> str:
    """Quote and escape a label value.

    A long value is truncated and ends in a hash, so that distinct values stay distinct.
    """
    if len(value) > MAX_LABEL_CHARS:
        digest = sha256(value.encode("utf-8", "replace")).hexdigest()[:16]
        value = f"{value[: MAX_LABEL_CHARS - 20]}...{digest}"
    return '"' + value.replace("\\", "\\\\").replace("\n", "\\n").replace('"', '\\"') + '"'


def labels(**values: str | float) -> str:
    """Format labels in braces."""
    return "{" + ",".join(f"{name}={quote_label(str(value))}" for name, value in values.items()) + "}"


def accepts_openmetrics(accept: str) -> bool:
    """Return whether an Accept header asks for OpenMetrics."""
    return "application/openmetrics-text" in accept


def encode_chunks(
    families: Iterable[Family], now_ms: Callable[[], int], is_openmetrics: bool = False
) -> Iterator[bytes]:
    """Encode the families in chunks, so that the caller can yield to other tasks between them."""
    lines: list[str] = []
    begin_ms = now_ms()
    for name, kind, help, samples in families:
        head = heading(name, kind, help, is_openmetrics)
        for rest, value in samples:
            if head:
                lines.append(head)
                head = ""
            lines.append(f"{name}{rest} {value}\n")
            if not len(lines) % CLOCK_CHECK_LINES and (len(lines) >= MAX_CHUNK_LINES or now_ms() != begin_ms):
                yield "".join(lines).encode("utf-8", "replace")
                lines.clear()
                begin_ms = now_ms()
    if is_openmetrics:
        lines.append("# EOF\n")
    yield "".join(lines).encode("utf-8", "replace")


def heading(name: str, kind: str, help: str, is_openmetrics: bool) -> str:
    if is_openmetrics:
        kind = "unknown" if kind == "untyped" else kind
        name = name.removesuffix("_total") if kind == "counter" else name
    return f"# HELP {name} {help}\n# TYPE {name} {kind}\n"
