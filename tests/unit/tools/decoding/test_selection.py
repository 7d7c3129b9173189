"""The conditions of `--where`, and the shortcut that spares most records the parser."""

import json
import random

import pytest

from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.decoding.decoded_record import DecodedRecord
from pykbroker.tools.decoding.selection import Selection, parse_condition
from wire.records.record import Record

SPELLINGS = [
    *(
        "42",
        "42.0",
        "4.2e1",
        "420E-1",
        "-42",
        "0",
        "-0.0",
        "0.50",
        "5e-1",
        "100",
        "1e2",
        "true",
        "null",
        "[41, 42]",
    ),
    *('"42"', '"c3"', r'"c\u0033"', '"é"', r'"\u00e9"', r'"a/b"', r'"a\/b"', '""', '{"b": 42}'),
]
CONDITIONS = [
    "a=42",
    "a=4.2e1",
    "a=0",
    "a=0.5",
    "a=0.500",
    "a=1E+2",
    'a="42"',
    "a=c3",
    "a=é",
    "a=a/b",
    "a=null",
    'a=""',
    "a",
]


def records_of(*values):
    return [Record(offset, 0, None, value) for offset, value in enumerate(values)]


@pytest.mark.parametrize("condition", CONDITIONS)
def test_shortcut_keeps_every_spelling_of_a_match(condition):
    rng = random.Random(0)
    texts = [f'{{"a": {each}}}' for each in SPELLINGS]
    records = records_of(*(text.encode(rng.choice(["utf-8", "utf-8-sig"])) for text in texts * 4), None, b"")
    field_filter = parse_condition(condition)
    expected = [each for each in records if field_filter.accepts(DecodedRecord("t", 0, each))]
    assert expected
    assert Selection([condition], None).select("t", 0, records) == expected


def test_records_that_might_match_but_cannot_be_decoded_are_counted():
    selection = Selection(["id=7", "header.kind=order"], None)
    values = json.dumps({"id": 7}).encode(), b'{"id": 8}', b"plain text", b'{"id": 7', b"\0\0\0\0\1\xff"
    records = [each._replace(headers=[("kind", b"order")]) for each in records_of(*values)]
    other_kind = records[-1]._replace(headers=[("kind", b"refund")])
    assert selection.select("t", 0, [*records, other_kind]) == records[:1]
    assert selection.summary().startswith(
        "1 of 6 records match. 2 records could not be decoded, and may match too, such as t-0 at offset 3:"
    )


@pytest.mark.parametrize("condition", ["a!=1", "a>5", "a>=5", "a==1", "a = 1", "=1", "a="])
def test_condition_that_would_silently_match_nothing_or_everything_is_rejected(condition):
    with pytest.raises(CommandError, match="--where"):
        parse_condition(condition)
