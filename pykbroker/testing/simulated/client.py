"""A minimal Kafka client for tests and simulations: one connection over any Trio stream.

    async with await Client.connect(world.host("c").world.network, "b0", 9092) as client:
        response = await client.request("Metadata", topics=None)

It has no retries, no metadata cache and no group membership.
"""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING, Any

import trio

from pykbroker.api.served_versions import own_apis
from wire.client_protocol import ClientProtocol

if TYPE_CHECKING:
    from pykbroker.base.machine.network import Network

BY_NAME = {api.name: api for api in own_apis(has_quorum=True)}
MAX_FRAME_BYTES = 256 * 1024 * 1024


@cache
def messages(api: str) -> tuple[Any, Any]:
    """Return the request and response classes of an API."""
    return BY_NAME[api].messages()


class Client(trio.abc.AsyncResource):
    """A connection on which requests are sent by API name."""

    def __init__(self, stream: trio.abc.Stream, client_id: str = "test") -> None:
        self._stream = stream
        self._side = ClientProtocol(client_id, MAX_FRAME_BYTES)

    @classmethod
    async def connect(cls, network: Network, host: str, port: int, client_id: str = "test") -> Client:
        return cls(await network.connect(host, port), client_id)

    async def request(self, api: str, version: int | None = None, **fields: Any) -> Any:
        """Send a request with these fields (see wire/messages) and return its response.

        The default `version` is the highest that pykbroker supports. A closed connection raises trio.BrokenResourceError.
        """
        version = BY_NAME[api].highest if version is None else version
        await self.send(api, version, **fields)
        return await self.receive(api, version)

    async def receive(self, api: str, version: int) -> Any:
        """Return the response to the oldest outstanding request from `send`."""
        _, response = messages(api)
        data: bytes | bytearray = b""  # An earlier read may already contain this response.
        while (decoded := self._side.receive_response(data, response, version)) is None:
            data = await self._stream.receive_some()
            if not data:
                raise trio.BrokenResourceError("the broker has closed the connection")
        return decoded

    async def send(self, api: str, version: int, **fields: Any) -> None:
        """Send a request without waiting for its response. Produce with acks=0 has none."""
        request, _ = messages(api)
        await self._stream.send_all(self._side.encode_request(request, version, request(**fields)))

    async def aclose(self) -> None:
        await self._stream.aclose()
