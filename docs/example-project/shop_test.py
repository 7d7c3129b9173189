import shop


def test_invalid_order_is_a_dead_letter(kafka_broker):
    assert shop.sum_orders(kafka_broker.bootstrap_servers, kafka_broker.schema_registry_url, 2) == 1250
    assert [each.value["id"] for each in kafka_broker.records("orders.dlq", decoded=True)] == [8]


def test_each_test_starts_with_the_samples(kafka_broker):
    assert kafka_broker.records("orders.dlq") == []
    kafka_broker.produce("orders", {"id": 9, "cents": 50}, key="9", partitioner="crc32", encoded=True)
    assert shop.sum_orders(kafka_broker.bootstrap_servers, kafka_broker.schema_registry_url, 3) == 1300
