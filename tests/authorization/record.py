"""Records what Apache Kafka answers: python -m tests.authorization.record 4.4.0 (and 3.9.2; needs Java 17 and Maven).

Afterwards look at the difference in kafka-VERSION.json: it is what Kafka has changed, or a request that is new here.
"""

from __future__ import annotations

import sys
from typing import Any

import trio

from pykbroker.api.served_versions import APIS
from pykbroker_conformance.harness.rawwire import parse_address
from pykbroker_conformance.reference.kafka import VERSIONS
from tests.authorization.matrix import ADMIN, MESSAGES, cells, collect, write
from tests.authorization.profiles import PASSWORD, profiles
from wire.client_protocol import ClientProtocol

LARGEST_FRAME = 64 * 1024 * 1024
LOGIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
SETTINGS = {
    "listener.name.sasl_plaintext.plain.sasl.jaas.config": " ".join(
        [LOGIN, *(f'user_{name}="{PASSWORD}"' for name in profiles())]
    )
    + ";",
    "allow.everyone.if.no.acl.found": "false",
    # A busy machine may hold the broker up.
    "broker.session.timeout.ms": "60000",
    "zookeeper.session.timeout.ms": "60000",
}
# Kafka 4 announces older versions for the sake of old clients, and does not serve them (KIP-896).
PRODUCE_SINCE = 3
START_TIMEOUT_S = 600.0


class Connection:
    """To a broker of any kind, in any version of the protocol."""

    def __init__(self, stream: trio.SocketStream) -> None:
        self._stream = stream
        self._side = ClientProtocol("rights", LARGEST_FRAME)

    async def ask(self, request: Any, version: int) -> Any:
        """None if the connection ends instead of an answer."""
        message, answer = MESSAGES[request._group.name.removesuffix("Request")]
        await self._stream.send_all(self._side.encode_request(message, version, request))
        while data := await self._stream.receive_some():
            if (found := self._side.receive_response(data, answer, version)) is not None:
                return found
        return None

    async def log_in(self, user: str) -> None:
        handshake, authenticate = (MESSAGES[api][0] for api in ("SaslHandshake", "SaslAuthenticate"))
        await self.ask(handshake(mechanism="PLAIN"), 1)
        answer = await self.ask(authenticate(auth_bytes=f"\0{user}\0{PASSWORD}".encode()), 1)
        assert answer.error_code == 0, answer.error_message


class RunningKafka:
    """plain: its listener without a login, on which everybody is a super user."""

    def __init__(self, plain: str, sasl: str) -> None:
        self._plain, self._sasl = parse_address(plain), parse_address(sasl)
        self._connections: dict[str, Connection] = {}

    async def ask(self, user: str, request: Any, version: int) -> Any:
        if user not in self._connections:
            stream = await trio.open_tcp_stream(*(self._plain if user == ADMIN else self._sasl))
            self._connections[user] = Connection(stream)
            if user != ADMIN:
                await self._connections[user].log_in(user)
        answer = await self._connections[user].ask(request, version)
        if answer is None:
            del self._connections[user]
        return answer

    async def pause(self) -> None:
        await trio.sleep(0.02)


async def record(version: str, plain: str, sasl: str) -> None:
    kafka = RunningKafka(plain, sasl)
    served = {
        row.api_key: (row.min_version, row.max_version)
        for row in (await kafka.ask(ADMIN, MESSAGES["ApiVersions"][0](), 0)).api_keys
    }

    def versions(api: str) -> set[int]:
        """The lowest and the highest that both serve."""
        (ours,) = [each for each in APIS if each.name == api]
        lowest, highest = served.get(ours.key, (1, 0))
        if ours.name == "Produce":
            lowest = max(lowest, PRODUCE_SINCE)
        lowest, highest = max(lowest, ours.lowest), min(highest, ours.highest)
        return {lowest, highest} if lowest <= highest else set()

    results = await collect(kafka, versions)
    write(version, results)
    print(f"{cells(results)} cells of Apache Kafka {version}")


def main(version: str) -> None:
    kafka = VERSIONS[version](settings=SETTINGS, is_observable=True)
    kafka.start_timeout_s = START_TIMEOUT_S
    with kafka:
        trio.run(record, version, kafka.bootstrap, kafka.listeners["SASL_PLAINTEXT"])


if __name__ == "__main__":
    main(*sys.argv[1:])
