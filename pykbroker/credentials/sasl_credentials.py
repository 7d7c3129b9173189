"""The client side of SASL, for a broker that connects to another, and for a command that connects to a broker.

The credentials are the `username` and `password` options of the mechanism's JAAS login module.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.config.jaas import PLAIN_MODULE, SCRAM_MODULE, module_options
from pykbroker.core.security.sasl_clients import PlainClient, SaslClient, ScramClient
from pykbroker.core.security.scram import HASHES, make_salt
from pykbroker.errors import ConfigError

if TYPE_CHECKING:
    from pykbroker.base.machine.clock import Clock

NONCE_BYTES = 17


class SaslCredentials(NamedTuple):
    """A SASL mechanism and its credentials.

    Attributes:
        create_client: Returns the `SaslClient` for one connection to a host, or an awaitable of it.
            Either can raise OSError.
        on_rejected: Called after a server has rejected a client.
    """

    mechanism: str
    create_client: Callable[[str], SaslClient | Awaitable[SaslClient]]
    on_rejected: Callable[[], None] = lambda: None


def credentials_from_jaas(jaas: str | None, setting: str, mechanism: str, clock: Clock) -> SaslCredentials:
    """Return the credentials in a JAAS config, or raise ConfigError for `setting`."""
    module = PLAIN_MODULE if mechanism == "PLAIN" else SCRAM_MODULE
    options = module_options(jaas, setting, module)
    user = options.get("username")
    password = options.get("password")
    if not user or not password:
        fix = (
            f"the {mechanism} user name or password is missing; give"
            f' {module} required username="NAME" password="PASSWORD";'
        )
        raise ConfigError(setting, "[hidden]", fix)
    return password_credentials(
        mechanism, user, password, clock, options.get("tokenauth", "").lower() == "true"
    )


def password_credentials(
    mechanism: str, user: str, password: str, clock: Clock, by_token: bool = False
) -> SaslCredentials:
    """Return the credentials for PLAIN or SCRAM. With `by_token`, they are a delegation token's ID and HMAC."""
    if mechanism == "PLAIN":
        return SaslCredentials(mechanism, lambda _host: PlainClient(user, password))
    if mechanism not in HASHES:
        raise ConfigError(
            "sasl.mechanism",
            mechanism,
            f"not supported; give GSSAPI, OAUTHBEARER, PLAIN or one of {', '.join(HASHES)}",
        )
    extensions = "tokenauth=true" if by_token else ""

    def begin(_host: str) -> SaslClient:
        nonce = make_salt(clock.random_bytes(NONCE_BYTES)).decode()
        return ScramClient(mechanism, user, password, nonce, extensions)

    return SaslCredentials(mechanism, begin)
