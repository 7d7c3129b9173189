"""The identity of a client in ACLs, quotas and log lines, such as `User:alice`."""

from __future__ import annotations

from typing import NamedTuple


class Principal(NamedTuple):
    """An authenticated identity. Kafka counterpart: KafkaPrincipal.

    Attributes:
        principal_type: Always `User` in Kafka, although ACLs may name other types.
        token_authenticated: Whether the client authenticated with a delegation token.
    """

    kind: str
    name: str
    by_token: bool = False

    def __str__(self) -> str:
        return f"{self.kind}:{self.name}"


ANONYMOUS = Principal("User", "ANONYMOUS")
"""The principal of a client that used neither SASL nor a TLS client certificate."""
