"""Mutants of ListOffsets, OffsetForLeaderEpoch and DeleteRecords."""

from __future__ import annotations

from tests.programs.mutants import Bug, Edit

BY_TIME = "pykbroker/log/segments/timestamp_search.py"
EPOCHS = "pykbroker/log/state/epochs.py"
READING = "pykbroker/server/partitions/offset_lookups.py"

BUGS = (
    Bug(
        "time-finds-the-start-of-a-compressed-batch",
        apis=("ListOffsets",),
        symptom="Seeking by timestamp into a compressed batch returns older records.",
        similar_issue="redpanda-data/redpanda#25769",
        blind=True,
        edits=(
            Edit(
                BY_TIME,
                "TimestampOffset(record.timestamp, record.offset,",
                "TimestampOffset(record.timestamp, header.base_offset"
                " if header.codec and self._timestamp is not None else record.offset,",
            ),
        ),
    ),
    Bug(
        "newest-record-is-the-last-of-a-compressed-batch",
        apis=("ListOffsets",),
        symptom="MAX_TIMESTAMP (-3) returns the last offset of the compressed batch instead of the record's.",
        similar_issue="KAFKA-16342",
        blind=True,
        edits=(
            Edit(
                BY_TIME,
                "TimestampOffset(record.timestamp, record.offset,",
                "TimestampOffset(record.timestamp, header.last_offset"
                " if header.codec and self._timestamp is None else record.offset,",
            ),
        ),
    ),
    Bug(
        "end-without-its-epoch",
        apis=("ListOffsets",),
        symptom="The log end offset has no leader epoch, so consumers that seek there cannot detect truncation.",
        similar_issue="KAFKA-7568",
        blind=True,
        edits=(
            Edit(
                READING,
                "partition.readable_end_offset(isolation), partition.leader_epoch)",
                "partition.readable_end_offset(isolation), NO_EPOCH)",
            ),
        ),
    ),
    Bug(
        "future-epoch-has-an-end",
        apis=("OffsetForLeaderEpoch",),
        symptom="A future epoch returns the latest epoch instead of -1 and -1.",
        similar_issue="redpanda-data/redpanda#11864",
        blind=True,
        edits=(
            Edit(
                EPOCHS,
                "if slot == len(self.epochs):\n            return UNDEFINED",
                "if slot == len(self.epochs):\n            return self.latest, log_end_offset",
            ),
        ),
    ),
    Bug(
        "undefined-epoch-has-an-end",
        apis=("OffsetForLeaderEpoch",),
        symptom="Epoch -1 returns the log end offset, to which a follower then truncates.",
        similar_issue="KAFKA-6857",
        blind=True,
        edits=(
            Edit(
                EPOCHS,
                "if epoch == NO_EPOCH:\n            return UNDEFINED",
                "if epoch == NO_EPOCH:\n            return EpochEnd(-1, log_end_offset)",
            ),
        ),
    ),
    Bug(
        "low-watermark-goes-back",
        apis=("DeleteRecords",),
        symptom="Deleting already deleted records returns a low watermark below the log start offset.",
        blind=True,
        edits=(
            Edit(
                "pykbroker/server/partitions/record_deletion.py",
                "which may be down.\n    return partition.log.replicated_start_offset",
                "which may be down.\n    return offset",
            ),
            Edit("pykbroker/server/partitions/record_deletion.py", "return low\n", "return offset\n"),
        ),
    ),
)
