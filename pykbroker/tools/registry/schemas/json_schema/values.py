"""Exact comparisons of JSON values."""

from __future__ import annotations

from decimal import Decimal

from pykbroker.tools.registry.schemas.json_schema.keywords import Json, is_number

MAX_DIGITS = 1000
"""Jackson's limit for the length of a number. Arithmetic on much longer ones would hold the GIL."""


class ValueIds:
    """Assign the same ID to equal JSON values and different IDs to all others. 1 equals 1.0, but not true.

    The caller must keep the objects and arrays alive, because their IDs are cached by identity.
    """

    def __init__(self) -> None:
        # String keys, because a client can choose numbers with equal hashes.
        self._by_content: dict[str, int] = {}
        self._by_identity: dict[int, int] = {}
        self._item_ids: dict[int, frozenset[int]] = {}

    def of(self, value: Json) -> int:
        if not isinstance(value, dict | list):
            return self._intern(str(digits_and_exponent(value)) if is_number(value) else repr(value))
        if id(value) not in self._by_identity:
            if isinstance(value, dict):
                content = repr({name: self.of(value[name]) for name in sorted(value)})
            else:
                content = repr([self.of(item) for item in value])
            self._by_identity[id(value)] = self._intern(content)
        return self._by_identity[id(value)]

    def of_items(self, array: list[Json]) -> frozenset[int]:
        if id(array) not in self._item_ids:
            self._item_ids[id(array)] = frozenset([self.of(item) for item in array])
        return self._item_ids[id(array)]

    def _intern(self, content: str) -> int:
        return self._by_content.setdefault(content, len(self._by_content))


def digits_and_exponent(number: int | Decimal) -> tuple[str, int]:
    """Return the signed digits without trailing zeros, and the power of ten that they are multiplied by."""
    if not number:
        return "0", 0
    mantissa, _, exponent = str(number).partition("E")
    whole, _, fraction = mantissa.removeprefix("-").partition(".")
    digits = (whole + fraction).lstrip("0")
    significant = digits.rstrip("0")
    return "-" * (number < 0) + significant, int(exponent or 0) - len(fraction) + len(digits) - len(
        significant
    )


def is_multiple(number: int | Decimal, step: int | Decimal) -> bool:
    """Return whether `number` is a multiple of the non-zero `step`, however far apart their exponents are."""
    (digits, exponent), (step_digits, step_exponent) = map(digits_and_exponent, (number, step))
    if exponent < step_exponent or max(len(digits), len(step_digits)) > MAX_DIGITS:
        return number == step
    divisor = abs(int(step_digits))
    return int(digits) * pow(10, exponent - step_exponent, divisor) % divisor == 0
