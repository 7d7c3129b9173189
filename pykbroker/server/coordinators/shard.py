"""A coordinator shard: a state machine, the partition that stores its records, and the waiting requests.

A coordinator of groups or transactions keeps its state in memory, and its only durable copy in a partition of an internal
topic. After a failover, another broker replays that partition. So a client must never learn of a state that the replay would
not reach. But waiting for the commit after each command would allow only one command per flush, or per round trip
between brokers.

The shard therefore lets its machine run ahead of the high watermark, and withholds the results instead. It works in
*turns*. A turn decides commands, applies their records at once so that the next command sees them, and appends the
records together, as one batch unless some are transactional. A shard is LOADING, ACTIVE and CLOSED, in that order, for
one leader epoch. While it is ACTIVE, it alternates between two phases:

    phase        means                                      a new request
    idle         all applied records are committed          runs its turn at once, in its connection's task
    in flight    an append is not committed yet, or a       is queued, and shares the next turn with the others
                 large decision is being applied

A slow disk can keep a shard in flight for longer than a group member's session. Three rules keep the member in its group:

- A heartbeat skips the queue if it writes nothing and its group has no uncommitted record apart from offsets.
- A request that waits blocks the heartbeats after it on its connection. So its wait is added to its sender's session
  (core/groups/blocked_members.py).
- If the session timer is noticed late, as after a write that has blocked the event loop, a heartbeat may be unread in its
  socket. The session then gets a short grace period, once (timers.py).

The shard's background task runs the queued turns and the timers. It exists only while there is work or a timer, so an
unused partition costs nothing.

Invariants:

1. A turn contains no await, so it needs no lock, and the log has the records in the order in which the machine applied them.
2. Every reply and effect is withheld until the high watermark has passed everything that was applied before it. That
   holds even if its own command wrote nothing, because it may have read what another one wrote. The exception is a
   heartbeat for which the machine rules that out.
3. Nothing is rolled back. If the machine and the log may differ, the shard closes, and its owner creates a new one that
   replays the log.
4. The coordinator's own commands have no client that could retry. So they are deferred instead of rejected,
   and keep their order.
5. The shard does not block the event loop. The background task applies a large decision in parts, such as the offsets of
   thousands of partitions, and runs due timers, effects and replies a few at a time (base/machine/time_slice.py).

Failures:

- Below min.insync.replicas, commands that may write fail with COORDINATOR_NOT_AVAILABLE before they are decided.
- If replication times out, the waiting requests get the same error. Their records remain in the log and the machine.
  This broker's own flush has no timeout, because the client's retry would wait for the same disk.
- If an append fails otherwise, or the machine has a bug, the shard closes, and the waiting requests get NOT_COORDINATOR.
- A bug during loading closes the shard, and the next request triggers another attempt.

Example: the shard is idle, and consumer A commits an offset. Its turn appends a record at offset 40 and withholds the
reply. While this broker flushes that record and the followers fetch it, B commits too and C fetches its offsets, so both
are queued. The high watermark reaches 41: the task replies to A, and runs one turn for B and C. C has written nothing, but
gets its reply together with B, at the high watermark 42. With a replication factor of 1, the shard is in flight until the
flush ends, which the log directory's journal can share among many shards (log/journal). If no flush is required either, as
in an in-memory broker, each append is committed at once, and every request gets its reply within its own turn.

Kafka counterpart: CoordinatorRuntime.CoordinatorContext.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from enum import Enum
from itertools import chain
from typing import Any, Generic, NamedTuple

import trio

from pykbroker.base.machine.clock import Clock, ClockJumpDetector
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.base.program_log import get_logger
from pykbroker.core.coordinator_machine import (
    EXPIRE_KEY,
    Command,
    CommandWithResult,
    Decision,
    Expire,
    MachineWithSessions,
    Marker,
    Reply,
    StateMachine,
    Ticket,
)
from pykbroker.core.coordinator_machine import Record as MachineRecord
from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.server.coordinators.pending_results import PendingLoad, PendingResult, Result
from pykbroker.server.coordinators.shard_batches import Batches, add_records, build_batches
from pykbroker.server.coordinators.shard_replay import replay
from pykbroker.server.coordinators.timers import Timers
from pykbroker.server.partitions.partition import Partition
from wire.errors import ErrorCode, WireError
from wire.records.batch import Codec

logger = get_logger(__name__)

# The limit of requests that wait while an append is replicated. Rejected clients retry.
MAX_QUEUED_REQUESTS = 10_000

# How much work the shard does before it yields to other tasks.
COMMANDS_PER_TURN = 500
TIMERS_PER_TURN = 10
EFFECTS_PER_TURN = 2  # One request may need two effects: a producer ID, then markers.
RECORDS_PER_TURN = 200  # Records of one decision.
REPLIES_PER_TURN = 50  # Trio runs every woken request before it polls the sockets again.

RETRY_DEFERRED = "retry deferred"  # The key and command of the timer that retries deferred commands.
HANDOVER_POLL_S = 0.5
DISK_RETRY_S = 10.0  # The delay before writing again to a log whose disk failed.
DEFERRED_RETRY_S = 1.0
EXPIRY_DELAY_S = 60.0  # The delay of `Expire` after the wall clock has jumped forward.


class ShardState(Enum):
    LOADING = "loading"  # Replaying the log. Requests wait briefly, then get COORDINATOR_LOAD_IN_PROGRESS.
    ACTIVE = "active"
    CLOSED = "closed"  # Failed, or no longer the leader. Requests get NOT_COORDINATOR.


class ShardOptions(NamedTuple):
    """The settings of a shard.

    Attributes:
        commit_timeout_s: How long a request waits for replication, such as offsets.commit.timeout.ms.
        codec: The compression of appended batches, such as offsets.topic.compression.codec.
        replay_all: Whether loading applies every record, rather than the last one of each key.
    """

    commit_timeout_s: float = 5.0
    codec: Codec = Codec.NONE
    replay_all: bool = False


DEFAULT_OPTIONS = ShardOptions()


class Shard(Generic[Command, MachineRecord]):
    """Runs a state machine on one partition, for one leader epoch.

    Args:
        on_failed: Called once if the shard closes itself after a failure.
        perform: Starts an effect without waiting for it. The result comes back through `send`.
        turns: Shared with the other shards, so that they do not all run in one iteration of the event loop.
    """

    def __init__(
        self,
        name: str,
        epoch: int,
        machine: StateMachine[Command, MachineRecord],
        partition: Partition,
        clock: Clock,
        nursery: trio.Nursery,
        on_failed: Callable[[Shard[Command, MachineRecord]], None],
        perform: Callable[[Shard[Command, MachineRecord], Any], None] | None = None,
        options: ShardOptions = DEFAULT_OPTIONS,
        turns: TimeSlice | None = None,
        jumps: ClockJumpDetector | None = None,
    ) -> None:
        self.name = name
        self.epoch = epoch
        self.machine = machine
        self._sessions = machine if isinstance(machine, MachineWithSessions) else None
        self.state = ShardState.LOADING
        self.loading_ended = trio.Event()  # Also set if loading fails.
        self._partition = partition
        self._clock = clock
        self._jumps = jumps or ClockJumpDetector(clock)
        self._nursery = nursery
        self._on_failed = on_failed
        self._perform = perform
        self._options = options
        self._turns = turns or TimeSlice(clock)
        self._timers: Timers[Command | str] = Timers()
        self._waiting: dict[Ticket, PendingResult[Any]] = {}
        self._queue: list[tuple[Command, Ticket | None]] = []
        self._deferred: list[tuple[Command, None]] = []  # Kept until the log accepts appends again.
        # These two are withheld until the high watermark reaches `_applied_end_offset`.
        self._replies: list[Reply] = []
        self._effects: deque[Any] = deque()
        self._large_decision: Decision[MachineRecord] | None = None  # Being applied in parts.
        self._applied_end_offset = 0
        # A failed append costs a replay and fails all waiting requests, so do not retry a failed disk at once.
        self._read_only_until = trio.current_time() + DISK_RETRY_S if partition.faults.write_failed else 0.0
        self._last_ticket = 0
        self._is_task_running = False
        self._is_starting_effects = False
        self._is_stalled = False  # A late commit has been logged.
        self._sleep: trio.CancelScope | None = None

    # --- lifecycle ---------------------------------------------------------------------------------------------------

    def open(self, load_lock: trio.Lock, delay_s: float = 0.0) -> None:
        """Replay the log after `delay_s`, then accept requests. `load_lock` lets one shard load at a time.

        After an absence, a broker may find itself listed as leader in the metadata. Loading then waits until the
        controller confirms this or another broker becomes the leader.
        """
        log = self._partition.log
        if log.replicated_start_offset == log.log_end_offset and not delay_s:
            self._activate()
        else:
            self._nursery.start_soon(self._load, load_lock, delay_s)

    async def _load(self, load_lock: trio.Lock, delay_s: float) -> None:
        try:
            await trio.sleep(delay_s)
            while self.state is ShardState.LOADING and not self._partition.is_leader:
                await self._partition.waiters.park()
            async with load_lock:
                if self.state is not ShardState.LOADING:
                    return
                count, self._applied_end_offset = await replay(
                    self._partition, self.machine, self._options.replay_all
                )
            if self._partition.log.damage.offsets:
                await self._wait_for_handover()
        except (ApiError, OSError, WireError) as error:
            if not self._partition.closed:
                logger.error("Cannot load the coordinator state from %s: %s", self.name, error)
            self.close()
            return
        except Exception as error:
            logger.error(
                "Unexpected error while loading the coordinator state from %s", self.name, exc_info=error
            )
            self.close()
            return

        if self.state is ShardState.LOADING:
            logger.debug("Loaded the coordinator state from %s: %d records", self.name, count)
            self._activate()

    async def _wait_for_handover(self) -> None:
        """Keep the state of a damaged replica from clients while a healthy one may take over, which closes this shard."""
        while self.is_loading and self._partition.options.damaged.expects_handover(self._partition):
            with trio.move_on_after(HANDOVER_POLL_S):
                await self.loading_ended.wait()

    def _activate(self) -> None:
        self.state = ShardState.ACTIVE
        self.loading_ended.set()
        try:
            now_ms = self._clock.now_ms()
            decision = self.machine.on_loaded(now_ms)
            if decision.is_larger_than(RECORDS_PER_TURN):
                self._large_decision = decision
            else:
                batches: Batches = []
                self._apply(decision, batches, now_ms)
                self._append(batches, now_ms)
        except (ApiError, OSError) as error:
            self._fail(error)
        except Exception as error:
            logger.error("Unexpected error while activating the coordinator of %s", self.name, exc_info=error)
            self.close()
        self._ensure_task()

    def close(self) -> None:
        """Stop the shard, and fail all waiting requests with NOT_COORDINATOR."""
        if self.state is ShardState.CLOSED:
            return
        if self.state is ShardState.LOADING:
            self._partition.waiters.unpark()  # Wake `_load` if it waits for leadership.
        self.state = ShardState.CLOSED
        self.loading_ended.set()

        self._timers.clear()
        for queue in (self._queue, self._deferred, self._replies, self._effects):
            queue.clear()
        self._large_decision = None

        waiting = self._waiting
        self._waiting = {}
        error = ApiError(ErrorCode.NOT_COORDINATOR, "the coordinator moved or restarted; retry the request")
        for pending in waiting.values():
            pending.complete(None, error)
        self._wake()

    def _fail(self, error: BaseException) -> None:
        if self.state is not ShardState.CLOSED:
            if isinstance(error, ApiError) and error.code is ErrorCode.NOT_LEADER_OR_FOLLOWER:
                logger.info("Unloading the coordinator state of %s: %s", self.name, error)
            else:
                logger.error(
                    "Reloading the coordinator state of %s because its last change could not be stored: %s",
                    self.name,
                    error,
                )
            self.close()
            self._on_failed(self)

    @property
    def is_loading(self) -> bool:
        return self.state is ShardState.LOADING

    def may_be_deposed(self) -> bool:
        """Return whether another broker may lead the partition by now (see `Partition.may_be_deposed`).

        This includes a broker that the metadata lists as leader after an absence, until the controller confirms it.
        """
        return not self._partition.is_leader or self._partition.may_be_deposed()

    # --- requests ----------------------------------------------------------------------------------------------------

    def post(self, command: CommandWithResult[Result]) -> PendingResult[Result] | PendingLoad[Result]:
        """Pass a request's command to the machine. The returned result is often complete already.

        Raises:
            ApiError: NOT_COORDINATOR, or COORDINATOR_NOT_AVAILABLE if the queue is full.
        """
        if self.state is not ShardState.ACTIVE:
            if self.state is ShardState.LOADING:
                return PendingLoad(self, command)
            raise ApiError(ErrorCode.NOT_COORDINATOR, f"this broker is not the coordinator for {self.name}")

        self._last_ticket += 1
        ticket: Any = self._last_ticket
        pending: PendingResult[Result] = PendingResult(self.abandon, ticket, command)
        self._waiting[ticket] = pending

        queued: tuple[Any, Ticket] = command, ticket
        if self._replies or self._queue or self._in_flight:
            if self._try_heartbeat(command, ticket):
                return pending
            if len(self._queue) >= MAX_QUEUED_REQUESTS:
                del self._waiting[ticket]
                raise ApiError(
                    ErrorCode.COORDINATOR_NOT_AVAILABLE,
                    f"{MAX_QUEUED_REQUESTS} requests are already waiting for replication",
                )
            self._queue.append(queued)
            self._wake()
        else:
            self._run_turn_inline([queued])
        return pending

    def _try_heartbeat(self, command: object, ticket: Ticket) -> bool:
        """Reply to a heartbeat that need not wait for the uncommitted records, and return whether the command was one."""
        # While a large decision is being applied, the machine has only a part of its records.
        if self._sessions is None or self._large_decision is not None or not self._in_flight:
            return False
        try:
            decision = self._sessions.decide_heartbeat(command, self._clock.now_ms(), ticket)
        except Exception as error:
            self.abandon(ticket)
            self._fail(error)
            raise
        if decision is None:
            return False

        self._update_timers(decision)
        (reply,) = decision.replies
        self._waiting.pop(ticket).complete(reply.result)
        return True

    def send(self, command: Command) -> None:
        """Pass a command without a result to the machine. It is queued while the shard is loading or busy."""
        if self.state is ShardState.CLOSED:
            return
        if self.state is ShardState.LOADING or self._replies or self._queue or self._in_flight:
            self._queue.append((command, None))
            self._wake()
            return
        try:
            self._run_turn_inline([(command, None)])
        except Exception as error:
            logger.error("Unexpected error in the coordinator of %s", self.name, exc_info=error)

    def enqueue(self, command: Command) -> None:
        """Queue a command without a result for the background task. Later requests run after it."""
        if self.state is not ShardState.CLOSED:
            self._queue.append((command, None))
            self._wake()

    def postpone_timers(self, seconds: float, matches: Callable[[object], bool]) -> None:
        self._timers.postpone(seconds, matches)

    def abandon(self, ticket: Ticket) -> None:
        self._waiting.pop(ticket, None)

    # --- turns -------------------------------------------------------------------------------------------------------

    @property
    def _in_flight(self) -> bool:
        return self._large_decision is not None or self._applied_end_offset > self._partition.high_watermark

    def _run_turn_inline(self, queued: Sequence[tuple[Command, Ticket | None]]) -> None:
        """Run a turn in the caller's task.

        After a failed append, the request gets NOT_COORDINATOR like all others. A bug propagates to the caller, and the
        shard is reloaded because its state is unknown.
        """
        try:
            self._run_turn(queued)
        except (ApiError, OSError) as error:
            self._fail(error)
        except Exception as error:
            for _, ticket in queued:
                if ticket is not None:
                    self.abandon(ticket)
            self._fail(error)
            raise

    def _run_turn(self, queued: Iterable[tuple[Command, Ticket | None]]) -> None:
        """Decide, apply and append commands, stopping after a large decision. The caller keeps the remaining commands."""
        batches: Batches = []
        now_ms = self._clock.now_ms()
        machine = self.machine
        if self._sessions is not None and not self._in_flight:
            self._sessions.on_committed()

        for command, ticket in queued:
            if ticket is None and self._deferred and not machine.is_read_only(command):
                self._deferred.append((command, None))  # Otherwise an old image could replace a newer one.
            elif machine.is_read_only(command) or (error := self._write_error(ticket)) is None:
                decision = machine.decide(command, now_ms, ticket)
                if decision.batches and (error := self._fencing_error(decision, batches, now_ms)) is not None:
                    self._fail_request(ticket, error)
                elif (decision.records or decision.batches) and decision.is_larger_than(RECORDS_PER_TURN):
                    self._large_decision = decision
                    break
                else:
                    self._apply(decision, batches, now_ms)
            elif ticket is None:
                self._deferred.append((command, None))
                self._set_timer(RETRY_DEFERRED, DEFERRED_RETRY_S, RETRY_DEFERRED)
            else:
                self._fail_request(ticket, error)

        if batches:
            self._append(batches, now_ms)
        if not self._in_flight:
            self._release_replies()
        elif self._has_work:
            self._wake()

    def _write_error(self, ticket: Ticket | None) -> ApiError | None:
        if self._partition.faults.write_failed and trio.current_time() < self._read_only_until:
            return ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE, f"the disk of {self.name} is not writable")
        try:
            # A command without a ticket is the coordinator's own. It is deferred, and no client is rejected.
            self._partition.check_min_insync_replicas(quiet=ticket is None)
        except ApiError as error:
            return ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE, error.message)
        return None

    def _fencing_error(
        self, decision: Decision[MachineRecord], batches: Batches, now_ms: int
    ) -> ApiError | None:
        """Return the error if the log would reject the decision's transactional batches or markers.

        A delayed marker may arrive after the offsets of the next transaction, and must not end that one.
        """
        self._append(batches, now_ms)  # The check depends on the earlier batches of this turn.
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

    def _fail_request(self, ticket: Ticket | None, error: ApiError) -> None:
        pending = None if ticket is None else self._waiting.pop(ticket, None)
        if pending is not None:
            pending.complete(None, error)

    def _apply(self, decision: Decision[MachineRecord], batches: Batches, now_ms: int) -> None:
        """Apply a decision, set its timers, withhold its replies and effects, and add its records to `batches`."""
        machine = self.machine
        if decision.records:
            for record in decision.records:
                machine.apply(record)
            add_records(batches, map(machine.encode, decision.records), now_ms)
        for batch in decision.batches:
            if isinstance(batch, Marker):
                machine.apply_marker(batch.producer, batch.committed)
                batches.append(batch)
            else:
                for record in batch.records:
                    machine.apply(record, batch.producer)
                add_records(batches, map(machine.encode, batch.records), now_ms, batch.producer)

        self._update_timers(decision)
        self._replies += decision.replies
        self._effects += decision.effects
        for message in decision.log_messages:
            logger.info("%s", message)

    def _update_timers(self, decision: Decision[MachineRecord]) -> None:
        for timer in decision.timers:
            if timer.command is None:
                self._timers.cancel(timer.key)
            else:
                self._set_timer(timer.key, timer.after_ms / 1000, timer.command, timer.grace_ms / 1000)

    def _set_timer(self, key: Hashable, after_s: float, command: Command | str, grace_s: float = 0.0) -> None:
        at = trio.current_time() + after_s
        self._timers.set(key, at, command, grace_s)
        if self._sleep is not None and at < self._sleep.deadline:
            self._sleep.deadline = at
        if not self._is_task_running:
            self._ensure_task()

    def _append(self, batches: Batches, now_ms: int) -> None:
        for _ in self._append_stepwise(batches, now_ms):
            pass
        batches.clear()

    def _append_stepwise(self, batches: Batches, now_ms: int) -> Iterator[None]:
        max_bytes = self._partition.settings.max_batch_bytes
        for batch in build_batches(batches, now_ms, max_bytes, self._options.codec):
            appended = self._partition.append_as_leader(batch, AppendOrigin.COORDINATOR)
            self._applied_end_offset = appended.last_offset + 1
            yield

    def _release_replies(self) -> None:
        """Release replies and start effects. Everything that was applied must be committed."""
        replies = self._replies
        self._replies = []
        # A rebalance completes for all members at once. The background task releases the remaining replies.
        if len(replies) > REPLIES_PER_TURN:
            self._replies = replies[REPLIES_PER_TURN:]
            del replies[REPLIES_PER_TURN:]
            self._wake()

        for ticket, result in replies:
            pending = self._waiting.pop(ticket, None)
            if pending is not None:
                pending.complete(result)
        if self._effects and not self._is_starting_effects:
            self._start_effects()

    def _start_effects(self) -> None:
        """Start a few effects, and leave the rest to the background task. An immediate result may add more."""
        assert self._perform is not None, "this coordinator has no effect handler"
        self._is_starting_effects = True
        try:
            for _ in range(EFFECTS_PER_TURN):
                if self._effects and not self._in_flight:
                    self._perform(self, self._effects.popleft())
        finally:
            self._is_starting_effects = False
        if self._effects:
            self._wake()

    # --- the background task -----------------------------------------------------------------------------------------

    def _wake(self) -> None:
        if self._sleep is not None:
            self._sleep.cancel()
        else:
            self._ensure_task()

    def _ensure_task(self) -> None:
        if (
            not self._is_task_running
            and self.state is ShardState.ACTIVE
            and (self._has_work or len(self._timers))
        ):
            self._is_task_running = True
            self._nursery.start_soon(self._run)

    @property
    def _has_work(self) -> bool:
        return bool(self._queue or self._replies or self._effects or self._large_decision)

    async def _run(self) -> None:
        """Wait for replication and run queued commands and timers, until there is no work left."""
        has_yielded = False  # Yield first, because many shards may have been woken together.
        try:
            while self.state is ShardState.ACTIVE:
                if self._large_decision is not None:
                    await self._apply_in_parts(self._large_decision)
                elif self._in_flight:
                    await self._wait_for_commit()
                elif not has_yielded:
                    await self._turns.yield_if_due()
                else:
                    has_yielded = False
                    self._release_replies()
                    if self._replies:
                        await trio.lowlevel.checkpoint()
                    elif not self._run_next_turn() and not self._effects:
                        if not len(self._timers):
                            break
                        await self._sleep_until_due()
                    continue
                has_yielded = True
        except (ApiError, OSError) as error:
            self._fail(error)
        except Exception as error:
            logger.error("Unexpected error in the coordinator of %s", self.name, exc_info=error)
            self._fail(error)
        finally:
            self._is_task_running = False
        self._ensure_task()

    def _run_next_turn(self) -> bool:
        """Run one turn, and return whether there was any work.

        Queued commands go before timers, so that a heartbeat that arrived in time prevents its session timeout.
        """
        queued = iter(self._queue[:COMMANDS_PER_TURN])
        del self._queue[:COMMANDS_PER_TURN]
        commands = chain(queued, self._due_commands())
        first = next(commands, None)
        if first is None:
            return bool(self._queue)
        self._run_turn(chain((first,), commands))
        self._queue[:0] = queued
        return True

    def _due_commands(self) -> Iterator[tuple[Command, None]]:
        """Yield the commands of due timers lazily, because each command may cancel later timers."""
        for _ in range(TIMERS_PER_TURN):
            command = None if self._queue else self._timers.pop_due(trio.current_time())
            if command is None:
                return
            if isinstance(command, str):  # RETRY_DEFERRED
                self._queue += self._deferred
                self._deferred.clear()
            elif command.__class__ is Expire and self._jumps.jump_ms():
                self._set_timer(EXPIRE_KEY, EXPIRY_DELAY_S, command)
            else:
                yield command, None

    async def _apply_in_parts(self, decision: Decision[MachineRecord]) -> None:
        """Apply and append a large decision in parts. Requests queue up until it is done."""
        batches: Batches = []
        now_ms = self._clock.now_ms()
        for part in decision.split(RECORDS_PER_TURN):
            self._apply(part, batches, now_ms)
            await self._turns.yield_if_due()
            if self.state is not ShardState.ACTIVE:
                return
        for _ in self._append_stepwise(batches, now_ms):
            await self._turns.yield_if_due()
            if self.state is not ShardState.ACTIVE:
                return
        self._large_decision = None

    async def _wait_for_commit(self) -> None:
        """Wait until the applied records are committed.

        If replication times out or the ISR becomes too small, fail the waiting requests. Their records remain in the log.
        If this broker's flush is what takes so long, only return, so that the caller waits again.
        """
        began = trio.current_time()
        is_under_min_isr = False
        with trio.move_on_after(self._options.commit_timeout_s) as timeout:
            try:
                await self._partition.wait_high_watermark(self._applied_end_offset)
            except ApiError as error:
                if error.code is not ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND:
                    raise
                is_under_min_isr = True
        self._extend_blocked_timers(trio.current_time() - began)

        if is_under_min_isr:
            self._fail_waiting_requests()
            await trio.sleep(DEFERRED_RETRY_S)
        elif not timeout.cancelled_caught or not self._in_flight:
            self._is_stalled = False
        elif not self._partition.awaits_flush(self._applied_end_offset):
            self._fail_waiting_requests()
        elif not self._is_stalled:
            self._is_stalled = True
            logger.warning(
                "Requests to the coordinator of %s are waiting for the disk: a flush has taken more than %g s",
                self.name,
                self._options.commit_timeout_s,
            )

    def _blocked_tickets(self) -> list[Ticket]:
        """Return the requests that wait for the commit. Those that the machine has parked wait for other clients."""
        tickets = [reply.ticket for reply in self._replies]
        return tickets + [ticket for _, ticket in self._queue if ticket is not None]

    def _extend_blocked_timers(self, waited_s: float) -> None:
        if self._sessions is None:
            return
        waiting = self._waiting
        commands = [waiting[ticket].command for ticket in self._blocked_tickets() if ticket in waiting]
        for key, is_shared in self._sessions.blocked_timers(commands, waited_s * 1000):
            self._timers.extend(key, waited_s, cause=self._applied_end_offset if is_shared else None)

    def _fail_waiting_requests(self) -> None:
        timeout_error = ApiError(
            ErrorCode.COORDINATOR_NOT_AVAILABLE, f"replication of {self.name} did not complete in time"
        )
        if not self._is_stalled:
            self._is_stalled = True
            logger.warning("Failing requests with COORDINATOR_NOT_AVAILABLE: %s", timeout_error.message)

        # The queued requests fail too, and only the coordinator's own commands stay (invariant 4).
        tickets = self._blocked_tickets()
        self._replies = []
        self._queue = [(command, None) for command, ticket in self._queue if ticket is None]
        for ticket in tickets:
            self._fail_request(ticket, timeout_error)

    async def _sleep_until_due(self) -> None:
        next_at = self._timers.next_at
        if next_at is None:
            return
        try:
            with trio.CancelScope(deadline=next_at) as self._sleep:
                await trio.sleep_forever()
        finally:
            self._sleep = None
