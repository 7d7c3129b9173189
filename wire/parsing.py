"""The generator of the source of `parse(buf, pos, end)`. See `wire.codegen`."""

from __future__ import annotations

import struct
from functools import cache, lru_cache
from typing import Any

from wire import schema
from wire.resolve import UUID, List, Nullable, Number, Opaque, Sized, Struct, Tagged, min_size
from wire.runtime import MAX_STRING_BYTES, long_string, long_varint, next_tag, unknown_fields, varint
from wire.sourcecode import NULL_ERROR, SHORT_ARRAY, SourceWriter, struct_of


@cache
def short_unpackers(letter: str) -> tuple[Any, ...]:
    """Return `unpack_from` functions for short arrays, indexed by count."""
    return tuple(struct_of(f"{count}{letter}").unpack_from for count in range(SHORT_ARRAY))


@lru_cache(maxsize=32)
def splitter(size: int, count: int) -> Any:
    """Return an `unpack_from` function for `count` pieces of `size` bytes."""
    return struct.Struct(f"{size}s" * count).unpack_from


def lenient_text(data: bytes | bytearray | memoryview) -> str:
    """Decode a string as Java does, with U+FFFD for invalid bytes. The result is truncated to what can be encoded."""
    return str(data, "utf-8", "replace").encode()[:MAX_STRING_BYTES].decode("utf-8", "ignore")


