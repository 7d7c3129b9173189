"""A plugin that aborts the run when a broker that the suite cannot restart becomes unreachable.

Otherwise thousands of failures would hide the check that crashed the broker.
"""

from __future__ import annotations

import socket
import time
from typing import Any

import pytest

from pykbroker_conformance.frame.plugin import Reporter
from pykbroker_conformance.frame.report.verdict import unreachable_notice
from pykbroker_conformance.harness.rawwire import parse_address

RESTART_TIMEOUT_S = 15.0  # Time for a supervisor to restart the broker.
CONNECT_TIMEOUT_S = 5.0
RETRY_INTERVAL_S = 0.2


class Watchdog:
    def __init__(self, address: str, reporter: Reporter, timeout_s: float = RESTART_TIMEOUT_S) -> None:
        self._address = parse_address(address)
        self._reporter = reporter
        self._timeout_s = timeout_s

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_make_scheduler(self, config: pytest.Config, log: Any) -> Any:
        from pykbroker_conformance.frame.scheduling import HostileLastScheduling  # Requires pytest-xdist.

        return HostileLastScheduling(config, log) if config.getoption("dist") == "worksteal" else None

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed and not self._is_reachable():
            self._reporter.record_unreachable_broker(report.nodeid)
            pytest.exit(unreachable_notice(self._reporter.results), returncode=1)

    def _is_reachable(self) -> bool:
        deadline = time.monotonic() + self._timeout_s
        while True:
            try:
                socket.create_connection(self._address, CONNECT_TIMEOUT_S).close()
                return True
            except OSError:
                if time.monotonic() >= deadline:
                    return False
                time.sleep(RETRY_INTERVAL_S)
