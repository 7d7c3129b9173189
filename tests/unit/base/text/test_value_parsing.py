"""Tests of parsing lists, booleans and setting names."""

from __future__ import annotations

import pytest

from pykbroker.base.text.words import match_name, parse_bool, parse_list


@pytest.mark.parametrize(
    "text",
    ["a,b", "a, b", " a ,b,", '"a,b"', '"a","b"', "'a', 'b'", "['a', 'b']", "“a”, „b“", "a,,b", "a,\r\nb\n"],
)
def test_list_is_parsed_despite_spaces_quotes_and_brackets(text: str) -> None:
    assert parse_list(text) == ["a", "b"]


def test_list_is_split_only_at_the_given_separators() -> None:
    assert parse_list("User:CN=a,O=b; User:c;", ";") == ["User:CN=a,O=b", "User:c"]
    assert parse_list("1 2, 3", ", ") == ["1", "2", "3"]
    assert parse_list(" ") == []
    assert parse_list("a b") == ["a b"]


@pytest.mark.parametrize(("text", "expected"), [("True", True), ("FALSE ", False)])
def test_boolean_ignores_case_and_spaces(text: str, expected: bool) -> None:
    assert parse_bool(text) is expected


@pytest.mark.parametrize("text", ["", "yes", "1", "treu", '"true"'])
def test_other_text_is_not_a_boolean(text: str) -> None:
    with pytest.raises(ValueError, match="not true or false"):
        parse_bool(text)


@pytest.mark.parametrize("name", ["num.partitions", "NUM_PARTITIONS", "num_partitions", "Num-Partitions"])
def test_setting_name_matches_in_any_case_and_separator(name: str) -> None:
    assert match_name(name, ["num.io.threads", "num.partitions"]) == "num.partitions"
    assert match_name(name, ["num.partition"]) is None
