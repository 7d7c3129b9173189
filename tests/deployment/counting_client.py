"""A client that writes numbered records to the three partitions of the topic `orders`, and reads them back."""

import threading
from contextlib import closing, contextmanager

from confluent_kafka import Consumer, Producer, TopicPartition

from tests.support.waiting import DEADLINE_S, eventually


@contextmanager
def producing(settings, acknowledged, during):
    """Write 20 records per second with acks=all, and check that each one is acknowledged."""
    producer = Producer(settings | {"enable.idempotence": True})
    stopped = threading.Event()
    reports = []

    def write():
        for number in range(len(acknowledged), 10**9):
            producer.produce(
                "orders", b"%d" % number, partition=number % 3, on_delivery=lambda *each: reports.append(each)
            )
            producer.poll(0)
            if stopped.wait(0.05):
                return

    (writer := threading.Thread(target=write)).start()
    try:
        eventually(lambda: len(reports) > 3)
        yield
    finally:
        stopped.set()
        writer.join()
    assert (producer.flush(DEADLINE_S), [error for error, _ in reports if error]) == (0, [])
    acknowledged += [message.value() for _, message in reports]
    print(
        f"The slowest of {len(reports)} writes during {during} took {max(each.latency() for _, each in reports):.1f} s"
    )


def stored_values(settings):
    overrides = {"group.id": "check", "enable.partition.eof": True, "enable.auto.commit": False}
    with closing(Consumer(settings | overrides)) as consumer:
        consumer.assign([TopicPartition("orders", each, 0) for each in range(3)])
        values = []
        ends = set()
        while len(ends) < 3:
            if (message := consumer.poll(DEADLINE_S)).error():
                ends.add(message.partition())
            else:
                values.append(message.value())
    return values
