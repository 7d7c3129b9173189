"""The arguments, output and exit codes of `pykbroker verify-logs`. tests/unit/log/test_verification.py has the damage."""

from __future__ import annotations

import sys
from types import SimpleNamespace

import pytest

from pykbroker.cli.common import progress
from pykbroker.cli.storage import verify_logs
from pykbroker.log.journal.rounds import BLOCK_BYTES
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.log.journaling import Journaling
from tests.support.log.log_directories import start_log_manager
from wire.records.record import Record, build_batch

BATCH = build_batch([Record(0, 1000, b"key", b"value")])
SEGMENT = "00000000000000000000.log"


@pytest.fixture(autouse=True)
def sleeps(monkeypatch):
    sleeps = []
    monkeypatch.setattr(verify_logs, "sleep", sleeps.append)
    clock = SimpleNamespace(monotonic_ms=lambda: 1000 * sum(sleeps))
    monkeypatch.setattr(verify_logs, "SystemClock", lambda: clock)
    return sleeps


@pytest.fixture
def logs(tmp_path):
    directory = tmp_path / "data-1/log"
    for name in "orders-0", "orders-1", "old-0.1f-delete":
        (directory / name).mkdir(parents=True)
        (directory / name / SEGMENT).write_bytes(BATCH)
    return directory


def test_data_log_and_partition_directories_are_accepted(run_plain, logs):
    for directory in logs, logs.parent:
        assert run_plain("verify-logs", str(directory)) == (0, "Checked 2 logs: 2 intact.\n", "")
    result = run_plain("verify-logs", f"{logs}/orders-0/")
    assert result.out.endswith("orders-0: log start offset 0, log end offset 1\nChecked 1 log: 1 intact.\n")


def test_damage_exits_with_1(run_plain, logs):
    (logs / "orders-1" / SEGMENT).write_bytes(BATCH.replace(b"value", b"valve"))
    result = run_plain("verify-logs", str(logs))
    assert result.code == 1
    assert f"orders-1: damaged within offsets 0 to 0: {SEGMENT} has a corrupt batch at byte 0" in result.out
    assert "Checked 2 logs: 1 damaged, 1 intact." in result.out


def test_json_has_each_log_and_its_marker(run_plain, logs):
    (logs / "orders-1/pykbroker.damaged-0-5").touch()
    result = run_plain("verify-logs", str(logs), "--output", "json")
    assert result.code == 1
    assert [log["status"] for log in result.json] == ["intact", "damaged"]
    (finding,) = result.json[1]["findings"]
    assert (finding["kind"], finding["first_offset"], finding["last_offset"]) == ("marker", 0, 5)


def test_unreadable_checkpoint_exits_with_74(run_plain, logs):
    (logs / "recovery-point-offset-checkpoint").write_text("0\n2\n")
    result = run_plain("verify-logs", str(logs))
    assert result.code == 74
    assert "not verified: cannot read recovery-point-offset-checkpoint" in result.out


@pytest.mark.parametrize("name", ["disk-1", "absent"])
def test_directory_without_logs_exits_with_66(run_plain, logs, tmp_path, name):
    (tmp_path / "disk-1").mkdir()
    result = run_plain("verify-logs", str(logs), str(tmp_path / name))
    assert result.code == 66
    assert name in result.err


@pytest.mark.parametrize("name", ["data-2", "data-2/log"])
def test_empty_log_directory_is_accepted_only_beside_others(run_plain, logs, tmp_path, name):
    (tmp_path / "data-2/log").mkdir(parents=True)
    (tmp_path / "data-2/log/meta.properties").write_text("version=0\nbroker.id=1\n")
    empty = str(tmp_path / name)
    assert run_plain("verify-logs", empty, str(logs)) == (0, "Checked 2 logs: 2 intact.\n", "")
    result = run_plain("verify-logs", empty)
    assert result.code == 66
    assert "has no logs" in result.err


def test_reads_are_limited_and_reported(run_plain, logs, sleeps, monkeypatch):
    monkeypatch.setattr(progress, "UPDATE_INTERVAL_MS", 0)
    result = run_plain("verify-logs", str(logs), "--max-rate", "2", "--progress")
    assert sum(sleeps) == pytest.approx(len(BATCH) / verify_logs.MIB)
    assert "Verifying log 1 of 2" in result.err


