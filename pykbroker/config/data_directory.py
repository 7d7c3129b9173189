"""The top level of a --data-dir: its .gitignore, and which command it belongs to.

`serve` keeps its logs in D/log, and `cluster` in D/0/log, D/1/log and so on. Both keep the metadata in D/zk, so each would
find the other's topics without their records. `dev --compose` has a folder for each service,
and marks D with COMPOSE_MARKER.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from pykbroker.base.machine.files import Files
from pykbroker.base.text.gitignore import GITIGNORE, GITIGNORE_TEXT
from pykbroker.config.paths import STORE_DATA_NAME
from pykbroker.errors import ExitCode, StartError

PARTITION_NAME = re.compile(r".+-\d+")
COMPOSE_MARKER = ".compose"


@contextmanager
def ignored_by_git(files: Files, data_dir: str) -> Iterator[None]:
    """Create a data directory with a .gitignore, unless it exists. Remove it again if the block stores nothing in it.

    Do not pass a log directory or a metadata store. Startup takes one that has only unknown files for a wrong path.
    """
    is_new = False
    # Opening the logs or the metadata store reports the error, with a fix.
    with suppress(OSError):
        is_new = files.mkdir(data_dir)
        if is_new:
            files.sync_directory(os.path.dirname(data_dir))
            files.atomic_write(f"{data_dir}/{GITIGNORE}", GITIGNORE_TEXT)
    try:
        yield
    finally:
        with suppress(OSError):
            if is_new and files.listdir(data_dir) == [(GITIGNORE, False)]:
                files.unlink(f"{data_dir}/{GITIGNORE}")
                files.rmdir(data_dir)


def reject_cluster_directory(files: Files, data_dir: str) -> None:
    """Raise StartError if a standalone broker would start with a cluster's metadata, or beside a compose file's data."""
    if COMPOSE_MARKER in _names_in(files, data_dir):
        raise StartError(
            f"{data_dir} holds the data of a compose file's services, whose topics would be missing here; run"
            " `pykbroker dev --compose FILE` with this --data-dir, or use another directory",
            ExitCode.CONFIG,
        )

    brokers = 0
    while _has_started(files, f"{data_dir}/{brokers}"):
        brokers += 1
    has_topics = any(_has_partitions(files, f"{data_dir}/{number}") for number in range(brokers))
    if has_topics and _has_metadata(files, data_dir) and not _has_started(files, data_dir):
        raise StartError(
            f"{data_dir} holds the data of a cluster, whose topics would be empty here; run"
            f" `pykbroker cluster {brokers}` with this --data-dir, or use another directory",
            ExitCode.CONFIG,
        )


def reject_broker_directory(files: Files, data_dir: str, brokers: int) -> None:
    """Raise StartError if a cluster would start with a standalone broker's metadata, and without logs."""
    has_started = any(_has_started(files, f"{data_dir}/{number}") for number in range(brokers))
    if _has_partitions(files, data_dir) and _has_metadata(files, data_dir) and not has_started:
        raise StartError(
            f"{data_dir} holds the data of a single broker, whose topics would be empty here; run"
            " `pykbroker serve` with this --data-dir, or use another directory",
            ExitCode.CONFIG,
        )


def reject_for_compose(files: Files, data_dir: str) -> None:
    """Raise StartError if the services of a compose file would start beside the data of another command."""
    if _has_metadata(files, data_dir):
        raise StartError(
            f"{data_dir} holds the data of brokers that ran without --compose, whose topics would be missing here;"
            " use another directory",
            ExitCode.CONFIG,
        )


def _has_started(files: Files, data_dir: str) -> bool:
    return "meta.properties" in _names_in(files, f"{data_dir}/log")


def _has_metadata(files: Files, data_dir: str) -> bool:
    return STORE_DATA_NAME in _names_in(files, f"{data_dir}/zk")


def _has_partitions(files: Files, data_dir: str) -> bool:
    return any(PARTITION_NAME.fullmatch(name) for name in _names_in(files, f"{data_dir}/log"))


def _names_in(files: Files, directory: str) -> list[str]:
    try:
        return [name for name, _ in files.listdir(directory)]
    except OSError:
        return []
