"""Record Apache Kafka's results for the ACL matrix: python -m tests.programs.acl_matrix.record 4.4.0 (or 3.9.2).

This needs Java 17 and Maven. Review the diff of kafka-VERSION.json afterwards: it shows changes in Kafka and new cases.
"""

from __future__ import annotations

import sys

import trio

from pykbroker.api.served_versions import APIS
from pykbroker.testing.simulated.client import Client
from pykbroker_conformance.harness.rawwire import parse_address
from pykbroker_conformance.reference.kafka import VERSIONS
from tests.programs.acl_matrix.matrix import ADMIN, MESSAGES, Broker, cell_count, collect, write
from tests.programs.acl_matrix.profiles import PASSWORD, profiles

LOGIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule required"
SETTINGS = {
    "listener.name.sasl_plaintext.plain.sasl.jaas.config": " ".join(
        [LOGIN_MODULE, *(f'user_{name}="{PASSWORD}"' for name in profiles())]
    )
    + ";",
    "allow.everyone.if.no.acl.found": "false",
    # A busy machine may stall the broker.
    "broker.session.timeout.ms": "60000",
    "zookeeper.session.timeout.ms": "60000",
}
# Kafka 4 advertises older Produce versions for old clients, but does not support them (KIP-896).
PRODUCE_SINCE = 3
START_TIMEOUT_S = 600.0


class RunningKafka(Broker):
    """A Kafka broker under test. Every client of its `plain` listener is a super user."""

    def __init__(self, plain: str, sasl: str) -> None:
        self._plain, self._sasl = parse_address(plain), parse_address(sasl)
        super().__init__()

    async def connect(self, user: str) -> Client:
        client = Client(
            await trio.open_tcp_stream(*(self._plain if user == ADMIN else self._sasl)), "acl-matrix"
        )
        if user != ADMIN:
            await client.request("SaslHandshake", 1, mechanism="PLAIN")
            response = await client.request(
                "SaslAuthenticate", 1, auth_bytes=f"\0{user}\0{PASSWORD}".encode()
            )
            assert response.error_code == 0, response.error_message
        return client

    async def pause(self) -> None:
        await trio.sleep(0.02)


async def record(version: str, plain: str, sasl: str) -> None:
    kafka = RunningKafka(plain, sasl)
    supported = {
        row.api_key: (row.min_version, row.max_version)
        for row in (await kafka.send(ADMIN, MESSAGES["ApiVersions"][0](), 0)).api_keys
    }

    def versions(api: str) -> set[int]:
        """Return the lowest and the highest version that both brokers support."""
        (ours,) = [each for each in APIS if each.name == api]
        lowest, highest = supported.get(ours.key, (1, 0))
        if ours.name == "Produce":
            lowest = max(lowest, PRODUCE_SINCE)
        lowest, highest = max(lowest, ours.lowest), min(highest, ours.highest)
        return {lowest, highest} if lowest <= highest else set()

    results = await collect(kafka, versions)
    write(version, results)
    print(f"{cell_count(results)} cells of Apache Kafka {version}")


def main(version: str) -> None:
    kafka = VERSIONS[version](settings=SETTINGS, is_observable=True)
    kafka.start_timeout_s = START_TIMEOUT_S
    with kafka:
        trio.run(record, version, kafka.bootstrap, kafka.listeners["SASL_PLAINTEXT"])


if __name__ == "__main__":
    main(*sys.argv[1:])
