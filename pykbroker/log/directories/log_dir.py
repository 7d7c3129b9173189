"""One log directory: its lock and its owner.

meta.properties names the cluster and the broker that own the directory. A broker rejects another's directory before it
changes any data there.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from pykbroker.base.machine.files import OUT_OF_DESCRIPTORS, FileLock, Files
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.config.properties import parse_properties
from pykbroker.errors import ExitCode, StartError
from pykbroker.log.checkpoints import META_PROPERTIES
from pykbroker.log.directories.journals import Journals
from pykbroker.log.directories.offset_checkpoints import Checkpoints
from pykbroker.log.log import Log

LOCK = ".lock"


@dataclass(slots=True)
class LogDir:
    """One directory of `log.dirs`."""

    path: str
    lock: FileLock
    properties: dict[str, str] | None  # from meta.properties; None if there is none yet
    checkpoints: Checkpoints
    journals: Journals
    is_new: bool = False  # it had no owner at startup
    formatted_for: str | None = None  # the cluster ID that `format_log_dir` wrote
    clean: bool = False  # the last shutdown was clean, so its logs can wait for their first use
    # The log start offsets at that shutdown, of the logs that have not been opened since.
    starts_at_shutdown: dict[TopicPartition, int] = field(default_factory=dict)
    future_logs: list[str] = field(default_factory=list)  # the names of the -future logs found at startup
    logs: dict[TopicPartition, Log] = field(default_factory=dict)
    is_missing: bool = False  # its path is gone, or now leads to another directory
    is_original: bool = False  # the last run used this very directory, not a copy of it
    ignores_case: bool = False  # its file system treats `Events-0` and `events-0` as one name


class FailedLogDir(StartError):
    """The operating system cannot read or write a log directory."""

    def __init__(self, path: str, problem: str, exit_code: int) -> None:
        super().__init__(f"log.dirs={path}: {problem}", exit_code)
        self.path = path


def open_log_dir(files: Files, path: str) -> LogDir:
    """Create the directory if necessary, lock it, and read its owner. Raise StartError on failure."""
    check_not_nested(files, path)
    try:
        files.mkdir(path)
        lock = files.lock(f"{path}/{LOCK}")
    except OSError as error:
        if error.errno in OUT_OF_DESCRIPTORS:  # the directory itself is fine
            raise StartError(f"log.dirs={path}: {error}", ExitCode.IOERR) from None
        fix = "use a directory that this user can write to"
        if error.errno in (errno.ENOSPC, errno.EDQUOT, errno.EIO):
            fix = "fix that, or use another directory"
        raise FailedLogDir(path, f"cannot be used ({error.strerror}); {fix}", ExitCode.NOPERM) from None
    if lock is None:
        raise StartError(
            f"log.dirs={path}: another broker uses this directory; stop it, or use another directory",
            ExitCode.TEMPFAIL,
        )
    try:
        properties = read_meta_properties(files, path)
        formatted_id = formatted_for(properties)
        if formatted_id is not None:
            properties = None
        checkpoints = Checkpoints(files, path)
        return LogDir(
            path,
            lock,
            properties,
            checkpoints,
            Journals(files, path, checkpoints.recovery_points),
            is_new=properties is None,
            formatted_for=formatted_id,
            ignores_case=files.exists(f"{path}/{LOCK.upper()}"),
        )
    except BaseException:
        lock.release()
        raise


def check_not_nested(files: Files, path: str) -> None:
    """Raise StartError if `path` would be a new directory inside an existing log directory.

    `--data-dir D` keeps its logs in D/log. If D has logs itself, they would be ignored, and Kafka would no
    longer start in D.
    """
    parent = os.path.dirname(path)
    if files.exists(f"{parent}/{META_PROPERTIES}") and not files.exists(path):
        raise StartError(
            f"{parent} holds the logs of a broker, and {path} would be a new directory among them; to use these logs, "
            f"pass --config with that broker's server.properties, or --set log.dirs={parent} without --data-dir; to start "
            "empty, use another directory",
            ExitCode.CONFIG,
        )


def log_path(directory: LogDir, key: TopicPartition) -> str:
    return f"{directory.path}/{key[0]}-{key[1]}"


def read_meta_properties(files: Files, path: str) -> dict[str, str] | None:
    """Return the contents of meta.properties: None if it is missing, and an empty dict if it is corrupt."""
    try:
        return parse_properties(files.read(f"{path}/{META_PROPERTIES}").decode())
    except FileNotFoundError:
        return None
    except ValueError:
        return {}
    except OSError as error:
        raise FailedLogDir(path, f"{META_PROPERTIES} cannot be read ({error})", ExitCode.IOERR) from None


def format_log_dir(files: Files, path: str, cluster_id: str) -> None:
    """Write a meta.properties without a broker ID, so that a new cluster that starts here gets `cluster_id`."""
    with start_errors(path):
        files.mkdir(path)
        files.atomic_write(f"{path}/{META_PROPERTIES}", f"#\ncluster.id={cluster_id}\nversion=0\n".encode())


def formatted_for(properties: dict[str, str] | None) -> str | None:
    """Return the cluster ID that `format_log_dir` wrote, or None once a broker owns the directory."""
    if properties is None or properties.get("version") != "0" or "broker.id" in properties:
        return None
    return properties.get("cluster.id")


def check_owner(path: str, properties: dict[str, str] | None, broker_id: int, cluster_id: str) -> None:
    """Raise StartError if meta.properties is corrupt, is in KRaft format, or names another cluster or broker."""
    if properties is None:
        return
    version = properties.get("version")
    if version is None:
        raise StartError(
            f"log.dirs={path}: {META_PROPERTIES} is damaged; remove it if these are the logs of broker {broker_id}, and the "
            "next startup will recreate it",
            ExitCode.CONFIG,
        )
    if version != "0":
        raise StartError(
            f"log.dirs={path}: {META_PROPERTIES} has version {version}, but only version 0 (ZooKeeper mode) is supported "
            "and version 1 is KRaft's; use another directory",
            ExitCode.CONFIG,
        )
    stored_cluster = properties.get("cluster.id")
    if stored_cluster is not None and stored_cluster != cluster_id:
        raise StartError(
            f"log.dirs={path}: belongs to cluster {stored_cluster}, but this is cluster {cluster_id}; use the "
            f"directory that belongs to this cluster's metadata store, or remove {META_PROPERTIES} to adopt the data",
            ExitCode.CONFIG,
        )
    stored_id = properties.get("broker.id")
    if stored_id is not None and stored_id != str(broker_id):
        raise StartError(
            f"broker.id={broker_id}: {path} belongs to broker {stored_id}; set broker.id={stored_id} or use another "
            "directory",
            ExitCode.CONFIG,
        )


@contextmanager
def start_errors(path: str) -> Iterator[None]:
    """Convert an OSError into a StartError that names the log directory."""
    try:
        yield
    except OSError as error:
        raise StartError(f"log.dirs={path}: {error}", ExitCode.IOERR) from None
