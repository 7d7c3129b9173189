"""Model-written copies of 30 fixed bugs of four other brokers, in the order in which they were sampled (../README.md)."""

from __future__ import annotations

from tests.programs.mutants import Bug, Edit

BUGS = (
    Bug(
        "invalid-config-fails-all-topics",
        apis=("CreateTopics",),
        symptom="One topic with an invalid config value fails every topic of the request.",
        similar_issue="redpanda-data/redpanda#23682",
        blind=True,
        edits=(
            Edit(
                "pykbroker/api/handlers/create_topics.py",
                "    outcomes = await ctx.broker.controller.topics.create(\n",
                "    for dry in await ctx.broker.controller.topics.create(requested, True, lambda count: None):\n"
                "        if isinstance(dry, ApiError) and dry.code is ErrorCode.INVALID_CONFIG:\n"
                "            raise dry\n"
                "    outcomes = await ctx.broker.controller.topics.create(\n",
            ),
        ),
    ),
    Bug(
        "wrong-scram-proof-admits",
        apis=("SaslAuthenticate",),
        symptom="A wrong SCRAM proof gets an error token, and the client is admitted if it continues.",
        similar_issue="tansu-io/tansu@0cc3ac9",
        blind=True,
        edits=(
            Edit(
                "pykbroker/server/security/scram.py",
                "        if self._success is None or not matching or not is_nonce_valid:\n",
                "        if not matching:\n"
                "            return SaslSuccess(Principal('User', self._user))._replace(response=b'e=invalid-proof')\n"
                "        if self._success is None or not is_nonce_valid:\n",
            ),
        ),
    ),
    Bug(
        "unknown-error-from-a-broker-without-the-partition",
        apis=("Produce",),
        symptom="A broker without a replica of the partition returns UNKNOWN_SERVER_ERROR.",
        similar_issue="streamnative/kop#1995",
        blind=True,
        edits=(
            Edit(
                "pykbroker/server/partitions/replica_manager.py",
                '            ErrorCode.NOT_LEADER_OR_FOLLOWER,\n            f"this broker has no replica',
                '            ErrorCode.UNKNOWN_SERVER_ERROR,\n            f"this broker has no replica',
            ),
        ),
    ),
    Bug(
        "acl-filter-accepts-unknown",
        apis=("DescribeAcls", "DeleteAcls"),
        symptom="An ACL filter with an UNKNOWN element is accepted.",
        similar_issue="twmb/franz-go@911c002d",
        blind=True,
        edits=(
            Edit(
                "pykbroker/api/security/acl_filters.py",
                "check_no_unknown(row.resource_type_filter, row.pattern_type_filter, row.operation, row.permission_type)",
                "pass",
            ),
        ),
    ),
    Bug(
        "deleting-deleted-records-fails",
        apis=("DeleteRecords",),
        symptom="DeleteRecords at or below the log start offset returns OFFSET_OUT_OF_RANGE.",
        similar_issue="redpanda-data/redpanda#22905",
        blind=True,
        edits=(
            Edit(
                "pykbroker/server/partitions/record_deletion.py",
                "    if not 0 <= offset <= end:\n",
                "    if not partition.log_start_offset < offset <= end:\n",
            ),
        ),
    ),
    Bug(
        "each-join-starts-a-generation",
        apis=("JoinGroup",),
        symptom="The generation grows with each new member, and not once for the rebalance.",
        similar_issue="tansu-io/tansu@50e5666",
        blind=True,
        edits=(
            Edit(
                "pykbroker/core/groups/classic/join.py",
                "    member.is_new = True\n",
                "    member.is_new = True\n"
                "    group.generation += group.state is ClassicGroupState.PREPARING_REBALANCE\n",
            ),
        ),
    ),
    Bug(
        "wrapper-with-offset-zero-counts-once",
        apis=("Produce",),
        symptom="A compressed message set whose wrapper has offset 0 takes only one offset.",
        similar_issue="streamnative/kop#1992",
        blind=True,
        edits=(
            Edit(
                "wire/records/convert.py",
                "        messages = decompress_wrapper(first, limit)\n",
                "        messages = iter(list(decompress_wrapper(first, limit))[: None if first.offset else 1])\n",
            ),
        ),
    ),
    Bug(
        "share-coordinator-for-any-key",
        apis=("FindCoordinator",),
        symptom="FindCoordinator accepts a bare group ID as the key of a share partition.",
        similar_issue="twmb/franz-go@19f7dbb2",
        blind=True,
        edits=(
            Edit(
                "pykbroker/api/handlers/find_coordinator.py",
                '    if key_type == SHARE_KEY_TYPE and key.count(":") < 2:\n',
                "    if False:\n",
            ),
        ),
    ),
    Bug(
        "unreplicated-transactional-commit-is-fatal",
        apis=("TxnOffsetCommit",),
        symptom="TxnOffsetCommit returns UNKNOWN_SERVER_ERROR if its write cannot be replicated.",
        similar_issue="redpanda-data/redpanda#22618",
        blind=True,
        edits=(
            Edit(
                "pykbroker/api/handlers/txn_offset_commit.py",
                "    except ApiError as error:\n        return error.code\n",
                "    except ApiError as error:\n"
                "        is_unreplicated = error.code is ErrorCode.COORDINATOR_NOT_AVAILABLE\n"
                "        return ErrorCode.UNKNOWN_SERVER_ERROR if is_unreplicated else error.code\n",
            ),
        ),
    ),
    Bug(
        "earliest-offset-stays-zero",
        apis=("ListOffsets",),
        symptom="The earliest offset is still 0 after DeleteRecords.",
        similar_issue="tansu-io/tansu@09a37b8",
        blind=True,
        edits=(
            Edit(
                "pykbroker/server/partitions/offset_lookups.py",
                "        return partition.log.earliest()\n",
                "        return partition.log.earliest()._replace(offset=0)\n",
            ),
        ),
    ),
    Bug(
        "read-committed-returns-unstable-records",
        apis=("Fetch",),
        symptom="A read_committed fetch returns records above the last stable offset.",
        similar_issue="streamnative/kop#1856",
        blind=True,
        edits=(
            Edit(
                "pykbroker/server/partitions/partition.py",
                "            upto = stable\n",
                "            upto = high_watermark\n",
            ),
        ),
    ),
    Bug(
        "partitions-twice-for-name-and-id",
        apis=("Metadata",),
        symptom="A topic that is requested by name and by ID has each partition twice.",
        similar_issue="twmb/franz-go@e9386f00",
        blind=True,
        edits=(
            Edit(
                "pykbroker/api/handlers/metadata.py",
                "        built.append(cached.row)\n",
                "        if any(each is cached.row for each in built):\n"
                "            built.remove(cached.row)\n"
                "            built.append(_topic_row(image, topic, *variant))\n"
                "            built[-1].partitions = [*built[-1].partitions] * 2\n"
                "            continue\n"
                "        built.append(cached.row)\n",
            ),
        ),
    ),
    Bug(
        "describe-permission-alters-quotas",
        apis=("AlterClientQuotas",),
        symptom="AlterClientQuotas requires DescribeConfigs on the cluster, and not AlterConfigs.",
        similar_issue="redpanda-data/redpanda#22520",
        blind=True,
        edits=(
            Edit(
                "pykbroker/api/served_versions.py",
                '"AlterClientQuotas", 0, 1, ALTER_CONFIGS.on',
                '"AlterClientQuotas", 0, 1, DESCRIBE_CONFIGS.on',
            ),
        ),
    ),
    Bug(
        "follower-gets-no-assignment",
        apis=("SyncGroup",),
        symptom="SyncGroup returns an empty assignment to every member but the leader.",
        similar_issue="tansu-io/tansu@4ce7c46",
        blind=True,
        edits=(
            Edit(
                "pykbroker/core/groups/classic/rebalance.py",
                "    stored = group.to_stored(assignments)\n",
                "    stored = group.to_stored({key: each for key, each in assignments.items() if key == group.leader})\n",
            ),
        ),
    ),
    Bug(
        "fetch-always-reports-a-throttle-time",
        apis=("Fetch",),
        symptom="Each Fetch response reports a throttle time of 10 ms without a quota.",
        similar_issue="streamnative/kop#1711",
        blind=True,
        edits=(
            Edit(
                "pykbroker/api/fetching/responses.py",
                "    response = new_response()\n",
                "    response = new_response()\n    response.throttle_time_ms = 10\n",
            ),
        ),
    ),
    Bug(
        "static-leave-frees-the-partitions",
        apis=("ConsumerGroupHeartbeat",),
        symptom="The partitions of a static member that leaves with epoch -2 go to other members.",
        similar_issue="twmb/franz-go@109ecd03",
        blind=True,
        edits=(
            Edit(
                "pykbroker/core/groups/consumer/heartbeat.py",
                "    if command.epoch == STATIC_LEAVE_EPOCH:\n        kept =",
                "    if False:\n        kept =",
            ),
        ),
    ),
    Bug(
        "explicit-default-policy-reported-as-default",
        apis=("DescribeConfigs",),
        symptom="A topic's cleanup.policy has the source DEFAULT if it was set to the default value.",
        similar_issue="redpanda-data/redpanda#18284",
        blind=True,
        edits=(
            Edit(
                "pykbroker/config/topic.py",
                "    if name in overrides:\n        return _build_entry(broker, overrides, name)\n",
                "    if name == 'cleanup.policy' and overrides.get(name) == 'delete':\n"
                "        overrides = {}\n"
                "    if name in overrides:\n"
                "        return _build_entry(broker, overrides, name)\n",
            ),
        ),
    ),
    Bug(
        "reauthentication-is-rejected",
        apis=("SaslHandshake",),
        symptom="A second SaslHandshake on a connection returns UNSUPPORTED_SASL_MECHANISM.",
        similar_issue="tansu-io/tansu@df025f4",
        blind=True,
        edits=(
            Edit(
                "pykbroker/api/security/authentication.py",
                "        if mechanism not in enabled:\n",
                "        if mechanism not in enabled or state.previous_session is not None:\n",
            ),
        ),
    ),
    Bug(
        "fenced-producer-gets-the-old-code",
        apis=("EndTxn", "InitProducerId", "AddPartitionsToTxn"),
        symptom="The coordinator returns INVALID_PRODUCER_EPOCH in versions that have PRODUCER_FENCED.",
        similar_issue="streamnative/kop#1606",
        blind=True,
        edits=(
            Edit(
                "pykbroker/api/error_codes.py",
                "ErrorCode.INVALID_PRODUCER_EPOCH, below)",
                "ErrorCode.INVALID_PRODUCER_EPOCH)",
            ),
        ),
    ),
    Bug(
        "epoch-waits-for-unreleased-partitions",
        apis=("ConsumerGroupHeartbeat",),
        symptom="A member keeps its old epoch until the others have released its new partitions.",
        similar_issue="twmb/franz-go@6754bede",
        blind=True,
        edits=(
            Edit(
                "pykbroker/core/groups/consumer/reconcile.py",
                "    return updated_assignment(current, target_epoch, state, kept, EMPTY_MAP)\n",
                "    if state is MemberState.UNRELEASED and current.epoch > 0:\n"
                "        target_epoch = current.epoch\n"
                "    return updated_assignment(current, target_epoch, state, kept, EMPTY_MAP)\n",
            ),
        ),
    ),
    Bug(
        "timestamp-search-fails-without-records",
        apis=("ListOffsets",),
        symptom="A search by timestamp fails in a partition without records.",
        similar_issue="redpanda-data/redpanda#19937",
        blind=True,
        edits=(
            Edit(
                "pykbroker/api/handlers/list_offsets.py",
                "            result = await ctx.broker.replicas.searches.run(partition, timestamp)\n",
                "            if timestamp >= 0 and partition.log_start_offset == partition.log_end_offset:\n"
                "                raise ApiError(ErrorCode.UNKNOWN_SERVER_ERROR)\n"
                "            result = await ctx.broker.replicas.searches.run(partition, timestamp)\n",
            ),
        ),
    ),
    Bug(
        "stored-group-cannot-be-described",
        apis=("DescribeGroups",),
        symptom="DescribeGroups fails for each group that exists.",
        similar_issue="tansu-io/tansu@310ead8",
        blind=True,
        edits=(
            Edit(
                "pykbroker/api/handlers/describe_groups.py",
                "            described.append(group_row(description, operations))\n",
                "            described.append(error_row(version, group_id, ApiError(ErrorCode.UNKNOWN_SERVER_ERROR)))\n",
            ),
        ),
    ),
    Bug(
        "produce-does-not-wake-fetches",
        apis=("Fetch",),
        symptom="A waiting Fetch returns new records only when its time is up.",
        similar_issue="streamnative/kop#1423",
        blind=True,
        edits=(
            Edit(
                "pykbroker/server/partitions/partition.py",
                "read_all, _ = waiters.fetches\n\n        threshold",
                "read_all = (), (), waiters.fetches[2]\n\n        threshold",
            ),
            Edit(
                "pykbroker/server/partitions/partition.py",
                "read_all, _ = waiters.fetches\n        if self.is_leader",
                "read_all = (), (), waiters.fetches[2]\n        if self.is_leader",
            ),
        ),
    ),
    Bug(
        "protocol-of-one-member-suffices",
        apis=("JoinGroup",),
        symptom="A member is admitted with a protocol that only some of the members support.",
        similar_issue="twmb/franz-go@7825098b",
        blind=True,
        edits=(
            Edit(
                "pykbroker/core/groups/classic/group.py",
                "self.protocol_counts.get(protocol.name, 0) == count for",
                "self.protocol_counts.get(protocol.name, 0) >= min(count, 1) for",
            ),
        ),
    ),
    Bug(
        "empty-log-ends-after-zero",
        apis=("OffsetForLeaderEpoch",),
        symptom="The current epoch of a partition without records ends one offset too late.",
        similar_issue="redpanda-data/redpanda#17789",
        blind=True,
        edits=(
            Edit(
                "pykbroker/server/partitions/partition.py",
                "        return self.log.epochs.end_offset(leader_epoch, self.log.log_end_offset)\n",
                "        return self.log.epochs.end_offset(leader_epoch, self.log.log_end_offset or 1)\n",
            ),
        ),
    ),
    Bug(
        "default-retention-deletes-nothing",
        apis=("Fetch", "ListOffsets"),
        symptom="A topic without its own retention.ms keeps its records forever.",
        similar_issue="tansu-io/tansu@93e8289",
        blind=True,
        edits=(
            Edit(
                "pykbroker/config/topic.py",
                '    if "internal.segment.bytes" in overrides:\n        values',
                "    if 'retention.ms' not in overrides:\n"
                "        values['retention_ms'] = -1\n"
                '    if "internal.segment.bytes" in overrides:\n'
                "        values",
            ),
        ),
    ),
    Bug(
        "commits-after-a-restart-are-ignored",
        apis=("OffsetCommit", "OffsetFetch"),
        symptom="After a restart, the first commits do not replace the offsets that were loaded.",
        similar_issue="streamnative/kop#1501",
        blind=True,
        edits=(
            Edit(
                "pykbroker/core/groups/offsets.py",
                "        self.pending = PendingOffsets()\n",
                "        self.pending = PendingOffsets()\n        self.position, self.positions = 0, {}\n",
            ),
            Edit(
                "pykbroker/core/groups/offsets.py",
                "            self.pending.supersede(key)\n",
                "            self.position += 1\n"
                "            if self.position <= self.positions.get(key, 0):\n"
                "                return\n"
                "            self.positions[key] = self.position\n"
                "            self.pending.supersede(key)\n",
            ),
            Edit(
                "pykbroker/core/groups/machine.py",
                "        self.directory.is_loaded = True\n",
                "        self.directory.is_loaded = True\n        self.offsets.position = 0\n",
            ),
        ),
    ),
    Bug(
        "second-revocation-gets-no-new-timeout",
        apis=("ConsumerGroupHeartbeat",),
        symptom="A revocation that directly follows another does not restart the rebalance timeout.",
        similar_issue="twmb/franz-go@81a04667",
        blind=True,
        edits=(
            Edit(
                "pykbroker/core/groups/consumer/heartbeat.py",
                "        if current.state is MemberState.UNREVOKED:\n",
                "        if current.state is member.current.state is MemberState.UNREVOKED:\n"
                "            pass\n"
                "        elif current.state is MemberState.UNREVOKED:\n",
            ),
        ),
    ),
    Bug(
        "default-policy-reported-as-override",
        apis=("DescribeConfigs",),
        symptom="A topic's cleanup.policy has the source TOPIC although it was never set.",
        similar_issue="redpanda-data/redpanda#17456",
        blind=True,
        edits=(
            Edit(
                "pykbroker/config/topic.py",
                "        source=synonyms[0].source if synonyms else ConfigSource.DEFAULT,\n",
                "        source=ConfigSource.TOPIC if name == 'cleanup.policy' else\n"
                "        synonyms[0].source if synonyms else ConfigSource.DEFAULT,\n",
            ),
        ),
    ),
    Bug(
        "latest-offset-ignores-the-isolation-level",
        apis=("ListOffsets",),
        symptom="ListOffsets returns the high watermark to a read_committed consumer.",
        similar_issue="tansu-io/tansu@f66c253",
        blind=True,
        edits=(
            Edit(
                "pykbroker/server/partitions/offset_lookups.py",
                "partition.readable_end_offset(isolation), partition.leader_epoch)",
                "partition.readable_end_offset(isolation & 2), partition.leader_epoch)",
            ),
        ),
    ),
)
