"""Record the Apache Kafka releases that `pykbroker serve --emulate` can emulate.

python compat-tests/reference/record_releases.py [--only behavior|races] [3.9.2 ...]

Starts each release in KRaft mode and, before 4.0, in ZooKeeper mode, one broker at a time, and rewrites its
files in pykbroker/config/releases and tests/exhaustive/config/verdicts. Record the races on a busy machine,
where they are most frequent.
To add a release, add it to RELEASES in kafka.py and run this command.
"""

from __future__ import annotations

import argparse
import json
from contextlib import closing
from pathlib import Path
from typing import Any

from pykbroker.config.emulation import RECORDINGS
from pykbroker_conformance.frame.broker_info import BrokerInfo
from pykbroker_conformance.frame.kafka import Kafka
from pykbroker_conformance.reference import observable, race_probes, setting_probes
from pykbroker_conformance.reference.kafka import RECEIVER, RELEASES, ApacheKafka, launcher
from pykbroker_conformance.reference.release_probes import describe_release

FIRST_WITH_TELEMETRY = (3, 7)
FIRST_WITH_KRAFT_AUTHORIZER = (3, 2)
VERDICTS = Path(RECORDINGS).parents[2] / "tests/exhaustive/config/verdicts"
WITH_VERDICTS = ("2.8", "3.5", "3.9", "4.1", "4.4")
"""The releases whose settings are tried at their bounds, in their default mode."""
START_TIMEOUT_S = 240.0


def minor_of(version: str) -> tuple[int, ...]:
    return tuple(map(int, version.split(".")[:2]))


def new_broker(version: str, mode: str, settings: dict[str, str]) -> ApacheKafka:
    session = "broker.session.timeout.ms" if mode == "kraft" else "zookeeper.session.timeout.ms"
    broker = launcher(version, kraft=mode == "kraft")(settings={session: "10000", **settings})
    broker.start_timeout_s = START_TIMEOUT_S
    return broker


def record_behavior(version: str, mode: str) -> dict[str, Any]:
    """Return the release's description. In its default mode, also write the definitions of its settings."""
    settings = {}
    if minor_of(version) >= FIRST_WITH_TELEMETRY:
        settings["metric.reporters"] = RECEIVER  # without one, Kafka does not advertise the telemetry APIs
    with new_broker(version, mode, settings) as broker:
        description = {"recorded_from": version, **describe_release(broker.bootstrap)}
        if mode == modes_of(version)[0]:
            with closing(Kafka(BrokerInfo(broker.bootstrap))) as kafka:
                record_settings(version, kafka)
    return description


def record_settings(version: str, kafka: Kafka) -> None:
    release = version.rpartition(".")[0]
    defined = setting_probes.definitions(version, kafka)
    write(Path(RECORDINGS, "settings", f"{release}.json"), defined)
    if release in WITH_VERDICTS:
        write(VERDICTS / f"{release}.json", setting_probes.verdicts(kafka, setting_probes.plan(defined)))


def record_races(version: str, mode: str) -> dict[str, Any]:
    settings = race_probes.SETTINGS | dict.fromkeys(
        ("offsets.topic.num.partitions", "transaction.state.log.num.partitions"), "20"
    )
    if mode == "zookeeper":
        settings["authorizer.class.name"] = observable.ACL_AUTHORIZER
    elif minor_of(version) >= FIRST_WITH_KRAFT_AUTHORIZER:
        settings["authorizer.class.name"] = observable.settings()["authorizer.class.name"]
    broker = new_broker(version, mode, settings)
    broker.protocols = (race_probes.SASL,)
    with broker, closing(race_probes.connect(broker.bootstrap, broker.listeners[race_probes.SASL])) as kafka:
        return {"races": race_probes.count_races(kafka)}


PARTS = {"behavior": record_behavior, "races": record_races}


def modes_of(version: str) -> tuple[str, ...]:
    return ("zookeeper", "kraft") if version < "4" else ("kraft",)


def write(path: Path, description: dict[str, Any]) -> None:
    """Write JSON with one line for each API, setting and probe, so that two releases compare well in a diff."""
    sections = []
    for name, value in description.items():
        text = json.dumps(value)
        if isinstance(value, dict) and value:
            lines = (f"    {json.dumps(key)}: {json.dumps(each)}" for key, each in value.items())
            text = "{\n" + ",\n".join(lines) + "\n  }"
        sections.append(f'  "{name}": {text}')
    path.parent.mkdir(exist_ok=True)
    path.write_text("{\n" + ",\n".join(sections) + "\n}\n")
    print(path, flush=True)


def record(version: str, mode: str, part: str) -> None:
    recorded = PARTS[part](version, mode)
    path = Path(RECORDINGS, f"{version.rpartition('.')[0]}-{mode}.json")
    write(path, (json.loads(path.read_text()) if path.exists() else {}) | recorded)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("versions", nargs="*", default=RELEASES, help="releases to record (default: all)")
    parser.add_argument("--only", choices=PARTS, help="record one part, and keep the other")
    arguments = parser.parse_args()
    for version in arguments.versions:
        for mode in modes_of(version):
            for part in [arguments.only] if arguments.only else PARTS:
                record(version, mode, part)


if __name__ == "__main__":
    main()
