"""Listing the resource patterns that have ACLs in the metadata store."""

from __future__ import annotations

from pykbroker.core.security.acl_znodes import resource_name, resource_type_path
from pykbroker.core.security.acls import LITERAL, PREFIXED, ResourcePattern
from pykbroker.core.security.operations import ResourceType
from pykbroker.server.cluster.image_loading import children
from pykbroker.server.cluster.pipelined import map_concurrently
from zk.store import Store


async def patterns_with_acls(store: Store) -> set[ResourcePattern]:
    kinds = [(int(kind), form) for kind in ResourceType for form in (LITERAL, PREFIXED)]
    names = await map_concurrently(kinds, lambda key: children(store, resource_type_path(*key)))
    return {
        ResourcePattern(kind, resource_name(name), form)
        for (kind, form), found in zip(kinds, names, strict=True)
        for name in found
    }
