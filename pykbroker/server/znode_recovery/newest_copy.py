"""The rule by which the newest of the brokers' metadata copies wins, in whatever order they report.

Backups of different brokers have different ages. An older copy must not bring back an ACL, a user or a topic that a newer
one lacks, and the broker with the newest copy may start much later than the others. So the store keeps a *manifest* of the
newest copy so far: its version, and a hash of each entry. Brokers report one at a time (`exclusive_report`), and compare
their copy with the manifest:

    older    The broker restores nothing.
    newer    It restores what is missing, and replaces or deletes what came from the earlier copy or the outdated store.
    equal    It restores what is missing. Copies that earlier releases wrote are equal within one controller epoch.

An entry that differs from the manifest was changed by a client during the recovery, and stays as it is.

    /brokers/recovery/lock      ephemeral; the broker that is reporting
    /brokers/recovery/configs   the manifest of topics and configs
    /brokers/recovery/acls      the manifest of ACLs, which only brokers with an authorizer copy

A manifest is a line of five numbers (format, the three of `CopyVersion`, `unfinished_since`), followed by two hashes per
entry. One that was written before the current recovery started does not count.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Collection, Mapping
from contextlib import asynccontextmanager, suppress
from hashlib import blake2b
from typing import NamedTuple, Protocol

from pykbroker.base.program_log import get_logger
from pykbroker.log.directories.metadata_copy import CopyVersion
from pykbroker.server.cluster.pipelined import map_concurrently
from pykbroker.server.cluster.recovery_progress import LOCK_PATH
from pykbroker.server.cluster.watches import OneShotWatch
from zk.data import Stat
from zk.errors import ConnectionLoss, MultiError, NodeExists, NoNode, SessionExpired
from zk.operations import Step
from zk.store import Store

logger = get_logger(__name__)

ROOT = LOCK_PATH.rpartition("/")[0]
HASH_BYTES = 6
MAX_ENTRIES = 80_000  # Their hashes fit into one znode.
NO_VERSION = CopyVersion(-1, -1, -1)


def _hash(data: bytes) -> bytes:
    return blake2b(data, digest_size=HASH_BYTES).digest()


class Manifest(NamedTuple):
    """A summary of the newest copy so far.

    Attributes:
        hashes: The hash of each entry's data, by the hash of its path.
        unfinished_since: The zxid after which a broker with a newer copy has written without finishing, or 0.
    """

    version: CopyVersion = NO_VERSION
    hashes: Mapping[bytes, bytes] = {}
    unfinished_since: int = 0

    @classmethod
    def of(cls, version: CopyVersion, entries: Mapping[str, bytes]) -> Manifest:
        return cls(version, {_hash(path.encode()): _hash(data) for path, data in entries.items()})

    def has_path(self, path: str) -> bool:
        return _hash(path.encode()) in self.hashes

    def has(self, path: str, data: bytes) -> bool:
        return self.hashes.get(_hash(path.encode())) == _hash(data)

    def encode(self) -> bytes:
        header = b"1 %d %d %d %d\n" % (*self.version, self.unfinished_since)
        return header + b"".join(path + data for path, data in self.hashes.items())

    @classmethod
    def decode(cls, data: bytes) -> Manifest:
        """Parse the result of `encode`, or raise ValueError."""
        header, _, body = data.partition(b"\n")
        _, losses, epoch, zxid, unfinished_since = map(int, header.split())
        hashes = [body[at : at + HASH_BYTES] for at in range(0, len(body), HASH_BYTES)]
        pairs = dict(zip(hashes[::2], hashes[1::2], strict=True))
        return cls(CopyVersion(losses, epoch, zxid), pairs, unfinished_since)


class Section(Protocol):
    """One kind of metadata in one broker's copy.

    Attributes:
        name: The name of its manifest.
        entries: The copy's data by path, in the form that `normalize` returns.
    """

    name: str
    version: CopyVersion
    entries: Mapping[str, bytes]

    async def prepare(self, store: Store, previous: Manifest) -> Collection[str]:
        """Return the paths to compare with the copy. `previous` is the manifest that this copy replaces."""

    def normalize(self, path: str, data: bytes | None) -> bytes | None:
        """Return a znode's data in a form that can be compared, or None if it means the same as no znode."""

    async def steps(self, store: Store, path: str, data: bytes | None, stat: Stat | None) -> list[Step]:
        """Return the steps that write an entry, or remove it if `data` is None, and that notify the brokers."""


