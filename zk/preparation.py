"""Validate an operation against the tree and turn it into a transaction, without changing the tree.

The checks are those of ZooKeeper's PrepRequestProcessor, in the same order, because the order determines the error of an
operation with several faults. Each operation of a multi sees the effects of the ones before it.
"""

from __future__ import annotations

from typing import NamedTuple

from zk.access import Identities, check_access, checked_acl
from zk.data import (
    MAX_TTL_MS,
    Acl,
    Perms,
    check_path,
    is_session_owner,
    parent_of,
)
from zk.errors import (
    OK,
    BadArguments,
    BadVersion,
    MultiError,
    NoChildrenForEphemerals,
    NodeExists,
    NoNode,
    NotEmpty,
    RuntimeInconsistency,
    ZkError,
)
from zk.operations import (
    Check,
    CloseSession,
    Create,
    CreateSession,
    Delete,
    DeleteContainer,
    Multi,
    Operation,
    SetAcl,
    SetData,
    Step,
)
from zk.transactions import (
    AnyCreateTxn,
    Body,
    CheckTxn,
    CloseSessionTxn,
    CreateContainerTxn,
    CreateSessionTxn,
    CreateTtlTxn,
    CreateTxn,
    DeleteTxn,
    MultiTxn,
    SetAclTxn,
    SetDataTxn,
    StepTxn,
    Txn,
)
from zk.tree import SYSTEM_PATHS, Tree, int32, owner_of

# The total length of the paths in a CloseSessionTxn. A longer list might not be readable, so it is replaced by None.
MAX_PATHS_LENGTH = 128 * 1024


class _NodeState(NamedTuple):
    """The state of a znode that validation needs (ChangeRecord)."""

    version: int
    cversion: int
    aversion: int
    ephemeral_owner: int
    num_children: int
    acl: tuple[Acl, ...]


_Pending = dict[str, _NodeState | None]  # The changes of a multi so far; None is a deletion.
_STEPS = frozenset((SetData, Create, Delete, Check))


def _next_version(current: int, expected: int, path: str) -> int:
    """Return the next version, or raise BadVersion. Versions skip -1 when they wrap, because -1 means any version."""
    if expected not in (-1, current):
        raise BadVersion(path, f"{path} has version {current}, not {expected}")
    return int32(current + 1) if current != -2 else 0


def _parent_for_delete(path: str) -> str:
    """Return the parent's path, or raise BadArguments if the znode can never be deleted."""
    if "/" not in path or "\0" in path or path in SYSTEM_PATHS:
        raise BadArguments(path, f"{path!r} cannot be deleted")
    return parent_of(path)


def _create_txn(operation: Create, path: str, acl: tuple[Acl, ...], parent_cversion: int) -> AnyCreateTxn:
    if operation.container:
        return CreateContainerTxn(path, operation.data, acl, parent_cversion)
    if operation.ttl_ms:
        return CreateTtlTxn(path, operation.data, acl, parent_cversion, operation.ttl_ms)
    return CreateTxn(path, operation.data, acl, operation.ephemeral, parent_cversion)


def prepare_txn(
    tree: Tree,
    operation: Operation,
    session_id: int,
    now_ms: int,
    cxid: int = 0,
    identities: Identities | None = None,
) -> Txn:
    """Return the transaction for an operation. The caller must know that the session is alive.

    Args:
        identities: The client's identities. None skips the ACL checks.

    Raises:
        ZkError: The operation is invalid. For a multi, this is a MultiError.
    """
    body: Body
    if type(operation) in _STEPS:  # The common case.
        body = _prepare_step(tree, operation, session_id, None, identities)  # type: ignore[arg-type]
    elif isinstance(operation, Multi):
        body = _prepare_multi(tree, operation, session_id, identities)
    elif isinstance(operation, SetAcl):
        body = _prepare_set_acl(tree, operation, identities)
    elif isinstance(operation, DeleteContainer):
        body = _prepare_delete_container(tree, operation)
    elif isinstance(operation, CreateSession):
        body = CreateSessionTxn(operation.timeout_ms)
    else:
        assert isinstance(operation, CloseSession), "all other operations are handled above"
        body = CloseSessionTxn(_ephemerals_to_delete(tree, session_id, operation.max_ephemerals))
    return Txn(session_id, cxid, tree.zxid + 1, now_ms, body)


def _ephemerals_to_delete(tree: Tree, session_id: int, limit: int) -> tuple[str, ...] | None:
    """Return the ephemerals that this CloseSession deletes. None means all, if they are too many to list."""
    paths: list[str] = []
    length = 0
    for path in tree.ephemerals.get(session_id, ()):
        length += len(path)
        if length > MAX_PATHS_LENGTH and not (limit and not paths):
            return tuple(paths) if limit else None
        paths.append(path)
        if len(paths) == limit:
            break
    return tuple(paths)


