"""The client side of SASL/OAUTHBEARER: getting the token with which this broker authenticates to others.

    sasl.oauthbearer.token.endpoint.url=https://idp/token        requested with client credentials (RFC 6749)
    sasl.oauthbearer.token.endpoint.url=file:///run/token.jwt    read from a file that another process keeps current
    no URL, and the login module's unsecuredLogin... options     created here, unsigned

A token is reused for most of its lifetime (`sasl.login.refresh.window.factor`). If the refresh fails, it is used until
it expires. After a failure, all connections share one backoff before the provider is contacted again.

Kafka counterparts: OAuthBearerSaslClient, ClientCredentialsJwtRetriever, FileJwtRetriever.
"""

from __future__ import annotations

import json
from base64 import b64encode
from collections.abc import Mapping
from typing import TYPE_CHECKING, NamedTuple

import trio

from pykbroker.base.web.url_fetch import (
    FETCH_TIMEOUT_S,
    DocumentUrl,
    TrustFactory,
    fetch_document,
    parse_url,
)
from pykbroker.config.jaas import OAUTH_MODULE, login_options
from pykbroker.core.security.jwts import InvalidToken, parse_jwt, time_claim
from pykbroker.core.security.sasl_clients import CredentialsUnavailable
from pykbroker.core.security.unsecured_tokens import create_token, extensions_of, has_unsecured_options
from pykbroker.credentials.provider_tls import provider_tls
from pykbroker.credentials.sasl_credentials import SaslCredentials
from pykbroker.errors import ConfigError
from wire.text_encoding import decode_text

if TYPE_CHECKING:
    from pykbroker.base.machine.world import World
    from pykbroker.config.listener_settings import ListenerSettings

URL = "sasl.oauthbearer.token.endpoint.url"
MECHANISM = "OAUTHBEARER"


class TokenClient:
    """The `SaslClient` for one OAUTHBEARER authentication."""

    def __init__(self, token: str, extensions: Mapping[str, str] = {}) -> None:
        pairs = {"auth": f"Bearer {token}", **extensions}
        self._first = "".join(
            ("n,,\x01", *(f"{name}={value}\x01" for name, value in pairs.items()), "\x01")
        ).encode()

    def initial_response(self) -> bytes:
        return self._first

    def evaluate_challenge(self, data: bytes) -> bytes | None:
        """Finish on an empty challenge. Acknowledge an error challenge, after which the broker reports the failure."""
        return b"\x01" if data else None


class TokenRequest(NamedTuple):
    """How to get a token. `form` and `headers` are None if it is read from a file."""

    location: DocumentUrl
    form: Mapping[str, str] | None
    headers: Mapping[str, str] | None
    trust: TrustFactory | None
    timeout_s: float

    def __repr__(self) -> str:
        return f"<TokenRequest of a token from {self.location}>"


class RefreshTiming(NamedTuple):
    """When to get a new token: after `window_factor` of its lifetime, and with exponential backoff after failures."""

    window_factor: float
    backoff_ms: int
    max_backoff_ms: int


class TokenCache:
    """The cached token of one broker or command."""

    def __init__(self, request: TokenRequest, timing: RefreshTiming, world: World) -> None:
        self._request = request
        self._timing = timing
        self._world = world
        self._token = ""
        self._fresh_until_ms = self._expires_ms = 0
        self._failures = 0
        self._failure = ""
        self._retry_at_s = 0.0
        self._lock = trio.Lock()

    async def client(self) -> TokenClient:
        """Return a SASL client with the current token. Raise OSError if no token is available."""
        token, _ = await self.current()
        return TokenClient(token)

    async def current(self) -> tuple[str, int]:
        """Return the token and its expiry time in milliseconds. Raise OSError if no token is available."""
        async with self._lock:
            if self._world.clock.now_ms() >= self._fresh_until_ms:
                await self._refresh()
            return self._token, self._expires_ms

    async def _refresh(self) -> None:
        try:
            if trio.current_time() < self._retry_at_s:
                raise CredentialsUnavailable(self._failure)
            await self._fetch()
        except OSError:
            if self._world.clock.now_ms() >= self._expires_ms:
                raise

    async def _fetch(self) -> None:
        now_ms = self._world.clock.now_ms()
        request = self._request
        try:
            document = await fetch_document(self._world, *request)
            token, expires_ms = read_token(document, now_ms, is_response=request.form is not None)
            if expires_ms <= now_ms:
                raise OSError("the token has expired")
        except OSError as error:
            timing = self._timing
            delay_ms = min(timing.backoff_ms << min(self._failures, 30), timing.max_backoff_ms)
            self._failures += 1
            self._retry_at_s = trio.current_time() + delay_ms / 1000
            self._failure = f"failed to get a token from {request.location}: {error}"
            raise CredentialsUnavailable(self._failure) from error
        self._failures = 0
        self._token = token
        self._expires_ms = expires_ms
        self._fresh_until_ms = now_ms + int((expires_ms - now_ms) * self._timing.window_factor)


