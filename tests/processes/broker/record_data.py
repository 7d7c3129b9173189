"""Record the data directory that an earlier commit writes, for test_data_upgrade.py.

    python -m tests.processes.broker.record_data CHECKOUT COMMIT

CHECKOUT is a directory with that commit. Its broker is killed, so that the test has to recover the logs too.
"""

from __future__ import annotations

import sys
from pathlib import Path
from shutil import make_archive
from tempfile import TemporaryDirectory

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.support.processes.process import ServerProcess
from tests.support.waiting import DEADLINE_S

EARLIER_DATA = Path(__file__).with_name("earlier_data")
SETTINGS = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}


def fill(bootstrap: str) -> None:
    """Write records, a committed offset and a transaction. Each record's value is its offset."""
    servers = {"bootstrap.servers": bootstrap}
    orders = NewTopic("orders", 1, 1, config={"retention.ms": "-1"})
    administrator = AdminClient(servers)
    administrator.create_topics([orders])["orders"].result()
    for value, settings in enumerate(({}, {"compression.type": "gzip"}, {"enable.idempotence": "true"})):
        producer = Producer(servers | settings)
        producer.produce("orders", str(value), key="key", headers={"name": b"value"})
        producer.flush()
    readers = Consumer({**servers, "group.id": "readers"})
    readers.commit(offsets=[TopicPartition("orders", 0, 2)], asynchronous=False)
    readers.close()
    producer = Producer({**servers, "transactional.id": "shop"})
    try:
        producer.init_transactions(DEADLINE_S)
    except KafkaException:
        return  # That commit does not support transactions.
    producer.begin_transaction()
    producer.produce("orders", "3")
    producer.commit_transaction()


def main(checkout: str, commit: str) -> None:
    with TemporaryDirectory() as directory:
        broker = ServerProcess(Path(directory), settings=SETTINGS, environ={"PYTHONPATH": checkout})
        try:
            fill(broker.start().bootstrap)
        finally:
            broker.kill()
        make_archive(str(EARLIER_DATA / commit), "zip", directory, broker.data_dir.name)


if __name__ == "__main__":
    main(*sys.argv[1:])
