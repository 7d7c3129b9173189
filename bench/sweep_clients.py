"""The Python clients of sweep.py. SweepClient.java has the same protocol and workloads.

A process runs one job after another. A job is a line of NAME=VALUE fields with tabs between them, and has three steps:
prepare, work and close. The process prints a line after each step, and waits for a line before the next. Only the second
step is timed.

A producer's first record is not timed. A consumer at the log's end is prepared when it has received that record.
"""

from __future__ import annotations

import asyncio
import random
import ssl
import sys
from collections.abc import Awaitable, Iterator
from typing import Any, TypeVar

import aiokafka
import confluent_kafka
import kafka

T = TypeVar("T")
Job = dict[str, str]

USER, PASSWORD, MECHANISM = "sweep", "sweep-secret", "SCRAM-SHA-256"
PROTOCOLS = {"plaintext": "PLAINTEXT", "tls": "SSL", "scram": "SASL_SSL"}
MAX_REQUEST_BYTES = 8_000_000
BURSTS, COMMITS, SEEKS = 20, 200, 10
POLL_S = 0.05
TEXT = random.Random(0).randbytes(3_000_000).hex().encode()  # It compresses to about half.


def acks_of(job: Job) -> int:
    return {"acks-0": 0, "acks-1": 1}.get(job["delivery"], -1)


def is_idempotent(job: Job) -> bool:
    return job["delivery"] in ("idempotent", "transactions")


def transactional_id(job: Job) -> str | None:
    return job["topic"] if job["delivery"] == "transactions" else None


class Confluent:
    """A producer or a consumer of confluent-kafka."""

    def __init__(self, job: Job) -> None:
        self.topic, self.partitions = job["topic"], range(int(job["partitions"]))
        config: dict[str, Any] = {
            "bootstrap.servers": job["bootstrap"],
            "security.protocol": PROTOCOLS[job["security"]],
            "ssl.ca.location": job["ca"],
            "log_level": 0,
        }
        if job["security"] == "scram":
            config |= {"sasl.mechanism": MECHANISM, "sasl.username": USER, "sasl.password": PASSWORD}
        self.client = (self._producer if job["role"] == "producer" else self._consumer)(job, config)

    def _producer(self, job: Job, config: dict[str, Any]) -> Any:
        config |= {
            "acks": acks_of(job),
            "enable.idempotence": is_idempotent(job),
            "transactional.id": transactional_id(job),
            "compression.type": job["codec"],
            "batch.size": job["batch"],
            "linger.ms": job["linger"],
            "max.in.flight": job["in_flight"],
            "message.max.bytes": MAX_REQUEST_BYTES,
            "queue.buffering.max.messages": 1_000_000,
            "delivery.report.only.error": True,
            "on_delivery": lambda error, _: sys.exit(str(error)),
        }
        producer = confluent_kafka.Producer(config)
        if transactional_id(job):
            producer.init_transactions()
        return producer

    def _consumer(self, job: Job, config: dict[str, Any]) -> Any:
        config |= {
            "group.id": self.topic,
            "group.protocol": "consumer" if job["group"] == "consumer" else "classic",
            "enable.auto.commit": False,
            "auto.offset.reset": "earliest",
            "isolation.level": job["isolation"],
            "fetch.min.bytes": job["fetch_min"],
            "fetch.wait.max.ms": job["fetch_wait"],
            "max.partition.fetch.bytes": job["fetch_partition"],
            "fetch.queue.backoff.ms": 5,
        }
        consumer = confluent_kafka.Consumer(config)
        if job["group"] == "none":
            consumer.assign([confluent_kafka.TopicPartition(self.topic, each, 0) for each in self.partitions])
        else:
            consumer.subscribe([self.topic])
        return consumer

    def begin(self) -> None:
        self.client.begin_transaction()

    def send(self, partition: int, key: bytes, value: bytes, timestamp: int) -> None:
        self.client.produce(self.topic, value, key, partition, timestamp=timestamp)

    def flush(self) -> None:
        self.client.flush()

    def end(self) -> None:
        self.client.commit_transaction()

    def poll(self, limit: int) -> int:
        first = self.client.poll(POLL_S)  # `consume` would wait for all `limit` records.
        records = [] if first is None else [first, *self.client.consume(limit - 1, 0)]
        return sum(each.error() is None for each in records)

    def commit(self) -> None:
        self.client.commit(asynchronous=False)

    def seek(self, timestamp: int) -> None:
        wanted = [confluent_kafka.TopicPartition(self.topic, each, timestamp) for each in self.partitions]
        self.client.assign(self.client.offsets_for_times(wanted))

    def close(self) -> None:
        if isinstance(self.client, confluent_kafka.Consumer):
            self.client.close()


