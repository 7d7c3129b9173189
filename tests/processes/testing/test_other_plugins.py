"""The fixtures next to other pytest plugins and mocking libraries. `make test-plugins` installs them."""

from importlib.util import find_spec

import pytest

pytest_plugins = ["pytester"]

# The module to install, the plugin to load, and the body of a fixture that patches something.
PATCHES = {
    "mock.patch": (
        "unittest",
        "",
        """
    from unittest.mock import patch
    with patch("time.time", lambda: 1e9), patch("time.time_ns", lambda: 10**18), patch("time.sleep"):
        with patch("socket.socket"), patch("socket.create_connection"), patch("socket.socketpair"):
            yield""",
    ),
    "freezegun": ("freezegun", "", "with freezegun.freeze_time('2012-01-14'): yield"),
    "freezegun-future": ("freezegun", "", "with freezegun.freeze_time('2140-01-14', tick=True): yield"),
    "time-machine": ("time_machine", "", "with time_machine.travel(1e9, tick=False): yield"),
    "httpretty": ("httpretty", "", "with httpretty.enabled(allow_net_connect=False): yield"),
    "mocket": ("mocket", "", "with mocket.Mocketizer(strict_mode=True): yield"),
    "pytest-socket": ("pytest_socket", "socket", "yield request.getfixturevalue('socket_disabled')"),
    "pyfakefs": ("pyfakefs", "fakefs", "yield request.getfixturevalue('fs')"),
    "vcrpy": ("vcr", "", "with vcr.use_cassette('none.yaml', record_mode='none'): yield"),
    "responses": ("responses", "", "with responses.RequestsMock(): yield"),
    "requests-mock": ("requests_mock", "requests_mock", "yield request.getfixturevalue('requests_mock')"),
    "respx": ("respx", "respx", "yield request.getfixturevalue('respx_mock')"),
    "pytest-httpx": ("pytest_httpx", "pytest_httpx", "yield request.getfixturevalue('httpx_mock')"),
    "moto": ("moto", "", "with moto.mock_aws(): yield"),
    "pytest-mock": (
        "pytest_mock",
        "pytest_mock",
        """
    mocker = request.getfixturevalue("mocker")
    mocker.patch.dict("os.environ", clear=True)
    mocker.patch("time.monotonic", return_value=0)
    yield mocker.patch("time.perf_counter", return_value=0)""",
    ),
}

CHECK = """
import time

import pytest
from confluent_kafka import Producer

BEGAN_MS = int(time.time() * 1000)
DAY_MS = 24 * 3600 * 1000
SCHEMA = {"keytype": "SCHEMA", "subject": "typed-value", "version": 1, "magic": 1}

def check(broker):
    import json

    producer = Producer({"bootstrap.servers": broker.bootstrap_servers, "compression.type": "gzip"})
    producer.produce("orders", "from a client")
    assert producer.flush(30) == 0
    broker.produce("orders", "from the test")
    records = broker.records("orders", count=2)
    assert [BEGAN_MS - DAY_MS < each.timestamp_ms < BEGAN_MS + DAY_MS for each in records] == [True, True]
    with pytest.raises(TimeoutError):
        broker.records("orders", count=3, timeout=0.05)

    assert broker.schema_registry_url
    broker.create_topic("_schemas", config={"cleanup.policy": "compact"})
    version = {"subject": "typed-value", "version": 1, "id": 1, "schema": '"string"', "deleted": False}
    broker.produce("_schemas", json.dumps(version), key=json.dumps(SCHEMA))
    broker.produce("typed", b"\\0\\0\\0\\0\\1\\2x")
    assert [each.value for each in broker.records("typed", decoded=True)] == ["x"]

    if hasattr(broker, "clock"):
        broker.clock.advance(days=8)
        assert broker.records("orders") == []
"""

PATCHED = """
import {module}

@pytest.fixture
def patch(request):
    {body}

def test_patched({fixtures}):
    check(kafka_broker)

def test_later(kafka_broker):
    check(kafka_broker)

def test_cluster({cluster_fixtures}):
    kafka_cluster.produce("orders", "x")
    with kafka_cluster.kill(kafka_cluster.leader("orders").id):
        assert len(kafka_cluster.records("orders")) == 1
"""


