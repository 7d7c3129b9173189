"""`pykbroker tap` between clients and a broker."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from pykbroker.testing import Broker
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.traffic.viewer import print_notice
from tests.support.cli.fixtures import Run
from tests.support.traffic.running_tap import RunningTap
from wire.messages.metadata import MetadataRequest


@pytest.fixture
def tapped(broker: Broker) -> Iterator[RunningTap]:
    made = RunningTap(broker.bootstrap_servers)
    yield made
    made.close()


def test_clients_keep_using_the_tap_after_bootstrap(
    tapped: RunningTap, run_plain: Run, broker: Broker
) -> None:
    where = ["--bootstrap-server", tapped.address]
    assert run_plain("topic", "create", "orders", *where).code == 0
    assert run_plain("produce", "orders", "a book", *where).code == 0
    assert run_plain("consume", "orders", "--stop-at-end", *where).out == "a book\n"
    tapped.close()
    summaries = tapped.summaries()
    found = {summary.api: summary for summary in summaries}
    assert {"CreateTopics", "Produce", "Fetch"} <= found.keys(), (
        "requests to the leader must pass through the tap too"
    )
    assert [(place.topic, place.partition) for place in found["Produce"].partitions] == [("orders", 0)]
    assert sum(each.records for each in summaries if each.api == "Fetch") == 1
    assert tapped.notices == []


def test_unreachable_broker_is_reported(run_plain: Run) -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))  # The port is reserved, but refuses connections.
        tapped = RunningTap(f"127.0.0.1:{unused.getsockname()[1]}")
        done = run_plain("topics", "--bootstrap-server", tapped.address)
        tapped.close()
    assert done.code == 69
    assert "cannot connect to" in tapped.notices[0]


def test_tap_connects_to_a_broker_with_sasl_over_tls(run_plain: Run, tmp_path: Path) -> None:
    with Broker(sasl="SCRAM-SHA-256", tls=True) as secured:
        settings = secured.client_settings().items()
        path = tmp_path / "client.properties"
        path.write_text(
            "".join(f"{name}={value}\n" for name, value in settings if name != "bootstrap.servers")
        )
        tapped = RunningTap(secured.bootstrap_servers, str(path))
        assert run_plain("topic", "create", "orders", "--bootstrap-server", tapped.address).code == 0
        tapped.close()
        assert "orders" in secured.topics
    assert "CreateTopics" in [summary.api for summary in tapped.summaries()]


def test_tap_keeps_forwarding_when_stdout_is_closed(broker: Broker) -> None:
    program = "import sys; from pykbroker.cli import main; sys.exit(main())"
    options = ["--upstream", broker.bootstrap_servers, "--listen", "127.0.0.1:0"]
    command = [sys.executable, "-c", program, "tap", *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        assert process.stderr is not None
        address = process.stderr.readline().split()[3]
        with Cluster.bootstrap(address, None) as client:
            assert "ApiVersions" in process.stdout.readline()
            process.stdout.close()
            client.nodes()
            assert "Cannot print any more (Broken pipe)" in process.stderr.readline()
            assert client.metadata(MetadataRequest(topics=[])).brokers
        assert process.wait() == 1


def test_notice_to_a_closed_stderr_is_ignored(monkeypatch: pytest.MonkeyPatch) -> None:
    """As in `pykbroker tap 2>&1 | less` after the pager has exited."""
    reader, writer = os.pipe()
    os.close(reader)
    with os.fdopen(writer, "w") as stderr:
        monkeypatch.setattr(sys, "stderr", stderr)
        print_notice("Cannot print any more")


def test_tap_command_prints_requests_and_exits_on_ctrl_c(run_plain: Run, broker: Broker) -> None:
    program = "import sys; from pykbroker.cli import main; sys.exit(main())"
    options = ["--upstream", broker.bootstrap_servers, "--listen", "127.0.0.1:0", "--api", "metadata"]
    command = [sys.executable, "-c", program, "tap", *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        assert process.stderr is not None
        words = process.stderr.readline().split()
        assert words[:3] == ["pykbroker:", "clients", "of"]
        assert run_plain("topics", "--bootstrap-server", words[3]).code == 0
        assert process.stdout.readline().split()[-2:] == ["all", "topics"]
        process.send_signal(signal.SIGINT)
        assert process.wait() == 130
        assert process.stderr.read().strip() == ""
