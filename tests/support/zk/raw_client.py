"""A ZooKeeper client that sends arbitrary packets, including malformed ones."""

from __future__ import annotations

from typing import Any

import trio

from tests.support.waiting import DEADLINE_S
from tests.support.zk.standalone_server import StandaloneServer
from wire.framing import FrameReader
from zk import proto, schemas
from zk.data import OPEN_ACL_UNSAFE
from zk.proto import Op

SESSION_TIMEOUT_MS = 40_000  # The server's maximum, because this client sends no pings.


class RawClient:
    """One connection, without pings, retries or validation of requests."""

    def __init__(self, stream: trio.abc.Stream) -> None:
        self.stream = stream
        self._reader = FrameReader(1 << 26)
        self.session_id = 0
        self.password = bytes(16)
        self.timeout_ms = 0
        self.xid = 0

    async def frame(self) -> bytes | None:
        """Return the next packet, or None if the server has closed the connection."""
        with trio.fail_after(DEADLINE_S):
            while (frame := next(iter(self._reader), None)) is None:
                try:
                    data = await self.stream.receive_some(65536)
                except trio.BrokenResourceError:
                    return None
                if not data:
                    return None
                self._reader.feed(data)
        return frame

    async def handshake(self, **values: Any) -> Any:
        """Send a ConnectRequest. Return the response, or None if the server closes the connection."""
        values = {
            "timeout_ms": SESSION_TIMEOUT_MS,
            "session_id": self.session_id,
            "password": self.password,
            **values,
        }
        await self.stream.send_all(proto.packet(proto.build(schemas.ConnectRequest, 1, **values)))
        frame = await self.frame()
        if frame is None:
            return None
        response, _ = schemas.ConnectResponse.parse(1, frame)
        self.session_id, self.password, self.timeout_ms = (
            response.session_id,
            response.password,
            response.timeout_ms,
        )
        return response

    async def send(self, op: int, request: Any = None, **values: Any) -> int:
        self.xid += 1
        body = request if isinstance(request, bytes) else proto.build(request, **values) if request else b""
        await self.stream.send_all(proto.request_packet(self.xid, op, body))
        return self.xid

    async def reply(self) -> tuple[int, int, int, bytes]:
        """Return the xid, zxid, error code and body of the next reply."""
        frame = await self.frame()
        assert frame is not None
        return *proto.REPLY_HEADER.unpack_from(frame), frame[proto.REPLY_HEADER.size :]

    async def request(self, op: int, request: Any = None, response: Any = None, **values: Any) -> Any:
        """Send a request, and return the parsed response, or the error code if it failed or `response` is None."""
        xid = await self.send(op, request, **values)
        got, _, error, body = await self.reply()
        assert got == xid
        if error or response is None:
            return error
        return response.parse(0, body)[0]


async def connect_raw(standalone: StandaloneServer, open_session: bool = True) -> RawClient:
    client = RawClient(await standalone.network.connect())
    if open_session:
        await client.handshake()
    return client


async def create(client: RawClient, path: str, flags: int = 0, op: int = Op.CREATE, **more: Any) -> Any:
    more.setdefault("acl", OPEN_ACL_UNSAFE)
    response = schemas.PathResponse if op == Op.CREATE else schemas.Create2Response
    request = schemas.CreateTTLRequest if op == Op.CREATE_TTL else schemas.CreateRequest
    return await client.request(op, request, response, path=path, data=b"x", flags=flags, **more)
