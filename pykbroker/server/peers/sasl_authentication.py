"""SASL authentication of this broker to other brokers. Kafka counterpart: SaslClientAuthenticator."""

from __future__ import annotations

from collections.abc import Awaitable
from functools import partial
from typing import TYPE_CHECKING, NoReturn

import trio

from pykbroker.base.machine.threads import run_abandonable
from pykbroker.config.kerberos import read_login
from pykbroker.core.security.sasl_clients import SaslClient, ServerVerificationError
from pykbroker.credentials.kerberos_credentials import kerberos_credentials
from pykbroker.credentials.oauth_tokens import oauth_credentials
from pykbroker.credentials.sasl_credentials import SaslCredentials, credentials_from_jaas
from pykbroker.server.peers.peer import Peer, PeerRequest, Unreachable
from wire.messages.sasl_authenticate import SaslAuthenticateRequest, SaslAuthenticateResponse
from wire.messages.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse

if TYPE_CHECKING:
    from pykbroker.base.machine.threads import Threads
    from pykbroker.base.machine.world import World
    from pykbroker.config.listener_settings import ListenerSettings

HANDSHAKE = PeerRequest(SaslHandshakeRequest, SaslHandshakeResponse, 1)
AUTHENTICATE = PeerRequest(SaslAuthenticateRequest, SaslAuthenticateResponse, 1)


def inter_broker_credentials(settings: ListenerSettings, mechanism: str, world: World) -> SaslCredentials:
    """Return the credentials in the inter-broker listener's settings for this mechanism, or raise ConfigError."""
    if mechanism == "OAUTHBEARER":
        return oauth_credentials(settings, world)
    if mechanism == "GSSAPI":
        return without_blocking(kerberos_credentials(settings, read_login(settings)))
    name = "sasl.jaas.config"
    return credentials_from_jaas(settings.text(name), settings.name(name), mechanism, world.clock)


def without_blocking(credentials: SaslCredentials) -> SaslCredentials:
    """Return credentials that wait for the KDC in one thread of their own, which delays neither disk work nor a shutdown."""
    limiter = trio.CapacityLimiter(1)

    async def create_client(host: str) -> SaslClient:
        client = await run_abandonable(partial(credentials.create_client, host), limiter)
        assert not isinstance(client, Awaitable)
        return client

    return credentials._replace(create_client=create_client)


async def authenticate(
    stream: trio.abc.Stream,
    credentials: SaslCredentials,
    threads: Threads,
    host: str,
    port: int,
    client_id: str,
) -> int:
    """Authenticate on the stream, and return the session's lifetime in milliseconds, or 0 if it has no limit.

    Raises:
        Unreachable: The stream is then closed. `host` and `port` are for the message.
    """

    async def connected(_host: str, _port: int) -> trio.abc.Stream:
        return stream

    peer = Peer(connected, host, port, client_id)
    response = await peer.request(HANDSHAKE, SaslHandshakeRequest(mechanism=credentials.mechanism))
    if response.error_code:
        await close_and_raise(
            peer,
            f"mechanism {credentials.mechanism} is not enabled (enabled: {', '.join(response.mechanisms) or 'none'})",
        )
    try:
        pending = credentials.create_client(host)
        login = await pending if isinstance(pending, Awaitable) else pending
    except OSError as error:
        await close_and_raise(peer, str(error))
    message: bytes | None = login.initial_response()
    lifetime_ms = 0
    while message is not None:
        reply = await peer.request(AUTHENTICATE, SaslAuthenticateRequest(auth_bytes=message))
        if reply.error_code:
            credentials.on_rejected()
            await close_and_raise(peer, reply.error_message or f"error {reply.error_code}")
        lifetime_ms = max(reply.session_lifetime_ms, 0)
        try:
            message = await threads.run(login.evaluate_challenge, bytes(reply.auth_bytes))
        except ServerVerificationError as error:
            await close_and_raise(peer, str(error))
    return lifetime_ms


async def close_and_raise(peer: Peer, reason: str) -> NoReturn:
    await peer.aclose()
    raise Unreachable(f"{peer.host}:{peer.port}: SASL authentication failed: {reason}")
