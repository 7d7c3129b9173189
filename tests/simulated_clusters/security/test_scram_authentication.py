"""SCRAM and PLAIN in a cluster: shared users, the client side of SASL, and unauthenticated connections."""

from __future__ import annotations

import hashlib
import logging
from typing import Any

import pytest
import trio

from pykbroker.config.jaas import PLAIN_MODULE
from pykbroker.core.security.scram import stored_credential
from pykbroker.credentials.sasl_credentials import password_credentials
from pykbroker.server.peers.peer import Unreachable
from pykbroker.server.peers.sasl_authentication import authenticate
from pykbroker.testing.simulated.client import Client
from tests.support.world.cluster import Cluster
from tests.support.world.decorators import on_cluster
from tests.support.world.voters import on_voting_cluster, voter_settings
from wire.errors import ErrorCode
from wire.messages.alter_user_scram_credentials import ScramCredentialDeletion, ScramCredentialUpsertion
from wire.messages.incremental_alter_configs import AlterableConfig, AlterConfigsResource

SETTINGS = {
    "listeners": "PLAINTEXT://b{id}:9092,SASL_PLAINTEXT://b{id}:9093",
    "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
    "listener.name.sasl_plaintext.plain.sasl.jaas.config": f'{PLAIN_MODULE} required user_alice="alice-secret";',
    "pykbroker.create.users": 'admin="admin-secret" alice="alice-secret"',
}
SHA_256 = 1


async def metadata_as(cluster: Cluster, broker_id: int, mechanism: str, user: str, password: str) -> Any:
    """Authenticate and return a Metadata response, or raise Unreachable."""
    client_world = cluster.world.host("client").world
    name = f"b{broker_id}"
    stream = await client_world.network.connect(name, 9093)
    await authenticate(
        stream,
        password_credentials(mechanism, user, password, client_world.clock),
        client_world.threads,
        name,
        9093,
        "test",
    )
    async with Client(stream) as client:
        return await client.request("Metadata", topics=None)


@on_cluster(SETTINGS, brokers=2)
async def test_scram_user_changes_reach_all_brokers(cluster: Cluster) -> None:
    # An initial user can authenticate with every mechanism.
    for mechanism in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"):
        response = await metadata_as(cluster, 0, mechanism, "alice", "alice-secret")
        assert [(each.host, each.port) for each in response.brokers] == [("b0", 9093), ("b1", 9093)]
    # Create another user through the first broker.
    salted = hashlib.pbkdf2_hmac("sha256", b"carol-secret", b"salt", 4096)
    row = ScramCredentialUpsertion(
        name="carol, once=twice",
        mechanism=SHA_256,
        iterations=4096,
        salt=b"salt",
        salted_password=salted,
    )
    response = await cluster.request(0, "AlterUserScramCredentials", upsertions=[row])
    assert [each.error_code for each in response.results] == [0]
    await metadata_as(cluster, 0, "SCRAM-SHA-256", row.name, "carol-secret")
    # The second broker accepts that user, but only with the right password and mechanism.
    path = "users/carol%2C%20once%3Dtwice"
    stored = {"SCRAM-SHA-256": stored_credential("carol-secret", "SCRAM-SHA-256", b"salt")}
    await cluster.wait_until(lambda: cluster.brokers[1].metadata.image.config(path) == stored)
    await metadata_as(cluster, 1, "SCRAM-SHA-256", row.name, "carol-secret")
    with pytest.raises(Unreachable, match="the user or the password is wrong"):
        await metadata_as(cluster, 1, "SCRAM-SHA-256", row.name, "alice-secret")
    with pytest.raises(Unreachable, match="the user or the password is wrong"):
        await metadata_as(cluster, 1, "SCRAM-SHA-512", row.name, "carol-secret")
    # Delete the user.
    deletion = ScramCredentialDeletion(name=row.name, mechanism=SHA_256)
    await cluster.request(1, "AlterUserScramCredentials", deletions=[deletion])
    with pytest.raises(Unreachable, match="the user or the password is wrong"):
        await metadata_as(cluster, 1, "SCRAM-SHA-256", row.name, "carol-secret")


