"""Token providers with which kafka-python and aiokafka log in to a test broker that has `sasl="OAUTHBEARER"`.

Each library accepts only a subclass of its own base class, so it is imported when its settings are requested.
"""

from __future__ import annotations

from pykbroker.base.machine.clock import SystemClock
from pykbroker.core.security.unsecured_tokens import create_token

TOKEN_LIFETIME_S = 10 * 365 * 86_400  # A test may advance the broker's clock.


def login_options(user: str) -> dict[str, str]:
    """Return the options of Kafka's login module for a user's unsigned tokens."""
    return {"unsecuredLoginStringClaim_sub": user, "unsecuredLoginLifetimeSeconds": str(TOKEN_LIFETIME_S)}


def unsigned_token(user: str) -> str:
    return create_token(login_options(user), SystemClock().now_ms())


def kafka_python_provider(user: str) -> object:
    """Return kafka-python's `sasl_oauth_token_provider`. Raise ImportError if that library is not installed."""
    try:
        from kafka.net.sasl.oauth import AbstractTokenProvider  # noqa: PLC0415
    except ImportError:
        try:
            from kafka.sasl.oauth import AbstractTokenProvider  # 2.1 to 2.3  # noqa: PLC0415
        except ImportError:
            from kafka.oauth import AbstractTokenProvider  # noqa: PLC0415

    class TokenProvider(AbstractTokenProvider):  # type: ignore[misc]
        def token(self) -> str:
            return unsigned_token(user)

    return TokenProvider()


def aiokafka_provider(user: str) -> object:
    """Return aiokafka's `sasl_oauth_token_provider`. Raise ImportError if that library is not installed."""
    from aiokafka.abc import AbstractTokenProvider  # noqa: PLC0415

    class TokenProvider(AbstractTokenProvider):  # type: ignore[misc]
        async def token(self) -> str:
            return unsigned_token(user)

    return TokenProvider()
