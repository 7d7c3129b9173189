"""The common base of the parser and builder generators."""

from __future__ import annotations

import struct
from typing import Any

from wire.errors import WireError
from wire.runtime import fail

NULL_ERROR = "null in a non-nullable field"
SHORT_ARRAY = 10  # Shorter arrays of numbers, such as replica lists, use a precompiled format.

_structs: dict[str, struct.Struct] = {}


def struct_of(fmt: str) -> struct.Struct:
    """Return the cached big-endian `struct.Struct` for a format."""
    compiled = _structs.get(fmt)
    if compiled is None:
        compiled = _structs[fmt] = struct.Struct(">" + fmt)
    return compiled


class SourceWriter:
    """Collects the lines of a generated function and its globals."""

    def __init__(self) -> None:
        self.lines: list[str] = []
        self.depth = 2  # Inside `def` and `try`.
        self.names: dict[str, Any] = {"W": WireError, "fail": fail}
        self._count = 0
        self._constants: dict[int, str] = {}

    def emit(self, line: str) -> None:
        self.lines.append("    " * self.depth + line)

    def name(self, prefix: str) -> str:
        """Return a new local variable name."""
        self._count += 1
        return f"{prefix}{self._count}"

    def constant(self, value: Any, prefix: str) -> str:
        """Bind a value to a global, and return its name."""
        key = id(value)
        if key not in self._constants:
            self._constants[key] = self.name(prefix)
            self.names[self._constants[key]] = value
        return self._constants[key]

    def literal(self, value: Any) -> str:
        """Return an expression for a field's default."""
        if value is None or value == () or isinstance(value, bool | int | str):
            return repr(value)
        return self.constant(value, "D")

    def compile(self, head: str, tail: list[str], label: str) -> Any:
        source = "\n".join((head, "    try:", *self.lines, *tail))
        exec(compile(source, f"<wire {label}>", "exec"), self.names)
        return self.names["generated"]
