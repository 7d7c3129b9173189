"""When the broker is reset, and what the fixtures say about it, with stock clients.

tests/development_tools/test_fixture_suites.py covers the combinations of scopes, orders and markers.
"""

import pytest

pytest_plugins = ["pytester"]

PRELUDE = """
import os
import threading

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic

kept = []

def send(servers, topic):
    offsets = []
    producer = Producer({"bootstrap.servers": servers})
    producer.produce(topic, "x", partition=0, on_delivery=lambda _, sent: offsets.append(sent.offset()))
    producer.flush(30)
    return offsets[0]

def create(servers, topic, partitions):
    admin = AdminClient({"bootstrap.servers": servers})
    admin.create_topics([NewTopic(topic, partitions, 1)])[topic].result(30)

def consumer_of(servers, topic):
    settings = {"group.id": "billing", "client.id": "biller", "auto.offset.reset": "earliest"}
    consumer = Consumer({"bootstrap.servers": servers} | settings)
    consumer.subscribe([topic])
    return consumer

@pytest.fixture(scope="session")
def servers(kafka_session_broker):
    return kafka_session_broker.bootstrap_servers
"""


def run(pytester, source, *options):
    pytester.makepyfile(test_project=PRELUDE + source)
    arguments = [each if each.startswith("-") else f"-o{each}" for each in options]
    return pytester.runpytest_subprocess("-p", "no:hypothesispytest", *arguments, timeout=280)


ORDER_OF_FIXTURES = """
@pytest.fixture(autouse=True)
def prices(servers):
    create(servers, "prices", 3)
    assert send(servers, "prices") == 0

def test_first(kafka_broker):
    assert (kafka_broker.topics["prices"].partitions, len(kafka_broker.records("prices"))) == (3, 1)

test_second = test_first

class TestOverride:
    @pytest.fixture
    def kafka_broker(self, kafka_broker):
        return kafka_broker

    def test_wrapped(self, kafka_broker):
        test_first(kafka_broker)
"""


def test_reset_precedes_function_scoped_fixtures(pytester):
    run(pytester, ORDER_OF_FIXTURES, "kafka_strict=true").assert_outcomes(passed=3, warnings=0)


RECREATED_TOPIC = """
import unittest

from pykbroker.testing import KafkaMixin

@pytest.fixture(autouse=True)
def topics(servers):
    create(servers, "orders", 1)

@pytest.mark.parametrize("partitions", [1, 3])
def test_cannot_replace_it(kafka_broker, partitions):
    with pytest.raises(Exception, match="already exists"):
        kafka_broker.create_topic("orders", partitions, {"retention.ms": "1000000"})
    topic = kafka_broker.topics["orders"]
    assert (topic.partitions, topic.config) == (1, {})

def test_keeps_its_records(servers, kafka_broker):
    send(servers, "orders")
    with pytest.raises(Exception, match="already exists"):
        kafka_broker.create_topic("orders", 3)
    assert len(kafka_broker.records("orders")) == 1

def test_client_cannot_replace_it(servers, kafka_broker):
    with pytest.raises(Exception, match="TOPIC_ALREADY_EXISTS"):
        create(servers, "orders", 3)

class TestMixin(KafkaMixin, unittest.TestCase):
    @pytest.fixture(autouse=True)
    def topics(self):
        self.kafka_broker.create_topic("orders")

    def test_cannot_replace_it(self):
        with pytest.raises(Exception, match="already exists"):
            self.kafka_broker.create_topic("orders", 3)
        self.kafka_broker.delete_topic("orders")
        self.kafka_broker.create_topic("orders", 3)
        assert self.kafka_broker.topics["orders"].partitions == 3
"""


def test_topic_of_an_earlier_fixture_must_be_deleted_before_it_is_created_again(pytester):
    run(pytester, RECREATED_TOPIC).assert_outcomes(passed=5)


SESSION_ONLY = """
@pytest.mark.parametrize("number", range(2))
def test_offset(servers, number):
    assert send(servers, "orders") == {offset}

@pytest.fixture
def kafka_broker():
    return "the project's own"

def test_own_fixture(servers, kafka_broker):
    test_offset(servers, 2)
"""


