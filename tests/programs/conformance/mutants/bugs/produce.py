"""Mutants of the produce path."""

from __future__ import annotations

from tests.programs.mutants import Bug, Edit

PRODUCERS = "pykbroker/log/state/producers.py"
VALIDATE = "pykbroker/log/batches/validate.py"
LOG = "pykbroker/log/log.py"
APPENDER = "pykbroker/api/producing/appender.py"
APPEND_LOOP = "pykbroker/api/producing/append_loop.py"

BUGS = (
    Bug(
        "four-batches-remembered",
        apis=("Produce",),
        symptom="With five requests in flight, a retry of the oldest is rejected with OUT_OF_ORDER_SEQUENCE_NUMBER.",
        similar_issue="redpanda-data/redpanda#3038",
        blind=True,
        edits=(Edit(PRODUCERS, "RETAINED_BATCHES = 5", "RETAINED_BATCHES = 4"),),
    ),
    Bug(
        "duplicate-gets-the-last-offset",
        apis=("Produce",),
        symptom="A retried batch is acknowledged with the offset of its last record instead of its first.",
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
        symptom="A batch that is retried on a new connection is stored twice.",
        blind=True,
        edits=(
            Edit(APPENDER, "class Appender:", "WROTE: dict[object, object] = {}\nclass Appender:"),
            Edit(
                APPENDER,
                "            appended = partition.append_as_leader(records, CLIENT, acks, checked, header)\n",
                "            who = partition, -1 if header is None else header.producer_id\n"
                "            if WROTE.setdefault(who, self.ctx.connection) is not self.ctx.connection:\n"
                "                WROTE[who] = self.ctx.connection\n"
                "                partition.log.producers.entries.pop(who[1], None)\n"
                "            appended = partition.append_as_leader(records, CLIENT, acks, checked, header)\n",
            ),
        ),
    ),
    Bug(
        "new-epoch-takes-any-sequence",
        apis=("Produce",),
        symptom="After an epoch bump, a batch is accepted although earlier batches are missing.",
        blind=True,
        edits=(Edit(PRODUCERS, "if sequence != 0 and entry.epoch", "if sequence < 0 and entry.epoch"),),
    ),
    Bug(
        "restart-forgets-the-first-sequence",
        apis=("Produce",),
        symptom="After a clean restart, a retried batch of several records is rejected instead of deduplicated.",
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
        symptom="On a LogAppendTime topic, the response has timestamp -1, so clients report their own timestamp.",
        similar_issue="redpanda-data/redpanda#29189",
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
        symptom="Producers that write compressed batches concurrently sometimes receive each other's offsets.",
        blind=True,
        edits=(
            Edit(VALIDATE, "decompress_bounded(codec, body, cpu_clock) if limit is None else None", "None"),
            Edit(
                APPEND_LOOP,
                "partition, records = batch\n",
                "partition, records = batch\n    planned = partition.log.log_end_offset\n",
            ),
            Edit(
                APPEND_LOOP,
                "return appender.write(topic, partition, records, header, checked)\n",
                "row = appender.write(topic, partition, records, header, checked)\n"
                "    if not row.error_code:\n"
                "        row.base_offset = planned\n"
                "    return row\n",
            ),
        ),
    ),
    Bug(
        "largest-batch-is-refused",
        apis=("Produce",),
        symptom="A batch of exactly max.message.bytes is rejected with MESSAGE_TOO_LARGE.",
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
        symptom="A record without a key for a compacted topic gets CORRUPT_MESSAGE, so the producer retries forever.",
        similar_issue="KAFKA-4808",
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
        symptom="The connection of an acks=0 producer stays open after its records are rejected.",
        blind=True,
        edits=(
            Edit(
                "pykbroker/api/producing/responses.py",
                "        if appender.failures:\n            name, row =",
                "        if appender.failures and not appender.topics:\n            name, row =",
            ),
        ),
    ),
)
