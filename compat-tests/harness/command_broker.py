"""A broker that the suite starts with the user's command: `--start './broker --port {port} --data {data}'`."""

from __future__ import annotations

import os
import re
import socket
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path
from typing import IO, NamedTuple

from pykbroker.base.processes.programs import ProcessGroup, split_command
from pykbroker_conformance.harness import rawwire
from pykbroker_conformance.harness.process import BrokerProcess, StartFailed, free_port

PORT, PORTS, PROXY_PORT = "{port}", "{ports}", "{proxy_port}"
PLACEHOLDER = re.compile(r"\{(port|data|id|ports|peer_ports|proxy_port)\}")
RETRY_INTERVAL_S = 0.02
LAUNCHER = re.compile(r"((ba|da|k|z|pw)?sh|powershell|env|exec|py|python[\d.]*|node|ruby|perl|java)(\.exe)?")
OPTIONS_WITH_VALUE = "-cp", "-classpath", "--class-path", "-o", "-W", "-X"


def broker_name(words: Sequence[str]) -> str:
    """Return a name for reports: that of the command's program, or of the script that an interpreter runs."""
    name = os.path.basename(words[0])
    for index, word in enumerate(words[1:] if LAUNCHER.fullmatch(name) else (), 1):
        if words[index - 1] == "-c":
            return broker_name(["sh", *_script_words(word)]) if name.endswith("sh") else name
        if not word.startswith("-") and "=" not in word and words[index - 1] not in OPTIONS_WITH_VALUE:
            return broker_name(words[index:])
    return name


def _script_words(script: str) -> list[str]:
    try:
        return split_command(script)
    except ValueError:  # A comment or a here-document can contain a single quote.
        return script.split()


class NodePorts(NamedTuple):
    """The ports of all nodes, in the order of their IDs: for clients, and for traffic inside the cluster.

    `proxies` is empty unless the suite has a proxy in front of each client port.
    """

    clients: tuple[int, ...]
    peers: tuple[int, ...]
    proxies: tuple[int, ...] = ()

    @classmethod
    def allocate(cls, count: int, with_proxies: bool = False) -> NodePorts:
        ports: dict[int, None] = {}
        while len(ports) < (3 if with_proxies else 2) * count:
            ports[free_port()] = None
        found = tuple(ports)
        return cls(found[:count], found[count : 2 * count], found[2 * count :])


class CommandBroker(BrokerProcess):
    """A broker process whose command is split as a shell would, and run in the current directory without one.

    Args:
        node_id: The value of `{id}`, counted from 1.
        ports: Those of the whole cluster. The default is a cluster of one node.
    """

    start_timeout_s = 60.0

    def __init__(
        self, command: str, work_dir: Path | None = None, node_id: int = 1, ports: NodePorts | None = None
    ) -> None:
        self._arguments = split_command(command)
        if not any(PORT in argument or PORTS in argument for argument in self._arguments):
            raise ValueError(f"the command must contain {PORT}, for example: broker --port {PORT}")
        self.name = broker_name(self._arguments)
        super().__init__(work_dir)
        self.cwd = Path.cwd()
        self._node_id, self._ports = node_id, ports or NodePorts.allocate(1)

    def command(self) -> list[str]:
        self.bootstrap = self.bootstrap or f"127.0.0.1:{self._ports.clients[self._node_id - 1]}"
        data = self.work_dir / "data"
        data.mkdir(exist_ok=True)
        values = {
            "port": self.bootstrap.rpartition(":")[2],
            "data": str(data),
            "id": str(self._node_id),
            "ports": ",".join(map(str, self._ports.clients)),
            "peer_ports": ",".join(map(str, self._ports.peers)),
        }
        proxies = self._ports.proxies
        values["proxy_port"] = str(proxies[self._node_id - 1]) if proxies else values["port"]
        return [PLACEHOLDER.sub(lambda found: values[found[1]], argument) for argument in self._arguments]

    def _launch(self, log: IO[bytes]) -> subprocess.Popen[bytes]:
        process = super()._launch(log)
        self._group = ProcessGroup(process)  # The command may be a script whose child is the broker.
        return process

    def _probe(self) -> bool:
        """Require only ApiVersions. The checks report any other defect."""
        rawwire.api_versions(self.bootstrap)
        return True

    def wait_ready(self) -> None:
        try:
            super().wait_ready()
        except StartFailed:
            # Its whole process group was killed.
            was_killed = self._process is None or self._process.returncode < 0
            if not was_killed and self._group.kill():  # A script left processes in the background.
                why = "exited but left a process running: start the broker with `exec`, and without &"
                raise StartFailed(f"{self.name} {why}\n{self.log()}") from None
            raise

    def terminate(self) -> None:
        if self.running:
            self._group.terminate()

    def stop(self) -> int:
        code = super().stop()
        self._wait_port_closed()
        return code

    def kill9(self) -> None:
        if self.running:
            self._group.kill()
        super().kill9()
        self._wait_port_closed()

    def _wait_port_closed(self) -> None:
        """Wait until the port is closed."""
        deadline = time.monotonic() + self.stop_timeout_s
        while self.bootstrap and time.monotonic() < deadline:
            try:
                socket.create_connection(rawwire.parse_address(self.bootstrap), 1.0).close()
            except OSError:
                return
            time.sleep(RETRY_INTERVAL_S)
        if self.bootstrap:
            raise RuntimeError(
                f"{self.name} exited, but {self.bootstrap} is still open: start the broker with `exec`"
            )
