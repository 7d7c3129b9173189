"""The user's choices for reading a file of records."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from pykbroker.base.machine.clock import SystemClock
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.record_files.record_form import RecordForm
from pykbroker.tools.client.record_files.schema_encoding import Encoders

DEFAULT_FORM = RecordForm(is_option=True)


@dataclass(frozen=True)
class ImportOptions:
    """The options of one import.

    Attributes:
        encodings: The encoding of "key", "value" and "headers" (byte_encodings.py), if the user has chosen it.
        csv_escape: The character that escapes a quote in CSV, if the user has chosen it.
        now_ms: The timestamp of records that have none.
        keeps_topics: Each chunk gets the topic that its records name, so a file may have several.
        encoders: Gives the schemas, if there are any.
        finds_ids: Look for schema IDs in all records, and not only in those that an export has decoded.
    """

    form: RecordForm = DEFAULT_FORM
    encodings: Mapping[str, str] = field(default_factory=dict)
    csv_escape: str | None = None
    now_ms: int = field(default_factory=lambda: SystemClock().now_ms())
    keeps_topics: bool = False
    encoders: Encoders | None = None
    finds_ids: bool = False

    @property
    def is_table(self) -> bool:
        return self.form.form == "table"

    def require_csv(self, name: str, kind: str) -> None:
        if self.is_table:
            raise CommandError(f"{name}: it is {kind}, but only CSV can be read as a table", exit_code=2)

    def require_text(self, name: str, kind: str) -> None:
        """Raise CommandError if an option for text was given for a binary format."""
        self.require_csv(name, kind)
        if self.form.form != "records":
            raise CommandError(
                f"{name}: it is {kind}, which {self.form.spell(self.form.form)} cannot read", exit_code=2
            )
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
