"""The transaction coordinator's state machine for one partition of __transaction_state (see
core/coordinator_machine.py).

    states.py    states and transitions     commands.py  commands, results and effects
    records.py   stored records             fencing.py   producer fencing and retries

The state of a transactional ID is one immutable value, and each record stores all of it.

1. The PrepareCommit or PrepareAbort record decides a transaction. From then on the markers must be written, by this
   coordinator or by the next one that replays the record.
2. The CompleteCommit or CompleteAbort record says that all markers are written. No request waits for it, and a
   coordinator that does not find it writes the markers again. So we defer it, and omit it if the next transaction has
   begun by then.
3. An ongoing transaction can always be ended. Its record grows with its partitions, and the prepare record is as large.
   So we reject partitions that would bring either record above max.message.bytes.

Kafka counterparts: TransactionCoordinator and TransactionMetadata.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from pykbroker.core.coordinator_machine import (
    EXPIRE_KEY,
    Decision,
    Expire,
    ImageChanged,
    Producer,
    Ticket,
    Timer,
    check_transition,
)
from pykbroker.core.transactions import records
from pykbroker.core.transactions.commands import (
    AddPartitions,
    AllocateProducerId,
    DescribeTransaction,
    EndTransaction,
    InitProducerId,
    ListTransactions,
    MarkersWritten,
    ProducerIdAllocated,
    ProducerResult,
    SendMarkers,
    TransactionCommand,
    TransactionTimedOut,
    VerifyPartitions,
    WriteCompletions,
)
from pykbroker.core.transactions.fencing import (
    EPOCH_BUMP_VERSION,
    MAX_PRODUCER_EPOCH,
    validate_end_v1,
    validate_end_v2,
    validate_producer,
)
from pykbroker.core.transactions.records import (
    NO_EPOCH,
    NO_ID,
    NO_PARTITIONS,
    Record,
    Transaction,
    TransactionTombstone,
)
from pykbroker.core.transactions.states import COMPLETE, DECIDED, IDLE, TRANSITIONS, TxnState
from wire.errors import ErrorCode

COMPLETION_TIMER = ("write complete",)
COMPLETION_DELAY_MS = 100  # Counted from the first completion that is not yet written.
READ_ONLY_COMMANDS = frozenset(
    {VerifyPartitions, DescribeTransaction, ListTransactions, ImageChanged, MarkersWritten}
)
# What the batch header and the prepare record add to an ongoing transaction's record.
RECORD_OVERHEAD_BYTES = 250
MAX_BYTES_PER_PARTITION = 260  # An upper bound for one partition, including its topic name.
OVERDUE_GRACE_MS = 10_000  # For a loaded transaction that is long overdue.


class TransactionRules(NamedTuple):
    """The settings of the transaction coordinator.

    Attributes:
        max_timeout_ms: transaction.max.timeout.ms.
        expiration_ms: transactional.id.expiration.ms.
        expiry_interval_ms: The interval between checks for expired transactional IDs.
        version: Returns the current level of the feature transaction.version.
        max_batch_bytes: Returns the size of the largest batch that the log accepts.
    """

    max_timeout_ms: int = 900_000
    expiration_ms: int = 7 * 24 * 3_600_000
    expiry_interval_ms: int = 3_600_000
    version: Callable[[], int] = lambda: 2
    max_batch_bytes: Callable[[], int] = lambda: 1_048_588


class TransactionContext(NamedTuple):
    now_ms: int
    out: Decision[Record]


class TransactionMachine:
    """The state of all transactional IDs in one partition."""

    last_record_wins = True

    def __init__(self, rules: TransactionRules) -> None:
        self.rules = rules
        self.transactions: dict[str, Transaction] = {}
        self._unwritten: set[str] = set()  # IDs whose completion is not yet in the log.
        self._is_loaded = False
        self._is_expiry_scheduled = False
        # Requests that wait for a producer ID, by transactional ID.
        self._waiting: dict[
            str, list[tuple[InitProducerId | EndTransaction, Ticket[ProducerResult] | None]]
        ] = {}
        self._handlers: dict[type, Callable[[TransactionContext, Any, Ticket | None], None]] = {
            InitProducerId: self._init_producer_id,
            AddPartitions: self._add_partitions,
            VerifyPartitions: self._verify_partitions,
            EndTransaction: self._end_transaction,
            DescribeTransaction: self._describe,
            ListTransactions: self._list,
            ImageChanged: self._ignore,
            ProducerIdAllocated: self._on_id_allocated,
            MarkersWritten: self._complete,
            TransactionTimedOut: self._abort_transaction_on_timeout,
            WriteCompletions: self._write_completions,
            Expire: self._expire,
        }

    # --- the state machine interface ---------------------------------------------------------------------------------

    def decide(
        self, command: TransactionCommand, now_ms: int, ticket: Ticket | None = None
    ) -> Decision[Record]:
        ctx = TransactionContext(now_ms, Decision())
        self._handlers[type(command)](ctx, command, ticket)
        if not self._is_expiry_scheduled and (self.transactions or ctx.out.records):
            self._schedule_expiry(ctx)
        return ctx.out

    def is_read_only(self, command: TransactionCommand) -> bool:
        return type(command) in READ_ONLY_COMMANDS

    def apply(self, record: Record, producer: Producer | None = None) -> None:
        if isinstance(record, TransactionTombstone):
            self.transactions.pop(record.transactional_id, None)
            return
        before = self.transactions.get(record.transactional_id)
        if self._is_loaded and before is not None and before is not record:
            check_transition(
                TRANSITIONS, f"transactional ID {record.transactional_id}", before.state, record.state
            )
        self.transactions[record.transactional_id] = record

    def apply_marker(self, producer: Producer, committed: bool) -> None:
        """Do nothing, because __transaction_state has no transactional records."""

    def on_loaded(self, now_ms: int) -> Decision[Record]:
        """Resend the markers of decided transactions, and restart the timeouts of ongoing ones."""
        self._is_loaded = True
        ctx = TransactionContext(now_ms, Decision())
        for transaction in self.transactions.values():
            if transaction.state in DECIDED:
                ctx.out.effects.append(send_markers_effect(transaction))
            elif transaction.state is TxnState.ONGOING:
                ctx.out.timers.append(timeout_timer(transaction, now_ms))
        if self.transactions:
            self._schedule_expiry(ctx)
        return ctx.out

    def parked(self) -> Iterator[Ticket]:
        for waiting in self._waiting.values():
            yield from (ticket for _, ticket in waiting if ticket is not None)

    def encode(self, record: Record) -> tuple[bytes, bytes | None]:
        return records.encode(record, records.VALUE_VERSION if self.rules.version() else 0)

    decode = staticmethod(records.decode)

    # --- InitProducerId ----------------------------------------------------------------------------------------------

    def _init_producer_id(
        self,
        ctx: TransactionContext,
        command: InitProducerId,
        ticket: Ticket[ProducerResult] | None,
        new_id: int = NO_ID,
    ) -> None:
        """Give the producer its ID and epoch, fencing its predecessor. `new_id` is set once an ID has been allocated."""
        old = self.transactions.get(command.transactional_id)
        expected = command.expected
        error = self._validate_init(command, old)
        if error is not ErrorCode.NONE:
            ctx.out.reply(ticket, ProducerResult(error))
            return
        if old is None:
            if new_id == NO_ID:
                self._allocate_producer_id(ctx, command, ticket)
                return
            producer = Producer(new_id, 0)
            last_epoch = NO_EPOCH
            previous_id = NO_ID
        elif old.state is TxnState.ONGOING:
            self._prepare(ctx, old, False, raises_epoch=True)
            ctx.out.reply(ticket, ProducerResult(ErrorCode.CONCURRENT_TRANSACTIONS))
            return
        elif expected is not None and expected.epoch not in (old.producer.epoch, old.last_epoch):
            ctx.out.reply(ticket, ProducerResult(ErrorCode.PRODUCER_FENCED))
            return
        elif expected is not None and expected.epoch != old.producer.epoch <= MAX_PRODUCER_EPOCH:
            # This is a retry after a lost response.
            producer = old.producer
            last_epoch = old.last_epoch
            previous_id = old.previous_id
        else:
            last_epoch = NO_EPOCH if expected is None else expected.epoch
            if old.producer.epoch < MAX_PRODUCER_EPOCH:
                producer = Producer(old.producer.id, old.producer.epoch + 1)
                previous_id = old.previous_id
            elif new_id == NO_ID:
                self._allocate_producer_id(ctx, command, ticket)
                return
            else:
                producer = Producer(new_id, 0)
                previous_id = old.producer.id
        ctx.out.records.append(
            Transaction(
                command.transactional_id,
                producer,
                command.timeout_ms,
                updated_ms=ctx.now_ms,
                last_epoch=last_epoch,
                previous_id=previous_id,
            )
        )
        ctx.out.reply(ticket, ProducerResult(ErrorCode.NONE, producer))

    def _validate_init(self, command: InitProducerId, old: Transaction | None) -> ErrorCode:
        if not command.transactional_id:
            return ErrorCode.INVALID_REQUEST
        if not 0 < command.timeout_ms <= self.rules.max_timeout_ms:
            return ErrorCode.INVALID_TRANSACTION_TIMEOUT
        if old is None:
            new = Transaction(command.transactional_id, Producer(0, 0), command.timeout_ms)
            return ErrorCode.NONE if self._fits(new) else ErrorCode.UNKNOWN_SERVER_ERROR
        expected = command.expected
        if expected is not None and expected.id != old.producer.id:
            is_retry = expected.id == old.previous_id and expected.epoch >= MAX_PRODUCER_EPOCH
            if not is_retry:
                return ErrorCode.PRODUCER_FENCED
        return ErrorCode.CONCURRENT_TRANSACTIONS if old.state in DECIDED else ErrorCode.NONE

    def _allocate_producer_id(
        self,
        ctx: TransactionContext,
        command: InitProducerId | EndTransaction,
        ticket: Ticket[ProducerResult] | None,
    ) -> None:
        waiting = self._waiting.setdefault(command.transactional_id, [])
        waiting.append((command, ticket))
        if len(waiting) == 1:
            ctx.out.effects.append(AllocateProducerId(command.transactional_id))

    def _on_id_allocated(
        self, ctx: TransactionContext, command: ProducerIdAllocated, _ticket: Ticket | None
    ) -> None:
        """Resume the first request that waits for the producer ID. The others get CONCURRENT_TRANSACTIONS and retry."""
        (first, ticket), *rest = self._waiting.pop(command.transactional_id)
        if command.error is not ErrorCode.NONE:
            for _, each in ((first, ticket), *rest):
                ctx.out.reply(each, ProducerResult(command.error))
            return
        if isinstance(first, InitProducerId):
            self._init_producer_id(ctx, first, ticket, command.producer_id)
        else:
            self._end_transaction(ctx, first, ticket, command.producer_id)
        for _, each in rest:
            ctx.out.reply(each, ProducerResult(ErrorCode.CONCURRENT_TRANSACTIONS))

    # --- AddPartitionsToTxn ------------------------------------------------------------------------------------------

    def _validate_producer(self, command: AddPartitions | VerifyPartitions) -> Transaction | ErrorCode:
        old = self.transactions.get(command.transactional_id)
        return validate_producer(old, command.transactional_id, command.producer)

    def _add_partitions(
        self, ctx: TransactionContext, command: AddPartitions, ticket: Ticket[ErrorCode] | None
    ) -> None:
        old = self._validate_producer(command)
        if isinstance(old, ErrorCode):
            ctx.out.reply(ticket, old)
            return
        if old.state is TxnState.ONGOING:
            if command.partitions <= old.partitions:
                ctx.out.reply(ticket, ErrorCode.NONE)
                return
            partitions = old.partitions | command.partitions
            started_ms = old.started_ms
        else:
            partitions = command.partitions
            started_ms = ctx.now_ms
        new = old._replace(
            state=TxnState.ONGOING,
            partitions=partitions,
            started_ms=started_ms,
            updated_ms=ctx.now_ms,
            client_version=command.client_version,
        )
        if not self._fits(new):
            ctx.out.log_messages.append(
                f"Cannot add partitions to the transaction of {new.transactional_id}: with {len(partitions)}"
                " partitions its record would exceed max.message.bytes (UNKNOWN_SERVER_ERROR)"
            )
            ctx.out.reply(ticket, ErrorCode.UNKNOWN_SERVER_ERROR)
            return
        ctx.out.reply(ticket, ErrorCode.NONE)
        ctx.out.records.append(new)
        if old.state is not TxnState.ONGOING:
            ctx.out.timers.append(timeout_timer(new, ctx.now_ms))

    def _fits(self, new: Transaction) -> bool:
        """Return whether the log accepts this record and the later prepare record.

        Kafka attempts the append instead, and returns the same error if it fails.
        """
        max_bytes = self.rules.max_batch_bytes() - RECORD_OVERHEAD_BYTES
        if 4 * len(new.transactional_id) + MAX_BYTES_PER_PARTITION * len(new.partitions) <= max_bytes:
            return True
        key, value = self.encode(new)
        return len(key) + len(value or b"") <= max_bytes

    def _verify_partitions(
        self,
        ctx: TransactionContext,
        command: VerifyPartitions,
        ticket: Ticket[ErrorCode | list[ErrorCode]] | None,
    ) -> None:
        old = self._validate_producer(command)
        if isinstance(old, ErrorCode):
            ctx.out.reply(ticket, old)
            return
        added = old.partitions if old.state is TxnState.ONGOING else frozenset()
        codes = [
            ErrorCode.NONE if each in added else ErrorCode.TRANSACTION_ABORTABLE
            for each in command.partitions
        ]
        ctx.out.reply(ticket, codes)

    # --- EndTxn ------------------------------------------------------------------------------------------------------

    def _end_transaction(
        self,
        ctx: TransactionContext,
        command: EndTransaction,
        ticket: Ticket[ProducerResult] | None,
        new_id: int = NO_ID,
    ) -> None:
        """Commit or abort a transaction. `new_id` is the next producer ID, allocated if the epochs are exhausted."""
        old = self.transactions.get(command.transactional_id)
        current = validate_end_v2(command, old) if command.raises_epoch else validate_end_v1(command, old)
        if isinstance(current, ProducerResult):
            ctx.out.reply(ticket, current)
            return
        needs_id = command.raises_epoch and current.producer.epoch >= MAX_PRODUCER_EPOCH
        if needs_id and new_id == NO_ID:
            self._allocate_producer_id(ctx, command, ticket)
            return
        decided = self._prepare(ctx, current, command.committed, command.raises_epoch, new_id)
        next_producer = Producer(new_id, 0) if needs_id else decided.producer
        ctx.out.reply(ticket, ProducerResult(ErrorCode.NONE, next_producer))

    def _prepare(
        self,
        ctx: TransactionContext,
        old: Transaction,
        committed: bool,
        raises_epoch: bool,
        next_id: int = NO_ID,
    ) -> Transaction:
        """Decide the outcome irrevocably and send the markers.

        With `raises_epoch`, the markers and the next transaction use the next producer epoch.
        """
        epoch = old.producer.epoch
        decided = old._replace(
            state=TxnState.PREPARE_COMMIT if committed else TxnState.PREPARE_ABORT,
            producer=Producer(old.producer.id, epoch + 1) if raises_epoch else old.producer,
            last_epoch=epoch if raises_epoch else old.last_epoch,
            started_ms=ctx.now_ms if old.state in IDLE else old.started_ms,
            partitions=frozenset() if old.state in IDLE else old.partitions,
            updated_ms=ctx.now_ms,
            next_id=next_id,
            client_version=EPOCH_BUMP_VERSION if raises_epoch else 0,
        )
        ctx.out.records.append(decided)
        ctx.out.effects.append(send_markers_effect(decided))
        return decided

    def _complete(self, ctx: TransactionContext, command: MarkersWritten, _ticket: Ticket | None) -> None:
        old = self.transactions.get(command.transactional_id)
        if old is None or old.producer != command.producer or old.state not in DECIDED:
            return  # A duplicate.
        has_new_id = old.next_id != NO_ID
        self.transactions[command.transactional_id] = old._replace(
            state=TxnState.COMPLETE_COMMIT
            if old.state is TxnState.PREPARE_COMMIT
            else TxnState.COMPLETE_ABORT,
            partitions=NO_PARTITIONS,
            updated_ms=ctx.now_ms,
            producer=Producer(old.next_id, 0) if has_new_id else old.producer,
            previous_id=old.producer.id if has_new_id else old.previous_id,
            next_id=NO_ID,
        )
        if not self._unwritten:
            ctx.out.timers.append(Timer(COMPLETION_TIMER, COMPLETION_DELAY_MS, WriteCompletions()))
        self._unwritten.add(command.transactional_id)

    def _write_completions(
        self, ctx: TransactionContext, _command: WriteCompletions, _ticket: Ticket | None
    ) -> None:
        current = [self.transactions[each] for each in self._unwritten if each in self.transactions]
        ctx.out.records += [each for each in current if each.state in COMPLETE]
        self._unwritten.clear()

    def _abort_transaction_on_timeout(
        self, ctx: TransactionContext, command: TransactionTimedOut, _ticket: Ticket | None
    ) -> None:
        old = self.transactions.get(command.transactional_id)
        if old is None or old.state is not TxnState.ONGOING:
            return
        if (old.producer, old.started_ms) != (command.producer, command.started_ms):
            return  # The timer is stale: it was deferred while the log rejected appends.
        ctx.out.log_messages.append(
            f"The transaction of {old.transactional_id} is aborted: it timed out after {old.timeout_ms} ms"
        )
        self._prepare(ctx, old, False, raises_epoch=True)

    # --- queries and expiration --------------------------------------------------------------------------------------

    def _describe(
        self, ctx: TransactionContext, command: DescribeTransaction, ticket: Ticket[Transaction | None] | None
    ) -> None:
        ctx.out.reply(ticket, self.transactions.get(command.transactional_id))

    def _list(
        self, ctx: TransactionContext, _command: ListTransactions, ticket: Ticket[list[Transaction]] | None
    ) -> None:
        ctx.out.reply(ticket, list(self.transactions.values()))

    def _ignore(self, _turn: TransactionContext, _command: ImageChanged, _ticket: Ticket | None) -> None:
        """Do nothing, because the marker writer itself skips deleted partitions."""

    def _schedule_expiry(self, ctx: TransactionContext) -> None:
        self._is_expiry_scheduled = True
        ctx.out.timers.append(Timer(EXPIRE_KEY, self.rules.expiry_interval_ms, Expire()))

    def _expire(self, ctx: TransactionContext, _command: Expire, _ticket: Ticket | None) -> None:
        self._is_expiry_scheduled = False
        for transaction in self.transactions.values():
            if transaction.state in IDLE and ctx.now_ms - transaction.updated_ms >= self.rules.expiration_ms:
                ctx.out.records.append(TransactionTombstone(transaction.transactional_id))


def send_markers_effect(decided: Transaction) -> SendMarkers:
    return SendMarkers(
        decided.transactional_id,
        decided.producer,
        decided.state is TxnState.PREPARE_COMMIT,
        decided.partitions,
        decided.client_version,
    )


def timeout_timer(transaction: Transaction, now_ms: int) -> Timer:
    remaining_ms = transaction.started_ms + transaction.timeout_ms - now_ms
    if remaining_ms < -transaction.timeout_ms:
        # The clock may have jumped forward, and the producer may be about to commit.
        remaining_ms = OVERDUE_GRACE_MS
    remaining_ms = min(max(remaining_ms, 0), transaction.timeout_ms)
    command = TransactionTimedOut(transaction.transactional_id, transaction.producer, transaction.started_ms)
    return Timer(("timeout", transaction.transactional_id), remaining_ms, command)
