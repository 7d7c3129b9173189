"""Adds and describes faults by name, with JSON arguments, for the control port and `pykbroker fault`.

    add(faults, "fail", {"error": "NOT_LEADER_OR_FOLLOWER", "api": "Produce", "nth": 3})

`python -m pykbroker.testing.control_port.json_faults` prints all kinds of faults.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import asdict
from inspect import Parameter, getdoc, signature
from typing import TYPE_CHECKING, Any

from pykbroker.base.text.words import parse_bool
from pykbroker.testing.fault_injection.broker_faults import BROKER_FAULTS
from pykbroker.testing.fault_injection.faults import ActiveFault, Fault, Faults
from pykbroker.testing.fault_injection.request_faults import REQUEST_FAULTS

if TYPE_CHECKING:
    from pykbroker.testing.fault_injection.request_faults import RequestSelector


MAX_JSON_INTEGER = 2**53  # Larger integers lose precision in many JSON parsers.


def parameters(method: Callable[..., Any]) -> dict[str, Parameter]:
    """Return a method's parameters without `self`."""
    by_name = dict(signature(method).parameters)
    del by_name["self"]
    return by_name


SELECTOR_PARAMETERS = parameters(Faults.on)


def add(faults: Faults, kind: str, given: Mapping[str, Any]) -> ActiveFault | None:
    """Call `faults.on(...).KIND(...)` or `faults.KIND(...)`, and return the result.

    `given` holds the arguments of both calls, and numbers may be strings. A ValueError says which argument is wrong.
    """
    if method := BROKER_FAULTS.get(kind):
        return method(faults, **check_arguments(kind, given, parameters(method)))  # type: ignore[no-any-return]
    method = REQUEST_FAULTS.get(kind)
    if method is None:
        raise ValueError(
            f"{kind!r} is not a kind of fault; the kinds are {', '.join([*REQUEST_FAULTS, *BROKER_FAULTS])}"
        )
    details = parameters(method)
    values = check_arguments(kind, given, SELECTOR_PARAMETERS | details)
    on: RequestSelector = faults.on(
        **{name: value for name, value in values.items() if name in SELECTOR_PARAMETERS}
    )
    faults._checks.waive(on)  # If the effect is invalid, the caller gets that error and needs no warning.
    return method(on, **{name: value for name, value in values.items() if name in details})  # type: ignore[no-any-return]


def check_arguments(kind: str, given: Mapping[str, Any], known: Mapping[str, Parameter]) -> dict[str, Any]:
    """Check `given` against the `known` parameters, and convert each value to its parameter's type."""
    missing = [name for name, each in known.items() if each.default is Parameter.empty and name not in given]
    if missing:
        raise ValueError(f"{kind} needs {', '.join(missing)}")
    unknown = given.keys() - known.keys()
    if unknown:
        raise ValueError(
            f"{kind} does not take {', '.join(sorted(unknown))}; it takes {', '.join(known) or 'no arguments'}"
        )
    return {name: convert(name, value, known[name]) for name, value in given.items() if value is not None}


def convert(name: str, value: Any, parameter: Parameter) -> Any:
    """Convert a value to the type of the parameter's annotation, such as `int | None`, or raise ValueError."""
    type_name = str(parameter.annotation).partition(" |")[0]
    converted: object
    if type_name == "str":
        converted = value if isinstance(value, str) else None
    elif type_name == "Mapping[str, object]":
        converted = value if isinstance(value, Mapping) else None
    elif type_name == "bool":
        converted = _as_bool(value)
    else:
        converted = _as_number(value, allows_fraction=type_name == "float")
    if converted is not None:
        return converted
    kinds = {"str": "a string", "int": "an integer", "float": "a number", "bool": "true or false"}
    raise ValueError(f"{name} must be {kinds.get(type_name, 'a JSON object')}, not {str(value)[:100]!r}")


def _as_bool(value: object) -> bool | None:
    if isinstance(value, str):
        with suppress(ValueError):
            return parse_bool(value)
    return value if isinstance(value, bool) else None


def _as_number(value: object, allows_fraction: bool) -> float | None:
    if type(value) is int:  # isinstance would accept a bool.
        return value if abs(value) <= MAX_JSON_INTEGER else None
    if not isinstance(value, str | float):
        return None
    try:
        number = float(value)
    except ValueError:
        return None
    is_in_range = abs(number) <= MAX_JSON_INTEGER  # NaN is not.
    if not is_in_range:
        return None
    if allows_fraction:
        return number
    return int(number) if number.is_integer() else None


def describe_fault(fault: ActiveFault) -> dict[str, Any]:
    """Return a fault's ID, kind and arguments as JSON, and the hit count of a request fault."""
    result = {"id": fault.id, "kind": fault.kind} | dict(fault.details)
    if isinstance(fault, Fault):
        on = fault.on
        selection = asdict(on.filter) | {
            "nth": on.nth,
            "times": on.times,
            "probability": on.probability,
            "seed": on.seed,
        }
        result |= {
            name: value for name, value in selection.items() if value != SELECTOR_PARAMETERS[name].default
        }
        result["hits"] = fault._hits
    return result


def fault_table(kinds: Mapping[str, Callable[..., Any]]) -> str:
    """Return a Markdown table of these kinds of faults."""
    rows = ["| fault | effect |", "|---|---|"]
    for name, method in kinds.items():
        arguments = ", ".join(map(_argument, parameters(method).values()))
        effect = " ".join((getdoc(method) or "").split())
        rows.append(f"| `{name}({arguments})` | {effect} |")
    return "\n".join(rows)


def _argument(parameter: Parameter) -> str:
    return (
        parameter.name if parameter.default is Parameter.empty else f"{parameter.name}={parameter.default!r}"
    )


if __name__ == "__main__":
    print(fault_table(REQUEST_FAULTS | BROKER_FAULTS))
