"""Processes with KRaft settings: two combined broker and controller nodes, and a controller-only node."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

import pytest

from pykbroker.base.tls import dev_certificates
from pykbroker.config.jaas import PLAIN_MODULE
from pykbroker.errors import ExitCode
from pykbroker_conformance.harness.process import free_port
from tests.support.processes.process import ServerProcess, start_together
from tests.support.processes.socket_client import SocketClient, four_letter_word, produce_to_any
from tests.support.waiting import eventually

ROLES = {1: "broker,controller", 2: "broker,controller", 3: "controller"}


class Node(ServerProcess):
    controller_port: int


def security_settings(work_dir: Path) -> dict[str, str]:
    """Return settings for a controller listener with SASL_SSL, and an authorizer."""
    tls = dev_certificates.create_certificates(str(work_dir / "tls"))
    return {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL",
        "ssl.keystore.location": tls.broker,
        "ssl.truststore.location": tls.ca,
        "sasl.mechanism.controller.protocol": "PLAIN",
        "listener.name.controller.sasl.enabled.mechanisms": "PLAIN",
        "listener.name.controller.plain.sasl.jaas.config": f'{PLAIN_MODULE} required username="n" password="p" user_n="p";',
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:n;User:ANONYMOUS",
    }


def responds_without_authentication(node: Node) -> bool:
    return four_letter_word(("127.0.0.1", node.controller_port), b"ruok") == b"imok"


def create_nodes(work_dir: Path, roles_by_id: Mapping[int, str] = ROLES, **more: str) -> dict[int, Node]:
    ports = {number: free_port() for number, roles in roles_by_id.items() if "controller" in roles}
    voters = ",".join(f"{number}@127.0.0.1:{port}" for number, port in ports.items())
    found = {}
    for number, roles in roles_by_id.items():
        listeners = [f"CONTROLLER://127.0.0.1:{ports[number]}"] if number in ports else []
        if roles != "controller":
            listeners.append(f"PLAINTEXT://127.0.0.1:{free_port()}")
        settings = {
            "node.id": str(number),
            "process.roles": roles,
            "controller.quorum.voters": voters,
            "controller.listener.names": "CONTROLLER",
            "listeners": ",".join(listeners),
            "log.dirs": str(work_dir / str(number) / "log"),
            "broker.session.timeout.ms": "3000",
            **more,
        }
        found[number] = Node(work_dir / str(number), settings=settings, default_options=False)
        found[number].controller_port = ports.get(number, 0)
    return found


@pytest.mark.slower
def test_secured_cluster_survives_the_loss_of_each_kind_of_node(tmp_path: Path) -> None:
    nodes = create_nodes(tmp_path, **security_settings(tmp_path))
    try:
        start_together(*nodes.values())
        brokers = [nodes[1].bootstrap, nodes[2].bootstrap]

        def create(topic: str, replicas: int = 1) -> bool:
            with SocketClient(nodes[2].address) as client:
                return client.create_topic(topic, replicas=replicas) == 0

        eventually(lambda: create("before", replicas=2))
        assert not any(map(responds_without_authentication, nodes.values()))
        nodes[1].kill()
        eventually(lambda: create("after"))
        eventually(lambda: produce_to_any(brokers[1:], "before"))
        nodes[1].start()
        nodes[3].kill()
        eventually(lambda: create("without-the-third"))
    finally:
        for node in nodes.values():
            node.kill()


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize(("roles", "is_secured"), [("controller", True), ("broker,controller", False)])
def test_broker_joins_a_single_voter(tmp_path: Path, roles: str, is_secured: bool) -> None:
    voter, broker = create_nodes(
        tmp_path, {1: roles, 2: "broker"}, **security_settings(tmp_path) if is_secured else {}
    ).values()
    try:
        voter.start()
        broker.start()
        with SocketClient(broker.address) as client:
            eventually(lambda: client.create_topic("t", replicas=len(roles.split(","))) == 0)
        assert responds_without_authentication(voter) != is_secured
    finally:
        broker.kill()
        voter.kill()


def test_error_about_damaged_metadata_names_the_fix(tmp_path: Path) -> None:
    node = create_nodes(tmp_path)[1]
    znodes = tmp_path / "1" / "log.zk"
    (znodes / "version-2").mkdir(parents=True)
    (znodes / "version-2" / "log.1").write_bytes(b"no log at all, and longer than a header")
    with open(node.launch()) as ready:
        assert not ready.readline()
    assert node.wait() == ExitCode.DATAERR
    assert f"move {znodes} away, and this node copies the metadata from the other voters" in node.err
