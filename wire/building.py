"""The generator of the source of `build(obj)`. See `wire.codegen`."""

from __future__ import annotations

import struct
from functools import cache
from typing import Any

from wire import schema
from wire.resolve import UUID, List, Nullable, Number, Opaque, Sized, Struct, Tagged
from wire.runtime import MAX_JOINED_PIECES, join_in_chunks, string_length, tag_section, uvarint
from wire.sourcecode import NULL_ERROR, SHORT_ARRAY, SourceWriter, struct_of

ONE_BYTE = tuple(bytes((n,)) for n in range(128))


@cache
def short_packers(letter: str, length: str) -> tuple[Any, ...]:
    """Return `pack` functions for short arrays, indexed by count. `length` is the format of the count prefix, or ""."""
    return tuple(struct_of(f"{length}{count}{letter}").pack for count in range(SHORT_ARRAY))


def is_empty(struct: Struct) -> bool:
    """Return whether the struct takes no bytes in this version."""
    return not struct.fields and struct.tagged is None


class BuilderWriter(SourceWriter):
    def __init__(self) -> None:
        super().__init__()
        # Numbers to pack with one call: (format letter, expression).
        self.pending: list[tuple[str, str]] = []
        self.has_chunks = False
        self.list = "out"  # The list that the generated `w` appends to.
        self.names.update(
            V=ONE_BYTE,
            LV=uvarint,
            LS=string_length,
            Z=b"\0",
            pack=struct.pack,
            section=tag_section,
            MANY=MAX_JOINED_PIECES,
            join_in_chunks=join_in_chunks,
        )

    def packed(self, extra: str = "") -> str:
        """Return an expression that packs the pending numbers. `extra` adds a format and its argument: "B n", or "x"."""
        letters, _, argument = extra.partition(" ")
        fmt = "".join(letter for letter, _ in self.pending) + letters
        arguments = [expression for _, expression in self.pending] + ([argument] if argument else [])
        return f"{self.constant(struct_of(fmt).pack, 'P')}({', '.join(arguments)})"

    def flush(self) -> None:
        if self.pending:
            self.emit(f"w({self.packed()})")
            self.pending.clear()

    def flush_varint(self, long_encoder: str) -> None:
        """Emit the pending numbers, followed by the varint `n`."""
        if not self.pending:
            self.emit(f"w(V[n] if n < 128 else {long_encoder}(n))")
            return
        self.emit(f"if n < 128: w({self.packed('B n')})")
        self.emit(f"else: w({self.packed()}); w({long_encoder}(n))")
        self.pending.clear()

    def struct(self, tree: Struct, var: str) -> None:
        """Emit all fields. Trailing numbers may stay pending."""
        for name, shape in tree.fields:
            self.value(shape, f"{var}.{name}")
        if tree.tagged is not None:
            self.tags(tree.tagged, var)

    def value(self, shape: Any, source: str) -> None:
        if isinstance(shape, Number):
            if shape == UUID:
                self.emit(f"if len({source}) != 16: fail('a UUID must be 16 bytes')")
            self.pending.append((shape.letter, source))
        elif isinstance(shape, Struct):
            var = self.name("o")
            self.emit(f"{var} = {source}")
            if is_empty(shape):
                self.emit(f"if {var} is None: fail({NULL_ERROR!r})")
            self.struct(shape, var)
        elif isinstance(shape, Nullable):
            self.nullable_struct(shape, source)
        elif isinstance(shape, List):
            self.array(shape, source)
        elif shape.type is schema.Records:
            self.records(shape, source)
        else:
            self.sized(shape, source)

    def length(self, shape: Sized | List, long_encoder: str) -> None:
        """Emit the pending numbers and the length prefix, whose encoded value is in `n`."""
        if shape.compact:
            self.flush_varint(long_encoder)
        else:
            self.pending.append((shape.length.letter, "n"))
            self.flush()

    def sized(self, shape: Sized, source: str) -> None:
        var = self.name("s")
        encoded = f"{source}.encode()" if shape.is_text else f"memoryview({source})"
        plus = " + 1" if shape.compact else ""
        if shape.nullable:
            self.emit(f"{var} = {source}")
            encoded = encoded.replace(source, var)
            self.emit(f"if {var} is None: {var} = b''; n = {0 if shape.compact else -1}")
            self.emit(f"else: {var} = {encoded}; n = len({var}){plus}")
        else:
            self.emit(f"{var} = {encoded}; n = len({var}){plus}")
        self.length(shape, "LS" if shape.is_text else "LV")
        self.emit(f"w({var})")

    def records(self, shape: Sized, source: str) -> None:
        var = self.name("r")
        self.emit(f"{var} = {source}")
        null = f"{0 if shape.compact else -1}" if shape.nullable else f"fail({NULL_ERROR!r})"
        self.emit(f"n = {null} if {var} is None else len({var}){' + 1' if shape.compact else ''}")
        self.length(shape, "LV")
        self.chunk(f"if {var}: ", var)

    def chunk(self, condition: str, source: str) -> None:
        """Emit a value that is a buffer of its own in the result."""
        self.has_chunks = True
        self.emit(f"{condition}chunks.append(b''.join(out)); out.clear(); chunks.append({source})")

    def nullable_struct(self, shape: Nullable, source: str) -> None:
        var = self.name("o")
        marker = "B" if shape.tagged else "b"
        self.emit(f"{var} = {source}")
        self.emit(f"if {var} is None: w({self.packed(f'{marker} {0 if shape.tagged else -1}')})")
        self.emit("else:")
        self.depth += 1
        self.pending.append((marker, "1"))
        self.struct(shape.struct, var)
        self.flush()
        self.depth -= 1

    def array(self, shape: List, source: str) -> None:
        var = self.name("l")
        self.emit(f"{var} = {source}")
        plus = " + 1" if shape.compact else ""
        if shape.nullable:
            self.emit(f"if {var} is None: {var} = (); n = {0 if shape.compact else -1}")
            self.emit(f"else: n = len({var}){plus}")
        else:
            self.emit(f"n = len({var}){plus}")
        if isinstance(shape.element, Number) and shape.element != UUID:
            self.numbers(shape, shape.element.letter, var)
            return
        self.length(shape, "LV")
        if isinstance(shape.element, Opaque):
            self.chunk("", f"b''.join({var})")
            return
        item = self.name("e")
        self.emit(f"for {item} in {var}:")
        self.depth += 1
        if isinstance(shape.element, Struct):
            self.struct(shape.element, item)
            if is_empty(shape.element):
                self.emit("pass")
        else:
            self.value(shape.element, item)
        self.flush()
        self.depth -= 1

    def numbers(self, shape: List, letter: str, var: str) -> None:
        """Emit an array of numbers whose count is in `n`. If nothing is pending, one call packs the count too."""
        length = ""
        head = ""
        if self.pending:
            self.length(shape, "LV")
        else:
            length = "B" if shape.compact else shape.length.letter
            head = "n, "
        short = self.constant(short_packers(letter, length), "A")
        self.emit(f"if len({var}) < {SHORT_ARRAY}: w({short}[len({var})]({head}*{var}))")
        self.emit("else:")
        self.depth += 1
        if head:
            self.length(shape, "LV")
        self.emit(f"w(pack(f'>{{len({var})}}{letter}', *{var}))")
        self.depth -= 1

    def tags(self, section: list[Tagged], var: str) -> None:
        """Emit a struct's tagged fields. Usually there are none, and a zero byte is packed with the pending numbers."""
        unknown = f"{var}.{schema.UNKNOWN_TAGS}"
        differs = [(field, self.differs(field, f"{var}.{field.name}")) for field in section]
        self.emit(f"if {' or '.join([unknown, *(text for _, text in differs)])}:")
        self.depth += 1
        if self.pending:
            self.emit(f"w({self.packed()})")
        run, self.pending = self.pending, []
        known = self.name("k")
        self.emit(f"{known} = {{}}")
        for field, text in differs:
            self.emit(f"if {text}:")
            self.depth += 1
            outer, self.list = self.list, self.name("out")
            self.emit(f"{known}[{field.tag}] = {self.list} = []; w = {self.list}.append")
            self.value(field.shape, f"{var}.{field.name}")
            self.flush()
            self.list = outer
            self.depth -= 1
        self.emit(f"w = {self.list}.append; {self.list} += section({known}, {unknown})")
        self.depth -= 1
        self.pending = run
        self.emit(f"else: w({self.packed('x') if run else 'Z'})")
        self.pending = []

    def differs(self, field: Tagged, source: str) -> str:
        """Return an expression that is true if the value is not the default."""
        if field.default is None:
            return f"{source} is not None"
        if field.default == ():
            return f"({source} or {source} is None)"
        if field.default is False:
            return source
        literal = self.literal(field.default)
        if isinstance(field.shape, Struct):
            return f"({source} is not {literal} and {source} != {literal})"
        return f"{source} != {literal}"
