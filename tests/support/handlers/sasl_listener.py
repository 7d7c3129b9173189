"""The real SASL authenticator of a listener, on in-memory connections and Trio's clock.

An `EchoService` takes the dispatcher's place, so a connection is authenticated exactly if its frames reach that service.
"""

from __future__ import annotations

from collections.abc import Mapping
from types import SimpleNamespace
from typing import Any, cast

from pykbroker.api.security.authentication import SaslServerAuthenticator
from pykbroker.base.machine.threads import Threads, WorkerThreads
from pykbroker.config.broker import BrokerConfig
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.cluster.znodes import sanitize
from pykbroker.core.security.sasl_clients import PlainClient, SaslClient, ScramClient
from pykbroker.core.security.scram import stored_credential
from pykbroker.core.security.tokens import TokenCredential
from pykbroker.server.cluster.metadata_cache import MetadataCache
from pykbroker.server.net.connection import Connection
from pykbroker.server.net.memory_budget import MemoryBudget
from pykbroker.server.security.enabled_mechanisms import CredentialSources, EnabledMechanisms
from tests.support.clocks import TrioClock
from tests.support.handlers.handler_client import APIS_BY_NAME, decode_response, encode_request, new_request
from tests.support.handlers.manual_poller import ManualPoller
from tests.support.handlers.memory_transport import EchoService, MemoryTransport, frame

PASSWORDS = {"alice": "alice-secret", "bob": "bob-secret"}
JAAS = "org.apache.kafka.common.security.plain.PlainLoginModule required " + " ".join(
    f'user_{name}="{password}"' for name, password in PASSWORDS.items()
)
SETTINGS = {
    "listeners": "EXT://127.0.0.1:9092",
    "listener.security.protocol.map": "EXT:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
    "listener.name.ext.plain.sasl.jaas.config": JAAS + ";",
}
SCRAM = ("SCRAM-SHA-256", "SCRAM-SHA-512")
SALT = b"0123456789abcdef"
USERS = {
    name: {each: stored_credential(password, each, SALT) for each in SCRAM}
    for name, password in PASSWORDS.items()
}
FIRST_FRAME_BYTES = 64 * 1024


class SaslListener:
    """A SASL listener with the users in `PASSWORDS`, and the parts of a broker that it needs.

    Keyword arguments are broker settings, with underscores for dots. A test may replace `config` and the users later.
    """

    threads: Threads = WorkerThreads()
    telemetry = None
    on_failed_authentication = None

    def __init__(self, **settings: str) -> None:
        self.config = BrokerConfig(
            SETTINGS | {name.replace("_", "."): text for name, text in settings.items()}
        )
        self.clock = TrioClock()
        self.metadata_store = SimpleNamespace(quorum=None, is_shared=False)
        self.metadata = MetadataCache(ClusterImage(cluster_id="a-cluster"))
        for name, config in USERS.items():
            self.set_user(name, config)
        self.tokens: dict[str, TokenCredential] = {}
        credentials = CredentialSources(
            user=lambda name: self.metadata.image.config(f"users/{sanitize(name)}"),
            secret=lambda: b"of the cluster",
            token=self.tokens.get,
        )
        self.enabled = EnabledMechanisms("EXT", lambda: self.config, credentials, self.world)
        self.service = EchoService()
        self.authenticator = SaslServerAuthenticator(
            cast("Any", self), cast("Any", self.service), self.enabled
        )

    @property
    def world(self) -> Any:
        return SimpleNamespace(clock=self.clock, threads=self.threads)

    def set_user(self, name: str, config: Mapping[str, str]) -> None:
        self.metadata.swap(self.metadata.image.with_config(f"users/{sanitize(name)}", config))

    def connect(self) -> SaslConnection:
        return SaslConnection(self)


class SaslConnection:
    """A client's connection to a `SaslListener`.

    Attributes:
        disconnects_early: The client disconnects after sending, without waiting for a delayed response.
    """

    def __init__(self, listener: SaslListener) -> None:
        self.listener = listener
        self.disconnects_early = False
        self.transport = MemoryTransport()
        self._waiting: list[Any] = []
        self.connection = Connection(
            self.transport,
            listener.authenticator,
            lambda step, waiting: self._waiting.append((step, waiting)),
            "EXT",
            FIRST_FRAME_BYTES,
            listener.clock,
            MemoryBudget(-1, listener.clock),
            ManualPoller(),
        )

    async def send_bytes(self, data: bytes) -> bytes:
        """Send raw bytes, and return all bytes that the listener sends back."""
        self.transport.push(data)
        while self.connection.on_ready():
            pass
        if self.disconnects_early:
            self.connection.close()
        while self._waiting:
            step, waiting = self._waiting.pop(0)
            await step(waiting)
        return self.transport.take()

    async def call(self, api: str, version: int, /, **fields: Any) -> Any:
        """Send a request and return its response, or None if the listener sends none."""
        received = await self.send_bytes(frame(encode_request(version, new_request(api, **fields))))
        return decode_response(APIS_BY_NAME[api], version, [received]) if received else None

    async def handshake(self, mechanism: str, version: int = 1) -> Any:
        return await self.call("SaslHandshake", version, mechanism=mechanism)

    async def send_auth_bytes(self, data: bytes, version: int = 2) -> Any:
        """Send one message of the SASL mechanism in a SaslAuthenticate request."""
        return await self.call("SaslAuthenticate", version, auth_bytes=data)

    async def authenticate(self, mechanism: str, user: str = "alice", password: str | None = None) -> Any:
        """Run the handshake and the whole exchange, and return the last response."""
        assert (await self.handshake(mechanism)).error_code == 0
        client = sasl_client(mechanism, user, PASSWORDS.get(user, "") if password is None else password)
        message: bytes | None = client.initial_response()
        while message is not None:
            response = await self.send_auth_bytes(message)
            if response is None or response.error_code:
                return response
            message = client.evaluate_challenge(bytes(response.auth_bytes))
        return response

    async def is_authenticated(self) -> bool:
        """Send a frame, and return whether it reaches the service."""
        before = len(self.listener.service.served)
        if not self.transport.closed:
            await self.send_bytes(frame(b"hello"))
        return len(self.listener.service.served) > before

    @property
    def close_reason(self) -> str | None:
        """The reason that the broker would log for closing the connection, or None."""
        return self.listener.service.reasons[-1] if self.transport.closed else None


def sasl_client(mechanism: str, user: str, password: str) -> SaslClient:
    if mechanism == "PLAIN":
        return PlainClient(user, password)
    return ScramClient(mechanism, user, password, "fyko")
