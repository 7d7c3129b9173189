"""The handlers of client requests, and the table that maps each request type to its handler.

A handler takes the connection, the xid and the parsed request, and returns the body of the response. A ZkError that it
raises becomes the code in the reply header. Handlers never wait: the connection holds the response back until what it
reveals is committed. ZooKeeper's counterparts are PrepRequestProcessor and FinalRequestProcessor.
"""

from __future__ import annotations

from collections.abc import Callable, Container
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

MAX_CACHED_RESPONSES = 400  # The number of cached getData responses, as in ZooKeeper's ResponseCache.
MAX_CACHED_RESPONSE_BYTES = 4096  # Larger responses are not cached.
MULTI_READ_LIMIT_FACTOR = 4  # The limit for a multiRead response, as a multiple of the request limit.

Handler = Callable[["Connection", int, Any], bytes]


class RequestHandler(NamedTuple):
    """A request's schema and handler. If `request` is None, the handler gets the unparsed bytes."""

    request: Message | None
    handle: Handler


def parse_request(message: Message | None, frame: bytes) -> Any:
    """Parse the request that follows the header. Raise WireError."""
    if message is None:
        return frame[proto.REQUEST_HEADER.size :]
    return message.parse(0, frame, proto.REQUEST_HEADER.size)[0]


# -- writing


def _submit(connection: Connection, xid: int, operation: Operation) -> Result:
    return connection.submit(operation, xid).results[0]


def create_operation(op: int, request: Any) -> Create:
    """Convert a create request, and raise BadArguments if its flags do not match its type."""
    flags = request.flags
    container = op == Op.CREATE_CONTAINER
    ttl = op == Op.CREATE_TTL
    allowed: Container[int]
    if container:
        allowed = (Flags.CONTAINER,)
    elif ttl:
        allowed = (Flags.TTL, Flags.TTL_SEQUENTIAL)
    else:
        allowed = range(4)  # persistent or ephemeral, each also sequential
    if flags not in allowed or (ttl and request.ttl_ms <= 0):
        raise BadArguments(request.path, f"the flags {flags} are invalid for a create of type {op}")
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
    """Convert a write request, which may be part of a multi, to an operation. Raise BadArguments."""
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


def _create_with_stat(op: int) -> Handler:
    """Return the handler for a create request whose response includes a Stat."""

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


def _reconfig(connection: Connection, xid: int, request: object) -> bytes:
    raise Unimplemented(None, "reconfig is not supported")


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
    """Apply all operations or none. A failure appears in the individual results, and not in the reply header."""
    requests = read_steps(raw, connection.server.limits.max_operations)
    if not requests:
        return proto.build_multi(())
    try:
        steps = tuple([operation_of(op, request) for op, request in requests])
        applied = connection.submit(Multi(steps), xid)
    except MultiError as error:
        return proto.build_multi([_error_result(code) for code in error.results])
    return proto.build_multi(
        [_step_result(op, result) for (op, _), result in zip(requests, applied.results, strict=True)]
    )


def _error_result(code: int) -> tuple[int, int, bytes]:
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
    """Run each read independently, so that a failure does not affect the others. No watches are registered.

    The whole request fails if its response would far exceed jute.maxbuffer, which also limits what clients accept.
    """
    results = []
    remaining = MULTI_READ_LIMIT_FACTOR * connection.server.limits.max_packet_bytes
    for op, request in proto.read_multi(raw, _READS):
        request.watch = False
        try:
            body = HANDLERS[op].handle(connection, xid, request)
        except ZkError as error:
            results.append(_error_result(error.code))
        else:
            results.append((op, 0, body))
            remaining -= len(body)
            if remaining < 0:
                raise BadArguments(None, "the response is too large; read fewer znodes at once")
    return proto.build_multi(results)


# -- reading


def _node(connection: Connection, path: str, perms: int = Perms.READ) -> Node:
    """Return a znode on which the client has one of `perms`. Raise NoNode or NoAuth."""
    node = connection.database.tree.node(path)
    check_access(path, node.acl, perms, connection.identities)
    return node


def _exists(connection: Connection, xid: int, request: schemas.ReadRequest) -> bytes:
    """Return a znode's Stat. The watch is registered even if the znode does not exist."""
    tree = connection.database.tree
    path = request.path
    node = tree.nodes.get(path)
    if node is not None:
        check_access(path, node.acl, Perms.READ, connection.identities)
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
    response_cache = connection.server.response_cache
    cached = response_cache.get(path)
    if cached is not None and cached[0] is node:  # Any change to a znode or its children creates a new Node.
        return cached[1]
    response = pack_buffer(node.data) + proto.stat_bytes(connection.database.tree.stat(path, node))
    if len(response) <= MAX_CACHED_RESPONSE_BYTES:
        if len(response_cache) >= MAX_CACHED_RESPONSES:
            response_cache.clear()
        response_cache[path] = node, response
    return response


def _children(connection: Connection, request: schemas.ReadRequest) -> tuple[list[str], Stat]:
    tree = connection.database.tree
    path = request.path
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
    """Return a znode's ACL. Password hashes are masked unless the client has the ADMIN permission."""
    path = request.path
    node = _node(connection, path, Perms.READ | Perms.ADMIN)
    acl = node.acl
    if not allows(acl, Perms.ADMIN, connection.identities):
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
    number = count_descendants(connection.database.tree, request.path)
    return proto.build(schemas.GetAllChildrenNumberResponse, total_number=number)


def count_descendants(tree: Tree, path: str) -> int:
    """Return the number of znodes below a path."""
    if path == "/":
        return len(tree.nodes) - 1
    below = path + "/"
    return sum(1 for other in tree.nodes if other.startswith(below))


