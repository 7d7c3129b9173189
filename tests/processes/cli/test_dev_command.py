"""`pykbroker dev`, including the way in which a container runs it."""

from __future__ import annotations

import gc
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import trio

from pykbroker.cli import main
from pykbroker.testing.control_port.dev import DevPlan
from pykbroker.testing.simulated.client import Client
from tests.support.json_http import request_json
from tests.support.paths import ROOT
from tests.support.processes.process import ServerProcess
from tests.support.waiting import DEADLINE_S, eventually

COMMAND = [sys.executable, "-m", "pykbroker", "dev"]
COMPOSE = ROOT / "docs/container/compose.yaml"


async def advertised_brokers(address: str) -> Any:
    """Send one Metadata request. A full client would also connect to the advertised host."""
    host, _, port = address.partition(":")
    async with Client(await trio.open_tcp_stream(host, int(port))) as client:
        return (await client.request("Metadata", topics=[])).brokers


def test_compose_file_settings_advertise_the_service_address(tmp_path: Path) -> None:
    environ = dict(re.findall(r"^ +(KAFKA_\w+): (.+)$", COMPOSE.read_text(), re.MULTILINE))
    listeners = environ["KAFKA_LISTENERS"]
    environ["KAFKA_LISTENERS"] = re.sub(r"0\.0\.0\.0:\d+", "127.0.0.1:0", listeners)  # Use any free ports.
    arguments = "--control", "0.0.0.0:0", "--log-level", "info"
    with ServerProcess(tmp_path, *arguments, environ=environ, command="dev", default_options=False) as dev:
        brokers = trio.run(advertised_brokers, dev.start().bootstrap)
        assert [(each.host, each.port) for each in brokers] == [("kafka", 9092)]
        eventually(lambda: "\n" in dev.out)
        control = dev.out.splitlines()[0].rpartition("/")[2]
        assert request_json(f"http://{control}", "GET", "/health", None, {"Host": "kafka:9090"})[0] == 200


def test_control_option_defaults_to_port_9090(monkeypatch: pytest.MonkeyPatch) -> None:
    """That is also the default port of `pykbroker fault`."""
    plans: list[DevPlan] = []
    monkeypatch.setattr("pykbroker.base.program_log.configure", lambda _level: None)
    monkeypatch.setattr("pykbroker.cli.testing.dev.run", lambda plan, _console: plans.append(plan) or 0)
    for given in (), ("--control",), ("--control", "--port", "0"), ("--control", "9191"):
        assert main(["dev", *given]) == 0
    gc.enable()  # The command disables the garbage collector until the broker is ready.
    assert [plan.control for plan in plans] == [None, "9090", "9090", "9191"]


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("setting", ["num.partitions=x", "listeners=EXTERNAL://:9093"])
def test_invalid_setting_exits_with_a_configuration_error(setting: str) -> None:
    done = subprocess.run([*COMMAND, "--set", setting], capture_output=True, text=True, timeout=DEADLINE_S)
    assert done.returncode == 78
    assert done.stderr.startswith(f"pykbroker: {setting.partition('=')[0]}=")


SIGTERM_DURING_WAIT = """
import os, signal, sys, threading
from pykbroker.cli import main
from pykbroker.testing.control_port import dev

wait = threading.Condition.wait

def interrupted(*arguments):
    if sys._getframe(2).f_code is dev.run.__code__:  # Event.wait holds a lock here.
        signal.raise_signal(signal.SIGTERM)
    return wait(*arguments)

def ready(*_):
    threading.Condition.wait = interrupted
    threading.Timer(0.2, os.kill, (os.getpid(), signal.SIGTERM)).start()

dev.report_ready = ready
sys.exit(main(["dev", "--port", "0", "--console", "0"]))
"""


def test_sigterm_right_after_startup_stops_the_command() -> None:
    done = subprocess.run([sys.executable, "-c", SIGTERM_DURING_WAIT], timeout=DEADLINE_S)
    assert done.returncode == 0
