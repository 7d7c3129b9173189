"""A broker in a thread of this process, beside a test's own code: real sockets, and a clock that can be moved by days.

    with Broker() as broker:
        producer = KafkaProducer(bootstrap_servers=broker.bootstrap_servers)
        ...
        broker.clock.advance(days=7)

Its data are in memory unless a directory is given. All work is done on its one loop, also what would block elsewhere:
so it is known when everything that was due is done (clock.py). Methods are called from any other thread, also from one
that runs asyncio or Trio: what they ask for takes a millisecond or so, and never waits for the caller's loop.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Coroutine, Mapping
from types import TracebackType
from typing import TYPE_CHECKING, Any, Literal, TypeVar, overload

from pykbroker.broker import Broker as Server
from pykbroker.config.given import name_of
from pykbroker.config.loading import checked, security_warnings
from pykbroker.config.paths import DataPaths, of_data_dir
from pykbroker.machine.clock import SystemClock
from pykbroker.machine.files import DiskFiles
from pykbroker.program_log import NAMED_BROKER, get_logger
from pykbroker.testing import contents
from pykbroker.testing.clock import TestClock, VirtualClock
from pykbroker.testing.connected import Connected
from pykbroker.testing.contents import Data, Group, Headers, StoredRecord, Topic
from pykbroker.testing.disk import MemoryDisk
from pykbroker.testing.faults import Faults
from pykbroker.testing.given import check_type, settings_as_text, warn_of_unknown
from pykbroker.testing.lives import IsDown, Lives
from pykbroker.testing.logins import client_settings, protection
from pykbroker.testing.loop import Loop, stood_still
from pykbroker.testing.programs import LastTest
from pykbroker.testing.requests import Requests

if TYPE_CHECKING:
    from pykbroker.config.listeners import ListenerAddress
    from pykbroker.machine.network import Network
    from pykbroker.registry.registry import Registry
    from pykbroker.testing.decoded import DecodedRecord

HOST = "127.0.0.1"
IN_MEMORY = DataPaths(("/pykbroker/log",), "/pykbroker/zk")
PATIENCE_S = 10.0

# One partition is as good as fifty for a test, and faster; and a client that is silent while days are jumped over keeps its
# connection.
SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "connections.max.idle.ms": "-1",
    "max.incremental.fetch.session.cache.slots": "0",  # each Fetch names its topics, so that faults find them
}

SCHEMAS = "_schemas"

T = TypeVar("T")


class Broker:
    """Serves from its making on, until `stop` or the end of its `with` or `async with`.

    settings: by Kafka's names; numbers and booleans may be Python's. data_dir: where its data lie, which the next broker may
    find there; None: in memory.
    port: 0 picks one. sasl, tls, users: how clients have to log in (logins.py), which `client_settings` tells them. name:
    stands in the lines of the log that are about it. emulate: the Apache Kafka release to behave like, such as "3.9".
    Raises: StartError (ConfigError for a wrong value), ValueError.

    clock: its time, which `clock.advance(days=7)` moves on. requests: what clients have asked. faults: what is to go
    wrong, as `broker.faults.on(api="Produce", nth=3).fail("NOT_LEADER_OR_FOLLOWER")`.
    """

    _network: Network | None = None  # a subclass may replace these two
    _memory_paths = IN_MEMORY

    def __init__(
        self,
        settings: Mapping[str, object] | None = None,
        *,
        port: int = 0,
        data_dir: str | None = None,
        sasl: str | None = None,
        tls: bool = False,
        users: Mapping[str, str] | None = None,
        name: str | None = None,
        emulate: str | None = None,
    ) -> None:
        self._thread = "pykbroker" if name is None else f"{NAMED_BROKER}{name}"
        given = {name_of(name): value for name, value in settings_as_text(settings).items()}
        given |= settings_as_text({"pykbroker.emulate": emulate})
        warn_of_unknown(given)
        self._protection = protection(sasl, tls, users)
        own = {"listeners": f"{self._protection.protocol}://{HOST}:{port}"} | self._protection.settings()
        self._settings = own | SETTINGS | given
        config = checked(self._settings, {})
        if logging.getLogger(
            "pykbroker"
        ).propagate:  # Otherwise a command has logged these with their origins.
            for warning in security_warnings(config, self._settings):
                get_logger(__name__).warning("%s", warning)
        self._data_dir = data_dir
        self.requests = Requests()
        self.faults = Faults(self.requests)
        self._last_test = LastTest()
        self._connected = Connected()
        self._registry: Registry | None = None
        self._registry_url = ""
        self._begin()

    def _begin(self) -> None:
        """Raises: StartError."""
        time = VirtualClock(SystemClock().now_ms(), rate=1.0, jumps=False, seed=None)
        self.clock = TestClock(
            time, self._ask, lambda seconds: self._connected.postpone(self._server, seconds)
        )
        files = MemoryDisk(now_ms=time.now_ms) if self._data_dir is None else DiskFiles()
        paths = self._memory_paths if self._data_dir is None else of_data_dir(self._data_dir)
        around = self.faults.around, self._last_test.around, self._connected.around
        self._lives = Lives(self._settings, paths, files, time, *around, network=self._network)
        self.faults.attach(self._lives, self._ask)
        self._loop = Loop(self._lives.run, time, self._thread)
        self._first_settings = self._server.metadata.image.configs

    @property
    def _server(self) -> Server:
        return self._lives.server

    @property
    def bootstrap_servers(self) -> str:
        """HOST:PORT, as clients take it."""
        return f"{HOST}:{self._server.ports.sockets[0][1].port}"

    @property
    def listeners(self) -> list[ListenerAddress]:
        """The name, host, port and security protocol of each listener."""
        return [address._replace(port=socket.port) for address, socket in self._server.ports.sockets]

    def client_settings(self, library: str = "confluent-kafka", *, user: str | None = None) -> dict[str, Any]:
        """All that a client needs to connect and to log in, as that library takes it: "confluent-kafka" (and whatever else
        is made of librdkafka), "kafka-python", "aiokafka" or "java". user: the first one if None. Raises: ValueError.
        """
        __tracebackhide__ = True
        return client_settings(self.bootstrap_servers, self._protection, library, user)

    @property
    def schema_registry_url(self) -> str:
        """Of a schema registry that is this broker's own, with Confluent's interface. It runs from the first request on.

        It wants the same login as the broker, which stands in the URL, and the same TLS. Raises: StartError.
        """
        if self._registry is None:
            self.open_schema_registry()
        return self._registry_url

    @property
    def has_schema_registry(self) -> bool:
        """Whether it runs already."""
        return self._registry is not None

    def open_schema_registry(self, port: int = 0, host: str = HOST) -> None:
        """Where it is to be found; port 0 picks one. Raises: StartError."""
        from pykbroker.testing.schema_registry import registry_of

        found = registry_of(self.bootstrap_servers, self._protection, port, host, self.faults.meet_registry)
        self._registry, self._registry_url = found

    @property
    def is_running(self) -> bool:
        """It is not while it has been killed (`faults.down`)."""
        return self._lives.is_up

    @property
    def has_clients(self) -> bool:
        """Whether one is connected."""
        return any(listener.connections for listener in self._server.ports.listeners)

    # -- what is in it -------------------------------------------------------------------------------------------------

    @property
    def topics(self) -> dict[str, Topic]:
        """By name; without the broker's own, and without that of its schema registry."""
        found = self._ask(contents.topics, self._server)
        if self._registry is not None:
            found.pop(SCHEMAS, None)
        return found

    @property
    def groups(self) -> dict[str, Group]:
        """Consumer groups by name, with their members and committed offsets."""
        __tracebackhide__ = True
        return self._ask(self._lives.ask, contents.groups)

    @overload
    def records(
        self,
        topic: str,
        count: int = 0,
        *,
        uncommitted: bool = False,
        timeout: float = PATIENCE_S,
        decoded: Literal[False] = False,
    ) -> list[StoredRecord]: ...
    @overload
    def records(
        self,
        topic: str,
        count: int = 0,
        *,
        uncommitted: bool = False,
        timeout: float = PATIENCE_S,
        decoded: Literal[True],
    ) -> list[DecodedRecord]: ...
    def records(
        self,
        topic: str,
        count: int = 0,
        *,
        uncommitted: bool = False,
        timeout: float = PATIENCE_S,
        decoded: bool = False,
    ) -> list[StoredRecord] | list[DecodedRecord]:
        """What a consumer of the topic finds, by partition and offset; none if there is no such topic.

        count: wait until there are so many, for `timeout` seconds. uncommitted: also those of transactions that are open
        or were aborted. decoded: with keys and values as their schemas say, which are in this broker's schema registry.
        Raises: TypeError, TimeoutError; ValueError, which says why a record cannot be decoded.
        """
        __tracebackhide__ = True
        check_type(int, count=count)
        stored = self._records(topic, count, uncommitted, timeout)
        if not decoded:
            return stored
        from pykbroker.testing.decoded import decoded_records

        return decoded_records(stored, self.schema_registry_url, self._protection)

    def _records(self, topic: str, count: int, uncommitted: bool, timeout: float) -> list[StoredRecord]:
        __tracebackhide__ = True
        if not count:
            return self._ask(self._lives.ask, contents.records, topic, uncommitted)
        try:
            return self._ask(contents.wait_records, self._lives, topic, count, uncommitted, timeout=timeout)
        except TimeoutError:
            if not self._lives.is_up:
                raise TimeoutError(f"after {timeout:g} s {IsDown()}") from None
            found = len(self.records(topic, uncommitted=uncommitted))
            there = self.topics
            where = topic if topic in there else f"{topic}, which does not exist{contents.but(there)},"
            hidden = len(self.records(topic, uncommitted=True)) - found
            open_ones = f"; {hidden} are of transactions that were not committed" if hidden > 0 else ""
            raise TimeoutError(
                f"{found} of {count} records are in {where} after {timeout:g} s{open_ones}{stood_still()}"
            ) from None

    def wait_consumed(self, topic: str, group: str, timeout: float = PATIENCE_S) -> None:
        """Until the group has committed all that is in the topic. Raises: TimeoutError."""
        __tracebackhide__ = True
        try:
            self._ask(contents.wait_consumed, self._lives, group, topic, timeout=timeout)
        except TimeoutError:
            if not self._lives.is_up:
                raise TimeoutError(f"after {timeout:g} s {IsDown()}") from None
            what = self._ask(self._lives.ask, contents.why_not_consumed, group, topic)
            where = f"topic {topic}, group {group}, after {timeout:g} s"
            raise TimeoutError(f"{what}: {where}{stood_still()}") from None

    def leader_of(self, topic: str, partition: int = 0) -> int | None:
        """The id of the broker that leads it, as far as this one knows."""
        image = self._server.metadata.image.partition(topic, partition)
        return None if image is None or image.leader < 0 else image.leader

    # -- what is put into it -------------------------------------------------------------------------------------------

    def create_topic(
        self, name: str, partitions: int = 1, config: Mapping[str, object] | None = None
    ) -> None:
        """config: settings of the topic by Kafka's names. Raises: TypeError, ApiError."""
        __tracebackhide__ = True
        check_type(int, partitions=partitions)
        self._ask(self._lives.ask, contents.create_topic, name, partitions, settings_as_text(config))

    def delete_topic(self, name: str) -> None:
        """With all its records. Raises: ApiError."""
        __tracebackhide__ = True
        self._ask(self._lives.ask, contents.delete_topic, name)

    def produce(
        self,
        topic: str,
        *values: Data,
        key: Data = None,
        headers: Headers = (),
        partition: int = 0,
        timestamp_ms: int | None = None,
    ) -> int:
        """Append records, which are committed then; the offset of the first. A topic that is missing is created.

        Text is written as UTF-8. timestamp_ms: since 1970, now if None. Raises: TypeError, ApiError.
        """
        __tracebackhide__ = True
        if not values:
            raise TypeError(
                'there is no value: give one or more behind the topic, as produce("orders", "a book")'
            )
        check_type(int, partition=partition, timestamp_ms=timestamp_ms)
        record = contents.as_bytes(key), contents.as_headers(headers), partition, timestamp_ms
        data = [*map(contents.as_bytes, values)]
        offset: int = self._ask(self._lives.ask, contents.produce, topic, data, *record)
        return offset

    def clear(self) -> None:
        """As after the start: no faults, no topics but those of pykbroker.create.topics, no groups, no changed settings, no
        requests noted, and the time of the machine. Clients stay connected, and go on; but share consumers end when their
        group is gone."""
        self.faults.clear()
        if self._registry is not None:
            self._registry.forget()
        self._ask(self._lives.start)  # a test may have left it down
        topics = self.topics
        self._ask(self._lives.ask, contents.clear, self._first_settings)
        self._last_test.ended(topics)
        self.clock.reset()
        self.requests.clear()

    def renew(self) -> None:
        """As `clear`; a broker that was stopped runs again, at the same address."""
        if self._loop.has_ended:
            port = self.bootstrap_servers.rpartition(":")[2]
            self._settings["listeners"] = f"{self._protection.protocol}://{HOST}:{port}"
            self.faults.clear()
            self.requests.clear()
            self._begin()
        else:
            self.clear()

    # -- its life ------------------------------------------------------------------------------------------------------

    def stop(self) -> None:
        """A clean stop; returns when it is done. Again: does nothing. Raises whatever ended the broker before."""
        registry, self._registry = self._registry, None
        if registry is not None:
            registry.close()
        self._loop.end(self._lives.stop)

    def wait(self) -> None:
        """Until it has ended."""
        self._loop.wait()

    def __enter__(self) -> Broker:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.stop()

    async def __aenter__(self) -> Broker:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.stop()

    def _ask(
        self, work: Callable[..., Coroutine[Any, Any, T]], *arguments: Any, timeout: float | None = None
    ) -> T:
        __tracebackhide__ = True
        return self._loop.ask(work, *arguments, timeout=timeout)
