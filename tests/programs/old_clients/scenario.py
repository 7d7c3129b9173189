"""Produce, consume in a group and commit, with whichever release of a Python client is installed.

    python scenario.py LIBRARY OPTIONS

OPTIONS is a JSON object with the fields of `Options`. The script needs only that library, and runs on Python 3.10.
"""

import asyncio
import base64
import json
import ssl
import sys
import time
from typing import NamedTuple

VALUES = [b"value %d " % number * 20 for number in range(20)]


class Options(NamedTuple):
    """`settings` are librdkafka's connection settings. The topic has two partitions, and also names the group."""

    settings: dict
    topic: str
    timeout_s: float
    codec: str | None = None
    is_transactional: bool = False
    administers: bool = False


def unsigned_token(user):
    now = int(time.time())
    parts = {"alg": "none"}, {"sub": user, "iat": now, "exp": now + 3600}
    return (
        ".".join(base64.urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=") for part in parts)
        + "."
    )


def python_settings(settings, token_provider):
    """Translate librdkafka's settings for kafka-python and aiokafka."""
    translated = {
        "bootstrap_servers": settings["bootstrap.servers"],
        "security_protocol": settings.get("security.protocol", "PLAINTEXT"),
    }
    if "ssl.ca.location" in settings:
        translated["ssl_context"] = ssl.create_default_context(cafile=settings["ssl.ca.location"])
    if "sasl.mechanism" in settings:
        translated["sasl_mechanism"] = settings["sasl.mechanism"]
        translated["sasl_plain_username"] = settings.get("sasl.username")
        translated["sasl_plain_password"] = settings.get("sasl.password")
        translated["sasl_oauth_token_provider"] = token_provider
    return translated


def run_confluent_kafka(options):
    from confluent_kafka import Consumer, Producer, TopicPartition

    topic = options.topic
    settings = options.settings | {"log_level": 3}
    transactional = {"transactional.id": topic} if options.is_transactional else {}
    producer = Producer(settings | transactional | {"compression.codec": options.codec or "none"})
    if options.is_transactional:
        producer.init_transactions(options.timeout_s)
        producer.begin_transaction()
    for value in VALUES:
        producer.produce(topic, value, partition=0, headers=[("h", b"1")])
    assert producer.flush(options.timeout_s) == 0
    if options.is_transactional:
        producer.commit_transaction(options.timeout_s)

    consumer = Consumer(
        settings | {"group.id": topic, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    )
    consumer.subscribe([topic])
    assert [message.value() for message in consumer.consume(len(VALUES), options.timeout_s)] == VALUES
    consumer.commit(asynchronous=False)
    assert consumer.offsets_for_times([TopicPartition(topic, 0, 1)], options.timeout_s)[0].offset == 0
    if options.administers:
        administer_with_confluent_kafka(settings, topic, options.timeout_s)
    consumer.close()


def administer_with_confluent_kafka(settings, topic, timeout_s):
    from confluent_kafka.admin import AdminClient, ConfigResource, NewPartitions, NewTopic

    admin = AdminClient(settings)
    other = f"{topic}-other"
    admin.create_topics([NewTopic(other, 1, 1)])[other].result()
    admin.create_partitions([NewPartitions(other, 3)])[other].result()
    resource = ConfigResource("topic", other, {"retention.ms": "5000000"})
    admin.alter_configs([resource])[resource].result()
    assert admin.describe_configs([resource])[resource].result()["retention.ms"].value == "5000000"
    assert len(admin.list_groups(topic, timeout_s)[0].members) == 1
    admin.delete_topics([other])[other].result()


def run_kafka_python(options):
    from kafka import KafkaConsumer, KafkaProducer, TopicPartition

    class Tokens:
        def token(self):
            return unsigned_token("tester")

    topic = options.topic
    settings = python_settings(options.settings, Tokens())
    # Without an API version, this release guesses it from the responses that arrive within two seconds.
    settings["api_version_auto_timeout_ms"] = options.timeout_s * 1000
    producer = KafkaProducer(compression_type=options.codec, **settings)
    for sent in [producer.send(topic, value, partition=0) for value in VALUES]:
        sent.get(options.timeout_s)
    producer.close()

    consumer = KafkaConsumer(
        topic, group_id=topic, auto_offset_reset="earliest", enable_auto_commit=False, **settings
    )
    assert [next(consumer).value for _ in VALUES] == VALUES
    consumer.commit()
    first = TopicPartition(topic, 0)
    assert consumer.offsets_for_times({first: 1})[first].offset == 0
    if options.administers:
        administer_with_kafka_python(settings, topic)
    consumer.close()


def administer_with_kafka_python(settings, topic):
    from kafka.admin import ConfigResource, KafkaAdminClient, NewPartitions, NewTopic

    admin = KafkaAdminClient(**settings)
    other = f"{topic}-other"
    admin.create_topics([NewTopic(other, 1, 1)])
    admin.create_partitions({other: NewPartitions(3)})
    assert admin.describe_configs([ConfigResource("topic", other)])[0].resources
    assert (topic, "consumer") in admin.list_consumer_groups()
    assert len(admin.describe_consumer_groups([topic])[0].members) == 1
    assert admin.list_consumer_group_offsets(topic)
    admin.delete_topics([other])
    admin.close()


async def run_aiokafka(options):
    from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
    from aiokafka.abc import AbstractTokenProvider

    class Tokens(AbstractTokenProvider):
        async def token(self):
            return unsigned_token("tester")

    topic = options.topic
    settings = python_settings(options.settings, Tokens())
    transactional_id = topic if options.is_transactional else None
    async with AIOKafkaProducer(
        compression_type=options.codec, transactional_id=transactional_id, **settings
    ) as producer:
        if options.is_transactional:
            await producer.begin_transaction()
        await asyncio.gather(*[await producer.send(topic, value, partition=0) for value in VALUES])
        if options.is_transactional:
            await producer.commit_transaction()

    group = {"group_id": topic, "auto_offset_reset": "earliest", "enable_auto_commit": False}
    async with AIOKafkaConsumer(topic, **group, **settings) as consumer:
        assert [(await consumer.getone()).value for _ in VALUES] == VALUES
        await consumer.commit()


PROGRAMS = {
    "confluent-kafka": run_confluent_kafka,
    "kafka-python": run_kafka_python,
    "aiokafka": lambda options: asyncio.run(run_aiokafka(options)),
}

if __name__ == "__main__":
    PROGRAMS[sys.argv[1]](Options(**json.loads(sys.argv[2])))
