"""`pykbroker dev` as a container runs it."""

from __future__ import annotations

import gc
import os
import re
import subprocess
import sys
from http.client import HTTPConnection
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient

from pykbroker.cli import main
from pykbroker.testing.dev import DevPlan

PATIENCE_S = 30.0
COMMAND = [sys.executable, "-m", "pykbroker", "dev"]
COMPOSE = Path(__file__).parents[2] / "docs/container/compose.yaml"


def test_the_addresses_of_the_compose_file() -> None:
    """Each side is told the address at which it comes back."""
    variables = dict(re.findall(r"^ +(KAFKA_\w+): (.+)$", COMPOSE.read_text(), re.MULTILINE))
    listeners = variables["KAFKA_LISTENERS"]
    variables["KAFKA_LISTENERS"] = re.sub(r"0\.0\.0\.0:\d+", "127.0.0.1:0", listeners)  # any free ports
    read, write = os.pipe()
    arguments = ["--control", "0.0.0.0:0", "--log-level", "info", "--ready-fd", str(write)]
    dev = subprocess.Popen(
        [*COMMAND, *arguments],
        env=os.environ | variables,
        pass_fds=[write],
        stdout=subprocess.PIPE,
        text=True,
    )
    os.close(write)
    try:
        with open(read) as ready:
            services = ready.read().strip()
        assert dev.stdout is not None
        url = dev.stdout.readline().strip().rpartition("/")[2]
        told = AdminClient({"bootstrap.servers": services}).list_topics(timeout=PATIENCE_S)
        assert [(each.host, each.port) for each in told.brokers.values()] == [("kafka", 9092)]

        connection = HTTPConnection(url, timeout=PATIENCE_S)
        connection.request("GET", "/health", headers={"Host": "kafka:9090"})
        assert connection.getresponse().status == 200
        connection.close()
    finally:
        dev.terminate()
        dev.communicate()


def test_the_usual_control_port(monkeypatch: pytest.MonkeyPatch) -> None:
    """Where `pykbroker fault` asks."""
    plans: list[DevPlan] = []
    monkeypatch.setattr("pykbroker.program_log.configure", lambda _level: None)
    monkeypatch.setattr("pykbroker.testing.dev.run", lambda plan, _console: plans.append(plan) or 0)
    for given in (), ("--control",), ("--control", "--port", "0"), ("--control", "9191"):
        assert main(["dev", *given]) == 0
    gc.enable()  # which the command turns off until the broker is ready
    assert [plan.control for plan in plans] == [None, "9090", "9090", "9191"]


@pytest.mark.parametrize("setting", ["num.partitions=x", "listeners=EXTERNAL://:9093"])
def test_a_setting_that_serve_refuses(setting: str) -> None:
    done = subprocess.run([*COMMAND, "--set", setting], capture_output=True, text=True, timeout=PATIENCE_S)
    assert done.returncode == 78
    assert done.stderr.startswith(f"pykbroker: {setting.partition('=')[0]}=")


STOPPED_WHILE_IT_BEGINS_TO_WAIT = """
import os, signal, sys, threading
from pykbroker.cli import main
from pykbroker.testing import dev

wait = threading.Condition.wait

def interrupted(*arguments):
    if sys._getframe(2).f_code is dev.run.__code__:  # in Event.wait, which holds a lock
        signal.raise_signal(signal.SIGTERM)
    return wait(*arguments)

def ready(*_):
    threading.Condition.wait = interrupted
    threading.Timer(0.2, os.kill, (os.getpid(), signal.SIGTERM)).start()

dev.report_ready = ready
sys.exit(main(["dev", "--port", "0", "--console", "0"]))
"""


def test_it_stops_also_right_after_its_start() -> None:
    done = subprocess.run([sys.executable, "-c", STOPPED_WHILE_IT_BEGINS_TO_WAIT], timeout=PATIENCE_S)
    assert done.returncode == 0