class KafkaPython:
    """A producer or a consumer of kafka-python. `Aiokafka` shares its interface, apart from what it overrides."""

    partition_type: Any = kafka.TopicPartition

    def __init__(self, job: Job) -> None:
        self.topic = job["topic"]
        self.partitions = [self.partition_type(self.topic, each) for each in range(int(job["partitions"]))]
        self.sent: list[Any] = []
        config: dict[str, Any] = {
            "bootstrap_servers": job["bootstrap"].split(","),
            "security_protocol": PROTOCOLS[job["security"]],
            "ssl_context": ssl.create_default_context(cafile=job["ca"]),
        }
        if job["security"] == "scram":
            config |= {
                "sasl_mechanism": MECHANISM,
                "sasl_plain_username": USER,
                "sasl_plain_password": PASSWORD,
            }
        if job["role"] == "producer":
            config |= {
                "acks": acks_of(job),
                "enable_idempotence": is_idempotent(job),
                "transactional_id": transactional_id(job),
                "compression_type": None if job["codec"] == "none" else job["codec"],
                "linger_ms": int(job["linger"]),
                "max_request_size": MAX_REQUEST_BYTES,
            }
            self.client = self._producer(job, config)
            return
        config |= {
            "group_id": self.topic,
            "enable_auto_commit": False,
            "auto_offset_reset": "earliest",
            "isolation_level": job["isolation"],
            "fetch_min_bytes": int(job["fetch_min"]),
            "fetch_max_wait_ms": int(job["fetch_wait"]),
            "max_partition_fetch_bytes": int(job["fetch_partition"]),
        }
        self.client = self._consumer(job, config)

    def _producer(self, job: Job, config: dict[str, Any]) -> Any:
        in_flight = int(job["in_flight"])
        producer = kafka.KafkaProducer(
            batch_size=int(job["batch"]), max_in_flight_requests_per_connection=in_flight, **config
        )
        if transactional_id(job):
            producer.init_transactions()
        return producer

    def _consumer(self, job: Job, config: dict[str, Any]) -> Any:
        consumer = self._subscribed(job, kafka.KafkaConsumer(**config))
        consumer.partitions_for_topic(self.topic)  # See "A kafka-python consumer" in docs/clients.md.
        return consumer

    def _subscribed(self, job: Job, consumer: Any) -> Any:
        if job["group"] == "none":
            consumer.assign(self.partitions)
        else:
            consumer.subscribe([self.topic])
        return consumer

    def _result(self, returned: Any) -> Any:
        return returned

    def begin(self) -> None:
        self._result(self.client.begin_transaction())

    def send(self, partition: int, key: bytes, value: bytes, timestamp: int) -> None:
        self.sent.append(
            self.client.send(self.topic, value, key, partition=partition, timestamp_ms=timestamp)
        )

    def flush(self) -> None:
        self.client.flush()
        while self.sent:
            self.sent.pop().get()

    def end(self) -> None:
        self._result(self.client.commit_transaction())

    def poll(self, limit: int) -> int:
        return sum(map(len, self.client.poll(POLL_S * 1000, limit).values()))

    def commit(self) -> None:
        self._result(self.client.commit())

    def seek(self, timestamp: int) -> None:
        found = self._result(self.client.offsets_for_times(dict.fromkeys(self.partitions, timestamp)))
        for partition, offset in found.items():
            if offset is not None:
                self.client.seek(partition, offset.offset)

    def close(self) -> None:
        self.client.close()


