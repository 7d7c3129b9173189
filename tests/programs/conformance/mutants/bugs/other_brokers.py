"""Model-written copies of bugs from the trackers of Redpanda and KoP, which no case cited when they were first run."""

from __future__ import annotations

from tests.programs.mutants import Bug, Edit

BUGS = (
    Bug(
        "static-member-keeps-its-old-timeouts",
        apis=("JoinGroup",),
        symptom="A static member that restarts with other timeouts keeps the previous ones.",
        similar_issue="redpanda-data/redpanda#23693",
        edits=(
            Edit(
                "pykbroker/core/groups/classic/join.py",
                "    member.rebalance_timeout_ms = command.rebalance_timeout_ms\n"
                "    member.set_session_timeout(group.group_id, command.session_timeout_ms)\n",
                "    if command.member_id:\n"
                "        member.rebalance_timeout_ms = command.rebalance_timeout_ms\n"
                "        member.set_session_timeout(group.group_id, command.session_timeout_ms)\n",
            ),
        ),
    ),
    Bug(
        "pending-member-never-expires",
        apis=("JoinGroup",),
        symptom="A client that gets a member ID and never rejoins delays every rebalance.",
        similar_issue="redpanda-data/redpanda#3898",
        edits=(
            Edit(
                "pykbroker/core/groups/classic/join.py",
                "        ctx.out.timers.append(session_timer(group.group_id, member_id, command.session_timeout_ms))\n",
                "",
            ),
        ),
    ),
    Bug(
        "future-timestamps-prevent-compaction",
        apis=("Fetch",),
        symptom="Without min.compaction.lag.ms, a segment with a future timestamp is not compacted.",
        similar_issue="redpanda-data/redpanda#31442",
        edits=(
            Edit(
                "pykbroker/log/compaction/decisions.py",
                "too_young = settings.min_compaction_lag_ms > 0 and source.max_timestamp",
                "too_young = source.max_timestamp",
            ),
            Edit(
                "pykbroker/log/compaction/planning.py",
                "needs_largest = settings.min_compaction_lag_ms > 0",
                "needs_largest = True",
            ),
        ),
    ),
    Bug(
        "compaction-shifts-timestamps",
        apis=("Fetch",),
        symptom="When compaction removes a batch's first record, the others get later timestamps.",
        similar_issue="redpanda-data/redpanda#30998",
        edits=(
            Edit(
                "wire/records/retain.py",
                "base_timestamp=base_timestamp,",
                "base_timestamp=base_timestamp + kept[0].max_timestamp_delta,",
            ),
        ),
    ),
    Bug(
        "retention-deletes-compacted-topics",
        apis=("ListOffsets",),
        symptom="Retention deletes old records of a topic with cleanup.policy=compact.",
        similar_issue="redpanda-data/redpanda#31104",
        edits=(
            Edit(
                "pykbroker/log/retention/decisions.py",
                'if not is_leader or "delete" not in settings.cleanup_policy:',
                "if not is_leader:",
            ),
            Edit(
                "pykbroker/log/retention/decisions.py",
                'if not segment.size or "delete" not in settings.cleanup_policy:',
                "if not segment.size:",
            ),
            Edit(
                "pykbroker/log/retention/decisions.py",
                'if "delete" not in settings.cleanup_policy or settings.retention_ms < 0',
                "if settings.retention_ms < 0",
            ),
        ),
    ),
    Bug(
        "size-limit-disables-time-retention",
        apis=("ListOffsets",),
        symptom="A topic with retention.bytes ignores retention.ms.",
        similar_issue="redpanda-data/redpanda#9612",
        edits=(
            Edit(
                "pykbroker/log/retention/decisions.py",
                "    if settings.retention_ms >= 0:",
                "    elif settings.retention_ms >= 0:",
            ),
        ),
    ),
    Bug(
        "retention-uses-client-time-despite-append-time",
        apis=("ListOffsets",),
        symptom="With LogAppendTime, a record to which the client gave a future timestamp does not expire.",
        similar_issue="redpanda-data/redpanda#11922",
        edits=(
            Edit(
                "pykbroker/log/segments/segment.py",
                "        largest = self.largest_timestamp()\n        if idle:",
                "        largest = self.largest_timestamp()\n"
                "        if self.size and (first := next(self.scan_headers(0))):\n"
                "            header = self.handle.open().pread(35, first.position)\n"
                "            if header[22] & 8:\n"
                "                largest = max(largest, int.from_bytes(header[27:35], signed=True))\n"
                "        if idle:",
            ),
        ),
    ),
    Bug(
        "alter-configs-keeps-omitted-settings",
        apis=("AlterConfigs",),
        symptom="AlterConfigs does not reset the settings that the request omits.",
        similar_issue="redpanda-data/redpanda#21291",
        edits=(Edit("pykbroker/api/handlers/alter_configs.py", "incremental=False", "incremental=True"),),
    ),
    Bug(
        "fetch-session-omits-the-preferred-replica",
        apis=("Fetch",),
        symptom="A consumer with a fetch session is never told which follower to read from, and makes no progress.",
        similar_issue="redpanda-data/redpanda#11748",
        edits=(
            Edit(
                "pykbroker/core/fetch_sessions.py",
                " or is_redirected",
                "",
            ),
        ),
    ),
    Bug(
        "timestamp-zero-is-rejected",
        apis=("Produce",),
        symptom="A record with the timestamp 0 cannot be produced.",
        similar_issue="streamnative/kop#1839",
        edits=(
            Edit(
                "pykbroker/log/batches/validate.py",
                "        return not now_ms - self.before_max_ms <= timestamp",
                "        return timestamp == 0 or not now_ms - self.before_max_ms <= timestamp",
            ),
            Edit(
                "pykbroker/log/batches/validate.py",
                "self.needs_summary = self.compacted or",
                "self.needs_summary = True or",
            ),
        ),
    ),
)
