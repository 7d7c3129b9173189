"""Text files are decoded the same from each of the common encodings."""

from __future__ import annotations

import pytest

from wire.text_encoding import decode_text


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"])
def test_unicode_encodings_are_detected(encoding: str) -> None:
    assert decode_text("Größe = 7\n".encode(encoding)) == "Größe = 7\n"


@pytest.mark.parametrize(
    ("data", "message"),
    [
        ("a\nGröße".encode("latin-1"), "line 2 is not valid UTF-8; save the file as UTF-8"),
        ("\n\n\n".encode("utf-8-sig") + "ö".encode("latin-1"), "line 4 is not valid UTF-8"),
        ("a\nb\n".encode("utf-16") + b"c", "line 3 is not valid UTF-16"),
        (
            b"a=1\r\n" + "b=2\r\n".encode("utf-16-le"),
            "line 2 is binary, or only a part of the file is UTF-16",
        ),
        ("a=1\r\n".encode("utf-16") + b"b=22\r\n", "line 2 is binary, or only a part of the file is UTF-16"),
        (b"ab\1\0", "line 1 is binary"),
    ],
)
def test_error_names_the_line_and_the_cause(data: bytes, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        decode_text(data)