class CopyMerger(NamedTuple):
    """Merges one broker's copy into the store.

    Attributes:
        start_zxid: The transaction that started the recovery.
        lock_zxid: The result of `exclusive_report`, or 0 for a broker that has the store to itself.
        is_newer_than_store: The copy is newer than what the store had when the recovery started.
    """

    store: Store
    start_zxid: int
    lock_zxid: int
    is_newer_than_store: bool

    async def merge(self, section: Section) -> Manifest:
        """Restore a section unless a newer copy has done so, and return the manifest of the newer of the two."""
        path = f"{ROOT}/{section.name}"
        previous = await self._read_manifest(path)
        if previous.version > section.version:
            return previous
        own = Manifest.of(section.version, section.entries)
        unfinished = previous._replace(unfinished_since=previous.unfinished_since or self.lock_zxid)
        await self._write_manifest(path, unfinished)

        async def merge_entry(entry: str) -> None:
            await self._merge_entry(section, entry, previous)

        await map_concurrently(sorted(await section.prepare(self.store, previous)), merge_entry)
        if section.version == previous.version:  # The store now has the entries of both.
            own = own._replace(hashes={**own.hashes, **previous.hashes})
        await self._write_manifest(path, own)
        return own

    async def _merge_entry(self, section: Section, path: str, previous: Manifest) -> None:
        wanted = section.entries.get(path)
        while True:
            data = None
            stat = None
            with suppress(NoNode):
                raw, stat = await self.store.get(path)
                data = section.normalize(path, raw)
            if data == wanted:
                return
            if stat is None or data is None:
                is_replaceable = not previous.has_path(path) or previous.unfinished_since > 0
            elif stat.mzxid < self.start_zxid:
                is_replaceable = self.is_newer_than_store
            else:
                is_restored = previous.has(path, data) or 0 < previous.unfinished_since < stat.mzxid
                is_replaceable = is_restored and section.version > previous.version
            if not is_replaceable:
                return
            with suppress(MultiError, NoNode):  # A client has changed it concurrently.
                await self.store.multi(await section.steps(self.store, path, wanted, stat))
                if wanted is None:
                    logger.info("Removing %s again: a newer copy of the metadata does not have it", path)
                return

    async def _read_manifest(self, path: str) -> Manifest:
        with suppress(NoNode, ValueError):
            data, stat = await self.store.get(path)
            if stat.mzxid > self.start_zxid:
                return Manifest.decode(data or b"")
        return Manifest()

    async def _write_manifest(self, path: str, manifest: Manifest) -> None:
        if not self.lock_zxid:
            return
        if len(manifest.hashes) > MAX_ENTRIES:
            logger.warning(
                "The copy of the metadata has more than %d entries, so the copies of other brokers cannot be compared with"
                " it; check the topics, users and ACLs when all brokers are up",
                MAX_ENTRIES,
            )
            manifest = Manifest()
        await self.store.ensure_paths([path])
        await self.store.set(path, manifest.encode())


@asynccontextmanager
async def exclusive_report(store: Store) -> AsyncIterator[int]:
    """Wait until no other broker reports, and provide the zxid at which this broker's turn began."""
    await store.ensure_paths([ROOT])
    while True:
        with suppress(NodeExists, ConnectionLoss):
            await store.create(LOCK_PATH, ephemeral=True)
        released = OneShotWatch()
        stat = await store.exists(LOCK_PATH, released)
        if stat is not None and stat.ephemeral_owner == store.session_id:
            break
        if stat is not None:
            await released.wait()
    yield stat.czxid  # After an error the broker reports again in this session, or the session ends.
    with suppress(NoNode, SessionExpired):
        await _release(store)


async def _release(store: Store) -> None:
    while (stat := await store.exists(LOCK_PATH)) is not None and stat.ephemeral_owner == store.session_id:
        with suppress(ConnectionLoss):
            await store.delete(LOCK_PATH)
