"""The server side of SASL/OAUTHBEARER: authentication with a JWT that an identity provider signed (RFC 7628, KIP-768).

    client   n,,^Aauth=Bearer TOKEN^Aname=value^A^A      ^A is the byte 1; extensions are ignored
    broker   (empty)                                     success: the user is the token's `sub` claim
       or    {"status":"invalid_token"}                  the client replies with ^A and then gets the reason

A token is accepted if one of the provider's public keys verifies its signature, it has the expected issuer and
audience, and it is valid now. No claim is trusted before the signature is verified.

Kafka accepts unsigned tokens whenever no validator class is set, even with a JWKS URL, so anyone can impersonate any
user. We accept them, with a warning, only if the listener's settings ask for them: through Kafka's unsecured validator
class or an option of its login module (core/security/unsecured_tokens.py).

Kafka counterparts: OAuthBearerSaslServer, BrokerJwtValidator and OAuthBearerUnsecuredValidatorCallbackHandler.
"""

from __future__ import annotations

import os
import re
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.base.installation.install_commands import extra_install_command
from pykbroker.base.program_log import get_logger
from pykbroker.base.web.url_fetch import parse_url
from pykbroker.config.builtin_classes import JWT_VALIDATOR_HANDLERS, UNSECURED_VALIDATOR_HANDLER
from pykbroker.config.jaas import OAUTH_MODULE, login_options
from pykbroker.core.security import unsecured_tokens
from pykbroker.core.security.jwts import ClaimRules, InvalidToken, Jwt, parse_jwt, validate_claims
from pykbroker.core.security.principals import Principal
from pykbroker.credentials.provider_tls import provider_tls
from pykbroker.errors import ConfigError
from pykbroker.server.security.jwks import ALGORITHMS, JwksCache, RefreshPolicy
from pykbroker.server.security.mechanisms import (
    AsyncStep,
    MechanismContext,
    SaslAuthenticationError,
    SaslServerFactory,
    SaslSuccess,
)

if TYPE_CHECKING:
    from pykbroker.config.listener_settings import ListenerSettings

logger = get_logger(__name__)

CALLBACK_HANDLER = "sasl.server.callback.handler.class"
JAAS = "sasl.jaas.config"
JWKS_URL = "sasl.oauthbearer.jwks.endpoint.url"
ISSUER = "sasl.oauthbearer.expected.issuer"
AUDIENCE = "sasl.oauthbearer.expected.audience"

SEPARATOR = "\x01"
HEADER = re.compile(r"n,(?:a=((?:[^=,\x00\x80-\U0010ffff]|=2C|=3D)+))?,")
EXTENSION = re.compile(r"([A-Za-z]+)=([\x20-\x7e\t\r\n]+)")
BEARER = re.compile(r"[Bb][Ee][Aa][Rr][Ee][Rr] +([-_.A-Za-z0-9]+)")
INVALID_TOKEN_RESPONSE = b'{"status":"invalid_token"}'
MAX_KEYS_TRIED = 10


class ClientMessage(NamedTuple):
    """The client's first message. `authzid` is the authorization ID, or empty if it sent none."""

    authzid: str
    token: str


VerifySignature = Callable[[Jwt], None]
"""Verifies a signature. It raises InvalidToken if that is wrong, and UnknownKey if no key matches."""


class UnknownKey(InvalidToken):
    """No cached key matches the token, although the provider may have a newer one."""


# -- the messages -----------------------------------------------------------------------------------------------------


def parse_message(data: bytes) -> ClientMessage:
    try:
        head, separator, rest = data.decode("ascii").partition(SEPARATOR)
    except UnicodeDecodeError:
        raise SaslAuthenticationError("invalid OAUTHBEARER message") from None
    header = HEADER.fullmatch(head)
    if header is None or not separator or not rest.endswith(SEPARATOR):
        raise SaslAuthenticationError("invalid OAUTHBEARER message")
    pairs = rest[:-1]
    if pairs and not pairs.endswith(SEPARATOR):
        raise SaslAuthenticationError("an OAUTHBEARER extension is not terminated")
    extensions: dict[str, str] = {}
    # Each pair ends with a separator, so the last item is empty.
    for pair in pairs.split(SEPARATOR)[:-1]:
        extension = EXTENSION.fullmatch(pair)
        if extension is None or extension[1] in extensions:
            raise SaslAuthenticationError("an OAUTHBEARER extension is malformed or duplicated")
        extensions[extension[1]] = extension[2]
    bearer = BEARER.fullmatch(extensions.get("auth", ""))
    if bearer is None:
        raise SaslAuthenticationError("the OAUTHBEARER message has no bearer token")
    return ClientMessage((header[1] or "").replace("=2C", ",").replace("=3D", "="), bearer[1])


