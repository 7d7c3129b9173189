"""Install the cluster of production.md, and run the procedures of rotation.md on it under an acks=all producer.

The commands and their expected output come from the pages.
"""

from __future__ import annotations

import re
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from urllib.request import urlopen

import pytest
import yaml
from confluent_kafka import Consumer, TopicPartition

from pykbroker.base.tls.dev_certificates import create_certificates
from tests.support.processes.doc_examples import DOCS, blocks
from tests.support.processes.procedures import numbered_steps
from tests.support.processes.releases import EARLIER_RELEASES, LAST_RELEASE, RELEASES, check_out
from tests.support.processes.systemd_nodes import (
    DEPLOY,
    MACHINES,
    NODES,
    SPARE_NODE,
    WAIT_UNTIL_HEALTHY,
    SystemdNodes,
    copy_in_transactions,
    install,
    needs_linux_tools,
    producing,
    stored_numbers,
)
from tests.support.waiting import DEADLINE_S, eventually

# These have samples only for a damaged replica, or when a size limit is reached. The tests of those incidents check them.
INCIDENT_METRICS = {
    "pykbroker_log_damaged",
    "pykbroker_log_dir_limit_blocked_topic",
    "pykbroker_log_dir_limit_overtaken_group",
    "pykbroker_log_dir_limit_trimmed_topic",
}


def test_upgrade_is_tested_from_every_earlier_release() -> None:
    """The newest section of the changelog is exempt, because a commit cannot name its own hash."""
    _newest, *earlier = re.findall(r"^## (.+)", (DOCS.parent / "CHANGELOG.md").read_text(), re.MULTILINE)
    versions = {heading.split()[0] for heading in earlier}
    assert versions
    assert versions <= RELEASES.keys(), "add the commit of each release to docs/development/stored-formats.md"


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


@pytest.mark.slower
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
    assert names > INCIDENT_METRICS
    names -= INCIDENT_METRICS
    eventually(lambda: names <= metric_names(machines), what=lambda: str(names - metric_names(machines)))
