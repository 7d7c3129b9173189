"""The pytest plugin: fixtures with a real broker. pytest finds it by an entry point; docs/testing.md shows its use.

    def test_orders(kafka_broker, kafka_topic):
        place_order(kafka_broker.bootstrap_servers, kafka_topic)
        assert kafka_broker.records(kafka_topic, 1)

One broker serves the whole session (with pytest-xdist: one for each worker) and is cleared for each test, which takes a
millisecond or two. `@pytest.mark.kafka(settings={...})` gives a test a broker of its own. When a test fails, its report
says what its clients have asked; pytest adds what the broker logged, with all else that went to the standard logging.

pytest imports this module in every project that has pykbroker, so it imports nothing heavy itself.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Callable, Generator, Iterator, Mapping
from contextlib import suppress
from itertools import groupby
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar

import pytest

from pykbroker.name_clashes import describe_clash

if TYPE_CHECKING:
    from pykbroker.testing.broker import Broker
    from pykbroker.testing.cluster import Cluster
    from pykbroker.testing.requests import Requests

T = TypeVar("T")

MOST_LINES = 100  # of requests in one test's report
MOST_REQUESTS = 1000  # that are looked at for them
LONGEST_LINE = 500  # characters
REQUESTS = "Kafka requests"
PEERS = re.compile(r"broker-\d+-")
"""How the client ids of brokers begin, which ask each other all the time."""

PACKAGES = ("pykbroker", "wire", "zk")

MARKER = (
    "kafka(settings, sasl, tls, users, emulate): give this test its own broker, with these Kafka settings, this"
    " authentication and the behavior of this Kafka release"
)
LOGIN = ("sasl", "tls", "users")
EMULATE = "pykbroker.emulate"


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    leave_asserts_alone(pluginmanager)
    parser.addini(
        "kafka_settings", "NAME=VALUE lines: settings of the broker of the Kafka fixtures", "linelist"
    )
    parser.addini("kafka_emulate", "the Apache Kafka release that the Kafka fixtures emulate, such as 3.9")


def leave_asserts_alone(pluginmanager: pytest.PytestPluginManager) -> None:
    """pytest rewrites the asserts of all packages that come with a plugin; nothing but their docstrings can forbid it.

    Here it would compile the whole broker at its first start, in several threads at once, which ends in a SystemError on
    Python 3.11.
    """
    hook = pluginmanager.rewrite_hook
    with suppress(AttributeError):  # the names are pytest's own
        hook._must_rewrite.difference_update(PACKAGES)  # type: ignore[attr-defined]
        hook._marked_for_rewrite_cache.clear()  # type: ignore[attr-defined]


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", MARKER)


def pytest_report_header() -> str | None:
    """Warn if the project has its own `wire` or `zk` module."""
    clash = describe_clash()
    return clash and f"pykbroker: {clash}"


@pytest.fixture(scope="session")
def kafka_session_broker(request: pytest.FixtureRequest) -> Iterator[Broker]:
    """The broker behind `kafka_broker`, for fixtures that live longer than a test. Nothing clears it for them."""
    from pykbroker.testing import Broker

    with started(lambda: Broker(settings_of(request.config))) as broker:
        yield broker


@pytest.fixture
def kafka_broker(request: pytest.FixtureRequest) -> Iterator[Broker]:
    """A running Kafka broker without topics and groups; clients connect to `kafka_broker.bootstrap_servers`."""
    own = marked(request.node)
    if own is None:
        broker: Broker = request.getfixturevalue("kafka_session_broker")
        broker.renew()
        yield broker
    else:
        from pykbroker.testing import Broker

        settings = settings_of(request.config) | own.settings
        with started(lambda: Broker(settings, **own.login)) as broker:
            yield broker


@pytest.fixture
def kafka_cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """Three brokers of its own for each test, which may kill one: `kafka_cluster.kill(kafka_cluster.leader(topic))`."""
    from pykbroker.testing import Cluster

    own = marked(request.node) or Marked({}, {})
    settings = settings_of(request.config) | own.settings
    with started(lambda: Cluster(3, settings, **own.login)) as cluster:
        yield cluster


@pytest.fixture
def kafka_topic(kafka_broker: Broker, request: pytest.FixtureRequest) -> str:
    """The name of a topic of one partition that this test alone has."""
    name = "".join(c if (c.isascii() and c.isalnum()) or c in "._-" else "-" for c in request.node.name)
    name = name[:200].strip("-.") or "topic"
    kafka_broker.create_topic(name)
    return name


def settings_of(config: pytest.Config) -> dict[str, str]:
    """Return the broker settings that pytest.ini or pyproject.toml gives to all fixtures."""
    version = config.getini("kafka_emulate")
    return listed_settings(config) | ({EMULATE: version} if version else {})


def listed_settings(config: pytest.Config) -> dict[str, str]:
    lines = config.getini("kafka_settings")
    if not lines:
        return {}
    from pykbroker.config.given import value_of
    from pykbroker.errors import ConfigError

    settings = {}
    for line in lines:
        name, equals, value = line.partition("=")
        if not equals:
            raise pytest.UsageError(f"kafka_settings: {line!r} is not NAME=VALUE")
        try:
            settings[name.strip()] = value_of(name.strip(), value.strip(), str(config.inipath))
        except ConfigError as error:
            raise pytest.UsageError(f"kafka_settings: {error}") from None
    return settings


class Marked(NamedTuple):
    """What the markers of a test ask for. login: as Broker has it."""

    settings: dict[str, str]
    login: dict[str, Any]


def marked(item: pytest.Item) -> Marked | None:
    """By all `kafka` markers of the test, its class and its module; None if there is none."""
    markers = list(item.iter_markers("kafka"))
    if not markers:
        return None
    from pykbroker.testing.given import settings_as_text

    found = Marked({}, {})
    for marker in reversed(markers):  # the closest last
        given: Mapping[str, object] = marker.kwargs.get("settings", {})
        if (
            marker.args
            or marker.kwargs.keys() - {"settings", "emulate", *LOGIN}
            or not isinstance(given, Mapping)
        ):
            pytest.fail(
                "@pytest.mark.kafka takes settings={...}, sasl=..., tls=..., users={...} and emulate=..., and nothing else",
                pytrace=False,
            )
        found.settings.update(settings_as_text(given))
        found.settings.update(settings_as_text({EMULATE: marker.kwargs.get("emulate")}))
        found.login.update({name: marker.kwargs[name] for name in LOGIN if name in marker.kwargs})
    return found


def started(make: Callable[[], T]) -> T:
    """What the marker of a test asks for may make no sense; then its report says so, and nothing else."""
    from pykbroker.errors import StartError

    try:
        return make()
    except (StartError, ValueError) as error:
        why = error
    pytest.fail(f"no broker starts as this test wants it: {why}", pytrace=False)


# -- the report of a failure ---------------------------------------------------------------------------------------------


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed:
        for title, broker in brokers_of(item):
            report.sections.append((title, "\n".join(asked(broker.requests))))
    return report


def brokers_of(item: pytest.Item) -> list[tuple[str, Broker]]:
    """Those that the test had from a fixture or from KafkaMixin, each with the title of its requests."""
    if "pykbroker.testing.broker" not in sys.modules:
        return []
    from pykbroker.testing.broker import Broker

    arguments = getattr(item, "funcargs", {})
    if "kafka_cluster" in arguments:
        each = enumerate(arguments["kafka_cluster"].brokers)
        return [(f"{REQUESTS} to broker {number}", broker) for number, broker in each]
    known = (
        arguments.get("kafka_broker"),
        getattr(getattr(item, "instance", None), "kafka_broker", None),
        arguments.get("kafka_session_broker"),
    )
    return [(REQUESTS, broker) for broker in known if isinstance(broker, Broker)][:1]


def asked(requests: Requests) -> list[str]:
    """The latest requests of clients, a line for each, or for several in a row that look the same."""
    rows = []
    clients = [each for each in requests if not PEERS.match(each.client_id or "")]
    for text, same in groupby(map(repr, clients[-MOST_REQUESTS:])):
        count = len(list(same))
        rows.append(text[:LONGEST_LINE] + (f" {count} times" if count > 1 else ""))
    return rows[-MOST_LINES:] or ["none"]
