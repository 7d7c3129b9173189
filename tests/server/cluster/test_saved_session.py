"""Whose session may be ended: that of a run that was killed, and not that of a broker whose data were copied."""

from __future__ import annotations

import pytest

from pykbroker.server.cluster.saved_session import SavedSession, load_session, save_session
from pykbroker.testing.disk import MemoryDisk
from zk.client_session import SessionCredentials

NOTE = "/data/zk.session"
TICKET = SessionCredentials(0x1A29, bytes(range(16)))


class Copy(MemoryDisk):
    """Of a directory, on the same machine."""

    def identity(self, path: str) -> str:
        return "another"


def disk(
    machine: str = "m1",
    started: int = 100,
    state: str = "S",
    boot: str = "b1",
    kind: type[MemoryDisk] = MemoryDisk,
) -> MemoryDisk:
    """As process 7 sees it, whose name is an odd one."""
    stat = f"7 (a b) c) {state} {' 0' * 18} {started} 0\n".encode()
    files = kind.holding(
        {"/etc/machine-id": f"{machine}\n".encode(), "/proc/self/stat": stat, "/proc/7/stat": stat}
    )
    files.boot_id = boot
    files.mkdir("/data")
    return files


def written() -> bytes:
    files = disk()
    save_session(files, NOTE, TICKET)
    return files.contents()[NOTE]


def found(files: MemoryDisk, note: bytes) -> SavedSession:
    files.mkdir("/data")
    files.atomic_write(NOTE, note)
    known = load_session(files, NOTE)
    assert known is not None
    assert known.ticket == TICKET
    return known


@pytest.mark.parametrize(
    ("files", "is_anothers"),
    [
        (disk(), True),  # a second one, beside the one that wrote it
        (disk(started=200), False),  # another process has the number now
        (disk(state="Z"), False),
        (disk(machine="m2", started=200), True),
        (disk(started=200, boot="b2"), True),  # a clone of the machine has its id
        (disk(started=200, kind=Copy), True),  # in another container
    ],
)
def test_a_session_of_who_may_live_is_left_alone(files: MemoryDisk, is_anothers: bool) -> None:
    assert found(files, written()).may_be_in_use(files, NOTE) is is_anothers


def test_notes_of_earlier_commits_are_read() -> None:
    files = disk()
    assert not found(files, b"1a29 000102030405060708090a0b0c0d0e0f\n").may_be_in_use(files, NOTE)
    assert load_session(files, "/missing") is None


def test_a_system_that_does_not_tell_ends_its_sessions() -> None:
    files = MemoryDisk()
    files.mkdir("/data")
    save_session(files, NOTE, TICKET)
    known = load_session(files, NOTE)
    assert known is not None
    assert not known.may_be_in_use(files, NOTE)
