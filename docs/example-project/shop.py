"""A small application that sums the orders, and moves those with a negative price to orders.dlq."""

import io
import json
from urllib.request import urlopen

import fastavro
from confluent_kafka import Consumer, Producer


def decode(data, registry_url):
    with urlopen(f"{registry_url}/schemas/ids/{int.from_bytes(data[1:5])}") as response:
        schema = json.loads(json.load(response)["schema"])
    return fastavro.schemaless_reader(io.BytesIO(data[5:]), schema)


def sum_orders(servers, registry_url, count):
    """Read `count` orders, and return the sum of the valid ones in cents."""
    consumer = Consumer({"bootstrap.servers": servers, "group.id": "shop", "auto.offset.reset": "earliest"})
    producer = Producer({"bootstrap.servers": servers})
    consumer.subscribe(["orders"])
    total = 0
    for message in consumer.consume(count, timeout=60):
        order = decode(message.value(), registry_url)
        if order["cents"] < 0:
            producer.produce("orders.dlq", message.value(), message.key())
        else:
            total += order["cents"]
    producer.flush()
    consumer.close()
    return total
