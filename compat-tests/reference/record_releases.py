"""Record the Apache Kafka releases that `pykbroker serve --emulate` can emulate.

python compat-tests/reference/record_releases.py [3.9.2 ...]

Starts each release in KRaft mode and, before 4.0, in ZooKeeper mode, one broker at a time, and rewrites its file in
pykbroker/config/releases. To add a release, add it to RELEASES in kafka.py and run this command.
"""

from __future__ import annotations

import argparse
import json
from pathlib import Path
from typing import Any

from pykbroker.config.emulation import RECORDINGS
from pykbroker_conformance.reference.kafka import RECEIVER, RELEASES, launcher
from pykbroker_conformance.reference.release_probes import describe_release

FIRST_WITH_TELEMETRY = (3, 7)


def record(version: str, mode: str) -> Path:
    major, minor = map(int, version.split(".")[:2])
    settings = {}
    if (major, minor) >= FIRST_WITH_TELEMETRY:
        settings["metric.reporters"] = RECEIVER  # without one, Kafka does not advertise the telemetry APIs
    with launcher(version, kraft=mode == "kraft")(settings=settings) as broker:
        description = {"recorded_from": version, **describe_release(broker.bootstrap)}
    path = Path(RECORDINGS, f"{major}.{minor}-{mode}.json")
    path.write_text(formatted(description))
    return path


def formatted(description: dict[str, Any]) -> str:
    """Return JSON with one line for each API, feature and probe, so that two releases compare well in a diff."""
    sections = []
    for name, value in description.items():
        text = json.dumps(value)
        if isinstance(value, dict) and value:
            lines = (f"    {json.dumps(key)}: {json.dumps(each)}" for key, each in value.items())
            text = "{\n" + ",\n".join(lines) + "\n  }"
        sections.append(f'  "{name}": {text}')
    return "{\n" + ",\n".join(sections) + "\n}\n"


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("versions", nargs="*", default=RELEASES, help="releases to record (default: all)")
    for version in parser.parse_args().versions:
        for mode in ("zookeeper", "kraft") if version < "4" else ("kraft",):
            print(record(version, mode), flush=True)


if __name__ == "__main__":
    main()
