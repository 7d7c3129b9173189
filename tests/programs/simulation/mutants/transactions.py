"""Mutants of the transaction coordinator, its markers and fencing."""

from __future__ import annotations

from tests.programs.mutants import Bug, Edit

BUGS = (
    Bug(
        "abort-records-newest-open-transaction",
        (),
        "With three overlapping transactions, the transaction index has a last stable offset that is too high.",
        (
            Edit(
                "pykbroker/log/state/producers.py",
                "next(iter(self.ongoing), marker_offset + 1)",
                "next(reversed(self.ongoing), marker_offset + 1)",
            ),
        ),
    ),
    Bug(
        "new-coordinator-skips-aborts",
        (),
        "A new coordinator completes only the prepared commits, and not the aborts.",
        (
            Edit(
                "pykbroker/core/transactions/machine.py",
                ("if transaction.state in DECIDED:\n                ctx.out.effects"),
                ("if transaction.state is TxnState.PREPARE_COMMIT:\n                ctx.out.effects"),
            ),
        ),
    ),
    Bug(
        "new-coordinator-sets-no-timeouts",
        (),
        "An abandoned transaction stays open after a change of coordinator.",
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
        "ignores-rejected-marker",
        (),
        "A transaction completes although a former leader has rejected one of its markers.",
        (
            Edit(
                "pykbroker/server/coordinators/markers.py",
                "return code is ErrorCode.NONE",
                "return code in (ErrorCode.NONE, ErrorCode.NOT_LEADER_OR_FOLLOWER)",
            ),
        ),
    ),
    Bug(
        "marker-not-replicated",
        (),
        "A marker is acknowledged as soon as the leader has appended it.",
        (
            Edit(
                "pykbroker/server/coordinators/markers.py",
                "            await local.wait_high_watermark(end_offset, truncations)\n",
                "",
            ),
        ),
    ),
    Bug(
        "accepts-marker-of-fenced-coordinator",
        (),
        "A marker from a replaced coordinator ends the transaction that is open now.",
        (
            Edit(
                "pykbroker/log/state/producers.py",
                "if coordinator_epoch < entry.coordinator_epoch:",
                "if coordinator_epoch < entry.coordinator_epoch and entry.txn_first_offset < 0:",
            ),
        ),
    ),
    Bug(
        "trusts-stale-verification",
        (),
        "A batch is appended after the end of its transaction, because it was verified before.",
        (
            Edit(
                "pykbroker/server/coordinators/transaction_verification.py",
                "return result if guard.is_valid else None",
                "return result",
            ),
        ),
    ),
    Bug(
        "closed-coordinator-writes-markers",
        (),
        "A coordinator keeps writing markers after a new instance has replaced it.",
        (
            Edit(
                "pykbroker/server/coordinators/transaction_effects.py",
                "lambda: shard.state is not ShardState.CLOSED",
                "lambda: True",
            ),
        ),
    ),
    Bug(
        "timeout-does-not-fence",
        (),
        "A producer continues its transaction after the coordinator has aborted it for a timeout.",
        (
            Edit(
                "pykbroker/core/transactions/machine.py",
                ('ms"\n        )\n        self._prepare(ctx, old, False, raises_epoch=True)'),
                ('ms"\n        )\n        self._prepare(ctx, old, False, raises_epoch=False)'),
            ),
        ),
    ),
)
