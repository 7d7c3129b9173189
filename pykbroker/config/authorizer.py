"""The settings of the ACL authorizer (see config/tables/plugins.py)."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.base.text.words import parse_list
from pykbroker.config.values import parse
from pykbroker.errors import ConfigError

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig

CLASS = "authorizer.class.name"
SUPER_USERS = "super.users"
ALLOW_EVERYONE = "allow.everyone.if.no.acl.found"

SUPPORTED_CLASSES = (
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "kafka.security.authorizer.AclAuthorizer",
    "kafka.security.auth.SimpleAclAuthorizer",
)
"""Kafka's authorizer classes, newest first. They make the same decisions, and each selects this broker's authorizer."""


class AuthorizerSettings(NamedTuple):
    """The super users' principals, and whether a resource without ACLs is open to every principal."""

    super_users: frozenset[str]
    is_open: bool


def authorizer_settings(config: BrokerConfig) -> AuthorizerSettings | None:
    """Return the authorizer's settings, or None if no authorizer is configured. Raise ConfigError if they are invalid."""
    text = config.raw(ALLOW_EVERYONE) or "false"
    try:
        is_open = bool(parse("boolean", text))
    except ValueError as error:
        raise ConfigError(ALLOW_EVERYONE, text, f"{error}; give true or false") from None
    name = config.text(CLASS)
    if not name:
        return None
    if name not in SUPPORTED_CLASSES:
        fix = f"pykbroker cannot load Java classes; use {SUPPORTED_CLASSES[0]}, whose ACLs it supports"
        raise ConfigError(CLASS, name, fix)
    given = config.raw(SUPER_USERS) or ""
    # A certificate's distinguished name contains commas and spaces, but not directly before "User:".
    super_users = frozenset(parse_list(re.sub(r"[,\s]+(?=User:)", ";", given), ";"))
    for principal in super_users:
        if not all(principal.partition(":")):
            fix = f"{principal!r} is not TYPE:NAME; give for example User:admin;User:broker"
            raise ConfigError(SUPER_USERS, given, fix)
        if _is_misspelled(principal):
            fix = (
                f"{principal!r} matches no principal; give User:NAME, and separate principals with semicolons"
            )
            raise ConfigError(SUPER_USERS, given, fix)
    return AuthorizerSettings(super_users, is_open)


def missing_authorizer_warnings(values: Mapping[str, str]) -> list[str]:
    """Warn if the settings deny access by default but configure no authorizer.

    This is not an error, because `false` is Kafka's default and many configurations repeat it.
    """
    value = values.get(ALLOW_EVERYONE, "").strip()
    if values.get(CLASS, "").strip() or not value or parse("boolean", value):
        return []
    return [
        f"{ALLOW_EVERYONE}={value} has no effect without an authorizer, so every client may do everything; "
        f"set {CLASS}={SUPPORTED_CLASSES[0]} to enforce ACLs"
    ]


def _is_misspelled(principal: str) -> bool:
    """Detect "user:admin" and "User: admin", which would leave the cluster without a principal that can add ACLs."""
    kind, _, name = principal.partition(":")
    return (kind != "User" and kind.strip().lower() == "user") or name != name.strip()
