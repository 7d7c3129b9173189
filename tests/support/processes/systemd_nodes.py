"""The cluster of production.md, and a producer and a transactional copier as its load.

Each node has its own directory and ports on this machine, and shell functions stand in for systemctl and journalctl.
"""

from __future__ import annotations

import re
import shutil
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition

from tests.support.processes.doc_examples import DOCS, blocks
from tests.support.processes.procedures import numbered_steps
from tests.support.processes.process import ENVIRON
from tests.support.waiting import DEADLINE_S

DEPLOY = DOCS / "deploy"
NODES = (1, 2, 3)
SPARE_NODE = 4
MACHINES = (*NODES, SPARE_NODE)
# The only change to the product: it looks for new certificates more often than every ten seconds.
SERVE = (
    "from pykbroker.server.net import certificate_reloader as r; r.CHECK_INTERVAL_S = 1;"
    "import runpy; runpy.run_module('pykbroker', run_name='__main__')"
)
STAND_INS = """
pykbroker() { "$PYTHON" -m pykbroker "$@"; }
systemctl() {
    if [ "$1" = restart ] || [ "$1" = stop ]; then
        kill "$(cat pid)"; until [ -e exited ]; do sleep 0.1; done; rm exited pid
    fi
    if [ "$1" = stop ]; then return; fi
    ( "$PYTHON" -c "$SERVE" serve --config etc/server.properties & echo $! > pid; wait $!; touch exited ) >> journal 2>&1 &
}
touch journal; logged=$(wc -l < journal)
journalctl() { tail -s 0.1 -n "+$((logged + 1))" -f journal; }
"""
WAIT_UNTIL_HEALTHY = "until curl -sf localhost:9308/health; do sleep 0.5; done"


class SystemdNodes:
    """The three nodes of production.md. Unlike `Machines`, they are started by the page's own shell commands."""

    def __init__(self, root: Path) -> None:
        self.root, self.exports = root, ""
        with ExitStack() as held:
            self.ports = {
                (node, port): held.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
                for node in MACHINES
                for port in (9092, 9093, 9308)
            }
        for node in MACHINES:
            (self.home(node) / "etc").mkdir(parents=True)
            (self.home(node) / "docs" / "deploy").mkdir(parents=True)
            text = (DEPLOY / "server.properties").read_text()
            text = text.replace("node.id=1", f"node.id={node}").replace("://kafka1", f"://kafka{node}")
            (self.home(node) / "docs" / "deploy" / "server.properties").write_text(self.localize(text, node))

    def home(self, node: int) -> Path:
        return self.root / str(node)

    def localize(self, text: str, node: int) -> str:
        def address(match: re.Match[str]) -> str:
            return f"127.0.0.1:{self.ports[int(match[1] or node), int(match[2])]}"

        text = re.sub(r"(?:kafka(\d)\.example\.com|localhost|0\.0\.0\.0|(?<=//)):(9\d{3})\b", address, text)
        text = text.replace("/etc/pykbroker", f"{self.home(node)}/etc")
        return text.replace("/var/lib/pykbroker", f"{self.home(node)}/data")

    def distribute(self, source: str | Path, name: str) -> None:
        content = Path(source).read_bytes()
        for node in NODES:
            (self.home(node) / name).write_bytes(content)

    def shell(self, commands: str, node: int) -> str:
        done = subprocess.run(
            ["bash", "-ec", f"{STAND_INS}{self.exports}{self.localize(commands, node)}"],
            cwd=self.home(node),
            env=ENVIRON | {"PYTHON": sys.executable, "SERVE": SERVE, "no_proxy": "*"},
            capture_output=True,
            text=True,
            timeout=240,
        )
        assert done.returncode == 0, f"{commands}\n{done.stdout}{done.stderr}\n{self.journal(node)[-3000:]}"
        return done.stdout

    def shell_on_all(self, commands: str) -> None:
        with ThreadPoolExecutor(len(NODES)) as pool:
            list(pool.map(lambda node: self.shell(commands, node), NODES))

    def follow(self, step: str) -> None:
        """Run a step's commands where its first words say, and compare their output with the page's."""
        (commands,), expected = blocks(step, "sh"), "".join(blocks(step, "text"))
        assert step.startswith(("On one node,", "On each node,", "On each node in turn,"))
        with ThreadPoolExecutor(1 if step.startswith("On each node in turn") else len(NODES)) as pool:
            nodes = NODES[:1] if step.startswith("On one node") else NODES
            for output in pool.map(lambda node: self.shell(commands, node), nodes):
                assert output == expected
        self.exports += "".join(re.findall(r"^export .*\n", self.localize(commands, 1), re.MULTILINE))

    def journal(self, node: int) -> str:
        return (self.home(node) / "journal").read_text()

    def client_settings(self, *trusted: str) -> dict[str, str]:
        password = re.findall(r'password="(\w+)"', (self.home(1) / "admin.properties").read_text())[0]
        return {
            "bootstrap.servers": ",".join(f"127.0.0.1:{self.ports[node, 9092]}" for node in NODES),
            "security.protocol": "SASL_SSL",
            "ssl.ca.pem": "".join(Path(each).read_text() for each in trusted),
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": "admin",
            "sasl.password": password,
        }

    def kill(self) -> None:
        for node in MACHINES:
            if not (self.home(node) / "exited").exists():
                with suppress(FileNotFoundError):
                    subprocess.run(
                        ["bash", "-c", f"kill -9 {int((self.home(node) / 'pid').read_text())}"], check=False
                    )


