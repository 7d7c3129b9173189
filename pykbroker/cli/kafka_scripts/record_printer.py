"""Prints records as Kafka's console consumers do: until there were enough, or nothing came for too long."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING

import click

from pykbroker.cli.kafka_scripts.console_formatter import PRINTED, Formatter
from pykbroker.cli.kafka_scripts.schema_formatter import (
    FORMATTER_DEFAULTS,
    SCHEMA_FORMATTERS,
    SchemaFormatter,
)
from pykbroker.cli.kafka_scripts.script import properties_given
from pykbroker.cli.options import Options, flag, option
from pykbroker.client.failure import Failed, note
from pykbroker.machine.clock import SystemClock

if TYPE_CHECKING:
    from pykbroker.client.record_receiver import Received, Source

AS_TEXT = "DefaultMessageFormatter", "LoggingMessageFormatter"
LONGEST_START_MS = 15_000
NOTHING = "NoOpMessageFormatter"


class Printed(Options):
    """What both of Kafka's console consumers can be told of what is printed, and when it ends."""

    most: int = option("--max-messages N", "Stop after so many.", default=-1)
    timeout_ms: int = option("MS", "Stop when nothing comes for so long.", default=-1)
    shown: tuple[str, ...] = option(
        "--property --formatter-property NAME=VALUE",
        f"What is printed: {', '.join(name for name in PRINTED if name.startswith('print.'))} and more.",
    )
    formatter_config: str | None = option("FILE", "Properties for --property.")
    key_deserializer: str | None = option("CLASS", "Such as LongDeserializer.")
    value_deserializer: str | None = option("CLASS")
    formatter: str = option(
        "CLASS", "Or OffsetsMessageFormatter and others for Kafka's own topics.", usual=AS_TEXT[0]
    )
    says_end: bool = flag("Say when it is over.", "--enable-systest-events")

    def line_of(self) -> Callable[[Received], bytes] | None:
        """What makes a line of a record, or raises Failed where it is not for such a one. None: nothing is printed."""
        from pykbroker.cli.kafka_scripts.stored_json import FORMATTERS, stored_line

        kind = self.formatter.replace("$", ".").rpartition(".")[2]  # Kafka 3 had some inside other classes
        if kind == NOTHING:
            return None
        if kind in FORMATTERS:
            return partial(stored_line, kind)
        if kind not in (*AS_TEXT, *SCHEMA_FORMATTERS):
            known = ", ".join([*AS_TEXT, NOTHING, *SCHEMA_FORMATTERS, *FORMATTERS])
            raise Failed(f"--formatter {self.formatter}: without Java there are only {known}", exit_code=2)
        printed = properties_given(
            "--property",
            self.shown,
            "--formatter-config",
            self.formatter_config,
            FORMATTER_DEFAULTS if kind in SCHEMA_FORMATTERS else PRINTED,
        )
        given = {"key.deserializer": self.key_deserializer, "value.deserializer": self.value_deserializer}
        printed |= {name: value for name, value in given.items() if value is not None}
        return (SchemaFormatter if kind in SCHEMA_FORMATTERS else Formatter)(
            printed, sys.stdout.isatty()
        ).line_of


class Silence:
    """Whether nothing comes for too long. To reach the partitions may take its time."""

    def __init__(self, longest_ms: int) -> None:
        """longest_ms: below 0: it may last for ever."""
        self._longest_ms = longest_ms
        self._clock = SystemClock()
        self._begin_ms = self._since_ms = self._clock.monotonic_ms()

    def is_too_long(self, source: Source, found: Sequence[Received]) -> bool:
        now_ms = self._clock.monotonic_ms()
        if found or not (source.is_reading or now_ms - self._begin_ms >= LONGEST_START_MS):
            self._since_ms = now_ms
        return not found and 0 <= self._longest_ms <= now_ms - self._since_ms


def print_all(
    source: Source,
    line_of: Callable[[Received], bytes] | None,
    printed: Printed,
    on_error: Callable[[Received], object] | None,
) -> None:
    """on_error: what is done with a record that cannot be printed, and then it goes on; None: it ends."""
    silence = Silence(printed.timeout_ms)
    count = 0
    try:
        while count != printed.most:
            found = source.more()
            if silence.is_too_long(source, found):
                break
            for place, each in enumerate(found):
                if count == printed.most:
                    source.give_back(found[place:])
                    found = found[:place]
                    break
                count += 1
                try:
                    line = b"" if line_of is None else line_of(each)
                except Failed as error:
                    if on_error is None:
                        source.done(found[:place])
                        raise
                    note(f"Error processing message, skipping this message: {error}")
                    on_error(each)
                    continue
                sys.stdout.buffer.write(line)
            sys.stdout.buffer.flush()
            source.done(found)
    finally:
        note(f"Processed a total of {count} messages")
        source.close()
        if printed.says_end:
            click.echo("shutdown_complete")
