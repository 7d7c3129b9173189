"""What the files of one import have shown so far."""

from __future__ import annotations

from collections.abc import Iterable

from pykbroker.base.text.words import join_first
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.record_files.import_options import ImportOptions
from pykbroker.tools.client.record_files.schema_encoding import Encode, FoundIds


class MixedTopics(CommandError):
    """A file has the records of several topics."""


class ImportState:
    """The parser's state. It lasts for a whole import, which may read several files, and each of them several times.

    Attributes:
        encodings: The encodings of the options, and those that were detected for the other fields.
        csv_escape: The escape of the options, or else the one that was detected.
        allows_outlines: The current pass needs only the partitions, the counts and the oldest timestamps.
        has_value: A record with a field `value` has been read.
        omitted_value: Where the first record without that field is.
        topic: The target of the records that do not keep a topic of their own.
        fitting_form: What an error recommends if the documents of the current file are not records.
    """

    def __init__(self, options: ImportOptions) -> None:
        self.options = options
        self.encodings = dict(options.encodings)
        self.csv_escape = options.csv_escape
        self.allows_outlines = False
        self.has_value = False
        self.omitted_value: str | None = None
        self.topic = ""
        self.fitting_form = "lines"
        self.found_ids = FoundIds()
        self._topics: set[str] = set()
        self._notices: set[str] = set()

    @property
    def form_hint(self) -> str:
        return self.options.form.recommend(self.fitting_form)

    def encoder(self, part: str, topic: str | None = None) -> Encode | None:
        """Return the encoder of "key" or "value", or None if that part has no schema."""
        encoders = self.options.encoders
        return None if encoders is None else encoders(topic or self.topic, part)

    def require_one_topic(self, name: str, topics: Iterable[object]) -> None:
        """Raise MixedTopics unless these values of the field `topic` and all earlier ones are the same name, or absent."""
        if self.options.keeps_topics:
            return
        self._topics.update(topic for topic in topics if isinstance(topic, str))
        if len(self._topics) > 1:
            raise MixedTopics(
                f"{name}: it has the records of several topics ({join_first(sorted(self._topics))}); split it by"
                " its field `topic`, or remove that field to merge them"
            )

    def notify(self, text: str) -> None:
        """Print a notice, unless an earlier pass over the file has printed it."""
        if text not in self._notices:
            self._notices.add(text)
            print_notice(text)
