"""Run the conformance suite against each available broker, and update docs/generated/conformance.md.

    python -m tests.programs.conformance.results                          all brokers, one at a time
    python -m tests.programs.conformance.results tansu kfake              only these; the others keep their results
    python -m tests.programs.conformance.results pykbroker-x3             a cluster of three pykbrokers
    python -m tests.programs.conformance.results --cases compat-tests/cases/schema --page FILE     some cases, into FILE
    python -m tests.programs.conformance.results pykbroker --times 10     ten runs, listing the checks whose outcome varies
    python -m tests.programs.conformance.results --only-page tansu        no run; use the cached report
    python -m tests.programs.conformance.results --details                no run; print all cached results

The details go to build/conformance/results.md, and each broker's last JSON report is cached in
compat-tests/.cache/results/. For pykbroker and Apache Kafka, the checks that need several brokers are rerun on a
cluster of three.
"""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
import tempfile
from collections.abc import Collection, Iterable, Sequence
from datetime import UTC, datetime
from importlib.metadata import version
from pathlib import Path
from typing import Any

from pykbroker_conformance.brokers import PEERS, Unavailable
from pykbroker_conformance.frame.needs import TOO_FEW_BROKERS
from pykbroker_conformance.frame.report.comparison import Entry, Run, comparison, entries_on, summary
from pykbroker_conformance.frame.report.results import NOT_OBSERVABLE
from pykbroker_conformance.harness.process import BrokerProcess, PykbrokerProcess, StartFailed
from pykbroker_conformance.reference import kafka
from tests.programs.conformance.mutants import score
from tests.programs.conformance.mutants.bugs import BUGS
from tests.support.paths import ROOT

SUITE = ROOT / "compat-tests"
CACHE = SUITE / ".cache" / "results"
PAGE = ROOT / "build" / "conformance" / "results.md"
SUMMARY = ROOT / "docs" / "generated" / "conformance.md"
CHECK_TIMEOUT_S = 8
STOP_S = 300  # Grace period after --minutes.

CLUSTER = 3  # For the checks that need several brokers.
AS_CLUSTER = f"-x{CLUSTER}"  # Suffix of a cluster's name.

KAFKAS = {f"kafka-{version}": kind for version, kind in kafka.VERSIONS.items()}
SINGLE_BROKERS: dict[str, type[BrokerProcess]] = {"pykbroker": PykbrokerProcess, **KAFKAS}
CLUSTERS = {name + AS_CLUSTER: kind for name, kind in SINGLE_BROKERS.items()}
BROKERS = SINGLE_BROKERS | CLUSTERS | PEERS  # In the page's order.


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("brokers", nargs="*", metavar="NAME", help=", ".join(BROKERS))
    parser.add_argument("--cases", metavar="PATH", help="run only these cases")
    parser.add_argument("--workers", type=int, default=2)
    parser.add_argument("--minutes", type=float, default=30.0, help="time limit for each broker")
    parser.add_argument("--times", type=int, default=1, help="number of runs; the page shows the last")
    parser.add_argument("--page", type=Path, default=PAGE, metavar="FILE")
    parser.add_argument("--only-page", action="store_true")
    parser.add_argument("--details", action="store_true")
    options = parser.parse_args()
    if unknown := [name for name in options.brokers if name not in BROKERS]:
        parser.error(f"unknown broker {', '.join(unknown)}; choose from {', '.join(BROKERS)}")
    return options


def broker_options(name: str) -> list[str]:
    if name in PEERS:
        return ["--peer", name, "--check-timeout", str(CHECK_TIMEOUT_S)]
    kind = name.removesuffix(AS_CLUSTER)
    reference = ["--reference", kind.removeprefix("kafka-")] if kind in KAFKAS else []
    return [*reference, *(["--nodes", str(CLUSTER)] if name in CLUSTERS else [])]


def test_paths(name: str) -> list[str]:
    """Return the test paths. Other brokers skip the client scenarios, which would mostly time out."""
    return [str(SUITE / "cases"), *([] if name in PEERS else [str(SUITE / "clients")])]


def unavailable_reason(name: str) -> str | None:
    """Return why the broker cannot start on this machine, or None."""
    try:
        with BROKERS[name]():
            return None
    except (Unavailable, StartFailed) as error:
        return str(error).strip()