def _prepare_multi(tree: Tree, multi: Multi, session_id: int, identities: Identities | None) -> MultiTxn:
    pending: _Pending = {}
    steps: list[StepTxn] = []
    for index, operation in enumerate(multi.operations):
        try:
            steps.append(_prepare_step(tree, operation, session_id, pending, identities))
        except ZkError as error:
            after = len(multi.operations) - index - 1
            results = [OK] * index + [error.code] + [RuntimeInconsistency.code] * after
            raise MultiError(index, error, results) from error
    return MultiTxn(tuple(steps))


def _prepare_step(
    tree: Tree, operation: Step, session_id: int, pending: _Pending | None, identities: Identities | None
) -> StepTxn:
    if isinstance(operation, SetData):
        return _prepare_set_data(tree, operation, pending, identities)
    if isinstance(operation, Create):
        return _prepare_create(tree, operation, session_id, pending, identities)
    if isinstance(operation, Check):
        check_path(operation.path)
        state = _node_state(tree, operation.path, pending)
        check_access(operation.path, state.acl, Perms.READ, identities)
        return CheckTxn(operation.path, _next_version(state.version, operation.version, operation.path))
    return _prepare_delete(tree, operation, pending, identities)


def _node_state(tree: Tree, path: str, pending: _Pending | None) -> _NodeState:
    """Return a znode's state after the pending operations. Raise NoNode."""
    if pending and path in pending:
        state = pending[path]
        if state is None:
            raise NoNode(path)
        return state
    node = tree.node(path)
    children = len(tree.child_names.get(path, ()))
    return _NodeState(node.version, node.cversion, node.aversion, node.ephemeral_owner, children, node.acl)


def _prepare_create(
    tree: Tree, operation: Create, session_id: int, pending: _Pending | None, identities: Identities | None
) -> AnyCreateTxn:
    path = operation.path
    if "/" not in path or "\0" in path or not 0 <= operation.ttl_ms <= MAX_TTL_MS:
        raise BadArguments(path, f"{path!r} is not a valid znode path, or its TTL is out of range")
    acl = checked_acl(path, operation.acl, identities)
    parent_path = parent_of(path)
    parent = _node_state(tree, parent_path, pending)
    check_access(path, parent.acl, Perms.CREATE, identities)
    if operation.sequential:
        path = f"{path}{parent.cversion:010d}"
    check_path(path)
    if pending.get(path) is not None if pending and path in pending else path in tree.nodes:
        raise NodeExists(path)
    if is_session_owner(parent.ephemeral_owner):
        raise NoChildrenForEphemerals(path, f"{parent_path} is ephemeral and cannot have children")
    cversion = int32(parent.cversion + 1)
    txn = _create_txn(operation, path, acl, cversion)
    if pending is not None:
        pending[parent_path] = parent._replace(cversion=cversion, num_children=parent.num_children + 1)
        pending[path] = _NodeState(0, 0, 0, owner_of(txn, session_id), 0, acl)
    return txn


def _prepare_delete(
    tree: Tree, operation: Delete, pending: _Pending | None, identities: Identities | None
) -> DeleteTxn:
    path = operation.path
    parent_path = _parent_for_delete(path)
    parent = _node_state(tree, parent_path, pending)
    check_access(path, parent.acl, Perms.DELETE, identities)
    state = _node_state(tree, path, pending)
    _next_version(state.version, operation.version, path)
    if state.num_children:
        raise NotEmpty(path, f"{path} has {state.num_children} children")
    if pending is not None:
        pending[parent_path] = parent._replace(num_children=parent.num_children - 1)
        pending[path] = None
    return DeleteTxn(path)


def _prepare_delete_container(tree: Tree, operation: DeleteContainer) -> DeleteTxn:
    path = operation.path
    _parent_for_delete(path)
    state = _node_state(tree, path, None)
    if state.num_children:
        raise NotEmpty(path, f"{path} has {state.num_children} children")
    if path not in tree.containers:
        raise BadVersion(path, f"{path} is neither a container nor a TTL znode")
    return DeleteTxn(path)


def _prepare_set_data(
    tree: Tree, operation: SetData, pending: _Pending | None, identities: Identities | None
) -> SetDataTxn:
    path = operation.path
    check_path(path)
    state = _node_state(tree, path, pending)
    check_access(path, state.acl, Perms.WRITE, identities)
    version = _next_version(state.version, operation.version, path)
    if pending is not None:
        pending[path] = state._replace(version=version)
    return SetDataTxn(path, operation.data, version)


def _prepare_set_acl(tree: Tree, operation: SetAcl, identities: Identities | None) -> SetAclTxn:
    path = operation.path
    check_path(path)
    acl = checked_acl(path, operation.acl, identities)
    node = tree.node(path)
    check_access(path, node.acl, Perms.ADMIN, identities)
    return SetAclTxn(path, acl, _next_version(node.aversion, operation.version, path))