@pytest.mark.parametrize(("option", "offset"), [("false", "number"), ("true", "0")])
def test_session_broker_is_reset_only_on_request(pytester, option, offset):
    result = run(pytester, SESSION_ONLY.format(offset=offset), f"kafka_always_reset={option}")
    result.assert_outcomes(passed=3, warnings=0)


def test_producer_of_a_fixture_with_the_session_broker_counts_as_shared(pytester):
    source = """
@pytest.fixture
def producer(kafka_session_broker):
    kept.append(kept[0] if kept else Producer(kafka_session_broker.client_settings()))
    return kept[0]

@pytest.mark.parametrize("number", range(2))
def test_order(producer, kafka_broker, number):
    producer.produce("orders", "x")
    assert (producer.flush(30), len(kafka_broker.records("orders"))) == (0, 1)
"""
    run(pytester, source, "kafka_strict=true").assert_outcomes(passed=2, warnings=0)


FORGOTTEN_CONSUMER = """
@pytest.fixture(scope="session", autouse=True)
def declaration(kafka_session_broker):
    {declaration}

def test_forgets(kafka_broker, servers):
    send(servers, "orders")
    kept.append(consumer_of(servers, "orders"))
    assert kept[0].poll(30).value() == b"x"

def test_next(kafka_broker):
    assert ("orders" in kafka_broker.topics) == {is_kept}
"""


def test_forgotten_consumer_that_is_kept_on_a_guess_causes_a_warning(pytester):
    result = run(pytester, FORGOTTEN_CONSUMER.format(declaration="pass", is_kept=True), "kafka_strict=true")
    result.assert_outcomes(passed=2, warnings=1)
    result.stdout.fnmatch_lines(["*biller*test_forgets*kept the group billing and the topic orders*share(*"])


def test_undeclared_consumer_is_reset_and_fails_a_strict_test(pytester):
    source = FORGOTTEN_CONSUMER.format(declaration="kafka_session_broker.share()", is_kept=False)
    result = run(pytester, source, "kafka_strict=true")
    result.assert_outcomes(passed=1, failed=1)
    result.stdout.fnmatch_lines(["KafkaTestWarning: *biller*test_forgets*deleted the group billing*"])


LATE_APPLICATION = """
@pytest.fixture(scope="session")
def start(kafka_session_broker, servers):
    {declaration}

    def start():
        if not kept:
            create(servers, "orders", 3)
            kept.append({client})
    return start

@pytest.mark.parametrize("number", range(3))
def test_order(start, kafka_broker, number):
    start()
    kafka_broker.produce("orders", str(number))
    assert kafka_broker.topics["orders"].partitions == 3
    if kept[0]:
        assert kept[0].poll(30).value() == b"%d" % number
        assert not (number and kafka_broker.requests.of("JoinGroup"))
"""


def test_declared_topic_and_group_may_appear_during_a_test(pytester):
    declaration = 'kafka_session_broker.share(topics=["orders"], groups=["billing"])'
    source = LATE_APPLICATION.format(declaration=declaration, client='consumer_of(servers, "orders")')
    run(pytester, source, "kafka_strict=true").assert_outcomes(passed=3, warnings=0)


def test_failure_report_names_the_deleted_topic(pytester):
    result = run(pytester, LATE_APPLICATION.format(declaration="", client="None"))
    result.assert_outcomes(passed=1, failed=2)
    result.stdout.fnmatch_lines(
        ["the reset before *test_order?1? deleted the topic orders*share(topics=*"] * 2
    )


def test_failure_report_names_a_topic_that_a_test_deleted_before_any_reset_found_it(pytester):
    source = """
def test_deletes(servers, kafka_broker):
    create(servers, "orders", 3)  # An application's thread could have done this.
    kafka_broker.delete_topic("orders")

def test_needs_it(servers, kafka_broker):
    assert "orders" in kafka_broker.topics

def test_unrelated(servers, kafka_broker):
    assert False
"""
    result = run(pytester, source)
    result.stdout.fnmatch_lines(["before *test_needs_it, the suite itself deleted orders, *"])
    result.stdout.no_fnmatch_line("the reset*")


