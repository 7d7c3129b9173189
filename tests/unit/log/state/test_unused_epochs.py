"""A new follower forgets a leader epoch without records only if a restart would forget it too."""

import pytest

from pykbroker.log.state.epochs import LeaderEpochCache
from pykbroker.testing.simulated.disk import MemoryDisk


@pytest.mark.parametrize(
    ("history", "latest"),
    [("unused", 1), ("has records", 3), ("saved", 3), ("replaces a saved one", 3), ("records deleted", 3)],
)
def test_only_an_unsaved_epoch_without_records_is_forgotten(history, latest):
    disk = MemoryDisk()
    disk.mkdir("/t-0")
    epochs = LeaderEpochCache(disk, "/t-0")
    epochs.assign(1, 0)
    if history == "replaces a saved one":
        epochs.assign(2, 10)
        epochs = LeaderEpochCache(disk, "/t-0")
        epochs.load()
    if history == "records deleted":
        epochs.truncate_start(10, 10)
    epochs.begin(3, 10)
    if history == "saved":
        epochs.save()
    epochs.forget_unused(11 if history == "has records" else 10)
    assert epochs.latest == latest
