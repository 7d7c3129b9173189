from __future__ import annotations

import re
from collections.abc import Iterator
from hashlib import shake_128
from itertools import count, cycle, repeat
from typing import Any

import click
from confluent_kafka import KafkaException, Producer

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.text.files import read_text
from pykbroker.cli.common.client_options import Cluster, connection_options
from pykbroker.cli.common.command_tree import Command
from pykbroker.cli.common.options import flag, option
from pykbroker.cli.kafka_scripts.perf_report import PerfReport
from pykbroker.cli.kafka_scripts.script import ignored_options, script
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.librdkafka import convert_error, create_client, librdkafka_settings
from pykbroker.tools.client.topic_requests import auto_create

PROPERTY_OPTIONS = "--producer-props", "--command-property"
MAX_PAYLOADS = 100
MAX_PAYLOAD_BYTES = 64 * 1024 * 1024  # The total for all payloads. Fewer are generated if they are large.
LETTERS = bytes(65 + each % 26 for each in range(256))
ESCAPE = re.compile(r"\\(?:[0nrt\\]|x[0-9a-fA-F]{2}|u[0-9a-fA-F]{4})")
POLL_TIMEOUT_S = 0.1
DEFAULT_TRANSACTION_MS = 3000
TRANSACTIONAL = "transactional.id"


class MultiPropertyCommand(Command):
    """Lets --producer-props take several properties."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        expanded: list[str] = []
        option = None
        for word in args:
            if word in PROPERTY_OPTIONS:
                option = word
            elif option is not None and "=" in word and not word.startswith("-"):
                expanded += [option, word]
            else:
                option = None
                expanded.append(word)
        return super().parse_args(ctx, expanded)


@script(
    "pykbroker kafka-producer-perf-test --topic orders --num-records 100000 --record-size 100 --throughput -1",
    "pykbroker kafka-producer-perf-test --topic orders --num-records 1000 --payload-file orders.txt --throughput 50",
    cls=MultiPropertyCommand,
)
@ignored_options(flags=["--print-metrics"], reason="librdkafka does not have the Java client's metrics")
def kafka_producer_perf_test(
    topic: str = option("NAME"),
    num_records: int = option("--num-records N", "The number of records to produce.", minimum=1),
    size: int | None = option("--record-size BYTES", minimum=1),
    payload_file: str | None = option("FILE", "Use the lines of this file as values, in rotation."),
    payload_delimiter: str = option("TEXT", shown_default="\\n"),
    payload_monotonic: bool = flag("Use 0, 1, 2 ... as values."),
    throughput: int = option("N", "The maximum records per second; -1 for no limit."),
    transactional_id: str | None = option("NAME", "Produce in transactions."),
    duration_ms: int | None = option("--transaction-duration-ms MS", minimum=0),
    warmup: int = option("--warmup-records N", minimum=0, default=0),
    report_ms: int = option("--reporting-interval MS", minimum=1, default=5000),
    keys: int | None = option("--record-key-range N", "Use the keys 0 to N - 1.", minimum=1),
    key_distribution: str = option("", choices=["none", "range", "random"], default="none"),
    seed: int = option("--random-seed N", shown_default=0),
    cluster: Cluster = connection_options(
        settings="--producer.config", properties="--producer-props --command-property"
    ),
) -> None:
    """Measure producer throughput and latency."""
    if (size is None) + (payload_file is None) + (not payload_monotonic) != 2:
        raise CommandError(
            "use exactly one of --record-size N, --payload-file FILE and --payload-monotonic", exit_code=2
        )
    if (keys is None) != (key_distribution == "none"):
        raise CommandError(
            "--key-distribution range or random must be given together with --record-key-range N", exit_code=2
        )
    if warmup >= num_records:
        raise CommandError("--warmup-records must be less than --num-records", exit_code=2)
    clock = SystemClock()
    name = transactional_id or cluster.client.values.get(TRANSACTIONAL)
    if duration_ms and name is None:
        name = f"performance-producer-{clock.random_bytes(8).hex()}"
    overrides = {} if name is None else {TRANSACTIONAL: name}
    values = payloads(size, payload_file, payload_delimiter, seed)
    key_sequence = record_keys(keys, key_distribution, seed)
    auto_create(cluster, topic)
    producer = create_client(
        Producer, librdkafka_settings(cluster, {"partitioner": "murmur2_random"}, overrides)
    )
    try:
        if name is not None:
            producer.init_transactions()
        report = PerfReport(warmup, report_ms)
        commit_ms = None
        for number in range(1, num_records + 1):
            if name is not None and commit_ms is None:
                producer.begin_transaction()
                commit_ms = clock.monotonic_ms() + (duration_ms or DEFAULT_TRANSACTION_MS)
            send(producer, topic, next(values), next(key_sequence), on_delivery=report.on_delivery)
            while throughput > 0 and (ahead_s := number / throughput - report.elapsed_s()) > 0:
                producer.poll(ahead_s)
            if commit_ms is not None and (number == num_records or clock.monotonic_ms() >= commit_ms):
                producer.commit_transaction()
                commit_ms = None
        while producer.flush(POLL_TIMEOUT_S):
            pass
    except KafkaException as error:
        raise convert_error(error.args[0], "the test ended early") from None
    report.print_summary()


def send(producer: Producer, *record: Any, **kwargs: Any) -> None:
    """Call `Producer.produce`, waiting while the producer's queue is full."""
    while True:
        try:
            producer.produce(*record, **kwargs)
            break
        except BufferError:
            producer.poll(POLL_TIMEOUT_S)
    producer.poll(0)


def payloads(size: int | None, path: str | None, delimiter: str, seed: int) -> Iterator[bytes]:
    """Return an endless sequence of record values."""
    if size is not None:
        distinct = max(min(MAX_PAYLOADS, MAX_PAYLOAD_BYTES // size), 1)
        return cycle(
            shake_128(b"%d %d" % (seed, number)).digest(size).translate(LETTERS) for number in range(distinct)
        )
    if path is None:
        return (b"%d" % number for number in count())
    if not delimiter:
        raise CommandError("--payload-delimiter must not be empty", exit_code=2)
    separator = ESCAPE.sub(lambda match: match[0].encode().decode("unicode_escape"), delimiter)
    values = [text.encode() for text in read_text(path, "--payload-file").split(separator) if text]
    if not values:
        raise CommandError(f"--payload-file {path}: the file has no payloads")
    return cycle(values)


def record_keys(key_range: int | None, distribution: str, seed: int) -> Iterator[bytes | None]:
    """Return an endless sequence of record keys."""
    if key_range is None:
        return repeat(None)
    numbers = cycle(range(key_range)) if distribution == "range" else random_numbers(seed, key_range)
    return (b"%d" % number for number in numbers)


def random_numbers(seed: int, bound: int) -> Iterator[int]:
    """Yield reproducible pseudo-random numbers below `bound` (Knuth's linear congruential generator)."""
    state = seed
    while True:
        state = (state * 6364136223846793005 + 1442695040888963407) & 0xFFFF_FFFF_FFFF_FFFF
        yield (state >> 33) % bound
