"""The file in which a broker saves its metadata store session, so that the run after a kill can close that session.

A copy of the data directory, such as on a cloned machine, includes this file, and the session in it belongs to a
running broker. So the file also identifies its writer: the process, the machine, the boot and the directory. If that
process still runs, or the file is now somewhere else, the session is left alone. The boot matters because a clone has
the same machine ID, and because processes in another container are invisible.
"""

from __future__ import annotations

import os
from typing import NamedTuple

from pykbroker.base.machine.files import Files
from pykbroker.log.directories.log_incarnation import boot_id
from zk.client_session import SessionCredentials

MACHINE_ID = "/etc/machine-id"
START_TIME_FIELD = 19  # the index of the start time among the fields after the name in /proc/PID/stat
EXITED_STATES = ("Z", "X")  # zombie and dead
UNKNOWN = "-"


class SavedSession(NamedTuple):
    """A session and the writer of its file. A field is UNKNOWN if the operating system does not provide it.

    Attributes:
        process: See `process_identity`.
        location: See `location_of`.
    """

    ticket: SessionCredentials
    process: str = UNKNOWN
    machine: str = UNKNOWN
    location: str = UNKNOWN

    def may_be_in_use(self, files: Files, path: str) -> bool:
        """Return whether the session, which was read from `path`, may belong to a running broker."""
        for saved, current in ((self.machine, machine_id(files)), (self.location, location_of(files, path))):
            if UNKNOWN not in (saved, current) and saved != current:
                return True
        return (
            self.process != UNKNOWN
            and process_identity(files, self.process.partition(":")[0]) == self.process
        )


def save_session(files: Files, path: str, ticket: SessionCredentials) -> None:
    written_by = process_identity(files, "self"), machine_id(files), location_of(files, path)
    fields = f"{ticket.session_id:x}", ticket.password.hex(), *written_by
    files.private().atomic_write(path, f"{' '.join(fields)}\n".encode(), durable=False)


def load_session(files: Files, path: str) -> SavedSession | None:
    """Read the saved session. Return None if the last run shut down cleanly or the file is unreadable."""
    try:
        session_id, password, *writer = files.read(path).decode().split()
        return SavedSession(SessionCredentials(int(session_id, 16), bytes.fromhex(password)), *writer[:3])
    except (OSError, ValueError):
        return None


def process_identity(files: Files, pid_or_self: str) -> str:
    """Return PID:START_TIME for a running process, because PIDs are reused, and UNKNOWN for one that has exited."""
    try:
        pid, _, rest = files.read(f"/proc/{pid_or_self}/stat").decode(errors="replace").partition(" ")
        fields = rest.rpartition(")")[2].split()
        return UNKNOWN if fields[0] in EXITED_STATES else f"{pid}:{fields[START_TIME_FIELD]}"
    except (OSError, IndexError):
        return UNKNOWN


def machine_id(files: Files) -> str:
    try:
        return files.read(MACHINE_ID).decode(errors="replace").strip().replace(" ", "") or UNKNOWN
    except OSError:
        return UNKNOWN


def location_of(files: Files, path: str) -> str:
    """Identify the current boot and the directory that contains `path`."""
    try:
        return f"{boot_id(files)}:{files.identity(os.path.dirname(path))}".replace(" ", "")
    except OSError:
        return UNKNOWN
