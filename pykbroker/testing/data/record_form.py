"""How `load` and the option --records read a file, and how keys choose their partitions."""

from __future__ import annotations

from typing import NamedTuple

from pykbroker.tools.client.partitioner import PARTITIONERS

FORMS = ("records", "lines", "table")


class RecordForm(NamedTuple):
    """The arguments of `load`, which describes them. `is_option` selects the spelling in messages."""

    form: str = "records"
    key_separator: str | None = None
    key_column: str | None = None
    partitioner: str = "murmur2"
    is_option: bool = False

    def spell(self, form: str) -> str:
        """Return how the user selects a form."""
        return f"`--records-as {form}`" if self.is_option else f'form="{form}"'

    def check(self) -> None:
        """Raise ValueError if the arguments do not fit together."""
        if self.form not in FORMS:
            raise ValueError(f"form must be one of {', '.join(FORMS)}, not {self.form!r}")
        check_partitioner(self.partitioner)
        if self.key_separator == "":
            raise ValueError("the key separator is empty")
        if self.key_separator is not None and self.form != "lines":
            raise ValueError(f"a key separator needs {self.spell('lines')}")
        if self.key_column is not None and self.form != "table":
            raise ValueError(f"a key column needs {self.spell('table')}")


def check_partitioner(partitioner: str) -> None:
    __tracebackhide__ = True
    if partitioner not in PARTITIONERS:
        raise ValueError(f'partitioner must be "murmur2" or "crc32", not {partitioner!r}')
