"""Fault injection from other languages through the control port (docs/testing/faults.md).

The same small program exists in Java, Go and Node, written as a user's test would be.
"""

from __future__ import annotations

import subprocess
from collections.abc import Sequence

import pytest

from pykbroker.testing import Broker, ControlPort
from pykbroker_conformance.clients.drivers import building
from pykbroker_conformance.harness.fetched import Unavailable

PROGRAMS = {"java": ("java", "Faults"), "franz-go": ("go", "faults"), "kafkajs": ("node", "faults")}


@pytest.mark.timeout(900)  # the first run builds the client program
@pytest.mark.parametrize("client", PROGRAMS)
def test_an_order_arrives_once(client: str, client_names: Sequence[str]) -> None:
    """A record is consumed once after an injected Produce error, a client retry, and a kill and restart of the broker."""
    if client not in client_names:
        pytest.skip(f"requires --clients {client}")
    try:
        command = building.command(*PROGRAMS[client])
    except Unavailable as reason:
        pytest.skip(str(reason))
    with Broker() as broker, ControlPort(broker) as control:
        done = subprocess.run([*command, control.url], capture_output=True, text=True, timeout=60)
        assert (done.stdout, done.returncode) == ("one book\n", 0), done.stderr
        assert control.pool.all() == {}
