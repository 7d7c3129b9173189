"""A pytest plugin that records the probes which the brokers hit during each check."""

from __future__ import annotations

import json
import mmap
import os
import re
import time
import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.programs.conformance.gaps.probes import HITS_VARIABLE, load_probes

# The directory for the recordings.
OUTPUT_VARIABLE = "CONFORMANCE_RECORDINGS"


class Recorder:
    """Append one JSON line for each check. Each pytest worker has its own brokers, and so its own files."""

    def __init__(self, directory: Path, probe_count: int, nodes: int) -> None:
        self._nodes = nodes
        self._output = directory / f"{uuid.uuid4().hex}.jsonl"
        self._outcomes: set[str] = set()
        hits_file = self._output.with_suffix(".hits")
        hits_file.write_bytes(bytes(probe_count))
        os.environ[HITS_VARIABLE] = str(hits_file)
        with hits_file.open("r+b") as file:
            self._hits = mmap.mmap(file.fileno(), 0)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._outcomes.add(report.outcome)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Iterator[object]:
        self._outcomes.clear()
        started = time.monotonic()
        result = yield
        hits = [match.start() for match in re.finditer(b"\x01", self._hits)]
        for number in hits:
            self._hits[number] = 0
        entry = {
            "id": item.nodeid,
            "nodes": self._nodes,
            "passed": self._outcomes == {"passed"},
            "seconds": time.monotonic() - started,
            "hits": hits,
        }
        with self._output.open("a") as output:
            print(json.dumps(entry), file=output)
        return result


def pytest_configure(config: pytest.Config) -> None:
    directory = Path(os.environ[OUTPUT_VARIABLE])
    directory.mkdir(parents=True, exist_ok=True)
    probes = load_probes(Path(os.environ["PYKBROKER_SOURCE"]))
    config.pluginmanager.register(Recorder(directory, len(probes), config.getoption("--nodes")))
