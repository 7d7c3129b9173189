r"""Extract bytes from pasted hex.

Supported are plain hex (with whitespace, 0x, \x, commas, colons or quotes), xxd, hexdump with or without -C, od -A x -t
x1, tcpdump -x and -X, and Wireshark's hex dump. Binary input is returned unchanged.

In a dump, the next line's offset gives the number of bytes in a line, so the ASCII column is not mistaken for hex. Only
the last line is delimited by its spacing. From tcpdump, the TCP payloads are concatenated, so packets must be complete
and in order.
"""

from __future__ import annotations

import contextlib
import re
from itertools import pairwise

from wire.errors import WireError
from wire.text_encoding import decode_text, has_bom

TEXT_BYTES = frozenset(range(32, 127)) | {9, 10, 13}

_TCPDUMP = re.compile(r"\s*0x([0-9a-f]{4,8}):\s\s?(.*)", re.IGNORECASE)
_COLON = re.compile(r"\s*(?:0x)?([0-9a-f]{4,16}):\s+(.*)", re.IGNORECASE)
_GAP = re.compile(r"\s*(?:0x)?([0-9a-f]{4,16})(?:\s\s+(.*))?", re.IGNORECASE)
_OD = re.compile(r"\s*([0-9a-f]{6,8})((?:\s+[0-9a-f]{2})*)\s*", re.IGNORECASE)
_WORDS = re.compile(r"([0-9a-f]{7,8})((?:\s+[0-9a-f]{4})*)\s*", re.IGNORECASE)
_GROUP = re.compile(r"\s*([0-9a-f]{2}(?:[0-9a-f]{2})?)(?![0-9a-f])", re.IGNORECASE)

Line = tuple[int, str]  # The offset and the rest of the line.


def read_input(data: bytes) -> bytes:
    """Decode `data` if it is hex text, and return it unchanged if it is binary."""
    if is_text(data):
        return read_hex(data.decode())
    if has_bom(data):
        with contextlib.suppress(ValueError):
            text = decode_text(data)
            if is_text(text.encode()):
                return read_hex(text)
    return data


def is_text(data: bytes) -> bool:
    """Return whether `data` is ASCII text. Every Kafka message contains a zero byte, so none qualifies."""
    return TEXT_BYTES.issuperset(data)


def read_hex(text: str) -> bytes:
    """Decode plain hex or a dump. Raises WireError with the position of invalid input."""
    lines = [line for line in text.splitlines() if line.strip()]
    packets = [_split(_TCPDUMP, line) for line in lines]
    if any(packets):
        return b"".join(
            tcp_payload(_decode_dump(part)) for part in _split_packets([line for line in packets if line])
        )
    if any(line.strip() == "*" for line in lines):
        raise WireError("the dump omits repeated lines (`*`); create it again with hexdump -v")
    for form in (_COLON, _GAP, _OD):
        dump = _split_dump(form, lines)
        if dump:
            return _decode_dump(dump)
    words = _split_dump(_WORDS, lines)
    if words and len(words) > 1:
        swapped = b"".join(bytes.fromhex(word)[::-1] for _, rest in words for word in rest.split())
        return swapped[: words[-1][0]]  # hexdump pads an odd last byte to a little-endian word.
    return _decode_plain(text)


def _split(form: re.Pattern[str], line: str) -> Line | None:
    matched = form.fullmatch(line)
    return (int(matched[1], 16), matched[2] or "") if matched else None


def _split_dump(form: re.Pattern[str], lines: list[str]) -> list[Line]:
    """Split the lines of a dump. Return [] unless all match `form` and their offsets ascend evenly from zero."""
    split = [_split(form, line) for line in lines]
    dump = [line for line in split if line]
    if len(dump) < len(lines) or not dump or dump[0][0] != 0 or not _GROUP.match(dump[0][1]):
        return []
    if form is not _COLON and len(dump) == 1 and form is not _GAP:
        return []
    steps = [after - before for (before, _), (after, _) in pairwise(dump)]
    steady = all(step == steps[0] for step in steps[:-1]) and all(0 < step <= 256 for step in steps)
    return dump if steady else []


def _split_packets(dump: list[Line]) -> list[list[Line]]:
    """Split tcpdump's output into packets, each of which starts at offset zero."""
    blocks: list[list[Line]] = []
    for line in dump:
        if line[0] == 0 or not blocks:
            blocks.append([])
        blocks[-1].append(line)
    return blocks


def _decode_dump(dump: list[Line]) -> bytes:
    out = bytearray()
    for (offset, rest), (after, _) in pairwise(dump):
        out += _decode_line(rest, after - offset, offset)
    offset, rest = dump[-1]
    return bytes(out + _decode_line(rest, None, offset))


def _decode_line(rest: str, count: int | None, offset: int) -> bytes:
    """Decode `count` bytes of a line. If `count` is None, stop at a wide gap or at non-hex text."""
    out = bytearray()
    pos = 0
    while count is None or len(out) < count:
        matched = _GROUP.match(rest, pos)
        if matched is None:
            if count is None:
                break
            raise WireError(f"the dump's line at offset {offset:#x} has {len(out)} bytes; expected {count}")
        gap = matched.start(1) - pos
        if count is None and out and (gap > 2 or len(out) >= 16):
            break
        if count is None and gap == 2 and len(matched[1]) != 2:
            break
        out += bytes.fromhex(matched[1])
        pos = matched.end()
    return bytes(out)


def tcp_payload(packet: bytes) -> bytes:
    """Return the payload of a TCP/IP packet, and any other data unchanged."""
    start = 0
    if len(packet) >= 20 and packet[0] >> 4 == 4 and packet[9] == 6:
        start = (packet[0] & 15) * 4
        end = int.from_bytes(packet[2:4], "big")
    elif len(packet) >= 40 and packet[0] >> 4 == 6 and packet[6] == 6:
        start = 40
        end = 40 + int.from_bytes(packet[4:6], "big")
    if not start or end > len(packet) or start + 20 > end:
        return packet
    return packet[start + (packet[start + 12] >> 4) * 4 : end]


def _decode_plain(text: str) -> bytes:
    cleaned = re.sub(r"0[xX]|\\x|b(?=['\"])", lambda matched: " " * len(matched[0]), text)
    digits = []
    for number, line in enumerate(cleaned.splitlines(), 1):
        for column, letter in enumerate(line, 1):
            if letter in "0123456789abcdefABCDEF":
                digits.append(letter)
            elif letter not in " \t,:;\"'[]{}()":
                raise WireError(f"neither hex nor a dump: {letter!r} in line {number}, column {column}")
    if len(digits) % 2:
        raise WireError(f"odd number of hex digits ({len(digits)}); each byte needs two")
    return bytes.fromhex("".join(digits))
