"""`pykbroker dev` and `pykbroker run` have the records of --records by the time that they are ready."""

import subprocess
import sys
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

import pytest

from pykbroker.testing.control_port.dev import DevBroker
from pykbroker_conformance.harness.process import free_port
from tests.support.processes.process import ServerProcess
from tests.support.waiting import DEADLINE_S

PYKBROKER = [sys.executable, "-m", "pykbroker"]
CONSUME = [*PYKBROKER, "consume", "orders", "--from", "beginning", "--stop-at-end"]


@pytest.fixture
def orders(tmp_path):
    path = tmp_path / "orders.jsonl"
    path.write_text('{"value": {"id": 42}, "partition": 2, "timestamp": "2019-05-01T10:00:00Z"}\n')
    return path


def test_restart_with_a_data_directory_adds_no_duplicates(tmp_path, orders):
    arguments = "--port=0", f"--data-dir={tmp_path / 'data'}", f"--records=orders={orders}"
    for _ in range(2):
        with ServerProcess(tmp_path, *arguments, command="dev", default_options=False) as dev:
            command = [*CONSUME, "--bootstrap-server", dev.start().bootstrap]
            assert subprocess.check_output(command, text=True, timeout=DEADLINE_S) == '{"id": 42}\n'


def test_run_loads_the_records_into_a_cluster(orders):
    command = [*PYKBROKER, "run", "--brokers", "3", "--records", str(orders.parent), "--", *CONSUME]
    assert subprocess.check_output(command, text=True, timeout=DEADLINE_S) == '{"id": 42}\n'


@pytest.mark.parametrize("command", ["dev", "run"])
def test_bad_file_stops_the_startup_with_its_line(orders, command):
    orders.write_text('{"value": "a"}\n{"value": "b",}\n')
    words = [*PYKBROKER, command, "--port=0", f"--records=orders={orders}"]
    done = subprocess.run(words, capture_output=True, text=True, timeout=DEADLINE_S)
    assert (done.returncode, done.stdout) == (65, "")
    assert "orders.jsonl, line 2: invalid JSON" in done.stderr


def test_metrics_port_is_not_ready_before_the_load():
    port = free_port()
    url = f"http://127.0.0.1:{port}/ready"
    opener = build_opener(ProxyHandler({}))
    with DevBroker({"pykbroker.metrics.listen": str(port)}, has_default_host=True) as broker:
        with pytest.raises(HTTPError) as raised:
            opener.open(url, timeout=DEADLINE_S)
        with raised.value as response:
            assert response.read() == b"the broker is loading its records\n"
        broker.report_loaded()
        with opener.open(url, timeout=DEADLINE_S) as response:
            assert response.status == 200
