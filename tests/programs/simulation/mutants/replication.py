"""Mutants of leaders and followers."""

from __future__ import annotations

from tests.programs.mutants import Bug, Edit

IN_SYNC = "pykbroker/core/replication/in_sync_replicas.py"

BUGS = (
    Bug(
        "counts-added-replicas-for-min-isr",
        (),
        "A replica that is still being copied raises the cap of min.insync.replicas.",
        (
            Edit(
                "pykbroker/server/partitions/partition.py",
                "sum(each not in self.adding for each in self.replicas)",
                "len(self.replicas)",
            ),
        ),
    ),
    Bug(
        "high-watermark-off-by-one",
        (),
        "The high watermark includes one record that an ISR member lacks.",
        (Edit(IN_SYNC, "return max(current, lowest)", "return max(current, min(lowest + 1, leader_end))"),),
    ),
    Bug(
        "ignores-pending-isr-members",
        (),
        "While an AlterPartition request is in flight, the leader waits only for the members of the former ISR.",
        (
            Edit(
                IN_SYNC,
                "        maximal = self.maximal_isr\n        lowest",
                "        maximal = self.isr\n        lowest",
            ),
        ),
    ),
    Bug(
        "reads-above-high-watermark",
        (),
        "A consumer gets records up to the log end offset.",
        (
            Edit(
                "pykbroker/server/partitions/partition.py",
                "upto = high_watermark\n",
                "upto = log.log_end_offset\n",
            ),
        ),
    ),
    Bug(
        "counts-diverged-follower",
        (),
        "A fetch advances the high watermark although the follower's log diverges from the leader's.",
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
        "truncates-to-leader-epoch-end",
        (),
        "A follower truncates without checking where the leader's epoch ends in its own log (KAFKA-6361).",
        (
            Edit(
                "pykbroker/log/state/epochs.py",
                "min(leader_end.end_offset, own.end_offset)\n    return max(own.end_offset, 0)",
                "leader_end.end_offset\n    return leader_end.end_offset",
            ),
        ),
    ),
    Bug(
        "stale-last-fetched-epoch",
        (),
        "A fetch session keeps the follower's first last fetched epoch.",
        (
            Edit(
                "pykbroker/core/fetch_sessions.py",
                "        self.last_fetched_epoch = other.last_fetched_epoch\n",
                "",
            ),
        ),
    ),
    Bug(
        "skips-lagging-isr-member",
        (),
        "The high watermark passes a lagging replica that is still in the ISR.",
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
        "The high watermark advances while the ISR is smaller than min.insync.replicas.",
        (
            Edit(
                "pykbroker/core/replication/in_sync_replicas.py",
                ("        if len(self.isr) < self.min_isr:\n            return current\n"),
                "",
            ),
        ),
    ),
    Bug(
        "expands-isr-before-epoch-start",
        (),
        "A follower joins the ISR at the high watermark, which a new leader does not know yet (KAFKA-7128).",
        (
            Edit(
                "pykbroker/core/replication/in_sync_replicas.py",
                "and follower.log_end_offset >= max(high_watermark, self.epoch_start)",
                "and follower.log_end_offset >= high_watermark",
            ),
            Edit(
                "pykbroker/core/replication/in_sync_replicas.py",
                "self.deleted_upto)\n            and follower.keeps_up(leader_end, now_ms, self.lag_ms)",
                "self.deleted_upto)",
            ),
        ),
    ),
    Bug(
        "drops-outdated-isr-request",
        (),
        "When the controller reports a newer partition state, the leader goes back to the ISR that it knew.",
        (
            Edit(
                "pykbroker/server/replication/isr_manager.py",
                "elif result in REJECTED_ERRORS:",
                "elif result in REJECTED_ERRORS + STALE_ERRORS:",
            ),
        ),
    ),
    Bug(
        "isr-change-wakes-no-deletion",
        (),
        "DeleteRecords keeps waiting for a replica that has left the ISR and is not eligible.",
        (
            Edit(
                "pykbroker/server/partitions/partition.py",
                "self.waiters.unpark()  # DeleteRecords",
                "pass  #",
            ),
        ),
    ),
    Bug(
        "high-watermark-starts-at-log-end",
        (),
        "After a restart, the high watermark starts at the log end offset.",
        (
            Edit(
                "pykbroker/server/partitions/replica_manager.py",
                "partition.set_high_watermark(self._stopped.pop(log, 0) or self._log_dirs.high_watermark(key))",
                "partition.set_high_watermark(log.log_end_offset)",
            ),
        ),
    ),
    Bug(
        "ends-session-of-running-broker",
        (),
        "Crash detection takes a closed connection alone for a crash.",
        (
            Edit(
                "pykbroker/server/cluster/crash_detection.py",
                "                await self._probe(target)\n        except OSError as error:",
                "                raise ConnectionRefusedError\n        except OSError as error:",
            ),
        ),
    ),
)
