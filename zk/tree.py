"""The tree of znodes, and how transactions change it (DataTree).

    txn = decide(tree, operation, session_id, now_ms)    only reads the tree (zk/preparation.py)
    ... append the transaction to the log ...
    applied = tree.apply(txn)                            the only way in which the tree changes

`apply` is DataTree.processTxn. It needs transactions in zxid order, never fails, and tolerates a transaction whose effects
are already present, because ZooKeeper's snapshots are fuzzy.

A znode is an immutable tuple, which a change replaces in the dict. A shallow copy of the dict is therefore a consistent
snapshot, which another thread can write while the tree changes. Parents are always inserted before their children, so the
tree can be rebuilt in the dict's order.

As in ZooKeeper, `Node.cversion` counts only the creation of children. Sequential names come from it, and so are never
reused. The `Stat.cversion` that clients see also counts deletions, and is computed from it and the number of children.

`apply` returns the events that occurred, and `zk.watches` finds their watchers.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from zk.data import (
    CONTAINER_OWNER,
    OPEN_ACL_UNSAFE,
    READ_ACL_UNSAFE,
    Acl,
    EventType,
    Stat,
    WatchEvent,
    is_session_owner,
    parent_of,
    ttl_of,
    ttl_owner,
)
from zk.errors import NoNode
from zk.transactions import (
    AnyCreateTxn,
    Body,
    CheckTxn,
    CloseSessionTxn,
    CreateContainerTxn,
    CreateTxn,
    DeleteTxn,
    ErrorTxn,
    MultiTxn,
    SetAclTxn,
    SetDataTxn,
    Txn,
)

# They cannot be deleted.
SYSTEM_PATHS = frozenset(("/", "/zookeeper", "/zookeeper/quota", "/zookeeper/config"))


class Node(NamedTuple):
    """A znode. Its fields are those of Stat, except that `cversion` counts only created children, as a wrapping int32."""

    data: bytes | None
    acl: tuple[Acl, ...]
    czxid: int
    mzxid: int
    ctime: int  # ms
    mtime: int  # ms
    version: int
    cversion: int
    aversion: int
    ephemeral_owner: int
    pzxid: int


class Result(NamedTuple):
    """The result of one operation: the path, including any sequence number, and the Stat after a create or an update."""

    path: str | None
    stat: Stat | None


class Applied(NamedTuple):
    """The outcome of a transaction: one result per operation, and all events in order, whether or not they are watched."""

    results: tuple[Result, ...]
    events: tuple[WatchEvent, ...]


def int32(value: int) -> int:
    return (value + 0x80000000 & 0xFFFFFFFF) - 0x80000000


def _new_node(data: bytes | None, acl: tuple[Acl, ...], owner: int, zxid: int, time: int) -> Node:
    return Node(data, acl, zxid, zxid, time, time, 0, 0, 0, owner, zxid)


def owner_of(txn: AnyCreateTxn, session_id: int) -> int:
    """Return the `ephemeral_owner` of the znode that a transaction creates."""
    if isinstance(txn, CreateTxn):
        return session_id if txn.ephemeral else 0
    return CONTAINER_OWNER if isinstance(txn, CreateContainerTxn) else ttl_owner(txn.ttl_ms)


class Tree:
    """All znodes, and the zxid of the last applied transaction."""

    def __init__(self) -> None:
        system = _new_node(b"", OPEN_ACL_UNSAFE, 0, 0, 0)
        self.zxid = 0
        self.nodes: dict[str, Node] = {
            "/": system,
            "/zookeeper": system,
            "/zookeeper/quota": system,
            "/zookeeper/config": system._replace(acl=READ_ACL_UNSAFE, aversion=-1),
        }
        self.child_names: dict[str, dict[str, None]] = {}  # Only znodes that have had children.
        self.ephemerals: dict[int, dict[str, None]] = {}  # session -> paths
        self.containers: dict[str, None] = {}  # Containers and TTL znodes.
        self._index(self.nodes)

    def load(self, zxid: int, nodes: dict[str, Node]) -> None:
        """Replace the content with that of a snapshot, whose `nodes` have parents before children.

        Raises:
            KeyError: The znode with this path has no parent.
        """
        self.zxid = zxid
        self.nodes = nodes
        self.child_names = {}
        self.ephemerals = {}
        self.containers = {}
        self._index(nodes)

    def _index(self, nodes: Mapping[str, Node]) -> None:
        child_names = self.child_names
        for path, node in nodes.items():
            if node[9]:  # ephemeral_owner; indexing is faster, and this loop runs at every startup.
                self._index_owner(path, node.ephemeral_owner)
            parent, _, name = path.rpartition("/")
            try:
                child_names[parent or "/"][name] = None
            except KeyError:
                if (parent or "/") not in nodes:
                    raise KeyError(path) from None
                child_names[parent or "/"] = {name: None}
        child_names["/"].pop("", None)  # The loop made the root its own child.

    def _index_owner(self, path: str, owner: int) -> None:
        """Index an ephemeral, container or TTL znode for its later deletion."""
        if is_session_owner(owner):
            self.ephemerals.setdefault(owner, {})[path] = None
        else:
            self.containers[path] = None

    # -- reading

    def node(self, path: str) -> Node:
        """Return a znode, or raise NoNode."""
        node = self.nodes.get(path)
        if node is None:
            raise NoNode(path)
        return node

    def stat(self, path: str, node: Node) -> Stat:
        """Return the Stat that clients see, which hides container and TTL owners (DataNode.copyStat)."""
        owner = node.ephemeral_owner
        children = self.child_names.get(path)
        count = len(children) if children else 0
        return Stat(
            node.czxid,
            node.mzxid,
            node.ctime,
            node.mtime,
            node.version,
            int32(node.cversion * 2 - count),
            node.aversion,
            owner if owner >= 0 or is_session_owner(owner) else 0,
            len(node.data) if node.data else 0,
            count,
            node.pzxid,
        )

    def children(self, path: str) -> list[str]:
        """Return the names of a znode's children in arbitrary order. Raise NoNode."""
        if path not in self.nodes:
            raise NoNode(path)
        return list(self.child_names.get(path, ()))

    def data_size(self) -> int:
        """Return the total length of all paths and data."""
        return sum(len(path) + len(node.data or b"") for path, node in self.nodes.items())

    def expired_containers(self, now_ms: int) -> list[str]:
        """Return the containers that have lost their last child, and the TTL znodes that have expired (ContainerManager)."""
        found = []
        for path in self.containers:
            node = self.nodes[path]
            ttl_ms = ttl_of(node.ephemeral_owner)
            is_due = now_ms - node.mtime > ttl_ms if ttl_ms else node.cversion > 0
            if is_due and not self.child_names.get(path):
                found.append(path)
        return found

    # -- applying

    def apply(self, txn: Txn) -> Applied:
        """Apply a transaction. A change that is already present, or whose znode is missing, is skipped."""
        events: list[WatchEvent] = []
        body = txn.body
        if isinstance(body, MultiTxn):
            failed = any(isinstance(step, ErrorTxn) for step in body.steps)
            steps = () if failed else body.steps
            results = tuple([self._apply_one(step, txn, events) for step in steps])
        else:
            results = (self._apply_one(body, txn, events),)
        self.zxid = txn.zxid
        return Applied(results, tuple(events))

    def _apply_one(self, body: Body, txn: Txn, events: list[WatchEvent]) -> Result:
        if isinstance(body, SetDataTxn):
            return self._apply_set_data(body, txn, events)
        if isinstance(body, AnyCreateTxn):
            return self._apply_create(body, txn, events)
        if isinstance(body, DeleteTxn):
            self._delete(body.path, txn.zxid, events)
            return Result(body.path, None)
        if isinstance(body, SetAclTxn):
            return self._apply_set_acl(body)
        if isinstance(body, CloseSessionTxn):
            self._apply_close(body, txn, events)
        elif isinstance(body, CheckTxn):
            return Result(body.path, None)
        return Result(None, None)

    def _apply_create(self, body: AnyCreateTxn, txn: Txn, events: list[WatchEvent]) -> Result:
        path = body.path
        zxid = txn.zxid
        parent_path = parent_of(path)
        parent = self.nodes.get(parent_path)
        if parent is None:
            return Result(path, None)
        cversion = body.parent_cversion if body.parent_cversion != -1 else int32(parent.cversion + 1)
        # As in ZooKeeper, the counter must not decrease when the log is replayed over a fuzzy snapshot.
        if cversion > parent.cversion or cversion == -0x80000000:
            self.nodes[parent_path] = Node(
                *parent[:7], cversion, parent.aversion, parent.ephemeral_owner, zxid
            )
        if path in self.nodes:
            return Result(path, None)
        owner = owner_of(body, txn.session_id)
        node = self.nodes[path] = _new_node(body.data, body.acl, owner, zxid, txn.time)
        self.child_names.setdefault(parent_path, {})[path[path.rindex("/") + 1 :]] = None
        if owner:
            self._index_owner(path, owner)
        events.append(WatchEvent(EventType.NODE_CREATED, path, zxid))
        events.append(WatchEvent(EventType.NODE_CHILDREN_CHANGED, parent_path, zxid))
        return Result(path, self.stat(path, node))

    def _apply_set_data(self, body: SetDataTxn, txn: Txn, events: list[WatchEvent]) -> Result:
        path = body.path
        old = self.nodes.get(path)
        if old is None:
            return Result(path, None)
        node = self.nodes[path] = Node(
            body.data,
            old.acl,
            old.czxid,
            txn.zxid,
            old.ctime,
            txn.time,
            body.version,
            old.cversion,
            old.aversion,
            old.ephemeral_owner,
            old.pzxid,
        )
        events.append(WatchEvent(EventType.NODE_DATA_CHANGED, path, txn.zxid))
        return Result(path, self.stat(path, node))

    def _apply_set_acl(self, body: SetAclTxn) -> Result:
        node = self.nodes.get(body.path)
        if node is None:
            return Result(body.path, None)
        node = self.nodes[body.path] = node._replace(acl=body.acl, aversion=body.aversion)
        return Result(body.path, self.stat(body.path, node))

    def _apply_close(self, body: CloseSessionTxn, txn: Txn, events: list[WatchEvent]) -> None:
        paths: Iterable[str] = (
            body.paths if body.paths is not None else list(self.ephemerals.get(txn.session_id, ()))
        )
        for path in paths:
            self._delete(path, txn.zxid, events)

    def _delete(self, path: str, zxid: int, events: list[WatchEvent]) -> None:
        parent_path = parent_of(path)
        parent = self.nodes.get(parent_path)
        if parent is not None and zxid > parent.pzxid:
            self.nodes[parent_path] = parent._replace(pzxid=zxid)
        node = self.nodes.pop(path, None)
        if node is None:
            return
        self.child_names.pop(path, None)
        self.child_names[parent_path].pop(path[path.rindex("/") + 1 :])
        owned = self.ephemerals.get(node.ephemeral_owner)
        if owned is not None:
            owned.pop(path, None)
            if not owned:
                del self.ephemerals[node.ephemeral_owner]
        self.containers.pop(path, None)
        events.append(WatchEvent(EventType.NODE_DELETED, path, zxid))
        events.append(WatchEvent(EventType.NODE_CHILDREN_CHANGED, parent_path, zxid))
