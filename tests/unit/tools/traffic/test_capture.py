"""The tap decodes packet captures like tshark, despite lost, reordered and duplicated packets."""

from __future__ import annotations

import struct
from contextlib import suppress
from io import BytesIO
from itertools import pairwise
from pathlib import Path

import pytest

from pykbroker.cli.traffic.tap import View
from pykbroker.tools.traffic.capture import InvalidCaptureError, parse_segment, read_packets
from pykbroker.tools.traffic.capture_decoder import ACK, SYN, CaptureDecoder
from pykbroker.tools.traffic.reassembly import MAX_OUT_OF_ORDER_BYTES, TcpReassembler
from pykbroker.tools.traffic.viewer import Printer
from tests.support.cli.fixtures import Run
from tests.support.seeds import seeded_random
from tests.support.traffic.sample_messages import ExchangeCollector, request, response
from wire.messages.metadata import MetadataRequest, MetadataResponse

CLIENTS = Path(__file__).with_name("clients.pcapng")
"""A capture of confluent-kafka and kafka-python using topics and a group on one broker."""


ORIGINAL = seeded_random(1).randbytes(5000)


@pytest.mark.parametrize("seed", range(20))
def test_tcp_segments_are_reassembled_in_any_order(seed: int) -> None:
    rng = seeded_random(seed)
    first = rng.choice([0, 2**32 - 2500])
    cuts = [0, *sorted(rng.sample(range(1, 5000), 20)), 5000]
    segments = [*pairwise(cuts)]
    # Retransmissions that overlap the next segment.
    segments += [(start, min(end + 100, 5000)) for start, end in rng.sample(segments, 10)]
    rng.shuffle(segments)
    reassembler = TcpReassembler()
    reassembler.begin((first - 1) % 2**32)
    parts = [
        part
        for start, end in segments
        for part in reassembler.add((first + start) % 2**32, ORIGINAL[start:end])
    ]
    assert b"".join(part.data for part in parts) == ORIGINAL
    assert not any(part.follows_gap for part in parts)


def test_gaps_in_a_tcp_stream_are_flagged() -> None:
    reassembler = TcpReassembler()
    assert [tuple(part) for part in reassembler.add(100, b"ab")] == [(b"ab", True)], (
        "the data before the first segment is unknown"
    )
    assert reassembler.add(105, b"f") == []
    assert reassembler.acknowledge(102) == []
    assert [tuple(part) for part in reassembler.acknowledge(106)] == [(b"f", True)], (
        "the peer acknowledged bytes that the capture lacks"
    )
    assert [tuple(part) for part in reassembler.add(106, b"g", missing=3)] == [(b"g", False)]
    assert [tuple(part) for part in reassembler.add(110, b"k")] == [(b"k", True)], (
        "captured with a small snaplen"
    )
    assert reassembler.add(200, b"x") == []
    (part,) = reassembler.add(300, bytes(MAX_OUT_OF_ORDER_BYTES))[:1]
    assert part == (b"x", True), "the reorder buffer is bounded"


def tcp(
    source: int, target: int, sequence: int, data: bytes, acknowledged: int = 0, flags: int = ACK
) -> bytes:
    return struct.pack(">2H2I2B3H", source, target, sequence, acknowledged, 5 << 4, flags, 0, 0, 0) + data


def ip4(payload: bytes) -> bytes:
    return (
        struct.pack(">2BH2H2BH4s4s", 0x45, 0, 20 + len(payload), 0, 0, 64, 6, 0, b"\x7f\0\0\1", b"\x7f\0\0\1")
        + payload
    )


def ip6(payload: bytes) -> bytes:
    """Return an IPv6 packet with an extension header before TCP."""
    return struct.pack(
        ">IHBB16s16s", 6 << 28, 8 + len(payload), 0, 64, bytes(15) + b"\1", bytes(15) + b"\2"
    ) + (b"\6\0" + bytes(6) + payload)


def pcap(link: int, rows: list[bytes], order: str = "<", magic: int = 0xA1B2C3D4) -> bytes:
    made = struct.pack(f"{order}I2H4I", magic, 2, 4, 0, 0, 65535, link)
    return made + b"".join(struct.pack(f"{order}4I", 1, 2, len(row), len(row)) + row for row in rows)


