"""The replacements for Kafka's scripts print the same lines as the originals, recorded in kafka_scripts.txt."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest

from pykbroker.cli.kafka_scripts.console_formatter import DEFAULT_PROPERTIES, MessageFormatter
from pykbroker.cli.kafka_scripts.kafka_broker_api_versions import api_lines as lines_of_versions
from pykbroker.testing import Broker
from pykbroker.tools.client.record_receiver import ConsumedRecord
from tests.support.cli.fixtures import Run
from tests.unit.cli.kafka_scripts.record_scripts import FILE, SETTINGS, split_command

VARYING = re.compile(
    r"(?<=TopicId: )[\w-]{22}|(?<=Cluster ID: )[\w-]{22}|(?<=127.0.0.1:)\d+|\b\d{13,16}\b"
    r'|(?<="log_dirs":)\[[^]]*\]'  # Kafka 3.9 did not print this yet.
)
GENERATED_GROUP_ID = re.compile(r"console-consumer-\d+")
"""The group ID that the Java consumer generates when it is given none."""
WITHOUT_LINE_BREAKS = "--from-file", "--delete-offsets"
"""With these options Kafka 3.9 omits line breaks."""


@pytest.fixture(scope="module")
def module_broker() -> Iterator[Broker]:
    with Broker(SETTINGS) as broker:
        yield broker


def lines_of(text: str) -> list[str]:
    """Return normalized lines. Column widths differ, as they do between Kafka versions."""
    lines = [line for line in text.splitlines() if not GENERATED_GROUP_ID.search(line)]
    return [" ".join(VARYING.sub("ID", line).split()) for line in lines if line.strip()]


@pytest.mark.slower
def test_output_matches_the_recorded_kafka_scripts(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(FILE.parent)
    recorded = re.findall(r"^\$ (.*)\n((?:  .*\n)*)", FILE.read_text(), re.MULTILINE)
    assert len(recorded) > 40
    wrong = {}
    for line, output in recorded:
        words, stdin = split_command(line)
        done = run(*words, stdin=stdin)
        ours, theirs = lines_of(done.out), lines_of(output)
        if any(option in words for option in WITHOUT_LINE_BREAKS):
            ours, theirs = [" ".join(ours)], [" ".join(theirs)]
        if words[0] == "kafka-acls":  # Its lines come from a hash set, in no fixed order.
            ours, theirs = sorted(ours), sorted(theirs)
        if ours != theirs:
            wrong[line] = ours, theirs
    assert not wrong, "\n".join(f"{line}\n  {ours}\n  {theirs}" for line, (ours, theirs) in wrong.items())


def test_unsupported_options_are_rejected(run: Run) -> None:
    run("topic", "create", "orders")
    bad_commands = {
        "kafka-console-consumer --topic orders --property print.colour=x": "--property print.colour: not supported",
        "kafka-console-consumer --topic orders --offset 1": "--offset needs --partition N",
        "kafka-configs --describe": "no entity is selected; use --entity-type TYPE",
        "kafka-configs --alter --topic orders": "--alter needs --add-config",
        "kafka-configs --alter --user a --topic orders --add-config x=1": "cannot be combined",
        "kafka-acls --add --topic orders": "--add needs --allow-principal",
        "kafka-acls --add --topic orders --allow-principal User:a --operation Reed": "use one of All, Read, Write",
        "kafka-consumer-groups --describe": "--describe needs --group NAME or --all-groups",
    }
    for words, said in bad_commands.items():
        done = run(*words.split())
        assert (done.code, said in done.err) == (1, True), words


def test_control_characters_are_escaped_only_on_a_terminal() -> None:
    escapes = b"\x1b[2J\xff"
    message = Mock(headers=lambda: [("\x1b", escapes)])
    found = ConsumedRecord("orders", 0, 0, escapes, escapes, message)
    printed = DEFAULT_PROPERTIES | {"print.key": "true", "print.headers": "true"}
    assert b"\x1b" not in MessageFormatter(printed, to_terminal=True).format(found)
    assert MessageFormatter(printed, to_terminal=False).format(found).count(escapes) == 3


def test_broker_api_versions_lists_supported_and_unsupported_apis(run: Run, broker: Broker) -> None:
    first, *lines, last = run("kafka-broker-api-versions").out.splitlines()
    assert (first, last) == (f"{broker.bootstrap_servers} (id: 0 rack: null isFenced: false) -> (", ")")
    assert re.fullmatch(r"\tProduce\(0\): 0 to (\d+) \[usable: \1\],", lines[0])
    assert "\tFetchSnapshot(59): UNSUPPORTED," in lines
    assert lines_of_versions(
        {0: (0, 1), 1: (3, 4), 2: (7, 7), 999: (0, 0)}, {0: ("A", (2, 5)), 1: ("B", (1, 2)), 2: ("C", (7, 9))}
    ) == (
        "\tA(0): 0 to 1 [unusable: node too old],\n\tB(1): 3 to 4 [unusable: node too new],\n"
        "\tC(2): 7 [usable: 7],\n\tUNKNOWN(999): 0"
    )


def test_group_names_survive_csv_export_and_import(run: Run, broker: Broker, tmp_path: Path) -> None:
    broker.create_topic("orders")
    names = ['a,b "c"', "x,orders,0,7"]
    groups = [word for name in names for word in ("--group", name)]
    reset = ["kafka-consumer-groups", "--reset-offsets", *groups, "--dry-run", "--export"]
    exported = run(*reset, "--topic", "orders", "--to-earliest").out
    (tmp_path / "offsets.csv").write_text(exported)
    again = run(*reset, "--from-file", str(tmp_path / "offsets.csv"))
    assert (again.code, again.out) == (0, exported), again.err
