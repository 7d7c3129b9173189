"""The interface of every coordinator state machine: decide, append, apply, reply.

    decide(command, now_ms, ticket) -> Decision    no I/O; returns records, batches, replies, effects and timers
    append the records to the log                  the only I/O, done by the shard (server/coordinators/shard.py)
    apply(record)                                  no I/O; the only way to change durable state
    send the replies and start the effects         only once the records are committed

A machine has two kinds of state. *Durable* state changes only in `apply` and `apply_marker`, so replaying the log
restores it. *Volatile* state, such as waiting requests and pending member IDs, is changed by `decide` and lost with the
process. If an append fails, the shard discards the machine and replays the log, so nothing is ever rolled back.

A machine never waits, reads a clock or generates a random number:

- It keeps a request that has to wait as a *ticket*, an opaque number from the shard. Each ticket gets exactly one
  `Reply`, in the same decision or a later one.
- It sets a timer by key, and receives the timer's command when it is due.
- It describes external work, such as sending markers, as an *effect*. The shard starts the effect once everything
  applied before it is committed, and the result arrives as a command. Effects are lost with the process, so `on_loaded`
  requests again those that must complete.

The machines are in core/groups, core/transactions and core/share_state. Kafka
counterparts: CoordinatorShard and CoordinatorResult.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, Generic, NamedTuple, Protocol, TypeVar, runtime_checkable

from pykbroker.core.cluster.image import EMPTY_MAP, ClusterImage

if TYPE_CHECKING:
    from typing_extensions import TypeVar as TypeVarWithDefault

    TicketResult = TypeVarWithDefault("TicketResult", default=Any)

    class Ticket(int, Generic[TicketResult]):
        """The shard's opaque number for a request that waits for a result of this type."""
else:
    Ticket = int

Command = TypeVar("Command")
CommandIn = TypeVar("CommandIn", contravariant=True)
Record = TypeVar("Record")
Result = TypeVar("Result", covariant=True)


class CommandWithResult(Protocol[Result]):
    """A command with a result. Its one method declares the result's type, for the type checker only."""

    def result_type(self) -> Result: ...


class ImageChanged(NamedTuple):
    """The command that gives every machine a new metadata image.

    Attributes:
        deleted_topics: The IDs of the previous image's topics that no longer exist, by name. `image` may have a new topic
            with such a name, because one update can carry both changes.
    """

    image: ClusterImage
    deleted_topics: Mapping[str, bytes] = EMPTY_MAP


class Expire(NamedTuple):
    """The periodic command to remove expired state. The shard delays it after the wall clock has jumped forward."""


EXPIRE_KEY = ("expire",)
"""The key of the `Expire` timer."""


class Reply(NamedTuple):
    """The result for a ticket. The shard withholds it until everything applied before it is committed."""

    ticket: Ticket
    result: object


class Timer(NamedTuple):
    """A request to pass `command` to `decide` after `after_ms`.

    It replaces any timer with the same key. If `command` is None, it only cancels that timer.

    Attributes:
        grace_ms: If the shard notices the timer late, the request that would have reset it may not have been read yet.
            The timer then gets this much more time, once.
    """

    key: Hashable
    after_ms: int
    command: Any
    grace_ms: int = 0


class BlockedTimer(NamedTuple):
    """A timer that pauses while a request waits. Other clients than that request's depend on a shared one."""

    key: Hashable
    is_shared: bool


class Producer(NamedTuple):
    """The ID and epoch of a transactional producer."""

    id: int
    epoch: int


class TransactionBatch(NamedTuple, Generic[Record]):
    """Records that take effect when their producer's transaction commits."""

    producer: Producer
    records: tuple[Record, ...]


class Marker(NamedTuple):
    """A transaction marker, which commits or aborts a producer's records in this log.

    Attributes:
        coordinator_epoch: The epoch of the transaction coordinator that decided the outcome.
        raises_epoch: Whether the marker's producer epoch is higher than that of the records (KIP-1228).
    """

    producer: Producer
    committed: bool
    coordinator_epoch: int
    raises_epoch: bool = False


