"""Properties of the marker writer and of the batching of requests to other brokers, under random failures."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import suppress
from itertools import pairwise
from pathlib import PurePosixPath
from random import Random
from unittest.mock import AsyncMock, Mock

import pytest
import trio

from pykbroker.core.cluster.topics import OFFSETS_TOPIC
from pykbroker.core.coordinator_machine import Producer
from pykbroker.core.transactions.fencing import TxnMarker
from pykbroker.errors import ApiError
from pykbroker.server.coordinators import markers, remote_transactions
from pykbroker.server.coordinators.markers import MarkerWriter
from pykbroker.server.coordinators.remote_transactions import RequestBatcher
from pykbroker.server.partitions.follower_tracking import record_follower_fetch
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.batches import records_in
from tests.support.handlers.storage_broker import StorageBroker, topic
from tests.support.seeds import seeded_random
from wire.errors import ErrorCode
from wire.records.markers import EndMarker, read_marker

FINAL_CODES = (ErrorCode.NONE, ErrorCode.INVALID_PRODUCER_EPOCH, ErrorCode.TRANSACTION_COORDINATOR_FENCED)
MAX_PER_REQUEST = 2
LOCAL = [("single", 0), ("single", 1), ("replicated", 0), ("flushed", 0)]
REMOTE = [("remote", index) for index in range(5)] + [("leaderless", 0)]


class Transaction:
    """A transaction with every kind of partition. Remote brokers and the group coordinator fail at random."""

    def __init__(self, rng: Random) -> None:
        self.rng = rng
        self.broker = StorageBroker(PurePosixPath("/data"), files=MemoryDisk(), threads=InlineThreads())
        self.broker.set_topics(
            topic("single", 2),
            topic("replicated", replicas=(0, 1)),
            topic("flushed", config={"flush.messages": "1"}),
            topic("remote", 5, leader=1, replicas=(1,)),
            topic("leaderless", leader=-1, replicas=(1,)),
            topic(OFFSETS_TOPIC),
        )
        self.marker = TxnMarker(Producer(5, 3), EndMarker(rng.random() < 0.5, 9), rng.choice((0, 1, 2)))
        # The final responses of brokers and of the coordinator.
        self.done: Counter[tuple[str, int]] = Counter()
        self.invalidated: list[int] = []
        self.is_current = True
        self.writer = MarkerWriter(
            0,
            lambda: self.broker.metadata.image,
            self.broker.partition,
            Mock(shard_at=lambda index: Mock(post=self.post)),
            self.send,
            self.invalidated.append,
            Mock(yield_if_due=AsyncMock()),
        )

    def random_code(self, key: tuple[str, int]) -> ErrorCode:
        assert self.is_current, "a marker was sent for a coordinator that has been replaced"
        code = self.rng.choice(
            (*FINAL_CODES, ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.NOT_ENOUGH_REPLICAS)
        )
        self.done[key] += code in FINAL_CODES
        return code

    def post(self, command: tuple[object, ...]) -> Mock:
        assert command == (self.marker.producer, *self.marker.end, self.marker.transaction_version >= 2)
        code = ErrorCode.NONE if self.rng.random() < 0.5 else ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
        self.done[OFFSETS_TOPIC, 0] += code is ErrorCode.NONE
        if self.invalidated[1:] and self.rng.random() < 0.5:
            return Mock(is_done=False, result=None, wait=AsyncMock(return_value=code))
        return Mock(is_done=True, result=code, wait=None)

    async def send(
        self, broker_id: int, marker: TxnMarker, partitions: Iterable[tuple[str, int]]
    ) -> dict[tuple[str, int], ErrorCode]:
        keys = [*partitions]
        assert (broker_id, marker) == (1, self.marker)
        assert 0 < len(keys) <= MAX_PER_REQUEST
        if self.rng.random() < 0.2:
            raise self.rng.choice((OSError("unreachable"), ApiError(ErrorCode.REQUEST_TIMED_OUT)))
        codes = {key: self.random_code(key) for key in keys}
        await trio.sleep(0.001)
        return codes

    async def replicate_and_elect(self) -> None:
        await trio.sleep(3)
        record_follower_fetch(self.broker.partition("replicated"), 1, 1, 0, 1)
        await trio.sleep(3)
        self.broker.update_partitions("leaderless", leader=1, leader_epoch=1)


@pytest.mark.parametrize("seed", range(10))
async def test_each_partition_gets_exactly_one_marker(
    autojump_clock: object, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    monkeypatch.setattr(markers, "MAX_PARTITIONS_PER_REQUEST", MAX_PER_REQUEST)
    keys = [*LOCAL, *REMOTE, (OFFSETS_TOPIC, 0), ("deleted", 0)]
    monkeypatch.setattr(markers, "MAX_INLINE_MARKERS", len(keys) - seed % 2)
    transaction = Transaction(seeded_random(seed))
    inline = transaction.writer.write_inline(transaction.marker, keys)
    assert {*LOCAL} - {*inline.unwritten} == (set() if seed % 2 else {*LOCAL} - {("replicated", 0)})
    assert (("flushed", 0) in dict(inline.unflushed)) == (seed % 2 == 0)
    remaining = await transaction.writer.wait_flushed(transaction.marker, inline)
    assert transaction.invalidated == [5] * (1 - seed % 2)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(transaction.replicate_and_elect)
        with trio.fail_after(60):
            await transaction.writer.write(transaction.marker, remaining, lambda: True)
    assert transaction.done == dict.fromkeys([*REMOTE, (OFFSETS_TOPIC, 0)], 1)
    for key in LOCAL:
        partition = transaction.broker.partition(*key)
        assert [*map(read_marker, records_in(partition.read(0, 1000).records))] == [transaction.marker.end]
        assert partition.log_end_offset == 1


@pytest.mark.parametrize("after_s", [0, 0.0005, 0.01, 4])
async def test_replaced_coordinator_sends_no_more_markers(
    autojump_clock: object, monkeypatch: pytest.MonkeyPatch, after_s: float
) -> None:
    monkeypatch.setattr(markers, "MAX_PARTITIONS_PER_REQUEST", MAX_PER_REQUEST)
    transaction, keys = Transaction(seeded_random(1)), [*REMOTE, ("single", 0)]
    transaction.is_current = after_s > 0
    with trio.fail_after(after_s + 2 * markers.MAX_BACKOFF_S):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(
                transaction.writer.write, transaction.marker, keys, lambda: transaction.is_current
            )
            await trio.sleep(after_s)
            transaction.is_current = False
    assert transaction.broker.partition("single").log_end_offset == (after_s > 0)


async def test_retries_back_off_exponentially_up_to_a_limit(autojump_clock: object) -> None:
    transaction, times = Transaction(seeded_random(0)), []
    transaction.writer._remote = AsyncMock(side_effect=lambda *_: times.append(trio.current_time()) or {})
    await transaction.writer.write(transaction.marker, REMOTE[:1], lambda: len(times) < 10)
    expected = [min(markers.INITIAL_BACKOFF_S * 2**retry, markers.MAX_BACKOFF_S) for retry in range(9)]
    assert [later - earlier for earlier, later in pairwise(times)] == pytest.approx(expected)


@pytest.mark.parametrize("seed", range(5))
async def test_batches_are_full_but_within_their_limits_and_keep_the_order(
    autojump_clock: object, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    monkeypatch.setattr(remote_transactions, "MAX_BATCH_REQUESTS", 4)
    monkeypatch.setattr(remote_transactions, "MAX_BATCH_PARTITIONS", 8)
    rng = seeded_random(seed)
    sizes = [rng.choice((1, 1, 1, 2, 3, 4, 9)) for _ in range(60)]
    waiting: list[int] = []
    responses: dict[int, str] = {}

    async def send(batch: Sequence[int]) -> list[str]:
        fitting = [count for count in range(1, 5) if sum(sizes[each] for each in waiting[:count]) <= 8]
        assert batch == waiting[: max(fitting, default=1)]
        await trio.sleep(rng.choice((0.5, 10.5)))
        if rng.random() < 0.2:
            del waiting[0]  # Only the caller that sends the batch fails.
            raise OSError("unreachable")
        del waiting[: len(batch)]
        responses.update(dict.fromkeys(batch, "pending"))
        return [f"response {each}" for each in batch]

    async def submit(request: int) -> None:
        await trio.sleep(request * 1.01)
        waiting.append(request)
        with suppress(OSError):
            assert await batcher.submit(request) == f"response {request}"
            del responses[request]

    batcher = RequestBatcher(send, sizes.__getitem__)
    async with trio.open_nursery() as nursery:
        for request in range(len(sizes)):
            nursery.start_soon(submit, request)
    assert (waiting, responses) == ([], {})
