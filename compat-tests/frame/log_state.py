"""A partition with every kind of state that a broker derives from its log, for the cases that restart or move it."""

from __future__ import annotations

from typing import Any

from pykbroker_conformance.frame.brokers import Topic, eventually
from pykbroker_conformance.frame.kafka import EARLIEST, Kafka
from pykbroker_conformance.frame.logs import consume
from pykbroker_conformance.frame.partitions import deletion_of, part
from pykbroker_conformance.frame.records import now_ms
from pykbroker_conformance.frame.transactions import (
    LONG_TRANSACTION_MS,
    READ_COMMITTED,
    TRANSACTION_APIS,
    idempotent,
    transactional,
)
from wire.messages.delete_records import DeleteRecordsRequest
from wire.messages.list_offsets import ListOffsetsRequest

LOG_STATE_APIS = (*TRANSACTION_APIS, DeleteRecordsRequest, ListOffsetsRequest)


class LogState:
    """Fills partition 0 with a deleted record, an aborted, a committed and an open transaction, and a bumped epoch."""

    def __init__(self, kafka: Kafka, topic: Topic) -> None:
        self._kafka = kafka
        self._topic = topic
        self._latest_ms = now_ms() + 600_000
        assert kafka.produce(topic, b"deleted").error_code == 0
        self._writer = transactional(kafka, timeout_ms=LONG_TRANSACTION_MS)
        for end in self._writer.abort, self._writer.commit, None:
            self._writer.write(topic, b"transactional")
            if end is not None:
                end()
        self._producer = idempotent(kafka)
        self._producer.epoch += 1
        for timestamp_ms in self._latest_ms, self._latest_ms - 1:
            assert self._producer.send(topic, b"idempotent", timestamp_ms=timestamp_ms).error_code == 0
        assert part(kafka.request(deletion_of((topic, 0, 1))), topic).error_code == 0
        self._end_offset = kafka.offset(topic)
        self._before = self._observe()

    def assert_unchanged(self) -> None:
        # A new leader's high watermark can lag.
        eventually(lambda: self._kafka.offset(self._topic) == self._end_offset)
        for name, value in self._observe().items():
            assert value == self._before[name], f"{name} changed from {self._before[name]} to {value}"
        self._writer.wait_state("Ongoing")
        self._writer.abort()

    def _observe(self) -> dict[str, Any]:
        kafka = self._kafka
        topic = self._topic
        producer = self._producer
        retry = producer.send(topic, b"idempotent", sequence=1)
        fenced = producer.send(topic, b"fenced", sequence=0, producer_epoch=producer.epoch - 1)
        return {
            "the log start offset": kafka.offset(topic, EARLIEST),
            "the last stable offset": kafka.fetch(
                topic, 1, isolation_level=READ_COMMITTED
            ).last_stable_offset,
            "the list of committed records": [record.offset for record in consume(kafka, topic, 1)],
            "the offset of the highest timestamp": kafka.offset(topic, self._latest_ms),
            "the result of a retry": (retry.error_code, retry.base_offset),
            "the error for a former producer epoch": fenced.error_code,
            "the error for a sequence gap": producer.send(topic, b"gap", sequence=9).error_code,
        }
