"""The broker that the suite asks: a fresh pykbroker, one that runs already, or Apache Kafka as the
reference.

    pytest compat-tests                              a pykbroker of our own, stopped at the end
    pytest compat-tests --emulate 3.9                a pykbroker that emulates this release of Apache Kafka
    pytest compat-tests --bootstrap HOST:PORT        whatever answers there; restarts are skipped (`pykbroker conformance`)
    pytest compat-tests --start 'COMMAND {port}'     any broker, started by this command, and again when it dies
    pytest compat-tests --reference [4.4.0]          Apache Kafka, started for the run
    pytest compat-tests --peer tansu                 another broker of brokers/, started for the run
    pytest compat-tests --nodes 3 [--reference ...]  a cluster of three pykbrokers or of three Apache Kafkas

What we start has the settings of reference/observable.properties, under which all cases can be observed.

One broker serves a whole run (one each per pytest-xdist worker), so every test makes its own topic and
group names. When a test fails, the tail of the broker's log stands in its report.
"""

from __future__ import annotations

import itertools
import os
import socket
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

HERE = Path(__file__).parent

pytest.register_assert_rewrite("pykbroker_conformance.frame", "pykbroker_conformance.cases")

from pykbroker_conformance.brokers import PEERS  # noqa: E402
from pykbroker_conformance.clients import drivers  # noqa: E402
from pykbroker_conformance.former_names import serve_former_names  # noqa: E402
from pykbroker_conformance.frame import haste, known_failures, plugin  # noqa: E402
from pykbroker_conformance.frame.entrance import entrance_by  # noqa: E402
from pykbroker_conformance.frame.housekeeping import clean_up, ensure_scram_users  # noqa: E402
from pykbroker_conformance.frame.lifeline import Lifeline  # noqa: E402
from pykbroker_conformance.frame.plugin import SUBJECT  # noqa: E402
from pykbroker_conformance.frame.subject import Account, Subject, read_credentials  # noqa: E402
from pykbroker_conformance.harness.cluster import Cluster, PykbrokerCluster  # noqa: E402
from pykbroker_conformance.harness.given_process import GivenProcess, check_starts  # noqa: E402
from pykbroker_conformance.harness.process import (  # noqa: E402
    BrokerProcess,
    ForeignBroker,
    GuardedBroker,
    PykbrokerProcess,
)
from pykbroker_conformance.reference import observable  # noqa: E402
from pykbroker_conformance.reference.cluster import KafkaCluster  # noqa: E402
from pykbroker_conformance.reference.kafka import NEWEST, VERSIONS, ApacheKafka  # noqa: E402

Broker = BrokerProcess | Cluster | ForeignBroker

# What pykbroker is given of observable.properties. Its addresses and certificates are made for the run.
PYKBROKER_PARTS = ("time", "size", "validation", "classes", "security")
MADE_FOR_THE_RUN = ("listeners", "ssl.")
OTHER_BROKERS = ("--bootstrap", "--start", "--reference", "--peer")
OURS = (PykbrokerProcess, PykbrokerCluster, ApacheKafka, KafkaCluster)
"""Brokers that are started with all listeners and users."""

# Warnings of the client libraries themselves, each with its reason; everything else stays an error.
LIBRARY_WARNINGS = [
    "ignore:(read|open)_text is deprecated:DeprecationWarning",  # kafka-python loads its schemas so, on Python 3.11
    # kafka-python drops the socket of a connection that was refused, while a broker is away, without closing it.
    "ignore:Exception ignored in. <socket.socket:pytest.PytestUnraisableExceptionWarning",
]


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    group = parser.getgroup("broker under test")
    group.addoption("--bootstrap", metavar="HOST:PORT", help="a broker that runs already")
    group.addoption(
        "--command-config", metavar="FILE", help="client settings, if --bootstrap wants TLS or a login"
    )
    if not pluginmanager.has_plugin(str(HERE.parent / "conftest.py")):  # a checkout has it for all tests
        group.addoption("--case-versions", choices=("all", "some"), default="all")
    group.addoption(
        "--start",
        metavar="COMMAND",
        help="starts the broker: {port} stands for its port, {data} for a folder that outlives restarts",
    )
    group.addoption(
        "--reference",
        nargs="?",
        const=NEWEST,
        metavar="VERSION",
        help=f"start Apache Kafka ({', '.join(VERSIONS)})",
    )
    group.addoption(
        "--emulate", metavar="VERSION", help="let pykbroker emulate this Kafka release, such as 3.9"
    )
    group.addoption("--peer", choices=sorted(PEERS), help="start another broker")
    group.addoption(
        "--nodes", type=int, default=1, help="so many brokers as a cluster: pykbroker, or the reference"
    )
    group.addoption(
        "--clients",
        default="python",
        metavar="python|all|NAME,NAME",
        help="client libraries for the scenarios in clients/; those that are not Python's are built at need",
    )
    group.addoption(
        "--deaths",
        type=int,
        default=1,
        metavar="N",
        help="leaders that die under clients, one after the other; with --nodes 3",
    )
    plugin.add_options(group)
    haste.add_options(group)