@contextmanager
def producing(settings: dict[str, str], latencies: list[float]) -> Iterator[None]:
    """Write numbered records, 20 per second, and check that each one is acknowledged."""
    producer, stopped = Producer({**settings, "acks": "all", "enable.idempotence": True}), threading.Event()
    errors: list[KafkaError] = []

    def on_delivery(error: KafkaError | None, message: Message) -> None:
        errors.extend([error] if error else [])
        latencies.append(message.latency() or 0)

    def write(number: int) -> None:
        while not stopped.wait(0.05):
            producer.produce("orders", b"%d" % number, partition=number % 3, on_delivery=on_delivery)
            producer.poll(0)
            number += 1

    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write, len(latencies))
        try:
            yield
        finally:
            stopped.set()
        writer.result()
    assert (producer.flush(DEADLINE_S), errors) == (0, [])


def stored_numbers(settings: dict[str, str]) -> list[int]:
    consumer = Consumer(
        {**settings, "group.id": "check", "enable.partition.eof": True, "enable.auto.commit": False}
    )
    consumer.assign([TopicPartition("orders", each, 0) for each in range(3)])
    numbers, ends = [], 0
    while ends < 3:
        message = consumer.poll(DEADLINE_S)
        assert message is not None
        if message.error():
            ends += 1
        else:
            numbers.append(int(message.value() or b""))
    consumer.close()
    return sorted(numbers)


def install(machines: SystemdNodes, certificates: Any) -> None:
    machines.distribute(certificates.broker, "node.pem")
    machines.distribute(certificates.ca, "trusted.pem")
    machines.shell(blocks((DOCS / "cluster/production.md").read_text(), "sh")[0], 1)
    machines.distribute(machines.home(1) / "node.properties", "node.properties")
    for step in numbered_steps("production.md", "Install with systemd")[1:]:
        machines.follow(step)


needs_linux_tools = pytest.mark.skipif(
    sys.platform != "linux" or not all(map(shutil.which, ("curl", "openssl", "git"))),
    reason="the pages use Linux's tools",
)


def copy_in_transactions(settings: dict[str, str], stopped: threading.Event) -> tuple[int, int]:
    """Copy records as a member of a group until stopped. Return the numbers of transactions and of rebalances."""
    assignments = []
    consumer = Consumer(
        {**settings, "group.id": "copy", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    )
    consumer.subscribe(["orders"], on_assign=lambda *each: assignments.append(each))
    # After its group's coordinator has stopped, librdkafka can wait until some connection closes (its issue 5511).
    producer = Producer({**settings, "transactional.id": "copy", "connections.max.idle.ms": 20_000})
    producer.init_transactions(DEADLINE_S)
    transactions = 0
    while not stopped.is_set():
        if messages := consumer.consume(10, 0.2):
            producer.begin_transaction()
            for message in messages:
                producer.produce("copies", message.value())
            offsets = consumer.position(consumer.assignment())
            producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), DEADLINE_S)
            producer.commit_transaction(DEADLINE_S)
            transactions += 1
    consumer.close()
    return transactions, len(assignments)
