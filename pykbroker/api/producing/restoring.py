"""Append the batches of a restore at their original offsets. wire/records/gaps.py describes such a request.

Unused offsets are lost permanently, so the client needs ALTER_CONFIGS on the topic, with which it could also make
retention delete all records. A batch is stored only at the base offset that it names, so neither a retry nor another
producer can move a restored record. Everything else is as for any other batch.
"""

from __future__ import annotations

from pykbroker.api.partitions.partition_results import PARTITION_ERRORS
from pykbroker.api.producing.appender import Appender, HeldBatch, PendingAck, SlowBatch
from pykbroker.api.producing.errors import FIRST_VERSION_WITH_TOPIC_IDS
from pykbroker.core.cluster.topics import is_internal
from pykbroker.core.security.operations import AclOperation, ResourceType
from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import AppendOrigin, ValidatedBatch, validate_batch
from pykbroker.server.partitions.batch_order import check_rejected_batches
from pykbroker.server.partitions.partition import Partition
from wire.errors import ErrorCode
from wire.messages.produce import PartitionProduceResponse, TopicProduceData
from wire.records.batch import BatchHeader

MAX_END_OFFSET = 1 << 62  # This leaves half of all offsets to the producers.


class RestoreAppender(Appender):
    __slots__ = ()

    origin = AppendOrigin.RESTORE

    def append(
        self, topic: TopicProduceData, index: int, records: bytes | memoryview, header: BatchHeader | None
    ) -> PartitionProduceResponse | SlowBatch | HeldBatch:
        try:
            self._check_request(topic, header)
        except ApiError as error:
            return self.reject(topic, index, error)
        return super().append(topic, index, records, header)

    def _check_request(self, topic: TopicProduceData, header: BatchHeader | None) -> None:
        ctx = self.ctx
        name = topic.name if ctx.version < FIRST_VERSION_WITH_TOPIC_IDS else ctx.topic_name(topic.topic_id)
        if name is None:
            raise ApiError(ErrorCode.UNKNOWN_TOPIC_ID)
        if not ctx.allows(AclOperation.ALTER_CONFIGS, ResourceType.TOPIC, name):
            raise ApiError(
                ErrorCode.TOPIC_AUTHORIZATION_FAILED,
                "a restore needs the ALTER_CONFIGS permission on the topic",
            )
        if is_internal(name):
            raise ApiError(ErrorCode.INVALID_TOPIC_EXCEPTION, f"the internal topic {name} cannot be restored")
        if header is None or header.is_transactional:
            raise ApiError(ErrorCode.INVALID_RECORD, "a restore needs a v2 batch outside of a transaction")
        if header.next_offset > MAX_END_OFFSET:
            raise ApiError(
                ErrorCode.INVALID_RECORD, f"a restored batch must end before offset {MAX_END_OFFSET}"
            )

    def write(
        self,
        topic: TopicProduceData,
        partition: Partition,
        records: bytes | memoryview,
        header: BatchHeader | None,
        checked: ValidatedBatch | None,
    ) -> PartitionProduceResponse:
        assert header is not None
        try:
            partition.check_leader()
            if checked is None:
                now_ms = self.ctx.broker.clock.now_ms()
                checked = validate_batch(records, header, partition.log.rules, self.origin, now_ms)
            # A closing marker has no sequence number by which the log could recognize its retry.
            if header.is_control and header.next_offset == partition.log_end_offset:
                return self._acknowledge_again(partition, header)
            check_base_offset(partition, header)
        except PARTITION_ERRORS as error:
            return self.reject_batch(topic, partition, records, header, error)
        return super().write(topic, partition, records, header, checked)

    def _acknowledge_again(self, partition: Partition, header: BatchHeader) -> PartitionProduceResponse:
        row = PartitionProduceResponse(
            index=partition.index, base_offset=header.base_offset, log_start_offset=partition.log_start_offset
        )
        if self.request.acks and partition.high_watermark < header.next_offset:
            self.pending.append(PendingAck(partition, header.next_offset, partition.log.truncations, row))
        return row


def check_base_offset(partition: Partition, header: BatchHeader) -> None:
    """Raise ApiError unless the batch continues the log, or is the retry of a stored one."""
    if header.base_offset == partition.log_end_offset:
        return
    check_rejected_batches(partition, header)
    if header.producer_id < 0 or partition.log.producers.check(header) is None:
        raise ApiError(
            ErrorCode.OFFSET_OUT_OF_RANGE,
            f"the batch begins at offset {header.base_offset}, but {partition} ends at {partition.log_end_offset}",
        )
