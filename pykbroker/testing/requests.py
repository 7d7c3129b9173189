"""Records the decoded requests of clients, for a test's assertions."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict, dataclass
from difflib import get_close_matches
from itertools import islice
from typing import Any

from pykbroker.api.security import named_resources
from pykbroker.api.security.named_resources import NamedPartition, TopicNames
from pykbroker.api.served_versions import APIS as SERVED
from pykbroker.server.peers.client_ids import is_broker_client
from pykbroker.testing.arguments import check_type
from pykbroker.testing.filter_fields import explain_mismatch
from pykbroker.testing.hosting.loop import blocked_loop_hint
from pykbroker.testing.mistakes import warn
from pykbroker.testing.request_failures import Failure, failures_in
from wire.contents import errors_in

APIS = frozenset(api.name for api in SERVED)
SERVED_BY_NAME = {api.name: api for api in SERVED}
MAX_REQUESTS = 10_000
MAX_FAILURES = 10  # per request
MAX_BYTES = 64 * 1024 * 1024
TYPICAL_REQUEST_BYTES = 2 * 1024  # The approximate size of the objects of a request.
LARGE_REQUEST_BYTES = 1024 * 1024  # The estimate for a large request.


@dataclass(frozen=True, slots=True)
class Filter:
    """Selects the requests that match all fields that are not None. `api` is Kafka's name of the API, such as "Produce"."""

    api: str | None = None
    topic: str | None = None
    partition: int | None = None
    group: str | None = None
    client_id: str | None = None
    transactional_id: str | None = None

    def __str__(self) -> str:
        given = [f"{name}={value}" for name, value in asdict(self).items() if value is not None]
        return ", ".join(given) or "any"

    def matches(self, request: Request) -> bool:
        if self.api is not None and self.api != request.api:
            return False
        if self.client_id not in (None, request.client_id):
            return False
        if self.group is not None and self.group not in request.groups:
            return False
        if self.transactional_id is not None and self.transactional_id not in request.transactional_ids:
            return False
        if self.has_topic_or_partition:
            return any(map(self.matches_partition, request.topic_partitions))
        return True

    @property
    def has_topic_or_partition(self) -> bool:
        return self.topic is not None or self.partition is not None

    def matches_partition(self, place: NamedPartition) -> bool:
        """Return whether a partition of a request is selected. An entry without a partition stands for all of its topic."""
        matches_topic = self.topic in (None, place.topic)
        matches_index = self.partition is None or place.partition in (None, self.partition)
        return matches_topic and matches_index


def make_filter(api: str | None, **filters: Any) -> Filter:
    """Create a filter. Reject an unknown API or a wrong type, which would otherwise never match."""
    __tracebackhide__ = True
    check_type(int, partition=filters.get("partition"))
    check_type(str, api=api, **{name: value for name, value in filters.items() if name != "partition"})
    if api is not None and api not in APIS:
        similar = get_close_matches(api, APIS, n=1)
        hint = f"did you mean {similar[0]}?" if similar else f"the APIs are {', '.join(sorted(APIS))}"
        raise ValueError(f"{api} is not an API of this broker; {hint}")
    selection = Filter(api, **filters)
    if api is not None and (reason := explain_mismatch([api], selection)):
        warn(f"the filter ({selection}) can never match: {reason}")
    return selection


