"""One coordinator shard: a machine, the partition that keeps its records, and the requests that wait.

Theory of operation. A *turn* is synchronous: decide a command, apply its records at once so that the next command sees
them, append the records of all commands of the turn, as one batch where no transaction is among them, and hold every reply,
also of a command that wrote nothing, and every effect until the high watermark has passed what was applied before it. With
no await inside, a turn needs no lock.

While nothing is in flight a request takes its turn where it stands, in the task of its own connection, and is answered
without a switch of tasks: a heartbeat costs a function call. While an append is being replicated, requests gather in the
mailbox and take the next turn together. That, and timers, is what the shard's own task is for; it is started when there is
something to wait for and ends when there is not, so that a partition without groups costs nothing.

Nobody waits for what takes long. A decision with very many records (the offsets of thousands of partitions, the tombstones
of a topic that many groups have read) is applied and written by the shard's own task, portion by portion, while other tasks
have their turn; requests to this shard gather meanwhile, as they do during replication. Timers that are due together, and
the effects of many decisions, are taken a few at a time as well (machine/turns.py).

While the partition has fewer in-sync replicas than min.insync.replicas, commands that may write are refused before they are
decided, with COORDINATOR_NOT_AVAILABLE, and those that nobody waits for are put off. Where replication takes too long, those
who wait get the same answer; what was appended stays, in the log and in the machine.

If an append fails otherwise, what the machine knows and what is in the log may differ. Nothing is undone: all that wait are
answered NOT_COORDINATOR, the shard is closed, and its owner makes a new one, which replays the log. The same follows from a
bug in the machine, after one traceback. A bug while the shard is being loaded closes it, and the next request has it tried
again.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from enum import Enum
from itertools import chain
from typing import TYPE_CHECKING, Any, Generic, NamedTuple

import trio

from pykbroker.core.coordinator_machine import (
    EXPIRE_KEY,
    AnsweredCommand,
    Command,
    Decision,
    Expire,
    Machine,
    Marker,
    Reply,
    Ticket,
)
from pykbroker.core.coordinator_machine import Record as MachineRecord
from pykbroker.errors import ApiError
from pykbroker.log.validate import AppendOrigin
from pykbroker.machine.clock import Clock, ClockJumps
from pykbroker.machine.turns import Turns
from pykbroker.program_log import get_logger
from pykbroker.server.coordinators.pending_answers import Early, Pending, Result
from pykbroker.server.coordinators.shard_batches import Batches, add, built
from pykbroker.server.coordinators.shard_replay import replay
from pykbroker.server.coordinators.timers import Timers
from wire.errors import ErrorCode, WireError
from wire.records.batch import Codec

if TYPE_CHECKING:
    from pykbroker.server.partitions.partition import Partition

logger = get_logger(__name__)

# Requests that may wait while an append is replicated; a client that is refused asks again a little later.
MAX_MAIL = 10_000

# What is done before others have their turn.
MAIL_AT_ONCE = 500
TIMERS_AT_ONCE = 10
EFFECTS_AT_ONCE = 2  # a request may need two to be done at its end: a producer id, then markers
RECORDS_AT_ONCE = 200  # of one decision
ANSWERED_AT_ONCE = 50  # requests: Trio runs all whose answer is there before it looks at the sockets

PUT_OFF = "put off"  # key and command of the timer that brings back what was put off
PROBE_S = 10.0  # after which a log is tried again whose disk took no writes
PUT_OFF_S = 1.0
OLD_LATER_S = 60.0  # before it is looked again for what is old, after the clock was set forward


class ShardState(Enum):
    LOADING = "loading"  # replays its log; requests wait a little, then get COORDINATOR_LOAD_IN_PROGRESS
    ACTIVE = "active"  # serves
    CLOSED = "closed"  # has failed, or the partition is led elsewhere; requests get NOT_COORDINATOR


class ShardOptions(NamedTuple):
    """settle_timeout_s: how long a request waits for replication (offsets.commit.timeout.ms). codec: of what is written
    (offsets.topic.compression.codec). each_counts: as in `replay`.
    """

    settle_timeout_s: float = 5.0
    codec: Codec = Codec.NONE
    each_counts: bool = False


DEFAULTS = ShardOptions()


class Shard(Generic[Command, MachineRecord]):
    """See the head of this file.

    epoch: leader epoch that it serves. on_failed: called once, when it has closed itself. perform: begins an effect of the
    machine without waiting for it; its result comes back by `tell`. turns: with whom it takes turns.
    """

    def __init__(
        self,
        name: str,
        epoch: int,
        machine: Machine[Command, MachineRecord],
        partition: Partition,
        clock: Clock,
        nursery: trio.Nursery,
        on_failed: Callable[[Shard[Command, MachineRecord]], None],
        perform: Callable[[Shard[Command, MachineRecord], Any], None] | None = None,
        options: ShardOptions = DEFAULTS,
        turns: Turns | None = None,
        jumps: ClockJumps | None = None,
    ) -> None:
        self.name = name
        self.epoch = epoch
        self.machine = machine
        self.state = ShardState.LOADING
        self.loading_ended = trio.Event()  # well or not
        self._partition = partition  # which keeps its records
        self._clock = clock
        self._jumps = jumps or ClockJumps(clock)
        self._nursery = nursery
        self._on_failed = on_failed
        self._perform = perform
        self._options = options
        self._turns = turns or Turns(clock)
        self._timers = Timers()
        self._waiting: dict[Ticket, Pending[Any]] = {}
        self._mail: list[tuple[Command, Ticket | None]] = []
        self._put_off: list[tuple[Command, None]] = []  # until the log takes records again
        self._unanswered: list[Reply] = []  # held until the high watermark reaches _applied_upto
        self._effects: deque[Any] = deque()  # as well
        self._long: Decision[MachineRecord] | None = None  # is being taken in, while others have their turn
        self._applied_upto = 0
        # What is applied and cannot be written costs a replay, and all that wait their answers.
        self._reads_until = trio.current_time() + PROBE_S if partition.faults.write_failed else 0.0
        self._last_ticket = 0
        self._task_runs = False
        self._performs = False
        self._is_stalled = False  # replication is, and the log has a line about it
        self._sleep: trio.CancelScope | None = None

    # --- life --------------------------------------------------------------------------------------------------------

    def open(self, replaying: trio.Lock, delay_s: float = 0.0) -> None:
        """Serve, after replaying the log if it holds anything. replaying: one shard at a time. delay_s: not before.

        A broker that was away may find in the znodes that it leads. It waits until the controller says so, or another leads.
        """
        log = self._partition.log
        if log.log_start_offset == log.log_end_offset and not delay_s:
            self._activate()
        else:
            self._nursery.start_soon(self._load, replaying, delay_s)

    async def _load(self, replaying: trio.Lock, delay_s: float) -> None:
        try:
            await trio.sleep(delay_s)
            while self.state is ShardState.LOADING and not self._partition.is_leader:
                await self._partition.waiters.park()
            async with replaying:
                if self.state is not ShardState.LOADING:
                    return
                count, self._applied_upto = await replay(
                    self._partition, self.machine, self._options.each_counts
                )
        except (ApiError, OSError, WireError) as error:
            logger.error("%s cannot be loaded: %s", self.name, error)
            self.close()
            return
        except Exception as error:
            logger.error("%s cannot be loaded, because of a bug", self.name, exc_info=error)
            self.close()
            return
        if self.state is ShardState.LOADING:
            logger.debug("%s is loaded from %d records", self.name, count)
            self._activate()

    def _activate(self) -> None:
        self.state = ShardState.ACTIVE
        self.loading_ended.set()
        try:
            now_ms = self._clock.now_ms()
            decision = self.machine.loaded(now_ms)
            if decision.counts_more_than(RECORDS_AT_ONCE):
                self._long = decision
            else:
                batches: Batches = []
                self._take_in(decision, batches, now_ms)
                self._append(batches, now_ms)
        except (ApiError, OSError) as error:
            self._fail(error)
        except Exception as error:
            logger.error("%s cannot begin, because of a bug", self.name, exc_info=error)
            self.close()
        self._ensure_task()

    def close(self) -> None:
        """Stop serving: all that wait are answered NOT_COORDINATOR."""
        if self.state is ShardState.CLOSED:
            return
        if self.state is ShardState.LOADING:
            self._partition.waiters.unpark()  # `_load` may wait there
        self.state = ShardState.CLOSED
        self.loading_ended.set()
        self._timers.clear()
        for held in (self._mail, self._put_off, self._unanswered, self._effects):
            held.clear()
        self._long = None
        waiting, self._waiting = self._waiting, {}
        gone = ApiError(ErrorCode.NOT_COORDINATOR, "the coordinator moved or restarted; ask again")
        for pending in waiting.values():
            pending.settle(None, gone)
        self._wake()

    def _fail(self, error: BaseException) -> None:
        if self.state is not ShardState.CLOSED:
            if isinstance(error, ApiError) and error.code is ErrorCode.NOT_LEADER_OR_FOLLOWER:
                logger.info("%s is replayed before it is served here again: %s", self.name, error)
            else:
                logger.error(
                    "%s is replayed anew, because its last change could not be stored: %s", self.name, error
                )
            self.close()
            self._on_failed(self)

    @property
    def is_loading(self) -> bool:
        return self.state is ShardState.LOADING

    def may_be_deposed(self) -> bool:
        """See `Partition.may_be_deposed`. A broker that was away may find in the znodes that it leads, and has to
        hear from the controller whether its log still counts.
        """
        return not self._partition.is_leader or self._partition.may_be_deposed()

    # --- requests ----------------------------------------------------------------------------------------------------

    def post(self, command: AnsweredCommand[Result]) -> Pending[Result] | Early[Result]:
        """Give the machine a request's command. Often the answer is there at once.

        Raises: ApiError NOT_COORDINATOR, COORDINATOR_NOT_AVAILABLE (overloaded).
        """
        if self.state is not ShardState.ACTIVE:
            if self.state is ShardState.LOADING:
                return Early(self, command)
            raise ApiError(ErrorCode.NOT_COORDINATOR, f"{self.name} is not served here")
        self._last_ticket += 1
        ticket: Any = self._last_ticket
        pending: Pending[Result] = Pending(self.forget, ticket)
        self._waiting[ticket] = pending
        mail: tuple[Any, Ticket] = command, ticket
        if self._unanswered or self._mail or self._in_flight:
            if len(self._mail) >= MAX_MAIL:
                del self._waiting[ticket]
                raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE, "too many requests wait for replication")
            self._mail.append(mail)
            self._wake()
        else:
            self._guarded_turn([mail])
        return pending

    def tell(self, command: Command) -> None:
        """Give the machine a command that nobody waits for; while loading it is kept for later."""
        if self.state is ShardState.CLOSED:
            return
        if self.state is ShardState.LOADING or self._unanswered or self._mail or self._in_flight:
            self._mail.append((command, None))
            self._wake()
            return
        try:
            self._guarded_turn([(command, None)])
        except Exception as error:
            logger.error("%s has a bug", self.name, exc_info=error)

    def tell_later(self, command: Command) -> None:
        """The same, when it is this shard's turn; requests that come meanwhile are heard after it."""
        if self.state is not ShardState.CLOSED:
            self._mail.append((command, None))
            self._wake()

    def postpone(self, seconds: float, is_meant: Callable[[Any], bool]) -> None:
        """See `Timers.postpone`."""
        self._timers.postpone(seconds, is_meant)

    def forget(self, ticket: Ticket) -> None:
        self._waiting.pop(ticket, None)

    # --- turns -------------------------------------------------------------------------------------------------------

    @property
    def _in_flight(self) -> bool:
        return self._long is not None or self._applied_upto > self._partition.high_watermark

    def _guarded_turn(self, mail: Sequence[tuple[Command, Ticket | None]]) -> None:
        """A turn in the task of the request. A failed append answers it NOT_COORDINATOR like all others.

        A bug goes up to it; the shard, of which nobody knows how it stands, is replayed.
        """
        try:
            self._turn(mail)
        except (ApiError, OSError) as error:
            self._fail(error)
        except Exception as error:
            for _, ticket in mail:
                if ticket is not None:
                    self.forget(ticket)
            self._fail(error)
            raise

    def _turn(self, mail: Iterable[tuple[Command, Ticket | None]]) -> None:
        """Take commands from `mail` up to one that takes long; its caller keeps what is left."""
        batches: Batches = []
        now_ms = self._clock.now_ms()
        machine = self.machine
        for command, ticket in mail:
            if machine.only_reads(command) or (refusal := self._refusal()) is None:
                decision = machine.decide(command, now_ms, ticket)
                if decision.batches and (refusal := self._fenced(decision, batches, now_ms)) is not None:
                    self._refuse(ticket, refusal)
                elif (decision.records or decision.batches) and decision.counts_more_than(RECORDS_AT_ONCE):
                    self._long = decision
                    break
                else:
                    self._take_in(decision, batches, now_ms)
            elif ticket is None:
                self._put_off.append((command, None))
                self._set_timer(PUT_OFF, PUT_OFF_S, PUT_OFF)
            else:
                self._refuse(ticket, refusal)
        if batches:
            self._append(batches, now_ms)
        if not self._in_flight:
            self._answer()
        elif self._has_work:
            self._wake()

    def _refusal(self) -> ApiError | None:
        """Why nothing can be written now."""
        if self._partition.faults.write_failed and trio.current_time() < self._reads_until:
            return ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE, f"the disk of {self.name} takes no writes")
        try:
            self._partition.check_min_insync_replicas()
        except ApiError as error:
            return ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE, error.message)
        return None

    def _fenced(self, decision: Decision[MachineRecord], batches: Batches, now_ms: int) -> ApiError | None:
        """Why the log does not take what a transaction writes or ends here: a marker may come late, behind the next
        transaction's offsets, which it must not end."""
        self._append(batches, now_ms)  # the log has to know of those before it
        producers = self._partition.log.producers
        try:
            for batch in decision.batches:
                if isinstance(batch, Marker):
                    producers.check_marker(*batch.producer, batch.coordinator_epoch, batch.raises_epoch)
                else:
                    producers.check_epoch(*batch.producer)
        except ApiError as error:
            return error
        return None

    def _refuse(self, ticket: Ticket | None, error: ApiError) -> None:
        pending = None if ticket is None else self._waiting.pop(ticket, None)
        if pending is not None:
            pending.settle(None, error)

    def _take_in(self, decision: Decision[MachineRecord], batches: Batches, now_ms: int) -> None:
        """Apply what was decided, set its timers, keep its replies and effects; `batches` gets what is to be appended."""
        machine = self.machine
        if decision.records:
            for record in decision.records:
                machine.apply(record)
            add(batches, map(machine.encode, decision.records), now_ms)
        for batch in decision.batches:
            if isinstance(batch, Marker):
                machine.apply_marker(batch.producer, batch.committed)
                batches.append(batch)
            else:
                for record in batch.records:
                    machine.apply(record, batch.producer)
                add(batches, map(machine.encode, batch.records), now_ms, batch.producer)
        for timer in decision.timers:
            if timer.command is None:
                self._timers.cancel(timer.key)
            else:
                self._set_timer(timer.key, timer.after_ms / 1000, timer.command)
        self._unanswered += decision.replies
        self._effects += decision.effects
        for note in decision.notes:
            logger.info("%s", note)

    def _set_timer(self, key: Hashable, after_s: float, command: Any) -> None:
        at = trio.current_time() + after_s
        self._timers.set(key, at, command)
        if self._sleep is not None and at < self._sleep.deadline:
            self._sleep.deadline = at
        if not self._task_runs:
            self._ensure_task()

    def _append(self, batches: Batches, now_ms: int) -> None:
        for _ in self._appended(batches, now_ms):
            pass
        batches.clear()

    def _appended(self, batches: Batches, now_ms: int) -> Iterator[None]:
        """Appends one batch at each step."""
        most = self._partition.settings.largest_batch_bytes
        for batch in built(batches, now_ms, most, self._options.codec):
            appended = self._partition.append_as_leader(batch, AppendOrigin.COORDINATOR)
            self._applied_upto = appended.last_offset + 1
            yield

    def _answer(self) -> None:
        """All that was applied is durable: replies may go out, and effects begin."""
        replies, self._unanswered = self._unanswered, []
        # A rebalance ends for all members; the shard's own task has the others answered.
        if len(replies) > ANSWERED_AT_ONCE:
            self._unanswered = replies[ANSWERED_AT_ONCE:]
            del replies[ANSWERED_AT_ONCE:]
            self._wake()
        for ticket, result in replies:
            pending = self._waiting.pop(ticket, None)
            if pending is not None:
                pending.settle(result)
        if self._effects and not self._performs:
            self._begin_effects()

    def _begin_effects(self) -> None:
        """Some of them; the shard's own task has the others done. What they bring back at once may ask for more."""
        assert self._perform is not None, "this coordinator knows no effects"
        self._performs = True
        try:
            for _ in range(EFFECTS_AT_ONCE):
                if self._effects and not self._in_flight:
                    self._perform(self, self._effects.popleft())
        finally:
            self._performs = False
        if self._effects:
            self._wake()

    # --- the shard's own task ----------------------------------------------------------------------------------------

    def _wake(self) -> None:
        if self._sleep is not None:
            self._sleep.cancel()
        else:
            self._ensure_task()

    def _ensure_task(self) -> None:
        if not self._task_runs and self.state is ShardState.ACTIVE and (self._has_work or len(self._timers)):
            self._task_runs = True
            self._nursery.start_soon(self._run)

    @property
    def _has_work(self) -> bool:
        return bool(self._mail or self._unanswered or self._effects or self._long)

    async def _run(self) -> None:
        """Wait for replication, then take turns with the mail and the timers; end when there is nothing to wait for."""
        has_waited = False  # for others: many shards may have been woken together
        try:
            while self.state is ShardState.ACTIVE:
                if self._long is not None:
                    await self._take_in_portions(self._long)
                elif self._in_flight:
                    await self._settle()
                elif not has_waited:
                    await self._turns.others()
                else:
                    has_waited = False
                    self._answer()
                    if self._unanswered:
                        await trio.lowlevel.checkpoint()
                    elif not self._take_turn() and not self._effects:
                        if not len(self._timers):
                            break
                        await self._sleep_until_due()
                    continue
                has_waited = True
        except (ApiError, OSError) as error:
            self._fail(error)
        except Exception as error:
            logger.error("%s has a bug", self.name, exc_info=error)
            self._fail(error)
        finally:
            self._task_runs = False
        self._ensure_task()

    def _take_turn(self) -> bool:
        """First the mail, then the timers: a heartbeat that came in time must not lose to one. False: nothing was there."""
        mail = iter(self._mail[:MAIL_AT_ONCE])
        del self._mail[:MAIL_AT_ONCE]
        commands = chain(mail, self._due())
        first = next(commands, None)
        if first is None:
            return bool(self._mail)
        self._turn(chain((first,), commands))
        self._mail[:0] = mail
        return True

    def _due(self) -> Iterator[tuple[Any, None]]:
        """Commands of timers, each looked for when the one before it has been taken in, which may have cancelled it."""
        for _ in range(TIMERS_AT_ONCE):
            command = None if self._mail else self._timers.pop_due(trio.current_time())
            if command is None:
                return
            if command is PUT_OFF:
                self._mail += self._put_off
                self._put_off.clear()
            elif command.__class__ is Expire and self._jumps.ahead_ms():
                self._set_timer(EXPIRE_KEY, OLD_LATER_S, command)
            else:
                yield command, None

    async def _take_in_portions(self, decision: Decision[MachineRecord]) -> None:
        """Requests gather until all of it is applied and written."""
        batches: Batches = []
        now_ms = self._clock.now_ms()
        for portion in decision.portions(RECORDS_AT_ONCE):
            self._take_in(portion, batches, now_ms)
            await self._turns.others()
            if self.state is not ShardState.ACTIVE:
                return
        for _ in self._appended(batches, now_ms):
            await self._turns.others()
            if self.state is not ShardState.ACTIVE:
                return
        self._long = None

    async def _settle(self) -> None:
        """Wait until what was applied is replicated. Who has waited for too long, or waits for replicas that are gone, is
        told so; what is in the log stays.
        """
        pause_s = 0.0
        with trio.move_on_after(self._options.settle_timeout_s):
            try:
                await self._partition.wait_high_watermark(self._applied_upto)
            except ApiError as error:
                if error.code is not ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND:
                    raise
                pause_s = PUT_OFF_S
            else:
                self._is_stalled = False
                return
        slow = ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE, f"{self.name} is not replicated in time")
        if not self._is_stalled:
            self._is_stalled = True
            logger.warning("%s", slow.message)
        replies, self._unanswered = self._unanswered, []
        mail, self._mail = self._mail, []
        self._mail = [(command, None) for command, ticket in mail if ticket is None]
        for ticket in [reply.ticket for reply in replies] + [
            ticket for _, ticket in mail if ticket is not None
        ]:
            self._refuse(ticket, slow)
        await trio.sleep(pause_s)

    async def _sleep_until_due(self) -> None:
        next_at = self._timers.next_at
        if next_at is None:
            return
        try:
            with trio.CancelScope(deadline=next_at) as self._sleep:
                await trio.sleep_forever()
        finally:
            self._sleep = None
