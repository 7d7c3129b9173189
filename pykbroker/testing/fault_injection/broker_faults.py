"""The faults of a broker as a whole, and of its disk, groups, producers and schema registry.

Each kind is one method, whose docstring is its row of the table in the API reference.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

import trio

from pykbroker.core.cluster.topics import OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC
from pykbroker.core.transactions.commands import DescribeTransaction, TransactionTimedOut
from pykbroker.core.transactions.states import DECIDED, TxnState
from pykbroker.server.net.ports import limits_of
from pykbroker.server.partitions.record_deletion import delete_records, wait_low_watermark
from pykbroker.testing.arguments import check_amount
from pykbroker.testing.data import contents
from pykbroker.testing.data.broker_lookup import DEFAULT_TIMEOUT_S
from pykbroker.testing.data.contents import POLL_INTERVAL_S
from pykbroker.testing.data.group_contents import access
from pykbroker.testing.data.propagation import wait_until_settled
from pykbroker.testing.hosting.supervisor import Supervisor
from pykbroker.testing.mistakes import OPTIONAL_HINT, FinalChecks
from pykbroker.testing.patches import suspend_patches

if TYPE_CHECKING:
    from pykbroker.assembly.broker import Broker as Server
    from pykbroker.core.transactions.records import Transaction
    from pykbroker.testing.data.broker_lookup import Router
    from pykbroker.testing.fault_injection.faults import ActiveFault, Faults
    from pykbroker.testing.hosting.schema_registry import RegistryFault

M = TypeVar("M", bound=Callable[..., Any])

BROKER_FAULTS: dict[str, Callable[..., Any]] = {}
"""The methods of `BrokerFaults` that inject a fault, by name."""

ABORT_TIMEOUT_S = 30.0


def broker_fault(method: M) -> M:
    BROKER_FAULTS[method.__name__] = method
    return method


class BrokerFaults:
    """The base class of `Faults` that holds the broker-wide faults."""

    _router: Router
    _checks: FinalChecks
    of_cluster: Faults | None = None  # The faults of the broker's `Cluster`, which apply to it too.

    def _activate(self, kind: str, undo: Callable[[], object], **details: Any) -> ActiveFault:
        """Register a lasting fault. Removing it calls `undo`."""
        raise NotImplementedError

    def _require_effect(self, fault: ActiveFault, has_effect: Callable[[], bool], reason: str) -> ActiveFault:
        """Check at the end of the test that a fault has had an effect, and return the fault."""
        message = f"the fault {fault.kind} had no effect: {reason}. {OPTIONAL_HINT}"
        self._checks.add(fault, lambda: None if has_effect() else message)
        return fault

    def attach(self, router: Router) -> None:
        """Bind these faults to a broker, or to all brokers of a cluster.

        :meta private:
        """
        self._router = router

    def _on_each(self, work: Callable[..., Coroutine[Any, Any, None]], *arguments: Any) -> None:
        """Run `work(supervisor, *arguments)` on each broker."""
        for node in self._router.targets():
            node.call(work, node.supervisor, *arguments)

    def _stop_each(self, stop: Callable[[Supervisor], Coroutine[Any, Any, None]]) -> None:
        self._on_each(stop)
        nodes = self._router.targets()
        if len(nodes) > 1:
            # The first to restart would wait for the others' sessions.
            for node in nodes:
                node.expire_session()

    def _start_each(self) -> None:
        with suspend_patches():
            self._on_each(Supervisor.start)
        for node in self._router.targets():
            wait_until_settled(node)

    def _on_coordinator(
        self,
        topic: str,
        key: str,
        work: Callable[[Server, str], Awaitable[None]],
        timeout: float | None = None,
    ) -> None:
        """Run `work(server, key)` on the key's coordinator, or on any broker if there is none yet."""
        router = self._router
        node = router.retry(lambda: router.coordinator(topic, key)) or router.running()[0]
        node.run(work, key, timeout=timeout)

    @broker_fault
    def restart(self) -> None:
        """Kill the broker as `kill -9` would, and start it again on the same port with all records."""
        self._stop_each(Supervisor.kill)
        self._start_each()

    @broker_fault
    def power_cut(self) -> None:
        """Cut the power of an in-memory broker and restart it. Unflushed records are lost, even acknowledged ones."""
        self._stop_each(Supervisor.cut_power)
        self._start_each()

    @broker_fault
    def down(self) -> ActiveFault:
        """Kill the broker as `kill -9` would. Its port refuses connections until the fault is removed, which restarts it."""
        self._stop_each(Supervisor.kill)
        return self._activate("down", self._start_each)

    @broker_fault
    def disconnect(self, client_id: str | None = None) -> None:
        """Close the connections of one client, or of all clients."""
        closed = [node.call(disconnect, node.supervisor, client_id) for node in self._router.targets()]
        if any(closed):
            self._checks.waive(("disconnect", client_id))
        else:
            client = "no client" if client_id is None else f"no client with the ID {client_id}"
            self._checks.add(
                ("disconnect", client_id),
                lambda: f"the fault disconnect had no effect: {client} was connected",
            )

    @broker_fault
    def refuse_connections(self) -> ActiveFault:
        """Close new connections immediately, as if max.connections were reached. Existing connections stay open."""
        before = {
            each: each.rejected_count
            for node in self._router.targets()
            for each in node.server.ports.listeners
        }

        def has_refused() -> bool:
            return any(each.rejected_count > count for each, count in before.items())

        self._on_each(accept_connections, False)
        fault = self._activate("refuse_connections", partial(self._on_each, accept_connections, True))
        return self._require_effect(fault, has_refused, "no client opened a connection; see disconnect()")

    def _add_disk_fault(self, kind: str, field: str, value: Any, **details: Any) -> ActiveFault:
        def set_on_disks(setting: Any) -> None:
            for node in self._router.targets():
                setattr(node.supervisor.disk_faults, field, setting)

        def count_hits() -> int:
            return sum(node.supervisor.disk_faults.hits[field] for node in self._router.targets())

        before = count_hits()
        set_on_disks(value)
        healthy_value = type(value)()  # False, or no delay
        fault = self._activate(kind, partial(set_on_disks, healthy_value), **details)
        return self._require_effect(
            fault, lambda: count_hits() != before, "the broker did no such disk operation"
        )

    @broker_fault
    def disk_full(self) -> ActiveFault:
        """Fail all writes to the logs. Producers get KAFKA_STORAGE_ERROR."""
        return self._add_disk_fault("disk_full", "is_full", True)

    @broker_fault
    def disk_unreadable(self) -> ActiveFault:
        """Fail all reads from the logs. Consumers get KAFKA_STORAGE_ERROR."""
        return self._add_disk_fault("disk_unreadable", "is_unreadable", True)

    @broker_fault
    def flush_fails(self) -> ActiveFault:
        """Fail each fsync of the logs. An affected log rejects records until the broker is restarted."""
        return self._add_disk_fault("flush_fails", "fsync_fails", True)

    @broker_fault
    def disk_slow(self, seconds: float) -> ActiveFault:
        """Add this latency to each flush and to other long disk operations."""
        return self._add_disk_fault(
            "disk_slow", "delay_s", float(check_amount("seconds", seconds)), seconds=seconds
        )

    @broker_fault
    def expire_session(self, group: str, client_id: str | None = None) -> None:
        """Remove a group's members, or those of one client, as if session.timeout.ms had passed without a heartbeat."""
        self._on_coordinator(
            OFFSETS_TOPIC, group, lambda server, _: access(server).expire_session(group, client_id)
        )

    @broker_fault
    def rebalance(self, group: str) -> None:
        """Start a rebalance, in which each member revokes all of its partitions and is then assigned partitions again."""
        self._on_coordinator(OFFSETS_TOPIC, group, lambda server, _: access(server).rebalance(group))

    @broker_fault
    def fence_producer(self, transactional_id: str) -> None:
        """Start another producer with this transactional ID, which fences the current one and aborts its transaction."""
        self._end_transaction(fence_producer, transactional_id)

    @broker_fault
    def expire_transaction(self, transactional_id: str) -> None:
        """Abort a producer's open transaction, as if transaction.timeout.ms had passed."""
        self._end_transaction(expire_transaction, transactional_id)

    def _end_transaction(self, abort: Callable[..., Awaitable[None]], transactional_id: str) -> None:
        """Run `abort`, and raise TimeoutError if the transaction's end cannot be written."""
        try:
            self._on_coordinator(TRANSACTION_STATE_TOPIC, transactional_id, abort, timeout=ABORT_TIMEOUT_S)
        except TimeoutError:
            raise TimeoutError(
                f"the transaction of {transactional_id} has not ended after {ABORT_TIMEOUT_S:g} s; is a disk fault active?"
            ) from None

    @broker_fault
    def lose_records(self, topic: str, partition: int = 0, before: int = -1) -> None:
        """Delete all records, or those before an offset, as retention would. Lagging consumers get OFFSET_OUT_OF_RANGE."""
        leader = self._router.retry(partial(self._router.leader, topic, partition))
        running = self._router.running()
        can_replicate = not any(each.faults.can_affect_brokers() for each in running)
        followers = [node.server.id for node in running] if can_replicate else []
        leader.run(lose_records, topic, partition, before, followers)

    _registry_faults: tuple[RegistryFault, ...] = ()

    def apply_to_registry(self, method: str) -> None:
        """Apply the registry faults to a request, in that request's thread. This may block or raise `HttpError`.

        :meta private:
        """
        shared = self.of_cluster._registry_faults if self.of_cluster else ()
        for fault in self._registry_faults + shared:
            fault.apply(method)

    def _add_registry_fault(self, kind: str, fault: RegistryFault, **details: Any) -> ActiveFault:
        def undo() -> None:
            self._registry_faults = tuple(each for each in self._registry_faults if each is not fault)
            fault.end()

        self._registry_faults = (*self._registry_faults, fault)
        active = self._activate(kind, undo, **details)
        return self._require_effect(active, lambda: fault.is_hit, "no request matched it")

    @broker_fault
    def registry_fails(
        self, status: int = 500, method: str | None = None, times: int | None = None
    ) -> ActiveFault:
        """Make the schema registry respond with an HTTP status. `method` and `times` limit which requests fail."""
        from pykbroker.testing.hosting.schema_registry import RegistryFault  # noqa: PLC0415

        if not 400 <= status <= 599:
            raise ValueError(f"status must be between 400 and 599, not {status}")
        fault = RegistryFault(method, status, times)
        return self._add_registry_fault("registry_fails", fault, status=status, method=method, times=times)

    @broker_fault
    def registry_hangs(self, method: str | None = None) -> ActiveFault:
        """Hold the schema registry's requests, or those with one HTTP method, until the fault is removed."""
        from pykbroker.testing.hosting.schema_registry import RegistryFault  # noqa: PLC0415

        return self._add_registry_fault("registry_hangs", RegistryFault(method, None, None), method=method)


