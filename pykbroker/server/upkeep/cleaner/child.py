"""The child process that runs one compaction pass. in_child.py is the broker's side.

The child has no authority: it reads sealed segments, and writes and deletes only files with the suffix of its pass. So a
child that is late, dead or orphaned can only waste time. It talks to the broker over its standard input and output:

1. The child writes its package stamp as a line. The broker continues only if that is its own.
2. The broker writes the task (messages.py).
3. The child writes its results. After a `CleanedSegment`, it waits for `CONTINUE`. The last result is a `PassSummary` or an
   error. An empty line is a heartbeat.

A pipe that breaks tells the child that its broker is gone. It then deletes its files and exits.
"""

from __future__ import annotations

import sys
import threading
from contextlib import suppress

from pykbroker.base.installation.package_stamp import package_stamp
from pykbroker.base.machine.files import DiskFiles, Files
from pykbroker.errors import StartError
from pykbroker.log.compaction.compaction_pass import CompactionJob, PassInput, remove_pass_files
from pykbroker.log.compaction.decisions import UncleanableError
from pykbroker.log.fencing import LogFiles
from pykbroker.server.upkeep.cleaner import messages
from pykbroker.server.upkeep.cleaner.throttle import throttle

CONTINUE = b"+"
HEARTBEAT_INTERVAL_S = 0.1


class BrokerPipe:
    """The pipe to the broker. Its methods raise OSError once the broker is gone."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._closed = threading.Event()

    def write_line(self, text: str) -> None:
        with self._lock:
            sys.stdout.buffer.write(text.encode() + b"\n")
            sys.stdout.buffer.flush()

    def send(self, result: messages.Result) -> None:
        self.write_line(messages.encode_result(result))

    def pause(self, seconds: float) -> None:
        if self._closed.wait(seconds):
            raise BrokenPipeError

    def send_heartbeats(self) -> None:
        """Run in a thread of its own, so that a slow disk does not look like a paused process."""
        with suppress(OSError):
            while True:
                self.pause(HEARTBEAT_INTERVAL_S)
                self.write_line("")
        self.close()

    def close(self) -> None:
        self._closed.set()


def run_pass(broker: BrokerPipe, files: Files, task: PassInput, bytes_per_second: float) -> None:
    job = CompactionJob(files, task, lambda count: throttle(count, bytes_per_second, broker.pause))
    job.build_offset_map()
    while (cleaned := job.write_next()) is not None:
        broker.send(cleaned)
        if sys.stdin.buffer.read(len(CONTINUE)) != CONTINUE:
            raise BrokenPipeError
    broker.send(job.finish())


def main() -> None:
    """Run the pass. After an unexpected exception, the broker repeats it in a thread, and reports the bug from there."""
    broker = BrokerPipe()
    broker.write_line(package_stamp() or "")
    task, bytes_per_second = messages.decode_task(sys.stdin.buffer.readline())
    files = LogFiles(DiskFiles())
    threading.Thread(target=broker.send_heartbeats).start()
    try:
        run_pass(broker, files, task, bytes_per_second)
    except (OSError, UncleanableError, StartError) as error:
        remove_pass_files(files, task)
        broker.send(error)
    finally:
        broker.close()


if __name__ == "__main__":
    main()
