"""The tool reads bytes from plain hex, hex dumps, packet dumps and binary files."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from wire.errors import WireError
from wire.tool.hex_input import read_hex, read_input

DATA = bytes(range(0x20, 0x20 + 37)) + b"\x00\xff"

# The ASCII column of this data looks like hex, and must not be read as bytes.
LETTERS = b"\x00\x00" + b"abcdefabcdefab" + b"deadbeef deadbee" + b"abc"


def test_plain_hex_is_read_with_any_separator() -> None:
    for text in (
        "000000ff10",
        "00 00 00 FF 10\n",
        "0000 00ff\n10",
        "0x00 0x00 0x00 0xff 0x10",
        "0x000000ff10",
        r'"\x00\x00\x00\xff\x10"',
        r"b'\x00\x00\x00\xff\x10'",
        "00:00:00:ff:10",
        "{0x00, 0x00, 0x00, 0xff, 0x10}",
        "0000\n00ff\n10",
    ):
        assert read_hex(text) == b"\x00\x00\x00\xff\x10", text
    for encoding in ("utf-8-sig", "utf-16"):  # As Windows saves it.
        assert read_input("0000 00ff 10\r\n".encode(encoding)) == b"\x00\x00\x00\xff\x10"
    assert read_hex("0000 004a 0001 000c") == bytes.fromhex("0000004a0001000c")
    assert read_hex("00000000 000000ff") == bytes.fromhex("00000000000000ff")


def ascii_column(line: bytes) -> str:
    return "".join(chr(byte) if 32 <= byte < 127 else "." for byte in line)


def dump(data: bytes, form: str) -> str:
    """Return `data` in the output format of a hex dump tool."""
    out = []
    for at in range(0, len(data), 16):
        line = data[at : at + 16]
        spaced = line[:8].hex(" ") + ("  " + line[8:].hex(" ") if len(line) > 8 else "")
        if form == "xxd":
            out.append(f"{at:08x}: {line.hex(' ', -2):<39}  {ascii_column(line)}")
        elif form == "xxd -g1":
            out.append(f"{at:08x}: {line.hex(' '):<47}  {ascii_column(line)}")
        elif form == "hexdump -C":
            out.append(f"{at:08x}  {spaced:<48}  |{ascii_column(line)}|")
        elif form == "wireshark":
            out.append(f"{at:04x}   {spaced:<48}   {ascii_column(line)}")
        elif form == "od":
            out.append(f"{at:06x} {line.hex(' ')}")
        elif form == "hexdump":
            words = [line[i : i + 2].ljust(2, b"\0")[::-1].hex() for i in range(0, len(line), 2)]
            out.append(f"{at:07x} {' '.join(words)}")
        else:
            out.append(f"\t0x{at:04x}:  {line.hex(' ', -2):<39}  {ascii_column(line)}")
    if form in ("hexdump -C", "od", "hexdump"):
        out.append(f"{len(data):0{ {'hexdump -C': 8, 'od': 6, 'hexdump': 7}[form] }x}")
    return "\n".join(out) + "\n"


FORMS = ("xxd", "xxd -g1", "hexdump -C", "wireshark", "od", "hexdump", "tcpdump")


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("data", [DATA, LETTERS, LETTERS[:32], DATA[:16], LETTERS[:31], LETTERS[:9], b"\0\0"])
def test_hex_dumps_of_common_tools_are_read(form: str, data: bytes) -> None:
    text = dump(data, form)
    assert read_hex(text) == data, text
    assert read_input(text.encode()) == data


@given(st.binary(min_size=1, max_size=100), st.sampled_from(FORMS))
@settings(max_examples=200)
def test_any_bytes_round_trip_through_any_dump(data: bytes, form: str) -> None:
    assert read_hex(dump(data, form)) == data


def test_tcp_payload_is_extracted() -> None:
    payload = bytes.fromhex("00000004 00000001".replace(" ", ""))
    packets = [ip_packet(payload), ip_packet(b"")]
    text = "12:00:00.000000 IP localhost.40000 > localhost.9092: Flags [P.], length 8\n".join(
        ["", *(dump(packet, "tcpdump") for packet in packets)]
    )
    assert read_hex(text) == payload


def ip_packet(payload: bytes) -> bytes:
    tcp = bytes(12) + b"\x80\x18" + bytes(6) + bytes(12) + payload
    return b"\x45\x00" + (20 + len(tcp)).to_bytes(2, "big") + bytes(5) + b"\x06" + bytes(10) + tcp


def test_binary_input_is_unchanged() -> None:
    assert read_input(b"\x00\x00\x00\x0412") == b"\x00\x00\x00\x0412"


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("00 0g", "'g' in line 1, column 5"),
        ("00\n\n0z", "'z' in line 3, column 2"),
        ("000", r"odd number of hex digits \(3\)"),
        ("00000000  00 00\n*\n00000020", "hexdump -v"),
    ],
)
def test_invalid_hex_reports_the_cause(text: str, reason: str) -> None:
    with pytest.raises(WireError, match=reason):
        read_hex(text)


@pytest.mark.slower
@given(st.text(alphabet="0123456789abcdef xg:|*.\n\t", max_size=200))
@settings(max_examples=300)
def test_any_text_is_decoded_or_rejected(text: str) -> None:
    try:
        data = read_hex(text)
    except WireError:
        return
    assert len(data) <= len(text)
