"""The names and the validity period of an X.509 certificate, read without the package `cryptography`."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import NamedTuple

from pykbroker.base.tls.der import elements

VERSION_TAG, UTC_TIME_TAG = 0xA0, 0x17


class Certificate(NamedTuple):
    """A certificate. `issuer` and `subject` are DER, and the times are in seconds since the Unix epoch."""

    der: bytes
    issuer: bytes
    subject: bytes
    not_before_s: int
    not_after_s: int


def parse_certificate(der: bytes) -> Certificate | None:
    """Parse a DER certificate, or return None if it is malformed."""
    try:
        _, start, end = next(elements(der, 0, len(der)))
        _, start, end = next(elements(der, start, end))
        issuer, validity, subject = [each for each in elements(der, start, end) if each[0] != VERSION_TAG][
            2:5
        ]
        not_before_s, not_after_s = (
            _parse_time(tag, der[at:until]) for tag, at, until in elements(der, *validity[1:])
        )
    except (ValueError, IndexError, StopIteration):
        return None
    return Certificate(
        der, der[issuer[1] : issuer[2]], der[subject[1] : subject[2]], not_before_s, not_after_s
    )


def _parse_time(tag: int, value: bytes) -> int:
    if tag == UTC_TIME_TAG:  # Its two-digit years are 1950 to 2049 (RFC 5280, 4.1.2.5.1).
        value = (b"19" if value >= b"50" else b"20") + value
    year, rest = int(value[:4]), [int(value[at : at + 2]) for at in range(4, 14, 2)]
    return int(datetime(year, rest[0], rest[1], rest[2], rest[3], rest[4], tzinfo=UTC).timestamp())


def format_time(seconds: int) -> str:
    return f"{datetime.fromtimestamp(max(seconds, 0), UTC):%Y-%m-%d %H:%M:%S} UTC"
