"""The files that clients copy into containers, and out of them.

An uploaded file is stored under a number, and its name is only a key in the container's view of its files. So no name in
an archive can reach any other file of this machine.
"""

from __future__ import annotations

import io
import os
import posixpath
import tarfile
import threading
import zlib
from collections.abc import Mapping, Sequence
from itertools import count

from pykbroker.base.web.web_server import HttpError
from pykbroker.testing.docker.containers.files import ContainerFiles, Entry
from pykbroker.testing.docker.engine.config import Mount
from pykbroker.testing.docker.engine.volumes import Volume, VolumeMapping

MAX_ARCHIVE_BYTES = 64 * 1024 * 1024  # both as sent and as unpacked
MAX_ARCHIVE_ENTRIES = 2000
MAX_STORED_BYTES = 512 * 1024 * 1024  # of all containers
MIN_FILE_BYTES = 4096  # what a file counts as, so that the number of files is limited too


def container_path(*parts: str) -> str:
    """Join paths as the container would see them. `..` cannot leave its root."""
    return posixpath.normpath("/" + "/".join(parts).lstrip("/"))


def unpack(archive: bytes, folder: str) -> dict[str, Entry]:
    """Return the entries of a tar archive by their paths in the container.

    Raises:
        HttpError: The archive is invalid or too large, or has a link or a special file.
    """
    entries: dict[str, Entry] = {}
    try:
        with tarfile.open(fileobj=io.BytesIO(_decompress(archive)), mode="r:") as tar:
            size = 0
            for number, member in enumerate(tar):
                size += member.size  # A sparse file is larger than its data in the archive.
                if size > MAX_ARCHIVE_BYTES or number >= MAX_ARCHIVE_ENTRIES:
                    raise _too_large()
                if not (member.isfile() or member.isdir()):
                    raise HttpError(
                        400, f"{member.name}: pykbroker accepts only files and folders in an archive"
                    )
                file = tar.extractfile(member)
                entries[container_path(folder, member.name)] = (
                    Entry("directory")
                    if file is None
                    else Entry("file", file.read(), None, bool(member.mode & 0o111))
                )
    except (tarfile.TarError, EOFError, OSError, ValueError) as error:
        raise HttpError(400, f"the upload is not a valid tar archive: {error}") from None
    return entries


def _decompress(archive: bytes) -> bytes:
    if not archive.startswith(b"\x1f\x8b"):
        return archive

    try:
        data = zlib.decompressobj(zlib.MAX_WBITS | 16).decompress(archive, MAX_ARCHIVE_BYTES + 1)
    except zlib.error as error:
        raise ValueError(error) from None
    if len(data) > MAX_ARCHIVE_BYTES:
        raise _too_large()
    return data


def _too_large() -> HttpError:
    limit = f"{MAX_ARCHIVE_BYTES >> 20} MiB and {MAX_ARCHIVE_ENTRIES} entries"
    return HttpError(413, f"the archive exceeds pykbroker's limit of {limit}")


def read_file(files: ContainerFiles, path: str) -> bytes:
    """Read a file that a client copies out of a container.

    Raises:
        HttpError: The file is unreadable or too large.
    """
    try:
        if (source := files.host_path(path)) and os.path.getsize(source) > MAX_ARCHIVE_BYTES:
            raise _too_large()
        return files.read_bytes(path)
    except OSError as error:
        raise HttpError(403, f"cannot read {path}: {error.strerror}") from None


def pack(name: str, content: bytes) -> bytes:
    """Return a tar archive with one file."""
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        member = tarfile.TarInfo(name)
        member.size = len(content)
        tar.addfile(member, io.BytesIO(content))
    return archive.getvalue()


class UploadStore:
    """Keeps uploaded files in a private directory, because the TLS library reads key stores only from real files."""

    def __init__(self, directory: str) -> None:
        self._directory = directory
        self._numbers = count()
        self._sizes: dict[str, int] = {}
        self._lock = threading.Lock()

    def add(self, content: bytes) -> str:
        """Store a file and return its path on this machine.

        Raises:
            HttpError: The uploads exceed their size limit.
        """
        size = max(len(content), MIN_FILE_BYTES)
        with self._lock:
            if sum(self._sizes.values()) + size > MAX_STORED_BYTES:
                limit = f"{MAX_STORED_BYTES >> 20} MiB"
                raise HttpError(413, f"the uploads of all containers exceed pykbroker's limit of {limit}")
            path = os.path.join(self._directory, f"upload-{next(self._numbers)}")
            with open(path, "xb") as file:
                file.write(content)
            self._sizes[path] = size
        return path

    def remove(self, path: str) -> None:
        with self._lock:
            del self._sizes[path]
            os.unlink(path)


class WatchedFiles(ContainerFiles):
    """A view that adds each path that is read or looked for to `consulted`. Its copies add to the same set."""

    def __init__(self) -> None:
        super().__init__()
        self.consulted: set[str] = set()

    def real_path(self, path: str) -> str:
        found = super().real_path(path)
        self.consulted.add(found)
        return found

    def __deepcopy__(self, memo: object) -> WatchedFiles:
        copy = WatchedFiles()
        copy.image, copy.mounts, copy.changes = self.image, {**self.mounts}, {**self.changes}
        copy.consulted = self.consulted
        return copy


class UploadedFiles(ContainerFiles):
    """The files of a container, until `close`. `volumes` has the mounted volumes by their targets."""

    def __init__(self, store: UploadStore, mounts: Sequence[Mount], volumes: Mapping[str, Volume]) -> None:
        super().__init__()
        for mount in mounts:
            self.mount(mount.target, mount.source if mount.kind == "bind" else None)
        self.changes = VolumeMapping({target: each.changes for target, each in volumes.items()})
        self._store = store
        self._stored = VolumeMapping({target: each.uploaded for target, each in volumes.items()})

    def watched_copy(self) -> WatchedFiles:
        copy = WatchedFiles()
        copy.mounts, copy.changes = {**self.mounts}, {**self.changes}
        return copy

    def adopt(self, after: ContainerFiles, before: ContainerFiles) -> None:
        """Repeat the changes that a start script has made to a copy, so that `exec` sees the files that it wrote."""
        self.changes.update(after.changes.items() - before.changes.items())

    def revert(self, after: ContainerFiles, before: ContainerFiles) -> None:
        """Undo `adopt`, except for the paths that have changed since."""
        for path, _ in after.changes.items() & self.changes.items():
            if path in before.changes:
                self.changes[path] = before.changes[path]
            else:
                del self.changes[path]

    def upload(self, path: str, entry: Entry) -> None:
        """Add a file or a directory.

        Raises:
            HttpError: The uploads exceed their size limit.
        """
        if entry.kind == "directory":
            self.make_dir(path)
            return
        previous, self._stored[path] = self._stored.get(path), self._store.add(entry.content)
        self.changes[path] = entry._replace(content=b"", source=self._stored[path])
        if previous is not None:
            self._store.remove(previous)

    def close(self) -> None:
        while self._stored.own:
            self._store.remove(self._stored.own.popitem()[1])
