"""What a server process does differently as a service or in a container: SIGHUP, systemd's readiness, and its user."""

from __future__ import annotations

import errno
import os
import signal
import socket
import sys
from collections.abc import Sequence
from contextlib import suppress

from pykbroker.base.program_log import get_logger
from pykbroker.base.text.gitignore import GITIGNORE, GITIGNORE_TEXT
from pykbroker.errors import ConfigError

logger = get_logger(__name__)

RUN_AS = "PYKBROKER_RUN_AS"
DATA_MARKERS = ("meta.properties", "version-2", "__cluster_metadata-0")
"""A directory with one of these entries is a log directory or a metadata store."""
HARMLESS_NAMES = ("lost+found", ".lock", "myid", "initialize")


def ignore_hangup_without_terminal() -> None:
    """Ignore SIGHUP unless the process has a terminal that can be closed. Tools such as logrotate send it to services."""
    if sys.platform == "win32":
        return
    try:
        os.close(os.open("/dev/tty", os.O_RDONLY | os.O_NONBLOCK))
    except OSError:
        # A program runs the command in another thread, and handles the signals itself.
        with suppress(ValueError):
            signal.signal(signal.SIGHUP, signal.SIG_IGN)


def notify_systemd() -> None:
    """Report readiness to systemd if it has started this process with Type=notify (sd_notify(3))."""
    address = os.environ.get("NOTIFY_SOCKET")
    if sys.platform == "win32" or not address:
        return
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock:  # noqa: TID251 - It belongs to the process.
            sock.setblocking(False)
            sock.sendto(b"READY=1", f"\0{address[1:]}" if address.startswith("@") else address)
    except OSError as error:
        logger.warning(
            "Cannot report readiness to systemd on NOTIFY_SOCKET=%s: %s", address, error.strerror or error
        )


def drop_root(data_dirs: Sequence[str] = (), parents: Sequence[str] = ()) -> None:
    """If the process is root and PYKBROKER_RUN_AS is UID:GID, give it the data directories and become that user.

    The container image sets the variable. It starts as root only so that it can open volumes that root has written.

    Args:
        parents: Directories in which the process creates files too, but whose other content is not its own.

    Raises:
        ConfigError: The variable is malformed, or the process may not change its user.
    """
    value = os.environ.get(RUN_AS)
    if sys.platform == "win32" or not value or os.geteuid() != 0:
        return
    user, _, group = value.partition(":")
    if not all(each.isascii() and each.isdecimal() and int(each) < 2**32 - 1 for each in (user, group)):
        raise ConfigError(
            RUN_AS, value, "not UID:GID; give for example 1000:0, or an empty value to stay root"
        )
    uid, gid = int(user), int(group)
    try:
        _give(data_dirs, parents, uid, gid)
    except OSError as error:  # The user may have access anyway, and otherwise opening the directory fails.
        logger.warning("Cannot make user %d the owner of %s: %s", uid, error.filename, error.strerror)
    try:
        # Keep those of `docker run --group-add`.
        os.setgroups([each for each in os.getgroups() if each != 0])
        os.setgid(gid)
        os.setuid(uid)
    except OSError as error:
        fix = f"cannot change to that user ({error.strerror}); start as that user, or give an empty value to stay root"
        raise ConfigError(RUN_AS, value, fix) from None
    logger.info("Running as user %d and group %d (%s)", uid, gid, RUN_AS)


def _is_own_gitignore(path: str) -> bool:
    """Return whether pykbroker has written this file. That of a mounted project must keep its owner."""
    if not os.path.isfile(path):
        return False
    with open(path, "rb") as file:
        return file.read(len(GITIGNORE_TEXT) + 1) == GITIGNORE_TEXT


def _give(data_dirs: Sequence[str], parents: Sequence[str], uid: int, gid: int) -> None:
    """Create the directories and change their owner, unless one holds other files, which suggests a wrong path."""
    if sys.platform == "win32":
        return
    for path in filter(os.path.exists, data_dirs):
        names = set(os.listdir(path)) - {*HARMLESS_NAMES, *map(os.path.basename, data_dirs)}
        if names and names.isdisjoint(DATA_MARKERS):
            raise OSError(errno.ENOTEMPTY, f"it contains {min(names)}, and no data of pykbroker", path)
    for path in (*parents, *data_dirs):
        os.makedirs(path, exist_ok=True)
        if os.stat(path).st_uid != uid:
            os.chown(path, uid, gid)
    for path in parents:
        # An earlier start as root has written this file if it created the directory.
        gitignore = os.path.join(path, GITIGNORE)
        if _is_own_gitignore(gitignore) and os.lstat(gitignore).st_uid == 0:
            os.chown(gitignore, uid, gid, follow_symlinks=False)
    for path in data_dirs:
        for _, directories, files, fd in os.fwalk(os.path.realpath(path)):
            for name in (*directories, *files):
                if os.stat(name, dir_fd=fd, follow_symlinks=False).st_uid != uid:
                    os.chown(name, uid, gid, dir_fd=fd, follow_symlinks=False)
