"""The directory of a backup.

    DIR/backup.jsonl                                   the manifest
    DIR/records/7/orders-0/00000000000000000000.log    committed batches, which `pykbroker import` can read too

A run only appends to segments or creates new ones. It syncs them, and then replaces the manifest, which is its commit. It
deletes files only after that, and only those that the manifest does not list. So whenever a run is killed or finds the
disk full, the previous manifest still describes a complete backup.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager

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
            with closing(self._files.open(path)) as file:
                file.fsync()
        for path in self._unsynced_directories:
            self._files.sync_directory(path)
        self._unsynced_files.clear()
        self._unsynced_directories.clear()
        self._files.atomic_write(self._manifest_path, encode_manifest(manifest))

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

    def has_segment(self, path: str, segment: Segment) -> bool:
        """Return whether the segment's file exists and is long enough. This does not read it."""
        return os.path.isfile(path) and os.path.getsize(path) >= segment.size

    def verify(self, path: str, segment: Segment) -> None:
        """Raise CommandError unless the file has the segment's bytes."""
        checksum = 0
        remaining = segment.size
        with open(path, "rb") as file:
            while remaining and (data := file.read(min(remaining, READ_BYTES))):
                checksum = crc32c(data, checksum)
                remaining -= len(data)
        if remaining or checksum != segment.checksum:
            cause = f"its last {remaining:,} bytes are missing" if remaining else "its checksum is wrong"
            raise CommandError(f"{path} is damaged: {cause}; --exclude-topic restores the other topics")

    def _make_directory(self, path: str) -> None:
        path = os.path.abspath(path)
        if not os.path.isdir(path):
            parent = os.path.dirname(path)
            self._make_directory(parent)
            os.mkdir(path, PRIVATE_DIRECTORY_MODE)
            self._unsynced_directories.add(parent)

    def _remove_unlisted(self, manifest: Manifest) -> None:
        """Delete the files and directories below RECORDS, and the ends of segments, that the manifest does not list."""
        sizes = {
            self.segment_path(generation, number, segment): segment.size
            for generation in manifest.generations
            for number, partition in enumerate(generation.partitions)
            for segment in partition.segments
        }
        for directory, _, names in os.walk(os.path.join(self.path, RECORDS), topdown=False):
            for name in names:
                path = os.path.join(directory, name)
                if path not in sizes:
                    remove_paths([path])
                elif os.path.getsize(path) > sizes[path]:
                    os.truncate(path, sizes[path])
            if not os.listdir(directory):
                os.rmdir(directory)
