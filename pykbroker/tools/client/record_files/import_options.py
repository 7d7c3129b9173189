"""The user's choices for reading a file of records."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from pykbroker.base.machine.clock import SystemClock
from pykbroker.tools.client.errors import CommandError


@dataclass(frozen=True)
class ImportOptions:
    """The options of one import.

    Attributes:
        is_lines: Each line is a value. With `key_separator`, it begins with the key and that separator.
        encodings: The encoding of "key", "value" and "headers" (byte_encodings.py), if the user has chosen it.
        csv_escape: The character that escapes a quote in CSV, if the user has chosen it.
        now_ms: The timestamp of records that have none.
        keeps_topics: Each chunk gets the topic that its records name, so a file may have several.
        lines_hint, table_hint: What an error recommends for a file of plain lines, and for a table.
    """

    is_table: bool = False
    key_column: str | None = None
    is_lines: bool = False
    key_separator: str | None = None
    encodings: Mapping[str, str] = field(default_factory=dict)
    csv_escape: str | None = None
    now_ms: int = field(default_factory=lambda: SystemClock().now_ms())
    keeps_topics: bool = False
    lines_hint: str = "`pykbroker produce` writes each line as a record"
    table_hint: str = "--table writes each row of a table as a JSON object"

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

    def kept_topic(self, topic: object) -> str | None:
        """Return a chunk's topic for this value of the field `topic`, or raise ValueError."""
        if not self.keeps_topics or topic is None:
            return None
        if not isinstance(topic, str):
            raise ValueError("topic must be a string")
        return topic
