"""What Linux reports about a process in /proc."""

from contextlib import suppress
from pathlib import Path

STOPPED = "T"
EXITED = "Z"


def state_and_parent(pid):
    """Return the letter of a process's state, and its parent's ID. A process that is gone counts as exited."""
    try:
        state, parent, *_ = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
    except OSError:
        return EXITED, 0
    return state.decode(), int(parent)


def state_of(pid):
    return state_and_parent(pid)[0]


def children_of(pid):
    pids = [int(path.name) for path in Path("/proc").iterdir() if path.name.isdigit()]
    return [each for each in pids if state_and_parent(each)[1] == pid]


def open_files(pid):
    """Return the paths of a process's descriptors, or names such as `socket:[123]`."""
    found = []
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):
            found.append(str(link.readlink()))
    return found
