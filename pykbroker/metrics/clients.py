"""The metrics that clients push (KIP-714), converted to valid Prometheus names and labels.

For example, org.apache.kafka.producer.record.queue.time.avg becomes kafka_client_producer_record_queue_time_avg.
"""

from __future__ import annotations

import re
from math import isfinite
from typing import NamedTuple

from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.core.telemetry.pushed import PushedMetrics
from pykbroker.metrics.exposition import Sample, labels

KAFKA_PREFIX = "org.apache.kafka."
MAX_NAME_CHARS = 200
INVALID_CHARS = re.compile(r"[^a-z0-9]+")
IDENTITY = "client_id", "client_instance_id"
SOFTWARE = "client_software_name", "client_software_version"


class PushedSamples(NamedTuple):
    """The pushed metrics: one info sample per client, and the other samples by metric name."""

    infos: list[Sample]
    samples: dict[str, list[Sample]]


async def collect_client_metrics(pushed: PushedMetrics, clock: Clock) -> PushedSamples:
    """Collect the pushed metrics, yielding to other tasks regularly."""
    turns = TimeSlice(clock)
    result = PushedSamples([], {})
    pushed.expire(clock.monotonic_ms())
    for client in pushed:
        about = client.attributes
        identity = {name: about[name] for name in IDENTITY}
        result.infos.append((labels(**identity, **{name: about[name] for name in SOFTWARE}), 1))
        seen: set[tuple[str, str]] = set()
        for (name, attributes), value in list(client.values.items()):
            await turns.yield_if_due()
            if not isfinite(value):  # Java clients report NaN as the average of no values.
                continue
            label_values = {sanitize_name(key): text for key, text in attributes} | identity
            series = metric_name(name), labels(**label_values)
            if series not in seen:  # Two names can be equal after sanitizing.
                seen.add(series)
                result.samples.setdefault(series[0], []).append((series[1], value))
    return result


def metric_name(name: str) -> str:
    return f"kafka_client_{sanitize_name(name.removeprefix(KAFKA_PREFIX))}"


def sanitize_name(text: str) -> str:
    """Convert text to a valid metric or label name, which cannot start with a digit."""
    result = INVALID_CHARS.sub("_", text[:MAX_NAME_CHARS].lower()).strip("_")
    return result if result[:1].isalpha() else f"n{result}"
