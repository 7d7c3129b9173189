"""After well-formed requests with extreme values, the broker still serves other clients and can restart."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack

import pytest

from pykbroker.api.served_versions import APIS, Api
from tests.support.processes.process import ServerProcess
from tests.support.processes.socket_client import SocketClient, batch
from tests.support.wire.extreme_requests import EXISTING_NAME, extreme_requests

CONCURRENCY = 30
EXPECTED_WARNINGS = (
    "its Produce with acks=0 failed",
    "it sent an ACL with an element of type UNKNOWN",
    "does not use SASL; a client needs",
)
APIS_PER_GROUP = 10  # The broker is restarted after each group.
API_GROUPS = [APIS[first : first + APIS_PER_GROUP] for first in range(0, len(APIS), APIS_PER_GROUP)]


def check_broker_works(shared_broker: ServerProcess) -> None:
    """Produce, fetch and find a coordinator, like an ordinary client."""
    with SocketClient(shared_broker.address) as client:
        client.create_topic(EXISTING_NAME)
        assert client.produce(EXISTING_NAME, batch(b"value")).error_code == 0
        assert client.fetch(EXISTING_NAME).high_watermark > 0
        assert client.call("FindCoordinator", 0, key=EXISTING_NAME).error_code == 0


@pytest.mark.slower(keep=2)
@pytest.mark.parametrize("apis", API_GROUPS, ids=lambda apis: "-".join(api.name for api in apis))
def test_broker_survives_extreme_requests(shared_broker: ServerProcess, apis: Sequence[Api]) -> None:
    """Each request has its own connection, which closes without reading. The groups share one data directory."""
    check_broker_works(shared_broker)
    before = len(shared_broker.warnings_and_errors())
    with SocketClient(shared_broker.address) as client:
        for api in apis:
            send_extremes(shared_broker, api, client)
    check_broker_works(shared_broker)
    assert shared_broker.stop() == 0
    shared_broker.start()
    check_broker_works(shared_broker)
    lines = shared_broker.warnings_and_errors()[before:]
    assert [line for line in lines if not any(expected in line for expected in EXPECTED_WARNINGS)] == []
    assert all(len(line) < 10_000 for line in lines)


def send_extremes(shared_broker: ServerProcess, api: Api, bystander: SocketClient) -> None:
    # Some variants yield the same frame.
    wanted = list({extreme.frame: extreme for extreme in extreme_requests(api)}.values())
    for first in range(0, len(wanted), CONCURRENCY):
        with ExitStack() as stack:
            for extreme in wanted[first : first + CONCURRENCY]:
                peer = stack.enter_context(SocketClient(shared_broker.address))
                peer.send(extreme.frame)
            assert bystander.is_responsive(), f"unresponsive after {wanted[first]} and the next {CONCURRENCY}"
