"""The file `pykbroker.scan` in the first log directory, from which a restarted broker continues its scan.

It is one line of JSON, and is never synced. Without a usable file, a new pass starts.
"""

from __future__ import annotations

import json
from typing import NamedTuple

from pykbroker.base.machine.files import Files

PROGRESS_FILE = "pykbroker.scan"


class ScanProgress(NamedTuple):
    """The state of the latest pass, which visits the logs in the order of their topics and partitions.

    Attributes:
        started_ms: When it started.
        finished_ms: When the last complete pass ended, or 0.
        topic, partition, offset: Where it continues, if it `is_running`.
    """

    started_ms: int = 0
    finished_ms: int = 0
    is_running: bool = False
    topic: str = ""
    partition: int = 0
    offset: int = 0


def read_progress(files: Files, directory: str) -> ScanProgress:
    initial = ScanProgress()
    try:
        stored = ScanProgress(**json.loads(files.read(f"{directory}/{PROGRESS_FILE}")))
    except (OSError, ValueError, TypeError):
        return initial
    has_right_types = list(map(type, stored)) == list(map(type, initial))
    return stored if has_right_types else initial


def write_progress(files: Files, directory: str, progress: ScanProgress) -> None:
    data = json.dumps(progress._asdict()).encode() + b"\n"
    files.atomic_write(f"{directory}/{PROGRESS_FILE}", data, durable=False)
