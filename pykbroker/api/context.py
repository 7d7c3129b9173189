"""The context that a handler receives together with its request.

Each connection has one `Context` and reuses it, since its requests are handled strictly in sequence. A handler must not
keep the context after it has responded.

Kafka counterpart: RequestContext.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol, TypeVar, TypeVarTuple, Union

from pykbroker.api.long_requests import RequestThreads
from pykbroker.core.security.operations import AclOperation, Kind
from pykbroker.server.controller.topic_admin import unbounded

if TYPE_CHECKING:
    from pykbroker.api.services import Services
    from pykbroker.core.coordinator_machine import AnsweredCommand
    from pykbroker.server.coordinators.coordinator import Coordinator
    from pykbroker.server.coordinators.pending_answers import Early, Pending
    from pykbroker.server.net.connection import Connection
    from wire.messages.fetch import FetchRequest
    from wire.messages.metadata import MetadataResponseBroker
    from wire.messages.share_fetch import ShareFetchRequest

T = TypeVar("T")
Result = TypeVar("Result")
Arguments = TypeVarTuple("Arguments")

AtOnceOrLater = Union[T, Coroutine[Any, Any, T]]  # noqa: UP007 - mypy takes T | ... for no type
"""A handler's return type: the response, or a coroutine that returns it."""


def ignore_warning(_connection: Connection, _what: str, _reason: str) -> None:
    """Discard a warning about a client. This is the default for contexts that tests create."""


class Cost(Protocol):
    """The quota accounting of one request, as handlers and the dispatcher use it (request_costs.py)."""

    @property
    def bounds_changes(self) -> bool: ...
    def begin_fetch(self, request: FetchRequest | ShareFetchRequest, follows: bool) -> None: ...
    def holds_back(self, count: int) -> bool: ...
    def took(self, count: int) -> None: ...
    def mutate(self, is_told: bool, count: int) -> None: ...
    def settle(self, key: int, request: Any) -> int: ...


class Context:
    """The broker, the connection and the header of the current request.

    Attributes:
        version: The request's API version.
        is_large: The request or its response is large, so slow steps run in worker threads.
        broker_list_cache: The image's brokers, and the broker list for Metadata responses that was built from them for this
            client.
        quota_usage: The request's quota accounting, or None while no quotas exist.
        software: The name and version of the client software, from ApiVersions.
        warn_about_client: Logs a rate-limited warning about the client.
    """

    __slots__ = (
        "_threads",
        "broker",
        "client_id",
        "complain",
        "connection",
        "correlation_id",
        "cost",
        "is_long",
        "reached",
        "software",
        "version",
    )

    def __init__(
        self,
        broker: Services,
        connection: Connection,
        threads: RequestThreads | None = None,
        complain: Callable[[Connection, str, str], None] = ignore_warning,
    ) -> None:
        self.broker = broker
        self.connection = connection
        self.version = 0
        self.client_id: str | None = None
        self.correlation_id = 0
        self.is_long = False
        self.reached: tuple[object, tuple[list[MetadataResponseBroker], frozenset[int]]] | None = None
        self.cost: Cost | None = None
        self.software = ("unknown", "unknown")
        self._threads = threads
        self.complain = complain

    def allows(self, operation: AclOperation, kind: Kind, name: str) -> bool:
        """Return whether the client may perform the operation on the resource.

        Handlers need this only for resources that the request does not name. gate.py has already checked the others.
        """
        rights = self.broker.rights
        return rights is None or rights.allows(self.connection, operation, kind, name)

    def allowed_topics(self, operation: AclOperation) -> Callable[[str], bool] | None:
        """Return a predicate that authorizes the operation by topic name, or None if there is no authorizer.

        Unlike the context, the predicate may be kept after the request.
        """
        rights = self.broker.rights
        if rights is None:
            return None
        return partial(rights.allows, self.connection, operation, Kind.TOPIC)

    def changes_topics(self, told_since: int) -> Callable[[int], None]:
        """Return a function that charges a number of partitions against the controller mutation quota.

        It is called before the partitions are created or deleted. From request version `strict_since` on, it raises
        THROTTLING_QUOTA_EXCEEDED if the quota is used up. Older clients do not know that error, so they proceed and are
        throttled afterwards.
        """
        return unbounded if self.cost is None else partial(self.cost.mutate, self.version >= told_since)

    async def run_in_thread(self, work: Callable[[*Arguments], T], *arguments: *Arguments) -> T:
        """Run `work` in a worker thread and mark the request as large. `work` may read only data that does not change."""
        self.is_long = True
        threads = self._threads = self._threads or RequestThreads()
        return await threads.run(work, *arguments)

    async def compute(self, work: Callable[[*Arguments], T], *arguments: *Arguments) -> T:
        """Run `work` in a worker thread if the request is large, and inline otherwise."""
        return await self.run_in_thread(work, *arguments) if self.is_long else work(*arguments)

    def ask(
        self,
        coordinator: Coordinator[Any, Any],
        key: str,
        command: AnsweredCommand[Result],
        answer: Callable[[Result], T],
        is_long: Callable[[Result], bool] = lambda _: False,
    ) -> AtOnceOrLater[T]:
        """Submit one command to the coordinator of a group or transactional ID, and return the handler's response.

        Args:
            respond: Builds the response from the coordinator's result.
            is_large: Returns whether a result is large. If such a result had to be awaited, a worker thread builds the
                response.

        Raises:
            ApiError: See `Coordinator.post`.
        """
        pending = coordinator.post(key, command)
        return answer(pending.result) if pending.is_answered else self._await_result(pending, answer, is_long)

    async def _await_result(
        self,
        pending: Pending[Result] | Early[Result],
        respond: Callable[[Result], T],
        is_large: Callable[[Result], bool],
    ) -> T:
        result = await pending.wait()
        self.is_long = self.is_long or is_large(result)
        return await self.compute(respond, result)

    @property
    def controller_id(self) -> int:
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
                return endpoint.host, endpoint.port
        return None
