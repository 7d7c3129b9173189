"""A share consumer (KIP-932) based on librdkafka, with explicit acknowledgement."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer

from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.librdkafka import (
    OutageNotifier,
    convert_error,
    create_client,
    librdkafka_settings,
    raise_unless_transient,
)
from pykbroker.tools.client.record_receiver import (
    POLL_TIMEOUT_S,
    ConsumedRecord,
    require_open_stdout,
    to_consumed_record,
)
from pykbroker.tools.client.topic_requests import auto_create_unless_typo


class ShareReceiver:
    """A `RecordSource` that is a member of a share group."""

    def __init__(self, cluster: Cluster, topic: str, group: str, outcome: AcknowledgeType) -> None:
        """`outcome` is the acknowledgement type for processed records."""
        auto_create_unless_typo(cluster, topic)
        self.is_reading = False
        self._outcome = outcome
        self._rejected: list[ConsumedRecord] = []
        self.outages = OutageNotifier("Consuming resumes when one is back.")
        overrides = {"group.id": group, "share.acknowledgement.mode": "explicit"}
        settings = librdkafka_settings(cluster, {}, overrides)
        self._consumer: ShareConsumer = create_client(
            ShareConsumer, settings | {"error_cb": self.outages.on_error}
        )
        self._consumer.subscribe([topic])

    def poll(self) -> list[ConsumedRecord]:
        try:
            messages = self._consumer.poll(POLL_TIMEOUT_S)
        except KafkaException as error:
            raise convert_error(error.args[0], "reading") from None
        records = []
        for message in messages:
            message_error = message.error()
            if message_error is None:
                records.append(to_consumed_record(message))
            else:
                raise_unless_transient(message_error, "reading")
        if records:
            self.is_reading = True
            self.outages.end()
        else:
            require_open_stdout()
        return records

    def acknowledge(self, records: Sequence[ConsumedRecord]) -> None:
        """Acknowledge the records that were not rejected. The next poll or `close` sends the acknowledgements."""
        self._acknowledge([each for each in records if each not in self._rejected], self._outcome)
        self._rejected = []

    def reject(self, record: ConsumedRecord) -> None:
        """Reject a record that cannot be printed."""
        self._acknowledge([record], AcknowledgeType.REJECT)
        self._rejected.append(record)

    def release(self, records: Sequence[ConsumedRecord]) -> None:
        self._acknowledge(records, AcknowledgeType.RELEASE)

    def _acknowledge(self, records: Sequence[ConsumedRecord], outcome: AcknowledgeType) -> None:
        for each in records:
            self._consumer.acknowledge(each.message, outcome)

    def close(self) -> None:
        # If no broker is available, the records are redelivered when their acquisition locks expire.
        with suppress(KafkaException):
            self._consumer.commit_sync(POLL_TIMEOUT_S * 10)
        self._consumer.close()
