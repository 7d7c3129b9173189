"""Mutants of leaders and followers."""

from __future__ import annotations

from tests.simulation.mutants.bug import Bug, Edit

IN_SYNC = "pykbroker/core/replication/in_sync_replicas.py"

BUGS = (
    Bug(
        "commits-one-too-many",
        (),
        "The high watermark takes in one record that a member of the ISR lacks.",
        (Edit(IN_SYNC, "return max(current, lowest)", "return max(current, min(lowest + 1, leader_end))"),),
    ),
    Bug(
        "forgets-the-isr-that-it-asked-for",
        (),
        "While the controller is asked for another ISR, only the members of the former one count.",
        (
            Edit(
                IN_SYNC,
                "        maximal = self.maximal_isr\n        lowest",
                "        maximal = self.isr\n        lowest",
            ),
        ),
    ),
    Bug(
        "reads-what-is-not-committed",
        (),
        "A consumer gets records up to the log end.",
        (
            Edit(
                "pykbroker/server/partitions/partition.py",
                "upto = (high_watermark, stable, log.log_end_offset)[isolation]",
                "upto = (log.log_end_offset, stable, log.log_end_offset)[isolation]",
            ),
        ),
    ),
    Bug(
        "counts-who-has-another-history",
        (),
        "A fetch moves the high watermark although the follower's log has parted from the leader's.",
        (
            Edit(
                "pykbroker/server/partitions/follower_tracking.py",
                (
                    "    if last_fetched_epoch != NO_EPOCH and diverging_epoch(partition.log, offset, last_fetched_epoch):\n"
                    "        return False\n"
                ),
                "",
            ),
        ),
    ),
    Bug(
        "cuts-where-the-leader-ends-that-epoch",
        (),
        "A follower cuts its log without a look at how far its own goes in the epoch that the leader names (KAFKA-6361).",
        (
            Edit(
                "pykbroker/log/epochs.py",
                "min(leader_end.end_offset, own.end_offset)\n"
                "        if own.epoch == leader_end.epoch\n"
                "        else max(own.end_offset, 0)",
                "leader_end.end_offset",
            ),
        ),
    ),
    Bug(
        "keeps-the-last-epoch-in-the-session",
        (),
        "In a fetch session the epoch of the follower's last record stays the one that it named first.",
        (
            Edit(
                "pykbroker/core/fetch_sessions.py",
                "        self.last_fetched_epoch = other.last_fetched_epoch\n",
                "",
            ),
        ),
    ),
    Bug(
        "waits-for-nobody-who-is-slow",
        (),
        "The high watermark passes a member of the ISR that has fallen behind and is still in it.",
        (
            Edit(
                "pykbroker/core/replication/in_sync_replicas.py",
                "if end < lowest and (broker_id in maximal or follower.keeps_up(leader_end, now_ms, self.lag_ms)):",
                "if end < lowest and follower.keeps_up(leader_end, now_ms, self.lag_ms):",
            ),
        ),
    ),
    Bug(
        "commits-below-min-isr",
        (),
        "The high watermark moves while the ISR is smaller than min.insync.replicas.",
        (
            Edit(
                "pykbroker/core/replication/in_sync_replicas.py",
                ("        if len(self.isr) < self.min_isr:\n            return current\n"),
                "",
            ),
        ),
    ),
    Bug(
        "takes-in-who-has-not-reached-the-epoch",
        (),
        "A follower comes into the ISR by the high watermark alone, which a new leader does not know yet (KAFKA-7128).",
        (
            Edit(
                "pykbroker/core/replication/in_sync_replicas.py",
                (
                    "and follower.log_end_offset >= max(high_watermark, self.epoch_start)\n"
                    "            and follower.keeps_up(leader_end, now_ms, self.lag_ms)"
                ),
                "and follower.log_end_offset >= high_watermark",
            ),
        ),
    ),
    Bug(
        "forgets-a-question-that-is-outdated",
        (),
        "Where the controller says that the partition has changed, the leader counts on the ISR that it knew.",
        (
            Edit(
                "pykbroker/server/replication/isr_manager.py",
                "elif result in REJECTED_ERRORS:",
                "elif result in REJECTED_ERRORS + STALE_ERRORS:",
            ),
        ),
    ),
    Bug(
        "takes-all-of-its-log-for-committed",
        (),
        "After a restart the high watermark begins at the log end.",
        (
            Edit(
                "pykbroker/server/partitions/replica_manager.py",
                "partition.set_high_watermark(self._log_dirs.high_watermark(key))",
                "partition.set_high_watermark(log.log_end_offset)",
            ),
        ),
    ),
)
