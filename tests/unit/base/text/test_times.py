"""Tests of parsing times. An ambiguous time is rejected with both of its meanings."""

from __future__ import annotations

from datetime import UTC

import pytest

from pykbroker.base.text.times import epoch_to_ms, parse_time

NOW_MS = 1_800_000_000_000
FEBRUARY_MS = 1_769_940_000_000  # 2026-02-01 10:00 UTC


@pytest.mark.parametrize(
    "text",
    [
        "2026-02-01T10:00",
        "2026-02-01 10:00:00",
        "2026-02-01T10:00:00.000Z",
        "2026-02-01 11:00 +0100",
        "2026-02-01T11:00:00+01:00",
        "2026-02-01 10:00:00 UTC",
        "20260201T100000",
        "2026/02/01 10:00",
        "1769940000",
        "1769940000.0",
        "1769940000000",
        "1769940000000000",
        "1769940000000000000",
        '"2026-02-01T10:00"',
    ],
)
def test_equivalent_formats_give_the_same_time(text: str) -> None:
    assert parse_time(text, NOW_MS, UTC) == FEBRUARY_MS


@pytest.mark.parametrize(
    ("text", "before_s"),
    [
        ("now", 0),
        ("1h ago", 3600),
        ("1.5 hours ago", 5400),
        ("10m", 600),
        ("30 Min ago", 1800),
        ("7d ago", 604_800),
    ],
)
def test_relative_times_count_back_from_now(text: str, before_s: int) -> None:
    assert parse_time(text, NOW_MS) == NOW_MS - before_s * 1000


def test_day_and_month_order_is_accepted_only_if_unambiguous() -> None:
    assert (
        parse_time("13/02/2026", NOW_MS, UTC)
        == parse_time("02/13/2026", NOW_MS, UTC)
        == parse_time("2026-02-13", NOW_MS, UTC)
    )
    with pytest.raises(ValueError, match="it could mean 2026-02-01 or 2026-01-02; write one of these"):
        parse_time("01/02/2026 10:00", NOW_MS)


@pytest.mark.parametrize(
    "text", ["", "42", "soon", "2026-13-01", "1 month ago", "99999999999999999999", "10:00"]
)
def test_invalid_times_are_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="not a time; give one such as"):
        parse_time(text, NOW_MS)


def test_epoch_number_outside_the_plausible_range_is_not_a_time() -> None:
    assert [epoch_to_ms(number) for number in (0, 42, 20_260_201, 10**11, 10**14)] == [None] * 5
    assert epoch_to_ms(1_769_940_000.25) == FEBRUARY_MS + 250


def test_upper_case_m_is_ambiguous() -> None:
    with pytest.raises(ValueError, match="it could mean 5 minutes or months; write 5min, or a date"):
        parse_time("5M ago", NOW_MS)
