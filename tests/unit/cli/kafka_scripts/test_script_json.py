"""The JSON files of Kafka's scripts are read in any common encoding, and errors name their line."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from pykbroker.cli.kafka_scripts.json_files import CURRENT, PROPOSED, read_rows
from pykbroker.tools.client.errors import CommandError

ROW = {"topic": "orders", "partition": 0, "replicas": [0, 1]}
PLAN = json.dumps({"version": 1, "partitions": [ROW]})


def read(path: Path, data: str | bytes) -> list[dict[str, object]]:
    path.write_bytes(data if isinstance(data, bytes) else data.encode())
    return read_rows("--plan", str(path), "partitions", topic="orders", partition=0, replicas=[0])


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_any_common_encoding_is_accepted(tmp_path: Path, encoding: str) -> None:
    assert read(tmp_path / "plan.json", PLAN.replace("}, ", "},\r\n").encode(encoding)) == [ROW]


@pytest.mark.parametrize(
    ("text", "line", "cause"),
    [
        (f'{{"partitions": [\n{json.dumps(ROW)},]}}', 2, "invalid JSON"),
        (
            f'{{"partitions": [\n{json.dumps(ROW)},\n{{"topic": "a", "partition": 1}}]}}',
            3,
            "'replicas' is missing",
        ),
        (
            '{"partitions": [{"topic": "a", "partition": "1", "replicas": [1]}]}',
            1,
            "'partition' is a string (\"1\"), but must be a whole number",
        ),
        (
            '{"partitions": [\n\n{"topic": "a", "partition": 1, "replicas": ["1"]}]}',
            3,
            "'replicas' contains a string (\"1\"), but each element must be a whole number",
        ),
        ('{"partitions": [{"topic": null, "partition": 1, "replicas": [1]}]}', 1, "'topic' is null"),
        (
            '{"partitions": [{"topic": "a", "partition": true, "replicas": [1]}]}',
            1,
            "'partition' is true or false",
        ),
        ('{"partitions": [7]}', 1, "the entry is a whole number (7), not an object"),
        ("[]", 1, "the list 'partitions' is missing; expected something like"),
        ('{"partitions": {}}', 1, "the list 'partitions' is missing"),
        ("", 1, "invalid JSON: Expecting value"),
        (f"{CURRENT}\n{PLAN}\n\n{PROPOSED}\n{PLAN}\n", 4, "this is the complete output of --generate"),
    ],
)
def test_error_names_its_line(tmp_path: Path, text: str, line: int, cause: str) -> None:
    path = tmp_path / "plan.json"
    with pytest.raises(CommandError) as raised:
        read(path, text)
    assert str(raised.value).startswith(f"--plan {path}, line {line}: ")
    assert cause in str(raised.value)


def test_unsupported_version_is_rejected(tmp_path: Path) -> None:
    with pytest.raises(CommandError, match="version 2 is not supported; use 1"):
        read(tmp_path / "plan.json", '{"version": 2, "partitions": []}')
