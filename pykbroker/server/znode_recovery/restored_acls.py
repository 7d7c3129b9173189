"""Recovery of ACLs. Without them, a cluster whose metadata was lost or outdated could be open to everyone.

The local copy contains the ACLs if its broker had an authorizer. It then also contains their root path, which
distinguishes "no ACLs" from "unknown". newest_copy.py decides which of them are restored. It also deletes the stored ACLs
that a newer copy does not have, because they could grant access that was revoked.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from pykbroker.core.security import acl_znodes
from pykbroker.core.security.acls import LITERAL, AclRules, ResourcePattern
from pykbroker.log.directories.metadata_copy import CopyVersion
from pykbroker.server.cluster.stored_acls import patterns_with_acls
from pykbroker.server.znode_recovery.newest_copy import Manifest
from zk.data import Stat
from zk.operations import Create, Delete, SetData, Step
from zk.store import Store

ACL_ROOT = acl_znodes.ROOTS[LITERAL]


def acl_entries(acls: Iterable[tuple[ResourcePattern, AclRules]]) -> dict[str, bytes]:
    """Return the entries of the local copy for these ACLs."""
    by_path = {acl_znodes.path_of(pattern): acl_znodes.format_acls(rules) for pattern, rules in acls}
    return {ACL_ROOT: b"", **by_path}


def is_acl_path(path: str) -> bool:
    return path == ACL_ROOT or acl_znodes.pattern_of(path) is not None


class AclSection:
    """The ACLs of a local copy, as a `newest_copy.Section`."""

    name = "acls"

    def __init__(self, copied: Mapping[str, bytes], version: CopyVersion) -> None:
        self.version = version
        self.entries: Mapping[str, bytes] = {
            path: data for path, data in copied.items() if acl_znodes.pattern_of(path) is not None
        }

    async def prepare(self, store: Store, previous: Manifest) -> Collection[str]:
        await store.ensure_paths(acl_znodes.PATHS)
        return {*self.entries, *map(acl_znodes.path_of, await patterns_with_acls(store))}

    def normalize(self, path: str, data: bytes | None) -> bytes | None:
        return data or b""

    async def steps(self, store: Store, path: str, data: bytes | None, stat: Stat | None) -> list[Step]:
        pattern = acl_znodes.pattern_of(path)
        assert pattern is not None
        step: Step
        if stat is None:
            step = Create(path, data)
        else:
            step = Delete(path, stat.version) if data is None else SetData(path, data, stat.version)
        prefix = acl_znodes.CHANGE_PREFIXES[pattern.pattern_type]
        return [step, Create(prefix, acl_znodes.format_change(pattern), sequential=True)]
