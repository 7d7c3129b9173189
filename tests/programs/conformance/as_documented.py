"""Run `pykbroker conformance HOST:PORT` as the README prints it, against brokers with their stock settings.

    python -m tests.programs.conformance.as_documented                          against `pykbroker serve`
    python -m tests.programs.conformance.as_documented cluster kafka-4.4.0      against `pykbroker cluster 3`, then Kafka
    python -m tests.programs.conformance.as_documented --times 2 -- --quick     twice, with further options of the command

The exit code is 1 if a check fails, if the guard refuses a request that its case does not declare, if a run leaves
something on the broker, or if two runs give different results.
"""

from __future__ import annotations

import argparse
import json
import re
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import closing
from itertools import groupby
from pathlib import Path
from typing import Any

from pykbroker_conformance.frame import BrokerInfo, Kafka
from pykbroker_conformance.frame.admin import CLIENT_METRICS, GROUP_CONFIG
from pykbroker_conformance.frame.foreign_changes import INTERNAL_PREFIX
from pykbroker_conformance.frame.housekeeping import listed_groups, listed_topics, listed_transactions
from pykbroker_conformance.frame.polling import NeverTrue, eventually
from pykbroker_conformance.harness.process import BrokerProcess
from pykbroker_conformance.reference import kafka as apache
from tests.support.paths import ROOT
from wire.messages.describe_client_quotas import DescribeClientQuotasRequest
from wire.messages.describe_user_scram_credentials import DescribeUserScramCredentialsRequest
from wire.messages.list_config_resources import ListConfigResourcesRequest

KAFKAS = {f"kafka-{version}": kind for version, kind in apache.VERSIONS.items()}
KAFKAS["kafka-3.9.2-kraft"] = apache.launcher("3.9.2", kraft=True)
BROKERS = ("serve", "cluster", *KAFKAS)
DELETION_TIMEOUT_S = 120  # With ZooKeeper, Kafka deletes topics in the background.


class PlainPykbroker(BrokerProcess):
    """A `pykbroker serve` or `pykbroker cluster 3` without any setting. It runs in its work directory."""

    name = "pykbroker"
    start_timeout_s = 120.0

    def __init__(self, program: Sequence[str], count: int) -> None:
        super().__init__()
        self._program = program
        self._count = count

    def command(self) -> list[str]:
        words = ["serve"] if self._count == 1 else ["cluster", str(self._count)]
        return [*self._program, *words, "--listen", "127.0.0.1:0"]

    def _probe(self) -> bool:
        if ready := re.search(r" ready on ([\d.]+:\d+)\D", self.log()):
            self.bootstrap = ready[1]
        return ready is not None


def new_broker(name: str, program: Sequence[str]) -> BrokerProcess:
    if name in ("serve", "cluster"):
        return PlainPykbroker(program, 1 if name == "serve" else 3)
    kind = KAFKAS[name]
    settings = apache.stock_settings(has_zookeeper=kind is apache.ApacheKafkaWithZooKeeper)
    return kind(settings=settings, tuned_for_speed=True)


def resources(address: str) -> list[str]:
    """List what exists on a broker, except for internal topics and finished transactions."""
    with closing(Kafka(BrokerInfo(address))) as kafka:
        names = [name for name in listed_topics(kafka) if isinstance(name, str)]
        found = [f"topic {name}" for name in names if not name.startswith(INTERNAL_PREFIX)]
        found += [f"group {name!r}" for name in listed_groups(kafka)]
        for state in listed_transactions(kafka):
            if state.transaction_state == "Ongoing":
                found.append(f"open transaction {state.transactional_id}")
        if kafka.announces(ListConfigResourcesRequest, 1):
            request = ListConfigResourcesRequest(resource_types=[GROUP_CONFIG, CLIENT_METRICS])
            found += [f"configuration {row.resource_name}" for row in kafka.request(request).config_resources]
        found += [f"quota {row.entity}" for row in kafka.request(DescribeClientQuotasRequest()).entries]
        users = kafka.request(DescribeUserScramCredentialsRequest(users=None)).results
        return found + [f"user {row.user}" for row in users]


def leftovers(address: str, timeout_s: float = DELETION_TIMEOUT_S) -> list[str]:
    try:
        eventually(lambda: not resources(address), timeout_s, every_s=1)
    except NeverTrue:
        return resources(address)
    return []


def undeclared_refusals(report: dict[str, Any]) -> list[str]:
    return [check["id"] for check in report["checks"] if check["undeclared"]]


def changed_verdicts(first: dict[str, Any], second: dict[str, Any]) -> Iterator[str]:
    before = {check["id"]: check["verdict"] for check in first["checks"]}
    for check in second["checks"]:
        if before.get(check["id"]) != check["verdict"]:
            yield f"{check['id']}: {before.get(check['id'])}, then {check['verdict']}"


def problems_of(name: str, options: argparse.Namespace) -> Iterator[str]:
    """Start the broker, run the command against it, and yield what is wrong."""
    program = [str(options.pykbroker.absolute())]
    reports = []
    with new_broker(name, program) as broker:
        for number in range(1, options.times + 1):
            stem = f"{name}-{number}"
            outputs = ["--output", f"{stem}.html", "--output", f"{stem}.json"]
            command = [*program, "conformance", broker.bootstrap, *outputs, *options.arguments]
            report_file = options.reports / f"{stem}.json"
            report_file.unlink(missing_ok=True)
            if code := subprocess.run(command, cwd=options.reports).returncode:
                yield f"the command exited with {code}"
            if not report_file.exists():
                return
            reports.append(json.loads(report_file.read_text()))
            for check in undeclared_refusals(reports[-1]):
                yield f"{check} needs ClusterChanges()"
            for _, same_kind in groupby(leftovers(broker.bootstrap), key=lambda each: each.split()[0]):
                first, *others = same_kind
                yield f"the run left the {first} and {len(others)} more"
            yield from changed_verdicts(reports[0], reports[-1])


def parse_arguments(words: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("brokers", nargs="*", default=["serve"], metavar="BROKER", help=", ".join(BROKERS))
    installed = Path(sys.executable).with_name("pykbroker")
    parser.add_argument(
        "--pykbroker", type=Path, default=installed, metavar="PATH", help="the command to test"
    )
    parser.add_argument("--times", type=int, default=1, help="number of runs against each broker")
    parser.add_argument("--reports", type=Path, default=ROOT / "build" / "reports", metavar="DIRECTORY")
    end = words.index("--") if "--" in words else len(words)
    options = parser.parse_args(words[:end])
    options.arguments = words[end + 1 :]
    if unknown := [name for name in options.brokers if name not in BROKERS]:
        parser.error(f"unknown broker {', '.join(unknown)}; choose from {', '.join(BROKERS)}")
    return options


def main(words: list[str]) -> int:
    options = parse_arguments(words)
    options.reports.mkdir(parents=True, exist_ok=True)
    count = 0
    for name in options.brokers:
        for problem in problems_of(name, options):
            print(f"{name}: {problem}", flush=True)
            count += 1
    print(f"{count} problems with {', '.join(options.brokers)}; the reports are in {options.reports}")
    return 1 if count else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