def read_token(document: bytes, now_ms: int, is_response: bool) -> tuple[str, int]:
    """Return a token and its expiry time. The document is a provider's JSON response, or else the token itself.

    The OSError for an invalid document never quotes it, because it may contain secrets.
    """
    lifetime_s: object = None
    try:
        token = decode_text(document).strip()
        if is_response:
            answer = json.loads(token)
            token = answer["access_token"]
            lifetime_s = answer.get("expires_in")
        claims = parse_jwt(token).claims
        expires_s = time_claim(claims, "exp")
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError, InvalidToken):
        raise OSError("the content is not a valid token") from None
    if expires_s is None:
        if not isinstance(lifetime_s, int | float):
            raise OSError("the token has no expiry time")
        expires_s = now_ms / 1000 + lifetime_s
    return token, int(expires_s * 1000)


def oauth_credentials(
    settings: ListenerSettings, world: World, tls_options: Mapping[str, str] = {}
) -> SaslCredentials:
    """Return the OAUTHBEARER credentials in the inter-broker listener's settings, or raise ConfigError.

    `tls_options` override the login module's options for the connection to the provider.
    """
    options = unsigned_token_options(settings)
    if options is None:
        cache = create_token_cache(settings, world, tls_options)
        return SaslCredentials(MECHANISM, lambda _host: cache.client())

    def begin() -> TokenClient:
        return TokenClient(create_token(options, world.clock.now_ms()), extensions_of(options))

    try:
        begin()
    except ValueError as error:
        raise ConfigError(settings.name("sasl.jaas.config"), "[hidden]", str(error)) from None
    return SaslCredentials(MECHANISM, lambda _host: begin())


def unsigned_token_options(settings: ListenerSettings) -> Mapping[str, str] | None:
    """Return the login module's options if the settings ask for unsigned tokens, and otherwise None."""
    options = login_options(settings, OAUTH_MODULE)
    return options if has_unsecured_options(options) and not settings.text(URL) else None


def create_token_cache(
    settings: ListenerSettings, world: World, tls_options: Mapping[str, str] = {}
) -> TokenCache:
    """Return the token cache for the configured endpoint, or raise ConfigError."""
    url = settings.text(URL)
    if not url:
        fix = "OAUTHBEARER authentication needs a token; give the URL of the token endpoint, or file:///PATH"
        raise ConfigError(settings.name(URL), "", fix)
    place = parse_url(settings.name(URL), url)
    options = login_options(settings, OAUTH_MODULE)
    form = headers = None
    if place.scheme != "file":
        form, headers = client_credentials(settings, options)
    timeouts_ms = map(settings.parsed, ("sasl.login.connect.timeout.ms", "sasl.login.read.timeout.ms"))
    given_ms = [each for each in timeouts_ms if isinstance(each, int)]
    timing = RefreshTiming(
        settings.number("sasl.login.refresh.window.factor"),
        settings.integer("sasl.login.retry.backoff.ms"),
        settings.integer("sasl.login.retry.backoff.max.ms"),
    )
    most_s = sum(given_ms) / 1000 if given_ms else FETCH_TIMEOUT_S
    tls = provider_tls(settings.name("sasl.jaas.config"), {**options, **tls_options})
    return TokenCache(TokenRequest(place, form, headers, tls, most_s), timing, world)


def client_credentials(
    settings: ListenerSettings, options: Mapping[str, str]
) -> tuple[Mapping[str, str], Mapping[str, str]]:
    """Return the form and headers of a token request. Settings take precedence over the login module's options."""
    name = "sasl.oauthbearer.client.credentials.client.id"
    client_id = settings.text(name) or options.get("clientId")
    secret = settings.text("sasl.oauthbearer.client.credentials.client.secret") or options.get("clientSecret")
    scope = settings.text("sasl.oauthbearer.scope") or options.get("scope")
    if not client_id or not secret:
        fix = "the identity provider needs client credentials; give this setting and the one that ends in client.secret"
        raise ConfigError(settings.name(name), client_id or "", fix)
    form = {"grant_type": "client_credentials"} | ({"scope": scope} if scope else {})
    basic = b64encode(f"{client_id}:{secret}".encode()).decode()
    return form, {"Authorization": f"Basic {basic}"}
