"""The topics in the dumps. Each record is its partition, key, value and headers."""

from pathlib import Path

SAMPLES = Path(__file__).with_name("samples")
TIMESTAMP_MS = 1_600_000_000_000

TEXT = [
    (0, b"17", '{"item": "a caf\u00e9 table", "path": "C:\\\\shop"}'.encode(), ()),
    (0, b"lost", b"none", ()),
    (0, None, b'ends with a backslash, and has a "quote"\\', ()),
    (1, b"18", b"back\\slash", ()),
    (1, b"19", b"two\\\\, and\ntwo lines", ()),
]
COMPACTED = [
    (0, b"lamp", None, ()),
    (0, b"chair", b"9", (("source", b"shop"), ("trace", b"a=1"))),
    (0, b"table", b"", ()),
    (0, b"chair", None, ()),
]
BINARY = [
    (0, b"\0\0\0\x11", b"\0\0\0\0\1\x04\x0ea chair\x96\x01", (("raw", b"\xff\xfe"), ("none", None))),
    (0, b"\0\0\0\x12", bytes(range(256)) + b"\xed\xa0\x80\xc3\xa9", ()),
    (0, b"\0\0\0\x11", None, ()),
]
TOPICS = {"text": TEXT, "compacted": COMPACTED, "binary": BINARY}
