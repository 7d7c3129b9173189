"""The harness gives each listener of a cluster a port of its own."""

from __future__ import annotations

from pykbroker_conformance.harness.process import free_port


def test_port_is_not_chosen_again_before_it_is_bound():
    assert len({free_port() for _ in range(1000)}) == 1000
