"""What each request of a client does: one function an operation, and the table that says which.

A function gets the connection that asks, the client's number of the request and the parsed request, does it on the
database, and returns the body of the answer. It raises a ZkError, which becomes the code in the answer's header, and
it never waits: the answer is held back until what it tells is durable. (PrepRequestProcessor, FinalRequestProcessor)
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice
from typing import TYPE_CHECKING, Any, NamedTuple

from zk import proto, schemas
from zk.access import allows, check_access
from zk.data import Acl, EventType, Perms, Stat, WatchEvent
from zk.errors import BadArguments, MultiError, NoWatcher, Unimplemented, ZkError
from zk.jute import pack_buffer, pack_string
from zk.operations import Check, Create, Delete, DeleteContainer, Multi, Operation, SetAcl, SetData
from zk.proto import Flags, Op, WatcherType
from zk.tree import Node, Result, Tree
from zk.watches import Mode

if TYPE_CHECKING:
    from wire.schema import Message
    from zk.connection import Connection

MOST_KEPT = 400  # answers to getData, as many as ZooKeeper keeps (ResponseCache),
LONGEST_KEPT = 4096  # of so many bytes each
LONGEST_ANSWER = 4  # of a multiRead, in times of the longest request

Handler = Callable[["Connection", int, Any], bytes]


class Row(NamedTuple):
    """One operation. request: its message; None: the function gets the bytes."""

    request: Message | None
    handle: Handler


def parsed(message: Message | None, frame: bytes) -> Any:
    """The request behind the header. Raises: WireError."""
    if message is None:
        return frame[proto.REQUEST_HEADER.size :]
    return message.parse(0, frame, proto.REQUEST_HEADER.size)[0]


# -- writing


def _submit(connection: Connection, xid: int, operation: Operation) -> Result:
    return connection.submit(operation, xid).results[0]


def create_operation(op: int, request: Any) -> Create:
    """Raises: BadArguments."""
    flags = request.flags
    container, ttl = op == Op.CREATE_CONTAINER, op == Op.CREATE_TTL
    allowed = (Flags.CONTAINER,) if container else (Flags.TTL, Flags.TTL_SEQUENTIAL) if ttl else range(4)
    if flags not in allowed or (ttl and request.ttl_ms <= 0):
        raise BadArguments(request.path, f"a create of kind {op} with flags {flags}")
    return Create(
        request.path,
        request.data,
        ephemeral=flags in (Flags.EPHEMERAL, Flags.EPHEMERAL_SEQUENTIAL),
        sequential=flags in (Flags.SEQUENTIAL, Flags.EPHEMERAL_SEQUENTIAL, Flags.TTL_SEQUENTIAL),
        acl=proto.acl_of(request.acl),
        container=container,
        ttl_ms=request.ttl_ms if ttl else 0,
    )


def operation_of(op: int, request: Any) -> Any:
    """What a request for a write wants, alone or as a step of a multi. Raises: BadArguments."""
    if op == Op.DELETE:
        return Delete(request.path, request.version)
    if op == Op.DELETE_CONTAINER:
        return DeleteContainer(request.path)
    if op == Op.SET_DATA:
        return SetData(request.path, request.data, request.version)
    if op == Op.SET_ACL:
        return SetAcl(request.path, proto.acl_of(request.acl), request.version)
    if op == Op.CHECK:
        return Check(request.path, request.version)
    return create_operation(op, request)


def _create(connection: Connection, xid: int, request: schemas.CreateRequest) -> bytes:
    created = _submit(connection, xid, create_operation(Op.CREATE, request))
    return pack_string(created.path or "")


def _creating(op: int) -> Handler:
    """The creates that also return a Stat."""

    def handle(connection: Connection, xid: int, request: Any) -> bytes:
        created = _submit(connection, xid, create_operation(op, request))
        return proto.build(schemas.Create2Response, path=created.path, stat=created.stat)

    return handle


def _delete(connection: Connection, xid: int, request: schemas.VersionRequest) -> bytes:
    _submit(connection, xid, operation_of(Op.DELETE, request))
    return b""


def _delete_container(connection: Connection, xid: int, request: schemas.PathRequest) -> bytes:
    _submit(connection, xid, operation_of(Op.DELETE_CONTAINER, request))
    return b""


def _set_data(connection: Connection, xid: int, request: schemas.SetDataRequest) -> bytes:
    written = _submit(connection, xid, operation_of(Op.SET_DATA, request))
    return proto.stat_bytes(written.stat)


def _set_acl(connection: Connection, xid: int, request: schemas.SetACLRequest) -> bytes:
    written = _submit(connection, xid, operation_of(Op.SET_ACL, request))
    return proto.stat_bytes(written.stat)


def _check(connection: Connection, xid: int, request: schemas.VersionRequest) -> bytes:
    _submit(connection, xid, operation_of(Op.CHECK, request))
    return proto.stat_bytes(None)


def _refused(connection: Connection, xid: int, request: object) -> bytes:
    raise Unimplemented(None, "the servers are those that each was started with")


# -- multi

STEPS: dict[int, Message | None] = {
    Op.CREATE: schemas.CreateRequest,
    Op.CREATE2: schemas.CreateRequest,
    Op.CREATE_CONTAINER: schemas.CreateRequest,
    Op.CREATE_TTL: schemas.CreateTTLRequest,
    Op.DELETE: schemas.VersionRequest,
    Op.SET_DATA: schemas.SetDataRequest,
    Op.CHECK: schemas.VersionRequest,
}
_READS: dict[int, Message | None] = {Op.GET_CHILDREN: schemas.ReadRequest, Op.GET_DATA: schemas.ReadRequest}


def read_steps(raw: bytes, limit: int) -> list[tuple[int, Any]]:
    """Parse the operations of a multi. Raise BadArguments if there are more than `limit`, unless that is 0."""
    steps = list(islice(proto.read_multi(raw, STEPS), limit + 1 if limit else None))
    if limit and len(steps) > limit:
        raise BadArguments(None, f"a multi may have at most {limit} operations")
    return steps


def _multi(connection: Connection, xid: int, raw: bytes) -> bytes:
    """All or nothing; a failure is told operation by operation, and the header says nothing of it."""
    asked = read_steps(raw, connection.server.limits.max_operations)
    if not asked:
        return proto.build_multi(())
    try:
        steps = tuple([operation_of(op, request) for op, request in asked])
        applied = connection.submit(Multi(steps), xid)
    except MultiError as error:
        return proto.build_multi([_failed(code) for code in error.results])
    return proto.build_multi(
        [_step_result(op, result) for (op, _), result in zip(asked, applied.results, strict=True)]
    )


def _failed(code: int) -> tuple[int, int, bytes]:
    return Op.ERROR, code, proto.build(schemas.ErrorResponse, error=code)


def _step_result(op: int, result: Result) -> tuple[int, int, bytes]:
    if op == Op.CREATE:
        return op, 0, proto.build(schemas.PathResponse, path=result.path)
    if op == Op.SET_DATA:
        return op, 0, proto.stat_bytes(result.stat)
    if op in (Op.DELETE, Op.CHECK):
        return op, 0, b""
    return Op.CREATE2, 0, proto.build(schemas.Create2Response, path=result.path, stat=result.stat)


def _multi_read(connection: Connection, xid: int, raw: bytes) -> bytes:
    """Each for itself: one that fails leaves the others their results. They arm no watches.

    An answer that is much longer than what a client takes (jute.maxbuffer, on its side too) is refused as a whole.
    """
    results = []
    room = LONGEST_ANSWER * connection.server.limits.max_packet_bytes
    for op, request in proto.read_multi(raw, _READS):
        request.watch = False
        try:
            body = TABLE[op].handle(connection, xid, request)
        except ZkError as error:
            results.append(_failed(error.code))
        else:
            results.append((op, 0, body))
            room -= len(body)
            if room < 0:
                raise BadArguments(None, "the answers are too long for one packet: read fewer znodes at once")
    return proto.build_multi(results)


# -- reading


def _node(connection: Connection, path: str, perms: int = Perms.READ) -> Node:
    """Raises: NoNode, NoAuth."""
    node = connection.database.tree.node(path)
    check_access(path, node.acl, perms, connection.who)
    return node


def _exists(connection: Connection, xid: int, request: schemas.ReadRequest) -> bytes:
    """Arms the watch also when there is no such znode."""
    tree, path = connection.database.tree, request.path
    node = tree.nodes.get(path)
    if node is not None:
        check_access(path, node.acl, Perms.READ, connection.who)
    elif "\0" in path:
        raise BadArguments(path)
    if request.watch:
        connection.watches.watch_data(path, connection)
    if node is None:
        tree.node(path)
    assert node is not None
    return proto.stat_bytes(tree.stat(path, node))


def _get_data(connection: Connection, xid: int, request: schemas.ReadRequest) -> bytes:
    path = request.path
    node = _node(connection, path)
    if request.watch:
        connection.watches.watch_data(path, connection)
    answers = connection.server.answers
    known = answers.get(path)
    if known is not None and known[0] is node:  # each change of a znode, or of its children, makes a new Node
        return known[1]
    answer = pack_buffer(node.data) + proto.stat_bytes(connection.database.tree.stat(path, node))
    if len(answer) <= LONGEST_KEPT:
        if len(answers) >= MOST_KEPT:
            answers.clear()
        answers[path] = node, answer
    return answer


def _children(connection: Connection, request: schemas.ReadRequest) -> tuple[list[str], Stat]:
    tree, path = connection.database.tree, request.path
    node = _node(connection, path)
    if request.watch:
        connection.watches.watch_children(path, connection)
    return tree.children(path), tree.stat(path, node)


def _get_children(connection: Connection, xid: int, request: schemas.ReadRequest) -> bytes:
    return proto.build(schemas.GetChildrenResponse, children=_children(connection, request)[0])


def _get_children2(connection: Connection, xid: int, request: schemas.ReadRequest) -> bytes:
    children, stat = _children(connection, request)
    return proto.build(schemas.GetChildren2Response, children=children, stat=stat)


def _get_acl(connection: Connection, xid: int, request: schemas.PathRequest) -> bytes:
    """The passwords in it are for administrators of the znode alone."""
    path = request.path
    node = _node(connection, path, Perms.READ | Perms.ADMIN)
    acl = node.acl
    if not allows(acl, Perms.ADMIN, connection.who):
        acl = tuple([_without_password(entry) for entry in acl])
    return proto.build(schemas.GetACLResponse, acl=acl, stat=connection.database.tree.stat(path, node))


def _without_password(entry: Acl) -> Acl:
    return entry._replace(id=entry.id.partition(":")[0] + ":x") if entry.scheme == "digest" else entry


def _sync(connection: Connection, xid: int, request: schemas.PathRequest) -> bytes:
    """Build the response. In an ensemble the request has already waited for the leader (zk/ensemble/servers.py)."""
    return proto.build(schemas.PathResponse, path=request.path)


def _get_ephemerals(connection: Connection, xid: int, request: schemas.PathRequest) -> bytes:
    own = connection.database.tree.ephemerals.get(connection.session_id, ())
    prefix = request.path.strip()
    found = [path for path in own if path.startswith(prefix)]
    return proto.build(schemas.GetChildrenResponse, children=found)


def _get_all_children_number(connection: Connection, xid: int, request: schemas.PathRequest) -> bytes:
    _node(connection, request.path)
    number = descendants(connection.database.tree, request.path)
    return proto.build(schemas.GetAllChildrenNumberResponse, total_number=number)


def descendants(tree: Tree, path: str) -> int:
    """How many znodes are below one."""
    if path == "/":
        return len(tree.nodes) - 1
    below = path + "/"
    return sum(1 for other in tree.nodes if other.startswith(below))


def _who_am_i(connection: Connection, xid: int, request: object) -> bytes:
    infos = [
        schemas.ClientInfo(scheme=scheme, user=name.partition(":")[0] if scheme == "digest" else name)
        for scheme, name in connection.who
    ]
    return proto.build(schemas.WhoAmIResponse, client_info=infos)


def _ping(connection: Connection, xid: int, request: object) -> bytes:
    return b""


# -- watches


def _add_watch(connection: Connection, xid: int, request: schemas.WatchesRequest) -> bytes:
    modes = (Mode.PERSISTENT, Mode.RECURSIVE)
    if not 0 <= request.type < len(modes):
        raise BadArguments(request.path, f"{request.type} is no way to watch")
    connection.watches.watch_always(request.path, connection, modes[request.type])
    return proto.build(schemas.ErrorResponse, error=0)


def _modes(kind: int) -> tuple[Mode, bool, bool]:
    """(modes, of data, of children) that a type of watcher stands for. Raises: BadArguments."""
    found = {
        WatcherType.CHILDREN: (Mode.ONCE, False, True),
        WatcherType.DATA: (Mode.ONCE, True, False),
        WatcherType.ANY: (Mode.ONCE | Mode.PERSISTENT | Mode.RECURSIVE, True, True),
        WatcherType.PERSISTENT: (Mode.PERSISTENT, True, True),
        WatcherType.RECURSIVE: (Mode.RECURSIVE, True, True),
    }.get(kind)
    if found is None:
        raise BadArguments(None, f"{kind} is no type of watcher")
    return found


def _check_watches(connection: Connection, xid: int, request: schemas.WatchesRequest) -> bytes:
    modes, data, children = _modes(request.type)
    if not connection.watches.has(request.path, connection, modes, data=data, children=children):
        raise NoWatcher(request.path)
    return b""


def _remove_watches(connection: Connection, xid: int, request: schemas.WatchesRequest) -> bytes:
    modes, data, children = _modes(request.type)
    if not connection.watches.remove(request.path, connection, modes, data=data, children=children):
        raise NoWatcher(request.path)
    return b""


def _set_watches(
    connection: Connection, xid: int, request: schemas.SetWatches | schemas.SetWatches2
) -> bytes:
    """What a client watched on its former connection: told at once if it has missed something, else armed again."""
    nodes, watches, since = connection.database.tree.nodes, connection.watches, request.relative_zxid

    def restate(path: str, missed: EventType | None, arm: Callable[[str, Connection], None]) -> None:
        if missed is None:
            arm(path, connection)
        else:
            connection.tell(proto.event_packet(WatchEvent(missed, path)))

    for path in request.data_watches or ():
        node = nodes.get(path)
        changed = EventType.NODE_DATA_CHANGED if node and node.mzxid > since else None
        restate(path, changed if node else EventType.NODE_DELETED, watches.watch_data)
    for path in request.exist_watches or ():
        restate(path, EventType.NODE_CREATED if path in nodes else None, watches.watch_data)
    for path in request.child_watches or ():
        node = nodes.get(path)
        changed = EventType.NODE_CHILDREN_CHANGED if node and node.pzxid > since else None
        restate(path, changed if node else EventType.NODE_DELETED, watches.watch_children)
    return b""


def _set_watches2(connection: Connection, xid: int, request: schemas.SetWatches2) -> bytes:
    _set_watches(connection, xid, request)
    for path in request.persistent_watches or ():
        connection.watches.watch_always(path, connection, Mode.PERSISTENT)
    for path in request.recursive_watches or ():
        connection.watches.watch_always(path, connection, Mode.RECURSIVE)
    return b""


TABLE: dict[int, Row] = {
    Op.CREATE: Row(schemas.CreateRequest, _create),
    Op.DELETE: Row(schemas.VersionRequest, _delete),
    Op.EXISTS: Row(schemas.ReadRequest, _exists),
    Op.GET_DATA: Row(schemas.ReadRequest, _get_data),
    Op.SET_DATA: Row(schemas.SetDataRequest, _set_data),
    Op.GET_ACL: Row(schemas.PathRequest, _get_acl),
    Op.SET_ACL: Row(schemas.SetACLRequest, _set_acl),
    Op.GET_CHILDREN: Row(schemas.ReadRequest, _get_children),
    Op.SYNC: Row(schemas.PathRequest, _sync),
    Op.PING: Row(None, _ping),
    Op.GET_CHILDREN2: Row(schemas.ReadRequest, _get_children2),
    Op.CHECK: Row(schemas.VersionRequest, _check),
    Op.MULTI: Row(None, _multi),
    Op.CREATE2: Row(schemas.CreateRequest, _creating(Op.CREATE2)),
    Op.RECONFIG: Row(None, _refused),
    Op.CHECK_WATCHES: Row(schemas.WatchesRequest, _check_watches),
    Op.REMOVE_WATCHES: Row(schemas.WatchesRequest, _remove_watches),
    Op.CREATE_CONTAINER: Row(schemas.CreateRequest, _creating(Op.CREATE_CONTAINER)),
    Op.DELETE_CONTAINER: Row(schemas.PathRequest, _delete_container),
    Op.CREATE_TTL: Row(schemas.CreateTTLRequest, _creating(Op.CREATE_TTL)),
    Op.MULTI_READ: Row(None, _multi_read),
    Op.SET_WATCHES: Row(schemas.SetWatches, _set_watches),
    Op.GET_EPHEMERALS: Row(schemas.PathRequest, _get_ephemerals),
    Op.GET_ALL_CHILDREN_NUMBER: Row(schemas.PathRequest, _get_all_children_number),
    Op.SET_WATCHES2: Row(schemas.SetWatches2, _set_watches2),
    Op.ADD_WATCH: Row(schemas.WatchesRequest, _add_watch),
    Op.WHO_AM_I: Row(None, _who_am_i),
}
