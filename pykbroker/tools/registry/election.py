"""The interface of the leader election. group_election.py implements it for clusters with several registries."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple, Protocol

DEFAULT_GROUP_ID = "schema-registry"


class Identity(NamedTuple):
    """The address that a registry advertises to the other registries."""

    host: str
    port: int
    scheme: str = "http"
    is_leader_eligible: bool = True

    @property
    def url(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{self.scheme}://{host}:{self.port}"

    def document(self, is_leader: bool) -> dict[str, Any]:
        """Return the JSON form of Confluent's `SchemaRegistryIdentity`."""
        return {
            "version": 1,
            "host": self.host,
            "port": self.port,
            "master_eligibility": self.is_leader_eligible,
            "scheme": self.scheme,
            "leader": is_leader,
        }


def parse_identity(document: Mapping[str, Any]) -> Identity:
    """Parse the result of `Identity.document`.

    Raises:
        KeyError: The host or the port is missing.
        TypeError, ValueError: The port is not a number.
    """
    scheme, is_leader_eligible = document.get("scheme") or "http", document.get("master_eligibility", True)
    return Identity(str(document["host"]), int(document["port"]), str(scheme), bool(is_leader_eligible))


class Election(Protocol):
    """Tracks which registry is the leader, the only one that writes to the schemas topic."""

    @property
    def leader(self) -> Identity | None:
        """The leader, or None while it is unknown."""

    @property
    def is_leader(self) -> bool:
        """Whether this registry is the leader."""

    def wait(self, timeout_s: float) -> None:
        """Wait until the leader is known."""

    def confirm_leader(self) -> None:
        """Report that another registry has written. The leader is unknown until the coordinator confirms it."""

    def stop(self) -> None: ...


class SoleInstance:
    """The `Election` of a cluster's only registry, as in a test: that registry is always the leader."""

    def __init__(self, me: Identity) -> None:
        self.leader = me
        self.is_leader = True

    def wait(self, timeout_s: float) -> None: ...

    def confirm_leader(self) -> None: ...

    def stop(self) -> None: ...
