"""What the ways to log in (SASL mechanisms) have in common, and where each of them is.

    a listener opens          `prepare` is called once for each mechanism on offer: it reads the listener's settings
    somebody picks one        `Begin` makes a LoginExchange of it
    his messages come         `LoginExchange.step` answers each, until one is a Success, or it raises LoginRefused

An exchange is a machine: it gets bytes and returns bytes, and waits for nothing. What takes longer than a millisecond it
leaves to a worker thread. `pykbroker.api.login` moves them, bounds
them, and gives the connection its principal. Each mechanism stands in a module of its own, which is imported when a listener
offers it.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from importlib import import_module
from typing import TYPE_CHECKING, NamedTuple, Protocol

from pykbroker.config.kafkas_classes import PASSWORD_CHECKS
from pykbroker.core.security.principals import Principal
from pykbroker.errors import ConfigError

if TYPE_CHECKING:
    from pykbroker.config.listener_settings import ListenerSettings
    from pykbroker.core.security.tokens import TokenLogin
    from pykbroker.machine.threads import Threads
    from pykbroker.machine.world import World

MAX_INLINE_BYTES = 8 * 1024  # A longer message is processed in a worker thread.


class LoginRefused(Exception):
    """The login has failed. The text goes to the client: it has no secret in it, and no hint whether the name exists.

    user: whom the client named, for the broker's log; empty if he did not come that far.
    """

    def __init__(self, text: str, user: str = "") -> None:
        super().__init__(text)
        self.user = user


class Success(NamedTuple):
    """Who it is, and the mechanism's last message. expires_ms: wall clock, after which the login does not count; None: it
    has no end of its own."""

    principal: Principal
    answer: bytes = b""
    expires_ms: int | None = None


class LoginExchange(Protocol):
    """One login."""

    def step(self, data: bytes) -> bytes | Success | Slow | Late:
        """The answer to the client's next message. It may be called in a worker thread, never twice at once.

        Raises: LoginRefused.
        """


Slow = Callable[[], bytes | Success]
"""Makes the answer, raises LoginRefused, and has to be called in a worker thread."""

Late = Awaitable[bytes | Success]
"""The answer when something else has happened, such as the coming of keys. Raises: LoginRefused."""


class LoginSurroundings(NamedTuple):
    """What a mechanism gets of the broker and of the listener on which it is offered.

    settings: as they are in force for this mechanism on this listener. user: the settings of a user by his name, as they
    stand in /config/users; they are those of the moment, and nothing has to be read for them. secret: bytes that every
    broker of this cluster has, and nobody who has not logged in. token: a delegation token by its id; None when there is
    none that still counts. start: runs an async function beside the logins, from when the broker serves until the mechanism
    is no longer on offer by these settings.
    """

    mechanism: str
    settings: ListenerSettings
    world: World
    user: Callable[[str], Mapping[str, str]]
    secret: Callable[[], bytes]
    token: Callable[[str], TokenLogin | None]
    start: Callable[[Callable[[], Awaitable[None]]], None]


Begin = Callable[[], LoginExchange]
"""Begins one login."""

MECHANISMS = {
    "OAUTHBEARER": "pykbroker.server.security.oauthbearer",
    "PLAIN": "pykbroker.server.security.plain",
    "SCRAM-SHA-256": "pykbroker.server.security.scram",
    "SCRAM-SHA-512": "pykbroker.server.security.scram",
}
"""Name -> the module with its `prepare(surroundings: LoginSurroundings) -> Begin`, which raises ConfigError when the
settings lack something."""


def prepare(surroundings: LoginSurroundings) -> Begin:
    """Raises: ConfigError."""
    begin: Begin = import_module(MECHANISMS[surroundings.mechanism]).prepare(surroundings)
    return begin


async def run_step(exchange: LoginExchange, data: bytes, threads: Threads) -> bytes | Success:
    """Process the client's next message without blocking the event loop. Raise LoginRefused if authentication fails."""
    outcome = await threads.run(exchange.step, data) if len(data) > MAX_INLINE_BYTES else exchange.step(data)
    if callable(outcome):
        return await threads.run(outcome)
    return await outcome if isinstance(outcome, Awaitable) else outcome


def refuse_java_class(settings: ListenerSettings) -> None:
    """For mechanisms that know no class which checks logins instead of them, but Kafka's own. Raises: ConfigError."""
    name = "sasl.server.callback.handler.class"
    given = settings.text(name)
    if given and given not in PASSWORD_CHECKS:
        fix = "this broker cannot load a Java class that checks logins; remove it, and give the users in Kafka's own way"
        raise ConfigError(settings.name(name), given, fix)
