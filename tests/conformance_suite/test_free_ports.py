"""The harness gives each listener of a cluster a port of its own."""

from __future__ import annotations

from collections import deque

import pytest

from pykbroker_conformance.harness import process
from pykbroker_conformance.harness.process import free_port


def test_port_is_not_chosen_again_before_it_is_bound():
    assert len({free_port() for _ in range(1000)}) == 1000


@pytest.mark.parametrize("count", [2, 10, 64])
def test_workers_choose_different_ports(monkeypatch, count):
    monkeypatch.setenv("PYTEST_XDIST_WORKER_COUNT", str(count))
    chosen = []
    for worker in ("gw0", "gw1"):
        monkeypatch.setenv("PYTEST_XDIST_WORKER", worker)
        monkeypatch.setattr(process, "_recent_ports", deque(maxlen=1000))  # as in a new process
        chosen.append({free_port() for _ in range(1000)})
    assert chosen[0].isdisjoint(chosen[1])


def test_worker_without_a_number_chooses_from_all_ports(monkeypatch):
    monkeypatch.setenv("PYTEST_XDIST_WORKER_COUNT", "2")
    monkeypatch.setenv("PYTEST_XDIST_WORKER", "remote")
    assert {free_port() % 2 for _ in range(100)} == {0, 1}