class Request:
    """A request that a client has sent.

    Attributes:
        api: Kafka's name of the API, such as "Produce".
        version: The API version.
        client_id: The client ID, or None.
        peer: The client's HOST:PORT.
        at_ms: The broker's time when the request arrived, in milliseconds since the Unix epoch.
        body: The decoded request, with Kafka's field names in snake_case, such as `body.acks`.
        faults: The kinds of the faults that affected it.
        errors: The distinct error names in its response, such as "MESSAGE_TOO_LARGE". It is empty until the response exists.
    """

    __slots__ = (
        "_body",
        "_failures",
        "_missing_topics",
        "_names",
        "api",
        "at_ms",
        "client_id",
        "errors",
        "faults",
        "peer",
        "size",
        "version",
    )

    def __init__(
        self,
        api: str,
        version: int,
        client_id: str | None,
        peer: str,
        at_ms: int,
        body: Any,
        names: TopicNames,
        size: int,
    ) -> None:
        self.api = api
        self.version = version
        self.client_id = client_id
        self.peer = peer
        self.at_ms = at_ms
        self._body = body
        self.faults: tuple[str, ...] = ()
        self.errors: tuple[str, ...] = ()
        self._failures: tuple[Failure, ...] = ()
        self.size = size
        self._names = names
        self._missing_topics: Sequence[str] = ()

    @property
    def failures(self) -> tuple[Failure, ...]:
        """The first errors of the response, each with its resource and the broker's message.

        :meta private:
        """
        return self._failures

    def record_errors(self, response: Any) -> None:
        """Set `errors` and `failures` from the response.

        :meta private:
        """
        if errors := errors_in(response):
            self._failures = tuple(islice(failures_in(response, self._names), MAX_FAILURES))
            self.errors = tuple(dict.fromkeys(errors))

    def record_rejection(self, error: str, reason: str) -> None:
        """Set `errors` and `failures` for a request that has failed as a whole.

        :meta private:
        """
        self._failures = (Failure("", error, reason),)
        self.errors = (error,)

    @property
    def missing_topics(self) -> Sequence[str]:
        """The topics that a Metadata request would auto-create.

        :meta private:
        """
        return self._missing_topics

    @property
    def body(self) -> Any:
        """See the class.

        :meta private:
        """
        body = self._body
        if isinstance(body, bytes):  # The broker did not have to decode it.
            request_class, _ = SERVED_BY_NAME[self.api].messages()
            body, _ = request_class.parse(self.version, body)
            self._body = body
        return body

    @body.setter
    def body(self, body: Any) -> None:
        self._body = body

    @property
    def is_from_broker(self) -> bool:
        """Whether another broker of the cluster sent it."""
        return is_broker_client(self.client_id)

    @property
    def topic_partitions(self) -> list[NamedPartition]:
        """The (topic, partition) pairs that the request names. The partition is None if it names only a topic."""
        return list(named_resources.named_partitions(self.body, self._names))

    @property
    def topics(self) -> list[str]:
        """The topics that the request names."""
        return list(dict.fromkeys(entry.topic for entry in self.topic_partitions))

    @property
    def groups(self) -> list[str]:
        """The groups that the request names."""
        return list(named_resources.groups(self.body))

    @property
    def transactional_ids(self) -> list[str]:
        """The transactional IDs that the request names."""
        return list(named_resources.transactional_ids(self.body))

    def __repr__(self) -> str:
        subjects = [
            f"{topic}" if index is None else f"{topic}-{index}" for topic, index in self.topic_partitions[:5]
        ]
        subjects += self.groups[:5] + self.transactional_ids[:5]
        faults = f" ({', '.join(self.faults)})" if self.faults else ""
        errors = f": {', '.join(self.errors[:5])}" if self.errors else ""
        client = self.client_id or self.peer
        summary = " ".join([self.api, f"v{self.version}", *subjects])
        return f"<{summary} from {client}{faults}{errors}>"


class Requests:
    """The recent requests of clients, oldest first: `broker.requests`. It supports iteration, indexing and `len`.

    It holds at most 10,000 requests and about 64 MiB.
    Of a SASL exchange, it has only a request that fails, with an empty body.
    """

    def __init__(self) -> None:
        self._all: deque[Request] = deque()
        self._bytes = 0
        self._evicted_count = 0
        # Called with each request that is dropped, because of the limits or by `clear`.
        self.on_evict: Callable[[Request], object] = lambda request: None
        self._lock = threading.RLock()
        self._changed = threading.Condition(self._lock)
        self._wait_count = 0

    def add(self, request: Request) -> None:
        """Record a request.

        :meta private:
        """
        with self._lock:
            self._all.append(request)
            self._bytes += request.size
            while len(self._all) > MAX_REQUESTS or self._bytes > MAX_BYTES:
                oldest = self._all.popleft()
                self.on_evict(oldest)
                self._bytes -= oldest.size
                self._evicted_count += 1
            if self._wait_count:
                self._changed.notify_all()

    def of(self, api: str | None = None, **filters: Any) -> list[Request]:
        """Return the requests that match `api` and all `filters`: topic, partition, group, client_id, transactional_id."""
        __tracebackhide__ = True
        return self._matching(make_filter(api, **filters))

    def _matching(self, selection: Filter) -> list[Request]:
        return [each for each in self if selection.matches(each)]

    def wait(
        self, api: str | None = None, *, count: int = 1, timeout: float = 10.0, **filters: Any
    ) -> list[Request]:
        """Wait until `count` requests match as in `of`, and return all that match, or raise TimeoutError."""
        __tracebackhide__ = True
        selection = make_filter(api, **filters)
        with self._changed:
            self._wait_count += 1
            try:
                has_arrived = self._changed.wait_for(lambda: len(self._matching(selection)) >= count, timeout)
            finally:
                self._wait_count -= 1
            if not has_arrived:
                found = len(self._matching(selection))
                raise TimeoutError(
                    f"{found} of {count} requests arrived within {timeout:g} s ({selection}){blocked_loop_hint()}"
                )
            return self._matching(selection)

    @property
    def next_number(self) -> int:
        """The number that `numbered` will give the next request.

        :meta private:
        """
        with self._lock:
            return self._evicted_count + len(self._all)

    def numbered(self) -> list[tuple[int, Request]]:
        """Return each request with a sequence number that identifies it.

        :meta private:
        """
        with self._changed:
            return list(enumerate(self._all, self._evicted_count))

    def clear(self) -> None:
        """Discard the recorded requests."""
        with self._changed:
            for request in self._all:
                self.on_evict(request)
            self._evicted_count += len(self._all)
            self._all.clear()
            self._bytes = 0

    def __iter__(self) -> Iterator[Request]:
        with self._changed:
            return iter(list(self._all))

    def __len__(self) -> int:
        return len(self._all)

    def __getitem__(self, index: int) -> Request:
        return self._all[index]
