"""Bugs on the way of a record into the log."""

from __future__ import annotations

from tests.suite.planted.bug import Bug, Edit

PRODUCERS = "pykbroker/log/producers.py"
VALIDATE = "pykbroker/log/validate.py"
LOG = "pykbroker/log/log.py"
HANDLER = "pykbroker/api/handlers/produce.py"

BUGS = (
    Bug(
        "four-batches-remembered",
        apis=("Produce",),
        says="With five requests in flight, the oldest one sent again is refused with OUT_OF_ORDER_SEQUENCE_NUMBER.",
        stands_for="redpanda-data/redpanda#3038",
        blind=True,
        edits=(Edit(PRODUCERS, "REMEMBERED_BATCHES = 5", "REMEMBERED_BATCHES = 4"),),
    ),
    Bug(
        "duplicate-gets-the-last-offset",
        apis=("Produce",),
        says="A batch of several records sent again is answered with the offset of its last record, not its first.",
        blind=True,
        edits=(
            Edit(
                LOG,
                "first = earlier.last_offset - earlier.offset_delta",
                "first = earlier.last_offset",
            ),
        ),
    ),
    Bug(
        "a-producer-is-its-connection",
        apis=("Produce",),
        says="A batch whose answer was lost with the connection is stored twice, since it comes again over another one.",
        blind=True,
        edits=(
            Edit(HANDLER, "ACKS_ALL = -1", "WROTE: dict[object, object] = {}\nACKS_ALL = -1"),
            Edit(
                HANDLER,
                "                    appended = partition.append_as_leader(records, CLIENT, acks, checked, header)\n",
                "                    who = partition, -1 if header is None else header.producer_id\n"
                "                    if WROTE.setdefault(who, ctx.connection) is not ctx.connection:\n"
                "                        WROTE[who] = ctx.connection\n"
                "                        partition.log.producers.entries.pop(who[1], None)\n"
                "                    appended = partition.append_as_leader(records, CLIENT, acks, checked, header)\n",
            ),
        ),
    ),
    Bug(
        "new-epoch-takes-any-sequence",
        apis=("Produce",),
        says="After an epoch bump a batch whose predecessors got lost is stored as if nothing were missing.",
        blind=True,
        edits=(Edit(PRODUCERS, "if sequence != 0 and entry.epoch", "if sequence < 0 and entry.epoch"),),
    ),
    Bug(
        "restart-forgets-the-first-sequence",
        apis=("Produce",),
        says="A batch of several records sent again after a clean restart is refused instead of recognised.",
        blind=True,
        edits=(
            Edit(
                PRODUCERS,
                "first = advance_sequence(sequence, -delta)",
                "first = advance_sequence(sequence, 0)",
            ),
        ),
    ),
    Bug(
        "append-time-is-not-told",
        apis=("Produce",),
        says="On a LogAppendTime topic the answer has -1 for the time, and clients take their own for the record's.",
        stands_for="redpanda-data/redpanda#29189",
        blind=True,
        edits=(
            Edit(
                LOG,
                "log_append_time = max_timestamp if self.rules.log_append_time else NO_TIMESTAMP",
                "log_append_time = NO_TIMESTAMP",
            ),
        ),
    ),
    Bug(
        "concurrent-producers-are-told-the-same-offset",
        apis=("Produce",),
        says="Of producers that write compressed batches at once, some are told the offset where another's records stand.",
        blind=True,
        edits=(
            Edit(
                HANDLER,
                "log, time_ms = partition.log, ctx.broker.clock.now_ms()\n",
                "log, time_ms = partition.log, ctx.broker.clock.now_ms()\n"
                "                        planned = log.log_end_offset\n",
            ),
            Edit(
                HANDLER,
                "base_offset, last_offset, append_time_ms, log_start_offset, _ = appended\n",
                "base_offset, last_offset, append_time_ms, log_start_offset, _ = appended\n"
                "                base_offset = base_offset if checked is None else planned\n",
            ),
        ),
    ),
    Bug(
        "largest-batch-is-refused",
        apis=("Produce",),
        says="A batch of exactly max.message.bytes is MESSAGE_TOO_LARGE.",
        blind=True,
        edits=(
            Edit(
                VALIDATE,
                "        if size > rules.max_message_bytes:\n            _too_large(size, rules)\n        computed",
                "        if size >= rules.max_message_bytes:\n            _too_large(size, rules)\n        computed",
            ),
        ),
    ),
    Bug(
        "keyless-record-is-corrupt",
        apis=("Produce",),
        says="A record without a key for a compacted topic gets CORRUPT_MESSAGE, and the producer tries again for ever.",
        stands_for="KAFKA-4808",
        blind=True,
        edits=(
            Edit(
                VALIDATE,
                "    code = ErrorCode.INVALID_RECORD\n",
                "    code = ErrorCode.CORRUPT_MESSAGE\n",
            ),
        ),
    ),
    Bug(
        "failed-acks-0-goes-unnoticed",
        apis=("Produce",),
        says="A producer with acks=0 whose records are refused goes on for ever: its connection is not closed.",
        blind=True,
        edits=(
            Edit(
                "pykbroker/api/handlers/produce.py",
                "            if self.failures:\n                name, row =",
                "            if self.failures and not self.topics:\n                name, row =",
            ),
        ),
    ),
)