def test_failure_without_a_reset_names_the_test_whose_reset_deleted_its_records(pytester):
    source = """
@pytest.fixture(scope="module")
def price_list(servers):
    send(servers, "prices")

def test_first(price_list, kafka_session_broker):
    assert kafka_session_broker.records("prices")

def test_resets(kafka_broker):
    pass

test_second = test_first
"""
    result = run(pytester, source)
    result.assert_outcomes(passed=2, failed=1)
    result.stdout.fnmatch_lines(["the reset before *test_resets deleted the records of the topic prices.*"])


def test_failure_without_a_reset_names_everything_that_a_reset_removed(pytester):
    source = """
import json
from urllib.request import Request, urlopen
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AclBinding, ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion

def test_sets_up(servers, kafka_session_broker):
    send(servers, "prices")
    consumer = Consumer({"bootstrap.servers": servers, "group.id": "billing"})
    consumer.commit(offsets=[TopicPartition("prices", 0, 1)], asynchronous=False)
    consumer.close()
    admin = AdminClient({"bootstrap.servers": servers})
    acl = AclBinding("TOPIC", "other", "LITERAL", "User:alice", "*", "READ", "ALLOW")
    admin.create_acls([acl])[acl].result(30)
    user = UserScramCredentialUpsertion("alice", ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096), b"secret")
    admin.alter_user_scram_credentials([user])["alice"].result(30)
    url = kafka_session_broker.schema_registry_url + "/subjects/prices-value/versions"
    urlopen(Request(url, json.dumps({"schema": '"int"'}).encode(), {"Content-Type": "application/json"})).close()
    kafka_session_broker.clock.advance(seconds=1)
    kafka_session_broker.faults.registry_fails()

def test_resets(kafka_broker):
    pass

def test_misses_it(kafka_session_broker):
    assert False

def test_expects_a_reset(kafka_broker):
    assert False
"""
    settings = "authorizer.class.name=kafka.security.authorizer.AclAuthorizer\nsuper.users=User:ANONYMOUS"
    result = run(pytester, source, f"kafka_settings={settings}", "kafka_strict=false")
    result.assert_outcomes(passed=2, failed=2)
    (line,) = (each for each in result.outlines if "test_resets removed " in each)
    assert line.partition(" removed ")[2].split(", ") == [
        "the fault registry_fails",
        "the advance of the clock",
        "the group billing with its offsets",
        "SCRAM-SHA-256 of users/alice",
        "ACLs of User:alice",
        "schemas of the subject prices-value",
    ]


def test_fixtures_work_or_name_the_clash_if_another_plugin_defines_kafka_broker(pytester):
    other = """
import pytest

@pytest.fixture
def kafka_broker():
    return "127.0.0.1:1"
"""
    advised = """
from pykbroker.testing.plugin import kafka_broker

def test_first(kafka_broker, kafka_topic):
    assert [*kafka_broker.topics] == [kafka_topic]

test_second = test_first
"""
    source = """
def test_topic(kafka_topic):
    pass

def test_others(kafka_broker, servers, kafka_cluster):
    assert kafka_cluster.is_running
"""
    pytester.makepyfile(
        other_plugin=other, test_advised=advised, conftest='pytest_plugins = ["other_plugin"]'
    )
    result = run(pytester, source)
    result.assert_outcomes(passed=3, errors=1, warnings=0)
    result.stdout.fnmatch_lines(["kafka_topic needs pykbroker's kafka_broker, but another plugin *"])


def test_marker_of_the_project_gets_one_warning(pytester):
    source = """
@pytest.mark.kafka
@pytest.mark.parametrize("number", range(3))
def test_marked(servers, number):
    pass
"""
    result = run(pytester, source)
    result.assert_outcomes(passed=3, warnings=1)
    result.stdout.fnmatch_lines(["*if it is your project's own marker, rename it"])


