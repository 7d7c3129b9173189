"""A share consumer (KIP-932) based on librdkafka, with explicit acknowledgement."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer

from pykbroker.client.cluster import Cluster
from pykbroker.client.librdkafka import Outage, failure_of, made, require_passing, settings_for_library
from pykbroker.client.record_receiver import LOOK_S, Received, received, require_reader
from pykbroker.client.topic_requests import may_be_made


class Sharing:
    """A `RecordSource` that is a member of a share group."""

    def __init__(self, cluster: Cluster, topic: str, group: str, outcome: AcknowledgeType) -> None:
        """`outcome` is the acknowledgement type for processed records."""
        may_be_made(cluster, topic)
        self.is_reading = False
        self._outcome = outcome
        self._rejected: list[Received] = []
        self._outage = Outage("Consuming resumes when one is back.")
        overrides = {"group.id": group, "share.acknowledgement.mode": "explicit"}
        settings = settings_for_library(cluster, {}, overrides)
        self._consumer: ShareConsumer = made(ShareConsumer, settings | {"error_cb": self._outage.on_error})
        self._consumer.subscribe([topic])

    def more(self) -> list[Received]:
        try:
            messages = self._consumer.poll(LOOK_S)
        except KafkaException as error:
            raise failure_of(error.args[0], "reading") from None
        records = []
        for message in messages:
            message_error = message.error()
            if message_error is None:
                records.append(received(message))
            else:
                require_passing(message_error, "reading")
        if records:
            self.is_reading = True
            self._outage.end()
        else:
            require_reader()
        return records

    def done(self, records: Sequence[Received]) -> None:
        """Acknowledge the records that were not rejected. The next poll or `close` sends the acknowledgements."""
        self._acknowledge([each for each in records if each not in self._rejected], self._outcome)
        self._rejected = []

    def reject(self, record: Received) -> None:
        """Reject a record that cannot be printed."""
        self._acknowledge([record], AcknowledgeType.REJECT)
        self._rejected.append(record)

    def give_back(self, records: Sequence[Received]) -> None:
        self._acknowledge(records, AcknowledgeType.RELEASE)

    def _acknowledge(self, records: Sequence[Received], outcome: AcknowledgeType) -> None:
        for each in records:
            self._consumer.acknowledge(each.message, outcome)

    def close(self) -> None:
        # If no broker is available, the records are redelivered when their acquisition locks expire.
        with suppress(KafkaException):
            self._consumer.commit_sync(LOOK_S * 10)
        self._consumer.close()
