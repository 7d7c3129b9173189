"""Send thousands of mutated frames over sockets, and check that the broker keeps serving another client."""

from __future__ import annotations

from contextlib import ExitStack

import pytest

from pykbroker.api.served_versions import APIS
from tests.support.processes.process import ServerProcess
from tests.support.processes.socket_client import SocketClient, batch, framed
from tests.support.wire.fuzz_targets import Target, fuzz_frame, requests

FRAMES = 3000
CONCURRENCY = 30
SEED = 20


def supported_requests() -> Target:
    """Return the requests that the broker does not reject by their header alone."""
    everything = requests()
    served: dict[int | None, range] = {api.key: range(api.lowest, api.highest + 1) for api in APIS}
    frames = [
        valid
        for valid in everything.valid
        if valid.message is not None and valid.version in served.get(valid.message.key, ())
    ]
    return Target(everything.name, frames, everything.read)


@pytest.mark.slower
def test_broker_survives_mutated_frames(shared_broker: ServerProcess, client: SocketClient) -> None:
    """Each frame has its own connection, which the test closes without reading."""
    client.create_topic("untouched")
    kept = batch(b"first", b"second")
    assert client.produce("untouched", kept).error_code == 0
    target = supported_requests()
    for first in range(0, FRAMES, CONCURRENCY):
        with ExitStack() as stack:
            for number in range(first, first + CONCURRENCY):
                _, data = fuzz_frame(target, SEED, number)
                peer = stack.enter_context(SocketClient(shared_broker.address))
                peer.send(framed(bytes(data)))
            assert client.is_responsive(), (
                f"after the frames {first} to {first + CONCURRENCY - 1} of seed {SEED}"
            )
    assert bytes(client.fetch("untouched").records)[61:] == kept[61:]
    assert shared_broker.process.poll() is None
    bugs = [
        line
        for line in shared_broker.warnings_and_errors()
        if not line.startswith("closed the connection of")
    ]
    assert bugs == []