def run(name: str, options: argparse.Namespace) -> None:
    """Test one broker and cache its report."""
    report = CACHE / f"{name}.json"
    if why := unavailable_reason(name):
        report.write_text(json.dumps(unavailable(name, why), indent=1) + "\n")
        print(f"{name}: {why}", flush=True)
        return
    verdicts: dict[str, set[str]] = {}
    for number in range(options.times):
        data = run_suite(name, options)
        for check in data["checks"]:
            verdicts.setdefault(check["id"], set()).add(check["verdict"])
        data["suite_version"] = version("pykbroker")
        data["runs"] = number + 1
        data["unsteady"] = sorted(check for check, outcomes in verdicts.items() if len(outcomes) > 1)
        report.write_text(json.dumps(data, indent=1) + "\n")
        print(f"{name}, run {number + 1}: {len(data['unsteady'])} checks changed their outcome", flush=True)
        for check in data["unsteady"]:
            print(f"    {check}: {', '.join(sorted(verdicts[check]))}", flush=True)


def run_suite(name: str, options: argparse.Namespace) -> dict[str, Any]:
    data = run_pytest(
        name, [options.cases] if options.cases else test_paths(name), broker_options(name), options
    )
    if name not in PEERS and (left := checks_needing_cluster(data)):
        replace(data, run_pytest(name, left, [*broker_options(name), "--nodes", str(CLUSTER)], options))
    return data


def run_pytest(
    name: str, cases: Sequence[str], broker_options: Sequence[str], options: argparse.Namespace
) -> dict[str, Any]:
    with tempfile.TemporaryDirectory(prefix="results-") as folder:
        fresh = Path(folder) / "report.json"
        command = [sys.executable, "-m", "pytest", "-q", "--tb=no", "--no-header", "-p", "no:cacheprovider"]
        command += ["-n", str(options.workers), "--dist", "worksteal", f"--report-json={fresh}"]
        command += [f"--minutes={options.minutes}", *broker_options, *cases]
        code = subprocess.run(command, cwd=ROOT, timeout=options.minutes * 60 + STOP_S).returncode
        if not fresh.exists():
            sys.exit(f"{name}: pytest exited with code {code} and wrote no report")
        read: dict[str, Any] = json.loads(fresh.read_text())
        return read


def checks_needing_cluster(data: dict[str, Any]) -> list[str]:
    """Return the checks that were skipped for lack of brokers."""
    return [
        check["id"]
        for check in data["checks"]
        if check["verdict"] == NOT_OBSERVABLE and check["reason"].startswith(TOO_FEW_BROKERS)
    ]


def replace(data: dict[str, Any], later: dict[str, Any]) -> None:
    """Replace results with those of a later run."""
    found = {check["id"]: check for check in later["checks"]}
    data["checks"] = [found.get(check["id"], check) for check in data["checks"]]
    data["duration_s"] += later["duration_s"]


def unavailable(name: str, why: str) -> dict[str, object]:
    date = datetime.now(UTC).strftime("%Y-%m-%d %H:%M UTC")
    return {"broker": {"name": name, "version": ""}, "date": date, "unavailable": why}


def cached_entries(names: Collection[str]) -> list[Entry]:
    """Return the results of those of the brokers that have a cached report."""
    reports = {name: CACHE / f"{name}.json" for name in BROKERS if name in names}
    return [
        Entry.of(Run.read(name, json.loads(report.read_text())))
        for name, report in reports.items()
        if report.exists()
    ]


def summary_page(updates: Iterable[Entry]) -> str:
    """Return the manual's page with these results. The other brokers keep theirs."""
    entries = {entry.name: entry for entry in (*entries_on(SUMMARY.read_text()), *updates)}
    in_order = [entries[name] for name in BROKERS if name in entries]
    return summary(in_order, score.totals(score.read(score.FILE), BUGS))


def main() -> int:
    options = arguments()
    if options.details:
        mutation_score = score.table(score.read(score.FILE), BUGS)
        print(comparison(cached_entries(BROKERS), mutation_score), end="")
        return 0
    names = options.brokers or list(BROKERS)
    CACHE.mkdir(parents=True, exist_ok=True)
    if not options.only_page:
        for name in names:
            run(name, options)
    entries = cached_entries(names)
    options.page.parent.mkdir(parents=True, exist_ok=True)
    options.page.write_text(comparison(entries, None))
    if options.page == PAGE:
        SUMMARY.write_text(summary_page(entries))
    return 0


if __name__ == "__main__":
    sys.exit(main())
