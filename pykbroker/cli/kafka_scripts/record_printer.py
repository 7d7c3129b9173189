"""The output loop of the console consumers, which ends at --max-messages or --timeout-ms."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

import click

from pykbroker.base.machine.clock import SystemClock
from pykbroker.cli.common.options import Options, flag, option
from pykbroker.cli.kafka_scripts.console_formatter import DEFAULT_PROPERTIES, MessageFormatter
from pykbroker.cli.kafka_scripts.schema_formatter import (
    FORMATTER_DEFAULTS,
    SCHEMA_FORMATTERS,
    SchemaFormatter,
)
from pykbroker.cli.kafka_scripts.script import merge_properties
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.internal_records import FORMATTERS, format_internal_record

if TYPE_CHECKING:
    from pykbroker.tools.client.record_receiver import ConsumedRecord, RecordSource
    from pykbroker.tools.registry.values.client import RegistryClient

TEXT_FORMATTERS = "DefaultMessageFormatter", "LoggingMessageFormatter"
MAX_STARTUP_MS = 15_000
NO_OP_FORMATTER = "NoOpMessageFormatter"


class Formatter(NamedTuple):
    """`format` may raise CommandError, and is None for NoOpMessageFormatter. `registry` has the schemas that it uses."""

    format: Callable[[ConsumedRecord], bytes] | None
    registry: RegistryClient | None = None


class OutputOptions(Options):
    """The options that both console consumers have for formatting and for stopping."""

    max_messages: int = option("--max-messages N", "Stop after N records.", default=-1)
    timeout_ms: int = option("MS", "Stop when no record arrives for this long.", default=-1)
    formatter_properties: tuple[str, ...] = option(
        "--property --formatter-property NAME=VALUE",
        f"A formatter property, such as {', '.join(name for name in DEFAULT_PROPERTIES if name.startswith('print.'))}.",
    )
    formatter_config: str | None = option("FILE", "A properties file for the formatter.")
    key_deserializer: str | None = option("CLASS", "A deserializer such as LongDeserializer.")
    value_deserializer: str | None = option("CLASS")
    formatter: str = option(
        "CLASS",
        "The formatter. Internal topics have their own, such as OffsetsMessageFormatter.",
        shown_default=TEXT_FORMATTERS[0],
    )
    systest_events: bool = flag("Print shutdown_complete at the end.", "--enable-systest-events")

    def create_formatter(self) -> Formatter:
        # Some formatters are nested classes in Kafka 3.
        kind = self.formatter.replace("$", ".").rpartition(".")[2]
        if kind == NO_OP_FORMATTER:
            return Formatter(None)
        if kind in FORMATTERS:
            return Formatter(partial(format_internal_record, kind))
        if kind not in (*TEXT_FORMATTERS, *SCHEMA_FORMATTERS):
            known = ", ".join([*TEXT_FORMATTERS, NO_OP_FORMATTER, *SCHEMA_FORMATTERS, *FORMATTERS])
            raise CommandError(
                f"--formatter {self.formatter}: without Java, the only formatters are {known}", exit_code=2
            )
        properties = merge_properties(
            "--property",
            self.formatter_properties,
            "--formatter-config",
            self.formatter_config,
            FORMATTER_DEFAULTS if kind in SCHEMA_FORMATTERS else DEFAULT_PROPERTIES,
        )
        deserializers = {
            "key.deserializer": self.key_deserializer,
            "value.deserializer": self.value_deserializer,
        }
        properties |= {name: value for name, value in deserializers.items() if value is not None}
        if kind not in SCHEMA_FORMATTERS:
            return Formatter(MessageFormatter(properties, sys.stdout.isatty()).format)
        decoding = SchemaFormatter(properties, sys.stdout.isatty())
        return Formatter(decoding.format, decoding.registry)


class IdleTimeout:
    """Detects that no record has arrived for `timeout_ms`, or never if that is negative.

    The timer starts once the consumer is fetching, or after MAX_STARTUP_MS at the latest.
    """

    def __init__(self, timeout_ms: int) -> None:
        self._timeout_ms = timeout_ms
        self._clock = SystemClock()
        self._begin_ms = self._since_ms = self._clock.monotonic_ms()

    def has_expired(self, source: RecordSource, records: Sequence[ConsumedRecord]) -> bool:
        now_ms = self._clock.monotonic_ms()
        if records or not (source.is_reading or now_ms - self._begin_ms >= MAX_STARTUP_MS):
            self._since_ms = now_ms
        return not records and 0 <= self._timeout_ms <= now_ms - self._since_ms


def print_records(
    source: RecordSource,
    formatter: Formatter,
    output: OutputOptions,
    on_error: Callable[[ConsumedRecord], object] | None,
) -> None:
    """Print records until a limit is reached.

    A record that cannot be formatted goes to `on_error`, or raises if that is None.
    """
    idle_timeout = IdleTimeout(output.timeout_ms)
    count = 0
    try:
        while count != output.max_messages:
            records = source.poll()
            if idle_timeout.has_expired(source, records):
                break
            if formatter.registry is not None and source.outages.take_outage():
                # A development broker returns with an empty registry, so the cached schemas may be wrong.
                formatter.registry.expire_schemas()
            for index, each in enumerate(records):
                if count == output.max_messages:
                    source.release(records[index:])
                    records = records[:index]
                    break
                count += 1
                try:
                    line = b"" if formatter.format is None else formatter.format(each)
                except CommandError as error:
                    if on_error is None:
                        source.acknowledge(records[:index])
                        raise
                    print_notice(f"Error processing message, skipping this message: {error}")
                    on_error(each)
                    continue
                sys.stdout.buffer.write(line)
            sys.stdout.buffer.flush()
            source.acknowledge(records)
    finally:
        print_notice(f"Processed a total of {count} messages")
        source.close()
        if output.systest_events:
            click.echo("shutdown_complete")
