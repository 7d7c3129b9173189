"""`--reset-offsets --from-file` reads CSV as spreadsheets save it."""

from __future__ import annotations

from pathlib import Path

import pytest

from pykbroker.cli.kafka_scripts.reset_offsets import read_offsets
from pykbroker.tools.client.errors import CommandError


def read(tmp_path: Path, text: str, group: str = "g") -> object:
    (tmp_path / "o.csv").write_bytes(text.encode())
    return read_offsets(str(tmp_path / "o.csv"), [group])


@pytest.mark.parametrize(
    "text",
    [
        "t,0,1\n",
        "TOPIC,PARTITION,OFFSET\nt,0,1\n",
        "\nGroup;Topic;Partition;New-Offset\r\ng;t;0;1\r\n;;;\r\n",
        "t; 0; 1\r\n",
        "t\t0\t1\n",
    ],
)
def test_headers_and_separators_are_accepted(tmp_path: Path, text: str) -> None:
    assert read(tmp_path, text) == {"g": {("t", 0): 1}}


def test_group_id_can_contain_a_separator_and_a_topic_can_be_a_number(tmp_path: Path) -> None:
    assert read(tmp_path, "a;b,7,0,1\n", "a;b") == {"a;b": {("7", 0): 1}}


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("t,0,1,2\n", "line 1: it seems to have an extra column"),
        ("t,0,1\ng,t,0,1,2\n", "line 2: it has 5 columns"),
        ("t 0 1\n", "line 1: it has 1 column;"),
        ("TOPIC,PARTITION,OFFSET,LAG\nt,0,1,2\n", "line 1: this header has other columns"),
        ("t,0,-\n", "line 1: it does not end with a topic and two numbers"),
    ],
)
def test_error_names_the_line_and_the_cause(tmp_path: Path, text: str, cause: str) -> None:
    with pytest.raises(CommandError, match=cause):
        read(tmp_path, text)
