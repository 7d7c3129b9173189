"""The options of `dev` and `run` that load files of records at startup."""

from __future__ import annotations

import click

from pykbroker.cli.common.options import Options, option
from pykbroker.testing.data.record_form import FORMS, RecordForm
from pykbroker.tools.client.partitioner import PARTITIONERS


class RecordsOptions(Options):
    records: tuple[str, ...] = option(
        "--records [TOPIC=]PATH",
        "Load this file at startup; may be repeated. Without TOPIC, a record goes to the topic that it names, or else to"
        " that of the file's name. A folder loads each file into the topic of its name.",
    )
    records_as: str = option(
        "",
        "What these files have: records with the field `value`, one value per line, or a CSV table.",
        shown_default="records",
        choices=FORMS,
    )
    key_separator: str | None = option("TEXT", "With --records-as lines: separates the key from the value.")
    key_column: str | None = option("NAME", "With --records-as table: the column that has each record's key.")
    partitioner: str = option(
        "",
        "How a key of --records chooses its partition: as in Java's client, or with crc32 as in librdkafka.",
        shown_default="murmur2",
        choices=PARTITIONERS,
    )

    def form(self) -> RecordForm:
        """Return how to read the files, or raise a usage error."""
        form = RecordForm(
            self.records_as, self.key_separator, self.key_column, self.partitioner, is_option=True
        )
        if not self.records and form != RecordForm(is_option=True):
            raise click.UsageError(
                "--records-as, --key-separator, --key-column and --partitioner need --records."
            )
        try:
            form.check()
        except ValueError as error:
            raise click.UsageError(f"{error}.") from None
        return form
