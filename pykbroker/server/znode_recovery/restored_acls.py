"""Recovery of ACLs. Without them, a cluster whose metadata was lost or outdated could be open to everyone.

The local copy contains the ACLs if its broker had an authorizer. It then also contains their root path, which
distinguishes "no ACLs" from "unknown". The rules are:

1. A change that was made after the recovery started is kept.
2. ACLs that are missing from the store are restored.
3. A broker that detected the loss itself has newer ACLs than the store. It overwrites the stored ones, and deletes
   those that it does not have, because they could grant access that was revoked.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from pykbroker.core.security import acl_znodes
from pykbroker.core.security.acls import LITERAL, AclRules, ResourcePattern
from pykbroker.server.cluster.pipelined import map_concurrently
from pykbroker.server.cluster.stored_acls import patterns_with_acls
from zk.errors import MultiError, NoNode
from zk.operations import Create, Delete, SetData, Step
from zk.store import Store

ACL_ROOT = acl_znodes.ROOTS[LITERAL]


def acl_entries(acls: Iterable[tuple[ResourcePattern, AclRules]]) -> dict[str, bytes]:
    """Return the entries of the local copy for these ACLs."""
    by_path = {acl_znodes.path_of(pattern): acl_znodes.format_acls(rules) for pattern, rules in acls}
    return {ACL_ROOT: b"", **by_path}


def is_acl_path(path: str) -> bool:
    return path == ACL_ROOT or acl_znodes.pattern_of(path) is not None


async def restore(store: Store, copy: Mapping[str, bytes], start_zxid: int, detected_locally: bool) -> None:
    """Restore the ACLs of the local copy.

    Args:
        start_zxid: The transaction that started the recovery.
        detected_locally: This broker has detected the loss itself.
    """
    if ACL_ROOT not in copy:
        return
    await store.ensure_paths(acl_znodes.PATHS)
    patterns = {pattern for path in copy if (pattern := acl_znodes.pattern_of(path)) is not None}
    if detected_locally:
        patterns |= await patterns_with_acls(store)

    async def restore_pattern(pattern: ResourcePattern) -> None:
        path = acl_znodes.path_of(pattern)
        while True:
            stat = await store.exists(path)
            if stat is not None and (stat.mzxid > start_zxid or not detected_locally):
                return
            data = copy.get(path)
            step: Step
            if stat is None:
                step = Create(path, data)
            elif data is None:
                step = Delete(path, stat.version)
            elif (await store.get(path))[0] == data:
                return
            else:
                step = SetData(path, data, stat.version)
            notification = Create(
                acl_znodes.CHANGE_PREFIXES[pattern.pattern_type],
                acl_znodes.format_change(pattern),
                sequential=True,
            )
            try:
                await store.multi([step, notification])
                return
            except (MultiError, NoNode):  # Another client has changed it concurrently.
                continue

    await map_concurrently(sorted(patterns), restore_pattern)
