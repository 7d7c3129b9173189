"""The life of a secured cluster across a release: upgrade, backup, drain, rollback, and a restore elsewhere."""

from __future__ import annotations

import re
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition

from pykbroker.base.tls.dev_certificates import create_certificates
from tests.support.processes.doc_examples import DOCS
from tests.support.processes.releases import LAST_RELEASE, RELEASES, check_out
from tests.support.processes.systemd_nodes import (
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
from tests.support.waiting import DEADLINE_S

RESTART = f"systemctl restart pykbroker; {WAIT_UNTIL_HEALTHY}"
BILLING_OFFSETS = {0: 3, 1: 0, 2: 5}


def add_broker(machines: SystemdNodes) -> None:
    files = "docs/deploy/server.properties ../1/node.properties ../1/node.pem ../1/trusted.pem"
    only_broker = "-e 's/^process.roles=.*/process.roles=broker/' -e '/^listeners=/s/,CONTROLLER.*//'"
    commands = f"cp {files} etc; sed -i {only_broker} etc/server.properties; systemctl start pykbroker"
    machines.shell(f"{commands}; {WAIT_UNTIL_HEALTHY}", SPARE_NODE)


def positions(settings: dict[str, str], group: str) -> list[int]:
    with closing(Consumer(settings | {"group.id": group})) as consumer:
        partitions = [TopicPartition("orders", index) for index in range(3)]
        return [each.offset for each in consumer.committed(partitions, DEADLINE_S)]


def copied_numbers(machines: SystemdNodes) -> list[int]:
    return sorted(map(int, machines.shell("pykbroker consume copies --committed --stop-at-end", 1).split()))


@pytest.mark.slower
@pytest.mark.timeout(1200)
@needs_linux_tools
def test_upgrade_backup_drain_rollback_and_restore_keep_records_and_positions(tmp_path: Path) -> None:
    previous = f"export PYTHONPATH={check_out(RELEASES[LAST_RELEASE], tmp_path)}\n"
    current = f"export PYTHONPATH={DOCS.parent}\n"
    certificates = create_certificates(str(tmp_path / "tls"))
    machines = SystemdNodes(tmp_path / "production")
    backup = tmp_path / "backup"
    latencies: list[float] = []
    stopped = threading.Event()
    try:
        machines.exports = previous
        install(machines, certificates)
        settings = machines.client_settings(certificates.ca)
        machines.shell("pykbroker topic create copies; pykbroker acl allow shop read --topic orders", 1)
        with ThreadPoolExecutor(1) as pool:
            copier = pool.submit(copy_in_transactions, settings, stopped)
            try:
                with producing(settings, latencies):
                    machines.shell("pykbroker consume copies --committed --max-messages 30", 1)
                    with closing(Consumer(settings | {"group.id": "billing"})) as consumer:
                        offsets = [TopicPartition("orders", *each) for each in BILLING_OFFSETS.items()]
                        consumer.commit(offsets=offsets, asynchronous=False)

                    machines.exports += current
                    for node in NODES:
                        machines.shell(RESTART, node)
                    machines.shell(f"pykbroker backup {backup}", 1)
                    add_broker(machines)
                    machines.shell("pykbroker reassign drain 3 --execute", 1)
                    for node in MACHINES:
                        machines.shell(previous + RESTART, node)
                machines.shell(f"pykbroker consume copies --committed --max-messages {len(latencies)}", 1)
            finally:
                stopped.set()
        transactions, _ = copier.result()

        written = list(range(len(latencies)))
        assert stored_numbers(settings) == written
        assert copied_numbers(machines) == written
        assert positions(settings, "billing") == [*BILLING_OFFSETS.values()]
        copier_positions = positions(settings, "copy")
        assert sum(copier_positions) == len(written)
        acls = machines.shell("pykbroker acl list", 1)
        machines.shell(f"pykbroker backup {backup}", 1)  # This adds what was written since the first run.
        for node in MACHINES:
            assert not re.findall(r".*(?: ERROR |Traceback|Ignoring).*", machines.journal(node))
    finally:
        machines.kill()

    elsewhere = SystemdNodes(tmp_path / "elsewhere")
    try:
        install(elsewhere, certificates)
        settings = elsewhere.client_settings(certificates.ca)
        elsewhere.shell(f"pykbroker restore {backup}", 1)
        assert stored_numbers(settings) == written
        assert copied_numbers(elsewhere) == written
        assert positions(settings, "billing") == [*BILLING_OFFSETS.values()]
        assert positions(settings, "copy") == copier_positions
        assert elsewhere.shell("pykbroker acl list", 1) == acls
    finally:
        elsewhere.kill()
    print(f"{len(written)} writes, the slowest in {max(latencies):.1f} s; {transactions=}")