async def disconnect(supervisor: Supervisor, client_id: str | None) -> int:
    closed = 0
    for listener in supervisor.server.ports.listeners:
        for connection in list(listener.connections):
            context = connection.context
            if client_id in (None, None if context is None else context.client_id):
                connection.close()
                closed += 1
    return closed


async def accept_connections(supervisor: Supervisor, is_accepting: bool) -> None:
    for listener in supervisor.server.ports.listeners:
        limits = limits_of(supervisor.server.config, listener.name)
        listener.limits = limits if is_accepting else replace(limits, max_connections=0)


async def require_transaction(server: Server, transactional_id: str) -> Transaction:
    """Return a producer's transaction state, or raise ValueError if the ID is unknown."""
    transaction = None
    if server.metadata.image.topics.get(TRANSACTION_STATE_TOPIC) is not None:
        transaction = await server.transactions.submit(
            transactional_id, DescribeTransaction(transactional_id)
        )
    if transaction is None:
        raise ValueError(f"there is no producer with the transactional ID {transactional_id}")
    return transaction


async def fence_producer(server: Server, transactional_id: str) -> None:
    await require_transaction(server, transactional_id)
    await contents.fence_producer(server, transactional_id)


async def expire_transaction(server: Server, transactional_id: str) -> None:
    description = await require_transaction(server, transactional_id)
    if description.state is not TxnState.ONGOING:
        raise ValueError(f"the producer {transactional_id} has no open transaction")
    timed_out = TransactionTimedOut(transactional_id, description.producer, description.started_ms)
    server.transactions.shard_for(transactional_id).send(timed_out)
    while True:
        now = await require_transaction(server, transactional_id)
        is_still_open = now.state is TxnState.ONGOING and now.started_ms == description.started_ms
        is_ending = now.state in DECIDED
        if not (is_still_open or is_ending):
            return
        await trio.sleep(POLL_INTERVAL_S)


async def lose_records(server: Server, topic: str, partition: int, before: int, followers: list[int]) -> None:
    """Delete records, and wait for these followers, which would otherwise bring them back after a failover."""
    led = server.replicas.partition(topic, partition)
    start = delete_records(led, before)
    await server.replicas.checkpointer.sync_log_start(led, start)
    with trio.move_on_after(DEFAULT_TIMEOUT_S):
        await wait_low_watermark(led, start, lambda: followers)
