"""The task that finds the damage markers which `pykbroker verify-logs --mark` creates (log/verification/marking.py)."""

from __future__ import annotations

from contextlib import suppress

from pykbroker.base.machine.files import Files
from pykbroker.base.machine.threads import Threads
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.state.damage_marker import MARKER_NAME, NEW_MARKERS_FILE
from pykbroker.server.partitions.replica_manager import ReplicaManager
from pykbroker.server.upkeep.pauses import pause

CHECK_INTERVAL_MS = 5_000


async def watch_new_markers(replicas: ReplicaManager, log_dirs: LogManager, threads: Threads) -> None:
    """Run until cancelled. A broker without replicated logs can repair nothing, and finds a marker at its next startup."""
    await replicas.has_replicated_log.wait()
    files = log_dirs.files
    while True:
        await pause(CHECK_INTERVAL_MS)
        for directory in log_dirs.dirs:
            if not await threads.run(_remove_notice, files, directory.path):
                continue
            for key, log in list(directory.logs.items()):
                # The log was deleted meanwhile, or a write will detect its failing disk.
                with suppress(OSError):
                    has_marker = await threads.run(_has_marker, files, log.path)
                    partition = replicas.get(*key)
                    if has_marker and partition is not None:
                        replicas.damaged.load_marker(partition)


def _remove_notice(files: Files, log_dir: str) -> bool:
    """Return whether new markers were announced. The removal comes first, so that no later announcement is lost."""
    path = f"{log_dir}/{NEW_MARKERS_FILE}"
    if not files.exists(path):
        return False
    with suppress(OSError):  # The next round then looks again.
        files.unlink(path)
    return True


def _has_marker(files: Files, path: str) -> bool:
    return any(MARKER_NAME.fullmatch(name) for name, _ in files.listdir(path))
