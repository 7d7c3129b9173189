"""Tests that JSON syntax errors have the line number and the library's message."""

from __future__ import annotations

import pytest

from pykbroker.base.text.json_text import parse_json, parse_json_stream


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "line 1: invalid JSON: Expecting value at the end of the line"),
        ('{"a": 1\n"b": 2}', "line 2: invalid JSON: Expecting ',' delimiter at '\"b\": 2}'"),
        ("{'a': 1}", "line 1: invalid JSON: Expecting property name enclosed in double quotes"),
        ('{"a":\nTrue}', "line 2: invalid JSON: Expecting value at 'True}'"),
        ('{"a": NaN}', "line 1: NaN is not a JSON number; write null"),
        ('{"a": 1}\n{"a": 2}', "line 2: invalid JSON: Extra data"),
        ('{"a": "one', "line 1: invalid JSON: Unterminated string starting at '\"one'"),
        ("[" * 100_000, "nested too deeply"),
    ],
)
def test_error_names_the_line_and_the_cause(text: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        parse_json(text)


@pytest.mark.parametrize("value", ["True", "NaN"])
def test_line_is_counted_from_the_start_of_the_file(value: str) -> None:
    with pytest.raises(ValueError, match=r"^line 7: "):
        parse_json(f'{{"a": {value}}}', line=7)
    with pytest.raises(ValueError, match=r"^line 9: "):
        [*parse_json_stream(["[\n", '{"a": 1},\n', f'{{"a": {value}}}]\n'], 100, line=7)]


def test_valid_json_is_parsed() -> None:
    assert parse_json('\n{"a": [1, null, "“x”"]}\n') == {"a": [1, None, "“x”"]}
