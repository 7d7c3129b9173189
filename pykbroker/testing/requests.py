"""What clients have asked, decoded, for the assertions of a test.

    produced = broker.requests.of(api="Produce", topic="orders")
    assert produced[0].body.acks == -1

The latest are kept, up to a number of requests and of bytes, so that a broker that runs for a long time takes no more.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import asdict, dataclass
from typing import Any

from pykbroker.api import named_resources
from pykbroker.api.named_resources import NamedPartition, Names
from pykbroker.api.served_versions import APIS as SERVED
from pykbroker.testing.given import check_type
from pykbroker.testing.loop import stood_still

APIS = frozenset(api.name for api in SERVED)
MOST_REQUESTS = 10_000
MOST_BYTES = 64 * 1024 * 1024
USUAL_BYTES = 2 * 1024  # what a request without records takes about
LONG_BYTES = 1024 * 1024  # and one that took long to read
ONLOOKER = "pykbroker-console"
"""The client id of the console in the browser: whoever looks on changes no test. Its requests are not noted, and meet no
faults."""


@dataclass(frozen=True, slots=True)
class Filter:
    """Which requests are meant; None: any. api: Kafka's name of the API ("Produce"); the others as in the request, which has
    to name them all."""

    api: str | None = None
    topic: str | None = None
    partition: int | None = None
    group: str | None = None
    client_id: str | None = None
    transactional_id: str | None = None

    def __str__(self) -> str:
        """What has to fit."""
        given = [f"{name}={value}" for name, value in asdict(self).items() if value is not None]
        return ", ".join(given) or "any"

    def takes(self, request: Request) -> bool:
        return (
            self.api in (None, request.api)
            and self.client_id in (None, request.client_id)
            and (self.group is None or self.group in request.groups)
            and (self.transactional_id is None or self.transactional_id in request.transactional_ids)
            and (not self.has_place or any(map(self.chooses, request.places)))
        )

    @property
    def has_place(self) -> bool:
        return self.topic is not None or self.partition is not None

    def chooses(self, place: NamedPartition) -> bool:
        """Is a fault meant for this partition of a request? One without partitions speaks of all."""
        return self.topic in (None, place.topic) and (
            self.partition is None or place.partition in (None, self.partition)
        )


def which(api: str | None, **about: Any) -> Filter:
    """A misspelt API would be one that nobody asks for. Raises: TypeError, ValueError."""
    __tracebackhide__ = True
    check_type(int, partition=about.get("partition"))
    check_type(str, api=api, **{name: value for name, value in about.items() if name != "partition"})
    if api is not None and api not in APIS:
        from difflib import get_close_matches

        near = get_close_matches(api, APIS, n=1)
        what = f"nearest: {near[0]}" if near else f"there are {', '.join(sorted(APIS))}"
        raise ValueError(f"{api} is not an API of this broker; {what}")
    return Filter(api, **about)


class Request:
    """One request. api, version, client_id, at_ms: the broker's time when it came. peer: HOST:PORT of who sent it.

    body: with the fields of Kafka's message in snake_case (`body.acks`), as in wire/messages. faults: kinds of the faults
    that it met. errors: names of those in its answer, each once; none yet while it waits for that.
    """

    __slots__ = ("_names", "api", "at_ms", "body", "client_id", "errors", "faults", "peer", "size", "version")

    def __init__(
        self,
        api: str,
        version: int,
        client_id: str | None,
        peer: str,
        at_ms: int,
        body: Any,
        names: Names,
        size: int,
    ) -> None:
        self.api = api
        self.version = version
        self.client_id = client_id
        self.peer = peer
        self.at_ms = at_ms
        self.body = body
        self.faults: tuple[str, ...] = ()
        self.errors: tuple[str, ...] = ()
        self.size = size
        self._names = names

    @property
    def places(self) -> list[NamedPartition]:
        """(topic, partition) of all that it names."""
        return list(named_resources.places(self.body, self._names))

    @property
    def topics(self) -> list[str]:
        return list(dict.fromkeys(place.topic for place in self.places))

    @property
    def groups(self) -> list[str]:
        return list(named_resources.groups(self.body))

    @property
    def transactional_ids(self) -> list[str]:
        return list(named_resources.transactional_ids(self.body))

    def __repr__(self) -> str:
        about = [f"{topic}" if index is None else f"{topic}-{index}" for topic, index in self.places[:5]]
        about += self.groups[:5] + self.transactional_ids[:5]
        met = f" ({', '.join(self.faults)})" if self.faults else ""
        told = f": {', '.join(self.errors[:5])}" if self.errors else ""
        who = self.client_id or self.peer
        return f"<{' '.join([self.api, f'v{self.version}', *about])} from {who}{met}{told}>"


class Requests:
    """The latest requests, oldest first. The broker adds to them while a test looks.

    on_evict: called with each request that is dropped to make room, or by `clear`.
    """

    def __init__(self) -> None:
        self._all: deque[Request] = deque()
        self._bytes = 0
        self._forgotten = 0
        self.on_evict: Callable[[Request], object] = lambda request: None
        self._news = threading.Condition()

    def add(self, request: Request) -> None:
        with self._news:
            self._all.append(request)
            self._bytes += request.size
            while len(self._all) > MOST_REQUESTS or self._bytes > MOST_BYTES:
                oldest = self._all.popleft()
                self.on_evict(oldest)
                self._bytes -= oldest.size
                self._forgotten += 1
            self._news.notify_all()

    def of(self, api: str | None = None, **about: Any) -> list[Request]:
        """Those of an API, topic, partition, group, client_id, transactional_id; see Filter. Raises: ValueError."""
        __tracebackhide__ = True
        return self._that_fit(which(api, **about))

    def _that_fit(self, wanted: Filter) -> list[Request]:
        return [each for each in self if wanted.takes(each)]

    def wait(
        self, api: str | None = None, *, count: int = 1, timeout: float = 10.0, **about: Any
    ) -> list[Request]:
        """As `of`, when there are `count` of them. Raises: TimeoutError after so many seconds, ValueError."""
        __tracebackhide__ = True
        wanted = which(api, **about)
        with self._news:
            if not self._news.wait_for(lambda: len(self._that_fit(wanted)) >= count, timeout):
                found = len(self._that_fit(wanted))
                raise TimeoutError(
                    f"{found} of {count} requests came in {timeout:g} s ({wanted}){stood_still()}"
                )
            return self._that_fit(wanted)

    def numbered(self) -> list[tuple[int, Request]]:
        """Each with a number of its own, by which it can be found again."""
        with self._news:
            return list(enumerate(self._all, self._forgotten))

    def clear(self) -> None:
        with self._news:
            for request in self._all:
                self.on_evict(request)
            self._forgotten += len(self._all)
            self._all.clear()
            self._bytes = 0

    def __iter__(self) -> Iterator[Request]:
        with self._news:
            return iter(list(self._all))

    def __len__(self) -> int:
        return len(self._all)

    def __getitem__(self, index: int) -> Request:
        return self._all[index]


def size_of(body: Any, is_long: bool) -> int:
    """Bytes that it takes in memory, more or less: the records, and something for the rest."""
    records = sum(
        len(partition.records or b"")
        for topic in getattr(body, "topic_data", ())
        for partition in topic.partition_data
    )
    return records + (LONG_BYTES if is_long else USUAL_BYTES)
