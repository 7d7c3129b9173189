"""A reader for pcap and pcapng files, and a parser for the TCP segments in them.

A capture can end at any byte and can hold all traffic of a machine. Everything but unfragmented TCP packets is skipped.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator
from ipaddress import ip_address
from typing import BinaryIO, NamedTuple

from pykbroker.base.text.addresses import bracket_host

MAX_BLOCK_BYTES = 16 * 1024 * 1024
SECTION, INTERFACE, OLD_PACKET, SIMPLE_PACKET, PACKET = 0x0A0D0D0A, 1, 2, 3, 6
BYTE_ORDER_MAGIC = 0x1A2B3C4D
PCAP_MAGICS = {0xA1B2C3D4: 1000, 0xA1B23C4D: 1}
"""For each pcap magic number, the unit of the fractional timestamp in nanoseconds."""
TIME_RESOLUTION, END = 9, 0
SECOND_NS = 1_000_000_000
VLAN = (0x8100, 0x88A8, 0x9100)
IP = (0x0800, 0x86DD)
TCP = 6
IPV6_EXTENSIONS = (0, 43, 60)  # IPv6 extension headers: hop-by-hop, routing, destination options


class InvalidCaptureError(ValueError):
    """The file is not a packet capture, or is corrupt."""


class Packet(NamedTuple):
    """A captured packet. `number` counts from 1, as in Wireshark."""

    number: int
    ns: int
    link_type: int
    data: bytes


class Segment(NamedTuple):
    """A TCP segment. Addresses are HOST:PORT, and `missing` is the number of trailing bytes that were not captured."""

    packet: Packet
    source: str
    destination: str
    sequence: int
    acknowledged: int
    flags: int
    data: bytes
    missing: int


def read_packets(file: BinaryIO) -> Iterator[Packet]:
    """Yield the packets of a capture, which may end in the middle of one. Raise `InvalidCaptureError` if it is corrupt."""
    number = 0
    try:
        for packet in open_capture(file):
            number = packet.number
            yield packet
    except EOFError:
        return
    except struct.error:
        raise InvalidCaptureError(f"the file is corrupt after packet {number}") from None


def open_capture(file: BinaryIO) -> Iterator[Packet]:
    """Detect the file format, and return an iterator that raises EOFError at the end of the file."""
    start = file.read(4)
    for order in "<>":
        if len(start) == 4:
            (number,) = struct.unpack(f"{order}I", start)
            if number in PCAP_MAGICS:
                return pcap_packets(file, order, PCAP_MAGICS[number])
            if number == SECTION:
                return pcapng_packets(file)
    raise InvalidCaptureError("the file is neither pcap nor pcapng")


def pcap_packets(file: BinaryIO, order: str, unit_ns: int) -> Iterator[Packet]:
    link = struct.unpack(f"{order}I", read_exactly(file, 20)[16:])[0] & 0xFFFF
    number = 0
    while True:
        seconds, fraction, size, _ = struct.unpack(f"{order}4I", read_exactly(file, 16))
        number += 1
        yield Packet(number, seconds * SECOND_NS + fraction * unit_ns, link, read_exactly(file, size))


def pcapng_packets(file: BinaryIO) -> Iterator[Packet]:
    """Yield the packets of a pcapng file whose first block type has already been read."""
    order, number, kind = "<", 0, SECTION
    interfaces: list[tuple[int, int]] = []  # (link type, clock ticks per second)
    while True:
        head = read_exactly(file, 4)
        if kind == SECTION:
            mark = read_exactly(file, 4)
            order = "<" if struct.unpack("<I", mark)[0] == BYTE_ORDER_MAGIC else ">"
            interfaces = []
        (size,) = struct.unpack(f"{order}I", head)
        if size % 4 or size < 12:
            raise InvalidCaptureError(f"the file is corrupt after packet {number}")
        body = read_exactly(file, size - 12 - 4 * (kind == SECTION))
        read_exactly(file, 4)
        if kind == INTERFACE:
            interfaces.append((struct.unpack_from(f"{order}H", body)[0], ticks_per_second(body[8:], order)))
        elif kind in (PACKET, OLD_PACKET, SIMPLE_PACKET):
            number += 1
            interface = high = low = at = 0
            length = size - 16
            if kind != SIMPLE_PACKET:
                interface, high, low, length = struct.unpack_from(f"{order}4I", body)
                interface = interface if kind == PACKET else struct.unpack_from(f"{order}H", body)[0]
                at = 20
            else:
                length = min(struct.unpack_from(f"{order}I", body)[0], length)
                at = 4
            if interface >= len(interfaces):
                raise InvalidCaptureError(
                    f"packet {number} refers to an interface that the file does not describe"
                )
            link, ticks = interfaces[interface]
            yield Packet(number, (high << 32 | low) * SECOND_NS // ticks, link, body[at : at + length])
        (kind,) = struct.unpack(f"{order}I", read_exactly(file, 4))


def ticks_per_second(options: bytes, order: str) -> int:
    """Return an interface's timestamp resolution from its options."""
    at = 0
    while at + 4 <= len(options):
        code, size = struct.unpack_from(f"{order}2H", options, at)
        if code == END:
            break
        if code == TIME_RESOLUTION and size == 1 and at + 4 < len(options):
            power = options[at + 4]
            return int(2 ** (power & 0x7F) if power & 0x80 else 10 ** min(power, 18))
        at += 4 + (size + 3) // 4 * 4
    return 1_000_000


