"""How lists of command lines are read, and what counts as a difference. No broker runs."""

from __future__ import annotations

from pathlib import Path

import pytest

from pykbroker_conformance.reference.scripts import CLASSES, ScriptResult
from tests.differential.command_lines import (
    Finding,
    Known,
    Side,
    before_its_failure,
    comparable,
    load_known,
    names_of_lists,
    read_list,
    taken_apart,
)


@pytest.mark.parametrize(
    ("line", "parts"),
    [
        ("kafka-topics --list", ("", "kafka-topics", ["--list"], "")),
        ("bin/kafka-topics.sh --topic 'a|b'", ("", "kafka-topics", ["--topic", "a|b"], "")),
        ("echo y | kafka-acls.sh --remove", ("echo y", "kafka-acls", ["--remove"], "")),
        ("kafka-topics --list | grep a > x", ("", "kafka-topics", ["--list"], " grep a > x")),
        ("kafka-topics --list > x", ("", "kafka-topics", ["--list"], "> x")),
        ("echo 'a > b' > x.json", ("echo 'a > b' > x.json", "", [], "")),
    ],
)
def test_a_script_in_its_line(line: str, parts: tuple[str, str, list[str], str]) -> None:
    assert taken_apart(line) == parts


def test_each_list_has_scripts() -> None:
    for name in names_of_lists():
        lines = read_list(Path(__file__).with_name("lines") / f"{name}.txt").lines
        assert {taken_apart(line)[1] for _, line in lines} - {""} <= CLASSES.keys()
        assert len(lines) > 10, name


def test_what_differs_in_each_run(tmp_path: Path) -> None:
    side = Side("127.0.0.1:4711", tmp_path / "ours")
    text = f"at  127.0.0.1:4711\tTopicId: {'x' * 22} Configs: b=2,a=1\n\n{tmp_path}/ours/x"
    assert comparable(text, side) == "at localhost:9092 TopicId: ID Configs: a=1,b=2\nFOLDER/ours/x"


def test_each_tool_has_its_own_words_for_a_failure() -> None:
    text = "Current plan\nError: no such topic\njava.lang.Exception: x"
    assert before_its_failure(ScriptResult(1, "", ""), text) == "Current plan"
    assert before_its_failure(ScriptResult(0, "", ""), text) == text


def test_a_known_difference() -> None:
    finding = Finding("kafka-configs --alter [x]", "exit code", "1 no", "0", "configs.txt:1")
    assert Known("kafka-configs* [x]", "exit code", "why", ours="1*").fits(finding, "4.4.0")
    assert not Known("kafka-configs*", "*", "why", reference="3.*").fits(finding, "4.4.0")
    assert all(entry.reason for entry in load_known())
