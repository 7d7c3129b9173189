"""The pytest plugin in a project that has installed pykbroker: each test here runs pytest in a process of its own."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast
from unittest import TestCase

import pytest

from pykbroker.testing import KafkaMixin
from pykbroker.testing.plugin import settings_of

pytest_plugins = ["pytester"]

INI = """
[pytest]
addopts = --strict-markers --strict-config -p no:cacheprovider
filterwarnings = error
kafka_settings =
    # as people write it
    num.partitions="3"
    log.retention.hours = 24
    pykbroker.create.topics = first:2:1
"""

TESTS = """
import pytest
from confluent_kafka import Consumer, Producer

seen = []

@pytest.fixture(scope="session")
def address(kafka_session_broker):
    return kafka_session_broker.bootstrap_servers

@pytest.mark.parametrize("number", [1, 2])
def test_clean(kafka_broker, kafka_topic, address, number):
    assert kafka_broker.bootstrap_servers == address
    assert set(kafka_broker.topics) == {kafka_topic, "first"} and str(number) in kafka_topic
    assert kafka_broker.topics["first"].partitions == 2 and kafka_broker.records("first") == []
    kafka_broker.produce("first", "x")
    assert kafka_broker.groups == {}
    producer = Producer({"bootstrap.servers": kafka_broker.bootstrap_servers})
    producer.produce("orders", b"x")
    assert producer.flush(30) == 0
    assert kafka_broker.topics["orders"].partitions == 3
    kafka_broker.clock.advance(days=number)

@pytest.mark.kafka(settings={"num.partitions": 5, "auto.create.topics.enable": True})
class TestOwn:
    def test_marker(self, kafka_broker, address):
        assert kafka_broker.bootstrap_servers != address
        kafka_broker.produce("t", b"x")
        assert kafka_broker.topics["t"].partitions == 5

    @pytest.mark.kafka(settings={"num.partitions": 4})
    def test_closer_marker(self, kafka_broker):
        kafka_broker.produce("t", b"x")
        assert kafka_broker.topics["t"].partitions == 4
"""

STOPPING = """
def test_that_stops_it(kafka_broker):
    kafka_broker.stop()

def test_after_it(kafka_broker):
    kafka_broker.produce("orders", "x")
"""

FAILING = """
import socket
from unittest import TestCase

import pytest
from confluent_kafka import Producer
from pykbroker.testing import KafkaMixin

def test_that_fails(kafka_broker):
    host, port = kafka_broker.bootstrap_servers.split(":")
    with socket.create_connection((host, int(port)), 30) as browser:
        browser.sendall(b"GET / HTTP/1.1" + bytes(2))
        assert browser.recv(1) == b""
    producer = Producer({"bootstrap.servers": kafka_broker.bootstrap_servers})
    producer.produce("orders", b"x")
    assert producer.flush(30) == 0
    assert not kafka_broker.topics

def test_without():
    assert False

@pytest.mark.kafka({"num.partitions": 5})
def test_wrong(kafka_broker):
    pass

@pytest.mark.kafka(settings=["num.partitions=5"])
def test_wrong_settings(kafka_broker):
    pass

@pytest.mark.kafka(settings={"num.partitions": "five"})
def test_wrong_value(kafka_broker):
    pass

class TestOrders(KafkaMixin, TestCase):
    def test_too_large(self):
        self.kafka_broker.create_topic("large", config={"max.message.bytes": 10})
        producer = Producer({"bootstrap.servers": self.kafka_broker.bootstrap_servers})
        producer.produce("large", b"x" * 100)
        producer.flush(30)
        assert self.kafka_broker.records("large")
"""

MISTAKES = """
import pytest

def test_filter(kafka_broker):
    kafka_broker.requests.of("Fetch", group="billing")

def test_fault(kafka_broker):
    kafka_broker.faults.on("Produce").hold()

@pytest.mark.kafka(brokers=1)
def test_topic(kafka_cluster, kafka_topic):
    pass

@pytest.mark.kafka(races=True)
def test_marker(kafka_session_broker):
    pass

@pytest.mark.kafka(settings={"num.partition": 3})
def test_setting(kafka_broker):
    pass

@pytest.mark.filterwarnings("ignore::pykbroker.testing.KafkaTestWarning")
def test_exempt(kafka_broker):
    kafka_broker.records("typo")
