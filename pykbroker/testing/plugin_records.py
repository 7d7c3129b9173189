"""The ini option `kafka_records`. Its files are read once in a session, and loaded into each broker of the fixtures."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

import pytest

from pykbroker.base.machine.clock import SystemClock
from pykbroker.errors import ExitCode, StartError
from pykbroker.testing.patches import suspend_patches
from pykbroker.tools.client.partitioner import MURMUR2, PARTITIONERS
from pykbroker.tools.client.record_files.record_form import RecordForm

if TYPE_CHECKING:
    from pykbroker.testing.broker import Broker
    from pykbroker.testing.data.startup_data import StartupData

OPTION = "kafka_records"
RECORDS: pytest.StashKey[SessionRecords] = pytest.StashKey()


class SessionRecords:
    """The data of one session. It is also a plugin, which prints the notices of the loads, since pytest captures output."""

    def __init__(self, data: StartupData) -> None:
        self.data = data
        self.notices: list[str] = []

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        for notice in dict.fromkeys(self.notices):
            terminalreporter.write_line(f"{OPTION}: {notice}")


@suspend_patches()
def load(config: pytest.Config, broker: Broker) -> None:
    """Load the option's files, if it is set. Raise StartError."""
    if not config.getini(OPTION):
        return
    if RECORDS not in config.stash:
        config.stash[RECORDS] = SessionRecords(read(config))
        config.pluginmanager.register(config.stash[RECORDS])
    records = config.stash[RECORDS]
    registry = broker._registry_client() if records.data.has_schemas else None
    records.data.load(broker, registry, is_persistent=False, notify=records.notices.append)


def read(config: pytest.Config) -> StartupData:
    from pykbroker.testing.data.startup_data import StartupData  # noqa: PLC0415

    # TOML needs the quotes, and an ini file keeps them.
    partitioner = config.getini("kafka_records_partitioner").strip("\"'") or MURMUR2
    if partitioner not in PARTITIONERS:
        raise StartError(
            f"kafka_records_partitioner={partitioner}: give {' or '.join(PARTITIONERS)}", ExitCode.CONFIG
        )
    folder = config.inipath.parent if config.inipath else config.rootpath
    values = []
    for value in config.getini(OPTION):
        topic, equals, path = value.rpartition("=")
        values.append(topic + equals + os.path.join(folder, path))
    return StartupData(
        values, SystemClock().now_ms(), RecordForm(partitioner=partitioner, is_option=True), OPTION
    )
