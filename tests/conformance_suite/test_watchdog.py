"""An unreachable broker aborts the run, and the report names the last check."""

from __future__ import annotations

import socket
from types import SimpleNamespace

import pytest

from pykbroker_conformance.frame.report.results import Results
from pykbroker_conformance.frame.report.verdict import verdict
from pykbroker_conformance.frame.watchdog import Watchdog


def test_unreachable_broker_aborts_the_run() -> None:
    reporter = SimpleNamespace(results=Results())
    reporter.results.collected = 7
    failed = SimpleNamespace(failed=True, nodeid="cases/hostile/a.py::test_x")
    with socket.create_server(("127.0.0.1", 0)) as broker:
        address = f"127.0.0.1:{broker.getsockname()[1]}"
        lifeline = Watchdog(address, reporter, timeout_s=0)
        lifeline.pytest_runtest_logreport(failed)  # The broker is still reachable.
    lifeline.pytest_runtest_logreport(SimpleNamespace(failed=False))
    with pytest.raises(pytest.exit.Exception, match=r"since cases/hostile/a\.py::test_x"):
        lifeline.pytest_runtest_logreport(failed)
    assert (
        "The broker became unreachable after hostile/a.py::test_x, with 7 checks remaining."
        in verdict(reporter.results, address)[0]
    )