class Decision(Generic[Record]):
    """The outcome of one command.

    Attributes:
        records: Non-transactional records to append.
        batches: Transactional records and markers, appended after `records`. The log may reject them, so a decision
            that has any must not change other state that matters.
        replies, effects: Released once the records and batches are committed.
        timers: Timers to set or cancel.
        log_messages: Lines for the broker's log, such as the reason for a rebalance.
    """

    __slots__ = ("batches", "effects", "log_messages", "records", "replies", "timers")

    def __init__(self) -> None:
        self.records: list[Record] = []
        self.batches: list[TransactionBatch[Record] | Marker] = []
        self.replies: list[Reply] = []
        self.effects: list[Any] = []
        self.timers: list[Timer] = []
        self.log_messages: list[str] = []

    def reply(self, ticket: Ticket[TicketResult] | None, result: TicketResult) -> None:
        """Reply to a ticket. Internal commands, such as those of timers, have none."""
        if ticket is not None:
            self.replies.append(Reply(ticket, result))

    def cancel(self, key: Hashable) -> None:
        self.timers.append(Timer(key, 0, None))

    def is_larger_than(self, limit: int) -> bool:
        count = len(self.records)
        for batch in self.batches:
            if isinstance(batch, TransactionBatch):
                count += len(batch.records)
        return count > limit or len(self.timers) > limit

    def split(self, max_size: int) -> Iterator[Decision[Record]]:
        """Split the decision into parts of at most `max_size` records or timers. Replies and effects come last."""
        for at in range(0, len(self.records), max_size):
            part: Decision[Record] = Decision()
            part.records = self.records[at : at + max_size]
            yield part
        for batch in self.batches:
            for batch_part in split_batch(batch, max_size):
                part = Decision()
                part.batches.append(batch_part)
                yield part
        for at in range(0, len(self.timers), max_size):
            part = Decision()
            part.timers = self.timers[at : at + max_size]
            yield part
        last: Decision[Record] = Decision()
        last.replies = self.replies
        last.effects = self.effects
        last.log_messages = self.log_messages
        yield last


def split_batch(
    batch: TransactionBatch[Record] | Marker, max_size: int
) -> Iterator[TransactionBatch[Record] | Marker]:
    if isinstance(batch, Marker):
        yield batch
        return
    for at in range(0, len(batch.records), max_size):
        yield TransactionBatch(batch.producer, batch.records[at : at + max_size])


class StateMachine(Protocol[CommandIn, Record]):
    """The interface that a shard (server/coordinators/shard.py) needs from a state machine.

    Attributes:
        last_record_wins: Whether only the last record of each key matters, as in a compacted log. If so, replay skips
            the earlier ones.
    """

    last_record_wins: bool

    def decide(self, command: CommandIn, now_ms: int, ticket: Ticket | None = None) -> Decision[Record]:
        """Decide a command. The caller must apply the decision before it passes the next command."""

    def is_read_only(self, command: CommandIn) -> bool:
        """Return whether the command never writes, so that it can run while the log rejects appends."""

    def apply(self, record: Record, producer: Producer | None = None) -> None:
        """Apply one record to the durable state. With `producer`, it takes effect when that producer commits."""

    def apply_marker(self, producer: Producer, committed: bool) -> None:
        """Commit or abort the producer's pending records."""

    def on_loaded(self, now_ms: int) -> Decision[Record]:
        """Return the timers and effects that a new coordinator has to start after replay."""

    def parked(self) -> Iterable[Ticket]:
        """Return the tickets that wait for a reply, in any order."""

    def encode(self, record: Record) -> tuple[bytes, bytes | None]:
        """Encode a record as key and value. The value of a tombstone is None."""

    def decode(self, key: bytes, value: bytes | None) -> Record | None:
        """Decode a record, or return None if its type is unknown."""


@runtime_checkable
class MachineWithSessions(Protocol):
    """The further methods of a state machine whose clients must keep their sessions while its log is slow."""

    def decide_heartbeat(self, command: Any, now_ms: int, ticket: Ticket) -> Decision[Any] | None:
        """Decide a heartbeat that writes nothing and depends on no record since the last `on_committed`.

        The decision has only timers and the ticket's reply. For any other command, change nothing and return None.
        """

    def on_committed(self) -> None:
        """Record that all records applied so far are committed."""

    def blocked_timers(self, commands: Iterable[Any], waited_ms: float) -> Iterable[BlockedTimer]:
        """Return the distinct timers that must not count the time for which these requests have waited."""


S = TypeVar("S", bound=Hashable)


class IllegalTransition(Exception):
    """A state transition that the table does not allow, which is a bug. The state is unchanged."""

    def __init__(self, what: str, old: object, new: object) -> None:
        super().__init__(f"{what}: illegal state transition from {old} to {new}")


def check_transition(transitions: Mapping[S, frozenset[S]], what: str, old: S, new: S) -> None:
    if new not in transitions[old]:
        raise IllegalTransition(what, old, new)
