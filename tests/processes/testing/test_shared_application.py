"""What a wider-scoped fixture set up lasts as long as that fixture, and each test still sees only its own records."""

import pytest

pytest_plugins = ["pytester"]


def run(pytester, source, *arguments):
    pytester.makepyfile(test_project=source)
    options = ("-p", "no:hypothesispytest", "-o", "kafka_strict=true")
    return pytester.runpytest_subprocess(*options, *arguments, timeout=280)


SCOPES = """
import pytest
from confluent_kafka import admin

def names(future):
    return sorted(future.result(30))

def grant(client, user):
    acl = admin.AclBinding(
        admin.ResourceType.TOPIC, "orders", admin.ResourcePatternType.LITERAL, f"User:{user}", "*",
        admin.AclOperation.READ, admin.AclPermissionType.ALLOW,
    )
    client.create_acls([acl])[acl].result(30)
    credential = admin.ScramCredentialInfo(admin.ScramMechanism.SCRAM_SHA_256, 4096)
    client.alter_user_scram_credentials([admin.UserScramCredentialUpsertion(user, credential, b"x")])[user].result(30)

def users(client):
    anything = admin.AclBindingFilter(
        admin.ResourceType.ANY, None, admin.ResourcePatternType.ANY, None, None,
        admin.AclOperation.ANY, admin.AclPermissionType.ANY,
    )
    found = names(client.describe_user_scram_credentials())
    assert sorted(each.principal[5:] for each in client.describe_acls(anything).result(30)) == found
    return found

@pytest.fixture(scope="session")
def client(kafka_session_broker):
    client = admin.AdminClient(kafka_session_broker.client_settings())
    client.create_topics([admin.NewTopic("orders", 4, config={"cleanup.policy": "compact"})])["orders"].result(30)
    grant(client, "session")
    return client

@pytest.fixture(scope="class")
def for_class(client, kafka_session_broker):
    kafka_session_broker.create_topic("bills", 2)
    grant(client, "class")

@pytest.mark.parametrize("number", range(2))
def test_before_the_class(client, kafka_broker, number):
    assert list(kafka_broker.topics) == ["orders"]
    assert kafka_broker.topics["orders"].partitions == 4
    assert kafka_broker.topics["orders"].config == {"cleanup.policy": "compact"}
    assert (kafka_broker.records("orders"), users(client)) == ([], ["session"])
    kafka_broker.produce("orders", "x", key="k", partition=0)
    kafka_broker.create_topic("leftover")
    grant(client, "test")
    resource = admin.ConfigResource("topic", "orders", set_config={"retention.ms": "5"})
    client.alter_configs([resource])[resource].result(30)

@pytest.mark.parametrize("partitions", [4, 1])
def test_that_replaces_the_topic(client, kafka_broker, partitions):
    with pytest.raises(Exception, match="TOPIC_ALREADY_EXISTS"):
        client.create_topics([admin.NewTopic("orders", 4)])["orders"].result(30)
    with pytest.raises(Exception, match="already exists"):
        kafka_broker.create_topic("orders", partitions)
    kafka_broker.delete_topic("orders")
    kafka_broker.create_topic("orders", partitions)
    assert (kafka_broker.topics["orders"].partitions, kafka_broker.topics["orders"].config) == (partitions, {})
    with pytest.raises(Exception, match="already exists"):
        kafka_broker.create_topic("orders")

class TestClass:
    @pytest.mark.parametrize("number", range(2))
    def test_in_the_class(self, for_class, client, kafka_broker, number):
        assert {name: each.partitions for name, each in kafka_broker.topics.items()} == {"orders": 4, "bills": 2}
        assert users(client) == ["class", "session"]

test_after_the_class = test_before_the_class
"""


def test_topics_users_and_acls_last_as_long_as_their_fixture(pytester):
    settings = "authorizer.class.name=kafka.security.authorizer.AclAuthorizer\n super.users=User:ANONYMOUS"
    pytester.makeini(f"[pytest]\nkafka_settings =\n {settings}")
    run(pytester, SCOPES).assert_outcomes(passed=8)


