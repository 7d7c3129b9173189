"""One log directory: its lock, and whose it is.

meta.properties names the cluster and the broker. A directory of another one is refused before anything in it is changed.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from pykbroker.config.properties import parse_properties
from pykbroker.errors import ExitCode, StartError
from pykbroker.log.checkpoints import META_PROPERTIES
from pykbroker.log.log import Log
from pykbroker.log.offsets_file import Checkpoints
from pykbroker.machine.files import OUT_OF_DESCRIPTORS, FileLock, Files
from pykbroker.partition_ids import TopicPartition

LOCK = ".lock"


@dataclass(slots=True)
class LogDir:
    """One directory of `log.dirs`."""

    path: str
    lock: FileLock
    properties: dict[str, str] | None  # of meta.properties; None: there is none yet
    checkpoints: Checkpoints
    is_new: bool = False  # nobody had signed it at this start
    formatted_for: str | None = None  # which cluster `format_log_dir` has named
    clean: bool = False  # the last stop was clean, and so are the logs that rest since
    copies: list[str] = field(default_factory=list)  # names of logs that were on their way here at the start
    logs: dict[TopicPartition, Log] = field(default_factory=dict)
    # End offsets of resting logs, since the start.
    recovered: dict[TopicPartition, int] = field(default_factory=dict)
    is_missing: bool = False  # it is not at its path, or another one is
    is_in_place: bool = False  # the last run has noted itself in this very directory
    ignores_case: bool = False  # its file system takes `Events-0` and `events-0` for one name


class FailedLogDir(StartError):
    """The system refuses to read or write there."""


def open_log_dir(files: Files, path: str) -> LogDir:
    """Makes a missing directory, locks it, and reads whose it is. Raises: StartError."""
    check_place(files, path)
    try:
        files.mkdir(path)
        lock = files.lock(f"{path}/{LOCK}")
    except OSError as error:
        if error.errno in OUT_OF_DESCRIPTORS:  # nothing is wrong with the directory
            raise StartError(f"log.dirs={path}: {error}", ExitCode.IOERR) from None
        fix = "give a directory that this user may write to"
        if error.errno in (errno.ENOSPC, errno.EDQUOT, errno.EIO):
            fix = "mend that, or give another directory"
        raise FailedLogDir(
            f"log.dirs={path}: cannot be used ({error.strerror}); {fix}",
            ExitCode.NOPERM,
        ) from None
    if lock is None:
        raise StartError(
            f"log.dirs={path}: another broker uses this directory; stop it, or give another directory",
            ExitCode.TEMPFAIL,
        )
    try:
        properties = read_meta_properties(files, path)
        wanted = formatted_for(properties)
        if wanted is not None:
            properties = None
        checkpoints = Checkpoints(files, path)
        return LogDir(
            path,
            lock,
            properties,
            checkpoints,
            is_new=properties is None,
            formatted_for=wanted,
            ignores_case=files.exists(f"{path}/{LOCK.upper()}"),
        )
    except BaseException:
        lock.release()
        raise


def check_place(files: Files, path: str) -> None:
    """`--data-dir D` keeps its logs in D/log. Where D has logs itself, they would be passed over, and Kafka would not start
    there any more. Raises: StartError.
    """
    above = os.path.dirname(path)
    if files.exists(f"{above}/{META_PROPERTIES}") and not files.exists(path):
        raise StartError(
            f"{above} holds the logs of a broker, and {path} would be a new directory among them; to go on with these logs "
            f"give --config with that broker's server.properties, or --set log.dirs={above} and no --data-dir; to begin "
            "anew give another directory",
            ExitCode.CONFIG,
        )


def log_path(directory: LogDir, key: TopicPartition) -> str:
    return f"{directory.path}/{key[0]}-{key[1]}"


def read_meta_properties(files: Files, path: str) -> dict[str, str] | None:
    """meta.properties of a log directory, None if there is none; empty if it makes no sense.

    Raises: StartError.
    """
    try:
        return parse_properties(files.read(f"{path}/{META_PROPERTIES}").decode())
    except FileNotFoundError:
        return None
    except ValueError:
        return {}
    except OSError as error:
        raise FailedLogDir(
            f"log.dirs={path}: {META_PROPERTIES} cannot be read ({error})", ExitCode.IOERR
        ) from None


def format_log_dir(files: Files, path: str, cluster_id: str) -> None:
    """A cluster that begins with this directory gets that id. No broker has signed it yet. Raises: StartError."""
    with start_errors(path):
        files.mkdir(path)
        files.atomic_write(f"{path}/{META_PROPERTIES}", f"#\ncluster.id={cluster_id}\nversion=0\n".encode())


def formatted_for(properties: dict[str, str] | None) -> str | None:
    """Which cluster `format_log_dir` has named, until a broker signs the directory."""
    if properties is None or properties.get("version") != "0" or "broker.id" in properties:
        return None
    return properties.get("cluster.id")


def check_owner(path: str, properties: dict[str, str] | None, broker_id: int, cluster_id: str) -> None:
    """Raises: StartError if meta.properties names another cluster, another broker, or KRaft's format."""
    if properties is None:
        return
    version = properties.get("version")
    if version is None:
        raise StartError(
            f"log.dirs={path}: {META_PROPERTIES} is damaged; remove it if these are the logs of broker {broker_id}, and the "
            "next start writes it anew",
            ExitCode.CONFIG,
        )
    if version != "0":
        raise StartError(
            f"log.dirs={path}: {META_PROPERTIES} has version {version}, and a broker with ZooKeeper's metadata has 0 "
            "(1 is KRaft's); give another directory",
            ExitCode.CONFIG,
        )
    theirs = properties.get("cluster.id")
    if theirs is not None and theirs != cluster_id:
        raise StartError(
            f"log.dirs={path}: belongs to cluster {theirs}, and this is {cluster_id}; give the directory that belongs to "
            f"this cluster's store, or remove {META_PROPERTIES} if the data is to be adopted",
            ExitCode.CONFIG,
        )
    number = properties.get("broker.id")
    if number is not None and number != str(broker_id):
        raise StartError(
            f"broker.id={broker_id}: {path} belongs to broker {number}; set broker.id={number} or give another directory",
            ExitCode.CONFIG,
        )


@contextmanager
def start_errors(path: str) -> Iterator[None]:
    """An OSError becomes the one line with which a broker does not start."""
    try:
        yield
    except OSError as error:
        raise StartError(f"log.dirs={path}: {error}", ExitCode.IOERR) from None
