"""A comparison of a whole response, so that no field escapes a case because its author did not think of it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pykbroker_conformance.frame.cases import api_name
from pykbroker_conformance.frame.histories import Mismatch
from wire.errors import ErrorCode
from wire.schema import WireStruct

ANY: Any = object()
"""The expected value of a field that Kafka does not fill deterministically, or that differs between its releases."""

IGNORED = "error_message", "throttle_time_ms"
"""The wording of a message is not specified, and a quota may apply to any request."""


def assert_fields(response: Any, version: int, /, **expected: Any) -> None:
    """Compare each field that the response has in this version, or raise Mismatch.

    A structure is expected as a dictionary, and an array as a list in the same order. A field that `expected` does not name
    must have the default of its schema, where null and empty count as the same.
    """
    _compare_struct(api_name(response._group), "", response, version, expected)


def _compare_struct(api: str, path: str, struct: Any, version: int, expected: Mapping[str, Any]) -> None:
    declared = {field.name: field for field in struct._group.fields}
    if unknown := expected.keys() - declared.keys():
        raise TypeError(f"{struct._group.name} has no field {', '.join(unknown)}")
    defaults = struct._group()
    for name, field in declared.items():
        if version not in field.versions or name.endswith(IGNORED):
            continue
        actual = getattr(struct, name)
        default = getattr(defaults, name)
        if name in expected:
            _compare(api, path + name, actual, version, expected[name])
        elif actual or default:
            _compare(api, path + name, actual, version, {} if isinstance(default, WireStruct) else default)


def _compare(api: str, path: str, actual: Any, version: int, expected: Any) -> None:
    if expected is ANY:
        return
    if isinstance(actual, WireStruct) and isinstance(expected, Mapping):
        _compare_struct(api, f"{path}.", actual, version, expected)
    elif isinstance(actual, list | tuple) and isinstance(expected, list | tuple):
        if len(actual) != len(expected):
            raise Mismatch(api, f"{path} has {len(actual)} entries instead of {len(expected)}")
        for index, (item, expected_item) in enumerate(zip(actual, expected, strict=True)):
            _compare(api, f"{path}[{index}]", item, version, expected_item)
    elif actual != expected:
        if path.endswith("error_code"):
            raise Mismatch(
                api, f"the error is {ErrorCode(actual).name} instead of {ErrorCode(expected).name}"
            )
        raise Mismatch(api, f"{path} is {actual!r} instead of {expected!r}")
