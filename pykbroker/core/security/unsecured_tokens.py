"""Unsigned OAUTHBEARER tokens, configured by the options of Kafka's login module.

Anyone can create them, so they are for development only.

    unsecuredLoginStringClaim_sub="admin"           the identity of this broker or command
    unsecuredLoginListClaim_scope=",READ,WRITE"     a list, whose first character is the delimiter
    unsecuredValidatorRequiredScope="READ"          the scope that incoming tokens must have

Kafka counterparts: OAuthBearerUnsecuredLoginCallbackHandler and OAuthBearerUnsecuredValidatorCallbackHandler.
"""

from __future__ import annotations

import json
from base64 import urlsafe_b64encode
from collections.abc import Callable, Mapping

from pykbroker.core.security.jwts import ClaimRules

LOGIN = "unsecuredLogin"
VALIDATOR = "unsecuredValidator"
LIFETIME = f"{LOGIN}LifetimeSeconds"
DEFAULT_LIFETIME_S = "3600"
RESERVED_CLAIMS = ("iat", "exp")


def has_unsecured_options(options: Mapping[str, str]) -> bool:
    """Return whether any option is one for unsecured tokens, which enables them."""
    return any(name.startswith((LOGIN, VALIDATOR)) for name in options)


def claim_rules(options: Mapping[str, str], defaults: ClaimRules) -> ClaimRules:
    """Return `defaults` with the validator options applied. Raise ValueError if one is invalid."""

    def option(name: str) -> str:
        return options.get(f"{VALIDATOR}{name}", "").strip()

    skew_ms = option("AllowableClockSkewMs")
    if skew_ms and not skew_ms.isdecimal():
        raise ValueError(f"{VALIDATOR}AllowableClockSkewMs must be a number of milliseconds")
    return defaults._replace(
        skew_s=int(skew_ms) / 1000 if skew_ms else defaults.skew_s,
        user_claim=option("PrincipalClaimName") or defaults.user_claim,
        scope_claim=option("ScopeClaimName") or defaults.scope_claim,
        scopes=frozenset(option("RequiredScope").split()),
    )


def create_token(options: Mapping[str, str], now_ms: int) -> str:
    """Create a token that is issued now. Raise ValueError if an option is invalid."""
    claims: dict[str, str | float | list[str]] = {}
    for option, value in options.items():
        kind, _, claim = option.removeprefix(LOGIN).partition("_")
        if not option.startswith(LOGIN) or kind not in CLAIM_PARSERS or not claim:
            continue
        if claim in RESERVED_CLAIMS:
            raise ValueError(f"{option} cannot be set, because this claim is generated")
        try:
            claims[claim] = CLAIM_PARSERS[kind](value)
        except ValueError:
            raise ValueError(f"{option} must be a number") from None
    user = claims.get(options.get(f"{LOGIN}PrincipalClaimName", "").strip() or "sub")
    if not isinstance(user, str) or not user.strip():
        raise ValueError(f'the token has no principal claim; set {LOGIN}StringClaim_sub="NAME"')
    lifetime_s = options.get(LIFETIME, DEFAULT_LIFETIME_S).strip()
    if not lifetime_s.isdecimal():
        raise ValueError(f"{LIFETIME} must be a number of seconds")
    claims |= {"iat": now_ms / 1000, "exp": now_ms / 1000 + int(lifetime_s)}
    parts = (urlsafe_b64encode(json.dumps(part).encode()).decode() for part in ({"alg": "none"}, claims))
    return "".join(f"{part.rstrip('=')}." for part in parts)


def extensions_of(options: Mapping[str, str]) -> dict[str, str]:
    prefix = f"{LOGIN}Extension_"
    return {name.removeprefix(prefix): value for name, value in options.items() if name.startswith(prefix)}


def parse_list(value: str) -> list[str]:
    """Split a list whose first character is the delimiter."""
    return value[1:].split(value[0]) if len(value) > 1 else []


CLAIM_PARSERS: Mapping[str, Callable[[str], str | float | list[str]]] = {
    "StringClaim": str,
    "NumberClaim": float,
    "ListClaim": parse_list,
}
