"""The statistics of kafka-producer-perf-test. Kafka counterpart: ProducerPerformance.Stats."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence

from confluent_kafka import KafkaError, Message

from pykbroker.base.machine.clock import SystemClock
from pykbroker.cli.common.tables import print_lines
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.librdkafka import convert_error

MB = 1024 * 1024
MAX_REPORTED_FAILURES = 10
PERCENTILES = {"50th": 0.5, "95th": 0.95, "99th": 0.99, "99.9th": 0.999}


class Stats:
    """The bytes and latencies of the records that were acknowledged since this object was created."""

    def __init__(self) -> None:
        self._clock = SystemClock()
        self._begin_ms = self._clock.monotonic_ms()
        self._bytes = 0
        self.latencies: Counter[int] = Counter()  # The number of records for each latency in ms.

    def add(self, size: int, latency_ms: int) -> None:
        self._bytes += size
        self.latencies[latency_ms] += 1

    def elapsed_ms(self) -> int:
        return max(self._clock.monotonic_ms() - self._begin_ms, 1)

    def line(self, noun: str, rate_decimals: int, latency_decimals: int) -> str:
        """Format throughput and latency, each with the given number of decimals."""
        elapsed_s, count = self.elapsed_ms() / 1000, self.latencies.total()
        average_ms = sum(latency_ms * each for latency_ms, each in self.latencies.items()) / max(count, 1)
        speed = (
            f"{count / elapsed_s:.{rate_decimals}f} records/sec ({self._bytes / MB / elapsed_s:.2f} MB/sec)"
        )
        max_ms = max(self.latencies, default=0)
        latency = (
            f"{average_ms:.{latency_decimals}f} ms avg latency, {max_ms:.{latency_decimals}f} ms max latency"
        )
        return f"{count} {noun} sent, {speed}, {latency}"

    def result(self, noun: str) -> str:
        percentiles = zip(
            PERCENTILES, quantiles(self.latencies.items(), [*PERCENTILES.values()]), strict=True
        )
        return (
            ", ".join(
                [self.line(noun, 6, 2), *(f"{latency_ms} ms {name}" for name, latency_ms in percentiles)]
            )
            + "."
        )


class PerfReport:
    """Prints statistics for each interval and for the whole test. The steady state excludes the first `warmup` records."""

    def __init__(self, warmup: int, interval_ms: int) -> None:
        self._interval_ms, self._warmup = interval_ms, warmup
        self._failures = 0
        self._all, self._recent = Stats(), Stats()
        self._steady: Stats | None = None
        if warmup:
            rest = "Steady state results will print after the complete test summary."
            print_lines(f"Warmup first {warmup} records. {rest}")

    def elapsed_s(self) -> float:
        return self._all.elapsed_ms() / 1000

    def on_delivery(self, error: KafkaError | None, message: Message) -> None:
        """Handle librdkafka's delivery report for a record."""
        if error is not None:
            self._failures += 1
            if self._failures <= MAX_REPORTED_FAILURES:
                print_notice(str(convert_error(error, "cannot produce a record")))
            return
        size, latency_ms = len(message), round((message.latency() or 0) * 1000)
        self._all.add(size, latency_ms)
        self._recent.add(size, latency_ms)
        if self._steady is not None:
            self._steady.add(size, latency_ms)
        elif self._warmup and self._all.latencies.total() == self._warmup:
            print_lines("In steady state.")
            self._steady = Stats()
        if self._recent.elapsed_ms() >= self._interval_ms:
            print_lines(self._recent.line("records", 1, 1) + ".")
            self._recent = Stats()

    def print_summary(self) -> None:
        """Print the totals, and raise `CommandError` if any record was not written."""
        print_lines(self._all.result("records"))
        if self._steady is not None:
            print_lines(self._steady.result("steady state records"))
        if self._failures:
            raise CommandError(f"{self._failures} records were not written")


def quantiles(histogram: Iterable[tuple[int, int]], fractions: Sequence[float]) -> list[int]:
    """Return the latency at each of the ascending `fractions` of a histogram of (latency, count)."""
    ordered = sorted(histogram)
    total = sum(count for _, count in ordered)
    latencies: list[int] = []
    passed = 0
    for latency_ms, count in ordered:
        passed += count
        while len(latencies) < len(fractions) and passed >= fractions[len(latencies)] * total:
            latencies.append(latency_ms)
    return latencies
