"""Looks after the ISR of every partition that this broker leads.

Twice in replica.lag.time.max.ms all followers are looked at, and those that have fallen behind are to leave; and at once
when a follower outside has caught up. What core/replication decides is asked of the controller, many partitions in one
request. Without an answer the question stays open: the partition goes on counting on both ISRs, and the same is asked again.
So it is after an error that does not say what was written, since an earlier try may have been: a leader that went back to
the old ISR then could commit records that a member of the new one lacks. (Kafka:
Partition.maybeShrinkIsr, Partition.handleAlterPartitionError, AlterPartitionManager)

A controller that cannot be reached may be silent for long, and writes with acks=all would wait all the time for followers
that are lost. So after a quarter of replica.lag.time.max.ms the leader writes smaller ISRs itself
(server/controller/isr_in_znodes.py). The question stays open even so. It names the partition epoch that the controller may
still be in: a controller that has missed the leader's write tries to answer it, is refused by the znodes, and looks there.
Nothing else is asked for that partition before.
"""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import NamedTuple

import trio

from pykbroker.core.cluster.image import PartitionImage
from pykbroker.core.replication.in_sync_replicas import IsrQuestion
from pykbroker.errors import ApiError
from pykbroker.program_log import get_logger
from pykbroker.server.partitions.follower_tracking import drop_isr_proposal, propose_isr
from pykbroker.server.partitions.leader_and_isr import apply_leader_and_isr
from pykbroker.server.partitions.partition import Partition
from wire.errors import ErrorCode
from zk.errors import ZkError

logger = get_logger(__name__)

RETRY_S = 0.2
LEAST_PATIENCE_S = 2.0  # with the controller, however short replica.lag.time.max.ms is
REFUSED_S = 1.0  # before the same is asked again, which the controller could not grant
# What stands now comes by itself, and the question counts until then.
STALE = (ErrorCode.INVALID_UPDATE_VERSION, ErrorCode.FENCED_LEADER_EPOCH)
# The controller knows the partition as its leader does, and has written nothing.
REFUSED = (ErrorCode.INELIGIBLE_REPLICA, ErrorCode.OPERATION_NOT_ATTEMPTED)


class Question(NamedTuple):
    """A partition's, as the controller gets it."""

    partition: Partition
    leader_epoch: int
    asked: IsrQuestion


Answer = PartitionImage | ErrorCode
Ask = Callable[[list[Question]], Awaitable[Mapping[Partition, Answer]]]
Shrink = Callable[[list[Partition]], Awaitable[None]]


class IsrKeeper:
    """partitions: all that this broker holds and that are awake. live: brokers that may come into an ISR.

    ask: the controller. Raises: ApiError, OSError. shrink: writes smaller ISRs without it. Raises: ZkError.
    patience_s: how long the controller may be silent before that.
    """

    def __init__(
        self,
        partitions: Callable[[], Iterable[Partition]],
        live: Callable[[], Iterable[int]],
        ask: Ask,
        shrink: Shrink,
        lag_ms: int,
    ) -> None:
        self._partitions = partitions
        self._live = live
        self._ask = ask
        self._shrink = shrink
        self._lag_s = lag_ms / 1000
        self.patience_s = max(self._lag_s / 4, LEAST_PATIENCE_S)
        self._silent_since = math.inf  # the controller, or since the last try without it
        self._caught_up: dict[Partition, None] = {}  # in their order, so that a simulation repeats
        self._news = trio.Event()
        self._next_look = 0.0  # at all partitions

    def caught_up(self, partition: Partition) -> None:
        """A follower outside the ISR has all that is committed."""
        self._caught_up[partition] = None
        self._news.set()

    async def run(self) -> None:
        """Until cancelled."""
        open_questions: list[Question] = []
        while True:
            if not open_questions:
                with trio.move_on_at(self._next_look):
                    await self._news.wait()
            waiting = {each.partition for each in open_questions}
            due = [each for each in self._due() if each not in waiting]
            questions = [*open_questions, *self._questions(due)]
            began = trio.current_time()
            open_questions = await self._settle(questions) if questions else []
            if open_questions:
                self._silent_since = min(self._silent_since, began)
                if trio.current_time() >= self._silent_since + self.patience_s:
                    await self._go_on_alone([each.partition for each in open_questions])
                    self._silent_since = trio.current_time()
                await trio.sleep(RETRY_S)
            else:
                self._silent_since = math.inf

    async def _go_on_alone(self, partitions: list[Partition]) -> None:
        try:
            with trio.move_on_after(self.patience_s):
                await self._shrink(partitions)
        except ZkError as error:
            logger.debug("%d ISRs cannot be written without the controller: %s", len(partitions), error)

    def _due(self) -> Iterable[Partition]:
        """Partitions to be looked at now."""
        self._news = trio.Event()
        caught_up, self._caught_up = self._caught_up, {}
        if trio.current_time() < self._next_look:
            return caught_up
        self._next_look = trio.current_time() + self._lag_s / 2
        return list(self._partitions())

    def _questions(self, partitions: Iterable[Partition]) -> list[Question]:
        live = frozenset(self._live())
        found = []
        for partition in partitions:
            asked = propose_isr(partition, live)
            if asked is not None:
                found.append(Question(partition, partition.leader_epoch, asked))
        return found

    async def _settle(self, questions: list[Question]) -> list[Question]:
        """Those that have to be asked again."""
        try:
            answers = await self._ask(questions)
        except (ApiError, OSError) as error:
            logger.debug("the controller cannot be asked for %d ISRs now: %s", len(questions), error)
            answers = {}
        again = []
        for question in questions:
            partition = question.partition
            # Who only stands down may lead on in the same epoch, and the question still counts then.
            if partition.followers is None or partition.leader_epoch != question.leader_epoch:
                continue
            answer = answers.get(partition)
            if isinstance(answer, PartitionImage):
                apply_leader_and_isr(partition, answer)
                self.caught_up(partition)  # others may have done so meanwhile
            elif answer in REFUSED:
                drop_isr_proposal(partition)
                self._next_look = min(self._next_look, trio.current_time() + REFUSED_S)
            elif answer in STALE:
                # Where this broker has written the ISR itself, there may be another question.
                self.caught_up(partition)
            else:
                again.append(question)
        return again
