from __future__ import annotations

import re
from datetime import datetime
from typing import NamedTuple

from pykbroker.base.machine.clock import SystemClock
from pykbroker.cli.common.client_options import Cluster, connection_options
from pykbroker.cli.common.command_tree import Command
from pykbroker.cli.common.options import flag, option
from pykbroker.cli.common.tables import print_lines
from pykbroker.cli.kafka_scripts.record_printer import IdleTimeout
from pykbroker.cli.kafka_scripts.script import ignored_options, script
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.record_receiver import (
    GroupReceiver,
    RecordSource,
    TopicSubscription,
    create_standalone_receiver,
)

TOTAL_HEADINGS = "data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec"
FETCH_HEADINGS = "rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec"
MB = 1024 * 1024
DATE_FIELDS = {
    "yyyy": "%Y",
    "yy": "%y",
    "MM": "%m",
    "dd": "%d",
    "HH": "%H",
    "mm": "%M",
    "ss": "%S",
    "SSS": "",
}


@script("pykbroker kafka-consumer-perf-test --topic orders --messages 100000", cls=Command)
@ignored_options("--threads", reason="Kafka also ignores it")
@ignored_options("--num-fetch-threads", reason="Kafka also ignores it")
@ignored_options(flags=["--print-metrics"], reason="librdkafka does not have the Java client's metrics")
def kafka_consumer_perf_test(
    topic: str | None = option("NAME"),
    include: str | None = option("REGEX", "Consume all topics that match."),
    max_records: int = option("--messages --num-records N", "The number of records to consume.", minimum=1),
    group: str | None = option("NAME", "Join this consumer group."),
    from_latest: bool = flag("Start at the log end offset."),
    timeout_ms: int = option("--timeout MS", shown_default=10_000),
    hide_header: bool = flag(),
    is_detailed: bool = flag("Print a line for each reporting interval.", "--show-detailed-stats"),
    report_ms: int = option("--reporting-interval MS", minimum=1, default=5000),
    date_format: str = option("--date-format FORMAT", shown_default="yyyy-MM-dd HH:mm:ss:SSS"),
    fetch_size: str | None = option("BYTES", "max.partition.fetch.bytes=BYTES"),
    buffer_size: str | None = option("--socket-buffer-size BYTES", "receive.buffer.bytes=BYTES"),
    cluster: Cluster = connection_options("--broker-list", "--consumer.config", "--command-property"),
) -> None:
    """Measure consumer throughput."""
    if (topic is None) == (include is None):
        raise CommandError("Exactly one of --include/--topic is required.")
    format_time(0, date_format)  # Reject an invalid format before the test runs.
    settings = {"max.partition.fetch.bytes": fetch_size, "receive.buffer.bytes": buffer_size}
    overrides = {name: value for name, value in settings.items() if value is not None}
    start = "latest" if from_latest else "earliest"
    subscription = TopicSubscription(topic, include or "")
    clock = SystemClock()
    begin = last = Sample(clock.now_ms(), 0, 0)
    source: RecordSource
    if group is None:
        source = create_standalone_receiver(cluster, subscription, start, None, overrides)
    else:
        source = GroupReceiver(cluster, subscription, group, {**overrides, "auto.offset.reset": start})
    if not hide_header:
        times = "time, threadId" if is_detailed else "start.time, end.time"
        print_lines(f"{times}, {TOTAL_HEADINGS}, {FETCH_HEADINGS}")
    joined_ms, now = None, begin
    idle_timeout = IdleTimeout(timeout_ms)
    try:
        while now.count < max_records:
            records = source.poll()
            if idle_timeout.has_expired(source, records):
                break
            size = sum(len(each.key or b"") + len(each.value or b"") for each in records)
            now = Sample(clock.now_ms(), now.count + len(records), now.size + size)
            if records:
                joined_ms = now.time_ms if joined_ms is None else joined_ms
                source.acknowledge(records)
            if is_detailed and now.time_ms - last.time_ms >= report_ms:
                waited_ms = (joined_ms or now.time_ms) - begin.time_ms if last is begin else 0
                print_lines(
                    f"{format_time(now.time_ms, date_format)}, 0, {format_stats(last, now, waited_ms)}"
                )
                last = now
    finally:
        source.close()
    if not is_detailed:
        times = f"{format_time(begin.time_ms, date_format)}, {format_time(now.time_ms, date_format)}"
        print_lines(f"{times}, {format_stats(begin, now, (joined_ms or now.time_ms) - begin.time_ms)}")
    if now.count < max_records:
        raise CommandError(
            f"Received only {now.count} of {max_records} messages: no more arrived within {timeout_ms} ms."
        )


class Sample(NamedTuple):
    """The records and bytes consumed up to a point in time."""

    time_ms: int
    count: int  # type: ignore[assignment]  # This shadows tuple.count, which is not used.
    size: int


def format_stats(since: Sample, now: Sample, waited_ms: int) -> str:
    """Format the statistics between two samples. `waited_ms` is the time until the first record arrived."""
    all_ms = now.time_ms - since.time_ms
    data, count = (now.size - since.size) / MB, now.count - since.count
    all_s, fetched_s = (max(each, 1) / 1000 for each in (all_ms, all_ms - waited_ms))
    cells = [f"{now.size / MB:.4f}", f"{data / all_s:.4f}", str(now.count), f"{count / all_s:.4f}"]
    cells += [str(waited_ms), str(all_ms - waited_ms), f"{data / fetched_s:.4f}", f"{count / fetched_s:.4f}"]
    return ", ".join(cells)


def format_time(time_ms: int, date_format: str) -> str:
    """Format a time with a pattern of Java's SimpleDateFormat."""
    time = datetime.fromtimestamp(time_ms // 1000)

    def part(match: re.Match[str]) -> str:
        if match[0] not in DATE_FIELDS:
            raise CommandError(
                f"--date-format {date_format}: {match[0]} is not supported; use {', '.join(DATE_FIELDS)}", 2
            )
        return f"{time_ms % 1000:03}" if match[0] == "SSS" else time.strftime(DATE_FIELDS[match[0]])

    return re.sub(r"([a-zA-Z])\1*", part, date_format)
