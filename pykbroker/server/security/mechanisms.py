"""The interface and registry of the server-side SASL mechanisms.

1. When a listener opens, `prepare` reads its settings once for each enabled mechanism, and returns a factory.
2. When a client selects a mechanism, the factory creates a `SaslServer`.
3. `SaslServer.step` handles each client message, until it returns `SaslSuccess` or raises `SaslAuthenticationError`.

A `SaslServer` does no I/O and never blocks: it leaves work of more than a millisecond to a worker thread.
`pykbroker.api.security.authentication` transports the messages, enforces their limits and sets the connection's principal.
Each mechanism has its own module, which is imported only if a listener enables it.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from importlib import import_module
from typing import TYPE_CHECKING, NamedTuple, Protocol

from pykbroker.config.builtin_classes import SERVER_HANDLERS
from pykbroker.core.security.principals import Principal
from pykbroker.errors import ConfigError

if TYPE_CHECKING:
    from pykbroker.base.machine.threads import Threads
    from pykbroker.base.machine.world import World
    from pykbroker.config.listener_settings import ListenerSettings
    from pykbroker.core.security.tokens import TokenCredential

MAX_INLINE_BYTES = 8 * 1024  # A longer message is processed in a worker thread.


class SaslAuthenticationError(Exception):
    """Authentication failed. The client gets the message, so it must reveal neither a secret nor whether the user exists.

    Attributes:
        user: The name that the client gave, for the broker's log. It is empty if the client did not get that far.
        cause: The reason for the broker's log. The default is the message.
    """

    def __init__(self, text: str, user: str = "", cause: str = "") -> None:
        super().__init__(text)
        self.user = user
        self.cause = cause or text


class SaslSuccess(NamedTuple):
    """The authenticated principal and the mechanism's final message.

    Attributes:
        response: None if the mechanism has no final message. After SaslHandshake v0, not even an empty one is sent then.
        expires_ms: The Unix time at which the credential expires, or None if it never does.
    """

    principal: Principal
    response: bytes | None = b""
    expires_ms: int | None = None


class SaslServer(Protocol):
    """The server side of one SASL authentication."""

    def step(self, data: bytes) -> bytes | SaslSuccess | BlockingStep | AsyncStep:
        """Handle the client's next message. Raise `SaslAuthenticationError` if authentication fails.

        It may be called in a worker thread, but never concurrently.
        """


BlockingStep = Callable[[], bytes | SaslSuccess]
"""The rest of a step, which must be called in a worker thread."""

AsyncStep = Awaitable[bytes | SaslSuccess]
"""The rest of a step that waits for an event, such as a key refresh."""


HealthCheck = Callable[[], str | None]
"""Returns why a mechanism can authenticate no client at the moment, or None. It may block."""


class MechanismContext(NamedTuple):
    """What a mechanism needs from the broker and its listener.

    Attributes:
        settings: The effective settings of this mechanism on this listener.
        user: Returns a user's current config from /config/users, without I/O.
        secret: Returns bytes that all brokers of the cluster share, and that unauthenticated clients cannot learn.
        token: Returns the credential of a delegation token by ID, or None if it is unknown or has expired.
        start: Runs an async function in the background, from when the broker accepts clients until the mechanism is
            disabled or reconfigured.
        accepts_own_user: SCRAM also accepts the `username` and `password` of the listener's own JAAS configuration.
        may_block: `prepare` may read files to validate them. It may not while the event loop serves clients.
        add_check: Registers a health check of the mechanism.
    """

    mechanism: str
    settings: ListenerSettings
    world: World
    user: Callable[[str], Mapping[str, str]]
    secret: Callable[[], bytes]
    token: Callable[[str], TokenCredential | None]
    start: Callable[[Callable[[], Awaitable[None]]], None]
    accepts_own_user: bool = False
    may_block: bool = False
    add_check: Callable[[HealthCheck], None] = lambda _: None


SaslServerFactory = Callable[[], SaslServer]
"""Creates the server for one authentication."""

MECHANISMS = {
    "GSSAPI": "pykbroker.server.security.kerberos",
    "OAUTHBEARER": "pykbroker.server.security.oauthbearer",
    "PLAIN": "pykbroker.server.security.plain",
    "SCRAM-SHA-256": "pykbroker.server.security.scram",
    "SCRAM-SHA-512": "pykbroker.server.security.scram",
}
"""The module of each mechanism. Each module has a function like `prepare`."""


def prepare(context: MechanismContext) -> SaslServerFactory:
    """Import and configure a mechanism. Raise ConfigError if its settings are invalid."""
    factory: SaslServerFactory = import_module(MECHANISMS[context.mechanism]).prepare(context)
    return factory


async def run_step(exchange: SaslServer, data: bytes, threads: Threads) -> bytes | SaslSuccess:
    """Process the client's next message without blocking the event loop. Raise LoginRefused if authentication fails."""
    outcome = await threads.run(exchange.step, data) if len(data) > MAX_INLINE_BYTES else exchange.step(data)
    if callable(outcome):
        return await threads.run(outcome)
    return await outcome if isinstance(outcome, Awaitable) else outcome


def reject_custom_handler(settings: ListenerSettings) -> None:
    """Raise ConfigError if the listener names a callback handler class other than Kafka's built-in ones."""
    name = "sasl.server.callback.handler.class"
    handler_class = settings.text(name)
    if handler_class and handler_class not in SERVER_HANDLERS:
        fix = "this broker cannot load a Java class that authenticates users; remove it, and use JAAS or SCRAM users"
        raise ConfigError(settings.name(name), handler_class, fix)
