"""One run of the conformance suite for `pykbroker conformance`: the broker is tried, the cases are chosen, pytest asks them,
and people see how far it is and what came of it.
"""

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

from pykbroker.cli.conformance import SuitePlan
from pykbroker.cli.progress import Progress
from pykbroker.cli.serve import INTERRUPTED
from pykbroker.cli.tables import say_lines
from pykbroker.client.cluster import Cluster
from pykbroker.client.failure import OTHER_ADDRESS, Failed
from pykbroker.errors import ExitCode
from pykbroker.machine.programs import quoted, words_of
from pykbroker.text.addresses import address_of, host_and_port
from pykbroker.text.files import read_text
from pykbroker.text.words import list_of
from wire.messages.metadata import MetadataRequest

if TYPE_CHECKING:
    from pykbroker_conformance.frame.report.results import Results

PLACES = "pykbroker_conformance", "compat-tests"
"""Beside this package: in an installed wheel, and in a checkout."""

CASES, BEHAVIOUR, CLIENTS = "cases", "cases/behaviour", "clients"
LIBRARIES = {
    "confluent-kafka": {"confluent-kafka": "confluent_kafka"},
    "kafka-python": {"kafka-python": "kafka", "python-snappy": "snappy", "zstandard": "zstandard"},
    "aiokafka": {"aiokafka": "aiokafka"},
}
"""Client library -> what pip has to install for its scenarios, and the package by which that is found."""

WRONG_USAGE = 2  # exit code
FEW = 8  # cases that are asked without workers, which take a second to start
SHOWN = 10  # findings in the terminal; the report has all


def run(plan: SuitePlan) -> int:
    """The exit code: 0 if the broker answers as Kafka does."""
    suite = suite_folder()
    chosen = list(chosen_cases(plan, suite))
    require_libraries(plan.clients)
    if plan.start is not None:
        name, broker = program_of(plan.start), f"--start {quoted(plan.start)}"
    else:
        name = broker_address(plan)
        plan.address, broker = name, quoted(name)
    with TemporaryDirectory() as folder:
        files = {kind: path or os.path.join(folder, kind) for kind, path in plan.reports.items()}
        printed = [files[kind] for kind, path in plan.reports.items() if not path]
        plan.reports = files
        results, code = ask(arguments(plan, suite, chosen))
        if results is not None and printed:
            click.echo(Path(printed[0]).read_text())
        elif results is not None:
            from pykbroker_conformance.frame.report.verdict import in_terminal

            say_lines(in_terminal(results, name, SHOWN, broker))
    return code


def program_of(command: str) -> str:
    try:
        words = words_of(command)
    except ValueError as error:
        raise Failed(f"--start {command}: {error}", WRONG_USAGE) from None
    if not words:
        raise Failed("--start: give the command that starts the broker", WRONG_USAGE)
    return os.path.basename(words[0])


def broker_address(plan: SuitePlan) -> str:
    """The broker's whole address, where one answers."""
    try:
        return reach(plan.address or "", plan.command_config)
    except Failed as error:
        here = "say where a broker is: pykbroker conformance HOST:PORT"
        raise Failed(str(error).replace(OTHER_ADDRESS, here), error.exit_code) from None


def suite_folder() -> Path:
    beside = Path(__file__).parents[2]
    for name in PLACES:
        if (beside / name / "conftest.py").exists():
            return beside / name
    raise Failed(
        "this installation has no conformance suite; take pykbroker's wheel, or a checkout",
        ExitCode.UNAVAILABLE,
    )


def reach(address: str, command_config: str | None) -> str:
    """The whole address; a port alone is one of this machine. Raises: StartError if no broker answers as one there."""
    try:
        host, port = address_of(address, host="127.0.0.1")
    except ValueError as error:
        raise Failed(f"{address}: {error}", WRONG_USAGE) from None
    where = host_and_port((host or "localhost", port))
    with Cluster.reach(where, command_config) as cluster:
        # In an old version, where there is less to get wrong: the suite will see to the others.
        for highest in 1, 13:
            if cluster.serves(MetadataRequest, (0, highest)):
                cluster.ask(MetadataRequest(topics=[]), versions=(0, highest))
                break
    return where


def chosen_cases(plan: SuitePlan, suite: Path) -> Iterator[str]:
    """As pytest takes them, below the suite's folder."""
    named = list(plan.cases)
    if plan.list_file:
        lines = read_text(plan.list_file, "--cases").splitlines()
        named += [line.partition("#")[0].strip() for line in lines if line.partition("#")[0].strip()]
    for case in named:
        yield case_path(case, suite)
    parts = areas(suite)
    for area in list_of(plan.only or "", ", "):
        if area not in parts:
            raise Failed(f"--only {area}: the suite has {', '.join(parts)}", WRONG_USAGE)
        yield parts[area]
    if not named and not plan.only:
        yield CASES
        if plan.clients:
            yield CLIENTS


