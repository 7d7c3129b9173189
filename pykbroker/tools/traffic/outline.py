"""A streaming parser for Produce and fetch messages that are too large to copy.

An *outline* is the message without its records. The parser is a generator that walks the message's `construct` schema
and yields how many bytes it needs next, so it works with chunks of any size. It counts records from the batch headers.

Such a response cannot be buffered, and rewriting its addresses would change the length that was already forwarded. So
the parser changes the tag of `node_endpoints`, its only field with addresses, to one that no client knows. Clients then
find a new leader with a Metadata request, as they did before that field existed.
"""

from __future__ import annotations

from collections.abc import Generator
from typing import Any

from construct import FormatField

from pykbroker.tools.traffic.frames import MemoryBudget, MessageChunk, MessageCopy
from wire.api_keys import FETCH, PRODUCE, SHARE_FETCH
from wire.catalog import apis
from wire.errors import WireError
from wire.framing import LENGTH_BYTES
from wire.headers import request_header_version, response_header_version
from wire.messages.headers import RequestHeader, ResponseHeader
from wire.primitives import Array, GroupStruct, NullableStruct, Records, Sized, TagSection, Uuid
from wire.records.batch import HEADER_SIZE, MAGIC_V2, read_header
from wire.runtime import uvarint

MAX_OUTLINE_BYTES = 256 * 1024
TOO_LARGE = f"the message exceeds {MAX_OUTLINE_BYTES} bytes without its records"
UNKNOWN_TAG = 127
REQUEST, RESPONSE = 0, 1
MESSAGES_WITH_RECORDS = {(PRODUCE, REQUEST), (FETCH, RESPONSE), (SHARE_FETCH, RESPONSE)}

Parser = Generator[int, bytes, None]
"""A parser. It yields n to receive the next n bytes, or -n to skip them."""


def has_outline(key: int, version: int, direction: int) -> bool:
    return (key, direction) in MESSAGES_WITH_RECORDS and version in apis()[key][direction].versions


class Outline(MessageCopy):
    """A copy of a message without its records, which it only counts. It is complete once the parser has reached the end."""

    def __init__(self, key: int, version: int, direction: int, size: int, budget: MemoryBudget) -> None:
        super().__init__(size, budget)
        self._part = b""
        self._kept_bytes = 0
        self._replacement_tag: int | None = None
        self._parser = self._message(key, version, direction)
        self._need: int | None = next(self._parser)
        self.is_over_budget = not budget.try_acquire(MAX_OUTLINE_BYTES)
        if not self.is_over_budget:
            self._acquired = MAX_OUTLINE_BYTES

    @property
    def is_complete(self) -> bool:
        return self._need == 0 and not self.is_over_budget

    def add(self, chunk: MessageChunk) -> bytes:
        data, at = chunk.data, LENGTH_BYTES if chunk.is_first else 0
        while self._need and at < len(data):
            if self._need < 0:
                step = min(-self._need, len(data) - at)
                self._need += step
                at += step
                if not self._need:
                    self._advance(b"")
                continue
            step = min(self._need - len(self._part), len(data) - at)
            self._part += data[at : at + step]
            at += step
            if len(self._part) == self._need:
                part, self._part = self._part, b""
                self._advance(part)
                if self._replacement_tag is not None:
                    data = b"".join((data[: at - 1], bytes((self._replacement_tag,)), data[at:]))
                    self._replacement_tag = None
        return data

    def _advance(self, part: bytes) -> None:
        try:
            self._need = self._parser.send(part)
        except StopIteration:
            self._need = 0
        except WireError:
            self._need = None

    def _message(self, key: int, version: int, direction: int) -> Parser:
        if direction == REQUEST:
            yield from self._struct(RequestHeader.struct(request_header_version(key, version)))
        else:
            yield from self._struct(ResponseHeader.struct(response_header_version(key, version)))
        yield from self._struct(apis()[key][direction].struct(version), is_top=True)

    def _struct(self, tree: GroupStruct, is_top: bool = False) -> Parser:
        for sub in tree.subcons:
            if isinstance(sub.subcon, TagSection):
                yield from self._tags(sub.subcon, is_top)
            else:
                yield from self._value(sub.subcon)

    def _value(self, con: Any) -> Parser:
        if isinstance(con, FormatField):
            yield from self._keep(con.length)
        elif isinstance(con, Uuid):
            yield from self._keep(16)
        elif isinstance(con, Records):
            length = yield from self._length(con, is_kept=False)
            new_length = min(length, 0)  # Null records stay null, and others become empty.
            self._append(
                uvarint(new_length + 1) if con.compact else new_length.to_bytes(4, "big", signed=True)
            )
            yield from self._batches(max(length, 0))
        elif isinstance(con, Array):
            count = yield from self._length(con)
            for _ in range(count):
                yield from self._value(con.subcon)
        elif isinstance(con, Sized):
            length = yield from self._length(con)
            yield from self._keep(max(length, 0))
        elif isinstance(con, NullableStruct):
            mark = yield from self._keep(1)
            if mark[0] < 0x80:
                yield from self._struct(con.subcon)
        else:
            yield from self._struct(con)

    def _tags(self, section: TagSection, is_top: bool) -> Parser:
        count = yield from self._varint()
        for _ in range(count):
            tag = yield from self._varint()
            known = section.by_tag.get(tag)
            if is_top and count == 1 and known is not None and known.name == "node_endpoints":
                self._replacement_tag = UNKNOWN_TAG
            size = yield from self._varint()
            yield from self._keep(size)

    def _batches(self, remaining: int) -> Parser:
        self.record_bytes += remaining
        while remaining >= HEADER_SIZE:
            header = read_header((yield HEADER_SIZE))
            remaining -= HEADER_SIZE
            rest = header.size - HEADER_SIZE
            if header.magic != MAGIC_V2 or not 0 <= rest <= remaining:
                break  # This is a legacy message or a truncated last batch.
            self.records += header.count
            remaining -= rest
            if rest:
                yield -rest
        if remaining:
            yield -remaining

    def _length(self, con: Sized, is_kept: bool = True) -> Generator[int, bytes, int]:
        """Parse a length prefix, which is -1 for null."""
        if con.compact:
            return (yield from self._varint(is_kept)) - 1
        data = yield con.classic_length.length
        if is_kept:
            self._append(data)
        return int.from_bytes(data, "big", signed=True)

    def _varint(self, is_kept: bool = True) -> Generator[int, bytes, int]:
        value = shift = 0
        while True:
            data = yield 1
            if is_kept:
                self._append(data)
            value |= (data[0] & 0x7F) << shift
            shift += 7
            if data[0] < 0x80:
                return value
            if shift > 28:
                raise WireError("a varint is longer than five bytes")

    def _keep(self, count: int) -> Generator[int, bytes, bytes]:
        if not count:
            return b""
        if count > MAX_OUTLINE_BYTES:
            raise WireError(TOO_LARGE)
        data = yield count
        self._append(data)
        return data

    def _append(self, data: bytes) -> None:
        """Append bytes to the outline, or raise WireError if it would exceed its limit."""
        self._kept_bytes += len(data)
        if self._kept_bytes > MAX_OUTLINE_BYTES:
            raise WireError(TOO_LARGE)
        if not self.is_over_budget:
            self._chunks.append(data)
