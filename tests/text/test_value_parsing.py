"""Lists, yes or no, and names of settings."""

from __future__ import annotations

import pytest

from pykbroker.text.words import match_name, parse_bool, parse_list


@pytest.mark.parametrize(
    "text",
    ["a,b", "a, b", " a ,b,", '"a,b"', '"a","b"', "'a', 'b'", "['a', 'b']", "“a”, „b“", "a,,b", "a,\r\nb\n"],
)
def test_lists(text: str) -> None:
    assert parse_list(text) == ["a", "b"]


def test_other_separators() -> None:
    assert parse_list("User:CN=a,O=b; User:c;", ";") == ["User:CN=a,O=b", "User:c"]
    assert parse_list("1 2, 3", ", ") == ["1", "2", "3"]
    assert parse_list(" ") == []
    assert parse_list("a b") == ["a b"]


@pytest.mark.parametrize(("text", "means"), [("True", True), ("FALSE ", False)])
def test_yes_or_no(text: str, means: bool) -> None:
    assert parse_bool(text) is means


@pytest.mark.parametrize("text", ["", "yes", "1", "treu", '"true"'])
def test_neither(text: str) -> None:
    with pytest.raises(ValueError, match="not true or false"):
        parse_bool(text)


@pytest.mark.parametrize("name", ["num.partitions", "NUM_PARTITIONS", "num_partitions", "Num-Partitions"])
def test_names(name: str) -> None:
    assert match_name(name, ["num.io.threads", "num.partitions"]) == "num.partitions"
    assert match_name(name, ["num.partition"]) is None
