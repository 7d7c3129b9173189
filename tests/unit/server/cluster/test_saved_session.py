"""A saved ZooKeeper session is closed only if its process is dead, and never from a copy of the data directory."""

from __future__ import annotations

import pytest

from pykbroker.server.cluster.saved_session import SavedSession, load_session, save_session
from pykbroker.testing.simulated.disk import MemoryDisk
from zk.client_session import SessionCredentials

SESSION_FILE = "/data/zk.session"
CREDENTIALS = SessionCredentials(0x1A29, bytes(range(16)))


class CopiedDisk(MemoryDisk):
    """A disk on the same machine whose directories are copies of the original ones."""

    def identity(self, path: str) -> str:
        return "another"


def disk(
    machine: str = "m1",
    started: int = 100,
    state: str = "S",
    boot: str = "b1",
    kind: type[MemoryDisk] = MemoryDisk,
) -> MemoryDisk:
    """Return the file system as process 7 sees it. The process name contains spaces and a parenthesis."""
    stat = f"7 (a b) c) {state} {' 0' * 18} {started} 0\n".encode()
    files = kind.from_contents(
        {"/etc/machine-id": f"{machine}\n".encode(), "/proc/self/stat": stat, "/proc/7/stat": stat}
    )
    files.boot_id = boot
    files.mkdir("/data")
    return files


def saved_contents() -> bytes:
    """Return the contents of a session file that was saved on the default disk."""
    files = disk()
    save_session(files, SESSION_FILE, CREDENTIALS)
    return files.contents()[SESSION_FILE]


def load(files: MemoryDisk, contents: bytes) -> SavedSession:
    """Put a session file on the disk and load it."""
    files.mkdir("/data")
    files.atomic_write(SESSION_FILE, contents)
    saved = load_session(files, SESSION_FILE)
    assert saved is not None
    assert saved.ticket == CREDENTIALS
    return saved


@pytest.mark.parametrize(
    ("files", "may_be_in_use"),
    [
        (disk(), True),  # the process that saved it is still running
        (disk(started=200), False),  # the process ID has been reused
        (disk(state="Z"), False),
        (disk(machine="m2", started=200), True),
        (disk(started=200, boot="b2"), True),  # a cloned machine has the same machine ID
        (disk(started=200, kind=CopiedDisk), True),  # in another container
    ],
)
def test_session_counts_as_in_use_unless_its_process_is_known_to_be_dead(
    files: MemoryDisk, may_be_in_use: bool
) -> None:
    assert load(files, saved_contents()).may_be_in_use(files, SESSION_FILE) is may_be_in_use


def test_session_file_in_the_earlier_format_is_read() -> None:
    files = disk()
    assert not load(files, b"1a29 000102030405060708090a0b0c0d0e0f\n").may_be_in_use(files, SESSION_FILE)
    assert load_session(files, "/missing") is None


def test_session_is_not_in_use_on_a_system_without_process_information() -> None:
    files = MemoryDisk()
    files.mkdir("/data")
    save_session(files, SESSION_FILE, CREDENTIALS)
    saved = load_session(files, SESSION_FILE)
    assert saved is not None
    assert not saved.may_be_in_use(files, SESSION_FILE)
