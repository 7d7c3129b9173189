"""Listing the resource patterns that have ACLs in the metadata store."""

from __future__ import annotations

from pykbroker.core.security.acl_znodes import kind_path
from pykbroker.core.security.acls import LITERAL, PREFIXED, Pattern
from pykbroker.core.security.operations import Kind
from pykbroker.server.cluster.image_loading import children
from pykbroker.server.cluster.pipelined import each_of
from zk.store import Store


async def patterns_with_acls(store: Store) -> set[Pattern]:
    kinds = [(int(kind), form) for kind in Kind for form in (LITERAL, PREFIXED)]
    names = await each_of(kinds, lambda key: children(store, kind_path(*key)))
    return {
        Pattern(kind, name, form) for (kind, form), found in zip(kinds, names, strict=True) for name in found
    }