# -- the signature ----------------------------------------------------------------------------------------------------


class JwksVerifier:
    def __init__(self, keys: JwksCache) -> None:
        from jwt.algorithms import get_default_algorithms  # noqa: PLC0415

        self._keys = keys
        self._verify = {
            name: algorithm.verify
            for name, algorithm in get_default_algorithms().items()
            if name in ALGORITHMS
        }

    def __call__(self, token: Jwt) -> None:
        algorithm = token.header.get("alg")
        key_id = token.header.get("kid")
        if not isinstance(algorithm, str) or algorithm not in self._verify:
            raise InvalidToken("the token is not signed with a supported public-key algorithm")
        if "crit" in token.header or not isinstance(key_id, str | None):
            raise InvalidToken("the token's header has a crit parameter or an invalid key ID")
        keys = self._keys.matching_keys(key_id, algorithm)
        if not keys and self._keys.why_no_keys():
            raise UnknownKey("this broker could not load the identity provider's keys")
        if not keys:
            raise UnknownKey("no key of the identity provider matches the token")
        verify = self._verify[algorithm]
        if not any(verify(token.signed, key.public, token.signature) for key in keys[:MAX_KEYS_TRIED]):
            raise InvalidToken("the token's signature is invalid")


def check_unsecured(token: Jwt) -> None:
    if token.header.get("alg") != "none" or token.signature:
        raise InvalidToken("this listener accepts only unsigned tokens")


# -- authentication ---------------------------------------------------------------------------------------------------


