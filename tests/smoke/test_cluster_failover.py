"""`pykbroker cluster` loses a leader, and its clients continue."""

from __future__ import annotations

import re
import signal
import subprocess
import sys
from pathlib import Path

from tests.support.processes.process import ServerProcess, parse_address
from tests.support.processes.socket_client import SocketClient, produce_to_any
from tests.support.waiting import DEADLINE_S, eventually

KILLED = 1 if sys.platform == "win32" else -signal.SIGKILL
"""The exit code of a killed broker."""


def is_listening(address: str) -> bool:
    try:
        with SocketClient(parse_address(address)):
            return True
    except ConnectionRefusedError:
        return False


def test_killed_broker_fails_over_and_is_restarted(tmp_path: Path) -> None:
    cluster = ServerProcess(
        tmp_path,
        *("2", "--kill-one", "--log-level", "info"),
        command="cluster",
        stdin=subprocess.PIPE,
    )
    try:
        cluster.start()
        brokers = cluster.bootstrap.split(",")
        assert len(brokers) == 2
        with SocketClient(parse_address(brokers[0])) as client:
            controller = client.call("Metadata", 12, topics=None).controller_id
        with SocketClient(parse_address(brokers[controller])) as client:
            assert client.create_topic("t", replicas=2) == 0
        eventually(lambda: produce_to_any(brokers, "t"))
        assert cluster.process.stdin is not None
        with cluster.process.stdin as stdin:
            stdin.write(b"\n")
        eventually(lambda: "new leaders after" in cluster.out)
        eventually(lambda: produce_to_any(brokers, "t"))
        killed = re.search(r"Killed broker (\d), which led", cluster.out)
        assert killed
        restart_notice = f"broker {killed[1]}, which exited with code {KILLED}"
        eventually(lambda: any(restart_notice in line for line in cluster.warnings_and_errors()))
        if sys.platform == "win32":  # Its brokers exit shortly after it, however it ends.
            cluster.process.kill()
            eventually(lambda: not any(map(is_listening, brokers)))
        else:
            cluster.process.send_signal(signal.SIGINT)
            assert cluster.process.wait(DEADLINE_S) == 130
            assert not any(map(is_listening, brokers))
    finally:
        cluster.kill()
