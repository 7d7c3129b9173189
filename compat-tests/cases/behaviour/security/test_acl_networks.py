"""ACLs whose host is a network in CIDR notation, which Kafka supports from 4.4."""

from __future__ import annotations

from functools import partial
from typing import Any

from pykbroker_conformance.frame import (
    AUTHORIZER,
    Credentials,
    Kafka,
    Listener,
    Setting,
    case,
    eventually,
)
from pykbroker_conformance.frame.acls import APIS, DENY, TOPICS, WRITE, acl, with_acls
from wire.errors import ErrorCode
from wire.messages.create_acls import CreateAclsRequest

ALL_NETWORKS = "0.0.0.0/0", "::/0"
UNUSED_NETWORKS = "192.0.2.0/24", "198.51.100.0/24", "2001:db8::/32"  # Reserved for documentation.

network_case = partial(
    case,
    CreateAclsRequest,
    versions="latest",
    feature="ACLs",
    why="StandardAuthorizerData; AclControlManager",
    also=APIS,
    line="4.x",
    # Kafka 4.4 introduced that setting too.
    needs=(
        AUTHORIZER,
        Listener("SASL_PLAINTEXT"),
        Credentials("PLAIN", "alice"),
        Setting("max.decompressed.message.bytes"),
    ),
)


@network_case()
def test_network_as_the_host(kafka: Kafka) -> None:
    """An ACL with a network applies to the clients in that network, and to no others."""
    topic = kafka.topic()
    alice = kafka.login("SASL_PLAINTEXT", "alice")

    def entries(networks: tuple[str, ...], **options: int) -> list[Any]:
        return [acl("User:alice", WRITE, TOPICS, topic.name, host=network, **options) for network in networks]

    with with_acls(kafka, *entries(UNUSED_NETWORKS)):
        assert alice.produce(topic, b"a").error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
        with with_acls(kafka, *entries(ALL_NETWORKS)):
            assert alice.produce(topic, b"a").error_code == 0
            with with_acls(kafka, *entries(ALL_NETWORKS, permission=DENY)):
                assert alice.produce(topic, b"a").error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
            eventually(lambda: alice.produce(topic, b"a").error_code == 0)
        eventually(lambda: alice.produce(topic, b"a").error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED)


@network_case()
def test_invalid_network(kafka: Kafka) -> None:
    """An empty host or a malformed network returns INVALID_REQUEST."""
    hosts = "", "192.0.2.0/33", "192.0.2.0/", "2001:db8::/129"
    rows = [acl("User:alice", WRITE, TOPICS, kafka.name("topic"), host=host) for host in hosts]
    results = kafka.request(CreateAclsRequest(creations=rows)).results
    assert [result.error_code for result in results] == [ErrorCode.INVALID_REQUEST] * len(hosts)
