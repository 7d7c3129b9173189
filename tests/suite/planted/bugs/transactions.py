"""Bugs of transactions: who may write, what is decided, what readers of committed records get."""

from __future__ import annotations

from tests.suite.planted.bug import Bug, Edit

MACHINE = "pykbroker/core/transactions/machine.py"
FENCING = "pykbroker/core/transactions/fencing.py"
LOG = "pykbroker/log/log.py"
OFFSETS = "pykbroker/core/groups/offsets.py"
READING = "pykbroker/server/partitions/partition.py"
ADMISSION = "pykbroker/api/transactional_produce.py"
PRODUCERS = "pykbroker/log/producers.py"

BUGS = (
    Bug(
        "aborted-transactions-ahead-are-not-told",
        apis=("Fetch",),
        says="A reader of committed records gets aborted ones whose transaction began behind the offset that it asked for.",
        edits=(Edit(LOG, "entry.first_offset < upto_offset:", "entry.first_offset <= offset:"),),
    ),
    Bug(
        "the-old-producer-is-not-fenced",
        apis=("InitProducerId",),
        says="Two producers with the same transactional id both write, and each ends the other's transactions.",
        edits=(
            Edit(
                MACHINE,
                "Producer(old.producer.id, old.producer.epoch + 1), old.previous_id",
                "Producer(old.producer.id, old.producer.epoch), old.previous_id",
            ),
        ),
    ),
    Bug(
        "an-abort-after-the-commit-succeeds",
        apis=("EndTxn",),
        says="A producer that aborts what it has committed already is told that it did.",
        edits=(
            Edit(
                FENCING,
                "if old.state is State.EMPTY or was_committed != committed:",
                "if old.state is State.EMPTY or was_committed < committed:",
            ),
        ),
    ),
    Bug(
        "aborted-offsets-count",
        apis=("TxnOffsetCommit", "EndTxn"),
        says="A group goes on behind records whose processing was aborted, and they are lost.",
        edits=(Edit(OFFSETS, "if committed:", "if committed or producer_id >= 0:"),),
    ),
    Bug(
        "a-transaction-begins-with-its-last-partition",
        apis=("AddPartitionsToTxn", "DescribeTransactions"),
        says="Whoever looks for transactions that hang is told that they began when a partition was last added.",
        edits=(
            Edit(
                MACHINE,
                "old.partitions | command.partitions, old.started_ms",
                "old.partitions | command.partitions, ctx.now_ms",
            ),
        ),
    ),
    Bug(
        "one-marker-for-several-partitions",
        apis=("EndTxn", "AddPartitionsToTxn"),
        says="A transaction over several partitions ends in the first of them; readers of the others wait for ever.",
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
        says="A reader of committed records gets those of transactions that are not decided yet.",
        edits=(
            Edit(
                READING,
                "(high_watermark, stable, log.log_end_offset)[isolation]",
                "(high_watermark, high_watermark, log.log_end_offset)[isolation]",
            ),
        ),
    ),
    Bug(
        "the-committed-end-is-the-high-watermark",
        apis=("ListOffsets",),
        says="A reader of committed records that seeks to the end skips the transaction that is open there.",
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
        says="A producer whose transactional id was taken over adds partitions to, and ends, its successor's transaction.",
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
        says="A batch that comes behind the end of its transaction opens one that nobody ends, and readers wait for ever.",
        edits=(
            Edit(
                ADMISSION,
                'elif ctx.broker.config.boolean("transaction.partition.verification.enable"):',
                "elif len(partitions) > 1:",
            ),
        ),
        stands_for="KAFKA-14402",
    ),
    Bug(
        "a-timeout-fences-nobody",
        apis=("EndTxn", "AddPartitionsToTxn", "Produce"),
        says="A producer whose transaction was aborted for its time goes on, and commits the second half of its work alone.",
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
        says="A producer that asks again for its transaction's end, because the answer was lost, is told that it is fenced.",
        edits=(
            Edit(
                FENCING,
                "old.client_version >= RAISES_EPOCH and current.epoch == requested.epoch + 1",
                "old.client_version > RAISES_EPOCH and current.epoch == requested.epoch + 1",
            ),
        ),
    ),
    Bug(
        "offsets-under-way-pass-for-stable",
        apis=("OffsetFetch", "TxnOffsetCommit"),
        says="The next owner of a partition begins where the last transaction did, and copies again what that one commits.",
        edits=(
            Edit(
                OFFSETS,
                "if command.requires_stable and (command.group_id, topic, partition) in offsets.pending:",
                "if command.requires_stable and (command.group_id, topic, -1) in offsets.pending:",
            ),
        ),
        stands_for="KAFKA-8587",
    ),
    Bug(
        "an-old-coordinator-ends-transactions",
        apis=("WriteTxnMarkers",),
        says="A coordinator that was replaced, and does not know it yet, aborts what its successor is committing.",
        edits=(
            Edit(
                PRODUCERS,
                "if coordinator_epoch < entry.coordinator_epoch:",
                "if coordinator_epoch + 1 < entry.coordinator_epoch:",
            ),
        ),
    ),
)
