"""The watches on /controller and /brokers/ids, which drive controller failover and react to broker changes.

Every broker watches /controller. When it disappears, all brokers attempt the same write and one wins. The winner loads
the metadata, completes interrupted changes, and moves leaderships as soon as a broker joins, leaves or restarts. A deposed
controller simply stops deciding; the store would reject its writes anyway, because the epoch has advanced. A controller that
reaches too few brokers deletes /controller itself, and lets the others run for election first (isolation_check.py).

Kafka counterpart: the ControllerChangeHandler and BrokerChangeHandler of KafkaController.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import NO_CONTROLLER
from pykbroker.errors import ApiError
from pykbroker.server.cluster import controller_election
from pykbroker.server.cluster.metadata_cache import MetadataCache
from pykbroker.server.cluster.watches import OneShotWatch
from pykbroker.server.controller.controller import Controller
from zk.errors import ConnectionLoss, NoNode, SessionExpired, ZkError
from zk.store import Store

logger = get_logger(__name__)

RETRY_S = 0.5
SESSION_WAIT_S = 0.01
ELECTION_DELAY_S = 3.0  # how long a controller that has resigned waits before it runs again


class ClusterMembership:
    """One broker's part in controller elections, and its view of the registered brokers.

    Args:
        registered: Waits until this broker is registered in its current session.
        register: Registers this broker again.
        own_epoch: Returns the broker epoch that this broker believes it has.
    """

    def __init__(
        self,
        broker_id: int,
        store: Store,
        metadata: MetadataCache,
        controller: Controller,
        clock: Clock,
        registered: Callable[[], Awaitable[None]],
        register: Callable[[], Awaitable[None]],
        own_epoch: Callable[[], int],
    ) -> None:
        self._own_epoch = own_epoch
        self._register = register
        self._broker_id = broker_id
        self._store = store
        self._metadata = metadata
        self._controller = controller
        self._clock = clock
        self._registered = registered
        self._defers_election = False  # Other brokers go first in the next election.

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._keep_running, self._watch_controller)
            nursery.start_soon(self._keep_running, self._controller.configs.watch_changes)

    async def _keep_running(self, follow: Callable[[], Awaitable[None]]) -> None:
        """Run a watcher forever. After a lost session, wait for the new registration before restarting it."""
        while True:
            await self._registered()
            try:
                await follow()
            except SessionExpired:
                await trio.sleep(SESSION_WAIT_S)  # There is no next session if the broker is shutting down.
            except (ZkError, ApiError) as error:
                log = logger.info if isinstance(error, ConnectionLoss) else logger.warning
                log("Failed to watch the cluster metadata; retrying: %s", error)
                await self._back_off(error)

    async def _back_off(self, error: Exception) -> None:
        """Pause before a retry, and recreate the persistent paths in case they were deleted."""
        await trio.sleep(RETRY_S)
        if isinstance(error, NoNode):
            with suppress(ZkError):
                await self._store.ensure_paths(znodes.PERSISTENT_PATHS)

    async def _watch_controller(self) -> None:
        while True:
            # A new session may have begun, and its metadata may need recovery first.
            await self._registered()
            changed = OneShotWatch()
            try:
                current = await controller_election.read_controller(self._store, changed)
            except NoNode:
                await self._defer_election()
                await self._run_for_election()
                continue
            if current.controller_id == NO_CONTROLLER:
                await self._run_for_election()
                continue
            is_controller = current.controller_id == self._broker_id
            if is_controller:
                if current.is_malformed:  # Other brokers read it too.
                    data = znodes.format_controller(self._broker_id, self._clock.now_ms())
                    await self._store.set(znodes.CONTROLLER, data, current.version)
                    continue
                # The election's response may have been lost, or the takeover interrupted.
                await self._run_for_election()
            else:
                await self._controller.resign(current.controller_id)
            async with trio.open_nursery() as nursery:
                if is_controller:
                    nursery.start_soon(self._controller.run_channels)
                    nursery.start_soon(self._controller.run_leader_rebalance)
                    nursery.start_soon(self._controller.compare_logs)
                    nursery.start_soon(self._keep_running, self._watch_epoch)
                    nursery.start_soon(self._keep_running, self._step_down)
                    for follow in self._controller.znode_requests.tasks:
                        nursery.start_soon(self._keep_running, follow)
                nursery.start_soon(self._watch_brokers)
                await changed.wait()
                nursery.cancel_scope.cancel()

    async def _run_for_election(self) -> None:
        min_epoch = self._metadata.image.controller_epoch
        term = await controller_election.try_elect(
            self._store, self._broker_id, self._clock.now_ms(), min_epoch
        )
        if term is not None:
            await self._controller.take_over(term)

    async def _step_down(self) -> None:
        """Resign once this controller reaches too few brokers."""
        await self._controller.wait_until_isolated()
        self._defers_election = True
        await self._delete_controller_znode()

    async def _defer_election(self) -> None:
        """Give the other brokers a head start if this broker has just resigned."""
        defers, self._defers_election = self._defers_election, False
        changed = OneShotWatch()
        if defers and await self._store.exists(znodes.CONTROLLER, changed) is None:
            with trio.move_on_after(ELECTION_DELAY_S):
                await changed.wait()

    async def _delete_controller_znode(self) -> None:
        """Delete /controller if this session still owns it."""
        own = await self._store.exists(znodes.CONTROLLER)
        if own is not None and own.ephemeral_owner == self._store.session_id:
            await self._store.delete(znodes.CONTROLLER)

    async def _watch_epoch(self) -> None:
        """Force an election if /controller_epoch is changed externally, because this controller's writes then fail."""
        while True:
            changed = OneShotWatch()
            stat = await self._store.exists(znodes.CONTROLLER_EPOCH, changed)
            if stat is None or stat.version != self._controller.epoch_version:
                logger.warning(
                    "Resigning as controller: %s was changed by another client", znodes.CONTROLLER_EPOCH
                )
                await self._delete_controller_znode()
            await changed.wait()

    async def _watch_brokers(self) -> None:
        while True:
            await self._registered()
            changed = OneShotWatch()
            try:
                known = self._metadata.image.brokers
                brokers = await self._controller.registered_brokers.read(known, changed)
                own = brokers.get(self._broker_id)
                # A controller change can cancel a registration after it was written to the store.
                if own is None or own.epoch != self._own_epoch():
                    logger.warning(
                        "Registering again: this broker's registration is missing or has an unexpected broker epoch"
                    )
                    await self._register()
                    continue
                await self._controller.update_brokers(brokers)
            except SessionExpired:
                await trio.sleep(SESSION_WAIT_S)  # as in `_keep_running`
                continue
            except (ZkError, ApiError) as error:
                logger.warning("Failed to process a change of the registered brokers; retrying: %s", error)
                await self._back_off(error)
                continue
            with trio.move_on_at(self._controller.absent_brokers.until):
                await changed.wait()
