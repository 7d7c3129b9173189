"""The coordinator's word holds for the moment in which it was given; and questions to one broker go together."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, cast

import pytest
import trio
import trio.testing

from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.coordinator_machine import Producer
from pykbroker.core.transactions.commands import AddPartitions, VerifyPartitions
from pykbroker.server.coordinators.markers import TxnMarker
from pykbroker.server.coordinators.remote_transactions import RemoteTransactions, RequestBatcher
from pykbroker.server.coordinators.transaction_verification import (
    PendingVerification,
    Result,
    RetryPolicy,
    VerificationGuards,
)
from wire.errors import ErrorCode
from wire.messages.write_txn_markers import (
    WritableTxnMarkerPartitionResult,
    WritableTxnMarkerResult,
    WritableTxnMarkerTopicResult,
    WriteTxnMarkersResponse,
)
from wire.records.markers import EndMarker

if TYPE_CHECKING:
    from pykbroker.server.peers.peer import Peer

VERIFY = VerifyPartitions("t", Producer(7, 0), (("a", 0),))
ADD = AddPartitions("t", Producer(7, 0), frozenset({("a", 0)}))
OPEN: Result = [ErrorCode.NONE]
ENDED: Result = [ErrorCode.TRANSACTION_ABORTABLE]


class Coordinator:
    """Answers in order. before: what happens while the first answer is on its way."""

    def __init__(self, *results: Result) -> None:
        self.results = list(results)
        self.epoch = 3
        self.guards = VerificationGuards(lambda _: self.epoch)

    def marker(self, producer_id: int) -> None:
        self.guards.invalidate(producer_id)

    def new_leader(self, epoch: int) -> None:
        self.epoch = epoch


@pytest.mark.parametrize(
    ("event", "value", "expected"),
    [("marker", 7, ENDED), ("marker", 8, OPEN), ("new_leader", 4, ENDED), ("new_leader", 3, OPEN)],
)
def test_an_answer_that_was_overtaken_is_asked_for_again(event: str, value: int, expected: Result) -> None:
    """By a marker of this producer, or by another leader of the partition; not by those of others."""
    coordinator = Coordinator(OPEN, ENDED)

    async def put() -> Result:
        result = coordinator.results.pop(0)
        if result is OPEN:
            getattr(coordinator, event)(value)
        await trio.lowlevel.checkpoint()
        return result

    async def main() -> None:
        assert (
            await PendingVerification(VERIFY, put, coordinator.guards, RetryPolicy(20, 100)).wait()
            == expected
        )

    trio.run(main)


def test_adding_waits_for_the_end_of_the_last_transaction_but_not_for_long() -> None:
    busy = ErrorCode.CONCURRENT_TRANSACTIONS

    async def times(command: AddPartitions | VerifyPartitions, *results: Result) -> tuple[Result, float]:
        coordinator = Coordinator(*results)

        async def put() -> Result:
            return coordinator.results.pop(0)

        began = trio.current_time()
        found = await PendingVerification(command, put, coordinator.guards, RetryPolicy(20, 100)).wait()
        return found, round(trio.current_time() - began, 3)

    async def main() -> None:
        assert await times(ADD, busy, busy, ErrorCode.NONE) == (ErrorCode.NONE, 0.04)
        assert await times(ADD, *[busy] * 9) == (busy, 0.1)
        assert await times(VERIFY, busy) == (busy, 0)

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))


def test_questions_that_wait_go_together() -> None:
    asked: list[list[int]] = []

    async def ask(questions: Sequence[int]) -> list[int]:
        asked.append(list(questions))
        await trio.sleep(1)
        if questions[0] == 2:
            raise OSError("not there")
        return [2 * each for each in questions]

    gathering = RequestBatcher(ask)
    found: dict[int, int | str] = {}

    async def one(question: int, patience_s: float = 100) -> None:
        with trio.move_on_after(patience_s):
            try:
                found[question] = await gathering.submit(question)
            except OSError:
                found[question] = "failed"

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(one, 1)
            await trio.testing.wait_all_tasks_blocked()
            for question in (2, 3, 4, 5):
                nursery.start_soon(one, question, 0.5 if question == 4 else 100)
                await trio.testing.wait_all_tasks_blocked()
        assert asked == [[1], [2, 3, 5], [3, 5]], (
            "who has given up is not asked for, and a failure is one's own"
        )
        assert found == {1: 2, 2: "failed", 3: 6, 5: 10}

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))


class KafkaLeader:
    """Takes markers as Apache Kafka does: its answer has one entry for each producer, in the order of a hash table."""

    def __init__(self, codes: dict[int, ErrorCode]) -> None:
        self.codes = codes
        self.asked: list[list[int]] = []

    async def request(self, _api: Any, request: Any) -> Any:
        await trio.sleep(1)
        producers = [marker.producer_id for marker in request.markers]
        self.asked.append(producers)
        return WriteTxnMarkersResponse(markers=[self.answer(each) for each in sorted(set(producers))])

    def answer(self, producer_id: int) -> Any:
        row = WritableTxnMarkerPartitionResult(partition_index=0, error_code=self.codes[producer_id])
        topic = WritableTxnMarkerTopicResult(name="t", partitions=[row])
        return WritableTxnMarkerResult(producer_id=producer_id, topics=[topic])


def test_who_gives_up_while_being_asked_for_takes_nobody_along() -> None:
    async def ask(questions: Sequence[int]) -> list[int]:
        await trio.sleep(1)
        return [2 * each for each in questions]

    gathering = RequestBatcher(ask)
    found: dict[int, int] = {}

    async def one(question: int, patience_s: float = 100) -> None:
        with trio.move_on_after(patience_s):
            found[question] = await gathering.submit(question)

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            for question in (1, 2, 3):
                nursery.start_soon(one, question, 1.5 if question == 3 else 100)
                await trio.testing.wait_all_tasks_blocked()
            await trio.sleep(1.2)  # 2 and 3 are being asked
            nursery.start_soon(one, 4)
        assert found == {1: 2, 2: 4, 4: 8}

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))


def test_each_marker_has_its_own_answer_from_a_kafka() -> None:
    codes = {7: ErrorCode.NONE, 8: ErrorCode.NOT_LEADER_OR_FOLLOWER, 9: ErrorCode.NONE}
    leader = KafkaLeader(codes)
    elsewhere = RemoteTransactions(ClusterImage, lambda _broker_id, _purpose: cast("Peer", leader))
    found: list[tuple[int, ErrorCode]] = []

    async def end(producer_id: int) -> None:
        ending = TxnMarker(Producer(producer_id, 0), EndMarker(True, 0), 0)
        answer = await elsewhere.write_markers(1, ending, [("t", 0)])
        found.append((producer_id, answer["t", 0]))

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            for producer_id in (7, 9, 8, 9):
                nursery.start_soon(end, producer_id)
                await trio.testing.wait_all_tasks_blocked()

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))
    assert leader.asked == [[7], [9, 8, 9]]
    assert sorted(found) == [(each, codes[each]) for each in (7, 8, 9, 9)]
