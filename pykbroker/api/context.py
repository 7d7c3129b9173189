"""The context that a handler receives together with its request.

A `Context` describes one request, and its `ClientState` has what lasts as long as the connection. A connection reuses the
context for its next request, so a handler must not keep it after it has responded. Only a pipelined request is still under
way then: it keeps its context, and the next request gets a new one.

The context's coroutine methods are the ways in which a handler can wait before it has a task (api/dispatching/eager.py).

Kafka counterpart: RequestContext.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol, TypeVar, TypeVarTuple

from pykbroker.api.delayed.delayed_operations import DelayedOperation
from pykbroker.api.dispatching.eager import move_to_task
from pykbroker.api.dispatching.long_requests import RequestThreads, Steps, run_cooperatively, run_inline
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.core.security.operations import AclOperation, ResourceType
from pykbroker.server.controller.topic_admin import no_quota
from wire.schema import WireStruct

if TYPE_CHECKING:
    from pykbroker.api.services import Services
    from pykbroker.core.coordinator_machine import CommandWithResult
    from pykbroker.core.fetch_sessions import SessionKey, SessionPartition
    from pykbroker.server.coordinators.coordinator import Coordinator
    from pykbroker.server.net.connection import Connection
    from pykbroker.server.partitions.partition import Partition
    from pykbroker.server.partitions.waiters import RequestWaiter
    from wire.messages.fetch import FetchRequest
    from wire.messages.metadata import MetadataResponseBroker
    from wire.messages.share_fetch import ShareFetchRequest

    BrokerList = tuple[list[MetadataResponseBroker], frozenset[int]]

MAX_LOGGED_CLIENT_ID_CHARS = 200

T = TypeVar("T")
Result = TypeVar("Result")
Arguments = TypeVarTuple("Arguments")
AnyFetch = TypeVar("AnyFetch", "FetchRequest", "ShareFetchRequest")

HandlerResult = WireStruct | DelayedOperation[Any] | None
"""The response, an operation that will have it, or None if the client expects no response."""
Handler = Callable[["Context", Any], Coroutine[object, None, HandlerResult]]
"""A function that takes a request, whose class depends on the API. Its coroutine can start without a task."""


class HandlerQuotas(Protocol):
    """The part of a request's quota accounting that handlers use (`QuotaUsage` in api/quotas/request_quotas.py)."""

    @property
    def has_mutation_quota(self) -> bool: ...
    def begin_fetch(self, request: AnyFetch, is_follower: bool) -> AnyFetch: ...
    def throttle_fetch(self, count: int) -> bool: ...
    def charge_fetched(self, count: int) -> None: ...
    def charge_mutations(self, is_strict: bool, count: int) -> None: ...


def ignore_warning(_connection: Connection, _what: str, _reason: str) -> None:
    """Discard a warning about a client. This is the default for contexts that tests create."""


class ClientState:
    """What the handlers remember between the requests of one connection.

    Attributes:
        skips_idle_partitions: A fetch session does not read the partitions that have not changed.
        broker_list_cache: The image's brokers, and the broker list for Metadata responses that was built from
            them for this client.
        fetch_waiter: The waiter of the last cached Fetch, which may still be registered with its partitions.
        follower_progress: What the last response reported to a follower that got no fetch session.
        has_fetched_nothing: The last Fetch found no records, and included a leader that is cut off
            (api/metadata/stranded_clients.py).
        rejected_by: Such a leader, if it has rejected a request since the last Metadata request.
        is_served_alone: The connection has used a partition of which this broker is the only ISR member.
        first_request_ms: The monotonic time of the connection's first request.
        backlog_allowance_bytes: What it may still write above a backlog's bound (producing/backpressure.py).
        software: The name and version of the client software, from ApiVersions.
    """

    __slots__ = (
        "backlog_allowance_bytes",
        "broker_list_cache",
        "fetch_waiter",
        "first_request_ms",
        "follower_progress",
        "has_fetched_nothing",
        "is_served_alone",
        "rejected_by",
        "skips_idle_partitions",
        "software",
    )

    def __init__(self, connection: Connection) -> None:
        self.skips_idle_partitions = True
        self.broker_list_cache: tuple[object, BrokerList] | None = None
        self.fetch_waiter: RequestWaiter | None = None
        self.follower_progress: dict[SessionKey, SessionPartition] | None = None
        self.has_fetched_nothing = False
        self.rejected_by: Partition | None = None
        self.is_served_alone = False
        self.first_request_ms = connection.last_active_ms
        self.backlog_allowance_bytes = 0
        self.software = ("unknown", "unknown")


