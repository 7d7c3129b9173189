"""Mutants of the rules by which a cluster survives a power cut, for `python -m tests.programs.simulation.power_cuts`."""

from __future__ import annotations

from tests.programs.mutants import Bug, Edit

BUGS = (
    Bug(
        "leader-commits-unflushed",
        (),
        "A leader with followers commits records that it has not flushed.",
        (
            Edit(
                "pykbroker/server/partitions/flush_rule.py",
                "return BEFORE_COMMIT if has_led else NO_FLUSH",
                "return NO_FLUSH",
            ),
        ),
    ),
    Bug(
        "removes-replica-before-flush",
        (),
        "A reassignment deletes replicas although no remaining one has flushed.",
        (
            Edit(
                "pykbroker/server/controller/planned_changes.py", "    if not by_replica:\n", "    if True:\n"
            ),
        ),
    ),
    Bug(
        "former-leader-is-not-eligible",
        (),
        "The replica with the only flushed copy stops being a candidate while another is outside the ISR.",
        (
            Edit(
                "pykbroker/core/controller/eligible_leaders.py",
                "(is_isr_small or are_several_out_of_sync)",
                "is_isr_small",
            ),
        ),
    ),
    Bug(
        "compares-only-candidates",
        (),
        "A log comparison ignores the replicas that have left the ISR.",
        (
            Edit(
                "pykbroker/core/controller/log_choice.py",
                "leader = most_complete(compared)",
                "leader = max(compared, key=lambda each: (each in partition.candidates, ends[each]))",
            ),
        ),
    ),
    Bug(
        "compares-before-all-have-reported",
        (),
        "A log comparison does not wait for a former leader that has left the ISR.",
        (
            Edit(
                "pykbroker/core/controller/log_choice.py",
                "required = partition.replicas if _has_epochs(ends) else partition.candidates",
                "required = partition.candidates",
            ),
        ),
    ),
    Bug(
        "moved-log-is-not-flushed",
        (),
        "A log directory move replaces a flushed log with an unflushed copy.",
        (
            Edit(
                "pykbroker/server/upkeep/log_moves.py",
                "elif move.future_log.recovery_point < move.log.flushed_offset:",
                "elif False:",
            ),
        ),
    ),
)