def names_of_markers(logs):
    return sorted(path.relative_to(logs).as_posix() for path in logs.rglob("pykbroker.*"))


def test_only_the_option_marks_a_damaged_log(run_plain, logs):
    (logs / "meta.properties").touch()
    (logs / "orders-1" / SEGMENT).write_bytes(BATCH.replace(b"value", b"valve"))
    assert run_plain("verify-logs", str(logs)).code == 1
    assert names_of_markers(logs) == []

    result = run_plain("verify-logs", str(logs), "--mark")
    assert result.code == 1
    assert "Marked 1 log for repair." in result.out
    assert names_of_markers(logs) == ["orders-1/pykbroker.damaged-0-0", "pykbroker.new-markers"]


def test_marker_of_the_broker_is_not_changed(run_plain, logs):
    (logs / "meta.properties").touch()
    (logs / "orders-1" / SEGMENT).write_bytes(BATCH.replace(b"value", b"valve"))
    (logs / "orders-1/pykbroker.damaged-3-5").touch()
    assert run_plain("verify-logs", str(logs), "--mark").code == 1
    assert names_of_markers(logs) == ["orders-1/pykbroker.damaged-3-5", "pykbroker.new-markers"]


def test_gap_that_compaction_may_have_left_is_not_marked(run_plain, logs):
    (logs / "meta.properties").touch()
    (logs / "orders-1/00000000000000000005.log").write_bytes((5).to_bytes(8) + BATCH[8:])
    result = run_plain("verify-logs", str(logs), "--mark")
    assert result.code == 1
    assert "Marked" not in result.out
    assert "orders-1: an intact log can have these findings too" in result.err
    assert names_of_markers(logs) == []


def test_log_outside_a_log_directory_is_not_marked(run_plain, logs):
    (logs / "orders-1" / SEGMENT).write_bytes(BATCH.replace(b"value", b"valve"))
    result = run_plain("verify-logs", f"{logs}/orders-1", "--mark")
    assert result.code == 74
    assert "orders-1: it is not in a broker's log directory" in result.err
    assert "Marked" not in result.out
    assert names_of_markers(logs) == []


@pytest.mark.skipif(sys.platform == "win32", reason="Windows needs a privilege for symbolic links")
def test_log_that_is_a_symbolic_link_is_verified(run_plain, logs, tmp_path):
    (logs / "orders-1").rename(tmp_path / "elsewhere")
    (logs / "orders-1").symlink_to(tmp_path / "elsewhere")
    assert run_plain("verify-logs", str(logs)).out == "Checked 2 logs: 2 intact.\n"


@pytest.fixture
def crashed(tmp_path):
    """A log directory after a power cut, with three records of t-0 that only the journal has."""
    disk = MemoryDisk()
    journaling = Journaling(start_log_manager(disk, "/log"))
    journaling.produce(journaling.new_log("t"), b"a", b"b", b"c")
    journaling.manager.checkpoint({("t", 0): 4})
    disk.sync_directory("/log")
    for path, data in disk.after_crash().contents().items():
        file = tmp_path / path[1:]
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(data)
    return tmp_path / "log"


def test_records_that_only_the_journal_has_are_not_missing(run_plain, crashed):
    segment = (crashed / "t-0" / SEGMENT).read_bytes()
    result = run_plain("verify-logs", str(crashed))
    assert (result.code, result.err) == (0, "")
    assert "t-0: log start offset 0, log end offset 4" in result.out
    assert (crashed / "t-0" / SEGMENT).read_bytes() == segment


def test_damaged_journal_is_reported(run_plain, crashed):
    [journal] = crashed.glob("pykbroker.journal-*")
    content = bytearray(journal.read_bytes())
    content[BLOCK_BYTES + 100] ^= 1
    journal.write_bytes(content)
    result = run_plain("verify-logs", str(crashed))
    assert result.code == 1
    assert "t-0: damaged within offsets 2 to 3" in result.out
    assert "has 1 damaged write" in result.err
