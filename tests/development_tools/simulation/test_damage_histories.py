"""A sample of the histories with a damaged replica, and a check that they detect an ignored marker."""

from __future__ import annotations

import pytest

from pykbroker.core.cluster.image import ClusterImage
from tests.programs.simulation.damage.cleanup_history import CleanupHistory
from tests.programs.simulation.damage.history import outcome
from tests.programs.simulation.damage.repair_history import RepairHistory


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("seed", range(1, 14))
def test_history_passes(seed):
    assert outcome(seed).failure is None


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("seed", range(1, 14))
def test_history_with_automatic_repair_passes(seed):
    assert outcome(seed, history=RepairHistory).failure is None


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("seed", range(1, 14))
def test_history_with_compaction_or_retention_passes(seed):
    assert outcome(seed, history=CleanupHistory).failure is None


def test_history_detects_a_controller_that_ignores_markers(monkeypatch):
    monkeypatch.setattr(ClusterImage, "damaged_replicas", lambda *_: set())
    assert any("the marked replica leads" in str(outcome(seed).failure) for seed in range(1, 14))
