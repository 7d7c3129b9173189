"""One run of `pykbroker conformance`: probe the broker, select the cases, run them with pytest, and report the results."""

from __future__ import annotations

import io
import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import redirect_stdout
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any

import click
import pytest

from pykbroker.base.installation.install_commands import install_command
from pykbroker.base.processes.programs import split_command
from pykbroker.base.text.addresses import format_address, parse_host_port
from pykbroker.base.text.files import read_text
from pykbroker.base.text.words import parse_list
from pykbroker.cli.common.exit_codes import INTERRUPTED
from pykbroker.cli.common.progress import Progress
from pykbroker.cli.common.tables import print_lines
from pykbroker.cli.conformance_suite.suite_plan import USAGE_ERROR, SuitePlan
from pykbroker.errors import ExitCode
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import ADDRESS_HINT, CommandError
from pykbroker.tools.client.librdkafka import CONSUMER_PROTOCOL_SINCE, is_at_least, upgrade_hint
from wire.messages.metadata import MetadataRequest

if TYPE_CHECKING:
    from pykbroker_conformance.frame.report.results import Results

SUITE_DIRECTORIES = "pykbroker_conformance", "compat-tests"
"""The suite's directory next to this package, in an installed wheel and in a checkout."""

CASES, BEHAVIOUR, CLIENTS = "cases", "cases/behaviour", "clients"
LIBRARIES = {
    "confluent-kafka": {"confluent-kafka": "confluent_kafka"},
    "kafka-python": {"kafka-python": "kafka", "python-snappy": "snappy", "zstandard": "zstandard"},
    "aiokafka": {"aiokafka": "aiokafka"},
}
"""For each client library, the distributions that its scenarios need, with their import names."""

MAX_CASES_WITHOUT_WORKERS = 8  # Workers take a second to start.
MAX_PRINTED_FINDINGS = 10  # in the terminal; the report has all


def run(plan: SuitePlan) -> int:
    """Run the suite and return the exit code, which is 0 if the broker behaves like Kafka."""
    suite = suite_folder()
    chosen = list(select_cases(plan, suite))
    require_libraries(plan.clients)
    if plan.start is not None:
        from pykbroker_conformance.harness.command_broker import broker_name  # noqa: PLC0415

        name = broker_name(split_command(plan.start))
    else:
        name = plan.address = broker_address(plan)
    with TemporaryDirectory() as folder:
        files = {kind: path or os.path.join(folder, kind) for kind, path in plan.reports.items()}
        printed = [files[kind] for kind, path in plan.reports.items() if not path]
        plan.reports = files
        results, code = run_pytest(pytest_arguments(plan, suite, chosen))
        if results is not None and printed:
            click.echo(Path(printed[0]).read_text(encoding="utf-8"))
        elif results is not None:
            from pykbroker_conformance.frame.report.verdict import terminal_summary  # noqa: PLC0415

            print_lines(terminal_summary(results, name, MAX_PRINTED_FINDINGS))
    for warning in results.warnings if results else ():
        click.echo(f"pykbroker: warning: {warning}", err=True)
    if code == 0 and results is not None and not results.has_run_a_check:
        raise CommandError(
            "no check ran, because each one lacks a feature, a setting or an option", USAGE_ERROR
        )
    return code


def broker_address(plan: SuitePlan) -> str:
    """Return the broker's HOST:PORT after checking that it responds."""
    try:
        return probe_broker(plan.address or "", plan.command_config)
    except CommandError as error:
        hint = "give a broker's address: pykbroker conformance HOST:PORT"
        raise CommandError(str(error).replace(ADDRESS_HINT, hint), error.exit_code) from None


def suite_folder() -> Path:
    root = Path(__file__).parents[3]
    return next(root / name for name in SUITE_DIRECTORIES if (root / name / "conftest.py").exists())


def probe_broker(address: str, command_config: str | None) -> str:
    """Check that a broker responds, and return its HOST:PORT. A port alone refers to this machine."""
    try:
        host, port = parse_host_port(address, host="127.0.0.1")
    except ValueError as error:
        raise CommandError(f"{address}: {error}", USAGE_ERROR) from None
    full_address = format_address((host or "localhost", port))
    with Cluster.bootstrap(full_address, command_config) as cluster:
        # Prefer an old version, where a broker has less to get wrong. The suite tests the others.
        for highest in 1, 13:
            if cluster.supports(MetadataRequest, (0, highest)):
                cluster.send(MetadataRequest(topics=[]), versions=(0, highest))
                break
    return full_address


def select_cases(plan: SuitePlan, suite: Path) -> Iterator[str]:
    """Yield the selected cases as pytest node IDs, relative to the suite's directory."""
    named = list(plan.cases)
    if plan.list_file:
        lines = read_text(plan.list_file, "--cases").splitlines()
        named += [line.partition("#")[0].strip() for line in lines if line.partition("#")[0].strip()]
    for case in named:
        yield case_path(case, suite)
    parts = areas(suite)
    for area in parse_list(plan.only or "", ", "):
        if area not in parts:
            raise CommandError(f"--only {area}: the areas are {', '.join(parts)}", USAGE_ERROR)
        yield parts[area]
    if not named and not plan.only:
        yield CASES
        if plan.clients:
            yield CLIENTS


