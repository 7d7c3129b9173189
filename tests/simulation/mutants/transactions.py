"""Mutants of the transaction coordinator, its markers and fencing."""

from __future__ import annotations

from tests.simulation.mutants.bug import Bug, Edit

BUGS = (
    Bug(
        "a-new-coordinator-forgets-aborts",
        (),
        "Only commits that were decided are carried out by the coordinator that comes next.",
        (
            Edit(
                "pykbroker/core/transactions/machine.py",
                ("if transaction.state in DECIDED:\n                ctx.out.effects"),
                ("if transaction.state is TxnState.PREPARE_COMMIT:\n                ctx.out.effects"),
            ),
        ),
    ),
    Bug(
        "a-new-coordinator-sets-no-timeouts",
        (),
        "A transaction that its producer has left stays open when the coordinator changes.",
        (
            Edit(
                "pykbroker/core/transactions/machine.py",
                (
                    "            elif transaction.state is TxnState.ONGOING:\n"
                    "                ctx.out.timers.append(timeout_timer(transaction, now_ms))\n"
                ),
                "",
            ),
        ),
    ),
    Bug(
        "takes-a-refused-marker-for-written",
        (),
        "A transaction is complete also where the broker that was asked does not lead a partition any more.",
        (
            Edit(
                "pykbroker/server/coordinators/markers.py",
                "return code is ErrorCode.NONE",
                "return code in (ErrorCode.NONE, ErrorCode.NOT_LEADER_OR_FOLLOWER)",
            ),
        ),
    ),
    Bug(
        "does-not-wait-for-markers",
        (),
        "A marker counts as soon as its leader has it.",
        (
            Edit(
                "pykbroker/server/coordinators/markers.py",
                "            await local.wait_high_watermark(end_offset, truncations)\n",
                "",
            ),
        ),
    ),
    Bug(
        "lets-a-former-coordinator-end",
        (),
        "A marker of a coordinator that was replaced ends the transaction that is open now.",
        (
            Edit(
                "pykbroker/log/producers.py",
                "if coordinator_epoch < entry.coordinator_epoch:",
                "if coordinator_epoch < entry.coordinator_epoch and entry.txn_first_offset < 0:",
            ),
        ),
    ),
    Bug(
        "believes-an-old-word-of-the-coordinator",
        (),
        "A batch is written after the end of its transaction, since the coordinator was asked before.",
        (
            Edit(
                "pykbroker/server/coordinators/transaction_verification.py",
                "return result if guard.is_valid else None",
                "return result",
            ),
        ),
    ),
    Bug(
        "writes-markers-for-a-closed-coordinator",
        (),
        "A coordinator that was made anew ends transactions, and so does its predecessor.",
        (
            Edit(
                "pykbroker/server/coordinators/transaction_effects.py",
                "lambda: shard.state is not ShardState.CLOSED",
                "lambda: True",
            ),
        ),
    ),
    Bug(
        "does-not-fence-who-was-too-slow",
        (),
        "A producer whose transaction was aborted for its timeout goes on with the rest of it.",
        (
            Edit(
                "pykbroker/core/transactions/machine.py",
                ('ms"\n        )\n        self._prepare(ctx, old, False, raises_epoch=True)'),
                ('ms"\n        )\n        self._prepare(ctx, old, False, raises_epoch=False)'),
            ),
        ),
    ),
)
