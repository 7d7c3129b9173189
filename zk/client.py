"""A ZooKeeper client that implements `Store`, for Apache ZooKeeper and for zk/server.py.

    store = ClientStore("zk1:2181,zk2:2181,zk3:2181/kafka", timeout_ms=18_000, random_bytes=os.urandom)
    nursery.start_soon(store.run)

This module has the operations, the watches and the chroot. zk/client_session.py manages the session and its connections. A
call waits for a connection until its caller cancels it.

The server keeps one watch per path and kind, and the client dispatches each event to its callbacks. After a reconnection,
the client registers its watches again with the last zxid that it saw (SetWatches), and the server sends the missed events.
It does not do so for persistent watches. Those get an event with EventType.NONE and SYNC_CONNECTED, and must read again.
"""

from __future__ import annotations

import ssl
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Any

import trio

from wire.schema import Message
from zk import proto, schemas
from zk.client_session import (
    Address,
    ClientSession,
    Connect,
    Credential,
    ResponseCallback,
    SessionCredentials,
)
from zk.data import OPEN_ACL_UNSAFE, Acl, EventType, KeeperState, Stat, WatchEvent, check_path, parent_of
from zk.errors import BadArguments, MultiError, NodeExists, NoNode, NoWatcher, ZkError, from_code
from zk.operations import Create, Delete, Multi, SetData, Step, check_arguments
from zk.proto import Flags, Op, WatcherType
from zk.store import StateListener, Watch
from zk.watches import Mode, Watches

DEFAULT_PORT = 2181
MAX_SET_WATCHES_BYTES = 128 * 1024  # The total size of the paths in one SetWatches request.


def parse_connect(text: str) -> tuple[list[Address], str]:
    """Return the addresses and the chroot of "host:port,host:port/chroot". Raise ValueError if it is malformed."""
    servers, slash, chroot = text.partition("/")
    addresses = []
    for server in filter(None, (part.strip() for part in servers.split(","))):
        host, colon, port = server.rpartition(":")
        if not colon or server.endswith("]"):
            host = server
            port = str(DEFAULT_PORT)
        if not host or not port.isdecimal() or not 0 < int(port) < 65536:
            raise ValueError(f"{server!r} is not HOST:PORT")
        addresses.append(Address(host.strip("[]"), int(port)))
    if not addresses:
        raise ValueError(f"{text!r} names no server: give HOST:PORT,HOST:PORT/CHROOT")
    root = slash + chroot.rstrip("/") if chroot else ""
    if root:
        try:
            check_path(root)
        except BadArguments as error:
            raise ValueError(str(error)) from None
    return addresses, root


def with_tls(connect: Connect, context: ssl.SSLContext) -> Connect:
    """Return a connect function that adds TLS to the connections of `connect`."""

    async def connect_with_tls(host: str, port: int) -> trio.abc.Stream:
        stream = trio.SSLStream(await connect(host, port), context, server_hostname=host)
        try:
            await stream.do_handshake()
        except BaseException:
            await trio.aclose_forcefully(stream)
            raise
        return stream

    return connect_with_tls


