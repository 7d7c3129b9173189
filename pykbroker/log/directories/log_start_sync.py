"""Making the log start offsets durable, so that no crash brings back deleted records.

A log start offset inside a segment is stored in log-start-offset-checkpoint. Any other is the base offset of the first
segment, and is durable once the removal of the earlier segments is.
"""

from __future__ import annotations

from collections.abc import Sequence

from pykbroker.base.machine.files import Files
from pykbroker.log.directories.log_dir import LogDir
from pykbroker.log.directories.offset_checkpoints import CheckpointJob


class LogStartSync:
    """One sync of all logs. Run and end `checkpoints`, then call `sync_directories` in a worker thread, and then `end`."""

    def __init__(self, files: Files, directories: Sequence[LogDir], checkpoints: CheckpointJob) -> None:
        self._files = files
        self.checkpoints = checkpoints
        self._log_dirs = [directory.path for directory in directories]
        logs = (log for directory in directories for log in directory.logs.values())
        self._starts = [
            (log, log.log_start_offset, log.token)
            for log in logs
            if log.flush_state.durable_log_start < log.log_start_offset
        ]
        self._logs = [log.path for log, start, _ in self._starts if start <= log.segments.first_offset]

    def sync_directories(self) -> None:
        for path in (*self._logs, *self._log_dirs):
            try:
                self._files.sync_directory(path)
            except FileNotFoundError:
                if path in self._log_dirs:  # A log may have been deleted or moved meanwhile.
                    raise

    def end(self) -> None:
        if not self.checkpoints.is_complete:
            return
        for log, offset, token in self._starts:
            if token.is_current:
                log.flush_state.durable_log_start = max(log.flush_state.durable_log_start, offset)
