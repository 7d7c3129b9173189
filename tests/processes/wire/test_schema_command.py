"""`python -m wire schema` prints the declarations."""

from __future__ import annotations

import json
import subprocess
import sys

from tests.support.waiting import DEADLINE_S
from tests.support.wire.message_samples import MESSAGES


def test_schema_prints_all_declarations_as_json() -> None:
    output = subprocess.run(
        [sys.executable, "-m", "wire", "schema", "--json"],
        check=True,
        timeout=DEADLINE_S,
        capture_output=True,
    ).stdout
    printed = json.loads(output)["messages"]
    assert [message["name"] for message in printed] == [message.name for message in MESSAGES]
    fetch = next(message for message in printed if message["name"] == "FetchRequest")
    assert (fetch["apiKey"], fetch["validVersions"], fetch["flexibleVersions"]) == (1, "0-18", "12+")
    assert fetch["fields"][0] == {
        "name": "ClusterId",
        "type": "string",
        "versions": "12+",
        "nullableVersions": "0+",
        "tag": 0,
        "taggedVersions": "12+",
        "default": "null",
    }