class ClientStore:
    """A client with one session at a time. It works only while `run` is running.

    Args:
        servers: A connect string, "host:port,host:port/chroot". The ports and the chroot are optional.
        timeout_ms: The session timeout to request. The server may grant another.
        random_bytes: Returns a number of random bytes, like `os.urandom`.
        connect: Opens a Trio stream to a host and port. The default is plain TCP.
        credentials: What to authenticate with on each connection, as `zk.client_session.Credential` tuples.
        session_credentials: The ID and password of an existing session to resume. None creates a session.

    Raises:
        ValueError: `servers` is malformed.
    """

    def __init__(
        self,
        servers: str,
        *,
        timeout_ms: int,
        random_bytes: Callable[[int], bytes],
        connect: Connect | None = None,
        credentials: Sequence[Credential] = (),
        session_credentials: SessionCredentials | None = None,
    ) -> None:
        addresses, self._chroot = parse_connect(servers)
        self._watches: Watches[Watch] = Watches()
        self._exist_watches: set[str] = set()  # Watched paths that had no znode.
        self._listeners: list[StateListener] = []
        self._link = ClientSession(
            addresses,
            timeout_ms=timeout_ms,
            connect=connect or trio.open_tcp_stream,
            random_bytes=random_bytes,
            credentials=credentials,
            on_event=self._dispatch_event,
            on_state=self._state_changed,
            watch_requests=self._set_watches_requests,
            session_credentials=session_credentials,
        )

    async def run(self) -> None:
        """Maintain the connection until `close` is called or this is cancelled."""
        await self._link.run()

    @asynccontextmanager
    async def running(self) -> AsyncIterator[ClientStore]:
        """Run the client for the duration of the block, then close it. Exceptions are not wrapped in a group."""
        trouble: Exception | None = None
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.run)
            try:
                yield self
            except Exception as error:
                trouble = error
            await self.close()
            nursery.cancel_scope.cancel()
        if trouble is not None:
            raise trouble

    async def create_chroot(self) -> None:
        """Create the missing znodes of the chroot. Even without a chroot, wait until a server has responded."""
        for path in _with_parents(self._chroot or "/"):
            body = proto.build(schemas.CreateRequest, path=path, acl=OPEN_ACL_UNSAFE)
            with suppress(NodeExists):
                await self._link.call(Op.CREATE, body, is_retriable=True)  # It is safe to retry.
        await self.exists("/")

    # -- the session

    @property
    def session_id(self) -> int:
        return self._link.session_id

    @property
    def session_credentials(self) -> SessionCredentials:
        """The ID and password with which another client could resume the session."""
        return self._link.session_credentials

    @property
    def state(self) -> KeeperState:
        return self._link.state

    @property
    def lives_until(self) -> float:
        return self._link.lives_until

    @property
    def timeout_ms(self) -> int:
        """The negotiated session timeout, or the requested one before the first connection."""
        return self._link.timeout_ms

    @property
    def connect_error(self) -> str:
        """A description of why the last connection attempts failed."""
        return self._link.connect_error

    @property
    def closed(self) -> bool:
        return self._link.ended.is_set()

    async def wait_closed(self) -> None:
        await self._link.ended.wait()

    def on_handshake_closed(self, callback: Callable[[], object]) -> None:
        """Call `callback` whenever a server closes the connection during the handshake.

        A server does that, among other reasons, if this client has seen a higher zxid than its own.
        """
        self._link.on_handshake_closed = callback

    def listen(self, listener: StateListener) -> None:
        self._listeners.append(listener)

    @property
    def last_zxid(self) -> int:
        """The highest zxid in any response so far."""
        return self._link.last_zxid

    def abandon_session(self) -> None:
        """Abandon the session and forget `last_zxid`, so that `renew` can use servers that have lost data."""
        self._link.abandon_session()

    async def renew(self) -> None:
        await self._link.renew()

    async def close(self) -> None:
        await self._link.close()

    def _state_changed(self, state: KeeperState) -> None:
        for listener in tuple(self._listeners):
            listener(state)
        if state in (KeeperState.EXPIRED, KeeperState.CLOSED):
            self._exist_watches.clear()
            for watch in self._watches.clear():
                watch(WatchEvent(EventType.NONE, None, -1, state))
        elif state is KeeperState.SYNC_CONNECTED:
            persistent = Mode.PERSISTENT | Mode.RECURSIVE
            for watch in {watch for _, watch in self._watches.persistent_watches(persistent)}:
                watch(WatchEvent(EventType.NONE, None, -1, state))

    # -- paths and watches

    def _checked_server_path(self, path: str) -> str:
        check_path(path)
        return self._server_path(path)

    def _server_path(self, path: str) -> str:
        return self._chroot + path if path != "/" else self._chroot or "/"

    def _client_path(self, path: str) -> str:
        return path.removeprefix(self._chroot) or "/"

    def _dispatch_event(self, event: WatchEvent) -> None:
        if event.path is not None:
            event = event._replace(path=self._client_path(event.path))
        for watch, delivered in self._watches.trigger((event,)):
            watch(delivered)

    def _set_watches_requests(self, last_zxid: int) -> Iterator[tuple[int, bytes]]:
        """Yield the SetWatches requests that register all watches on a new connection, each of bounded size."""
        kinds: list[list[str]] = [[], [], [], [], []]
        size = 0
        for kind, path in self._registered_watches():
            kinds[kind].append(path)
            size += len(path) + 4
            if size > MAX_SET_WATCHES_BYTES:
                yield _set_watches(last_zxid, kinds)
                kinds = [[], [], [], [], []]
                size = 0
        if size:
            yield _set_watches(last_zxid, kinds)

    def _registered_watches(self) -> Iterator[tuple[int, str]]:
        """Yield (list index, server path) for each watch. The lists are data, exist, child, persistent, recursive."""
        for path in self._watches.paths_of(data=True):
            yield int(path in self._exist_watches), self._server_path(path)
        for path in self._watches.paths_of(data=False):
            yield 2, self._server_path(path)
        for kind, mode in ((3, Mode.PERSISTENT), (4, Mode.RECURSIVE)):
            for path in {path for path, _ in self._watches.persistent_watches(mode)}:
                yield kind, self._server_path(path)

    # -- reading

    async def _read(
        self, op: int, path: str, watch: Watch | None, response: Message, on_response: ResponseCallback | None
    ) -> Any:
        body = proto.build(schemas.ReadRequest, path=self._checked_server_path(path), watch=watch is not None)
        reply = await self._link.call(op, body, is_retriable=True, on_response=on_response)
        return response.parse(0, reply)[0]

    def _data_watch_callback(
        self, path: str, watch: Watch | None, *, exists: bool = False
    ) -> ResponseCallback | None:
        """Return the callback that registers a data watch when the read's response arrives.

        With `exists`, it also registers the watch if the znode is missing.
        """
        if watch is None:
            return None

        def on_response(error: int) -> None:
            if not error:
                self._exist_watches.discard(path)
            elif exists and error == NoNode.code:
                self._exist_watches.add(path)
            else:
                return
            self._watches.watch_data(path, watch)

        return on_response

    async def get(self, path: str, watch: Watch | None = None) -> tuple[bytes | None, Stat]:
        with _ErrorPath(path):
            found = await self._read(
                Op.GET_DATA, path, watch, schemas.GetDataResponse, self._data_watch_callback(path, watch)
            )
        return found.data, proto.stat_of(found.stat)

    async def exists(self, path: str, watch: Watch | None = None) -> Stat | None:
        on_response = self._data_watch_callback(path, watch, exists=True)
        try:
            found = await self._read(Op.EXISTS, path, watch, schemas.StatResponse, on_response)
        except NoNode:
            return None
        return proto.stat_of(found.stat)

    async def missing(self, paths: Iterable[str]) -> list[str]:
        calls = [
            (
                path,
                self._link.submit(
                    Op.EXISTS,
                    proto.build(schemas.ReadRequest, path=self._checked_server_path(path)),
                    is_retriable=True,
                ),
            )
            for path in paths
        ]
        found = []
        for path, call in calls:
            try:
                await self._link.wait(call)
            except NoNode:
                found.append(path)
        return found

    async def children(self, path: str, watch: Watch | None = None) -> tuple[list[str], Stat]:
        def on_response(error: int) -> None:
            if not error and watch is not None:
                self._watches.watch_children(path, watch)

        with _ErrorPath(path):
            found = await self._read(Op.GET_CHILDREN2, path, watch, schemas.GetChildren2Response, on_response)
        return found.children, proto.stat_of(found.stat)

    async def get_acl(self, path: str) -> tuple[tuple[Acl, ...], Stat]:
        found = await self._request(
            Op.GET_ACL, schemas.PathRequest, schemas.GetACLResponse, path, is_retriable=True
        )
        return proto.acl_of(found.acl), proto.stat_of(found.stat)

    async def sync(self, path: str = "/") -> None:
        await self._request(Op.SYNC, schemas.PathRequest, schemas.PathResponse, path, is_retriable=True)

    async def _request(
        self,
        op: int,
        request: Message,
        response: Message | None,
        path: str,
        *,
        is_retriable: bool = False,
        **values: Any,
    ) -> Any:
        body = proto.build(request, path=self._checked_server_path(path), **values)
        with _ErrorPath(path):
            reply = await self._link.call(op, body, is_retriable=is_retriable)
        return None if response is None else response.parse(0, reply)[0]

    # -- persistent watches

    async def add_watch(self, path: str, watch: Watch, *, recursive: bool = False) -> None:
        mode = Mode.RECURSIVE if recursive else Mode.PERSISTENT

        def on_response(error: int) -> None:
            if not error:
                self._watches.watch_persistent(path, watch, mode)

        body = proto.build(schemas.WatchesRequest, path=self._checked_server_path(path), type=int(recursive))
        await self._link.call(Op.ADD_WATCH, body, is_retriable=True, on_response=on_response)

    async def remove_watch(self, path: str, watch: Watch) -> None:
        if self._watches.remove(path, watch) and not self._watches.is_watched(path):
            with suppress(NoWatcher):
                await self._request(
                    Op.REMOVE_WATCHES,
                    schemas.WatchesRequest,
                    None,
                    path,
                    is_retriable=True,
                    type=WatcherType.ANY,
                )

    # -- writing

    async def create(
        self,
        path: str,
        data: bytes | None = None,
        *,
        ephemeral: bool = False,
        sequential: bool = False,
        acl: Sequence[Acl] = OPEN_ACL_UNSAFE,
    ) -> str:
        check_arguments(Create(path, data, ephemeral, sequential))
        body = proto.build(
            schemas.CreateRequest,
            path=self._server_path(path),
            data=data,
            acl=tuple(acl),
            flags=_flags(ephemeral, sequential),
        )
        with _ErrorPath(path):
            reply = await self._link.call(Op.CREATE, body, is_retriable=False)
        return self._client_path(schemas.PathResponse.parse(0, reply)[0].path)

    async def set(self, path: str, data: bytes | None, version: int = -1) -> Stat:
        written = await self._request(
            Op.SET_DATA, schemas.SetDataRequest, schemas.StatResponse, path, data=data, version=version
        )
        return proto.stat_of(written.stat)

    async def set_acl(self, path: str, acl: Sequence[Acl], version: int = -1) -> Stat:
        written = await self._request(
            Op.SET_ACL, schemas.SetACLRequest, schemas.StatResponse, path, acl=tuple(acl), version=version
        )
        return proto.stat_of(written.stat)

    async def delete(self, path: str, version: int = -1) -> None:
        await self._request(Op.DELETE, schemas.VersionRequest, None, path, version=version)

    async def multi(self, operations: Iterable[Step]) -> list[str | Stat | None]:
        steps = tuple(operations)
        if not steps:
            if self.closed:
                await self.sync()
            return []
        check_arguments(Multi(steps))
        body = proto.build_multi([self._step(step) for step in steps])
        reply = await self._link.call(Op.MULTI, body, is_retriable=False)
        results = list(proto.read_multi(reply, _RESULTS))
        codes = [result.error if op == Op.ERROR else 0 for op, result in results]
        failed = next((index for index, code in enumerate(codes) if code), None)
        if failed is not None:
            raise MultiError(failed, from_code(codes[failed], steps[failed].path), codes)
        return [self._result(op, result) for op, result in results]

    def _step(self, step: Step) -> tuple[int, int, bytes]:
        path = self._server_path(step.path)
        if isinstance(step, Create):
            flags = _flags(step.ephemeral, step.sequential)
            body = proto.build(schemas.CreateRequest, path=path, data=step.data, acl=step.acl, flags=flags)
            return Op.CREATE, -1, body
        if isinstance(step, SetData):
            body = proto.build(schemas.SetDataRequest, path=path, data=step.data, version=step.version)
            return Op.SET_DATA, -1, body
        op = Op.DELETE if isinstance(step, Delete) else Op.CHECK
        return op, -1, proto.build(schemas.VersionRequest, path=path, version=step.version)

    def _result(self, op: int, result: Any) -> str | Stat | None:
        if op == Op.CREATE:
            return self._client_path(result.path)
        return proto.stat_of(result.stat) if op == Op.SET_DATA else None

    async def ensure_paths(self, paths: Iterable[str]) -> None:
        """Create the missing znodes, with their parents, in one transaction."""
        wanted: dict[str, None] = {}
        for path in paths:
            check_path(path)
            wanted.update(dict.fromkeys(_with_parents(path)))
        while missing := await self.missing(wanted):
            try:
                await self.multi([Create(path) for path in missing])
            except MultiError as error:
                if not isinstance(error.error, NodeExists):  # Another client has just created it.
                    raise


