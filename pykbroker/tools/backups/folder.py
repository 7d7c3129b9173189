"""The directory of a backup.

    DIR/backup.jsonl                                   the manifest
    DIR/records/7/orders-0/00000000000000000000.log    committed batches, which `pykbroker import` can read too

A run only appends to segments or creates new ones. It syncs them, and then replaces the manifest, which is its commit. It
deletes files only after that, and only those that the manifest does not list. So whenever a run is killed or finds the
disk full, the previous manifest still describes a complete backup.

There are two exceptions. An identical copy replaces a damaged segment. And if the disk is too full for a new manifest, the
files that it would no longer list are deleted first.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from typing import NamedTuple

from pykbroker.base.machine.files import TEMP_SUFFIX, DiskFiles
from pykbroker.tools.backups.manifest import (
    Generation,
    InvalidManifest,
    Manifest,
    Segment,
    decode_manifest,
    encode_manifest,
)
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.record_files.atomic_files import remove_paths
from wire.records.batch import crc32c

MANIFEST = "backup.jsonl"
RECORDS = "records"
LOCK = ".lock"
HARMLESS_NAMES = frozenset((LOCK, MANIFEST + TEMP_SUFFIX, "lost+found"))
PRIVATE_DIRECTORY_MODE = 0o700
READ_BYTES = 1024 * 1024


class ListedSegment(NamedTuple):
    path: str
    generation: Generation
    segment: Segment


class BackupFolder:
    """The files of one backup. Every method may raise OSError."""

    def __init__(self, path: str) -> None:
        self.path = path
        self._files = DiskFiles().private()
        self._unsynced_files: set[str] = set()
        self._unsynced_directories: set[str] = set()

    @property
    def _manifest_path(self) -> str:
        return os.path.join(self.path, MANIFEST)

    def read_manifest(self) -> Manifest | None:
        try:
            return decode_manifest(self._files.read(self._manifest_path))
        except FileNotFoundError:
            return None
        except InvalidManifest as error:
            raise CommandError(f"{self._manifest_path}: {error}") from None

    def read_complete_manifest(self) -> Manifest:
        manifest = self.read_manifest()
        if manifest is None or manifest.saved_ms is None:
            raise CommandError(f"{self.path} has no complete backup; `pykbroker backup` creates one")
        return manifest

    @contextmanager
    def open_for_run(self) -> Iterator[Manifest]:
        """Lock the backup, creating it if necessary, and yield its manifest. Unlisted files are removed before and after."""
        self._make_directory(self.path)
        names = set(os.listdir(self.path))
        if MANIFEST not in names and names - HARMLESS_NAMES:
            raise CommandError(f"{self.path} has other files and no backup; give a new or an empty directory")
        lock = self._files.lock(os.path.join(self.path, LOCK))
        if lock is None:
            raise CommandError(f"another backup is writing to {self.path}; try again when it has ended")

        try:
            manifest = self.read_manifest()
            if manifest is None:
                manifest = Manifest()
                self.commit(manifest)
            self._remove_unlisted(manifest)
            try:
                yield manifest
            finally:
                # After a failure, this returns the space of the run. Only the file says what was committed.
                self._remove_unlisted(self.read_manifest() or manifest)
        finally:
            lock.release()

    def commit(self, manifest: Manifest) -> None:
        for path in self._unsynced_files:
            self._sync_file(path)
        for path in self._unsynced_directories:
            self._files.sync_directory(path)
        self._unsynced_files.clear()
        self._unsynced_directories.clear()
        self._files.atomic_write(self._manifest_path, encode_manifest(manifest))

    def commit_removals(self, manifest: Manifest) -> None:
        """Commit a manifest that lists no new data, and free the space of what it has dropped."""
        try:
            self.commit(manifest)
        except OSError as error:
            if error.errno not in (errno.ENOSPC, errno.EDQUOT):
                raise
            self._remove_unlisted(manifest)
            self.commit(manifest)
        self._remove_unlisted(manifest)

    def listed_segments(self, manifest: Manifest) -> Iterator[ListedSegment]:
        for generation in manifest.generations:
            for number, partition in enumerate(generation.partitions):
                for segment in partition.segments:
                    yield ListedSegment(self.segment_path(generation, number, segment), generation, segment)

    def segment_path(self, generation: Generation, partition: int, segment: Segment) -> str:
        directory = os.path.join(
            self.path, RECORDS, str(generation.directory), f"{generation.topic}-{partition}"
        )
        return os.path.join(directory, f"{segment.base_offset:020}.log")

    def append(self, path: str, segment: Segment, batches: Sequence[bytes]) -> None:
        """Write batches to a segment's file, and add them to its size and checksum."""
        if not segment.size:
            self._make_directory(os.path.dirname(path))
            self._unsynced_directories.add(os.path.dirname(path))
        data = b"".join(batches)
        with closing(self._files.open(path, create=True)) as file:
            file.pwritev([data], len(data), segment.size)
        self._unsynced_files.add(path)
        segment.size += len(data)
        segment.checksum = crc32c(data, segment.checksum)

    def replace_segment(self, path: str, copy_path: str) -> None:
        """Replace a damaged or missing file with a copy that this run has written."""
        self._make_directory(os.path.dirname(path))
        # A power cut could otherwise leave an empty copy in place of the damaged file's intact records.
        self._sync_file(copy_path)
        self._unsynced_files.remove(copy_path)
        self._files.rename(copy_path, path)
        self._unsynced_directories.add(os.path.dirname(path))

    def has_segment(self, path: str, segment: Segment) -> bool:
        """Return whether the segment's file exists and is long enough. This does not read it."""
        return os.path.isfile(path) and os.path.getsize(path) >= segment.size

    def damage_of(self, path: str, segment: Segment) -> str | None:
        """Read the file, and return why it does not have the segment's bytes, or None if it has them."""
        checksum = 0
        remaining = segment.size
        try:
            with open(path, "rb") as file:
                while remaining and (data := file.read(min(remaining, READ_BYTES))):
                    checksum = crc32c(data, checksum)
                    remaining -= len(data)
        except FileNotFoundError:
            return "it does not exist"
        except OSError as error:
            if error.errno != errno.EIO:
                raise
            return "the disk cannot read it"
        if remaining:
            return f"its last {remaining:,} bytes are missing"
        return None if checksum == segment.checksum else "its checksum is wrong"

    def _sync_file(self, path: str) -> None:
        with closing(self._files.open(path)) as file:
            file.fsync()

    def _make_directory(self, path: str) -> None:
        path = os.path.abspath(path)
        if not os.path.isdir(path):
            parent = os.path.dirname(path)
            self._make_directory(parent)
            os.mkdir(path, PRIVATE_DIRECTORY_MODE)
            self._unsynced_directories.add(parent)

    def _remove_unlisted(self, manifest: Manifest) -> None:
        """Delete the files and directories below RECORDS, and the ends of segments, that the manifest does not list."""
        sizes = {each.path: each.segment.size for each in self.listed_segments(manifest)}
        for directory, _, names in os.walk(os.path.join(self.path, RECORDS), topdown=False):
            for name in names:
                path = os.path.join(directory, name)
                if path not in sizes:
                    remove_paths([path])
                elif os.path.getsize(path) > sizes[path]:
                    os.truncate(path, sizes[path])
            if not os.listdir(directory):
                os.rmdir(directory)
