"""Changes to stored users cannot lock nodes out, and connections between nodes re-authenticate."""

from __future__ import annotations

import logging

import pytest
import trio

from pykbroker.core.security.scram import salted_password, stored_credential
from tests.support.scraping import get
from tests.support.world.controller_listener import (
    LISTENER_PREFIX,
    can_read_metadata,
    listener_settings,
    metadata_client,
    sasl_settings,
)
from tests.support.world.voters import VotingCluster, on_voting_cluster, voter_settings
from wire.messages.alter_user_scram_credentials import ScramCredentialUpsertion
from zk.data import KeeperState

SCRAM = "SCRAM-SHA-256"
NODES = (0, 1, 2)


def scram(user: str, password: str, create: str = "") -> dict[str, str]:
    return (
        listener_settings("SASL_PLAINTEXT")
        | sasl_settings(SCRAM, user, password)
        | {"pykbroker.create.users": create}
    )


async def store_user(nodes: VotingCluster, user: str, password: str | None) -> None:
    credentials = {} if password is None else {SCRAM: stored_credential(password, SCRAM, b"salt", 4100)}
    await nodes.brokers[0].controller.configs.change(f"users/{user}", lambda stored: credentials)


async def restart_all(nodes: VotingCluster, settings: dict[str, str]) -> None:
    nodes.kill_all()
    nodes.overrides |= settings
    with trio.fail_after(60):
        await nodes.start(*NODES)


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("stored", [None, "changed"], ids=["removed", "changed"])
@on_voting_cluster(scram("node", "first", 'node="first"'))
async def test_cluster_restarts_after_its_stored_user_was_changed_or_removed(
    nodes: VotingCluster, stored: str | None, caplog: pytest.LogCaptureFixture
) -> None:
    await trio.sleep(3)
    assert "still accepts the password" not in caplog.text
    await store_user(nodes, "node", stored)
    await trio.sleep(3)
    assert sum("still accepts the password" in each for each in caplog.messages) == len(NODES)
    await restart_all(nodes, scram("node", "first"))
    assert await can_read_metadata(nodes, scram("node", "changed")) == (stored is not None)
    assert not await can_read_metadata(nodes, scram("node", "wrong"))
    assert not await can_read_metadata(nodes, scram("other", "first"))


@on_voting_cluster(scram("old", "first", 'old="first"'))
async def test_password_is_revoked_when_no_configuration_has_it(nodes: VotingCluster) -> None:
    await store_user(nodes, "old", None)
    await restart_all(nodes, scram("new", "second"))
    assert not await can_read_metadata(nodes, scram("old", "first"))


@on_voting_cluster(voter_settings(0) | {"pykbroker.create.users": 'alice="a"'}, start=[0])
async def test_scram_is_enabled_on_a_stopped_cluster_with_users(nodes: VotingCluster) -> None:
    await nodes.stop(0)
    nodes.overrides |= scram("node", "first")
    nodes.node_overrides[1] = {"process.roles": "broker", "listeners": "PLAINTEXT://b1:9092"}
    with trio.fail_after(60):
        await nodes.start(0, 1)


@on_voting_cluster(start=())
async def test_nodes_with_different_initial_users_form_a_quorum(nodes: VotingCluster) -> None:
    for node in NODES:
        nodes.node_overrides[node] = scram(f"n{node}", f"p{node}", 'n0="p0" n1="p1" n2="p2"')
    with trio.fail_after(60):
        await nodes.start(*NODES)