_RESULTS: dict[int, Message | None] = {
    Op.CREATE: schemas.PathResponse,
    Op.SET_DATA: schemas.StatResponse,
    Op.DELETE: None,
    Op.CHECK: None,
    Op.ERROR: schemas.ErrorResponse,
}


def _set_watches(last_zxid: int, kinds: list[list[str]]) -> tuple[int, bytes]:
    """Build the request. SetWatches2 is used only if necessary, because servers before 3.6 do not support it."""
    data, exist, child, persistent, recursive = kinds
    lists: dict[str, Any] = {"data_watches": data, "exist_watches": exist, "child_watches": child}
    if not persistent and not recursive:
        return Op.SET_WATCHES, proto.build(schemas.SetWatches, relative_zxid=last_zxid, **lists)
    lists |= {"persistent_watches": persistent, "recursive_watches": recursive}
    return Op.SET_WATCHES2, proto.build(schemas.SetWatches2, relative_zxid=last_zxid, **lists)


def _flags(ephemeral: bool, sequential: bool) -> int:
    return (Flags.EPHEMERAL if ephemeral else 0) | (Flags.SEQUENTIAL if sequential else 0)


def _with_parents(path: str) -> list[str]:
    """Return the path and its ancestors from the top down, without the root."""
    found = []
    while path != "/":
        found.append(path)
        path = parent_of(path)
    return found[::-1]


class _ErrorPath:
    """A context manager that adds the path to a ZkError, because a response carries only the code."""

    def __init__(self, path: str) -> None:
        self._path = path

    def __enter__(self) -> None:
        return None

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if isinstance(error, ZkError) and error.path is None and error.code <= -100:
            error.path = self._path
            error.args = (f"{type(error).__name__} for {self._path}",)
