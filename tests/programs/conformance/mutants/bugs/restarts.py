"""Mutants that show only after a broker restart."""

from __future__ import annotations

from tests.programs.mutants import Bug, Edit

BUGS = (
    Bug(
        "a-deleted-group-is-back-after-a-restart",
        apis=("DeleteGroups",),
        symptom="A deleted group's offsets reappear after a restart.",
        similar_issue="redpanda-data/redpanda#4900",
        blind=True,
        edits=(
            Edit(
                "pykbroker/server/coordinators/shard_replay.py",
                "            if record.key is not None:\n                latest.pop(",
                "            if record.key is not None and record.value is not None:\n                latest.pop(",
            ),
        ),
    ),
    Bug(
        "deleted-records-are-back-after-a-restart",
        apis=("DeleteRecords",),
        symptom="Records removed by DeleteRecords reappear after a restart.",
        blind=True,
        edits=(
            Edit(
                "pykbroker/log/directories/broker_logs.py",
                "log_start_offset=checkpoints.log_starts.offsets.get(key, 0),",
                "log_start_offset=0,",
            ),
        ),
    ),
    Bug(
        "producer-ids-begin-anew-at-a-restart",
        apis=("InitProducerId",),
        symptom="After a restart, producer IDs are reused, so a new producer's first records are dropped as duplicates.",
        blind=True,
        edits=(
            Edit(
                "pykbroker/server/cluster/producer_ids.py",
                "return max(_parse_block_end(data), least)",
                "return self._end",
            ),
        ),
    ),
    Bug(
        "aborted-records-appear-after-a-restart",
        apis=("Fetch", "EndTxn"),
        symptom="A read_committed consumer receives records that were aborted before a restart.",
        blind=True,
        edits=(
            Edit(
                "pykbroker/log/segments/index.py",
                "self._entries = decode_aborted(self._files.read(self.path))",
                # The broker would rebuild an empty index.
                "self._entries = [each._replace(producer_id=-1) for each in decode_aborted(self._files.read(self.path))]",
            ),
        ),
    ),
    Bug(
        "an-open-transaction-loses-its-partitions-at-a-restart",
        apis=("EndTxn", "AddPartitionsToTxn"),
        symptom="A transaction that spans a restart commits only in the partitions that it wrote afterwards.",
        blind=True,
        edits=(
            Edit(
                "pykbroker/core/transactions/records.py",
                "        if fields.transaction_partitions\n",
                "        if False\n",
            ),
        ),
    ),
)
