"""A proxy in front of each node's client port, which can hold back the traffic of clients or of other nodes.

Held bytes arrive when the partition heals, as retransmitted packets do. The proxies run in their own process
(relay.py), because replication would otherwise wait for the workloads' interpreter lock.
"""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Sequence

from pykbroker.base.processes.programs import NEW_PROCESS_GROUP
from pykbroker_conformance.faults import relay
from pykbroker_conformance.faults.clients import CLIENT_ID


class Proxies:
    """Forwards `ports[n]` to `targets[n]` on the loopback interface. Raises OSError if the proxies' process exits."""

    def __init__(self, ports: Sequence[int], targets: Sequence[int]) -> None:
        routes = [f"{port}:{target}" for port, target in zip(ports, targets, strict=True)]
        self._process = subprocess.Popen(
            [sys.executable, "-I", relay.__file__, CLIENT_ID, *routes],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            bufsize=0,
            **NEW_PROCESS_GROUP,
        )
        self._wait()

    def block(self, target: int, callers: str) -> None:
        """Block CLIENTS or PEERS. Every connection that is not a workload's counts as a peer's."""
        self._send(f"{target} {callers}")

    def heal(self) -> None:
        self._send("")

    def close(self) -> None:
        self._process.communicate()

    def _send(self, command: str) -> None:
        assert self._process.stdin is not None
        self._process.stdin.write(f"{command}\n".encode())
        self._wait()

    def _wait(self) -> None:
        assert self._process.stdout is not None
        if not self._process.stdout.readline():
            raise OSError("the suite's proxy exited")
