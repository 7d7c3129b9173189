"""Controlled shutdown: a stopping broker hands its partitions over, and serves each of them until then.

A follower learns the high watermark one fetch later than consumers do. That suffices as long as a new leader has enough
in-sync replicas to work out the rest. Below `min.insync.replicas` it cannot, and would hide records that consumers have
already read. So a broker that stops makes sure that each replica which may lead next knows the final value. Each partition
passes through these states:

1. *Yielding.* As a leader, the broker holds new writes, and commits those that it has appended (partitions/yielding.py).
2. *Suspended.* It rejects other requests, which freezes the high watermark, and waits until its in-sync followers have that,
   and every record that it has acknowledged with `acks=1`.
3. *Draining.* As a follower, it takes no more records, and fetches until the leader has committed those that it has.
4. *Released.* It stops fetching the partition, because a leader waits for every follower that keeps up, even outside the
   ISR. One more fetch in the next leader epoch would block writes with `acks=all` for `replica.lag.time.max.ms`.
5. *Handed over.* It sends ControlledShutdown, and the controller removes it from the leadership and the ISR. The broker then
   rejects the writes that it holds, and their producers find the new leader.

Writes wait from the first state to the last. So a broker with many partitions takes these steps for one batch at a time
(controller/batches.py), if the controller supports that.

Invariants:

1. The handover never returns a partition to an earlier state, and a broker whose handover fails still stops. The controller
   then elects new leaders when the broker's session ends. Only leadership_monitor.py resumes a suspended leader, if the
   session was in doubt meanwhile. That leader then serves until it is replaced, as Kafka's does.
2. The last request is for all partitions, as in Kafka, and is safe to repeat. Batches only shorten the waits. So one that
   fails or is slow ends the batches, and nothing is retried until the last request.
3. Every wait has a limit, because a peer may be down or stopping too: EXCHANGE_TIMEOUT_S for the high watermarks,
   COMMIT_TIMEOUT_S for the appended writes, BATCH_TIMEOUT_S for the records and for a batch's request, MAX_BATCHING_S for
   beginning further batches, and SHUTDOWN_TIMEOUT_S for everything, of which the last request gets at least half.
4. A partition whose ISR is only this broker is in no batch. No other replica could take over, so it serves until the end.

Example: a broker with thousands of replicas stops, and one of its followers hangs. The first batch is suspended, while
the other partitions still serve. That follower does not fetch the final high watermarks, so the exchange times out after 0.5
s. Each further batch would repeat that wait, so the broker suspends all partitions, waits another 0.5 s, and sends one
request for all of them. If the controller has changed meanwhile, the broker repeats the request up to MAX_RETRIES times.

Kafka counterpart: KafkaServer.controlledShutdown.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence

import trio

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.program_log import get_logger
from pykbroker.core.replication.in_sync_replicas import FollowerState
from pykbroker.errors import ApiError
from pykbroker.log.state.epochs import NO_EPOCH
from pykbroker.server.cluster.metadata_cache import MetadataCache
from pykbroker.server.controller.batches import change_in_batches, needs_batches
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.replica_manager import ReplicaManager
from pykbroker.server.partitions.yielding import (
    CHANGE_MS,
    HOLD_MS,
    POLL_INTERVAL_S,
    count_awaited,
    count_missing_on,
    stop_yielding,
    wait_until_replicated,
)
from pykbroker.server.replication.fetcher_manager import FetcherManager

logger = get_logger(__name__)

EXCHANGE_TIMEOUT_S = 0.5  # Writes wait for the high watermarks, and a peer may be down or stopping too.
COMMIT_TIMEOUT_S = (HOLD_MS - CHANGE_MS) / 1000
SHUTDOWN_TIMEOUT_S = 10.0
# Docker kills a stopping container after 10 s, and the last request and the flush of the logs follow the batches.
# 5,000 partitions need almost 6 s.
MAX_BATCHING_S = 7.0
BATCH_TIMEOUT_S = 3.0
MAX_RETRIES = 3
RETRY_S = 0.5
RECONNECT_TIMEOUT_S = 1.0  # A working metadata store accepts a new connection within a few round trips.

RequestShutdown = Callable[[Sequence[TopicPartition] | None], Awaitable[Sequence[TopicPartition]]]
"""Sends ControlledShutdown for a batch or for all partitions, and returns those that remain."""


class Handover:
    """The controlled shutdown of one broker.

    Args:
        request: Calls the current controller. It may raise ApiError or OSError.
        is_store_connected: Without the metadata store, no controller can be expected to succeed.
    """

    def __init__(
        self,
        replicas: ReplicaManager,
        fetchers: FetcherManager,
        metadata: MetadataCache,
        request: RequestShutdown,
        is_store_connected: Callable[[], bool],
    ) -> None:
        self._replicas = replicas
        self._fetchers = fetchers
        self._metadata = metadata
        self._request = request
        self._is_store_connected = is_store_connected
        self._commit_timeout_s = COMMIT_TIMEOUT_S

    async def run(self) -> None:
        """Hand all partitions over, or raise the ApiError or OSError of the last attempt."""
        deadline = trio.current_time() + SHUTDOWN_TIMEOUT_S
        was_store_connected = self._is_store_connected()

        replicated = [each for each in self._replicas if len(each.replicas) > 1]
        if needs_batches(replicated):
            logger.info("Shutting down: handing over %d partitions", len(replicated))
        await change_in_batches(replicated, self._hand_over_batch, MAX_BATCHING_S)

        await self.release_all()
        with trio.move_on_at(max(deadline, trio.current_time() + SHUTDOWN_TIMEOUT_S / 2)):
            await self._request_with_retries(was_store_connected)
            return
        raise TimeoutError(f"the controller has not finished within {SHUTDOWN_TIMEOUT_S:g} s")

    async def release_all(self) -> None:
        """Take all partitions up to the state *released*, including those that this broker gets from now on."""
        await self._yield_leaders(list(self._replicas))
        self._replicas.suspend_all()
        await self._release(list(self._replicas))
        self._fetchers.stop()

    async def _hand_over_batch(self, partitions: Sequence[Partition]) -> bool:
        """Return False if further batches would only prolong the wait of these partitions, or repeat a timeout."""
        image = self._metadata.image
        controller = image.brokers.get(image.controller_id)
        if controller is None or not controller.accepts_shutdown_batches:
            return False

        # The only ISR member usually stays in the ISR, so it must fetch if another replica joins and is elected.
        partitions = [each for each in partitions if not _is_only_isr_member(each)]
        if not partitions:
            return True

        has_committed = await self._yield_leaders(partitions)
        self._replicas.suspend(partitions)
        if not await self._release(partitions) or not has_committed:
            return False

        try:
            with trio.move_on_after(BATCH_TIMEOUT_S):
                remaining = await self._request([(each.topic, each.index) for each in partitions])
                if not remaining:
                    reject_held_writes(partitions)
                # An ISR may have shrunk since the check above.
                return not remaining and not any(map(_is_only_isr_member, partitions))
        except (ApiError, OSError) as error:
            logger.info("Cannot hand over %d partitions; handing over all: %s", len(partitions), error)
        return False

    async def _yield_leaders(self, partitions: Sequence[Partition]) -> bool:
        """Make the leaders that can be replaced yield, and return whether they commit their awaited writes in time."""
        leaders = [each for each in partitions if each.is_leader and not _is_only_isr_member(each)]
        for partition in leaders:
            partition.yielding.stop()  # The hold of an earlier announcement may be almost over.

        with trio.move_on_after(self._commit_timeout_s):
            while True:
                # A new leader epoch ends the yielding, as when another broker stops too.
                for partition in leaders:
                    if partition.is_leader and partition.yielding.leader_epoch == NO_EPOCH:
                        partition.yielding.announce(partition.leader_epoch, partition.clock.monotonic_ms())
                if not any(map(count_awaited, leaders)):
                    return True
                await trio.sleep(POLL_INTERVAL_S)

        self._commit_timeout_s = (
            EXCHANGE_TIMEOUT_S  # The other partitions probably wait for the same broker or disk.
        )
        return False

    async def _release(self, partitions: Sequence[Partition]) -> bool:
        """Bring the followers of suspended partitions up to date, and stop fetching. Return False after a timeout."""
        self._fetchers.drain(partitions)
        exchange_deadline = trio.current_time() + EXCHANGE_TIMEOUT_S
        lagging = await wait_until_replicated(partitions, self._count_missing, BATCH_TIMEOUT_S)

        led = [each for each in partitions if self._has_uninformed_follower(each)]
        with trio.move_on_at(exchange_deadline) as scope:
            while led or not self._fetchers.is_drained:
                await trio.sleep(POLL_INTERVAL_S)
                led = [each for each in led if self._has_uninformed_follower(each)]
        self._fetchers.release(partitions)
        return not lagging and not scope.cancelled_caught

    def _count_missing(self, partition: Partition) -> int:
        return sum(count_missing_on(partition, successor) for successor in self._successors(partition))

    def _has_uninformed_follower(self, partition: Partition) -> bool:
        return any(
            each.high_watermark < partition.high_watermark for each in self._successors(partition).values()
        )

    def _successors(self, partition: Partition) -> dict[int, FollowerState]:
        """Return the running in-sync followers of a partition that this broker leads."""
        state = partition.followers
        if state is None:
            return {}
        live = self._metadata.image.brokers
        return {
            broker_id: follower
            for broker_id, follower in state.followers.items()
            if broker_id in state.maximal_isr and broker_id not in state.eligible and broker_id in live
        }

    async def _request_with_retries(self, was_store_connected: bool) -> None:
        """Request the shutdown of all partitions, which is safe to repeat."""
        retries = 0
        while len(self._metadata.image.brokers) > 1:
            controller_id = self._metadata.image.controller_id
            try:
                await self._request(None)
                return
            except (ApiError, OSError) as error:
                if retries == MAX_RETRIES:
                    raise
                if was_store_connected:
                    await self._wait_for_store()
                if not self._is_store_connected():
                    raise
                logger.info(
                    "Controlled shutdown failed with controller %d; retrying: %s", controller_id, error
                )

            # The first retry is immediate, because a new connection may be all that it needs.
            with trio.move_on_after(retries * RETRY_S):
                while self._metadata.image.controller_id == controller_id:
                    await self._metadata.wait_change()
            retries += 1

    async def _wait_for_store(self) -> None:
        """Wait briefly for a new connection. After an election, a metadata server can close one at its first write."""
        with trio.move_on_after(RECONNECT_TIMEOUT_S):
            while not self._is_store_connected():  # noqa: ASYNC110 - the store has no event to wait for
                await trio.sleep(POLL_INTERVAL_S)


def reject_held_writes(partitions: Iterable[Partition]) -> None:
    """End the holds of the leaders that are suspended. Any other leader may still be replaced, so it keeps yielding."""
    for partition in partitions:
        if not partition.is_leader:
            stop_yielding(partition)


def _is_only_isr_member(partition: Partition) -> bool:
    return partition.isr == (partition.broker_id,)
