"""Opens log directories as broker startup does."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Any

import pytest

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.errors import StartError
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.log import Log
from pykbroker.log.recovery.loader import RecoveryNeeded
from wire.records.record import Record, build_batch

SETTINGS = TopicSettings()
BATCH = build_batch([Record(0, 1000, b"k", b"v" * 30)], producer_id=1, producer_epoch=0, base_sequence=0)
TOPIC_ID = bytes(range(16))


def recovered(manager: LogManager, open_log: Callable[..., Log], *arguments: Any) -> Log:
    """Call a method that opens a log. If the log needs recovery, run that in this thread."""
    try:
        return open_log(*arguments)
    except RecoveryNeeded:
        (job := manager.queued.pop()).run()
        manager.end_recovery(job)
    if job.key in manager.offline:
        raise manager.offline[job.key]
    return manager.logs[job.key]


def open_deferred(
    manager: LogManager, key: tuple[str, int], settings: TopicSettings = SETTINGS, now_ms: int = 1000
) -> Log:
    return recovered(manager, manager.open_deferred, key, settings, now_ms)


def open_deferred_logs(manager: LogManager, settings: TopicSettings = SETTINGS) -> None:
    for key in list(manager.deferred):
        with suppress(OSError):
            open_deferred(manager, key, settings)


def start_log_manager(files: Any, *paths: str, broker_id: int = 0, cluster_id: str = "abc") -> LogManager:
    manager = LogManager.open(files, paths or ("/data",))
    try:
        manager.identify(broker_id, cluster_id)
        manager.load()
        open_deferred_logs(manager)
    except StartError:
        manager.abandon()
        raise
    return manager


def contents(files: Any) -> dict[str, bytes]:
    """Return the contents of all files except the lock files, which a failed startup leaves behind."""
    return {path: bytes(inode.data) for path, inode in files.names.items() if not path.endswith("/.lock")}


def startup_error(files: Any, *paths: str, **identity: Any) -> str:
    """Return the message of a startup that must fail without changing a file or keeping a lock."""
    before = contents(files)
    with pytest.raises(StartError) as caught:
        start_log_manager(files, *paths, **identity)
    assert contents(files) == before
    assert not files.locks
    assert caught.value.exit_code
    return str(caught.value)