@on_voting_cluster(
    SETTINGS
    | voter_settings(0, 1, 2, port=9094)
    | {"listeners": f"{SETTINGS['listeners']},CONTROLLER://b{{id}}:9094"}
)
async def test_dynamic_config_that_locks_out_all_users_is_rejected(cluster: Cluster) -> None:
    """This needs a quorum, because a broker with ZooKeeper refuses every dynamic password."""
    users = "listener.name.sasl_plaintext.plain.sasl.jaas.config"
    for name, value, message in (
        ("sasl.enabled.mechanisms", "GSSAPI", "give one or more of OAUTHBEARER, PLAIN"),
        (users, f"{PLAIN_MODULE} required;", "PLAIN has no users"),
        (users, f'{PLAIN_MODULE} required user_bob="bob-secret";', None),
    ):
        change = AlterableConfig(name=name, config_operation=0, value=value)
        resource = AlterConfigsResource(resource_type=4, resource_name="0", configs=[change])
        (row,) = (await cluster.request(0, "IncrementalAlterConfigs", resources=[resource])).responses
        assert (row.error_code == 0) == (message is None)
        assert message is None or message in row.error_message
    await metadata_as(cluster, 0, "PLAIN", "bob", "bob-secret")


@on_cluster(SETTINGS, brokers=1)
async def test_restart_does_not_reset_the_password_of_an_initial_user(cluster: Cluster) -> None:
    changed = {"SCRAM-SHA-256": stored_credential("another", "SCRAM-SHA-256", b"salt")}
    await cluster.brokers[0].controller.configs.change("users/alice", lambda current: {**current, **changed})
    await cluster.stop(0)
    await cluster.start(0)
    await metadata_as(cluster, 0, "SCRAM-SHA-256", "alice", "another")
    await metadata_as(cluster, 0, "SCRAM-SHA-512", "alice", "alice-secret")


@on_cluster(SETTINGS, brokers=1)
async def test_client_rejects_a_broker_with_a_wrong_server_signature(cluster: Cluster) -> None:
    """Otherwise any server could impersonate the broker."""
    right = stored_credential("alice-secret", "SCRAM-SHA-256", b"salt")
    other = stored_credential("guessed", "SCRAM-SHA-256", b"salt")
    forged = ",".join([*right.split(",")[:2], other.split(",")[2], "iterations=4096"])
    await cluster.brokers[0].controller.configs.change("users/alice", lambda _: {"SCRAM-SHA-256": forged})
    with pytest.raises(Unreachable, match="does not know this user's password"):
        await metadata_as(cluster, 0, "SCRAM-SHA-256", "alice", "alice-secret")


@on_cluster(SETTINGS | {"max.connections": "50"}, brokers=1)
async def test_unauthenticated_connections_time_out_and_do_not_block_others(cluster: Cluster) -> None:
    """This holds at every step of the SASL exchange."""

    async def is_closed(stream: trio.abc.Stream) -> bool:
        with trio.move_on_after(0.5):
            try:
                while await stream.receive_some():
                    pass
            except trio.BrokenResourceError:
                pass
            return True
        return False

    # Fifty connections stall at different steps.
    network = cluster.world.host("client").world.network
    stalled = [await network.connect("b0", 9093) for _ in range(50)]
    for stream in stalled[10:]:
        await Client(stream).request("ApiVersions", 3, client_software_name="x", client_software_version="1")
    for stream in stalled[20:]:
        await Client(stream).request("SaslHandshake", 1, mechanism="SCRAM-SHA-256")
    for stream in stalled[30:]:
        await Client(stream).request("SaslAuthenticate", 2, auth_bytes=b"n,,n=alice,r=fyko")
    # A client can still connect and authenticate.
    await metadata_as(cluster, 0, "SCRAM-SHA-256", "alice", "alice-secret")
    # Only its slot was needed. The others stay open until connections.max.idle.ms has passed.
    await trio.sleep(500)
    assert [await is_closed(stream) for stream in stalled] == [True] + [False] * 49
    await trio.sleep(100)
    assert [await is_closed(stream) for stream in stalled] == [True] * 50


@on_cluster(SETTINGS)
async def test_sasl_handshake_on_a_plaintext_listener_explains_the_fix(cluster: Cluster) -> None:
    """The advice is in the mechanism list, which clients print. The broker's log line is rate-limited."""
    messages: list[str] = []
    handler = logging.Handler()
    handler.emit = lambda record: messages.append(record.getMessage())
    log = logging.getLogger("pykbroker.api.dispatch")
    log.addHandler(handler)
    try:
        for _ in range(12):
            response = await cluster.request(0, "SaslHandshake", mechanism="PLAIN")
    finally:
        log.removeHandler(handler)
    assert response.error_code == ErrorCode.ILLEGAL_SASL_STATE
    advice = ",".join(response.mechanisms)
    assert advice == "none, since this port has no SASL, so set security.protocol=PLAINTEXT"
    assert len(advice) <= 32 * len(response.mechanisms), "librdkafka would truncate the text"
    assert len(messages) == 4
    assert (
        "listener PLAINTEXT does not use SASL; a client needs security.protocol=PLAINTEXT there"
        in messages[0]
    )
    assert messages[3].endswith("(for the 10th time)")
