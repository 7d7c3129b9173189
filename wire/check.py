"""A debugging mode: with PYKBROKER_WIRE_CHECK=1, every result of generated code is compared with `wire.reference`.

This is several hundred times slower. `wire.codegen` reads the variable once per message version, so the mode costs
nothing when it is off. On a mismatch, the broker logs one line and closes the connection.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from wire.errors import WireError
from wire.reference import reference_build, reference_parse
from wire.schema import WireStruct, _same

if TYPE_CHECKING:
    from wire.schema import Buffer, Builder, Message, Parser


MAX_SHOWN_BYTES = 200


class CodecMismatchError(AssertionError):
    """Generated code and the reference differ, which is a bug here. `where` names the message, version and field."""

    def __init__(self, where: str, generated: Any, expected: Any, given: Any) -> None:
        super().__init__(
            f"{where}: generated code returned {_summarize(generated)}, construct returned {_summarize(expected)};"
            f" input: {_summarize(given)}"
        )
        self.where = where


def checked_parser(message: Message, version: int, parse: Parser) -> Parser:

    def checked(buf: Buffer, pos: int = 0, end: int | None = None) -> tuple[Any, int]:
        end = len(buf) if end is None else end
        expected = _outcome(lambda: reference_parse(message, version, memoryview(buf)[:end], pos))
        result = _outcome(lambda: parse(buf, pos, end))
        _compare(message, version, bytes(memoryview(buf)[pos:end]), result, expected)
        if isinstance(result, WireError):
            raise result
        return result  # type: ignore[no-any-return]

    return checked


def checked_builder(message: Message, version: int, build: Builder) -> Builder:

    def checked(obj: Any) -> list[Any]:
        expected = _outcome(lambda: b"".join(reference_build(message, version, obj)))
        buffers = _outcome(lambda: build(obj))
        joined = buffers if isinstance(buffers, WireError) else b"".join(buffers)
        _compare(message, version, obj, joined, expected)
        if isinstance(buffers, WireError):
            raise buffers
        return buffers  # type: ignore[no-any-return]

    return checked


def _outcome(action: Any) -> Any:
    try:
        return action()
    except WireError as error:
        return error


def _compare(message: Message, version: int, given: Any, result: Any, expected: Any) -> None:
    if isinstance(result, WireError) and isinstance(expected, WireError):
        return
    if result != expected:
        path = f"{message.name} v{version}"
        if isinstance(result, tuple) and isinstance(expected, tuple):
            if result[1] == expected[1]:
                raise CodecMismatchError(*first_difference(path, result[0], expected[0]), given)
            result, expected = (f"end position {outcome[1]}" for outcome in (result, expected))
        raise CodecMismatchError(path, result, expected, given)


def first_difference(path: str, one: Any, other: Any) -> tuple[str, Any, Any]:
    """Return the path and both values of the first field that differs."""
    if isinstance(one, WireStruct) and isinstance(other, WireStruct) and one._group is other._group:
        for name in one._group.slots:
            left = getattr(one, name)
            right = getattr(other, name)
            if not _same(left, right):
                return first_difference(f"{path}.{name}", left, right)
    if isinstance(one, list) and isinstance(other, list) and len(one) == len(other):
        for index, (left, right) in enumerate(zip(one, other, strict=True)):
            if left != right:
                return first_difference(f"{path}[{index}]", left, right)
    return path, one, other


def _summarize(value: Any) -> str:
    """Format a value on one line, short enough for the log."""
    if isinstance(value, bytes | bytearray | memoryview):
        more = "..." if len(value) > MAX_SHOWN_BYTES else ""
        return f"{len(value)} bytes {bytes(value[:MAX_SHOWN_BYTES]).hex()}{more}"
    text = repr(value).replace("\n", " ")
    return text if len(text) <= 2 * MAX_SHOWN_BYTES else f"{text[: 2 * MAX_SHOWN_BYTES]}..."
