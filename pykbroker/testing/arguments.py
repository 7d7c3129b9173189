"""Converts and validates the arguments that tests pass: settings given as Python values, and argument types."""

from __future__ import annotations

import warnings
from collections.abc import Iterable, Mapping
from numbers import Integral, Real

from pykbroker.config.startup_notes import unknown_name_warnings
from pykbroker.testing.mistakes import KafkaTestWarning, caller_location

MAX_AMOUNT = 2**31 - 1


def as_text(value: object) -> str:
    """Format a value as in server.properties."""
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, list | tuple | set | frozenset):
        return ",".join(map(as_text, value))
    return str(value)


def stringify_settings(settings: Mapping[str, object] | None) -> dict[str, str]:
    """Convert all values to strings. A value of None means the default, so that setting is dropped."""
    __tracebackhide__ = True
    if not isinstance(settings, Mapping | None):
        raise TypeError(f'settings must be a dict, such as {{"num.partitions": 3}}, not {settings!r}')
    return {name: as_text(value) for name, value in (settings or {}).items() if value is not None}


def warn_of_unknown(settings: Mapping[str, str]) -> None:
    """Warn about unknown settings, so that a typo does not look like a bug in the program under test."""
    for warning in unknown_name_warnings(settings):
        warnings.warn_explicit(warning, KafkaTestWarning, *caller_location())


TYPES: dict[type, tuple[type, str]] = {
    int: (Integral, "an integer"),
    float: (Real, "a number"),
    str: (str, "a string"),
}


def check_type(expected: type, **given: object) -> None:
    """Raise TypeError for an argument that is neither of the `expected` type nor None.

    Such an argument would otherwise silently match nothing, or fail later without a clear cause.
    """
    __tracebackhide__ = True
    kind, description = TYPES[expected]
    for name, value in given.items():
        if not isinstance(value, kind | None):
            raise TypeError(f"{name} must be {description}, not {value!r}")


def check_names(argument: str, names: Iterable[str]) -> list[str]:
    """Return the names as a list. Raise TypeError for a single string, which would be read as its characters."""
    __tracebackhide__ = True
    if isinstance(names, Iterable) and not isinstance(names, str):
        found = [*names]
        if all(isinstance(name, str) for name in found):
            return found
    raise TypeError(f'{argument} must be a list of names, such as ["orders"], not {names!r}')


def check_amount(name: str, value: float) -> float:
    """Return `value` if it is a valid duration or size. Raise TypeError or ValueError otherwise."""
    __tracebackhide__ = True
    check_type(float, **{name: value})
    if not 0 <= value <= MAX_AMOUNT:
        raise ValueError(f"{name} must be between 0 and {MAX_AMOUNT}, not {value}")
    return value