def test_late_request_warns_only_if_its_reset_deletes_something(pytester):
    source = """
@pytest.mark.parametrize("topics", [[], ["orders"]])
def test_late(servers, request, topics):
    for each in topics:
        send(servers, each)
    assert request.getfixturevalue("kafka_broker").topics == {}
"""
    result = run(pytester, source)
    result.assert_outcomes(passed=2, warnings=1)
    result.stdout.fnmatch_lines(["*test_late?topics1?", "*requested with getfixturevalue*"])


def test_error_in_a_reset_fails_only_its_test(pytester):
    source = """
@pytest.fixture
def unrelated():
    pass

def test_first(unrelated, kafka_broker):
    kafka_broker._clear = lambda: delattr(kafka_broker, "_clear") or 1 / 0

def test_second(unrelated, kafka_broker):
    pass

test_third = test_second
"""
    result = run(pytester, source)
    result.assert_outcomes(passed=2, errors=1)
    result.stdout.fnmatch_lines(["ERROR *test_second - ZeroDivisionError*"])


AUTO_CREATION = """
def test_looks_up(kafka_broker):
    send(kafka_broker.bootstrap_servers, "used")
    producer = Producer(kafka_broker.client_settings())
    producer.list_topics("typo", timeout=30)
    assert False
"""


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("option", ["kafka_emulate=", "kafka_emulate=4.4"])
def test_failure_report_explains_a_topic_that_was_only_looked_up(pytester, option):
    result = run(pytester, AUTO_CREATION, option)
    result.assert_outcomes(failed=1)
    hints = [line for line in result.outlines if 'kafka_emulate = "4.4"' in line]
    assert ["the topic typo," in line for line in hints] == ([] if option.endswith("4.4") else [True])


EXPORTED = """
from conftest import SERVERS

@pytest.mark.parametrize("number", range(4))
def test_address(kafka_broker, number):
    assert kafka_broker.bootstrap_servers == SERVERS == os.environ["OTHER"]
    assert (list(kafka_broker.topics), send(SERVERS, "early")) == (["early"], 0)
    assert kafka_broker._server.races is not None
"""


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("workers", ["-n0", "-n2"])
def test_address_is_exported_before_conftest(pytester, workers):
    """Each process creates the topic, which would fail on the broker of another."""
    pytester.makeconftest(PRELUDE + 'SERVERS = os.environ["SERVERS"]\ncreate(SERVERS, "early", 1)')
    result = run(
        pytester, EXPORTED, "kafka_export=SERVERS OTHER", "kafka_strict=true", "--kafka-races", workers
    )
    result.assert_outcomes(passed=4)


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["kafka_export=A=B"], "*'A=B' is not the name of an environment variable*"),
        (["kafka_export=A", "kafka_settings=num.partitions=x"], "*cannot start a broker: num.partitions=x*"),
        (
            ["kafka_export=A", "kafka_settings=num.partition=1", "kafka_strict=true"],
            "*num.partition is not a*",
        ),
        (["kafka_export=FIXED", "kafka_strict=true"], "*a plugin changed it to kafka:9092*"),
    ],
)
def test_wrong_export_is_reported(pytester, options, message):
    pytester.makeconftest('import os\nos.environ["FIXED"] = "kafka:9092"')
    result = run(pytester, "", *options)
    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines([message])


UNCLOSED = """
import atexit
import socket

addresses = []

@atexit.register
def check_ports():
    for each in addresses:
        socket.create_connection(each.split(":"), 30).close()
    assert send(addresses[-1], "orders") == 1
    print("checked", len(addresses))

@pytest.mark.parametrize("number", [pytest.param(0, marks=pytest.mark.kafka), 1])
def test_order(kafka_broker, number):
    addresses.append(kafka_broker.bootstrap_servers)
    kept.append(Producer(kafka_broker.client_settings()))
    kept[-1].produce("orders", "x")
    assert kept[-1].flush(30) == 0
    kept.append(kafka_broker.faults.on("Produce").hold())
"""


def test_no_connection_is_refused_after_the_summary(pytester):
    result = run(pytester, UNCLOSED, "kafka_strict=false")
    assert (result.ret, result.outlines[-1]) == (0, "checked 2")
