"""What the console reads from the brokers that `pykbroker dev` runs in its process.

The classes of pykbroker.testing implement these protocols. That package is a higher layer, which the console cannot import.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Literal, Protocol


class LoggedRequest(Protocol):
    """A request that a client has sent. `pykbroker.testing.Request` describes the attributes."""

    api: str
    version: int
    client_id: str | None
    peer: str
    at_ms: int
    body: Any
    faults: tuple[str, ...]
    errors: tuple[str, ...]

    @property
    def failures(self) -> Sequence[tuple[str, str, str]]:
        """The resource, the name and the message of each of the first errors."""

    @property
    def topics(self) -> list[str]: ...

    @property
    def groups(self) -> list[str]: ...


class RequestLog(Protocol):
    def numbered(self) -> Sequence[tuple[int, LoggedRequest]]: ...

    def __len__(self) -> int: ...


class DevBroker(Protocol):
    @property
    def bootstrap_servers(self) -> str: ...

    @property
    def requests(self) -> RequestLog: ...

    def client_settings(self, library: Literal["java"], /) -> dict[str, Any]: ...


class DevBrokers(Protocol):
    def all(self) -> Mapping[str, DevBroker]: ...
