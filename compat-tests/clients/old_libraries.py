"""A runner for old kafka-python releases, each installed in its own directory."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

from pykbroker_conformance.harness.fetched import install_wheels

SIX = "six==1.17.0"  # See old_kafka_python.py.
SNAPPY = "python-snappy==0.7.3"  # Its dependencies are also pykbroker's.
TIMEOUT_S = 50  # Below the test timeout of 60 s.


def run(release: str, *arguments: str) -> dict[str, Any]:
    """Run old_kafka_python.py with this release and return its results, or raise Unavailable."""
    library = install_wheels(f"kafka-python=={release}", SIX, SNAPPY, timeout_s=TIMEOUT_S)
    environment = {**os.environ, "PYTHONPATH": str(library), "PYTHONWARNINGS": "ignore"}
    command = [sys.executable, str(Path(__file__).with_name("old_kafka_python.py")), *arguments]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=TIMEOUT_S)
    assert done.returncode == 0, done.stderr[-3000:]
    seen: dict[str, Any] = json.loads(done.stdout)
    return seen
