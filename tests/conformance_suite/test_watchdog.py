"""An unreachable broker aborts the run, the report names the running checks, and hostile checks run last."""

from __future__ import annotations

import socket
from types import SimpleNamespace

import pytest

from pykbroker_conformance.frame.plugin import Reporter
from pykbroker_conformance.frame.report.areas import areas
from pykbroker_conformance.frame.report.page import page
from pykbroker_conformance.frame.report.results import FAIL, PASS, Result
from pykbroker_conformance.frame.report.verdict import verdict
from pykbroker_conformance.frame.scheduling import HostileLastScheduling
from pykbroker_conformance.frame.watchdog import Watchdog
from tests.support.seeds import seeded_random

FINISHED = "cases/behaviour/admin/a.py::test_finished"
BYSTANDER = "cases/behaviour/admin/a.py::test_bystander[v1]"
GUILTY = "cases/hostile/b.py::test_guilty"
WAITING = "cases/schema/c.py::test_waiting"


@pytest.fixture
def reporter():
    """Return a reporter with one finished check, two running ones and one that has not started."""
    reporter = Reporter(SimpleNamespace(getoption=lambda *_: None))
    reporter.pytest_xdist_node_collection_finished(None, [FINISHED, BYSTANDER, GUILTY, WAITING])
    for check in FINISHED, BYSTANDER, GUILTY:
        reporter.pytest_runtest_logstart(check)
        reporter.results.add(Result(check, "behaviour", PASS))
    reporter.pytest_runtest_logfinish(FINISHED)
    return reporter


def test_unreachable_broker_aborts_the_run(reporter):
    reporter.results.add(Result(BYSTANDER, "behaviour", FAIL, severity="client fails"))
    failed = SimpleNamespace(failed=True, nodeid=BYSTANDER)
    with socket.create_server(("127.0.0.1", 0)) as broker:
        address = f"127.0.0.1:{broker.getsockname()[1]}"
        watchdog = Watchdog(address, reporter, timeout_s=0)
        watchdog.pytest_runtest_logreport(failed)  # The broker is still reachable.
    watchdog.pytest_runtest_logreport(SimpleNamespace(failed=False))
    with pytest.raises(pytest.exit.Exception, match="test_guilty"):
        watchdog.pytest_runtest_logreport(failed)
    reporter.pytest_sessionfinish()
    notice = verdict(reporter.results, address)[0]
    assert (
        ": admin/a.py::test_bystander[v1], hostile/b.py::test_guilty. Checks not run: 2. Use --start"
        in notice
    )
    assert "not test_bystander and not test_guilty" in notice
    counts = {area.name: (area.passed, area.failed, area.skipped.total()) for area in areas(reporter.results)}
    assert counts == {"admin": (1, 1, 0), "hostile": (0, 0, 1), "schema": (0, 0, 1)}
    assert "test_guilty" in page(reporter.results)


def test_interrupted_checks_have_not_passed(reporter):
    reporter.pytest_sessionfinish()
    assert list(reporter.results.checks) == [FINISHED]
    assert verdict(reporter.results, "broker")[0] == "Interrupted with 3 checks remaining."


class Worker:
    """The part of pytest-xdist's worker that a scheduler uses."""

    def __init__(self):
        self.gateway = SimpleNamespace(id="worker")
        self.queue = []
        self.stolen = []
        self.shutting_down = False

    def send_runtest_some(self, indexes):
        self.queue += indexes

    def send_steal(self, indexes):
        self.stolen = indexes

    def shutdown(self):
        self.shutting_down = True


@pytest.mark.parametrize("ordinary", [0, 1, 4, 8, 9, 200])
def test_workers_run_hostile_checks_last(ordinary):
    checks = [f"{FINISHED}[{n}]" for n in range(ordinary)] + [f"{GUILTY}[{n}]" for n in range(100)]
    workers = [Worker() for _ in range(4)]
    scheduler = HostileLastScheduling(SimpleNamespace(getvalue=lambda _: ["4*popen"]))
    for worker in workers:
        scheduler.add_node(worker)
        scheduler.add_node_collection(worker, checks)
    scheduler.schedule()
    rng = seeded_random(ordinary)
    finished = []
    while busy := [worker for worker in workers if worker.queue]:
        worker = rng.choice(busy)
        if stolen := worker.stolen:
            worker.stolen = []
            worker.queue = [index for index in worker.queue if index not in stolen]
            scheduler.remove_pending_tests_from_node(worker, stolen)
        else:
            finished.append(worker.queue.pop(0))
            scheduler.mark_test_complete(worker, finished[-1])
    assert sorted(finished) == list(range(len(checks)))
    assert all(index < ordinary for index in finished[: max(0, ordinary - 4 * len(workers))])
