"""How `produce`, `import`, --records and `load` read a file, and how keys choose their partitions."""

from __future__ import annotations

from typing import NamedTuple

from pykbroker.tools.client.partitioner import PARTITIONERS

FORMS = {
    "records": "loads objects with the field `value`",
    "lines": "loads each line as a value",
    "array": "loads each element of a JSON array, or each JSON document, as a value",
    "file": "loads the whole file as one value",
    "table": "loads each row of a table as a JSON object",
}


class RecordForm(NamedTuple):
    """The arguments of `load`, which describes them. `is_option` selects the spelling in messages."""

    form: str = "records"
    key_separator: str | None = None
    key_column: str | None = None
    partitioner: str = "murmur2"
    reencode: bool = False
    is_option: bool = False

    def spell(self, form: str) -> str:
        """Return how the user selects a form."""
        return f"`--records-as {form}`" if self.is_option else f'form="{form}"'

    def recommend(self, form: str) -> str:
        return f"{self.spell(form)} {FORMS[form]}"

    @property
    def reencode_option(self) -> str:
        return "--reencode" if self.is_option else "reencode=True"

    def check(self) -> None:
        """Raise ValueError if the arguments do not fit together."""
        if self.form not in FORMS:
            raise ValueError(f"form must be one of {', '.join(FORMS)}, not {self.form!r}")
        check_partitioner(self.partitioner)
        if self.key_separator == "":
            raise ValueError("the key separator is empty")
        if self.key_separator is not None and self.form != "lines":
            raise ValueError(f"a key separator needs {self.spell('lines')}")
        if self.key_column is not None and self.form not in ("table", "array"):
            raise ValueError(f"a key column needs {self.spell('table')} or {self.spell('array')}")
        if self.reencode and self.form != "records":
            raise ValueError(f"{self.reencode_option} reads an export, so it needs {self.spell('records')}")


def check_partitioner(partitioner: str) -> None:
    __tracebackhide__ = True
    if partitioner not in PARTITIONERS:
        raise ValueError(f'partitioner must be "murmur2" or "crc32", not {partitioner!r}')