class Context:
    """The broker, the connection and the header of the current request.

    Attributes:
        version: The request's API version.
        request_bytes: The size of its frame.
        began_ns: The work clock at its arrival, if the API has observers.
        recorded: What a test broker has recorded of it.
        has_task: The handler runs in a task of its own. That is false only inside `eager.start`.
        is_large: The request or its response is large, so slow steps run in worker threads.
        is_pipelined: The connection's next request starts before this one has its response, and needs another context.
        quota_usage: The request's quota accounting, or None while no quotas exist.
        warn_about_client: Logs a rate-limited warning about the client.
    """

    __slots__ = (
        "_threads",
        "_time_slice",
        "began_ns",
        "broker",
        "client",
        "client_id",
        "connection",
        "correlation_id",
        "has_task",
        "is_large",
        "is_pipelined",
        "quota_usage",
        "recorded",
        "request_bytes",
        "version",
        "warn_about_client",
    )

    def __init__(
        self,
        broker: Services,
        connection: Connection,
        client: ClientState | None = None,
        threads: RequestThreads | None = None,
        warn_about_client: Callable[[Connection, str, str], None] = ignore_warning,
    ) -> None:
        self.broker = broker
        self.connection = connection
        self.client = client or ClientState(connection)
        self.version = 0
        self.client_id: str | None = None
        self.correlation_id = self.request_bytes = self.began_ns = 0
        self.recorded: Any = None
        self.has_task = True
        self.is_large = False
        self.is_pipelined = False
        self.quota_usage: HandlerQuotas | None = None
        self._threads = threads
        self._time_slice: TimeSlice | None = None
        self.warn_about_client = warn_about_client

    def allows(self, operation: AclOperation, kind: ResourceType, name: str) -> bool:
        """Return whether the client may perform the operation on the resource.

        Handlers need this only for resources that the request does not name. api/security/authorization.py has
        already checked the others.
        """
        rights = self.broker.client_authorizer
        return rights is None or rights.allows(self.connection, operation, kind, name)

    def describe_client(self) -> str:
        """Return the client's ID, principal and address, for the log. It is the same for all of its connections."""
        client_id = (self.client_id or "")[:MAX_LOGGED_CLIENT_ID_CHARS]
        return f"client {client_id!r} ({self.connection.principal} at {self.connection.peer_host})"

    def topic_name(self, topic_id: bytes) -> str | None:
        """Return the name to authorize for a topic ID, or None if it is unknown. Worker threads may call this.

        A broker hosts the replicas of a new topic before its metadata has that topic, and those of a deleted one afterwards.
        """
        broker = self.broker
        return broker.metadata.image.topic_names.get(topic_id) or broker.replicas.hosted_topic_name(topic_id)

    def topic_authorizer(self, operation: AclOperation) -> Callable[[str], bool] | None:
        """Return a predicate that authorizes the operation by topic name, or None if there is no authorizer.

        Unlike the context, the predicate may be kept after the request.
        """
        rights = self.broker.client_authorizer
        if rights is None:
            return None
        return partial(rights.allows, self.connection, operation, ResourceType.TOPIC)

    def mutation_quota(self, strict_since: int) -> Callable[[int], None]:
        """Return a function that charges a number of partitions against the controller mutation quota.

        It is called before the partitions are created or deleted. From request version `strict_since` on, it
        raises THROTTLING_QUOTA_EXCEEDED if the quota is used up. Older clients do not know that error, so they
        proceed and are throttled afterwards.
        """
        return (
            no_quota
            if self.quota_usage is None
            else partial(self.quota_usage.charge_mutations, self.version >= strict_since)
        )

    async def run_in_task(self, function: Callable[[*Arguments], Awaitable[T]], *arguments: *Arguments) -> T:
        """Await a function that may use Trio, after moving the handler to a task if it has none yet."""
        if not self.has_task:
            await move_to_task()
            self._time_slice = None
        return await function(*arguments)

    async def run_in_thread(self, work: Callable[[*Arguments], T], *arguments: *Arguments) -> T:
        """Run `work` in a worker thread and mark the request as large. `work` may read only data that does not change."""
        self.is_large = True
        threads = self._threads = self._threads or RequestThreads()
        return await self.run_in_task(partial(threads.run, work, *arguments))

    async def run_decompression(self, work: Callable[[int], T], limit: int) -> T:
        """Like `run_in_thread`, for `RequestThreads.run_decompression`."""
        self.is_large = True
        threads = self._threads = self._threads or RequestThreads()
        return await self.run_in_task(threads.run_decompression, work, limit)

    async def maybe_offload(
        self, work: Callable[[*Arguments], T], *arguments: *Arguments, is_large: bool = False
    ) -> T:
        """Run `work` in a worker thread if the request is large or `is_large` is set, and at once otherwise."""
        if is_large or self.is_large:
            return await self.run_in_thread(work, *arguments)
        return work(*arguments)

    async def run_steps(self, steps: Steps[T]) -> T:
        """Run the steps on the event loop. If the request is large, other tasks run in between."""
        if self.is_large:
            return await self.run_in_task(run_cooperatively, self.broker.clock, steps)
        return run_inline(steps)

    async def yield_if_due(self) -> None:
        """Let other tasks run once per millisecond. Call this between the steps of long work."""
        await self.run_in_task(self._yield_if_due)

    async def _yield_if_due(self) -> None:
        self._time_slice = self._time_slice or TimeSlice(self.broker.clock)
        await self._time_slice.yield_if_due()

    async def call_coordinator(
        self, coordinator: Coordinator[Any, Any], key: str, command: CommandWithResult[Result]
    ) -> Result:
        """Submit one command to the coordinator of a group or transactional ID, and return its result.

        Raises:
            ApiError: See `Coordinator.post`.
        """
        pending = coordinator.post(key, command)
        return pending.result if pending.is_done else await self.run_in_task(pending.wait)

    @property
    def controller_id(self) -> int:
        """The controller ID to report. Worker threads must not read it, because it depends on Trio's clock."""
        return self.broker.controller_id

    def endpoint(self, broker_id: int) -> tuple[str, int] | None:
        """Return a broker's host and port on this client's listener, or None if the broker has no such listener.

        Without advertised.listeners, this broker reports the address that the client connected to. That is correct for
        0.0.0.0, for port 0 and on several networks. A listener that is bound to a host name reports that name.
        """
        broker = self.broker
        connection = self.connection
        if broker_id == broker.id and not broker.advertises:
            return connection.local_host, connection.local_port
        image = broker.metadata.image.brokers.get(broker_id)
        if image is None:
            return None
        for endpoint in image.endpoints:
            if endpoint.listener == connection.listener:
                translated = broker.world.network.translated_address(
                    connection.local_host, broker_id, endpoint.listener
                )
                return translated or (endpoint.host, endpoint.port)
        return None
