"""The check that a new connection has reached the intended broker (KIP-1242).

While DNS is stale, a broker's name can lead to another broker. That connection would outlast the correction: a follower
would never reach its leader, and a log comparison would credit a log to the wrong replica. So the first request is an
ApiVersions that names the expected broker. Only its error code is read, which has the same position in every version. A
broker without KIP-1242 responds with UNSUPPORTED_VERSION, and passes.
"""

from __future__ import annotations

from typing import NamedTuple

import trio

from pykbroker.base.machine.transport import Buffer
from wire.client_protocol import ClientProtocol
from wire.errors import ErrorCode
from wire.messages.api_versions import ApiVersionsRequest

VERSION = 5
MAX_RESPONSE_BYTES = 64 * 1024


class ExpectedBroker(NamedTuple):
    cluster_id: str
    node_id: int

    def request(self, client_id: str) -> Buffer:
        """Return the frame to send first."""
        request = ApiVersionsRequest(
            client_software_name="pykbroker",
            client_software_version="broker",
            cluster_id=self.cluster_id,
            node_id=self.node_id,
        )
        return ClientProtocol(client_id, MAX_RESPONSE_BYTES).encode_request(
            ApiVersionsRequest, VERSION, request
        )

    def check(self, response: Buffer) -> None:
        """Raise OSError if another broker has sent this response, which begins with its correlation ID."""
        if int.from_bytes(response[4:6]) == ErrorCode.REBOOTSTRAP_REQUIRED:
            raise OSError(
                f"the broker at this address is not broker {self.node_id}; check its DNS record and its listeners"
            )

    async def verify(self, stream: trio.abc.Stream, client_id: str) -> None:
        """Send the request and check the response."""
        await stream.send_all(self.request(client_id))
        frame = b""
        while len(frame) < 4 + (size := int.from_bytes(frame[:4].ljust(4, b"\0"))):
            if size > MAX_RESPONSE_BYTES:
                raise OSError(f"invalid Kafka response: it announces {size} bytes")
            if not (data := await stream.receive_some(MAX_RESPONSE_BYTES)):
                raise OSError("the connection was closed")
            frame += data
        self.check(frame[4:])