def read_exactly(file: BinaryIO, size: int) -> bytes:
    """Read `size` bytes, or raise EOFError."""
    if size > MAX_BLOCK_BYTES:
        raise InvalidCaptureError(
            f"the file has a packet of {size} bytes, above the limit of {MAX_BLOCK_BYTES}"
        )
    data = file.read(size)
    if len(data) < size:
        raise EOFError
    return data


def parse_segment(packet: Packet) -> Segment | None:
    """Return the packet's TCP segment, or None if it is another protocol or a fragment."""
    start_of_ip = ip_start(packet.link_type, packet.data)
    try:
        payload = ip_payload(packet.data, start_of_ip)
        if payload is None:
            return None
        source, destination, at, end = payload
        data = packet.data
        header = struct.unpack_from(">2H2I2B", data, at)
        start = at + (header[4] >> 4) * 4
        return Segment(
            packet,
            f"{source}:{header[0]}",
            f"{destination}:{header[1]}",
            header[2],
            header[3],
            header[5],
            data[start:end],
            max(end - max(len(data), start), 0),
        )
    except (struct.error, IndexError, ValueError):
        return None  # The packet is truncated or corrupt.


def ethernet(data: bytes) -> int | None:
    at = 12
    while (kind := int.from_bytes(data[at : at + 2], "big")) in VLAN:
        at += 4
    return at + 2 if kind in IP else None


def fixed_header(size: int, ethertype_at: int | None = None) -> Callable[[bytes], int | None]:
    """Return the locator for a link header of fixed size. Without `ethertype_at`, the payload is always IP."""
    return lambda data: (
        size
        if ethertype_at is None or int.from_bytes(data[ethertype_at : ethertype_at + 2], "big") in IP
        else None
    )


LINK_TYPES = {
    0: fixed_header(4),  # BSD and macOS loopback
    1: ethernet,
    12: fixed_header(0),
    14: fixed_header(0),
    101: fixed_header(0),
    108: fixed_header(4),
    113: fixed_header(16, 14),  # Linux "any" interface
    228: fixed_header(0),
    229: fixed_header(0),
    276: fixed_header(20, 0),
}
"""For each link type, a function that returns the position of the IP header, or None if the packet is not IP."""


def ip_start(link: int, data: bytes) -> int | None:
    if link not in LINK_TYPES:
        raise InvalidCaptureError(f"link type {link} is not supported; capture on another interface")
    return LINK_TYPES[link](data)


def ip_payload(data: bytes, at: int | None) -> tuple[str, str, int, int] | None:
    """Return the source, the destination, and the start and end of the TCP segment of an unfragmented TCP packet."""
    if at is None:
        return None
    if data[at] >> 4 == 4:
        size, fragment = struct.unpack_from(">2xH2xH", data, at)
        if data[at + 9] != TCP or fragment & 0x3FFF:
            return None
        hosts, start = (data[at + 12 : at + 16], data[at + 16 : at + 20]), at + (data[at] & 15) * 4
        end = at + size if size else len(data)  # The length is 0 with TCP segmentation offload.
    else:
        size, kind = struct.unpack_from(">4xHB", data, at)
        hosts, start = (data[at + 8 : at + 24], data[at + 24 : at + 40]), at + 40
        end = start + size if size else len(data)
        while kind in IPV6_EXTENSIONS:
            kind, start = data[start], start + 8 + data[start + 1] * 8
        if kind != TCP:
            return None
    source, destination = (bracket_host(str(ip_address(host))) for host in hosts)
    return source, destination, start, end