def pytest_configure(config: pytest.Config) -> None:
    serve_former_names()
    config.pluginmanager.register(plugin, "conformance")
    haste.configure(config)
    is_first = not hasattr(config, "workerinput") and not config.getoption("collectonly")
    given = config.getoption("--bootstrap")
    if given:
        config.option.bootstrap = address = whole_address(given)
        if is_first:
            check_answers(address)
            reporter = config.pluginmanager.get_plugin("conformance-reporter")
            config.pluginmanager.register(Lifeline(address, reporter), "conformance-lifeline")
    if config.getoption("--emulate") and any(map(config.getoption, OTHER_BROKERS)):
        raise pytest.UsageError(f"--emulate applies only to pykbroker: omit {', '.join(OTHER_BROKERS)}")
    command = config.getoption("--start")
    if (
        command
        and is_first
        and (trouble := check_starts(command, lambda address: Subject(address).describe()))
    ):
        raise pytest.UsageError(trouble)
    if config.getoption("--credentials"):
        credentials_of(config.getoption("--credentials"))
    try:
        drivers.chosen(config.getoption("--clients"))
    except ValueError as error:
        raise pytest.UsageError(f"--clients: {error}") from None
    if config.getoption("--known-failures"):
        known_failures_of(config.getoption("--known-failures"))


def known_failures_of(given: str) -> dict[str, str]:
    """Raises: UsageError."""
    try:
        return known_failures.read(Path(given))
    except (OSError, ValueError) as error:
        raise pytest.UsageError(f"--known-failures {given}: {error}") from None


def credentials_of(given: str) -> tuple[dict[str, Account], str | None]:
    """What `read_credentials` finds there. Raises: UsageError."""
    try:
        return read_credentials(Path(given))
    except (OSError, ValueError) as error:
        raise pytest.UsageError(f"--credentials {given}: {error}") from None


def whole_address(given: str) -> str:
    """HOST:PORT of the first address; a port alone is one of this machine. Raises: UsageError."""
    first = given.split(",")[0].strip()
    host, _, port = first.rpartition(":")
    if not port.isdecimal() or not 0 < int(port) < 65536:
        raise pytest.UsageError(f"--bootstrap {given}: not HOST:PORT, such as localhost:9092")
    return f"{host or '127.0.0.1'}:{port}"


def check_answers(address: str) -> None:
    """Once, and not in each of ten thousand checks. Raises: UsageError."""
    host, _, port = address.rpartition(":")
    try:
        socket.create_connection((host.strip("[]"), int(port)), PATIENCE_S).close()
    except OSError as error:
        raise pytest.UsageError(f"--bootstrap {address}: no broker answers there: {error}") from None


PATIENCE_S = 10.0

_broker: Broker | None = None


def _make_broker(config: pytest.Config, work_dir: Path) -> Broker:
    if address := config.getoption("--bootstrap"):
        return (GuardedBroker if config.getoption("--command-config") else ForeignBroker)(address)
    if command := config.getoption("--start"):
        return GivenProcess(command, work_dir)
    nodes = config.getoption("--nodes")
    if version := config.getoption("--reference"):
        if nodes > 1:
            return KafkaCluster(work_dir, version, is_observable=True, count=nodes)
        return VERSIONS[version](work_dir, is_observable=True)
    if peer := config.getoption("--peer"):
        return PEERS[peer](work_dir)
    release = config.getoption("--emulate")
    emulation = {"pykbroker.emulate": release} if release else {}
    if nodes > 1:
        return PykbrokerCluster(work_dir, pykbroker_settings() | emulation, nodes, observable.PROTOCOLS)
    return PykbrokerProcess(
        work_dir, pykbroker_settings("one broker") | emulation, protocols=observable.PROTOCOLS
    )


def pykbroker_settings(*further_parts: str) -> dict[str, str]:
    found = observable.settings(*PYKBROKER_PARTS, *further_parts).items()
    return {name: value for name, value in found if not name.startswith(MADE_FOR_THE_RUN)}


