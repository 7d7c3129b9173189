"""How to read a file of records: what the user has chosen, and what the file has shown so far."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.text.words import join_first
from pykbroker.tools.client.errors import CommandError, print_notice


class MixedTopics(CommandError):
    """A file has the records of several topics."""


@dataclass
class ImportOptions:
    """The options of one import, which may read several files, and each of them several times.

    Attributes:
        is_lines: Each line is a value. With `key_separator`, it begins with the key and that separator.
        encodings: The encoding of "key", "value" and "headers" (byte_encodings.py), once it is chosen or detected.
        csv_escape: The character that escapes a quote in CSV, once it is chosen or detected.
        now_ms: The timestamp of records that have none.
        keeps_topics: Each chunk gets the topic that its records name, so a file may have several.
        lines_hint, table_hint: What an error recommends for a file of plain lines, and for a table.
        allows_outlines: The current pass needs only the partitions, the counts and the oldest timestamps.
        has_value: A record with a field `value` has been read.
        omitted_value: Where the first record without that field is.
    """

    is_table: bool = False
    key_column: str | None = None
    is_lines: bool = False
    key_separator: str | None = None
    encodings: dict[str, str] = field(default_factory=dict)
    csv_escape: str | None = None
    now_ms: int = field(default_factory=lambda: SystemClock().now_ms())
    keeps_topics: bool = False
    lines_hint: str = "`pykbroker produce` writes each line as a record"
    table_hint: str = "--table writes each row of a table as a JSON object"
    allows_outlines: bool = False
    has_value: bool = False
    omitted_value: str | None = None
    _topics: set[str] = field(default_factory=set)
    _notices: set[str] = field(default_factory=set)

    def require_csv(self, name: str, kind: str) -> None:
        if self.is_table:
            raise CommandError(f"{name}: it is {kind}, but only CSV can be read as a table", exit_code=2)

    def require_text(self, name: str, kind: str) -> None:
        """Raise CommandError if an option for text was given for a binary format."""
        self.require_csv(name, kind)
        if self.is_lines:
            raise CommandError(f"{name}: it is {kind}, which has no lines", exit_code=2)
        if self.encodings or self.csv_escape:
            raise CommandError(
                f"{name}: it is {kind}, but encodings and --csv-escape apply only to text", exit_code=2
            )

    def require_one_topic(self, name: str, topics: Iterable[object]) -> None:
        """Raise MixedTopics unless these values of the field `topic` and all earlier ones are the same name, or absent."""
        if self.keeps_topics:
            return
        self._topics.update(topic for topic in topics if isinstance(topic, str))
        if len(self._topics) > 1:
            raise MixedTopics(
                f"{name}: it has the records of several topics ({join_first(sorted(self._topics))}); split it by"
                " its field `topic`, or remove that field to merge them"
            )

    def kept_topic(self, topic: object) -> str | None:
        """Return a chunk's topic for this value of the field `topic`, or raise ValueError."""
        if not self.keeps_topics or topic is None:
            return None
        if not isinstance(topic, str):
            raise ValueError("topic must be a string")
        return topic

    def notify(self, text: str) -> None:
        """Print a notice, unless an earlier pass over the file has printed it."""
        if text not in self._notices:
            self._notices.add(text)
            print_notice(text)