@pytest.fixture
def run(pytester, monkeypatch):
    """Run pytest in a new process, with only our plugin and the given ones. Skip if `module` is not installed."""
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")

    def run(module, plugins, source, *arguments):
        if find_spec(module) is None:
            pytest.skip(f"{module} is not installed")
        pytester.makepyfile(test_project=source)
        loaded = [f"-p{each}" for each in ("pykbroker", *plugins.split())]
        return pytester.runpytest_subprocess(*loaded, "-o", "kafka_strict=true", *arguments, timeout=200)

    return run


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("order", ["patch, {}", "{}, patch"], ids=["patch-first", "broker-first"])
@pytest.mark.parametrize("library", PATCHES)
def test_patch_does_not_reach_the_broker(run, library, order):
    module, plugin, body = PATCHES[library]
    fixtures = {"fixtures": order.format("kafka_broker"), "cluster_fixtures": order.format("kafka_cluster")}
    source = CHECK + PATCHED.format(module=module, body=body.strip(), **fixtures)
    run(module, plugin, source).assert_outcomes(passed=3)


SHARED = """
@pytest.fixture(scope="session")
def application(kafka_session_broker):
    kafka_session_broker.create_topic("events", partitions=4)

@pytest.mark.parametrize("number", range(3))
def test_shared(application, kafka_broker, number):
    assert kafka_broker.topics["events"].partitions == 4
    check(kafka_broker)
"""


@pytest.mark.slower
@pytest.mark.parametrize(
    ("module", "plugin", "options"),
    [
        ("pytest_cov", "pytest_cov", "--cov=."),
        ("pytest_randomly", "randomly", "-p no:cacheprovider --randomly-seed=3"),
        ("pytest_env", "env", "-o env=KAFKA_NUM_PARTITIONS=9"),
        ("pytest_timeout", "timeout", "--timeout=150"),
        ("xdist", "xdist", "-n2"),
        ("pytest_socket", "socket", "--disable-socket"),
        ("pytest_socket", "socket", "--allow-hosts=192.0.2.1"),
        ("pytest_recording", "recording", "--block-network"),
    ],
)
def test_option_for_the_whole_run(run, module, plugin, options):
    run(module, plugin, CHECK + SHARED, *options.split()).assert_outcomes(passed=3)


def test_rerun_starts_with_a_cleared_broker(run):
    source = """
    attempts = []

    def test_flaky(kafka_broker):
        kafka_broker.produce("orders", "x")
        attempts.append(len(kafka_broker.records("orders")))
        assert attempts == [1, 1]
    """
    run("pytest_rerunfailures", "rerunfailures", source, "--reruns=1").assert_outcomes(passed=1)


@pytest.mark.parametrize("options", [(), ("--forked",)])
def test_forked_test_after_an_ordinary_one(run, options):
    source = """
def test_first(application, kafka_broker):
    check(kafka_broker)

@pytest.mark.forked
def test_forked(application, kafka_broker):
    assert kafka_broker.topics["events"].partitions == 4
    check(kafka_broker)
"""
    run(
        "pytest_forked", "pytest_forked", CHECK + SHARED + source + "test_last = test_first", *options
    ).assert_outcomes(passed=6)


@pytest.mark.parametrize(
    ("module", "plugin", "marker"),
    [("pytest_asyncio", "asyncio", "asyncio"), ("anyio.pytest_plugin", "anyio", "anyio")],
)
def test_async_test(run, module, plugin, marker):
    source = f"""
    import pytest
    from aiokafka import AIOKafkaProducer

    @pytest.fixture
    def anyio_backend():
        return "asyncio"

    @pytest.mark.{marker}
    async def test_async(kafka_broker):
        async with AIOKafkaProducer(bootstrap_servers=kafka_broker.bootstrap_servers) as producer:
            await producer.send_and_wait("orders", b"x")
        assert len(kafka_broker.records("orders")) == 1
    """
    run(module.partition(".")[0], plugin, source).assert_outcomes(passed=1)


