"""Install the cluster of production.md, and run the procedures of rotation.md on it under an acks=all producer.

The commands and their expected output come from the pages. Each node has its own directory and ports on this machine,
and shell functions stand in for systemctl and journalctl.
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
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest
import yaml
from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition

from pykbroker.base.tls.dev_certificates import create_certificates
from tests.support.processes.doc_examples import DOCS, blocks
from tests.support.processes.procedures import numbered_steps
from tests.support.processes.process import ENVIRON
from tests.support.processes.releases import EARLIER_RELEASES, LAST_RELEASE, RELEASES, check_out
from tests.support.waiting import DEADLINE_S, eventually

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


def test_upgrade_is_tested_from_every_earlier_release() -> None:
    """The newest section of the changelog is exempt, because a commit cannot name its own hash."""
    _newest, *earlier = re.findall(r"^## (.+)", (DOCS.parent / "CHANGELOG.md").read_text(), re.MULTILINE)
    versions = {heading.split()[0] for heading in earlier}
    assert versions
    assert versions <= RELEASES.keys(), "add the commit of each release to docs/compatibility.md"


@pytest.mark.timeout(900)
@needs_linux_tools
def test_rolling_upgrade_and_rollback_lose_no_write(tmp_path: Path) -> None:
    previous = check_out(RELEASES[LAST_RELEASE], tmp_path)
    machines, certificates = SystemdNodes(tmp_path), create_certificates(str(tmp_path / "tls"))
    machines.exports = f"export PYTHONPATH={previous}\n"
    restart = f"systemctl restart pykbroker; {WAIT_UNTIL_HEALTHY}"
    latencies: list[float] = []
    try:
        install(machines, certificates)
        with producing(machines.client_settings(certificates.ca), latencies):
            for source in (DOCS.parent, previous):
                for node in NODES:
                    machines.shell(f"export PYTHONPATH={source}; {restart}", node)
        assert stored_numbers(machines.client_settings(certificates.ca)) == list(range(len(latencies)))
        print(f"{len(latencies)} writes, none failed; the slowest took {max(latencies):.1f} s")
        for node in NODES:
            assert not re.findall(r".*(?: ERROR |Traceback|Ignoring).*", machines.journal(node))
    finally:
        machines.kill()


@pytest.mark.slower
@pytest.mark.timeout(900)
@needs_linux_tools
@pytest.mark.parametrize("version", EARLIER_RELEASES)
def test_stopped_cluster_is_upgraded_with_all_its_data(tmp_path: Path, version: str) -> None:
    previous = check_out(RELEASES[version], tmp_path)
    machines, certificates = SystemdNodes(tmp_path), create_certificates(str(tmp_path / "tls"))
    machines.exports = f"export PYTHONPATH={previous}\n"
    latencies: list[float] = []
    try:
        install(machines, certificates)
        settings = machines.client_settings(certificates.ca)
        machines.exports += f"export PYTHONPATH={DOCS.parent}\n"
        machines.shell("pykbroker topic create copies", 1)
        write_and_copy(machines, settings, latencies)

        machines.shell_on_all("systemctl stop pykbroker; rm journal")
        machines.shell_on_all(f"systemctl start pykbroker; {WAIT_UNTIL_HEALTHY}")

        write_and_copy(machines, settings, latencies)
        written = list(range(len(latencies)))
        assert stored_numbers(settings) == written
        # Without the group's committed offsets, the first records would have been copied again.
        copies = machines.shell("pykbroker consume copies --committed --stop-at-end", 1).split()
        assert sorted(map(int, copies)) == written
        for node in NODES:
            assert not re.findall(r".*(?: ERROR |Traceback|Ignoring).*", machines.journal(node))
    finally:
        machines.kill()


def write_and_copy(machines: SystemdNodes, settings: dict[str, str], latencies: list[float]) -> None:
    """Write at least 20 more records, and copy them in transactions."""
    wanted = len(latencies) + 20
    with producing(settings, latencies):
        eventually(lambda: len(latencies) >= wanted)
    stopped = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        copier = pool.submit(copy_in_transactions, settings, stopped)
        try:
            machines.shell(f"pykbroker consume copies --committed --max-messages {len(latencies)}", 1)
        finally:
            stopped.set()
        copier.result()


@needs_linux_tools
def test_installation_and_rotations_lose_no_write(tmp_path: Path) -> None:
    machines = SystemdNodes(tmp_path)
    old, new = (create_certificates(str(tmp_path / name)) for name in ("old", "new"))
    latencies: list[float] = []
    try:
        install(machines, old)
        check_alert_metrics(machines, old.ca)
        with producing(machines.client_settings(old.ca), latencies):
            first, *others = numbered_steps("rotation.md", "Change the nodes' password")
            machines.follow(first)
            machines.distribute(machines.home(1) / "new-node.properties", "new-node.properties")
            for step in others:
                machines.follow(step)
            machines.distribute(create_certificates(str(tmp_path / "old")).broker, "new-node.pem")
            for step in numbered_steps("rotation.md", "Renew a node's certificate"):
                machines.follow(step)
            machines.distribute(new.broker, "new-node.pem")
            machines.distribute(new.ca, "new-ca.pem")
            first, restart_clients, *others = numbered_steps("rotation.md", "Replace the CA")
            machines.follow(first)
        assert "trust store of every client" in restart_clients
        with producing(machines.client_settings(old.ca, new.ca), latencies):
            for step in others:
                machines.follow(step)
            # The other nodes must now connect with the certificates that they have reloaded.
            machines.shell(blocks(numbered_steps("rotation.md", "Change the nodes' password")[1], "sh")[0], 2)
        assert latencies
        assert stored_numbers(machines.client_settings(new.ca)) == list(range(len(latencies)))
        print(f"{len(latencies)} writes, none failed; the slowest took {max(latencies):.1f} s")
        for node in NODES:
            assert not re.findall(r".*(?: ERROR |Traceback|Ignoring).*", machines.journal(node))
    finally:
        machines.kill()


def copy_in_transactions(settings: dict[str, str], stopped: threading.Event) -> tuple[int, int]:
    """Copy records as a member of a group until stopped. Return the numbers of transactions and of rebalances."""
    assignments = []
    consumer = Consumer(
        {**settings, "group.id": "copy", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    )
    consumer.subscribe(["orders"], on_assign=lambda *each: assignments.append(each))
    producer = Producer({**settings, "transactional.id": "copy"})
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


@pytest.mark.slower
@needs_linux_tools
def test_voter_is_replaced_without_an_error_or_a_failed_transaction(tmp_path: Path) -> None:
    machines = SystemdNodes(tmp_path)
    certificates = create_certificates(str(tmp_path / "tls"))
    edit = "sed -i 's/3@kafka3.example.com:9093/4@kafka4.example.com:9093/' etc/server.properties"
    voters = "pykbroker kafka-metadata-quorum describe --replication | cut -f1 | tail -n +2 | sort | xargs"
    stopped = threading.Event()
    latencies: list[float] = []
    try:
        install(machines, certificates)
        machines.shell("pykbroker topic create copies", 1)
        settings = machines.client_settings(certificates.ca)
        with producing(settings, latencies), ThreadPoolExecutor(1) as pool:
            copier = pool.submit(copy_in_transactions, settings, stopped)
            try:
                machines.shell("pykbroker consume copies --max-messages 1", 1)
                files = "docs/deploy/server.properties ../1/node.properties ../1/node.pem ../1/trusted.pem"
                machines.shell(f"cp {files} etc; {edit}; systemctl start pykbroker", SPARE_NODE)
                machines.shell(edit, 1)
                machines.shell(edit, 2)
                machines.shell(f'until [ "$({voters})" = "1 2 4" ]; do sleep 0.5; done', 1)
                machines.shell(
                    "pykbroker reassign drain 3 --execute",
                    1,
                )
                machines.shell('kill "$(cat pid)"; until [ -e exited ]; do sleep 0.1; done', 3)
                for node in 1, 2, SPARE_NODE:
                    machines.shell(WAIT_UNTIL_HEALTHY, node)
            finally:
                stopped.set()
        transactions, rebalances = copier.result()
        assert transactions > 0
        assert stored_numbers(settings) == list(range(len(latencies)))
        copies = machines.shell("pykbroker consume copies --stop-at-end", 1).split()
        assert len(copies) == len({*copies})
        print(
            f"{len(latencies)} writes, the slowest in {max(latencies):.1f} s; {transactions=}, {rebalances=}"
        )
        for node in MACHINES:
            assert not re.findall(r".*(?: ERROR |Traceback|Ignoring).*", machines.journal(node))
    finally:
        machines.kill()


def metric_names(machines: SystemdNodes) -> set[str]:
    pages = ""
    for node in NODES:
        with urlopen(
            f"http://127.0.0.1:{machines.ports[node, 9308]}/metrics", timeout=DEADLINE_S
        ) as response:
            pages += response.read().decode()
    return set(re.findall(r"^\w+", pages, re.MULTILINE))


def check_alert_metrics(machines: SystemdNodes, ca: str) -> None:
    # Only a group with an offset has samples.
    with closing(Consumer(machines.client_settings(ca) | {"group.id": "watched"})) as consumer:
        consumer.commit(offsets=[TopicPartition("orders", 0, 0)], asynchronous=False)
    (group,) = yaml.safe_load((DEPLOY / "alerts.yml").read_text())["groups"]
    names = {name for rule in group["rules"] for name in re.findall(r"(?:kafka|pykbroker)_\w+", rule["expr"])}
    assert names
    names.remove("pykbroker_log_damaged")  # Only a damaged replica has a sample.
    eventually(lambda: names <= metric_names(machines))
