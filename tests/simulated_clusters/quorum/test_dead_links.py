"""Voters replace election connections that have died unnoticed, and still elect a leader over slow ones."""

from __future__ import annotations

import pytest
import trio

from pykbroker.testing.simulated.network import MemoryHost
from tests.support.zk.simulated_ensemble import with_ensemble


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("handshake_s", [0, 1.5, 3])
@with_ensemble()
async def test_election_replaces_a_forgotten_connection(ensemble, handshake_s, monkeypatch):
    leader, first, second = await ensemble.roles()
    connect = MemoryHost.connect

    async def connect_slowly(*arguments):
        await trio.sleep(handshake_s)
        return await connect(*arguments)

    monkeypatch.setattr(MemoryHost, "connect", connect_slowly)
    for transport in ensemble.world.network.transports_between(first.name, second.name):
        transport.forget()
    leader.kill()
    # A follower also has to double its wait for the leader until a handshake fits into it.
    with trio.fail_after(3 + 10 * handshake_s):
        await ensemble.roles(first, second)


@pytest.mark.slower(keep=2)
@pytest.mark.parametrize("outage_s", [30, 61, 62, 63, 64])
@with_ensemble()
async def test_quorum_is_reported_missing_and_returns_soon_after_an_outage(ensemble, outage_s):
    ensemble.world.network.backs_off = True
    for server in ensemble.servers:
        ensemble.isolate(server)
    await trio.sleep(outage_s)
    reports = [
        each for each in ensemble.invariants.messages if each.startswith("No quorum leader: waiting for")
    ]
    assert "a majority of the voters must be up" in reports[0]
    ensemble.world.network.heal()
    with trio.fail_after(5):
        await ensemble.roles()


@with_ensemble(size=5)
async def test_voters_without_a_majority_keep_their_working_connection(ensemble):
    first, second, *others = ensemble.servers
    ensemble.stop(*others)
    await trio.sleep(30)
    transports = ensemble.world.network.transports_between(first.name, second.name)
    await trio.sleep(60)
    assert transports
    assert all(each.is_open for each in transports)
