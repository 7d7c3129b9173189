"""What the HTTP server uses of a registry."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple, Protocol

from pykbroker.tools.registry.election import Election
from pykbroker.tools.registry.store_reader import StoreReader
from pykbroker.tools.registry.store_writer import StoreWriter

if TYPE_CHECKING:
    from ssl import SSLContext


class Components(NamedTuple):
    """The components that are created again after `Registry.reset`."""

    follower: StoreReader
    election: Election
    writer: StoreWriter

    def close(self) -> None:
        self.election.stop()
        self.follower.stop()
        self.writer.close()


class ServedRegistry(Protocol):
    forwarding_tls: SSLContext | None
    before_request: Callable[[str, str], None]
    release: tuple[int, int] | None

    def authenticate(self, authorization: str | None) -> None: ...
    def ready(self, timeout_s: float) -> Components: ...
    def cluster_ids(self) -> tuple[str, str]: ...
