"""The server side of SASL/PLAIN (RFC 4616), whose one message is AUTHORIZATION-ID NUL NAME NUL PASSWORD.

The users are the options user_NAME="PASSWORD" of Kafka's PlainLoginModule in the listener's JAAS settings.

Kafka counterpart: PlainSaslServer.
"""

from __future__ import annotations

import hmac

from pykbroker.config.jaas import PLAIN_MODULE, login_options
from pykbroker.core.security.principals import Principal
from pykbroker.errors import ConfigError
from pykbroker.server.security.mechanisms import (
    MechanismContext,
    SaslAuthenticationError,
    SaslServerFactory,
    SaslSuccess,
    reject_custom_handler,
)

USER_PREFIX = "user_"


def prepare(context: MechanismContext) -> SaslServerFactory:
    settings = context.settings
    reject_custom_handler(settings)
    options = login_options(settings, PLAIN_MODULE)
    key = context.world.clock.random_bytes(32)
    users = {
        name.removeprefix(USER_PREFIX): hmac.digest(key, password.encode(), "sha256")
        for name, password in options.items()
        if name.startswith(USER_PREFIX) and password
    }
    if not users:
        fix = f'PLAIN has no users; set {PLAIN_MODULE} required user_NAME="PASSWORD";'
        raise ConfigError(settings.name("sasl.jaas.config"), "[hidden]", fix)
    exchange = PlainSaslServer(key, users)
    return lambda: exchange


class PlainSaslServer:
    """A stateless server, so one instance handles all authentications.

    `users` maps each name to the HMAC of its password under the random `key`. This makes comparisons take constant
    time, and keeps no password in this object.
    """

    def __init__(self, key: bytes, users: dict[str, bytes]) -> None:
        self._key = key
        self._users = users

    def step(self, data: bytes) -> bytes | SaslSuccess:
        try:
            authzid, name, password = data.decode().split("\0")
        except ValueError:
            raise SaslAuthenticationError("invalid PLAIN message") from None
        if not name or not password:
            raise SaslAuthenticationError("the user name or the password is empty")
        digest = hmac.digest(self._key, password.encode(), "sha256")
        is_valid = hmac.compare_digest(digest, self._users.get(name, self._key))
        if not is_valid:
            raise SaslAuthenticationError("the user or the password is wrong", name)
        if authzid not in ("", name):
            text = "the authorization ID differs from the user name"
            raise SaslAuthenticationError(text, name)
        return SaslSuccess(Principal("User", name))
