"""The options of `dev` and `run` that load files of records at startup."""

from __future__ import annotations

import click

from pykbroker.cli.common.form_options import KEY_COLUMN, KEY_SEPARATOR, REENCODE, check_form, records_as
from pykbroker.cli.common.options import Options, option
from pykbroker.tools.client.partitioner import PARTITIONERS
from pykbroker.tools.client.record_files.record_form import RecordForm


class RecordsOptions(Options):
    records: tuple[str, ...] = option(
        "--records [TOPIC=]PATH",
        "Load this file at startup; may be repeated. Without TOPIC, a record goes to the topic that it names, or else to"
        " that of the file's name. A folder loads each file into the topic of its name, and may declare topics and"
        " schemas (`pykbroker manual project-folder`).",
    )
    records_as: str = records_as()
    key_separator: str | None = KEY_SEPARATOR
    key_column: str | None = KEY_COLUMN
    reencode: bool = REENCODE
    partitioner: str = option(
        "",
        "How a key of --records chooses its partition: as in Java's client, or with crc32 as in librdkafka.",
        shown_default="murmur2",
        choices=PARTITIONERS,
    )

    def form(self) -> RecordForm:
        """Return how to read the files, or raise a usage error."""
        form = RecordForm(
            self.records_as,
            self.key_separator,
            self.key_column,
            self.partitioner,
            self.reencode,
            is_option=True,
        )
        if not self.records and form != RecordForm(is_option=True):
            raise click.UsageError(
                "--records-as, --key-separator, --key-column, --reencode and --partitioner need --records."
            )
        check_form(form)
        return form
