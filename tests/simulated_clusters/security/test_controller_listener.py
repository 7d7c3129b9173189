"""Controller listeners enforce TLS, SASL and CLUSTER_ACTION for elections, replication and metadata clients."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress

import pytest
import trio
import trustme

from pykbroker.config.loading import environ_layers
from pykbroker.core.security.acls import ALLOW, AclEntry, AclFilter, ResourcePattern
from pykbroker.core.security.operations import AclOperation, ResourceType
from pykbroker.errors import ConfigError
from pykbroker.server.security import controller_listener
from tests.support.world.controller_listener import (
    LISTENER_PREFIX,
    can_read_metadata,
    controller_connector,
    listener_settings,
    metadata_client,
    sasl_settings,
)
from tests.support.world.voters import VotingCluster, on_voting_cluster, voter_settings
from zk.data import KeeperState
from zk.ensemble import packets
from zk.ensemble.identity import PeerIdentity

AUTHORITY, OTHER_CA = (trustme.CA(key_type=trustme.KeyType.ECDSA) for _ in range(2))
AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS;User:node",
}
CLUSTER = ResourcePattern(ResourceType.CLUSTER, "kafka-cluster")


def certificate(name: str, authority: trustme.CA = AUTHORITY) -> dict[str, str]:
    issued = authority.issue_cert(
        *(f"b{each}" for each in range(5)), common_name=name, key_type=trustme.KeyType.ECDSA
    )
    return {
        "ssl.keystore.key": issued.private_key_and_cert_chain_pem.bytes().decode(),
        "ssl.truststore.certificates": AUTHORITY.cert_pem.bytes().decode(),
        "ssl.principal.mapping.rules": "RULE:.*CN=([^,]*).*/$1/",
    }


MUTUAL_TLS = (
    listener_settings("SSL") | certificate("node") | {f"{LISTENER_PREFIX}ssl.client.auth": "required"}
)
SECURED = {
    "SSL": MUTUAL_TLS,
    "SASL_PLAINTEXT PLAIN": listener_settings("SASL_PLAINTEXT") | sasl_settings("PLAIN"),
    "SASL_PLAINTEXT OAUTHBEARER": listener_settings("SASL_PLAINTEXT") | sasl_settings("OAUTHBEARER"),
    "SASL_SSL SCRAM": listener_settings("SASL_SSL") | certificate("node") | sasl_settings("SCRAM-SHA-256"),
}


async def gets_response(nodes: VotingCluster, settings: Mapping[str, str], node: int, data: bytes) -> bool:
    with trio.fail_after(15), suppress(OSError, trio.BrokenResourceError):
        async with await controller_connector(nodes, settings)(f"b{node}", 9093) as stream:
            await stream.send_all(data)
            return bool(await stream.receive_some())
    return False


@pytest.mark.slower(keep=3)
@pytest.mark.parametrize("security", SECURED)
@on_voting_cluster(start=())
async def test_secured_quorum_forms_and_survives_the_loss_of_its_leader(
    nodes: VotingCluster, security: str
) -> None:
    nodes.overrides |= SECURED[security] | AUTHORIZER
    nodes.node_overrides[3] = {"process.roles": "broker", "listeners": "PLAINTEXT://b3:9092"}
    await nodes.start(0, 1, 2, 3)
    await nodes.create_topic("t")
    leader = nodes.quorum_leader
    nodes.kill(leader)
    await nodes.produce("t", b"a")
    await nodes.start(leader)
    await nodes.wait_until(lambda: len(nodes.brokers[3].metadata.image.brokers) == 4)
    assert await can_read_metadata(nodes, SECURED[security])


@pytest.mark.slower(
    keep=[
        "SSL-one voter",
        "SASL_PLAINTEXT PLAIN-one voter",
        "SASL_PLAINTEXT PLAIN-three voters",
        "SASL_PLAINTEXT OAUTHBEARER-one voter",
        "SASL_SSL SCRAM-one voter",
    ]
)
@pytest.mark.parametrize("ids", [(0,), (0, 1, 2)], ids=["one voter", "three voters"])
@pytest.mark.parametrize("security", SECURED)
@on_voting_cluster(start=())
async def test_unauthenticated_peer_gets_no_response(
    nodes: VotingCluster, security: str, ids: tuple[int, ...]
) -> None:
    nodes.overrides |= SECURED[security] | voter_settings(*ids)
    await nodes.start(*ids)
    assert await can_read_metadata(nodes, SECURED[security])
    assert not await can_read_metadata(nodes, {})
    node = nodes.quorum_leader or 0
    other = (node + 1) % 3 + 1
    identity = PeerIdentity(other, other - 1, voters=(0, 1, 2), cluster_id=None).encode()
    requests = [b"srvr"]
    if len(ids) > 1:
        requests += [
            packets.pack_greeting(other, "a:1", identity),
            packets.pack(packets.follower_info(other, 0).with_attribute(packets.IDENTITY, identity)),
        ]
    for data in requests:
        assert not await gets_response(nodes, {}, node, data)
        assert await gets_response(nodes, SECURED[security], node, data)


@pytest.mark.parametrize(
    ("security", "wrong", "logged"),
    [
        ("SSL", {"ssl.keystore.key": ""}, "certificate"),
        ("SSL", certificate("node", OTHER_CA), "certificate"),
        ("SSL", certificate("eve"), "User:eve lacks CLUSTER_ACTION"),
        (
            "SASL_PLAINTEXT PLAIN",
            sasl_settings("PLAIN", password="wrong"),
            "PLAIN authentication as 'node' failed",
        ),
        ("SASL_PLAINTEXT PLAIN", sasl_settings("PLAIN", "eve", "e"), "User:eve lacks CLUSTER_ACTION"),
        ("SASL_PLAINTEXT PLAIN", sasl_settings("SCRAM-SHA-256"), "only PLAIN is enabled"),
        (
            "SASL_SSL SCRAM",
            sasl_settings("SCRAM-SHA-256", password="wrong"),
            "authentication as 'node' failed",
        ),
        ("SASL_SSL SCRAM", sasl_settings("SCRAM-SHA-256", "eve", "e"), "User:eve lacks CLUSTER_ACTION"),
        ("SASL_SSL SCRAM", listener_settings("SSL"), "did not authenticate with SASL"),
    ],
)
@on_voting_cluster(start=())
async def test_peer_with_wrong_credentials_is_rejected_and_logged(
    nodes: VotingCluster, caplog: pytest.LogCaptureFixture, security: str, wrong: dict[str, str], logged: str
) -> None:
    nodes.overrides |= SECURED[security] | AUTHORIZER | voter_settings(0) | {"super.users": "User:node"}
    await nodes.start(0)
    assert not await can_read_metadata(nodes, SECURED[security] | wrong)
    assert 1 <= sum("from client" in each and logged in each for each in caplog.messages) <= 2


@on_voting_cluster(MUTUAL_TLS | AUTHORIZER | {"super.users": "User:ANONYMOUS"})
async def test_acl_grants_access_until_it_is_deleted(nodes: VotingCluster) -> None:
    """The nodes are not super users here. They trust each other because they share a certificate."""
    authorizer, settings = nodes.brokers[0].authorizer, MUTUAL_TLS | certificate("backup")
    await authorizer.create([(CLUSTER, AclEntry("User:backup", "*", AclOperation.DESCRIBE, ALLOW))])
    assert not await can_read_metadata(nodes, settings)
    await authorizer.create([(CLUSTER, AclEntry("User:backup", "*", AclOperation.CLUSTER_ACTION, ALLOW))])
    async with metadata_client(nodes, settings).running() as client:
        await client.get("/cluster/id")
        filters = [AclFilter(principal="User:backup")]
        await authorizer.delete(filters, authorizer.deletion_candidates(filters))
        await nodes.wait_until(lambda: client.state is KeeperState.DISCONNECTED, 5)
    assert not await can_read_metadata(nodes, settings)


@on_voting_cluster(SECURED["SASL_SSL SCRAM"])
async def test_stored_scram_credentials_replace_the_initial_ones(nodes: VotingCluster) -> None:
    eve = SECURED["SASL_SSL SCRAM"] | sasl_settings("SCRAM-SHA-256", "eve", "e")
    assert await can_read_metadata(nodes, eve)
    await nodes.brokers[0].controller.configs.change("users/eve", lambda stored: {})
    assert not await can_read_metadata(nodes, eve)


@pytest.mark.parametrize("security", ["SSL", "SASL_PLAINTEXT PLAIN"])
@on_voting_cluster(voter_settings(0), start=())
async def test_silent_connections_are_closed_and_do_not_keep_nodes_out(
    nodes: VotingCluster, security: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(controller_listener, "MAX_UNAUTHENTICATED", 5)
    nodes.overrides |= SECURED[security]
    await nodes.start(0)
    silent = [await nodes.network.connect("b0", 9093) for _ in range(20)]
    with trio.fail_after(10):
        assert not await silent[10].receive_some()
    assert await can_read_metadata(nodes, SECURED[security])
    with trio.fail_after(12):
        assert not await silent[-1].receive_some()


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        (listener_settings("SSL"), "needs a key and a certificate"),
        (listener_settings("SASL_PLAINTEXT"), "GSSAPI"),
        (
            SECURED["SASL_PLAINTEXT PLAIN"] | {"sasl.mechanism.controller.protocol": "SCRAM-SHA-256"},
            "enables only PLAIN",
        ),
        (SECURED["SASL_PLAINTEXT PLAIN"] | sasl_settings("PLAIN", user=""), "username"),
    ],
)
@on_voting_cluster(start=())
async def test_incomplete_security_settings_stop_startup(
    nodes: VotingCluster, settings: dict[str, str], message: str
) -> None:
    nodes.overrides |= settings
    with pytest.raises(ConfigError, match=message):
        nodes.new_broker(0)


@on_voting_cluster(MUTUAL_TLS | voter_settings(0), start=[0])
async def test_dynamic_setting_of_a_controller_listener_is_rejected(nodes: VotingCluster) -> None:
    broker = nodes.brokers[0]
    changed = broker.config.with_dynamic({f"{LISTENER_PREFIX}ssl.client.auth": "none"}, {})
    with pytest.raises(ConfigError, match="only static settings"):
        await broker.security.check_change(broker.config, changed)


@on_voting_cluster(listener_settings("PLAINTEXT"))
async def test_running_cluster_moves_to_a_secured_listener_in_three_rolling_restarts(
    nodes: VotingCluster,
) -> None:
    """These are the steps of the manual."""
    both = certificate("node") | {
        "listeners": "PLAINTEXT://b{id}:9092,CONTROLLER://b{id}:9093,SECURE://b{id}:9094",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SECURE:SSL",
        "listener.name.secure.ssl.client.auth": "required",
    }
    await nodes.create_topic("t")
    for step in (
        both | {"controller.listener.names": "CONTROLLER,SECURE"},
        voter_settings(0, 1, 2, port=9094) | {"controller.listener.names": "SECURE,CONTROLLER"},
        {"controller.listener.names": "SECURE", "listeners": "PLAINTEXT://b{id}:9092,SECURE://b{id}:9094"},
    ):
        nodes.overrides |= step
        for node in range(3):
            await nodes.stop(node)
            with trio.fail_after(10):
                await nodes.produce("t", b"x")
            await nodes.start(node)
            await nodes.wait_until_in_sync("t")
    assert len(await nodes.consume("t")) == 9
    assert not await gets_response(nodes, {}, 0, b"srvr")


@on_voting_cluster(start=())
async def test_leftover_zookeeper_tls_does_not_add_a_second_tls_layer(nodes: VotingCluster) -> None:
    nodes.overrides |= MUTUAL_TLS | {"zookeeper.ssl.client.enable": "true"}
    nodes.node_overrides[3] = {"process.roles": "broker", "listeners": "PLAINTEXT://b3:9092"}
    with trio.fail_after(60):
        await nodes.start(0, 1, 2, 3)
    await nodes.wait_until(lambda: len(nodes.brokers[3].metadata.image.brokers) == 4)


@pytest.mark.slower(keep=2)
@pytest.mark.parametrize("mechanism", ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"])
@on_voting_cluster(start=())
async def test_quorum_forms_with_bitnamis_controller_user(nodes: VotingCluster, mechanism: str) -> None:
    environ = {
        "KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL": mechanism,
        "KAFKA_CONTROLLER_USER": "node",
        "KAFKA_CONTROLLER_PASSWORD": "n",
    }
    nodes.overrides |= listener_settings("SASL_PLAINTEXT") | environ_layers(environ)[1].values
    await nodes.start(0, 1, 2)
    assert await can_read_metadata(nodes, listener_settings("SASL_PLAINTEXT") | sasl_settings(mechanism))
    assert not await can_read_metadata(
        nodes, listener_settings("SASL_PLAINTEXT") | sasl_settings(mechanism, password="wrong")
    )