class OAuthBearerSaslServer:
    """One OAUTHBEARER authentication. `refresh` reloads the provider's keys."""

    def __init__(
        self,
        check: VerifySignature,
        rules: ClaimRules,
        now_ms: Callable[[], int],
        refresh: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        self._check = check
        self._rules = rules
        self._now_ms = now_ms
        self._refresh = refresh
        self._error: SaslAuthenticationError | None = None

    def step(self, data: bytes) -> bytes | SaslSuccess | AsyncStep:
        if self._error is not None:
            raise self._error  # Whatever the client replied to the error status.
        message = parse_message(data)
        token = None
        try:
            token = parse_jwt(message.token)
            return self._validate(message, token)
        except UnknownKey as error:
            assert token is not None
            return (
                self._reject(error, token)
                if self._refresh is None
                else self._validate_after_refresh(message, token)
            )
        except InvalidToken as error:
            return self._reject(error, token)

    async def _validate_after_refresh(self, message: ClientMessage, token: Jwt) -> bytes | SaslSuccess:
        """Refresh the keys, which the provider may have rotated, and validate the token again."""
        assert self._refresh is not None
        await self._refresh()
        try:
            return self._validate(message, token)
        except InvalidToken as error:
            return self._reject(error, token)

    def _validate(self, message: ClientMessage, token: Jwt) -> SaslSuccess:
        """Verify the signature and then the claims. Raise InvalidToken if either is invalid."""
        self._check(token)
        user, expires_ms = validate_claims(token.claims, self._rules, self._now_ms())
        if message.authzid not in ("", user):
            raise InvalidToken("the authorization ID differs from the token's user")
        return SaslSuccess(Principal("User", user), b"", expires_ms)

    def _reject(self, error: InvalidToken, token: Jwt | None) -> bytes:
        user = None if token is None else token.claims.get(self._rules.user_claim)
        self._error = SaslAuthenticationError(str(error), user if isinstance(user, str) else "")
        return INVALID_TOKEN_RESPONSE


# -- the settings -----------------------------------------------------------------------------------------------------


def prepare(context: MechanismContext) -> SaslServerFactory:
    """Read the listener's OAUTHBEARER settings. Raise ConfigError if they are invalid."""
    settings = context.settings
    clock = context.world.clock
    handler_class = settings.text(CALLBACK_HANDLER)
    url = settings.text(JWKS_URL)
    options = login_options(settings, OAUTH_MODULE)
    if handler_class == UNSECURED_VALIDATOR_HANDLER or (
        not (handler_class or url) and unsecured_tokens.has_unsecured_options(options)
    ):
        setting = settings.name(CALLBACK_HANDLER if handler_class else JAAS)
        reject_expected_claims(settings, setting)
        logger.warning(
            "%s enables unsigned OAUTHBEARER tokens: any client that reaches this listener can authenticate as any user",
            setting,
        )
        rules = ClaimRules(
            None, None, clock_skew_s(settings), *claim_names(settings), requires_issue_time=False
        )
        try:
            rules = unsecured_tokens.claim_rules(options, rules)
        except ValueError as error:
            raise ConfigError(settings.name(JAAS), "[hidden]", str(error)) from None
        return lambda: OAuthBearerSaslServer(check_unsecured, rules, clock.now_ms)
    if handler_class and handler_class not in JWT_VALIDATOR_HANDLERS:
        fix = (
            "this broker cannot load a Java class that validates tokens;"
            f" set {JWT_VALIDATOR_HANDLERS[0]}, or remove the setting"
        )
        raise ConfigError(settings.name(CALLBACK_HANDLER), handler_class, fix)
    if not url:
        fix = (
            "OAUTHBEARER needs the public keys of the identity provider: set their URL, or a file as file:///PATH."
            f" For development, accept unsigned tokens with {CALLBACK_HANDLER}={UNSECURED_VALIDATOR_HANDLER}, or with"
            f' {OAUTH_MODULE} required unsecuredLoginStringClaim_sub="NAME"; in {JAAS}'
        )
        raise ConfigError(settings.name(JWKS_URL), "", fix)
    location = parse_url(settings.name(JWKS_URL), url)
    if location.scheme == "file" and not os.path.isfile(location.target):
        raise ConfigError(settings.name(JWKS_URL), url, "there is no such file")
    policy = RefreshPolicy(
        settings.integer("sasl.oauthbearer.jwks.endpoint.refresh.ms"),
        settings.integer("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms"),
        settings.integer("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms"),
    )
    trust = provider_tls(settings.name(JAAS), options)
    keys = JwksCache(location, context.world, policy, trust)
    try:
        check = JwksVerifier(keys)
    except ImportError:
        fix = f"OAUTHBEARER needs PyJWT and cryptography: {extra_install_command('auth')}"
        raise ConfigError("sasl.enabled.mechanisms", "OAUTHBEARER", fix) from None
    rules = claim_rules(settings)
    context.start(keys.run)
    context.add_check(keys.why_no_keys)
    return lambda: OAuthBearerSaslServer(check, rules, clock.now_ms, keys.refresh)


def reject_expected_claims(settings: ListenerSettings, enabled_by: str) -> None:
    """Raise ConfigError if a listener for unsigned tokens requires an issuer or an audience, which anyone could claim."""
    for name, value in (ISSUER, settings.text(ISSUER)), (AUDIENCE, ",".join(settings.listing(AUDIENCE))):
        if value:
            fix = (
                f"it cannot be enforced, because {enabled_by} enables unsigned tokens on this listener. To verify tokens,"
                f" set {JWKS_URL} and no unsecured handler class. To accept unsigned ones, leave this setting empty for"
                " the listener"
            )
            raise ConfigError(settings.name(name), value, fix)


def claim_rules(settings: ListenerSettings) -> ClaimRules:
    """Return the claim rules for signed tokens.

    Raise ConfigError if the issuer or audience is missing without an opt-out.
    """
    issuer = settings.text(ISSUER)
    audiences = settings.listing(AUDIENCE)
    for name, value, opt_out in (
        (ISSUER, issuer, "sasl.oauthbearer.allow.unverified.issuer"),
        (AUDIENCE, audiences, "sasl.oauthbearer.allow.unverified.audience"),
    ):
        if value:
            continue
        if not settings.boolean(opt_out):
            fix = f"without it, tokens issued for other services are accepted; set it, or set {opt_out}=true"
            raise ConfigError(settings.name(name), "", fix)
        logger.warning(
            "Accepting tokens that were issued for other services, because %s=true", settings.name(opt_out)
        )
    return ClaimRules(
        issuer or None, frozenset(audiences) or None, clock_skew_s(settings), *claim_names(settings)
    )


def clock_skew_s(settings: ListenerSettings) -> float:
    return max(0, settings.integer("sasl.oauthbearer.clock.skew.seconds"))


def claim_names(settings: ListenerSettings) -> tuple[str, str]:
    """Return the names of the user claim and the scope claim. Raise ConfigError if one is blank."""
    names = "sasl.oauthbearer.sub.claim.name", "sasl.oauthbearer.scope.claim.name"
    user, scope = (settings.text(name) or "" for name in names)
    if not user.strip() or not scope.strip():
        raise ConfigError(settings.name(names[0]), user, "set the name of a claim")
    return user, scope