SCHEMAS = """
import pytest
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import SerializationContext

def schema(name):
    return '{"type": "record", "name": "%s", "fields": [{"name": "%s", "type": "int"}]}' % (name, name)

def new_client(broker):
    return SchemaRegistryClient({"url": broker.schema_registry_url})

@pytest.fixture(scope="module")
def serializers(kafka_session_broker):
    client = new_client(kafka_session_broker)
    client.register_schema("fixed-value", Schema('"string"', "AVRO"))
    return {name: AvroSerializer(client, schema(name)) for name in ("order", "refund")}

@pytest.mark.parametrize("names", [["order"], ["refund", "order"], ["order", "refund"]])
def test_cached_id_keeps_its_meaning(serializers, kafka_broker, names):
    assert new_client(kafka_broker).get_subjects() == ["fixed-value"]
    for name in names:
        kafka_broker.produce(name, serializers[name]({name: 7}, SerializationContext(name, "value")))
        assert [each.value for each in kafka_broker.records(name, decoded=True)] == [{name: 7}]
"""

EMPTY_REGISTRY = """
from test_project import Schema, new_client

def test_registry_is_empty_again(kafka_broker):
    assert new_client(kafka_broker).register_schema("new-value", Schema('"int"', "AVRO")) == 1
"""


def test_schema_ids_keep_their_meaning_while_a_fixture_may_hold_them(pytester):
    pytester.makepyfile(test_then=EMPTY_REGISTRY)
    run(pytester, SCHEMAS).assert_outcomes(passed=4)


CONSUMER = """
import asyncio
import os
import queue
import threading

import pytest

LIBRARY, PROTOCOL, COUNT = os.environ["CONSUMER"].split()

def confluent(servers, received, stop):
    from confluent_kafka import Consumer

    settings = {"bootstrap.servers": servers, "group.id": "billing", "auto.offset.reset": "earliest"}
    consumer = Consumer(settings | {"group.protocol": PROTOCOL})
    consumer.subscribe(["orders"])
    while not stop.is_set():
        if (message := consumer.poll(0.1)) is not None:
            received.put(message.error() or message.value())
    consumer.close()

def kafka_python(servers, received, stop):
    from kafka import KafkaConsumer

    consumer = KafkaConsumer("orders", bootstrap_servers=servers, group_id="billing", auto_offset_reset="earliest")
    while not stop.is_set():
        for batch in consumer.poll(60_000).values():  # Its join is unreliable if a poll times out meanwhile.
            [received.put(each.value) for each in batch]
    consumer.close()

def aiokafka(servers, received, stop):
    from aiokafka import AIOKafkaConsumer

    async def consume():
        settings = {"bootstrap_servers": servers, "group_id": "billing", "auto_offset_reset": "earliest"}
        async with AIOKafkaConsumer("orders", **settings) as consumer:
            while not stop.is_set():
                for batch in (await consumer.getmany(timeout_ms=100)).values():
                    [received.put(each.value) for each in batch]

    asyncio.run(consume())

@pytest.fixture(scope="session")
def received(kafka_session_broker):
    kafka_session_broker.create_topic("orders", 2)
    received, stop = queue.Queue(), threading.Event()
    thread = threading.Thread(target=globals()[LIBRARY], args=(kafka_session_broker.bootstrap_servers, received, stop))
    thread.daemon = True
    thread.start()
    for partition in range(2):
        kafka_session_broker.produce("orders", "first", partition=partition)
        assert received.get(timeout=60) == b"first"
    yield received
    assert received.empty()
    stop.set()
    kafka_session_broker.produce("orders", "last")
    thread.join(60)

members = set()

@pytest.mark.parametrize("number", range(int(COUNT)))
def test_order_arrives_once(received, kafka_broker, number):
    assert kafka_broker.records("orders") == []
    members.update(kafka_broker.wait_assigned("billing"))
    assert len(members) == 1
    kafka_broker.produce("orders", str(number), partition=number % 2)
    assert received.get(timeout=60) == b"%d" % number
    assert kafka_broker.requests.of("JoinGroup") == []
"""


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize(
    "consumer", ["confluent classic", "confluent consumer", "kafka_python classic", "aiokafka classic"]
)
def test_shared_consumer_gets_each_record_once_without_a_rebalance(pytester, monkeypatch, consumer):
    monkeypatch.setenv("CONSUMER", f"{consumer} 20")
    run(pytester, CONSUMER).assert_outcomes(passed=20)