def case_path(case: str, suite: Path) -> str:
    """A case as reports name it, also without the folders that many share."""
    name = case.removeprefix("compat-tests/")
    file, colons, test = name.partition("::")
    for folder in ("", f"{CASES}/", f"{BEHAVIOUR}/"):
        if file and (suite / f"{folder}{file}").exists():
            return f"{folder}{file}{colons}{test}"
    raise Failed(f"the suite has no {case!r}; a case is named FILE::TEST, as in reports", WRONG_USAGE)


def areas(suite: Path) -> dict[str, str]:
    """Name of a part of the suite -> its folder."""
    folders = [*(suite / BEHAVIOUR).iterdir(), *(suite / CASES).iterdir(), suite / CLIENTS]
    found = {
        folder.name: str(folder.relative_to(suite)) for folder in folders if any(folder.glob("test_*.py"))
    }
    return dict(sorted(found.items()))


def require_libraries(clients: str | None) -> None:
    """Raises: Failed for a library that is not installed."""
    names = [*LIBRARIES] if clients == "python" else list_of(clients or "", ", ")
    needed = {pip: package for name in names for pip, package in LIBRARIES.get(name, {}).items()}
    if missing := [pip for pip, package in needed.items() if find_spec(package) is None]:
        from pykbroker.machine.installing import to_add

        raise Failed(f"--clients {clients} needs more: {to_add(missing)}", ExitCode.UNAVAILABLE)
    if "confluent-kafka" in needed:
        from pykbroker.client.librdkafka import CONSUMER_PROTOCOL_SINCE, is_at_least, upgrade_hint

        if not is_at_least(CONSUMER_PROTOCOL_SINCE):
            raise Failed(upgrade_hint(f"--clients {clients}", CONSUMER_PROTOCOL_SINCE), ExitCode.UNAVAILABLE)


def arguments(plan: SuitePlan, suite: Path, chosen: Sequence[str]) -> list[str]:
    """The command line of pytest."""
    found = [f"--rootdir={suite}", f"--confcutdir={suite}", "-c", os.devnull, "--import-mode=importlib"]
    found += ["--tb=no", "-p", "no:cacheprovider", "-p", "xdist", "-p", "timeout", "--timeout=300"]
    options = {
        "--start": plan.start,
        "--bootstrap": None if plan.start else plan.address,
        "--check-timeout": plan.patience,
        "--clients": plan.clients,
        "--case-versions": "some" if plan.quick else None,
        "--command-config": plan.command_config,
        "--credentials": plan.credentials,
        "--known-failures": plan.known_failures,
        "--report-html": plan.reports.get("html"),
        "--report-json": plan.reports.get("json"),
        "--junitxml": plan.reports.get("junit"),
    }
    found += [f"{option}={value}" for option, value in options.items() if value]
    found += ["-k", plan.words] if plan.words else []
    found += [f"--listener={each}" for each in plan.listeners]
    is_short = plan.workers is None and len(chosen) <= FEW and all("::" in case for case in chosen)
    processors = os.cpu_count() or 1
    at_once = processors if plan.start else 2 * processors  # with `start` each has a broker of its own
    workers = plan.workers or min(8, at_once)
    found += [] if is_short or workers == 1 else ["-n", str(workers), "--dist=worksteal"]
    return [*found, *(str(suite / case) for case in chosen)]


class SuiteWatcher:
    """The plugin of pytest that tells people how far the run is, and keeps its results."""

    def __init__(self, progress: Progress) -> None:
        self._progress = progress
        self.results: Results | None = None

    def pytest_configure(self, config: pytest.Config) -> None:
        self._config = config

    def pytest_runtest_logreport(self) -> None:
        if self.results is None:
            reporter: Any = self._config.pluginmanager.get_plugin("conformance-reporter")
            self.results = reporter.results
        assert self.results is not None
        asked, failed = len(self.results.checks), len(self.results.failures())
        self._progress.tell(f"{asked} of {self.results.collected} checks, {failed} failed")


def ask(command_line: list[str]) -> tuple[Results | None, int]:
    """Runs pytest in this process; what came of it, and the exit code."""
    # What else is installed beside us, and what its users set for their own tests, has no say here.
    os.environ["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
    os.environ.pop("PYTEST_ADDOPTS", None)
    os.environ.pop("PYTEST_PLUGINS", None)
    said = io.StringIO()  # what pytest prints for people who write tests
    with Progress(in_logs=True) as progress, redirect_stdout(said):
        progress.begin("reading the cases ...")
        watcher = SuiteWatcher(progress)
        code = pytest.main(command_line, plugins=[watcher])
    if code == pytest.ExitCode.NO_TESTS_COLLECTED:
        raise Failed("no case has these words in its name", WRONG_USAGE)
    if watcher.results is None or code == pytest.ExitCode.INTERNAL_ERROR:
        sys.stderr.write(said.getvalue())
        return None, WRONG_USAGE if code == pytest.ExitCode.USAGE_ERROR else int(code)
    return watcher.results, INTERRUPTED if code == pytest.ExitCode.INTERRUPTED else int(code)