def case_path(case: str, suite: Path) -> str:
    """Resolve a case name from a report, which may omit the common parent directories."""
    name = case.removeprefix("compat-tests/")
    for folder in ("", f"{CASES}/", f"{BEHAVIOUR}/"):
        path = f"{folder}{name}"
        if name.partition("::")[0] and (suite / path.partition("::")[0]).exists():
            return path
    raise CommandError(f"the suite has no {case!r}; a case is named FILE::TEST, as in reports", USAGE_ERROR)


def areas(suite: Path) -> dict[str, str]:
    """Map each area of the suite to its directory."""
    folders = [*(suite / BEHAVIOUR).iterdir(), *(suite / CASES).iterdir(), suite / CLIENTS]
    directories = {
        folder.name: str(folder.relative_to(suite)) for folder in folders if any(folder.glob("test_*.py"))
    }
    return dict(sorted(directories.items()))


def require_libraries(clients: str | None) -> None:
    """Raise CommandError if a requested client library is missing or too old."""
    names = [*LIBRARIES] if clients == "python" else parse_list(clients or "", ", ")
    needed = {pip: package for name in names for pip, package in LIBRARIES.get(name, {}).items()}
    if missing := [pip for pip, package in needed.items() if find_spec(package) is None]:
        raise CommandError(
            f"--clients {clients} needs more packages: {install_command(missing)}", ExitCode.UNAVAILABLE
        )
    if "confluent-kafka" in needed and not is_at_least(CONSUMER_PROTOCOL_SINCE):
        raise CommandError(
            upgrade_hint(f"--clients {clients}", CONSUMER_PROTOCOL_SINCE), ExitCode.UNAVAILABLE
        )


def pytest_arguments(plan: SuitePlan, suite: Path, chosen: Sequence[str]) -> list[str]:
    """Return the command line for pytest."""
    args = [f"--rootdir={suite}", f"--confcutdir={suite}", "-c", os.devnull, "--import-mode=importlib"]
    args += ["--tb=no", "-p", "no:cacheprovider", "-p", "xdist", "-p", "timeout", "--timeout=300"]
    options = {
        "--start": plan.start,
        "--nodes": plan.nodes,
        "--write-known-failures": plan.write_known_failures,
        "--bootstrap": None if plan.start else plan.address,
        "--check-timeout": plan.timeout,
        "--clients": plan.clients,
        "--case-versions": "some" if plan.quick else None,
        "--command-config": plan.command_config,
        "--credentials": plan.credentials,
        "--known-failures": plan.known_failures,
        "--report-html": plan.reports.get("html"),
        "--report-json": plan.reports.get("json"),
        "--junitxml": plan.reports.get("junit"),
    }
    args += [f"{option}={value}" for option, value in options.items() if value]
    args += ["--allow-cluster-changes"] if plan.allow_cluster_changes else []
    args += ["--no-slow-cases"] if plan.quick else []
    args += ["-k", plan.words] if plan.words else []
    args += [f"--listener={each}" for each in plan.listeners]
    is_short = (
        plan.workers is None
        and len(chosen) <= MAX_CASES_WITHOUT_WORKERS
        and all("::" in case for case in chosen)
    )
    cpus = os.cpu_count() or 1
    # Checks mostly wait. With --start, each worker has its own brokers.
    default_workers = max(1, 2 * cpus // (plan.nodes or 1))
    workers = plan.workers or min(8, default_workers)
    args += [] if is_short or workers == 1 else ["-n", str(workers), "--dist=worksteal"]
    return [*args, *(str(suite / case) for case in chosen)]


class SuiteWatcher:
    """A pytest plugin that shows the progress and keeps the results."""

    def __init__(self, progress: Progress) -> None:
        self._progress = progress
        self._failed: set[str] = set()
        self.results: Results | None = None

    def pytest_configure(self, config: pytest.Config) -> None:
        self._config = config

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if self.results is None:
            reporter: Any = self._config.pluginmanager.get_plugin("conformance-reporter")
            self.results = reporter.results
        assert self.results is not None
        if report.failed or hasattr(report, "wasxfail"):
            self._failed.add(report.nodeid)
        finished = len(self.results.checks)
        self._progress.update(f"{finished} of {self.results.collected} checks, {len(self._failed)} failed")


def run_pytest(command_line: list[str]) -> tuple[Results | None, int]:
    """Run pytest in this process, and return the results and the exit code."""
    # Ignore other installed plugins, and the user's pytest settings.
    os.environ["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
    os.environ.pop("PYTEST_ADDOPTS", None)
    os.environ.pop("PYTEST_PLUGINS", None)
    pytest_output = io.StringIO()  # pytest's own output, shown only if it fails
    with Progress(in_logs=True) as progress, redirect_stdout(pytest_output):
        progress.begin("Collecting cases ...")
        watcher = SuiteWatcher(progress)
        code = pytest.main(command_line, plugins=[watcher])
    if code == pytest.ExitCode.NO_TESTS_COLLECTED:
        raise CommandError("no case matches the selection", USAGE_ERROR)
    if watcher.results is None or code == pytest.ExitCode.INTERNAL_ERROR:
        sys.stderr.write(pytest_output.getvalue())
        return None, USAGE_ERROR if code == pytest.ExitCode.USAGE_ERROR else int(code)
    return watcher.results, INTERRUPTED if code == pytest.ExitCode.INTERRUPTED else int(code)
