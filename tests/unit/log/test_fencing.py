"""An abandoned log changes no file, and a token tells a job whether its log has changed."""

from contextlib import suppress

import pytest

from pykbroker.log.segments.quarantine import Quarantine
from tests.support.log.compacting import compact
from tests.support.log.log_contents import first_offsets
from tests.support.log.sample_log import BATCHES, fill
from wire.records.batch import read_header

SETTINGS = {"cleanup_policy": ("compact", "delete"), "segment_bytes": 400}
OPERATIONS = {
    "append": lambda log: log.append(BATCHES[0], 1, 1000),
    "roll": lambda log: log.roll_segment(log.log_end_offset, 1000),
    "flush": lambda log: log.flush(),
    "checkpoint": lambda log: log.prepare_checkpoint(),
    "close": lambda log: log.close(),
    "compact": lambda log: compact(log, 1000),
    "delete records": lambda log: log.increment_log_start_offset(20),
    "truncate": lambda log: log.truncate_to(7),
    "quarantine": lambda log: log.truncate_to(6, Quarantine(log.files, log.path)),
    "restart": lambda log: log.truncate_fully_and_start_at(100),
    "mark": lambda log: log.damage.add(range(3), "a test"),
    "topic ID": lambda log: log.set_topic_id(bytes(range(16))),
    "save indexes": lambda log: log.segments.active.save_indexes(),
    "create segment": lambda log: log.segments.active.create(),
}


@pytest.mark.parametrize("name", OPERATIONS)
def test_abandoned_log_changes_no_file(disk, open_log, name):
    log = open_log(disk, **SETTINGS)
    fill(log)
    log.abandon()
    before = disk.contents()
    with suppress(OSError):
        OPERATIONS[name](log)
    assert disk.contents() == before
    assert not log.token.is_current


@pytest.mark.parametrize("name", ["append", "compact", "delete records", "truncate", "restart", "close"])
def test_token_expires_only_if_offsets_can_get_other_records(disk, open_log, name):
    log = open_log(disk, **SETTINGS)
    fill(log)
    token = log.token
    OPERATIONS[name](log)
    assert token.is_current == (name not in ("truncate", "restart", "close"))


def test_large_batch_of_an_earlier_log_at_this_path_is_written_again(disk, open_log, monkeypatch):
    monkeypatch.setattr("pykbroker.log.log.LARGE_BATCH_BYTES", 1)
    old = open_log(disk)
    checked = old.validate_in_thread(BATCHES[0], read_header(BATCHES[0]), 1000)
    old.abandon()
    disk.rename(old.path, "/d/away")
    new = open_log(disk)
    new.append(BATCHES[0], 0, 1000, checked=checked)
    assert first_offsets(new) == [0]


def test_files_of_a_missing_directory_do_not_count_as_absent(disk, open_log):
    """Otherwise consumers would get aborted records, and deleted segments would return with the directory."""
    log = open_log(disk, **SETTINGS)
    fill(log)
    disk.rename("/d", "/away")
    with pytest.raises(OSError, match="unmounted"):
        log.aborted_transactions(0, 24)
    with pytest.raises(OSError, match="unmounted"):
        log.increment_log_start_offset(20)
    assert log.segments.first_offset == 0
