"""An emulation gives the probes the same results as the real release gave when it was recorded."""

import inspect
import json
import re
from pathlib import Path

import pytest

from pykbroker.config.behavior import Behavior
from pykbroker.config.emulation import RECORDINGS, recordings
from pykbroker.testing import Broker
from pykbroker_conformance.reference.kafka import RELEASES
from pykbroker_conformance.reference.release_probes import describe_release
from tests.support.paths import ROOT

FILES = sorted(Path(RECORDINGS).glob("*.json"))
KRAFT = {"process.roles": "broker,controller"}
TELEMETRY = {"pykbroker.metrics.listen": "127.0.0.1:0"}

# What docs/testing/emulation.md lists as missing: API name -> the lowest version that pykbroker supports.
MISSING = {
    "LeaderAndIsr": 5,
    "StopReplica": 3,
    "UpdateMetadata": 7,
    "ControlledShutdown": 3,
    "AlterPartition": 2,
    "Envelope": 1,
}


def without_missing(apis: dict[str, list[int]]) -> dict[str, list[int]]:
    lowest = {name: MISSING.get(name, low) for name, (low, _) in apis.items()}
    return {name: [lowest[name], high] for name, (_, high) in apis.items() if lowest[name] <= high}


@pytest.mark.slower(
    keep=[
        "2.8-zookeeper",
        "3.3-kraft",
        "3.6-zookeeper",
        "3.9-kraft",
        "3.9-zookeeper",
        "4.0-kraft",
        "4.4-kraft",
    ]
)
@pytest.mark.parametrize("file", FILES, ids=lambda file: file.stem)
def test_emulation_matches_the_recording(file: Path) -> None:
    recorded = json.loads(file.read_text())
    del recorded["races"]  # tests/unit/races checks these.
    settings = TELEMETRY | (KRAFT if "kraft" in file.stem else {})
    with Broker(settings, emulate=recorded.pop("recorded_from")) as broker:
        found = describe_release(broker.bootstrap_servers)
    assert found == recorded | {"apis": without_missing(recorded["apis"])}
    assert found["behavior"].keys() <= vars(Behavior).keys()


def test_every_release_is_recorded_in_each_of_its_modes() -> None:
    expected = {
        version.rpartition(".")[0]: ["kraft", "zookeeper"] if version < "4" else ["kraft"]
        for version in RELEASES
    }
    assert recordings() == expected


def test_marked_differences_are_those_that_an_emulation_removes() -> None:
    page = (ROOT / "docs/reference/all-differences.md").read_text(encoding="utf-8")
    marked = set(re.findall(r"^\| ([a-z0-9-]+) \|.*†", page, re.M))
    bracketed = re.findall(r"\[([a-z]+-[a-z0-9, -]+)\]", inspect.getsource(Behavior))
    assert marked == {name for names in bracketed for name in names.split(", ")}
