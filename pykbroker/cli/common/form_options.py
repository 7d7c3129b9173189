"""The options that say how to read a file, which `produce`, `import`, `dev` and `run` share."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from pykbroker.cli.common.options import flag, option
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.record_files.record_form import FORMS, RecordForm

KEY_SEPARATOR = option("TEXT", "With --records-as lines: separates the key from the value.")
KEY_COLUMN = option(
    "NAME", "With --records-as table or array: the column or field that has each record's key."
)
REENCODE = flag(
    "Encode decoded_key and decoded_value of an export with the target's schemas, instead of keeping the bytes."
)


def records_as(forms: Iterable[str] = FORMS) -> Any:
    """Declare --records-as. The first form is the default."""
    choices = [*forms]
    meanings = "; ".join(f"{form} {FORMS[form]}" for form in choices)
    return option("FORM", f"How to read the input: {meanings}.", shown_default=choices[0], choices=choices)


def check_form(form: RecordForm) -> None:
    """Raise a usage error if the options do not fit together."""
    try:
        form.check()
    except ValueError as error:
        raise CommandError(str(error), exit_code=2) from None
