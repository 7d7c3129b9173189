"""The identity of a client in ACLs, quotas and log lines, such as `User:alice`."""

from __future__ import annotations

from typing import NamedTuple


class Principal(NamedTuple):
    """An authenticated identity. Kafka counterpart: KafkaPrincipal.

    Attributes:
        principal_type: Always `User` in Kafka, although ACLs may name other types.
        token_authenticated: Whether the client authenticated with a delegation token.
    """

    principal_type: str
    name: str
    token_authenticated: bool = False

    def __str__(self) -> str:
        return f"{self.principal_type}:{self.name}"


ANONYMOUS = Principal("User", "ANONYMOUS")
"""The principal of a client that used neither SASL nor a TLS client certificate."""
