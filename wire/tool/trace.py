"""Find the byte range of each field of a message.

The tracer traverses `Message.struct` and reads each scalar with the reference parser's construct type, so no message is
described twice. It handles only structs, arrays and tagged fields itself, to record each position as it goes. Counts
are checked against the remaining input before any node is created.
"""

from __future__ import annotations

import io
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from construct import ConstructError, FormatField

from wire.errors import WireError
from wire.primitives import (
    TAGS,
    Array,
    GroupStruct,
    NullableStruct,
    Records,
    Sized,
    String,
    TagSection,
    Uuid,
    UVarint,
    remaining,
)
from wire.reference import FAILURES
from wire.runtime import check_tag
from wire.schema import Message

NUMBERS = {
    "?": "bool",
    "b": "int8",
    "h": "int16",
    "H": "uint16",
    "l": "int32",
    "L": "uint32",
    "q": "int64",
    "d": "float64",
}

ExpandRecords = Callable[["TraceNode"], None]


@dataclass(slots=True)
class TraceNode:
    """A node of the decoded tree, covering `data[start:end]`.

    Attributes:
        type: The displayed type, such as "compact string".
        shape: "value", "struct", "list", "tags", "tag", "batches" or "messages".
        head: The end of the node's own bytes, such as a count, and the start of its children.
        value: The parsed value. For a list it is the count, and for a struct 1; None means null.
        data: The decompressed bytes that the children's positions refer to, if any.
        error: An error in this node that does not prevent reading the rest of the message.
    """

    name: str
    type: str
    shape: str
    start: int
    head: int
    end: int
    value: Any = None
    children: list[TraceNode] = field(default_factory=list)
    data: bytes | None = None
    note: str = ""
    error: WireError | None = None


class TraceError(WireError):
    """A fatal error in the field that begins at `start`. `path` includes indexes: "topics[0].partitions[2]"."""

    def __init__(self, message: str, path: str, start: int, position: int) -> None:
        super().__init__(message, path, position)
        self.start = start


def trace(
    message: Message,
    version: int,
    data: bytes,
    pos: int,
    into: TraceNode,
    expand: ExpandRecords | None = None,
) -> int:
    """Add the fields of the message at `data[pos:]` to `into`, and return the end position.

    `expand` is called for each `records` field. After a TraceError, `into` keeps the fields that were read.
    """
    tree = message.struct(version)
    tracer = _Tracer(data, pos, expand)
    into.start = into.head = into.end = tracer.start = pos
    try:
        tracer.struct(tree, into)
    except FAILURES as error:
        raise tracer.failure(error) from None
    into.end = tracer.stream.tell()
    return into.end


