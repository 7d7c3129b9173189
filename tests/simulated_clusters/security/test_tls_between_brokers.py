"""TLS and SASL on the connections between brokers."""

from __future__ import annotations

from typing import Any

import pytest
import trio
import trustme

from pykbroker.base.machine.files import DiskFiles
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.inter_broker import InterBrokerListener, inter_broker_listener
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.errors import ConfigError
from pykbroker.server.net.listener_tls import ListenerTls
from pykbroker.server.peers.peer import Unreachable
from pykbroker.server.peers.secure_network import SecureNetwork
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.world.cluster import Cluster
from tests.support.world.decorators import in_world

KEY_TYPE = trustme.KeyType.ECDSA
AUTHORITY = trustme.CA(key_type=KEY_TYPE)
LISTENERS = "PLAINTEXT://b{id}:9092,SSL://b{id}:9093"


def certificates(*names: str) -> dict[str, str]:
    own = AUTHORITY.issue_cert(*names, key_type=KEY_TYPE).private_key_and_cert_chain_pem
    return {
        "ssl.keystore.key": own.bytes().decode(),
        "ssl.truststore.certificates": AUTHORITY.cert_pem.bytes().decode(),
    }


@in_world()
async def test_all_inter_broker_connections_use_tls(world: MemoryWorld) -> None:
    settings = {
        "listeners": LISTENERS,
        "security.inter.broker.protocol": "SSL",
        "ssl.client.auth": "required",
        **certificates("b0", "b1", "b2"),
    }
    async with Cluster.running(world, **settings) as cluster:
        await cluster.create_topic("t", partitions=3)
        await cluster.produce("t", b"1", b"2" * 300_000)
        await cluster.wait_until_in_sync("t")
        connection_counts = {"PLAINTEXT": 0, "SSL": 0}
        for broker in cluster.brokers.values():
            for listener in broker.ports.listeners:
                hosts = [each.peer_host for each in listener.connections]
                connection_counts[listener.name] += sum(host.startswith("b") for host in hosts)
        assert not connection_counts["PLAINTEXT"]
        assert connection_counts["SSL"] >= 6, "each broker must fetch from the other two"
        leader = await cluster.leader("t")
        cluster.kill(leader)
        await cluster.wait_until(lambda: leader not in cluster.isr("t"))
        assert await cluster.consume("t") == [b"1", b"2" * 300_000]


PLAIN = (
    'org.apache.kafka.common.security.plain.PlainLoginModule required username="b" password="s" user_b="s";'
)


@pytest.mark.parametrize("protocol", ["SASL_PLAINTEXT", "SASL_SSL"])
@in_world()
async def test_brokers_authenticate_to_each_other_with_sasl(world: MemoryWorld, protocol: str) -> None:
    settings = {
        "listeners": f"PLAINTEXT://b{{id}}:9092,{protocol}://b{{id}}:9093",
        "security.inter.broker.protocol": protocol,
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        f"listener.name.{protocol.lower()}.plain.sasl.jaas.config": PLAIN,
        **certificates("b0", "b1", "b2"),
    }
    async with Cluster.running(world, **settings) as cluster:
        await cluster.create_topic("t")
        await cluster.produce("t", b"1")
        await cluster.wait_until_in_sync("t")
        peer_connections = [
            connection
            for broker in cluster.brokers.values()
            for listener in broker.ports.listeners
            for connection in listener.connections
            if connection.peer_host.startswith("b")
        ]
        assert {(each.listener, str(each.principal)) for each in peer_connections} == {(protocol, "User:b")}


@in_world()
async def test_inter_broker_tls_verifies_the_host_name(world: MemoryWorld) -> None:
    async def greet(stream: trio.abc.Stream) -> None:
        try:
            await stream.send_all(b"hello")
            await stream.receive_some()
        except trio.BrokenResourceError:
            pass

    broker, client = world.host("broker").world, world.host("client").world
    for algorithm, names, reason in (
        ("https", ["broker"], ""),
        ("https", ["other"], "Hostname mismatch"),
        ("", ["other"], ""),
    ):
        config = BrokerConfig(certificates(*names) | {"ssl.endpoint.identification.algorithm": algorithm})
        settings = ListenerSettings(config, "SSL")
        tls = ListenerTls(settings, DiskFiles(), uses_sasl=False, is_inter_broker=True)
        async with trio.open_nursery() as nursery:
            poller = client.network.new_poller(client.clock)
            nursery.start_soon(poller.run)
            port: Any = trio.SSLListener(broker.network.listen("", 0), tls.context)
            nursery.start_soon(trio.serve_listeners, greet, [port])
            network = SecureNetwork(client, tls.client_context, None, lambda poller=poller: poller)
            number = port.transport_listener.port
            if reason:
                with pytest.raises(Unreachable, match=reason):
                    await network.connect("broker", number)
                with pytest.raises(Unreachable, match=reason):
                    await network.connect_transport("broker", number)
            else:
                stream = await network.connect("broker", number)
                assert await stream.receive_some(5) == b"hello"
                await trio.aclose_forcefully(stream)
                transport = await network.connect_transport("broker", number)
                await trio.sleep(1)
                assert transport.receive(5) == b"hello"
                transport.close()
            nursery.cancel_scope.cancel()


@pytest.mark.parametrize(
    ("settings", "listener", "protocol"),
    [
        ({}, "PLAINTEXT", "PLAINTEXT"),
        ({"listeners": "SSL://:1"}, "SSL", "SSL"),
        ({"listeners": "SSL://:1,PLAINTEXT://:2"}, "PLAINTEXT", "PLAINTEXT"),
        ({"listeners": "SSL://:1,PLAINTEXT://:2", "security.inter.broker.protocol": "SSL"}, "SSL", "SSL"),
        ({"listeners": "A://:1,B://:2", "inter.broker.listener.name": "b"}, "B", "SSL"),
        ({"listeners": "A://:1,B://:2", "security.inter.broker.protocol": "SSL"}, "B", "SSL"),
        ({"listeners": "A://:1,B://:2"}, "A", "PLAINTEXT"),
        ({"security.inter.broker.protocol": "SSL"}, "", "no listener uses it"),
        (
            {
                "listeners": "A://:1,B://:2",
                "inter.broker.listener.name": "A",
                "security.inter.broker.protocol": "SSL",
            },
            "",
            "only one of the two",
        ),
    ],
)
def test_inter_broker_listener_is_selected_from_the_settings(
    settings: dict[str, str], listener: str, protocol: str
) -> None:
    config = BrokerConfig({"listener.security.protocol.map": "A:PLAINTEXT,B:SSL"} | settings)
    if listener:
        assert inter_broker_listener(config) == InterBrokerListener(listener, protocol)
    else:
        with pytest.raises(ConfigError, match=protocol):
            inter_broker_listener(config)
