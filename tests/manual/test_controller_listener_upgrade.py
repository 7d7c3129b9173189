"""Three nodes of 1.8.0 with SASL, ACLs and a PLAINTEXT controller listener are secured and upgraded under a producer."""

from __future__ import annotations

import os
import shutil
import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from pykbroker.base.tls.dev_certificates import create_certificates
from pykbroker.config.jaas import PLAIN_MODULE
from tests.support.processes import workload
from tests.support.processes.doc_examples import DOCS, check_output
from tests.support.processes.documented_cluster import METRICS, cluster_settings
from tests.support.processes.procedures import Machines, steps_of
from tests.support.processes.process import ServerProcess, parse_address
from tests.support.processes.socket_client import four_letter_word
from tests.support.waiting import eventually

pytestmark = [
    pytest.mark.timeout(900),
    pytest.mark.skipif(
        not all(map(shutil.which, ["bash", "curl", "git"])), reason="needs bash, curl and git"
    ),
]
VERSION_1_8_0 = "52222238"
SECURITY = f"""\
security.inter.broker.protocol=SASL_SSL
ssl.keystore.location=node.pem
ssl.truststore.location=ca.pem
sasl.enabled.mechanisms=PLAIN
sasl.jaas.config={PLAIN_MODULE} required username="admin" password="secret" user_admin="secret";
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin
"""
ALLOW_ANONYMOUS = "sed -i.old 's/^super.users=.*/&;User:ANONYMOUS/' server.properties"
DENY_ANONYMOUS = "sed -i.old 's/;User:ANONYMOUS//' server.properties"


class OldNodes(Machines):
    """Machines that run 1.8.0, until they are removed from `on_old_version`."""

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self.on_old_version = set("abc")
        self._source = root / "old"
        check_output(root, "git", "clone", "--shared", "--no-checkout", str(DOCS.parent), "old")
        check_output(self._source, "git", "checkout", "--detach", VERSION_1_8_0)

    def server_environment(self, machine: str) -> dict[str, str]:
        return {"PYTHONPATH": str(self._source)} if machine in self.on_old_version else {}


def start_nodes(machines: Machines, certificates) -> None:
    settings = cluster_settings().replace("PLAINTEXT://", "SASL_SSL://") + SECURITY + METRICS
    for node_id, name in enumerate("abc", 1):
        own = settings.replace("node.id=1", f"node.id={node_id}").replace("//a:9092", f"//{name}:9092")
        (machines.home(name) / "server.properties").write_text(own + "num.partitions=3\n")
        shutil.copy(certificates.broker, machines.home(name) / "node.pem")
        shutil.copy(certificates.ca, machines.home(name) / "ca.pem")
        machines.start(name)
    for name in "abc":
        machines.run(name, "curl -s localhost:9308/health", ["the broker is healthy, ..."])


def check_that_the_new_version_refuses(machines: Machines, work_dir: Path) -> None:
    shutil.copytree(machines.home("a"), work_dir, ignore=shutil.ignore_patterns("lib", "err"))
    with ServerProcess(work_dir, "--config=local.properties", default_options=False) as node:
        os.close(node.launch())
        assert node.wait() == 78
        assert "would bypass the authorizer" in node.err


@pytest.mark.slower
@pytest.mark.parametrize("upgrades_first", [False, True])
def test_controller_listener_is_secured_without_an_outage(tmp_path, monkeypatch, upgrades_first) -> None:
    lookup = ["git", "cat-file", "-e", VERSION_1_8_0]
    if subprocess.run(lookup, cwd=DOCS, capture_output=True, check=False).returncode:
        pytest.skip(f"needs the Git history with the commit {VERSION_1_8_0}")
    certificates = create_certificates(str(tmp_path / "tls"))
    client = {
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": certificates.ca,
        "sasl.mechanism": "PLAIN",
        "sasl.username": "admin",
        "sasl.password": "secret",
    }
    monkeypatch.setattr(workload, "COMMON", workload.COMMON | client)
    steps = steps_of("security.md", "Secure the controller listener of a running cluster")
    add_listener, add_settings, *restart, switch, remove = steps

    with closing(OldNodes(tmp_path)) as machines:

        def roll(upgrade: bool = False) -> None:
            for name in "abc":
                if upgrade:
                    machines.on_old_version.remove(name)
                for step in restart:
                    machines.perform(step._replace(machines=[name]))
                    sent = producer.sent.copy()
                    eventually(lambda sent=sent: not producer.stalled_partitions(sent))

        def edit(command: str) -> None:
            for name in "abc":
                machines.run(name, command)

        start_nodes(machines, certificates)
        check_that_the_new_version_refuses(machines, tmp_path / "trial")
        bootstrap = machines.localize("a", "a:9092,b:9092,c:9092")
        with workload.RecordingProducer(bootstrap, "orders", 3, per_second=50) as producer:
            eventually(lambda: all(producer.acknowledged))
            if upgrades_first:
                edit(ALLOW_ANONYMOUS)
                roll(upgrade=True)
            machines.perform(add_listener)
            machines.perform(add_settings)
            roll()
            machines.perform(switch)
            roll()
            machines.perform(remove)
            edit(DENY_ANONYMOUS)
            roll()
            if not upgrades_first:
                roll(upgrade=True)

        assert producer.errors == []
        stored = workload.read_partitions(bootstrap, "orders", 3)
        assert [len(records) for records in stored] == producer.sent
        assert machines.errors() == []
        for name in "abc":
            secured = parse_address(machines.localize(name, f"{name}:9094"))
            assert b"Mode: " not in four_letter_word(secured, b"srvr\r\n")
            with pytest.raises(ConnectionRefusedError):
                four_letter_word(parse_address(machines.localize(name, f"{name}:9093")), b"srvr")