def _who_am_i(connection: Connection, xid: int, request: object) -> bytes:
    infos = [
        schemas.ClientInfo(scheme=scheme, user=name.partition(":")[0] if scheme == "digest" else name)
        for scheme, name in connection.identities
    ]
    return proto.build(schemas.WhoAmIResponse, client_info=infos)


def _ping(connection: Connection, xid: int, request: object) -> bytes:
    return b""


# -- watches


def _add_watch(connection: Connection, xid: int, request: schemas.WatchesRequest) -> bytes:
    modes = (Mode.PERSISTENT, Mode.RECURSIVE)
    if not 0 <= request.type < len(modes):
        raise BadArguments(request.path, f"{request.type} is not a valid watch mode")
    connection.watches.watch_persistent(request.path, connection, modes[request.type])
    return proto.build(schemas.ErrorResponse, error=0)


def _modes(kind: int) -> tuple[Mode, bool, bool]:
    """Return the modes of a WatcherType, and whether it covers data and child watches. Raise BadArguments."""
    found = {
        WatcherType.CHILDREN: (Mode.ONCE, False, True),
        WatcherType.DATA: (Mode.ONCE, True, False),
        WatcherType.ANY: (Mode.ONCE | Mode.PERSISTENT | Mode.RECURSIVE, True, True),
        WatcherType.PERSISTENT: (Mode.PERSISTENT, True, True),
        WatcherType.RECURSIVE: (Mode.RECURSIVE, True, True),
    }.get(kind)
    if found is None:
        raise BadArguments(None, f"{kind} is not a valid watcher type")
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
    """Restore the watches of a reconnected client. A watch that has missed an event fires at once instead."""
    nodes = connection.database.tree.nodes
    watches = connection.watches
    since = request.relative_zxid

    def restore(path: str, missed: EventType | None, register: Callable[[str, Connection], None]) -> None:
        if missed is None:
            register(path, connection)
        else:
            connection.enqueue(proto.event_packet(WatchEvent(missed, path)))

    for path in request.data_watches or ():
        node = nodes.get(path)
        changed = EventType.NODE_DATA_CHANGED if node and node.mzxid > since else None
        restore(path, changed if node else EventType.NODE_DELETED, watches.watch_data)
    for path in request.exist_watches or ():
        restore(path, EventType.NODE_CREATED if path in nodes else None, watches.watch_data)
    for path in request.child_watches or ():
        node = nodes.get(path)
        changed = EventType.NODE_CHILDREN_CHANGED if node and node.pzxid > since else None
        restore(path, changed if node else EventType.NODE_DELETED, watches.watch_children)
    return b""


def _set_watches2(connection: Connection, xid: int, request: schemas.SetWatches2) -> bytes:
    _set_watches(connection, xid, request)
    for path in request.persistent_watches or ():
        connection.watches.watch_persistent(path, connection, Mode.PERSISTENT)
    for path in request.recursive_watches or ():
        connection.watches.watch_persistent(path, connection, Mode.RECURSIVE)
    return b""


HANDLERS: dict[int, RequestHandler] = {
    Op.CREATE: RequestHandler(schemas.CreateRequest, _create),
    Op.DELETE: RequestHandler(schemas.VersionRequest, _delete),
    Op.EXISTS: RequestHandler(schemas.ReadRequest, _exists),
    Op.GET_DATA: RequestHandler(schemas.ReadRequest, _get_data),
    Op.SET_DATA: RequestHandler(schemas.SetDataRequest, _set_data),
    Op.GET_ACL: RequestHandler(schemas.PathRequest, _get_acl),
    Op.SET_ACL: RequestHandler(schemas.SetACLRequest, _set_acl),
    Op.GET_CHILDREN: RequestHandler(schemas.ReadRequest, _get_children),
    Op.SYNC: RequestHandler(schemas.PathRequest, _sync),
    Op.PING: RequestHandler(None, _ping),
    Op.GET_CHILDREN2: RequestHandler(schemas.ReadRequest, _get_children2),
    Op.CHECK: RequestHandler(schemas.VersionRequest, _check),
    Op.MULTI: RequestHandler(None, _multi),
    Op.CREATE2: RequestHandler(schemas.CreateRequest, _create_with_stat(Op.CREATE2)),
    Op.RECONFIG: RequestHandler(None, _reconfig),
    Op.CHECK_WATCHES: RequestHandler(schemas.WatchesRequest, _check_watches),
    Op.REMOVE_WATCHES: RequestHandler(schemas.WatchesRequest, _remove_watches),
    Op.CREATE_CONTAINER: RequestHandler(schemas.CreateRequest, _create_with_stat(Op.CREATE_CONTAINER)),
    Op.DELETE_CONTAINER: RequestHandler(schemas.PathRequest, _delete_container),
    Op.CREATE_TTL: RequestHandler(schemas.CreateTTLRequest, _create_with_stat(Op.CREATE_TTL)),
    Op.MULTI_READ: RequestHandler(None, _multi_read),
    Op.SET_WATCHES: RequestHandler(schemas.SetWatches, _set_watches),
    Op.GET_EPHEMERALS: RequestHandler(schemas.PathRequest, _get_ephemerals),
    Op.GET_ALL_CHILDREN_NUMBER: RequestHandler(schemas.PathRequest, _get_all_children_number),
    Op.SET_WATCHES2: RequestHandler(schemas.SetWatches2, _set_watches2),
    Op.ADD_WATCH: RequestHandler(schemas.WatchesRequest, _add_watch),
    Op.WHO_AM_I: RequestHandler(None, _who_am_i),
}