TWO_BROKERS = """
import pytest
from confluent_kafka import Producer

@pytest.fixture(scope="session")
def application(kafka_session_broker):
    return kafka_session_broker.bootstrap_servers

@pytest.mark.kafka
def test_by_accident(application, kafka_broker):
    producer = Producer({"bootstrap.servers": application})
    producer.produce("orders", "x")
    assert producer.flush(30) == 0

@pytest.mark.kafka
def test_without_the_application(application, kafka_broker):
    pass

@pytest.mark.kafka
def test_on_purpose(application, kafka_broker, kafka_session_broker):
    assert kafka_broker.bootstrap_servers != application
"""


def test_second_broker_by_accident_is_reported(pytester):
    result = run(pytester, TWO_BROKERS)
    result.assert_outcomes(passed=2, failed=1)
    result.stdout.fnmatch_lines(["*test_by_accident*", "*this test uses two brokers: @pytest.mark.kafka*"])


def test_failure_report_explains_missing_records_of_a_wider_fixture(pytester):
    source = """
    import pytest

    @pytest.fixture(scope="module")
    def seeded(kafka_session_broker):
        kafka_session_broker.produce("prices", "1")

    def test_prices(seeded, kafka_broker):
        assert kafka_broker.records("prices")
    """
    result = run(pytester, source)
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(
        ["the fixture seeded wrote records to prices, but each test starts with empty topics*"]
    )


LEFTOVERS = """
from urllib.request import urlopen

import pytest
from confluent_kafka import Consumer, Producer, admin

leaked = []

@pytest.fixture(scope="session")
def application(request):
    broker = request.getfixturevalue("kafka_session_broker")
    broker.create_topic("bills", 4)
    return broker.bootstrap_servers, broker.schema_registry_url

def consume_one(broker, topic, protocol="classic"):
    broker.produce(topic, "x")
    settings = {"group.id": protocol + topic, "group.protocol": protocol, "auto.offset.reset": "earliest"}
    leaked.append(Consumer(broker.client_settings() | settings))
    leaked[-1].subscribe([topic])
    assert leaked[-1].poll(30).value() == b"x"

@pytest.mark.parametrize("protocol", ["classic", "classic", "consumer", "consumer"])
def test_consumer_that_is_never_closed(application, kafka_broker, protocol):
    assert kafka_broker.topics["bills"].partitions == 4
    consume_one(kafka_broker, "orders", protocol)

def test_that_changes_a_kept_topic(application, kafka_broker):
    consume_one(kafka_broker, "first")
    client = admin.AdminClient(kafka_broker.client_settings())
    client.create_partitions([admin.NewPartitions("first", 5)])["first"].result(30)
    kafka_broker.clock.advance(days=30)
    kafka_broker.produce("orders", "x")

def test_after_those_changes(application, kafka_broker):
    assert kafka_broker.topics["first"].partitions == 1
    kafka_broker.produce("orders", "old")
    kafka_broker.clock.advance(days=8)
    assert kafka_broker.records("orders") == []

def test_that_leaves_a_transaction_open(application, kafka_broker):
    leaked.append(Producer(kafka_broker.client_settings() | {"transactional.id": "billing"}))
    leaked[-1].init_transactions(30)
    leaked[-1].begin_transaction()
    leaked[-1].produce("bills", "x", partition=0)
    leaked[-1].flush(30)

def test_that_commits_it(application, kafka_broker):
    leaked.pop().commit_transaction(30)

def test_that_stops_the_broker(application, kafka_broker):
    leaked.clear()
    kafka_broker.stop()

def test_registry_returns(application, kafka_broker):
    urlopen(application[1] + "/subjects").close()

def test_that_writes_without_a_reset(kafka_session_broker):
    kafka_session_broker.produce("kept", "x")

def test_unrelated_fixture_resets_nothing(kafka_session_broker, tmp_path):
    assert len(kafka_session_broker.records("kept")) == 1
"""


def test_leftovers_of_a_test_do_not_break_a_shared_broker(pytester):
    result = run(pytester, LEFTOVERS, "-o", "kafka_settings=pykbroker.create.topics=first:1:1")
    result.assert_outcomes(passed=11, failed=1)
    result.stdout.fnmatch_lines(
        ["*test_that_commits_it*", "the producer billing was fenced, because the previous test*"]
    )
