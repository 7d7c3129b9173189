"""Mutants of group membership, rebalances and committed offsets."""

from __future__ import annotations

from tests.programs.mutants import Bug, Edit

GROUPS = "pykbroker/core/groups"
OFFSETS = f"{GROUPS}/offsets.py"
GROUP = f"{GROUPS}/classic/group.py"
JOIN = f"{GROUPS}/classic/join.py"
SESSIONS = f"{GROUPS}/classic/member_sessions.py"

BUGS = (
    Bug(
        "a-member-is-its-connection",
        apis=("Heartbeat",),
        symptom="A consumer that reconnects is an unknown member, and its group rebalances.",
        blind=True,
        edits=(
            Edit(
                "pykbroker/api/handlers/join_group.py",
                "KNOWN_ID_REQUIRED = 4\n",
                "KNOWN_ID_REQUIRED = 4\nJOINED: dict[str, object] = {}\n",
            ),
            Edit(
                "pykbroker/api/handlers/join_group.py",
                "    command = Join(\n",
                "    JOINED[request.member_id] = ctx.connection\n    command = Join(\n",
            ),
            Edit(
                "pykbroker/api/handlers/heartbeat.py",
                "    command = Heartbeat(",
                "    from pykbroker.api.handlers.join_group import JOINED\n\n"
                "    if JOINED.get(request.member_id, ctx.connection) is not ctx.connection:\n"
                "        return HeartbeatResponse(error_code=25)\n"
                "    command = Heartbeat(",
            ),
        ),
    ),
    Bug(
        "heartbeat-of-an-old-generation",
        apis=("Heartbeat",),
        symptom="A heartbeat from an old generation succeeds, so the member keeps partitions that were reassigned.",
        blind=True,
        edits=(
            Edit(
                SESSIONS,
                "        member = group.members[command.member_id]\n    if command.generation != group.generation:",
                "        member = group.members[command.member_id]\n    if command.generation > group.generation:",
            ),
        ),
    ),
    Bug(
        "commit-of-an-old-generation",
        apis=("OffsetCommit",),
        symptom="A member of an old generation overwrites the offsets of the partitions' new owner.",
        blind=True,
        edits=(
            Edit(
                GROUP,
                "if command.generation != self.generation:",
                "if command.generation > self.generation:",
            ),
        ),
    ),
    Bug(
        "no-commit-while-members-rejoin",
        apis=("OffsetCommit",),
        symptom="Consumers that commit on revocation get REBALANCE_IN_PROGRESS and read records twice.",
        blind=True,
        edits=(
            Edit(
                GROUP,
                "if self.state is ClassicGroupState.COMPLETING_REBALANCE and command.producer is None:",
                "if self.state is ClassicGroupState.PREPARING_REBALANCE and command.producer is None:",
            ),
        ),
    ),
    Bug(
        "committed-epoch-only-in-all",
        apis=("OffsetFetch",),
        symptom="OffsetFetch returns the committed leader epoch only when all topics are requested.",
        similar_issue="redpanda-data/redpanda#9850",
        blind=True,
        edits=(
            Edit(
                OFFSETS,
                "results.append(to_fetched_offset(topic, partition, stored))",
                "results.append(FetchedOffset(topic, partition, stored.offset, metadata=stored.metadata))",
            ),
        ),
    ),
    Bug(
        "committed-epoch-lost-at-restart",
        apis=("OffsetFetch", "OffsetCommit"),
        symptom="Committed offsets lose their leader epoch on restart.",
        similar_issue="redpanda-data/redpanda#1181",
        blind=True,
        edits=(
            Edit(
                f"{GROUPS}/records.py", "topic_id = stored\n", "topic_id = stored._replace(leader_epoch=-1)\n"
            ),
        ),
    ),
    Bug(
        "static-member-comes-back-unstored",
        apis=("JoinGroup", "Heartbeat"),
        symptom="A static member that rejoined with a new member ID is unknown after a broker restart.",
        similar_issue="KAFKA-10284",
        blind=True,
        edits=(
            Edit(
                JOIN,
                "            ctx.out.records.append(record)\n            reply_without_rebalance(",
                "            reply_without_rebalance(",
            ),
        ),
    ),
    Bug(
        "returning-leader-does-not-skip",
        apis=("JoinGroup",),
        symptom="A rejoining static leader is not reported as the leader, so no member watches for new partitions.",
        similar_issue="KAFKA-13435",
        blind=True,
        edits=(Edit(JOIN, "can_skip = command.supports_skip_assignment", "can_skip = False"),),
    ),
    Bug(
        "stale-static-member-is-unknown",
        apis=("LeaveGroup",),
        symptom="A replaced static member that leaves gets UNKNOWN_MEMBER_ID instead of FENCED_INSTANCE_ID.",
        similar_issue="KAFKA-8225",
        blind=True,
        edits=(
            Edit(
                SESSIONS,
                "group.validate_member(member_id, leaving.instance_id)",
                "group.validate_member(member_id, None)",
            ),
        ),
    ),
    Bug(
        "old-leave-always-succeeds",
        apis=("LeaveGroup",),
        symptom="Up to LeaveGroup v2, an unknown member leaves without an error.",
        blind=True,
        edits=(
            Edit(
                "pykbroker/api/handlers/leave_group.py",
                "error = result.error or next((each.error for each in result.members if each.error), result.error)",
                "error = result.error",
            ),
        ),
    ),
    Bug(
        "first-member-without-a-protocol-type",
        apis=("JoinGroup",),
        symptom="A client without a protocol type can join an empty group, and locks all others out.",
        similar_issue="KAFKA-6005",
        blind=True,
        edits=(
            Edit(
                GROUP,
                "return bool(protocol_type) and any(True for _ in protocols)",
                "return any(True for _ in protocols)",
            ),
        ),
    ),
    Bug(
        "longest-session-is-refused",
        apis=("JoinGroup",),
        symptom="A session timeout of exactly group.max.session.timeout.ms is rejected with INVALID_SESSION_TIMEOUT.",
        blind=True,
        edits=(
            Edit(
                JOIN,
                "<= command.session_timeout_ms <= rules",
                "<= command.session_timeout_ms < rules",
            ),
        ),
    ),
    Bug(
        "described-by-the-first-protocol",
        apis=("DescribeGroups",),
        symptom="DescribeGroups returns the metadata of a member's preferred protocol instead of the group's.",
        blind=True,
        edits=(
            Edit(
                f"{GROUPS}/classic/machine.py",
                'member.metadata(group.protocol_name) if stable else b""',
                'member.protocols[0].metadata if stable else b""',
            ),
        ),
    ),
    Bug(
        "type-filter-is-ignored",
        apis=("ListGroups",),
        symptom="ListGroups ignores the type filter.",
        blind=True,
        edits=(
            Edit(
                f"{GROUPS}/machine.py",
                "if (not types or group.group_type in types)",
                "if (True)",
            ),
        ),
    ),
    Bug(
        "deleted-group-keeps-its-offsets",
        apis=("DeleteGroups",),
        symptom="A deleted and recreated group resumes from its old offsets.",
        blind=True,
        edits=(
            Edit(
                f"{GROUPS}/machine.py",
                "        ctx.out.records.extend(self.offsets.tombstones(command.group_id))\n",
                "",
            ),
        ),
    ),
)
