"""Check that the default of a field is a value of the field's type."""

from __future__ import annotations

from typing import Any

from pykbroker.tools.registry.schemas.avro.types import NO_DEFAULT, AvroType, Container, Record, Union
from pykbroker.tools.registry.schemas.budget import Budget

MAX_INT, MAX_LONG = 2**31 - 1, 2**63 - 1


class DefaultValidator:
    """Validate the defaults of one schema.

    A record's default can omit fields that have defaults of their own, so there can be 2^n paths to the innermost one.
    Results are therefore memoized by the identity of the type and the value.
    """

    def __init__(self) -> None:
        self._results: dict[tuple[int, int], bool] = {}
        self._budget = Budget()

    def is_valid(self, avro_type: AvroType, value: Any) -> bool:
        """Return whether a JSON value is a valid default for the type, or raise BudgetExceeded."""
        self._budget.spend()
        key = id(avro_type), id(value)
        if key not in self._results:
            self._results[key] = True  # The assumption for a recursive record.
            self._results[key] = self._check(avro_type, value)
        return self._results[key]

    def _check(self, avro_type: AvroType, value: Any) -> bool:
        if isinstance(avro_type, Union):
            return any(self.is_valid(branch, value) for branch in avro_type.branches)
        if isinstance(avro_type, Record):
            if not isinstance(value, dict):
                return False
            fields = ((field.type, value.get(field.name, field.default)) for field in avro_type.fields)
            return all(
                item is not NO_DEFAULT and self.is_valid(item_type, item) for item_type, item in fields
            )
        if isinstance(avro_type, Container):
            if not isinstance(value, list if avro_type.kind == "array" else dict):
                return False
            items = value.values() if isinstance(value, dict) else value
            return all(self.is_valid(avro_type.items, item) for item in items)
        match avro_type.kind:
            case "null":
                return value is None
            case "boolean":
                return isinstance(value, bool)
            case "int":
                return type(value) is int and -MAX_INT - 1 <= value <= MAX_INT
            case "long":
                return type(value) is int and -MAX_LONG - 1 <= value <= MAX_LONG
            case "float" | "double":
                return type(value) in (int, float)
        return isinstance(value, str)