class Aiokafka(KafkaPython):
    """A producer or a consumer of aiokafka. Its event loop runs only during a call."""

    partition_type = aiokafka.TopicPartition

    def _result(self, returned: Awaitable[T]) -> T:
        return LOOP.run_until_complete(returned)

    def _producer(self, job: Job, config: dict[str, Any]) -> Any:
        async def start() -> Any:
            producer = aiokafka.AIOKafkaProducer(max_batch_size=int(job["batch"]), **config)
            await producer.start()
            return producer

        return self._result(start())

    def _consumer(self, job: Job, config: dict[str, Any]) -> Any:
        async def start() -> Any:
            consumer = self._subscribed(job, aiokafka.AIOKafkaConsumer(**config))
            await consumer.start()
            return consumer

        return self._result(start())

    def send(self, partition: int, key: bytes, value: bytes, timestamp: int) -> None:
        self.sent.append((value, key, partition, timestamp))

    def flush(self) -> None:
        async def send_all() -> None:
            futures = [await self.client.send(self.topic, *each) for each in self.sent]
            await self.client.flush()
            await asyncio.gather(*futures)

        self._result(send_all())
        self.sent.clear()

    def poll(self, limit: int) -> int:
        return sum(
            map(len, self._result(self.client.getmany(timeout_ms=POLL_S * 1000, max_records=limit)).values())
        )

    def close(self) -> None:
        self._result(self.client.stop())


LOOP = asyncio.new_event_loop()
CLIENTS: dict[str, type[Confluent | KafkaPython]] = {
    "confluent-kafka": Confluent,
    "kafka-python": KafkaPython,
    "aiokafka": Aiokafka,
}


def produce(job: Job) -> Iterator[None]:
    client = CLIENTS[job["client"]](job)
    count, size, partitions, start_ms = (
        int(job[name]) for name in ("count", "size", "partitions", "start_ms")
    )

    def send_burst(numbers: range) -> None:
        if transactional_id(job):
            client.begin()
        for number in numbers:
            at = number * 7919 % (len(TEXT) - size)
            client.send(number % partitions, b"%d" % number, TEXT[at : at + size], start_ms + number)
        client.flush()
        if transactional_id(job):
            client.end()

    send_burst(range(1))
    yield
    is_bursty = transactional_id(job) or job["position"] == "end"
    step = 1 if job["sending"] == "one-by-one" else -(-count // (BURSTS if is_bursty else 1))
    for first in range(1, count + 1, step):
        send_burst(range(first, min(first + step, count + 1)))
    yield
    client.close()


def consume(job: Job) -> Iterator[None]:
    count, start_ms = int(job["count"]), int(job["start_ms"])
    if job["position"] == "backlog":
        yield
        count += 1
    client = CLIENTS[job["client"]](job)
    if job["position"] == "end":
        while not client.poll(1):
            pass
        yield
    if job["reading"] == "seeks":
        for number in range(SEEKS):
            client.seek(start_ms + number * 7 % SEEKS * count // SEEKS)
            while not client.poll(1):
                pass
    else:
        limit = -(-count // COMMITS) if job["reading"] == "commits" else 500
        while count > 0:
            count -= (received := client.poll(limit))
            if received and job["reading"] == "commits":
                client.commit()
    yield
    client.close()


def main() -> None:
    while line := sys.stdin.readline():
        job = dict(word.split("=", 1) for word in line.rstrip("\n").split("\t"))
        for _ in (produce if job["role"] == "producer" else consume)(job):
            print(flush=True)
            if job["client"] == "aiokafka" and job["delivery"] == "acks-0" and job["role"] == "producer":
                # The last requests may still be in the transport's buffer, which only a running loop empties.
                LOOP.run_until_complete(asyncio.to_thread(sys.stdin.readline))
            else:
                sys.stdin.readline()
        print(flush=True)


if __name__ == "__main__":
    main()
