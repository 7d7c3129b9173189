"""The response of a server that neither leads nor follows: it closes client connections, as ZooKeeper does."""

from __future__ import annotations

import trio

READ_TIMEOUT_S = 1.0
NOT_SERVING = b"This ZooKeeper instance is not currently serving requests\n"


async def reject_client(stream: trio.abc.Stream) -> None:
    """Give the reason to a four-letter command, and nothing to a client, whose first bytes are a length."""
    try:
        with trio.move_on_after(READ_TIMEOUT_S):
            if (await stream.receive_some(4)).isalpha():
                await stream.send_all(NOT_SERVING)
                await stream.aclose()
    except (trio.BrokenResourceError, trio.ClosedResourceError, OSError):
        pass