class ParserWriter(SourceWriter):
    def __init__(self, is_bytes_input: bool, replaces_text: bool = False) -> None:
        super().__init__()
        self.replaces_text = replaces_text  # Whether invalid UTF-8 is replaced instead of rejected.
        self.is_bytes_input = is_bytes_input  # Whether `buf` is known to be `bytes`.
        self.pending: list[tuple[str, str]] = []  # Numbers to unpack with one call: (format letter, target).
        self.names.update(LV=long_varint, LS=long_string, unknown=unknown_fields, tag=next_tag, varint=varint)
        self.names.update(
            new=object.__new__, unpack_from=struct.unpack_from, splitter=splitter, lenient=lenient_text
        )

    def text(self, piece: str) -> str:
        if self.replaces_text:
            return f"lenient({piece})"
        return f"{piece}.decode()" if self.is_bytes_input else f"str({piece}, 'utf-8')"

    def data(self, piece: str) -> str:
        return piece if self.is_bytes_input else f"bytes({piece})"

    def read(self) -> int:
        """Emit the read of the pending numbers, and return their size. The caller advances `pos`."""
        fmt = "".join(letter for letter, _ in self.pending)
        targets = ", ".join(target for _, target in self.pending)
        self.pending.clear()
        if fmt == "B":
            self.emit(f"{targets} = buf[pos]")
            return 1
        compiled = struct_of(fmt)
        self.emit(f"{targets}, = {self.constant(compiled.unpack_from, 'U')}(buf, pos)")
        return compiled.size

    def flush(self) -> None:
        """Emit the read of the pending numbers, and advance `pos`."""
        if self.pending:
            self.emit(f"pos += {self.read()}")

    def new_object(self, tree: Struct, target: str = "") -> str:
        """Emit the creation of an object, with defaults for absent and tagged fields. Return its variable."""
        var = self.name("o")
        cls = self.constant(tree.group.cls, "C")
        self.emit(f"{var} = {target}new({cls})")
        attributes: dict[str, list[str]] = {}
        for field in (*tree.absent, *(tree.tagged or ())):
            attributes.setdefault(self.literal(field.default), []).append(f"{var}.{field.name}")
        attributes.setdefault("None", []).append(f"{var}.{schema.UNKNOWN_TAGS}")
        for value, targets in attributes.items():
            self.emit(f"{' = '.join(targets)} = {value}")
        return var

    def struct(self, tree: Struct, var: str) -> None:
        """Emit the reads of all fields. Trailing numbers may stay pending."""
        for name, shape in tree.fields:
            self.value(shape, f"{var}.{name}")
        if tree.tagged is not None:
            self.tags(tree.tagged, var)

    def value(self, shape: Any, target: str) -> None:
        if isinstance(shape, Number):
            self.pending.append((shape.letter, target))
        elif isinstance(shape, Struct):
            self.struct(shape, self.new_object(shape, f"{target} = "))
        elif isinstance(shape, Nullable):
            self.nullable_struct(shape, target)
        elif isinstance(shape, List):
            self.array(shape, target)
        else:
            self.sized(shape, target)

    def read_length(self, shape: Sized | List) -> int:
        """Like `read`, but also read the raw length prefix into `n`. A compact prefix is the length + 1."""
        self.pending.append(("B" if shape.compact else shape.length.letter, "n"))
        return self.read()

    def sized(self, shape: Sized, target: str) -> None:
        """Emit the read of a string or bytes, with a fast path for short non-null values."""
        size = self.read_length(shape)
        if shape.is_text:
            result = self.text("buf[start:pos]")
            long_decoder = "LS"
        else:
            result = self.data("buf[start:pos]")
            long_decoder = "LV"
            if shape.type is schema.Records:
                result = "memoryview(buf)[start:pos]"
        if shape.compact:
            self.emit(f"if 0 < n < 128: start = pos + {size}; pos += n + {size - 1}; {target} = {result}")
            null = "None" if shape.nullable else f"fail({NULL_ERROR!r})"
            if not shape.is_text:  # Most batches have a length of two bytes.
                self.emit(
                    f"elif n and 0 < (high := buf[pos + {size}]) < 128: start = pos + {size + 1};"
                    f" pos = start + n - 129 + (high << 7); {target} = {result}"
                )
            self.emit(f"elif n: n, start = {long_decoder}(buf, pos + {size}, n); pos = start + (n and n - 1)")
            # A zero may be encoded in several bytes.
            self.lines[-1] += f"; {target} = {result} if n else {null}"
        else:
            self.emit(f"if n >= 0: start = pos + {size}; pos = start + n; {target} = {result}")
        self.emit(
            f"else: pos += {size}; {target} = None" if shape.nullable else f"else: raise W({NULL_ERROR!r})"
        )

    def nullable_struct(self, shape: Nullable, target: str) -> None:
        if shape.tagged:
            self.flush()
            self.emit("n, pos = varint(buf, pos)")
            self.emit("if n:")
        else:
            self.pending.append(("b", "n"))
            self.flush()
            self.emit("if n >= 0:")
        self.depth += 1
        self.struct(shape.struct, self.new_object(shape.struct, f"{target} = "))
        self.flush()
        self.depth -= 1
        self.emit(f"else: {target} = None")

    def array(self, shape: List, target: str) -> None:
        """Emit the read of an array. The count is checked before anything is allocated."""
        count = self.name("n")
        self.emit(f"pos += {self.read_length(shape)}")
        self.emit(f"{count} = n{' - 1' if shape.compact else ''}")
        # Most arrays have at most one element, which cannot waste time or memory.
        self.emit(f"if {count} >> 1:")
        if shape.compact:
            self.emit(f"    if n > 127: n, pos = LV(buf, pos, n); {count} = n - 1")
        self.emit(
            f"    if {count} * {min_size(shape.element)} > end - pos: raise W('the array count exceeds the remaining bytes')"
        )
        if not shape.nullable:
            self.emit(f"    if {count} < 0: raise W({NULL_ERROR!r})")
            self.elements(shape.element, target, count)
            return
        self.emit(f"if {count} < 0: {target} = None")
        self.emit("else:")
        self.depth += 1
        self.elements(shape.element, target, count)
        self.depth -= 1

    def elements(self, shape: Any, target: str, count: str) -> None:
        if isinstance(shape, Opaque):
            self.emit(f"{target} = splitter({shape.size}, {count})(buf, pos); pos += {count} * {shape.size}")
            return
        if shape == UUID:
            piece = self.data("buf[start:start + 16]")
            self.emit(
                f"start = pos; pos += {count} * 16; {target} = [{piece} for start in range(start, pos, 16)]"
            )
            return
        if isinstance(shape, Number):
            letter = shape.letter
            short = self.constant(short_unpackers(letter), "A")
            self.emit(f"if {count} < {SHORT_ARRAY}: {target} = list({short}[{count}](buf, pos))")
            self.emit(f"else: {target} = list(unpack_from(f'>{{{count}}}{letter}', buf, pos))")
            self.emit(f"pos += {count} * {shape.size}")
            return
        result = self.name("l")
        self.emit(f"{target} = {result} = []")
        if isinstance(shape, Struct):
            self.structs(shape, result, count)
            return
        self.emit(f"while {count}:")
        self.depth += 1
        self.emit(f"{count} -= 1")
        self.value(shape, "item")
        self.emit(f"{result}.append(item)")
        self.depth -= 1

    def structs(self, shape: Struct, result: str, count: str) -> None:
        fixed = fixed_format(shape)
        if fixed is None:
            self.struct_loop(shape, result, count)
            return
        fmt, names, tagged = fixed
        compiled = struct_of(fmt + ("x" if tagged else ""))
        self.emit(f"stop = pos + {count} * {compiled.size}")
        if tagged:  # The fast path applies only if no element has tagged fields.
            self.emit(f"if {count} > 1 and not any(buf[pos + {compiled.size - 1}:stop:{compiled.size}]):")
            self.depth += 1
        self.emit(f"for item in {self.constant(compiled.iter_unpack, 'I')}(buf[pos:stop]):")
        self.depth += 1
        var = self.new_object(shape)
        self.emit(f"{', '.join(f'{var}.{name}' for name in names)}, = item")
        self.emit(f"{result}.append({var})")
        self.depth -= 1
        self.emit("pos = stop")
        if tagged:
            self.depth -= 1
            self.emit("else:")
            self.depth += 1
            self.struct_loop(shape, result, count)
            self.depth -= 1

    def struct_loop(self, shape: Struct, result: str, count: str) -> None:
        self.emit(f"while {count}:")
        self.depth += 1
        self.emit(f"{count} -= 1")
        var = self.new_object(shape)
        self.emit(f"{result}.append({var})")
        self.struct(shape, var)
        self.flush()
        self.depth -= 1

    def tags(self, section: list[Tagged], var: str) -> None:
        self.pending.append(("B", "n"))
        self.flush()
        if not section:
            self.emit(f"if n: {var}.{schema.UNKNOWN_TAGS}, pos = unknown(buf, pos, end, n)")
            return
        tag, last, stop, count = (self.name(prefix) for prefix in ("t", "last", "stop", "n"))
        self.emit("if n:")
        self.depth += 1
        self.emit("if n > 127: n, pos = LV(buf, pos, n)")
        self.emit(f"{last} = -1; {count} = n")
        self.emit(f"while {count}:")
        self.depth += 1
        self.emit(f"{count} -= 1; {tag}, pos, {stop} = tag(buf, pos, end, {last}); {last} = {tag}")
        for i, field in enumerate(section):
            self.emit(f"{'el' if i else ''}if {tag} == {field.tag}:")
            self.depth += 1
            self.value(field.shape, f"{var}.{field.name}")
            self.flush()
            self.emit(f"if pos != {stop}: raise W('a tagged field does not match its declared size')")
            self.depth -= 1
        self.emit("else:")
        kept = f"{var}.{schema.UNKNOWN_TAGS}"
        self.emit(f"    if {kept} is None: {kept} = {{}}")
        self.emit(f"    {kept}[{tag}] = bytes(buf[pos:{stop}]); pos = {stop}")
        self.depth -= 2


def fixed_format(tree: Struct) -> tuple[str, list[str], bool] | None:
    """Return (format, field names, whether tagged fields follow), or None unless all fields have a fixed size."""
    shapes = [shape for _, shape in tree.fields]
    if not shapes or not all(isinstance(shape, Number) for shape in shapes):
        return None
    return (
        "".join(shape.letter for shape in shapes),
        [name for name, _ in tree.fields],
        tree.tagged is not None,
    )