"""


def test_only_a_test_that_checks_nothing_fails_by_default(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(MISTAKES)
    result = run(pytester)
    result.assert_outcomes(passed=5, failed=1, warnings=4)
    result.stdout.fnmatch_lines(["KafkaTestWarning: the fault hold (api=Produce) had no effect*"])
    run(pytester, "-p", "no:warnings").assert_outcomes(passed=4, failed=2)
    run(pytester, "-W", "ignore").assert_outcomes(passed=5, failed=1)


@pytest.mark.slower
def test_kafka_strict_and_filters_decide_which_mistakes_fail(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(MISTAKES)
    run(pytester, "-o", "kafka_strict=false").assert_outcomes(passed=6, warnings=5)
    run(pytester, "-o", "kafka_strict=true").assert_outcomes(passed=1, failed=4, errors=1)
    run(pytester, "-W", "error").assert_outcomes(passed=1, failed=4, errors=1)
    lenient = "-W", "error", "-W", "default::pykbroker.testing.KafkaTestWarning"
    run(pytester, *lenient).assert_outcomes(passed=6, warnings=5)


SPLIT_KEY = """
import pytest
from confluent_kafka import Producer

# MARKER
def test_two_typos(kafka_broker):
    kafka_broker.records("shop.typo")
    kafka_broker.records("other")

def test_split_key(kafka_broker):
    kafka_broker.create_topic("orders", 2)
    kafka_broker.produce("orders", "a", key="k")
    producer = Producer(kafka_broker.client_settings())
    producer.produce("orders", "b", "k", 1)
    producer.flush(30)
"""


def test_recommended_filter_exempts_one_report(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(SPLIT_KEY)
    result = run(pytester)
    result.assert_outcomes(passed=1, failed=1, warnings=1)
    hint = next(line for line in result.outlines if line.startswith("If that is intended"))

    pytester.makepyfile(SPLIT_KEY.replace("# MARKER", hint[hint.index("@") : -1]))
    result = run(pytester, "-o", "kafka_strict=true")
    result.assert_outcomes(failed=2)
    result.stdout.fnmatch_lines(["KafkaTestWarning: records() read the topic other*", "*to partition 1*"])
    result.stdout.no_fnmatch_line("KafkaTestWarning: records() read the topic shop*")


CORRECT = """
from unittest import TestCase, expectedFailure

import pytest
from pykbroker.testing import KafkaMixin

@pytest.fixture(scope="module")
def slow(kafka_session_broker):
    with kafka_session_broker.faults.on("Produce").delay(0.01):
        yield

def test_that_does_not_meet_a_shared_fault(slow):
    pass

def test_skipped(kafka_broker):
    kafka_broker.records("typo")
    pytest.skip()

def test_after_a_skipped_one(kafka_session_broker):
    pass

class TestEarlyEnd(KafkaMixin, TestCase):
    def setUp(self):
        super().setUp()
        self.kafka_broker.faults.on("Produce").hold()

    def test_skipped(self):
        self.skipTest("not today")

    def test_skipped_by_pytest(self):
        pytest.skip()

    @expectedFailure
    def test_known_bug(self):
        self.fail()

    def test_that_checks_nothing(self):
        pass
