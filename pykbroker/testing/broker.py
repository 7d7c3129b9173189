"""A broker for tests that runs in a thread of this process, with real sockets and a clock that can jump by days.

The broker does all of its work on one event loop, including work that would otherwise run in worker threads. That is
how `TestClock.advance` knows when everything that was due has finished.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Coroutine, Hashable, Iterable, Mapping
from contextlib import ExitStack
from typing import TYPE_CHECKING, Any, TypeVar
from urllib.parse import urlsplit

from pykbroker.assembly.broker import Broker as Server
from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.machine.files import DiskFiles
from pykbroker.base.machine.localhost import LOCALHOST
from pykbroker.base.processes.this_process import raise_open_files_limit
from pykbroker.base.program_log import BROKER_THREAD_PREFIX, get_logger
from pykbroker.config.authorizer import missing_authorizer_warnings
from pykbroker.config.listeners import broker_listeners
from pykbroker.config.loading import security_warnings, validate_settings
from pykbroker.config.normalization import canonical_name
from pykbroker.config.paths import DataPaths, from_data_dir
from pykbroker.core.cluster.topics import invalid_topic_name, is_internal
from pykbroker.testing import closed_ports
from pykbroker.testing.arguments import check_names, stringify_settings, warn_of_unknown
from pykbroker.testing.client_isolation.connected_clients import ConnectedClients
from pykbroker.testing.client_isolation.harness import Harness
from pykbroker.testing.client_isolation.isolation import Isolation
from pykbroker.testing.client_isolation.reset_report import ResetReport, deleted_names, describe_removal
from pykbroker.testing.client_isolation.running_consumers import Outcome, RunningConsumers
from pykbroker.testing.client_isolation.stale_clients import StaleClients
from pykbroker.testing.client_isolation.wider_fixtures import WiderFixtures
from pykbroker.testing.clock import TestClock, VirtualClock
from pykbroker.testing.data import contents, initial_state
from pykbroker.testing.data.broker_lookup import Node, Router
from pykbroker.testing.data.propagation import wait_until_settled
from pykbroker.testing.data.reset import Setup, current_acls, next_leader_epochs
from pykbroker.testing.data_api import DataApi
from pykbroker.testing.early_expiry import explain_early_expiry
from pykbroker.testing.fault_injection.faults import ActiveFault, Faults
from pykbroker.testing.hosting.loop import LoopThread
from pykbroker.testing.hosting.supervisor import Supervisor
from pykbroker.testing.mistakes import warn
from pykbroker.testing.patches import require_real_threads, suspend_patches
from pykbroker.testing.requests import Requests
from pykbroker.testing.security import client_settings, make_security
from pykbroker.testing.settings import resolve_settings
from pykbroker.testing.simulated.disk import MemoryDisk

if TYPE_CHECKING:
    from pykbroker.base.machine.network import Network
    from pykbroker.config.listeners import ListenerAddress
    from pykbroker.core.cluster.image import ClusterImage
    from pykbroker.races.catalog import RaceHit
    from pykbroker.races.injector import RaceInjector
    from pykbroker.tools.registry.registry import Registry

HOST = "127.0.0.1"
IN_MEMORY = DataPaths(("/pykbroker/log",), "/pykbroker/zk")

# One partition is enough for a test, and faster than fifty. Idle connections must survive a clock jump of several days.
TEST_DEFAULTS = {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "connections.max.idle.ms": "-1",
    # Without fetch sessions, each Fetch names its topics, so faults can match it.
    "max.incremental.fetch.session.cache.slots": "0",
    "pykbroker.log.scan.bytes.per.second": "0",
}

MAX_RACE_HITS = 1000
OPEN_FILES = 10_240  # Both ends of each connection count against this process's limit, which is 256 on macOS.

T = TypeVar("T")


class Broker(DataApi):
    """A Kafka-compatible broker in a background thread of this process.

    It accepts connections as soon as the constructor returns, and runs until `stop` is called or its `with` or `async
    with` block ends. `async with` works under asyncio, Trio and anyio. Call its methods from any thread. Most take
    about a millisecond, and none depends on the caller's event loop. Those with a `timeout`, in seconds, block the
    calling thread while they wait. The methods that read and write records and topics use no connection, so request
    faults and races do not affect them. In a cluster, they give the same results on every broker.

    Args:
        settings: Broker settings by their Kafka names. Values can be strings, numbers, booleans or lists. An unknown
            name causes a warning, and so does a setting for the log directories or a metadata quorum, which a test
            broker does not have. It opens no controller listener either.
        port: The port for clients. The default picks a free one.
        data_dir: A directory for the data, which a later broker can open again. By default, the data is in memory.
        sasl: Require authentication with this SASL mechanism: "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER" or
            "GSSAPI". "OAUTHBEARER" accepts unsigned tokens for any user, and `client_settings` creates them.
            "GSSAPI" starts a private Kerberos KDC, and points this process's environment to it until the broker stops. It
            needs the extra `kerberos` and MIT's KDC programs.
        tls: Require TLS, with generated certificates. This needs the extra `auth`. With the setting
            `ssl.client.auth=required`, `client_settings` includes a certificate for the principal `User:CN=client`.
        users: The SASL users, as a mapping from name to password. The default is one user, "tester".
        name: A name that identifies this broker in log lines.
        emulate: The Apache Kafka release to behave like, such as "3.9".
        races: Keep the changes that Kafka completes after its response incomplete for a while, so that a missing wait
            fails every time.

    Attributes:
        clock: The broker's `TestClock`.
        faults: The broker's `Faults`.
        requests: The `Requests` that clients have sent.

    Raises:
        StartError: The broker cannot start. An invalid setting raises its subclass `ConfigError`.
        ValueError: `sasl` or `users` is invalid.
    """

    _network: Network | None = None  # Subclasses may override these six.
    _has_default_host = False  # The user has not chosen the first listener's host.
    _has_loaded_settings = False  # A command has already resolved them, as `serve` does.
    _memory_paths = IN_MEMORY
    _memory_disk: MemoryDisk | None = None
    _disk_paths: DataPaths | None = None  # None keeps the data in memory.

    @suspend_patches()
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
        races: bool = False,
    ) -> None:
        require_real_threads()
        self._thread = "pykbroker" if name is None else f"{BROKER_THREAD_PREFIX}{name}"
        given = {canonical_name(name): value for name, value in stringify_settings(settings).items()}
        given |= stringify_settings({"pykbroker.emulate": emulate, "pykbroker.races": races or None})
        warn_of_unknown(given)
        self._has_default_host |= "listeners" not in given
        self._security = make_security(sasl, tls, users)
        listener = f"{self._security.protocol}://{HOST}:{port}"
        defaults = {"listeners": listener} | self._security.settings() | TEST_DEFAULTS
        if self._has_loaded_settings:
            self._settings = defaults | given
        else:
            self._settings = resolve_settings(defaults, given)
        config = validate_settings(self._settings, {})
        self._security = self._security.for_config(config)
        # If the log does not propagate, a command is running and has already logged these warnings with their origins.
        if logging.getLogger("pykbroker").propagate:
            for warning in (*missing_authorizer_warnings(given), *security_warnings(config, self._settings)):
                get_logger(__name__).warning("%s", warning)
        if data_dir is not None:
            self._disk_paths = from_data_dir(data_dir)
        self._has_fixed_port = any(each.port for each in broker_listeners(config))
        self.requests = Requests()
        self.faults = Faults(self.requests)
        self._stale_clients = StaleClients()
        self._isolation = Isolation()
        self._connected = ConnectedClients()
        self._fixtures = WiderFixtures()
        self._consumers = RunningConsumers(self._connected, self._fixtures)
        self._report = ResetReport()
        self._harness = Harness(
            self,
            node=lambda: self._node,
            address=lambda: self._address,
            renew=self._restart_and_clear,
            isolation=self._isolation,
            fixtures=self._fixtures,
            consumers=self._consumers,
            report=self._report,
        )
        # What was deleted since the last reset, if a fixture may have created it.
        self._deleted: set[str] = set()
        self._first_leader_epochs: dict[str, int] = {}  # Those of `TopicAdmin`, kept across restarts.
        # These apply from the next reset. Within a test, a recreated topic starts again, as on Kafka.
        self._next_leader_epochs: dict[str, int] = {}
        self._registry: Registry | None = None
        self._registry_url = ""
        self._attached_registries: list[Registry] = []
        self._registry_host = LOCALHOST
        self._race_hits: deque[RaceHit] = deque(maxlen=MAX_RACE_HITS)
        self._router = Router(lambda: [self._node])
        self._environment = ExitStack()
        raise_open_files_limit(OPEN_FILES)
        self._start()

    def _start(self) -> None:
        self._environment.close()
        with ExitStack() as stack:
            stack.callback(self._security.hold_environment())
            self._start_loop()
            self._environment = stack.pop_all()

    def _start_loop(self) -> None:
        time = VirtualClock(SystemClock().now_ms(), rate=1.0, jumps=False, seed=None)
        self.clock = TestClock(
            time,
            self._call,
            lambda seconds: self._connected.postpone(self._server, seconds),
            self._check_expiry,
        )
        files: MemoryDisk | DiskFiles
        if self._disk_paths is None:
            files = self._memory_disk or MemoryDisk(now_ms=time.now_ms)
            paths = self._memory_paths
        else:
            files = DiskFiles()
            paths = self._disk_paths
        wrappers = (  # Innermost first.
            self._consumers.wrap_handler,
            self._isolation.wrap_handler,  # A fault can delay a request until the next test.
            self.faults.wrap_handler,
            self._stale_clients.wrap_handler,
            self._connected.wrap_handler,
            self._isolation.wrap_handler,
        )
        self._supervisor = Supervisor(
            self._settings,
            paths,
            files,
            time,
            *wrappers,
            network=self._network,
            prepare=self._prepare,
            has_default_host=self._has_default_host,
        )
        self._loop = LoopThread(self._supervisor.run, time, self._thread)
        self._node = Node(
            self._supervisor,
            self._loop,
            self._cluster_key(),
            self.expire_session,
            self.faults,
            self._connected.is_connected,
        )
        self.faults.attach(self._router)
        self._initial_configs = self._server.metadata.image.configs

    def _check_expiry(self) -> None:
        __tracebackhide__ = True
        if not self.is_running:
            return
        produced = self.requests.of("Produce")
        if produced and (message := self._node.run(explain_early_expiry, produced)):
            warn(message)

    def _prepare(self, server: Server) -> None:
        self._consumers.allow_creation(server)
        server.on_failed_authentication = self.faults.record_failed_authentication
        server.controller.topics.first_leader_epochs = self._first_leader_epochs
        server.metadata.subscribe(self._note_deletions)
        if server.races is not None:
            server.races.pending.hits = self._race_hits
            server.races.peers = self._other_races

    def _note_deletions(self, old: ClusterImage, new: ClusterImage) -> None:
        for name, epoch in next_leader_epochs(old, new).items():
            self._next_leader_epochs[name] = max(epoch, self._next_leader_epochs.get(name, 0))
        if self._fixtures.may_have_clients:
            self._deleted.update(deleted_names(old, new))

    def _other_races(self) -> list[RaceInjector]:
        # A client can come before the constructor ends.
        others = self._node.others() if hasattr(self, "_node") else ()
        return [
            each.server.races for each in others if each.supervisor.is_up and each.server.races is not None
        ]

    def _cluster_key(self) -> Hashable:
        """Return a value that the brokers of one cluster share, or None for a standalone broker."""
        return self._server.metadata.image.cluster_id if self._server.metadata_store.is_shared else None

    def expire_session(self) -> None:
        """Let the other brokers elect new leaders at once after this one was killed, if that is possible.

        :meta private:
        """

    @property
    def _server(self) -> Server:
        return self._supervisor.server

    @property
    def id(self) -> int:
        """The broker's ID, as clients see it in the metadata."""
        return self._server.id

    def __repr__(self) -> str:
        return f"<Broker {self.id} at {self._address}>" if hasattr(self, "_supervisor") else "<Broker>"

    @property
    def bootstrap_servers(self) -> str:
        """The HOST:PORT to give to clients."""
        self._on_address_read()
        return self._address

    def _on_address_read(self) -> None:
        self._isolation.on_address_read()
        self._fixtures.on_address_read()

    @property
    def _address(self) -> str:
        _, socket = self._server.ports.sockets[0]
        return f"{HOST}:{socket.port}"

    @property
    def listeners(self) -> list[ListenerAddress]:
        """The name, host, port and security protocol of each listener."""
        self._on_address_read()
        return [address._replace(port=socket.port) for address, socket in self._server.ports.sockets]

    def client_settings(self, library: str = "confluent-kafka", *, user: str | None = None) -> dict[str, Any]:
        """Return the settings that a client needs to connect, including those for SASL, TLS and mutual TLS.

        Args:
            library: "confluent-kafka" (also for other librdkafka clients), "kafka-python", "aiokafka" or "java".
            user: One of `users`. The default is the first. With Kerberos, only Java has a setting for it. For the other
                libraries, this call selects the user of all connections that this process opens from then on.
        """
        __tracebackhide__ = True
        return client_settings(self.bootstrap_servers, self._security, library, user)

    @property
    def schema_registry_url(self) -> str:
        """The URL of this broker's own Confluent-compatible schema registry, which starts at its first request.

        With PLAIN or SCRAM, the URL contains the first user's name and password. With `tls`, it starts with `https`,
        and clients must trust the file `client_settings()["ssl.ca.location"]`.
        """
        self._fixtures.on_address_read(of_registry=True)
        if self._registry is None:
            self.open_schema_registry()
        return self._registry_url

    @property
    def has_schema_registry(self) -> bool:
        """Whether the schema registry's port is open."""
        return self._registry is not None

    @suspend_patches()
    def open_schema_registry(self, port: int = 0, host: str = LOCALHOST) -> None:
        """Open the schema registry at a specific address. Port 0 picks a free one."""
        from pykbroker.testing.hosting.schema_registry import create_registry  # noqa: PLC0415

        found = create_registry(self._address, self._security, port, host, self.faults.apply_to_registry)
        self._registry, self._registry_url = found
        self._registry_host = host

    @property
    def is_running(self) -> bool:
        """Whether the broker is up. It is not after `stop`, or while `faults.down` is active."""
        return self._supervisor.is_up

    @property
    def has_clients(self) -> bool:
        """Whether any client is connected."""
        return any(listener.connections for listener in self._server.ports.listeners)

    @property
    def race_hits(self) -> list[RaceHit]:
        """The requests that saw the state from before a change, oldest first. It is empty without `races`."""
        return [*self._race_hits]

    def reset_races(self) -> None:
        """Complete all changes and forget the hits, so that a test does not race against its setup.

        :meta private:
        """
        if self._server.races is not None:
            self._node.run(contents.reset_races)

    def leader_id(self, topic: str, partition: int = 0) -> int | None:
        """Return the ID of a partition's leader according to this broker's metadata, or None if it has none."""
        image = self._server.metadata.image.partition(topic, partition)
        return None if image is None or image.leader < 0 else image.leader

    def kill(self) -> ActiveFault:
        """Kill the broker as `kill -9` would. Removing the returned fault starts it again.

        In a `Cluster`, this returns when the other brokers have elected new leaders and no longer list this one. With
        `faults.down`, they notice only after the session timeout.
        """
        down = self.faults.down()
        self.expire_session()
        wait_until_settled(self._node)
        return down

    def clear(self) -> None:
        """Reset the broker to its initial state, as `kafka_broker` does before each test.

        This removes faults, topics, groups, schemas, ACLs, changed settings and recorded requests, aborts open
        transactions, and resets the clock. The topics of `pykbroker.create.topics` are created again, and what `--records`
        or `kafka_records` has loaded is restored. Clients stay connected and continue, except for share consumers, which
        stop when their group is gone, and the producers of open transactions, which are fenced. If `flush_fails` has hit
        a log that is still in use, the broker restarts first.

        What `share` has declared stays, without records. On the broker of the fixtures, so does whatever an active
        fixture with a wider scope has set up.
        """
        self._clear()

    def share(self, *, topics: Iterable[str] = (), groups: Iterable[str] = ()) -> None:
        """Declare the topics and groups of an application that several tests share. They need not exist yet.

        A reset then deletes only the records of these topics, so their offsets continue. It restores the partitions and
        settings that a topic had at its first reset. The groups keep their members and committed offsets. While any
        declaration applies, even one without arguments, a reset keeps no other consumer's group or topic.

        In a fixture with a class, module, package or session scope, the declaration lasts as long as that fixture.
        Elsewhere it lasts as long as the broker.
        """
        __tracebackhide__ = True
        topics = check_names("topics", topics)
        groups = check_names("groups", groups)
        for name in topics:
            is_own = is_internal(name) or name == contents.SCHEMAS_TOPIC
            reason = "it is internal" if is_own else invalid_topic_name(name)
            if reason:
                raise ValueError(f"cannot share the topic {name!r}: {reason}")
        self._fixtures.declare(topics, groups)

    def _clear(self) -> tuple[Outcome, dict[str, str]]:
        self.end_faults()
        topics = self.topics
        result = self._node.run(self._reset, topics)
        self._forget_clients(topics)
        if self._fixtures.initial.records:  # They need the clock to be reset.
            self._node.run(initial_state.write_records, self._fixtures.initial)
        return result

    async def _reset(
        self, server: Server, topics: Mapping[str, contents.Topic]
    ) -> tuple[Outcome, dict[str, str]]:
        """Reset the broker. Also describe what that removes, if it could belong to a fixture's application."""
        fixtures = self._fixtures
        schemas = fixtures.schemas()
        keeps_schema_ids = bool(schemas) or fixtures.may_hold_schema_ids
        schemas = [*fixtures.initial.schemas, *schemas]
        if schemas or keeps_schema_ids:
            from pykbroker.testing.data import kept_schemas  # noqa: PLC0415
        if self.has_schema_registry and keeps_schema_ids:
            earlier_schemas = await kept_schemas.read_records(server)
            schemas = kept_schemas.soft_deleted(earlier_schemas) + schemas

        startup_topics = {each.name for each in server.startup_topics}
        topics = {name: topic for name, topic in topics.items() if name not in startup_topics}
        fixtures.find_shared(topics)
        before = Setup(server.metadata.image.configs, topics, current_acls(server))
        setup = fixtures.apply(Setup(self._initial_configs))
        deleted = sorted(self._deleted - startup_topics - {contents.SCHEMAS_TOPIC})
        outcome = await self._consumers.clear(server, setup, self._next_leader_epochs)
        self._deleted.clear()
        if schemas:
            await kept_schemas.write_records(server, schemas)
        if not fixtures.may_have_clients:
            return outcome, {}
        removed = describe_removal(before, setup, outcome.kept_topics, deleted)
        return outcome, dict(removed)

    def _restart_and_clear(self) -> tuple[Outcome, dict[str, str]]:
        self._restart_if_stopped()
        return self._clear()

    @property
    def harness(self) -> Harness:
        """The interface for the pytest plugin and `KafkaMixin`.

        :meta private:
        """
        return self._harness

    def copy_after_fork(self) -> Broker:
        """Return a new broker with the same settings and fixtures, for a forked process, in which this one does not run.

        :meta private:
        """
        security = self._security
        settings = {name: value for name, value in self._settings.items() if name != "listeners"}
        users = security.users if security.sasl and security.users else None
        copy = Broker(settings, sasl=security.sasl, tls=security.tls, users=users)
        copy._fixtures.inherit(self._fixtures)
        if self.has_schema_registry:
            copy.open_schema_registry()
        return copy

    def attach_registry(self, registry: Registry) -> None:
        """Let a reset also empty the cache of a registry that the caller runs for this broker.

        :meta private:
        """
        self._attached_registries.append(registry)

    def end_faults(self) -> None:
        """Remove all faults, and start the broker again if it was killed or a reset needs a failed log.

        :meta private:
        """
        self.faults.clear()
        for registry in filter(None, (self._registry, *self._attached_registries)):
            registry.reset()
        if self._needs_restart():
            self._call(self._supervisor.kill)
            self.expire_session()
        if not self.is_running:  # A test may have left it down.
            with suspend_patches():
                self._call(self._supervisor.start)

    def _needs_restart(self) -> bool:
        """A restart removes shared consumers from their groups, so it is avoided if deleting the failed logs is enough."""
        if not self._supervisor.has_failed_flush:
            return False
        # In a cluster, another broker may coordinate the transaction that needs the log.
        return bool(self._node.others()) or self._node.run(self._consumers.needs_failed_log)

    def _forget_clients(self, topics: Iterable[str]) -> None:
        self._stale_clients.on_clear(topics)
        self.clock.reset()
        self.requests.clear()
        self.faults._checks.clear()
        self._isolation.on_clear()

    def renew(self) -> None:
        """Call `clear`, or start the broker again at the same address if it was stopped."""
        has_restarted = self._restart_if_stopped()
        # A new broker lacks what the fixtures have set up, which a reset restores.
        if not has_restarted or self._fixtures.active or any(self._fixtures.initial):
            self.clear()

    def _restart_if_stopped(self) -> bool:
        if not self._loop.has_ended:
            return False
        port = self._address.rpartition(":")[2]
        self._settings["listeners"] = f"{self._security.protocol}://{HOST}:{port}"
        self.faults.clear()
        self.requests.clear()
        with suspend_patches():
            self._start()
        if self._fixtures.may_hold_schema_ids or self._fixtures.initial.schemas:
            address = urlsplit(self._registry_url)
            self.open_schema_registry(address.port or 0, self._registry_host)
        return True

    def stop(self) -> None:
        """Shut the broker down cleanly and wait until it has stopped. A second call does nothing.

        If an exception has already stopped the broker, that exception is raised here.
        """
        if self._loop.is_forked:  # The broker and its ports belong to the parent process.
            return
        registry, self._registry = self._registry, None
        if registry is not None:
            registry.close()
        # The clients of a broker that is down keep trying to connect.
        may_have_clients = not self._loop.has_ended and (self.has_clients or not self.is_running)
        if may_have_clients and not self._has_fixed_port:
            closed_ports.closed.extend((HOST, socket.port) for _, socket in self._server.ports.sockets)
        with self._environment:
            self._loop.stop(self._supervisor.stop)

    def wait(self) -> None:
        """Block until the broker has stopped."""
        self._loop.wait()

    def _call(
        self, work: Callable[..., Coroutine[Any, Any, T]], *arguments: Any, timeout: float | None = None
    ) -> T:
        __tracebackhide__ = True
        return self._loop.call(work, *arguments, timeout=timeout)