class _Tracer:
    def __init__(self, data: bytes, pos: int, expand: ExpandRecords | None) -> None:
        self.stream = io.BytesIO(data)
        self.stream.seek(pos)
        self.path: list[str] = []
        self.start = pos  # The start of the field being read.
        self.expand = expand

    def failure(self, error: Exception) -> TraceError:
        position = self.stream.tell()
        if isinstance(error.__cause__, UnicodeDecodeError):
            self.start = position + error.__cause__.start - len(error.__cause__.object)
        if isinstance(error, WireError):
            text = error.message
        else:
            text = "the message ends within the field" if isinstance(error, ConstructError) else str(error)
        return TraceError(text, "".join(self.path).lstrip("."), self.start, position)

    def read(self, codec: Any) -> Any:
        self.start = self.stream.tell()
        return codec._parsereport(self.stream, None, "")

    def struct(self, tree: GroupStruct, into: TraceNode) -> None:
        for sub in tree.subcons:
            if isinstance(sub.subcon, TagSection):
                self.tags(sub.subcon, into)
            else:
                into.children.append(self.named(f".{sub.name}", sub.name, sub.subcon, into))

    def named(self, step: str, name: str, codec: Any, parent: TraceNode) -> TraceNode:
        """Read a named node. After an error, `path` still includes it."""
        self.path.append(step)
        node = self.read_node(name, codec, parent)
        self.path.pop()
        return node

    def read_node(self, name: str, codec: Any, parent: TraceNode) -> TraceNode:
        start = self.stream.tell()
        node = TraceNode(name, type_name(codec), "value", start, start, start)
        if isinstance(codec, GroupStruct | NullableStruct):
            self.group(codec, node, parent)
        elif isinstance(codec, Array):
            self.array(codec, node, parent)
        else:
            node.value = self.read(codec)
            node.end = node.head = self.stream.tell()
            if isinstance(codec, Records) and node.value is not None:
                node.head -= len(node.value)
                if self.expand:
                    self.expand(node)
        node.end = self.stream.tell()
        return node

    def group(self, codec: GroupStruct | NullableStruct, node: TraceNode, parent: TraceNode) -> None:
        node.shape = "struct"
        node.value = 1
        if isinstance(codec, NullableStruct):
            if self.read(codec.marker) < codec.tagged:
                node.value = None
            node.head = self.stream.tell()
            codec = codec.subcon
        if node.value is not None:
            self.read_children(parent, node, lambda: self.struct(codec, node))

    def array(self, codec: Array, node: TraceNode, parent: TraceNode) -> None:
        self.start = node.start
        count = node.value = codec._read_length(self.stream, None, "")
        node.head = self.stream.tell()
        if count is not None and count * codec.min_element_size > remaining(self.stream):
            raise WireError(f"{count} elements cannot fit into {remaining(self.stream)} bytes")
        if isinstance(codec.subcon, FormatField):
            node.value = count if count is None else self.numbers(codec.subcon, count)
            node.head = self.stream.tell()
            return
        node.shape = "list"
        self.read_children(parent, node, lambda: self.elements(codec.subcon, count or 0, node))

    def numbers(self, codec: Any, count: int) -> list[Any]:
        """Read an array of numbers as a single value."""
        values = []
        for index in range(count):
            self.path.append(f"[{index}]")
            values.append(self.read(codec))
            self.path.pop()
        return values

    def elements(self, codec: Any, count: int, node: TraceNode) -> None:
        for index in range(count):
            step = f"[{index}]"
            node.children.append(self.named(step, step, codec, node))

    def read_children(self, parent: TraceNode, node: TraceNode, action: Callable[[], None]) -> None:
        """Read a node's children. If that fails, keep the partial node in `parent`."""
        try:
            action()
        except FAILURES:
            node.end = self.stream.tell()
            parent.children.append(node)
            raise

    def tags(self, section: TagSection, into: TraceNode) -> None:
        start = self.stream.tell()
        node = TraceNode(TAGS, "uvarint", "tags", start, start, start)
        self.path.append(f".({TAGS})")
        node.value = count = self.read(UVarint)
        node.head = self.stream.tell()
        if count * 2 > remaining(self.stream):
            raise WireError(f"{count} tagged fields cannot fit into {remaining(self.stream)} bytes")
        self.path.pop()
        self.read_children(into, node, lambda: self.tagged_fields(section, count, node))
        node.end = self.stream.tell()
        into.children.append(node)

    def tagged_fields(self, section: TagSection, count: int, node: TraceNode) -> None:
        last = -1
        for _ in range(count):
            start = self.stream.tell()
            self.path.append(f".({TAGS})")
            tag = self.read(UVarint)
            size = self.read(UVarint)
            self.start = start
            check_tag(tag, last, size, remaining(self.stream))
            self.path.pop()
            last = tag
            known = section.by_tag.get(tag)
            content = self.stream.tell()
            label = TraceNode(str(tag), "tag, size", "tag", start, content, content + size, (tag, size))
            node.children.append(label)
            if known is None:
                label.children.append(TraceNode(str(tag), "bytes", "value", content, content, content + size))
                label.children[0].value = self.stream.read(size)
                label.children[0].head = content + size
                continue
            step = f".{known.name}"
            label.children.append(self.named(step, known.name, known.subcon, label))
            used = self.stream.tell() - content
            if used != size:
                self.path.append(step)
                self.start = content
                raise WireError(f"tag {tag} has {used} bytes but declares {size}")


def type_name(codec: Any) -> str:
    if isinstance(codec, FormatField):
        return NUMBERS[codec.fmtstr[1:]]
    if isinstance(codec, Uuid):
        return "uuid"
    if isinstance(codec, GroupStruct):
        return str(codec.group.name)
    if isinstance(codec, NullableStruct):
        return f"nullable {codec.subcon.group.name}"
    if isinstance(codec, Array):
        return f"{compact_prefix(codec)}[]{type_name(codec.subcon).removeprefix('compact ')}"
    if isinstance(codec, String):
        kind = "string"
    elif isinstance(codec, Records):
        kind = "records"
    else:
        kind = "bytes"
    return f"{compact_prefix(codec)}{kind}"


def compact_prefix(codec: Sized) -> str:
    return "compact " if codec.compact else ""
