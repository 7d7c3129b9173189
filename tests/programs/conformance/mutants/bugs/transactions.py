"""Mutants of producer fencing, transaction outcomes and read_committed isolation."""

from __future__ import annotations

from tests.programs.mutants import Bug, Edit

MACHINE = "pykbroker/core/transactions/machine.py"
FENCING = "pykbroker/core/transactions/fencing.py"
LOG = "pykbroker/log/log.py"
OFFSETS = "pykbroker/core/groups/offsets.py"
READING = "pykbroker/server/partitions/partition.py"
ADMISSION = "pykbroker/api/producing/verification.py"
PRODUCERS = "pykbroker/log/state/producers.py"

BUGS = (
    Bug(
        "aborted-transactions-ahead-are-not-told",
        apis=("Fetch",),
        symptom="A read_committed consumer receives aborted records if their transaction started after the fetch offset.",
        edits=(Edit(LOG, "entry.first_offset < upto_offset:", "entry.first_offset <= offset:"),),
    ),
    Bug(
        "the-old-producer-is-not-fenced",
        apis=("InitProducerId",),
        symptom="Two producers with the same transactional ID can both write, and end each other's transactions.",
        edits=(
            Edit(
                MACHINE,
                "producer = Producer(old.producer.id, old.producer.epoch + 1)",
                "producer = Producer(old.producer.id, old.producer.epoch)",
            ),
        ),
    ),
    Bug(
        "an-abort-after-the-commit-succeeds",
        apis=("EndTxn",),
        symptom="Aborting an already committed transaction succeeds.",
        edits=(
            Edit(
                FENCING,
                "if old.state is TxnState.EMPTY or was_committed != committed:",
                "if old.state is TxnState.EMPTY or was_committed < committed:",
            ),
        ),
    ),
    Bug(
        "aborted-offsets-count",
        apis=("TxnOffsetCommit", "EndTxn"),
        symptom="Offsets of an aborted transaction take effect, so the group skips unprocessed records.",
        edits=(Edit(OFFSETS, "if committed:", "if committed or producer_id >= 0:"),),
    ),
    Bug(
        "a-transaction-begins-with-its-last-partition",
        apis=("AddPartitionsToTxn", "DescribeTransactions"),
        symptom="A transaction's start time is reset whenever a partition is added, which hides hanging transactions.",
        edits=(
            Edit(
                MACHINE,
                "started_ms = old.started_ms",
                "started_ms = ctx.now_ms",
            ),
        ),
    ),
    Bug(
        "one-marker-for-several-partitions",
        apis=("EndTxn", "AddPartitionsToTxn"),
        symptom="Only a transaction's first partition gets a marker, so consumers of the others wait forever.",
        edits=(
            Edit(
                MACHINE,
                "        decided.partitions,\n",
                "        frozenset(sorted(decided.partitions)[:1]),\n",
            ),
        ),
    ),
    Bug(
        "records-of-open-transactions-are-read",
        apis=("Fetch",),
        symptom="A read_committed consumer receives records of open transactions.",
        edits=(
            Edit(
                READING,
                "upto = stable\n",
                "upto = high_watermark\n",
            ),
        ),
    ),
    Bug(
        "the-committed-end-is-the-high-watermark",
        apis=("ListOffsets",),
        symptom="A read_committed consumer that seeks to the end skips an open transaction.",
        edits=(
            Edit(
                READING,
                "return self.last_stable_offset if isolation == READ_COMMITTED else self.log.log_end_offset",
                "return self.high_watermark if isolation == READ_COMMITTED else self.log.log_end_offset",
            ),
        ),
    ),
    Bug(
        "a-fenced-producer-goes-on",
        apis=("AddPartitionsToTxn", "AddOffsetsToTxn", "EndTxn"),
        symptom="A fenced producer can add partitions to its successor's transaction, and end it.",
        edits=(
            Edit(
                FENCING,
                "if transaction.producer.epoch != producer.epoch or",
                "if transaction.producer.epoch < producer.epoch or",
            ),
        ),
    ),
    Bug(
        "a-late-batch-opens-a-transaction",
        apis=("Produce",),
        symptom="A batch that arrives after its transaction has ended opens a hanging transaction.",
        edits=(
            Edit(
                ADMISSION,
                'elif ctx.broker.config.boolean("transaction.partition.verification.enable"):',
                "elif len(partitions) > 1:",
            ),
        ),
        similar_issue="KAFKA-14402",
    ),
    Bug(
        "a-timeout-fences-nobody",
        apis=("EndTxn", "AddPartitionsToTxn", "Produce"),
        symptom="After its transaction timed out, a producer continues and commits only the second half of its work.",
        edits=(
            Edit(
                MACHINE,
                'ms"\n        )\n        self._prepare(ctx, old, False, raises_epoch=True)',
                'ms"\n        )\n        self._prepare(ctx, old, False, raises_epoch=False)',
            ),
        ),
    ),
    Bug(
        "a-lost-answer-to-the-end-fences",
        apis=("EndTxn",),
        symptom="A producer that retries EndTxn after a lost response is fenced.",
        edits=(
            Edit(
                FENCING,
                "old.client_version >= EPOCH_BUMP_VERSION and current.epoch == requested.epoch + 1",
                "old.client_version > EPOCH_BUMP_VERSION and current.epoch == requested.epoch + 1",
            ),
        ),
    ),
    Bug(
        "offsets-under-way-pass-for-stable",
        apis=("OffsetFetch", "TxnOffsetCommit"),
        symptom="OffsetFetch ignores pending transactional offsets, so the partition's next owner processes records again.",
        edits=(
            Edit(
                OFFSETS,
                "if command.requires_stable and (command.group_id, topic, partition) in offsets.pending:",
                "if command.requires_stable and (command.group_id, topic, -1) in offsets.pending:",
            ),
        ),
        similar_issue="KAFKA-8587",
    ),
    Bug(
        "an-old-coordinator-ends-transactions",
        apis=("WriteTxnMarkers",),
        symptom="A replaced coordinator can abort a transaction that its successor is committing.",
        edits=(
            Edit(
                PRODUCERS,
                "if coordinator_epoch < entry.coordinator_epoch:",
                "if coordinator_epoch + 1 < entry.coordinator_epoch:",
            ),
        ),
    ),
)