@pytest.fixture(scope="session")
def running_broker(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Broker]:
    """The broker of this run. Tests take `broker`, which also starts it again after a test that left it down."""
    global _broker
    broker = _make_broker(request.config, tmp_path_factory.mktemp("broker"))
    broker.start()
    _broker = broker
    yield broker
    _broker = None
    broker.close()


@pytest.fixture(scope="session")
def running_subject(request: pytest.FixtureRequest, running_broker: Broker) -> Iterator[Subject]:
    config = request.config
    made = Subject(running_broker.bootstrap, running_broker.name, given_line=config.getoption("--line"))
    made.broker_version = running_broker.version
    made.started_by = config.getoption("--start")
    if isinstance(running_broker, GuardedBroker):
        made.entrance = entrance_by(config.getoption("--command-config"))
    credentials = config.getoption("--credentials")
    if isinstance(running_broker, OURS):
        credentials = credentials or observable.CREDENTIALS
    if credentials:
        made.accounts, made.ca_file = credentials_of(credentials)
    if isinstance(running_broker, OURS):
        made.listeners |= running_broker.listeners
        made.ca_file = str(running_broker.ca_file)
    made.listeners |= dict(given.split("=", 1) for given in config.getoption("--listener"))
    ensure_scram_users(made)
    config.stash[SUBJECT] = made
    made.describe()
    yield made
    if isinstance(running_broker, ForeignBroker):
        clean_up(made)


@pytest.fixture
def subject(running_subject: Subject, broker: Broker) -> Subject:
    """The facts of the broker under test, which is up."""
    return running_subject


@pytest.fixture
def broker(running_broker: Broker, pytestconfig: pytest.Config) -> Broker:
    """The broker under test: `bootstrap`; with `owned` also `restart()`, `stop()`, `kill9()`, `start()`."""
    subject = pytestconfig.stash.get(SUBJECT, None)
    if isinstance(running_broker, BrokerProcess) and not running_broker.running:
        running_broker.start()
        if subject is not None:
            subject.moved(running_broker.bootstrap)
    if subject is not None and subject.bootstrap != running_broker.bootstrap:
        subject.moved(running_broker.bootstrap)  # a test started it again, and it took another port
    return running_broker


@pytest.fixture
def own_broker(broker: Broker) -> BrokerProcess:
    """The broker, for tests that stop or kill it."""
    if isinstance(broker, Cluster):
        pytest.skip("asked of a single broker; clients/test_deaths.py ends those of a cluster")
    if not isinstance(broker, BrokerProcess):
        pytest.skip("a broker given as an address is not ours to stop")
    return broker


_numbers = itertools.count(1)


@pytest.fixture
def fresh_name() -> Callable[[str], str]:
    """Names for topics and groups that no other test, worker or run uses."""
    return lambda what: f"{what}-{os.getpid()}-{os.urandom(3).hex()}-{next(_numbers)}"


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    for module in {item.getparent(pytest.Module) for item in items}:  # not each of ten thousand checks
        if module is not None and HERE in module.path.parents:
            for warning in LIBRARY_WARNINGS:
                module.add_marker(pytest.mark.filterwarnings(warning))
    # Tests of other folders come first, lest the broker be idle beside them. Then come restarts: later it has thousands of
    # topics, and Kafka takes half a minute to start with them.
    items.sort(
        key=lambda item: (HERE in item.path.parents, "own_broker" not in getattr(item, "fixturenames", ()))
    )
    others = [config.getoption(option) for option in OTHER_BROKERS]
    given = config.getoption("--known-failures")
    if given or not any(others):
        known_failures.mark(items, known_failures_of(given or str(HERE / "known_failures.txt")))
        if config.getoption("--emulate"):
            known_failures.mark(items, known_failures_of(str(HERE / "known_failures_emulated.txt")))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> Iterator[None]:
    report = yield
    if report.failed and _broker is not None and not isinstance(_broker, ForeignBroker):
        report.sections.append((f"log of {_broker.name} at {_broker.bootstrap}", _broker.log()))
        if isinstance(_broker, BrokerProcess) and "own_broker" not in getattr(item, "fixturenames", ()):
            report.broker_ended = how_it_ended(_broker)  # the plugin of the reports looks there
    return report


def how_it_ended(broker: BrokerProcess) -> str:
    """Empty if it is well. One of somebody else's that hangs is ended: the next check finds a fresh one."""
    is_foreign = isinstance(broker, (GivenProcess, *PEERS.values()))
    if is_foreign and broker.running and not broker.answers() and not broker.ends(within_s=1.0):
        broker.kill9()
        return "it hangs: it answers nobody any more"
    return broker.end
