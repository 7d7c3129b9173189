"""A sample of the histories with dead connections, and checks that they detect nodes that trust old connections."""

from __future__ import annotations

import pytest

from pykbroker.server.peers.peer import Peer
from pykbroker.testing.simulated.network import MemoryHost
from tests.programs.simulation.network.history import outcome
from zk.ensemble import election_links


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("seed", range(3, 9))
def test_history_passes(seed):
    assert outcome(seed).failure is None


@pytest.mark.slower
def test_history_detects_voters_that_never_dial_again(monkeypatch):
    steps = ["forget_idle", "kill_quorum_leader"]
    assert outcome(1, steps=steps).failure is None
    monkeypatch.setattr(election_links._Contact, "is_silent", False)
    assert "writes did not resume" in outcome(1, steps=steps).failure


@pytest.mark.slower
@pytest.mark.timeout(1200)  # A simulated hour takes 30 s of CPU time.
@pytest.mark.parametrize("situation", ["forget_idle", "quiet_hour"])
def test_history_detects_a_shutdown_over_an_old_connection(monkeypatch, situation):
    steps = [situation, "rolling_restart"]
    assert outcome(1, steps=steps).failure is None
    monkeypatch.setattr(Peer, "_is_reusable", lambda *_: True)
    assert "the controlled shutdown of node" in outcome(1, steps=steps).failure


@pytest.mark.slower
def test_history_detects_followers_that_wait_on_a_dead_connection(monkeypatch):
    assert outcome(1, steps=["forget_all"]).failure is None
    monkeypatch.setattr(MemoryHost, "detect_dead_peer", lambda *_: None)
    assert "writes did not resume" in outcome(1, steps=["forget_all"]).failure
