"""A decoded capture agrees with tshark."""

from __future__ import annotations

import json
import shutil
import subprocess
from collections import defaultdict
from typing import Any

import pytest

from tests.support.cli.fixtures import Run
from tests.support.paths import ROOT

CLIENTS = ROOT / "tests/unit/tools/traffic/clients.pcapng"
"""A capture of confluent-kafka and kafka-python using topics and a group on one broker."""
FIELDS = [
    "frame.number",
    "kafka.len",
    "kafka.correlation_id",
    "kafka.request_key",
    "kafka.request.version",
    "kafka.client_id",
]


@pytest.mark.skipif(shutil.which("tshark") is None, reason="tshark is not installed")
def test_decoded_capture_matches_tshark(run_plain: Run) -> None:
    documents = [
        json.loads(line)
        for line in run_plain("tap", "--read", str(CLIENTS), "--output", "json").out.splitlines()
    ]
    port = documents[0]["broker"].rpartition(":")[2]
    command = ["tshark", "-r", str(CLIENTS), "-d", f"tcp.port=={port},kafka", "-Y", "kafka", "-T", "fields"]
    for field in FIELDS:
        command += ["-e", field]
    done = subprocess.run(command, check=True, capture_output=True, text=True)
    theirs = {int(line.split("\t")[0]): line.split("\t")[1:] for line in done.stdout.splitlines()}
    found: dict[int, list[list[Any]]] = defaultdict(list)
    for row in documents:
        requests = [
            row["request_bytes"],
            row["correlation_id"],
            row["api_key"],
            row["version"],
            row["client_id"],
        ]
        found[row["request_packet"]].append(requests)
        found[row["answer_packet"]].append([row["answer_bytes"], row["correlation_id"]])
    ours = {
        number: [",".join(map(str, cells)) for cells in zip(*rows, strict=True)]
        for number, rows in found.items()
    }
    assert len(ours) > 80
    assert {number: cells + [""] * (5 - len(cells)) for number, cells in sorted(ours.items())} == theirs
