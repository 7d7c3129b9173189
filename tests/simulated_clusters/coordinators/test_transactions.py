"""Transactions whose coordinator, partitions and offsets are on different brokers, with broker failures."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import TypeVar, TypeVarTuple

import pytest
import trio

from pykbroker.core.cluster.topics import TRANSACTION_STATE_TOPIC
from pykbroker.core.transactions.records import Transaction, decode
from pykbroker.log.batches.validate import SLOW_RECORD_COUNT
from pykbroker.testing.simulated.threads import InlineThreads
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.world.cluster import NO_FLUSHES, Cluster
from tests.support.world.decorators import in_world, on_cluster
from tests.support.world.transactional import GROUP, NonRetriableError, TransactionalProducer
from wire.errors import ErrorCode
from wire.messages.write_txn_markers import WritableTxnMarker, WritableTxnMarkerTopic
from wire.records.batch import iterate_batches
from wire.records.record import read_records

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")


@on_cluster()
async def test_transaction_is_atomic_across_several_leaders(cluster: Cluster) -> None:
    await cluster.create_topic("t", partitions=3)
    assert {await cluster.leader("t", index) for index in range(3)} == {0, 1, 2}
    producer = TransactionalProducer(cluster, "p")
    await producer.init_transactions()
    # Abort one transaction and commit the next. Both have records and offsets.
    for value, committed in ((b"no", False), (b"yes", True)):
        for index in range(3):
            await producer.send("t", index, value)
        await producer.commit_offset("g", "t", 7 if committed else 5)
        await producer.end_transaction(committed)
        assert await producer.group_offset("g", "t") == (7 if committed else 0)
    for index in range(3):
        assert [value for _, value in await producer.read_committed("t", index)] == [b"yes"]


@on_cluster()
async def test_completed_transactions_do_not_accumulate_in_producer_state(cluster: Cluster) -> None:
    """This holds for the followers, and for a leader without consumers."""
    await cluster.create_topic("t")
    producer = TransactionalProducer(cluster, "p")
    await producer.init_transactions()
    for number in range(20):
        await producer.send("t", 0, b"%d" % number)
        await producer.end_transaction(number % 2 == 0)
    for broker in cluster.brokers.values():
        assert len(broker.replicas.partition("t", 0).log.producers.unreplicated) <= 2


@pytest.mark.parametrize("version", [11, 12])
@on_cluster()
async def test_batch_that_arrives_after_the_commit_opens_no_transaction(
    cluster: Cluster, version: int
) -> None:
    """This also holds when the coordinator is on another broker (KIP-890)."""
    await cluster.create_topic("t", partitions=3)
    producer = TransactionalProducer(cluster, "p")
    await producer.init_transactions()
    for index in range(3):
        await producer.send("t", index, b"a")
    # These batches are still in flight when the transaction ends.
    late = [producer.batch("t", index, b"late") for index in range(3)]
    await producer.end_transaction(True)
    await cluster.wait_until(lambda: not any(each.log.producers.ongoing for each in cluster.partitions()))
    # They arrive late and are rejected.
    for index in range(3):
        with pytest.raises(NonRetriableError) as raised:
            await producer.send_batch("t", index, late[index], version)
        assert raised.value.code is ErrorCode.INVALID_PRODUCER_EPOCH
        assert [value for _, value in await producer.read_committed("t", index)] == [b"a"]


class SlowThreads(InlineThreads):
    """Make each job of a worker thread take `seconds`, without blocking the event loop."""

    seconds = 0.0

    async def run(
        self,
        work: Callable[[*Arguments], T],
        *arguments: *Arguments,
        limiter: trio.CapacityLimiter | None = None,
    ) -> T:
        await trio.sleep(self.seconds)
        return await super().run(work, *arguments, limiter=limiter)


@pytest.mark.parametrize("is_first", [True, False])
@in_world()
async def test_batch_in_validation_during_an_abort_opens_no_transaction(
    world: MemoryWorld, is_first: bool
) -> None:
    """The producer timed out and aborted. The legacy protocol does not bump the epoch, so nothing is fenced."""
    threads = SlowThreads()
    for name in ("b0", "b1", "b2"):
        host = world.host(name)
        host.world = replace(host.world, threads=threads)
    # Flushes would take as long as the validation.
    async with Cluster.running(world, **NO_FLUSHES) as cluster, trio.open_nursery() as nursery:
        await cluster.create_topic("t")
        producer = TransactionalProducer(cluster, "p", legacy_protocol=True)
        await producer.init_transactions()
        await producer.add("t", 0)
        if not is_first:
            await producer.send("t", 0, b"a")
        late = producer.batch("t", 0, *[b"late"] * (SLOW_RECORD_COUNT + 1))
        codes: list[ErrorCode] = []

        async def send() -> None:
            with pytest.raises(NonRetriableError) as raised:
                await producer.send_batch("t", 0, late, 11)
            codes.append(raised.value.code)

        # A worker thread takes a second to validate the large batch.
        threads.seconds = 1
        nursery.start_soon(send)
        await trio.sleep(0.5)
        # The transaction ends during the validation.
        await producer.end_transaction(False)
        assert not codes, "the validation finished too early"
        await cluster.wait_until(lambda: bool(codes))
        # The batch was not appended.
        assert codes == [ErrorCode.TRANSACTION_ABORTABLE]
        assert await producer.read_committed("t") == []
        partition = cluster.brokers[await cluster.leader("t")].replicas.partition("t", 0)
        assert not partition.log.producers.ongoing


@on_cluster()
async def test_late_marker_does_not_discard_offsets_of_the_next_transaction(cluster: Cluster) -> None:
    """A deposed coordinator may still be writing the markers of the previous transaction."""
    await cluster.create_topic("t")
    producer = TransactionalProducer(cluster, "p")
    await producer.init_transactions()
    # The first transaction has ended, and the second has a pending offset.
    await producer.commit_offset("g", "t", 5)
    await producer.end_transaction(True)
    await producer.commit_offset("g", "t", 7)
    # The first transaction's marker arrives again.
    group = await producer.coordinator("g", GROUP)
    index = cluster.brokers[group].groups.partition_for("g")
    marker = WritableTxnMarker(
        producer_id=producer.id,
        producer_epoch=producer.epoch,  # A marker already has the epoch of the next transaction.
        transaction_version=2,
        topics=[WritableTxnMarkerTopic(name="__consumer_offsets", partition_indexes=[index])],
    )
    response = await cluster.request(group, "WriteTxnMarkers", 2, markers=[marker])
    assert response.markers[0].topics[0].partitions[0].error_code == ErrorCode.INVALID_PRODUCER_EPOCH
    # The second transaction commits its offset.
    await producer.end_transaction(True)
    assert await producer.group_offset("g", "t") == 7


async def transaction_coordinator(cluster: Cluster) -> int:
    return await cluster.leader(TRANSACTION_STATE_TOPIC, 0)


@on_cluster({"transaction.state.log.num.partitions": "1"})
async def test_next_coordinator_completes_a_prepared_commit(cluster: Cluster) -> None:
    """The coordinator, which also leads a partition, is killed right after it receives EndTxn."""
    await cluster.create_topic("t", partitions=3)
    producer = TransactionalProducer(cluster, "p")
    await producer.init_transactions()
    for index in range(3):
        await producer.send("t", index, b"a")
    first = await transaction_coordinator(cluster)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(producer.end_transaction, True)
        await trio.sleep(0.01)
        cluster.kill(first)
    # The next coordinator writes the markers to all partitions.
    await cluster.start(first)
    for index in range(3):
        with trio.fail_after(60):
            while not (found := await producer.read_committed("t", index)):  # noqa: ASYNC110 - no event to wait for
                await trio.sleep(0.1)
        assert [value for _, value in found] == [b"a"]


def logged_states(cluster: Cluster) -> list[list[str]]:
    """Return the transaction states in each batch of the only __transaction_state partition."""
    log = cluster.brokers[0].replicas.partition(TRANSACTION_STATE_TOPIC, 0).log
    batches = log.read(0, 1 << 20, log.log_end_offset)
    found = [
        [decode(each.key or b"", each.value) for each in read_records(batches, header, position)]
        for position, header in iterate_batches(batches)
    ]
    return [[each.state.label for each in batch if isinstance(each, Transaction)] for batch in found]


@pytest.mark.parametrize("then", ["next", "wait", "stop", "kill"])
@on_cluster(
    {"transaction.state.log.num.partitions": "1", "transaction.state.log.replication.factor": "1"}, brokers=1
)
async def test_complete_commit_is_written_unless_the_next_transaction_begins(
    cluster: Cluster, then: str
) -> None:
    """It is written after a delay or at shutdown. If a crash loses it, the markers are written again."""
    await cluster.create_topic("t", replicas=1)
    producer = TransactionalProducer(cluster, "p", legacy_protocol=True)
    await producer.init_transactions()
    await producer.send("t", 0, b"a")
    await producer.end_transaction(True)
    before = [["Empty"], ["Ongoing"], ["PrepareCommit"]]
    assert logged_states(cluster) == before
    if then == "next":
        await producer.add("t", 0)
        assert logged_states(cluster) == [*before, ["Ongoing"]]
    elif then == "wait":
        await trio.sleep(1)
        assert logged_states(cluster) == [*before, ["CompleteCommit"]]
    else:
        if then == "stop":
            await cluster.stop(0)
        else:
            cluster.kill(0)
        await cluster.start(0)
        await trio.sleep(1)
        assert logged_states(cluster) == [*before, ["CompleteCommit"]]
        markers = 1 if then == "stop" else 2
        assert cluster.brokers[0].replicas.partition("t", 0).log.log_end_offset == 1 + markers
    await producer.send("t", 0, b"b")
    await producer.end_transaction(True)
    assert [value for _, value in await producer.read_committed("t")] == [b"a", b"b"]