@pytest.mark.parametrize(
    ("link", "head"),
    [
        (0, b"\2\0\0\0"),
        (1, bytes(12) + b"\x08\0"),
        (1, bytes(12) + b"\x81\0\0\7\x86\xdd"),
        (101, b""),
        (113, bytes(14) + b"\x08\0"),
        (276, b"\x08\0" + bytes(18)),
    ],
)
def test_each_link_type_and_byte_order_is_parsed(link: int, head: bytes) -> None:
    for ip in (ip4, ip6):
        for order, magic in (("<", 0xA1B2C3D4), (">", 0xA1B23C4D)):
            padded = head + ip(tcp(5, 9092, 7, b"data")) + b"padding"
            (packet,) = read_packets(BytesIO(pcap(link, [padded], order, magic)))
            assert packet.ns == 1_000_000_000 + (2000 if magic == 0xA1B2C3D4 else 2)
            segment = parse_segment(packet)
            assert segment is not None
            assert (segment.data, segment.sequence, segment.destination[-5:]) == (b"data", 7, ":9092")
    assert parse_segment(packet._replace(data=packet.data[:30])) is None


def test_file_that_is_not_a_capture_is_rejected(run_plain: Run, tmp_path: Path) -> None:
    for content in (b"", b"GET / HTTP/1.1", CLIENTS.read_bytes()[:300] + b"\xff" * 100):
        (tmp_path / "file").write_bytes(content)
        done = run_plain("tap", "--read", str(tmp_path / "file"))
        assert (done.code, done.err.count("\n")) == (65, 1), done.err
    assert run_plain("tap", "--read", str(tmp_path / "none")).code == 66
    with pytest.raises(InvalidCaptureError, match="link type 147"):
        parse_segment(next(read_packets(BytesIO(pcap(147, [b"x"])))))


@pytest.mark.slower
def test_damaged_capture_raises_only_invalid_capture_error(capsys: pytest.CaptureFixture[str]) -> None:
    """It is decoded as far as possible."""
    printer = Printer(View())
    for seed in range(30):
        rng = seeded_random(seed)
        data = bytearray(CLIENTS.read_bytes()[: rng.randrange(5000, 30_000)])
        for _ in range(20):
            data[rng.randrange(len(data))] = rng.choice([0, 127, 255])
        with suppress(InvalidCaptureError):
            CaptureDecoder(printer, lambda text: None).decode(read_packets(BytesIO(data)))
    assert "Metadata" in capsys.readouterr().out


def test_capture_that_starts_mid_request_is_resynchronized() -> None:
    """The capture also lacks another request, and contains a connection of another protocol."""
    requests = [request(MetadataRequest, 12, number) for number in (1, 2, 3)]
    responses = [response(MetadataResponse, 12, number) for number in (1, 2, 3)]
    rows = [
        tcp(5, 9092, 100, requests[0][9:]),
        tcp(9092, 5, 500, responses[0]),
        tcp(5, 9092, 200, requests[1]),
        tcp(9092, 5, 500 + len(responses[0]), responses[1], 200 + len(requests[1])),
        tcp(6, 80, 1, b"GET / HTTP/1.1\r\n\r\n"),
        tcp(5, 9092, 200 + len(requests[1]), requests[2]),
    ]
    seen = ExchangeCollector()
    notices: list[str] = []
    CaptureDecoder(seen, notices.append).decode(read_packets(BytesIO(pcap(101, [ip4(row) for row in rows]))))
    assert [(each.correlation_id, each.notes) for each in seen.exchanges] == [(2, []), (3, ["no answer"])]
    assert notices == []


def test_reused_port_starts_a_new_connection() -> None:
    """The port is reused by another Kafka client, and then by a TLS client."""
    hello = b"\x16\x03\x01\x02\0\1"
    rows = []
    for sequence, data in (
        (9, request(MetadataRequest, 12, 1)),
        (700, request(MetadataRequest, 12, 2)),
        (5, hello),
    ):
        rows += [tcp(5, 9092, sequence, b"", flags=SYN), tcp(5, 9092, sequence + 1, data)]
    seen = ExchangeCollector()
    decoder = CaptureDecoder(seen, lambda text: None)
    decoder.decode(read_packets(BytesIO(pcap(101, [ip4(row) for row in rows]))))
    assert [(each.peers.number, each.correlation_id) for each in seen.exchanges] == [(1, 1), (2, 2)]
    assert decoder.tls_connections == 1