def short_session_settings(mechanism: str) -> dict[str, str]:
    """Return settings with SASL on all listeners, whose sessions last 10 s."""
    settings = sasl_settings(mechanism)
    return {
        name.removeprefix(LISTENER_PREFIX).removeprefix(f"{mechanism.lower()}."): settings[name]
        for name in settings
    } | {
        "listeners": "PLAINTEXT://b{id}:9092,CONTROLLER://b{id}:9093,PEERS://b{id}:9094",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT,PEERS:SASL_PLAINTEXT",
        "inter.broker.listener.name": "PEERS",
        "connections.max.reauth.ms": "10000",
    }


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("mechanism", ["PLAIN", SCRAM, "OAUTHBEARER"])
@on_voting_cluster(start=())
async def test_connections_between_nodes_outlast_their_sessions(
    nodes: VotingCluster, mechanism: str, caplog: pytest.LogCaptureFixture
) -> None:
    nodes.overrides |= short_session_settings(mechanism)
    nodes.node_overrides[3] = {"process.roles": "broker", "listeners": "PLAINTEXT://b3:9092,PEERS://b3:9094"}
    await nodes.start(*NODES, 3)
    await nodes.create_topic("t")
    await nodes.produce("t", b"first")
    caplog.clear()
    with caplog.at_level(logging.WARNING):
        for number in range(3):
            await trio.sleep(11)
            with trio.fail_after(1):
                await nodes.produce("t", b"later")
                await nodes.create_topic(f"t{number}")
    assert caplog.messages == []


@on_voting_cluster(short_session_settings(SCRAM))
async def test_connection_ends_if_its_session_is_not_renewed(nodes: VotingCluster) -> None:
    async with metadata_client(nodes, scram("eve", "e")).running() as client:
        await client.exists("/")
        await store_user(nodes, "eve", None)
        await trio.sleep(5)
        assert client.state is KeeperState.SYNC_CONNECTED
        await nodes.wait_until(lambda: client.state is KeeperState.DISCONNECTED, 10)


@on_voting_cluster(short_session_settings(SCRAM), start=NODES)
async def test_revoked_node_cannot_renew_its_session(
    nodes: VotingCluster, caplog: pytest.LogCaptureFixture
) -> None:
    own = {"process.roles": "broker", "listeners": "PLAINTEXT://b3:9092,PEERS://b3:9094"}
    nodes.node_overrides[3] = own | sasl_settings(SCRAM, "eve", "e")
    await nodes.start(3)
    await nodes.wait_until(lambda: 3 in nodes.brokers[0].metadata.image.brokers)
    await store_user(nodes, "eve", None)
    await nodes.wait_until(lambda: 3 not in nodes.brokers[0].metadata.image.brokers, 30)
    assert "authentication as 'eve' failed" in caplog.text


MONITORED = short_session_settings(SCRAM) | {
    "connections.max.reauth.ms": "0",
    "pykbroker.metrics.listen": "b{id}:9308",
}


@on_voting_cluster(MONITORED)
async def test_changed_password_of_the_nodes_is_reported_until_it_is_restored(nodes: VotingCluster) -> None:
    for user, password, is_harmful in ("eve", "new", False), ("node", "new", True), ("node", "n", False):
        salted = salted_password(SCRAM, password, b"salt", 4096)
        row = ScramCredentialUpsertion(
            name=user, mechanism=1, iterations=4096, salt=b"salt", salted_password=salted
        )
        (result,) = (await nodes.request(0, "AlterUserScramCredentials", upsertions=[row])).results
        assert (result.error_code, result.error_message is not None) == (0, is_harmful)
        await trio.sleep(3)
        for node in NODES:
            page = await get(nodes.network, f"b{node}", "/health")
            assert page.status == (503 if is_harmful else 200)
            assert ("SASL authentication failed" in page.text) == is_harmful


@on_voting_cluster(MONITORED)
async def test_node_whose_query_is_refused_does_not_report_a_missing_leader(nodes: VotingCluster) -> None:
    own = {"process.roles": "broker", "listeners": "PLAINTEXT://b3:9092,PEERS://b3:9094"}
    nodes.node_overrides[3] = own | sasl_settings(SCRAM, "eve", "e")
    await nodes.start(3)
    await store_user(nodes, "eve", None)
    await trio.sleep(1)
    text = (await get(nodes.network, "b3", "/health")).text
    assert text.startswith("the state of the metadata quorum is unknown")
    assert "SASL authentication failed" in text