"""


def test_only_a_finished_test_fails_and_only_for_its_own_faults(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(CORRECT)
    result = run(pytester)
    result.assert_outcomes(passed=2, skipped=3, xfailed=1, failed=1)
    result.stdout.fnmatch_lines(["FAILED *test_that_checks_nothing*"])


def test_mixin_misuse_is_reported() -> None:
    with pytest.raises(TypeError, match=r"class Orders\(KafkaMixin, TestCase\)"):
        type("Orders", (TestCase, KafkaMixin), {})
    late: Any = type("Late", (KafkaMixin, TestCase), {"setUpClass": lambda: None, "runTest": None})
    with pytest.raises(TypeError, match=r"setUpClass of Late must call super\(\)\.setUpClass\(\)"):
        late().setUp()


def run(pytester: pytest.Pytester, *options: str) -> pytest.RunResult:
    """Run pytest without the Hypothesis plugin, whose import takes longer than the rest."""
    return pytester.runpytest_subprocess("-p", "no:hypothesispytest", *options)


def test_fixtures_work_with_and_without_xdist(pytester: pytest.Pytester) -> None:
    """With xdist, each worker has its own broker."""
    pytester.makeini(INI)
    pytester.makepyfile(TESTS)
    run(pytester, "-n", "2").assert_outcomes(passed=4)


def test_stopped_broker_restarts_for_the_next_test(pytester: pytest.Pytester) -> None:
    pytester.makeini(INI.replace("num.partitions", "num.partition").replace("= error", "= default"))
    pytester.makepyfile(STOPPING)
    result = run(pytester)
    result.assert_outcomes(passed=2, warnings=1)
    result.stdout.fnmatch_lines(["*num.partition is not a setting*num.partitions*"])


def test_failure_report_shows_requests_and_log(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(FAILING)
    result = run(pytester)
    result.assert_outcomes(failed=3, errors=3)
    result.stdout.fnmatch_lines(
        [
            "*takes settings={...}*",
            "*takes settings={...}*",
            "cannot start a broker*num.partitions=five: not a whole number*",
        ]
    )
    sections = [
        "*- Captured log call -*",
        "WARNING*closed the connection*",
        "*- Kafka requests -*",
        "<Produce v* from *>",
    ]
    result.stdout.fnmatch_lines([*sections, "*_ test_without _*"])
    result.stdout.fnmatch_lines(["*- Kafka requests -*", "<Produce v* large-0 from *: MESSAGE_TOO_LARGE>"])
    assert str(result.stdout).count("- Kafka requests -") == 2


def test_unused_plugin_imports_nothing(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(
        """
        import sys

        def test_light():
            ours = {name for name in sys.modules if name.partition(".")[0] in ("pykbroker", "wire", "zk")}
            packages = {"pykbroker", "pykbroker.base", "pykbroker.base.installation", "pykbroker.testing"}
            helpers = {"pykbroker.base.installation.collector", "pykbroker.base.installation.name_clashes"}
            assert ours == packages | helpers | {
                f"pykbroker.testing.{each}" for each in ("patches", "plugin", "plugin_hooks", "plugin_resets")
            }
        """
    )
    run(pytester).assert_outcomes(passed=1)


def test_broker_asserts_are_not_rewritten(request: pytest.FixtureRequest) -> None:
    from pykbroker.core.groups import machine

    assert not isinstance(machine.__loader__, type(request.config.pluginmanager.rewrite_hook))


def test_comment_after_a_setting_is_rejected(tmp_path: Path) -> None:
    config = SimpleNamespace(
        getini=lambda name: "" if name == "kafka_emulate" else ["num.partitions=3  # three"],
        option=None,
        known_args_namespace=None,
        inipath=tmp_path / "pytest.ini",
    )
    with pytest.raises(pytest.UsageError, match=r"its own line.*pytest\.ini"):
        settings_of(cast("pytest.Config", config))


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("name", ["kafka_broker", "kafka_cluster", "kafka_session_broker", "kafka_topic"])
def test_own_fixture_with_one_of_our_names_is_left_alone(pytester, name):
    pytester.makepyfile(f"""
        import pytest
        from pykbroker.testing import Broker

        class Untouchable:
            def __getattr__(self, name):
                raise SystemError(name)

        @pytest.fixture(scope="session")
        def {name}():
            return Untouchable()

        @pytest.mark.parametrize("passes", [False, True])
        def test_own({name}, passes):
            assert passes
    """)
    result = run(pytester)
    result.assert_outcomes(passed=1, failed=1)
    result.stdout.no_fnmatch_line("*SystemError*")


def test_error_in_our_report_does_not_end_the_run(pytester):
    pytester.makepyfile("""
        def test_fails(kafka_broker, monkeypatch):
            monkeypatch.setattr("pykbroker.testing.plugin_hooks.format_requests", None)
            assert False

        def test_passes(kafka_broker):
            pass
    """)
    result = run(pytester)
    result.assert_outcomes(passed=1, failed=1)
    result.stdout.fnmatch_lines(["pykbroker cannot report them: TypeError*"])


def test_old_pluggy_fails_only_our_fixtures(pytester):
    pytester.makeconftest("""
        import pytest

        pytest.hookimpl = lambda function=None, hookwrapper=False: function  # the signature in pluggy 1.0
    """)
    pytester.makepyfile("def test_plain(): pass\ndef test_kafka(kafka_broker): pass")
    result = run(pytester)
    result.assert_outcomes(passed=1, errors=1)
    result.stdout.fnmatch_lines(["*fixtures need pytest 7.0 and pluggy 1.2 or later*"])
