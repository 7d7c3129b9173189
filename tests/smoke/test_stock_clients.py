"""kafka-python and confluent-kafka produce, consume in a group and commit, against `pykbroker serve`."""

from contextlib import closing

from confluent_kafka import Consumer, Producer, TopicPartition
from kafka import KafkaConsumer, KafkaProducer

from tests.support.waiting import DEADLINE_S


def test_kafka_python_reads_what_it_wrote(shared_broker):
    with closing(KafkaProducer(bootstrap_servers=shared_broker.bootstrap)) as producer:
        assert producer.send("orders", key=b"42", value=b"a book").get(DEADLINE_S).offset == 0
    settings = {"group_id": "shop", "auto_offset_reset": "earliest", "enable_auto_commit": False}
    with closing(KafkaConsumer("orders", bootstrap_servers=shared_broker.bootstrap, **settings)) as consumer:
        record = next(consumer)
        assert (record.key, record.value) == (b"42", b"a book")
        consumer.commit()
        assert [consumer.committed(each) for each in consumer.assignment()] == [1]


def test_confluent_kafka_reads_its_committed_transaction(shared_broker):
    servers = {"bootstrap.servers": shared_broker.bootstrap}
    producer = Producer(servers | {"transactional.id": "billing"})
    producer.init_transactions()
    for value, end in [(b"aborted", producer.abort_transaction), (b"paid", producer.commit_transaction)]:
        producer.begin_transaction()
        producer.produce("bills", value)
        producer.flush()
        end()
    with closing(Consumer(servers | {"group.id": "billing", "auto.offset.reset": "earliest"})) as consumer:
        consumer.subscribe(["bills"])
        [message] = consumer.consume(1, DEADLINE_S)
        assert message.value() == b"paid"
        consumer.commit(message, asynchronous=False)
        assert consumer.committed([TopicPartition("bills", 0)])[0].offset == message.offset() + 1
