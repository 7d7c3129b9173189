"""Tests of parsing the command lists and normalizing the scripts' output, without a broker."""

from __future__ import annotations

from pathlib import Path

import pytest

from pykbroker_conformance.reference.scripts import CLASSES, ScriptResult
from tests.programs.differential.command_lines import (
    LISTS,
    Finding,
    KnownDifference,
    Side,
    comparable,
    list_names,
    load_known,
    read_list,
    split_command_line,
    without_error_messages,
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
def test_command_line_is_split_around_the_script(line: str, parts: tuple[str, str, list[str], str]) -> None:
    assert split_command_line(line) == parts


def test_every_list_uses_only_known_scripts() -> None:
    for name in list_names():
        lines = read_list(LISTS / f"{name}.txt").lines
        assert {split_command_line(line)[1] for _, line in lines} - {""} <= CLASSES.keys()
        assert len(lines) > 10, name


def test_addresses_ids_and_paths_are_normalized(tmp_path: Path) -> None:
    side = Side("127.0.0.1:4711", tmp_path / "ours")
    text = f"at  127.0.0.1:4711\tTopicId: {'x' * 22} Configs: b=2,a=1\n\n{tmp_path}/ours/x"
    assert comparable(text, side) == "at localhost:9092 TopicId: ID Configs: a=1,b=2\nFOLDER/ours/x"


def test_error_messages_are_removed_only_after_a_failure() -> None:
    text = "Current plan\nError: no such topic\njava.lang.Exception: x"
    assert without_error_messages(ScriptResult(1, "", ""), text) == "Current plan"
    assert without_error_messages(ScriptResult(0, "", ""), text) == text


def test_known_difference_matches_by_pattern_and_reference_version() -> None:
    finding = Finding("kafka-configs --alter [x]", "exit code", "1 no", "0", "configs.txt:1")
    assert KnownDifference("kafka-configs* [x]", "exit code", "why", ours="1*").matches(finding, "4.4.0")
    assert not KnownDifference("kafka-configs*", "*", "why", reference="3.*").matches(finding, "4.4.0")
    assert all(entry.reason for entry in load_known())