def test_forked_test_says_that_it_cannot_reset_the_session_broker(run):
    source = """
    import pytest

    def test_first(kafka_session_broker):
        pass

    @pytest.mark.forked
    def test_forked(kafka_session_broker):
        pass
    """
    result = run("pytest_forked", "pytest_forked", source, "-o", "kafka_always_reset=true")
    result.assert_outcomes(passed=1, failed=1)
    result.stdout.fnmatch_lines(["*cannot reset kafka_session_broker from a forked test*"])


def test_django_test_data_lasts_for_the_class(run, pytester):
    pytester.makepyfile(settings="DATABASES = {'default': {'ENGINE': 'django.db.backends.sqlite3'}}")
    source = """
    from django.test import TestCase
    from pykbroker.testing import KafkaMixin

    class OrderTest(KafkaMixin, TestCase):
        @classmethod
        def setUpTestData(cls):
            cls.kafka_broker.create_topic("orders", partitions=4)

        def test_first(self):
            self.assertEqual(self.kafka_broker.topics["orders"].partitions, 4)
            self.kafka_broker.produce("orders", "x")
            self.assertEqual(len(self.kafka_broker.records("orders")), 1)

        test_second = test_first
    """
    run("pytest_django", "django", source, "--ds=settings").assert_outcomes(passed=2)


def test_django_settings_get_the_exported_address(run, pytester):
    pytester.makepyfile(settings="import os\nSERVERS = os.environ['KAFKA_SERVERS']")
    source = """
    from django.conf import settings

    def test_address(kafka_broker):
        assert settings.SERVERS == kafka_broker.bootstrap_servers
    """
    result = run("pytest_django", "django", source, "--ds=settings", "-o", "kafka_export=KAFKA_SERVERS")
    result.assert_outcomes(passed=1)


GREEN = {
    "gevent": "import gevent.monkey; gevent.monkey.patch_all",
    "eventlet": "import eventlet; eventlet.monkey_patch",
}


@pytest.mark.parametrize("library", GREEN)
def test_full_green_patch_names_a_way_out_that_works(run, pytester, library):
    source = CHECK + "def test_green(kafka_broker): check(kafka_broker)"
    pytester.makeconftest(GREEN[library] + "()")
    result = run(library, "", source)
    result.assert_outcomes(errors=1)
    result.stdout.fnmatch_lines([f"E * {library} has monkey-patched*(select=False, thread=False)*"])
    pytester.makeconftest(GREEN[library] + "(select=False, thread=False)")
    run(library, "", source).assert_outcomes(passed=1)


def test_failure_on_the_trio_backend_of_anyio_names_the_fix(run):
    source = """
    import asyncio

    import pytest

    @pytest.mark.anyio
    async def test_default_backends():
        await asyncio.sleep(0.001)

    class TestChosenBackend:
        @pytest.fixture
        def anyio_backend(self):
            return "trio"

        @pytest.mark.anyio
        async def test_fails(self):
            assert False
    """
    result = run("anyio", "anyio", source)
    result.assert_outcomes(passed=1, failed=2)
    assert result.stdout.str().count("which pykbroker installs") == 1


def test_time_travel_that_starts_while_the_broker_reads_its_date_does_not_reach_it(run):
    source = """
    import time_machine

    from pykbroker.testing import unpatched

    def test_date(monkeypatch):
        travel = time_machine.travel(1e9)
        time_ns = unpatched.time.time_ns
        monkeypatch.setattr(unpatched.time, "time_ns", lambda: travel.start() and time_ns())
        now_ns = unpatched.wall_clock_ns()
        travel.stop()
        assert now_ns > 1.5e18
    """
    run("time_machine", "", source).assert_outcomes(passed=1)


def test_broker_imported_in_conftest_causes_no_warning_with_pyfakefs(run, pytester):
    pytester.makeconftest("from pykbroker.testing import Broker")
    source = "def test_produce(kafka_broker): kafka_broker.produce('orders', 'x')"
    run("pyfakefs", "fakefs", source, "-Werror").assert_outcomes(passed=1)
