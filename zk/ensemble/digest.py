"""A checksum of a whole znode tree, with which servers detect that their data has diverged.

The digest is the sum of one CRC per znode, so each change updates it in constant time. It leaves out the system znodes and
`pzxid`, which may differ between correct servers. (ZooKeeper: NodeHashMap, DigestCalculator. The values are not compatible.)
"""

from __future__ import annotations

import struct
from collections.abc import Mapping
from typing import Any
from zlib import crc32

from zk.data import OPEN_ACL_UNSAFE
from zk.jute import pack_acl
from zk.tree import SYSTEM_PATHS, Node

_STAT = struct.Struct(">qqqqiiiq")  # czxid, mzxid, ctime, mtime, three versions, owner


def node_digest(path: str, node: Node | None) -> int:
    if node is None or path in SYSTEM_PATHS:
        return 0
    acl = b"" if node.acl == OPEN_ACL_UNSAFE else pack_acl(node.acl)
    return crc32(node.data or b"", crc32(path.encode() + _STAT.pack(*node[2:10]) + acl))


class DigestedNodes(dict[str, Node]):
    """The `nodes` of a `Tree`, with their digest. A tree changes them only by assignment and by `pop`."""

    def __init__(self, nodes: Mapping[str, Node]) -> None:
        super().__init__(nodes)
        self.digest = sum(map(node_digest, nodes.keys(), nodes.values()))

    def __setitem__(self, path: str, node: Node) -> None:
        self.digest += node_digest(path, node) - node_digest(path, self.get(path))
        super().__setitem__(path, node)

    def pop(self, path: str, /, *default: Any) -> Any:
        self.digest -= node_digest(path, self.get(path))
        return super().pop(path, *default)
