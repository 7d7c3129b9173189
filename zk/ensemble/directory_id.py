"""The ID of a voter's metadata directory. Kafka counterpart: `directory.id` in meta.properties (KIP-853).

A directory that was restored from a backup may lack what its voter has acknowledged since, so it must not pass for the
original. The file that holds the ID therefore also holds its own fingerprint, which a copy of the file does not have. A copy
gets a new ID, and its voter is provisional (quorum.py). A snapshot of a whole file system keeps the fingerprint.

    version-2/directoryId    <ID> <fingerprint>

Each run writes the file again, so that a tool which skips unchanged files, such as rsync, restores this one too.
"""

from __future__ import annotations

from base64 import urlsafe_b64encode
from collections.abc import Callable
from contextlib import suppress

from zk.files import DATA_NAME, Files

DIRECTORY_ID_FILE = "directoryId"


class DirectoryId:
    """The ID of the store in `directory`. The constructor only reads, and raises OSError.

    Args:
        fingerprint: Returns a text without spaces that distinguishes the file at a path from its copies.

    Attributes:
        value: The ID, in Kafka's format for UUIDs.
        is_copy: The directory was copied after its previous ID was recorded.
        is_replaced: The directory had another ID before this run, or earlier in it.
        is_recorded: This run has written the ID to the disk.
    """

    def __init__(
        self,
        files: Files,
        directory: str,
        fingerprint: Callable[[str], str],
        random_bytes: Callable[[int], bytes],
    ) -> None:
        self._files = files
        self._directory = f"{directory}/{DATA_NAME}"
        self._fingerprint = fingerprint
        self._random_bytes = random_bytes
        self._path = f"{self._directory}/{DIRECTORY_ID_FILE}"
        self.value = ""
        self.is_copy = False
        self.is_recorded = False
        with suppress(FileNotFoundError, NotADirectoryError):
            self.value, _, recorded = files.read(self._path).decode(errors="replace").strip().partition(" ")
            self.is_copy = recorded != fingerprint(self._path)
        self.is_replaced = self.is_copy
        if self.is_copy or not self.value:
            self.value = self._new_value()

    def _new_value(self) -> str:
        return urlsafe_b64encode(self._random_bytes(16)).decode().rstrip("=")

    def replace(self) -> None:
        """Choose a new ID, without writing it."""
        self.value = self._new_value()
        self.is_replaced = True
        self.is_recorded = False

    def record(self) -> None:
        """Write the ID atomically and durably. This blocks, and raises OSError."""
        value = self.value
        temporary = f"{self._directory}/.{DIRECTORY_ID_FILE}"
        self._files.unlink(temporary)
        file = self._files.open(temporary, create=True)
        try:
            content = f"{value} {self._fingerprint(temporary)}\n".encode()
            file.pwritev([content], len(content), 0)
            file.fsync()
        finally:
            file.close()
        self._files.rename(temporary, self._path)
        self._files.sync_directory(self._directory)
        self.is_recorded = value == self.value
