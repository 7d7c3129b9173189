"""A cluster of brokers in this process, for testing how clients handle a leader failover."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from pykbroker.base.machine.localhost import LOCALHOST
from pykbroker.base.text.words import parse_list
from pykbroker.core.cluster.placement import partition_of
from pykbroker.core.cluster.topics import OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC
from pykbroker.server.controller.startup_topics import require_enough_brokers
from pykbroker.testing.arguments import check_type, stringify_settings
from pykbroker.testing.broker import HOST, Broker
from pykbroker.testing.data import contents, reset
from pykbroker.testing.data.broker_lookup import DEFAULT_TIMEOUT_S, Router
from pykbroker.testing.data.contents import ensure_topic, existing_names
from pykbroker.testing.data.leader_moves import move_leader, ready_leader
from pykbroker.testing.data.propagation import wait_until_settled
from pykbroker.testing.data_api import DataApi
from pykbroker.testing.fault_injection.faults import ActiveFault, Faults
from pykbroker.testing.hosting.launcher import LaunchedBroker, Launcher, StoreNetwork
from pykbroker.testing.patches import suspend_patches
from pykbroker.testing.requests import Requests
from pykbroker.testing.security import client_settings, make_security
from pykbroker.testing.settings import ID_SETTINGS, without_id

if TYPE_CHECKING:
    from pykbroker.races.catalog import RaceHit


def inter_broker_settings(protocol: str, port: int) -> dict[str, str]:
    """Return settings that give brokers a PLAINTEXT listener of their own while clients need `protocol`."""
    return {
        "listeners": f"{protocol}://{HOST}:{port},BROKERS://{HOST}:0",
        "listener.security.protocol.map": f"{protocol}:{protocol},BROKERS:PLAINTEXT",
        "inter.broker.listener.name": "BROKERS",
    }


class ClusterBroker(LaunchedBroker):
    """A broker of a `Cluster`, whose `stop` also waits for the other brokers."""

    def stop(self) -> None:
        was_running = self.is_running
        super().stop()
        if was_running:
            wait_until_settled(self._node)


class Cluster(DataApi):
    """Several brokers in this process that replicate each other's partitions.

    The cluster runs until `stop` is called or its `with` block ends. Topics get up to three replicas by default. Each
    broker has its own thread and port. Do not advance a broker's clock: to the others it would look as if that broker
    had been paused. Use a single `Broker` for clock jumps.

    It has the methods of `Broker` for topics, records and groups, such as `produce`, `records` and `wait_consumed`. They
    go to the responsible broker, wait up to 10 seconds for an election, and otherwise raise TimeoutError.

    Args:
        count: The number of brokers.
        settings: Settings for all brokers. These, `sasl`, `tls`, `users`, `emulate` and `races` are as for `Broker`.
        broker_settings: Further settings by broker ID, such as `{0: {"broker.rack": "a"}}`.
        ports: The port of each broker. The default picks free ones.

    Attributes:
        brokers: The list of `Broker` objects, indexed by broker ID.
        faults: The `Faults` of the whole cluster. Each broker also has its own.
        requests: The `Requests` that clients have sent to any broker. Those between the brokers are omitted.
    """

    @suspend_patches()
    def __init__(
        self,
        count: int = 3,
        settings: Mapping[str, object] | None = None,
        *,
        sasl: str | None = None,
        tls: bool = False,
        users: Mapping[str, str] | None = None,
        emulate: str | None = None,
        races: bool = False,
        broker_settings: Mapping[int, Mapping[str, object]] | None = None,
        ports: Sequence[int] | None = None,
    ) -> None:
        check_type(int, count=count)
        if count < 1:
            raise ValueError(f"a cluster needs at least one broker, not {count}")
        own_settings = broker_settings or {}
        if ports is None:
            ports = [0] * count
        if unknown := [each for each in own_settings if each not in range(count)]:
            raise ValueError(f"broker_settings names broker {unknown[0]!r}, but the IDs are 0 to {count - 1}")
        if len(ports) != count:
            raise ValueError(f"ports must have one port for each of the {count} brokers, not {len(ports)}")
        settings = without_id(stringify_settings(settings), ID_SETTINGS if count > 1 else ["node.id"])
        require_enough_brokers(parse_list(str(settings.get("pykbroker.create.topics", ""))), count)
        replicas = str(min(count, 3))
        shared = {
            "default.replication.factor": replicas,
            "offsets.topic.replication.factor": replicas,
            "transaction.state.log.replication.factor": replicas,
        }
        self._security = make_security(sasl, tls, users)
        self.brokers: list[Broker] = []
        self._router = Router(lambda: [each._node for each in self.brokers])
        self.requests = Requests()
        self.faults = Faults(self.requests)
        self.faults.attach(self._router)
        self._launcher = Launcher()
        # The brokers share this, because one that is down misses a deletion.
        self._next_leader_epochs: dict[str, int] = {}
        try:
            self._store = self._launcher.store("cluster")
            for number, port in enumerate(ports):
                if self._security.protocol != "PLAINTEXT":
                    shared |= inter_broker_settings(self._security.protocol, port)
                given = settings | without_id(own_settings.get(number, {}), ["node.id"])
                broker = ClusterBroker(
                    {**shared, "broker.id": str(number), **given},
                    StoreNetwork(self._store),
                    has_default_host="listeners" not in given,
                    port=port,
                    sasl=sasl,
                    tls=tls,
                    users=users,
                    emulate=emulate,
                    races=races,
                )
                self._launcher.own(f"broker-{number}", partial(Broker.stop, broker))
                self.brokers.append(broker)
                broker.faults.of_cluster = self.faults
                broker._next_leader_epochs = self._next_leader_epochs
            # Clients need a certificate if any broker requires one.
            self._security = max((each._security for each in self.brokers), key=lambda each: each.is_mutual)
            self._router.wait_until_known("all brokers", lambda image: len(image.brokers) == count)
        except BaseException:
            self.stop()
            raise

    @property
    def bootstrap_servers(self) -> str:
        """The comma-separated addresses of all brokers."""
        return ",".join(broker.bootstrap_servers for broker in self.brokers)

    def client_settings(self, library: str = "confluent-kafka", *, user: str | None = None) -> dict[str, Any]:
        """Return the settings that a client needs to connect. See `Broker.client_settings`."""
        return client_settings(self.bootstrap_servers, self._security, library, user)

    @property
    def schema_registry_url(self) -> str:
        """The URL of the cluster's schema registry, which is that of the first broker. See `Broker.schema_registry_url`."""
        return self.brokers[0].schema_registry_url

    @property
    def has_schema_registry(self) -> bool:
        """Whether the schema registry's port is open."""
        return self.brokers[0].has_schema_registry

    def open_schema_registry(self, port: int = 0, host: str = LOCALHOST) -> None:
        """Open the schema registry at a specific address. Port 0 picks a free one."""
        self.brokers[0].open_schema_registry(port, host)

    @property
    def is_running(self) -> bool:
        """Whether any broker is up."""
        return any(each.is_running for each in self.brokers)

    def leader_id(self, topic: str, partition: int = 0) -> int | None:
        """Return the ID of a partition's leader without waiting, or None if it has none."""
        found = self._router.image().partition(topic, partition)
        return None if found is None or found.leader < 0 else found.leader

    @property
    def race_hits(self) -> list[RaceHit]:
        """The `Broker.race_hits` of all brokers."""
        return [hit for broker in self.brokers for hit in broker.race_hits]

    def leader(self, topic: str, partition: int = 0, timeout: float = DEFAULT_TIMEOUT_S) -> Broker:
        """Wait until a running broker leads the partition, and return that broker, or raise TimeoutError."""
        __tracebackhide__ = True

        def explain(reason: str) -> str:
            if topic not in self._router.image().topics:
                reason = f"there is no such topic{existing_names(self.topics)}"
            return f"{topic}-{partition} has no leader after {timeout:g} s: {reason}"

        leader = self._router.wait(partial(ready_leader, self._router, topic, partition), timeout, explain)
        return self.brokers[leader.server.id]

    def coordinator(
        self,
        group: str | None = None,
        *,
        transactional_id: str | None = None,
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> Broker:
        """Wait until a running broker coordinates a group or a transactional ID, and return it, or raise TimeoutError."""
        __tracebackhide__ = True
        topic, partition = self._coordinator_partition(group, transactional_id)
        return self.leader(topic, partition, timeout)

    def move_leader(
        self,
        topic: str,
        partition: int = 0,
        *,
        to: Broker | int | None = None,
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> Broker:
        """Make a broker the partition's leader without stopping any, and return it when all brokers know that.

        Args:
            to: The new leader or its ID. If it has no replica, it gets that of the old leader. The default is
                any other running broker.

        Raises:
            ApiError: There is no such partition.
            TimeoutError: The new leader has not caught up after `timeout` seconds.
            ValueError: `to` is not running, or no other broker is.
        """
        __tracebackhide__ = True
        target = None if to is None else self._broker("to", to).id
        leader_id = move_leader(self._router, topic, partition, target, timeout)
        return self.brokers[leader_id]

    def move_coordinator(
        self,
        group: str | None = None,
        *,
        transactional_id: str | None = None,
        to: Broker | int | None = None,
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> Broker:
        """Like `move_leader`, but for the coordinator of a group or a transactional ID.

        All groups or IDs in the same partition of the internal topic move with it, and by default there
        is only one partition.
        """
        __tracebackhide__ = True
        topic, partition = self._coordinator_partition(group, transactional_id)
        return self.move_leader(topic, partition, to=to, timeout=timeout)

    def _coordinator_partition(self, group: str | None, transactional_id: str | None) -> tuple[str, int]:
        """Return the partition that stores a group or a transactional ID, and create its topic if necessary."""
        __tracebackhide__ = True
        key = group or transactional_id
        if not key or (group and transactional_id):
            raise TypeError("give either a group or a transactional_id")
        router = self._router
        topic = OFFSETS_TOPIC if group else TRANSACTION_STATE_TOPIC
        if topic not in router.image().topics:
            self._create(ensure_topic, topic)
        partition_count = len(router.image().topics[topic].partitions)
        return topic, partition_of(key, partition_count)

    def _broker(self, argument: str, given: Broker | int) -> Broker:
        __tracebackhide__ = True
        for broker in self.brokers:
            if given in (broker, broker.id):
                return broker
        raise ValueError(
            f"{argument} must be one of the cluster's brokers, such as cluster.brokers[0],"
            f" or an ID from 0 to {len(self.brokers) - 1}, not {given!r}"
        )

    def kill(self, broker: Broker | int) -> ActiveFault:
        """Kill a broker, given as an object or by ID, and return when the others have elected new leaders.

        Removing the returned fault starts the broker again, and waits until it is back in the ISRs.
        """
        __tracebackhide__ = True
        return self._broker("broker", broker).kill()

    def clear(self) -> None:
        """Restart the killed brokers, and reset the cluster as `Broker.clear` resets a broker.

        If a topic's leader has changed, a new topic of that name continues above its leader epochs, so that connected
        clients accept the new metadata. This includes a topic that was deleted before the reset.

        A consumer that outlives the reset keeps its old position, so it can skip the first records of a recreated
        topic. Seek to the beginning, or create a consumer for each test.
        """
        self.faults.clear()
        brokers = [each for each in self.brokers if not each._loop.has_ended]
        # A restart needs healthy peers.
        running_first = sorted(brokers, key=lambda broker: not broker.is_running)
        for broker in running_first:
            broker.end_faults()
            broker._node.run(reset.recover_log_dirs)
        router = self._router
        topics = self.topics
        router.retry(self._abort_transactions)
        controller = router.retry(router.controller)
        setup = reset.Setup(self.brokers[0]._initial_configs)
        router.retry(partial(router.ask, controller, reset.clear, setup, self._next_leader_epochs))
        router.wait_until_known("the reset", lambda image: image.configs == router.image().configs)
        wait_until_settled(controller)
        for broker in brokers:
            # Any of them may be the controller by the time that a topic is created again.
            broker._first_leader_epochs.update(self._next_leader_epochs)
            broker.reset_races()
            broker._forget_clients(topics)
        self.requests.clear()
        self.faults._checks.clear()

    def _abort_transactions(self) -> None:
        """Abort the open transactions of all coordinators, or raise NotYet if one is moving."""
        for node, indexes in self._router.leaders(TRANSACTION_STATE_TOPIC).items():
            self._router.ask(node, contents.abort_as_coordinator, indexes)

    def stop(self) -> None:
        """Shut all brokers down cleanly."""
        self._launcher.stop()
