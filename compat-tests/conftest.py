"""Options and fixtures that select and start the broker under test. README.md describes the options.

Brokers that the suite configures itself use reference/observable.properties. Each pytest-xdist worker shares one broker
among all its tests, so every test uses unique topic and group names.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest

HERE = Path(__file__).parent

pytest.register_assert_rewrite("pykbroker_conformance.frame", "pykbroker_conformance.cases")

from pykbroker.errors import StartError  # noqa: E402
from pykbroker.tools.client.settings import read_client_settings  # noqa: E402
from pykbroker_conformance.brokers import PEERS  # noqa: E402
from pykbroker_conformance.clients import drivers  # noqa: E402
from pykbroker_conformance.frame import known_failures, plugin, time_limits  # noqa: E402
from pykbroker_conformance.frame.broker_info import Account, BrokerInfo, read_credentials  # noqa: E402
from pykbroker_conformance.frame.cases import NotObservable  # noqa: E402
from pykbroker_conformance.frame.check_results import case_of, kind_of  # noqa: E402
from pykbroker_conformance.frame.cleanup import clean_up  # noqa: E402
from pykbroker_conformance.frame.connector import connector_from_settings  # noqa: E402
from pykbroker_conformance.frame.housekeeping import ensure_scram_users, protect_foreign_resources  # noqa: E402
from pykbroker_conformance.frame.names import unique_name  # noqa: E402
from pykbroker_conformance.frame.needs import Alone, Brokers  # noqa: E402
from pykbroker_conformance.frame.plugin import BROKER_INFO  # noqa: E402
from pykbroker_conformance.frame.report.rerun import rerun_options  # noqa: E402
from pykbroker_conformance.frame.report.results import CANNOT_RESTART  # noqa: E402
from pykbroker_conformance.frame.turns import turn  # noqa: E402
from pykbroker_conformance.frame.unmatched_failures import UnmatchedFailures  # noqa: E402
from pykbroker_conformance.frame.watchdog import Watchdog  # noqa: E402
from pykbroker_conformance.harness.cluster import Cluster, PykbrokerCluster  # noqa: E402
from pykbroker_conformance.harness.command_broker import CommandBroker  # noqa: E402
from pykbroker_conformance.harness.command_cluster import check_start_command, make_command_broker  # noqa: E402
from pykbroker_conformance.harness.process import (  # noqa: E402
    BrokerProcess,
    ExternalBroker,
    PykbrokerProcess,
    SecuredExternalBroker,
    StartFailed,
)
from pykbroker_conformance.harness.profile_brokers import ProfileBrokers  # noqa: E402
from pykbroker_conformance.reference import observable  # noqa: E402
from pykbroker_conformance.reference.cluster import KafkaCluster  # noqa: E402
from pykbroker_conformance.reference.kafka import NEWEST, VERSIONS, ApacheKafka  # noqa: E402

Broker = BrokerProcess | Cluster | ExternalBroker

# pykbroker gets these sections of observable.properties. Its listeners and certificates are generated per run.
PYKBROKER_SECTIONS = ("time", "size", "validation", "classes", "security")
GENERATED_SETTINGS = ("listeners", "ssl.")
OTHER_BROKERS = ("--bootstrap", "--start", "--reference", "--peer")
OBSERVABLE_BROKERS = (PykbrokerProcess, PykbrokerCluster, ApacheKafka, KafkaCluster)
"""The brokers that the suite starts with all listeners and users."""

RACKS = {
    "broker.rack": "rack-{id}",
    "replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector",
}
"""The additional settings of their clusters, which let consumers fetch from followers."""

# Warnings that client libraries cause. All other warnings remain errors.
LIBRARY_WARNINGS = [
    "ignore:(read|open)_text is deprecated:DeprecationWarning",  # kafka-python on Python 3.11
    # kafka-python does not close the socket of a refused connection.
    "ignore:Exception ignored .*<socket.socket:pytest.PytestUnraisableExceptionWarning",
]


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("broker under test")
    group.addoption("--bootstrap", metavar="HOST:PORT", help="test a running broker")
    group.addoption(
        "--command-config", metavar="FILE", help="client settings, if --bootstrap requires TLS or SASL"
    )
    group.addoption(
        "--case-versions",
        choices=("all", "some"),
        default="all",
        help="`some` runs a behaviour case only in its lowest, its highest and every fourth request version",
    )
    group.addoption("--no-slow-cases", action="store_true", help="leave out the cases that wait for seconds")
    group.addoption(
        "--start",
        metavar="COMMAND",
        help="start the broker with this command; {port} is its port, {data} a directory kept across restarts."
        " With --nodes, it also gets {id}, {ports} and {peer_ports}",
    )
    group.addoption(
        "--reference",
        nargs="?",
        const=NEWEST,
        metavar="VERSION",
        help=f"start Apache Kafka ({', '.join(VERSIONS)})",
    )
    group.addoption(
        "--emulate", metavar="VERSION", help="make pykbroker emulate this Kafka release, such as 3.9"
    )
    group.addoption(
        "--races", action="store_true", help="start pykbroker with --races, to find missing waits"
    )
    group.addoption("--construct", action="store_true", help="start pykbroker with pykbroker.codec=construct")
    group.addoption("--peer", choices=sorted(PEERS), help="start another Kafka-compatible broker")
    group.addoption(
        "--nodes", type=int, default=1, help="number of brokers in the cluster that the suite starts"
    )
    group.addoption(
        "--allow-cluster-changes",
        action="store_true",
        help="with --bootstrap, also run the cases that could change foreign topics or the whole cluster",
    )
    group.addoption(
        "--clients",
        default="python",
        metavar="python|all|NAME,NAME",
        help="client libraries for the scenarios in clients/; non-Python clients are built on first use",
    )
    group.addoption(
        "--leader-kills",
        type=int,
        default=1,
        metavar="N",
        help="number of leaders to kill in turn while clients run; requires --nodes 3",
    )
    plugin.add_options(group)
    time_limits.add_options(group)


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(plugin, "conformance")
    time_limits.configure(config)
    is_main_process = not hasattr(config, "workerinput") and not config.getoption("collectonly")
    value = config.getoption("--bootstrap")
    if value:
        config.option.bootstrap = address = normalize_address(value)
        if is_main_process:
            check_reachable(address)
            check_describable(address, config.getoption("--command-config"))
            reporter = config.pluginmanager.get_plugin("conformance-reporter")
            config.pluginmanager.register(Watchdog(address, reporter), "conformance-lifeline")
    for option in ("--emulate", "--races", "--construct"):
        if config.getoption(option) and any(map(config.getoption, OTHER_BROKERS)):
            raise pytest.UsageError(f"{option} applies only to pykbroker: omit {', '.join(OTHER_BROKERS)}")
    command, nodes = config.getoption("--start"), config.getoption("--nodes")
    if nodes < 1 or (nodes > 1 and (value or config.getoption("--peer"))):
        raise pytest.UsageError(f"--nodes {nodes}: give 1 or more, for pykbroker, --reference or --start")
    if (
        command
        and is_main_process
        and (problem := check_start_command(command, lambda address: BrokerInfo(address).describe(), nodes))
    ):
        raise pytest.UsageError(problem)
    if config.getoption("--credentials"):
        load_credentials(config.getoption("--credentials"))
    try:
        drivers.select_drivers(config.getoption("--clients"))
    except ValueError as error:
        raise pytest.UsageError(f"--clients: {error}") from None
    if config.getoption("--known-failures"):
        listed = load_known_failures(config.getoption("--known-failures"))
        config.pluginmanager.register(UnmatchedFailures(config, listed))


def load_known_failures(value: str) -> dict[str, str]:
    try:
        return known_failures.read(Path(value))
    except (OSError, ValueError) as error:
        raise pytest.UsageError(f"--known-failures {value}: {error}") from None


def load_credentials(value: str) -> tuple[dict[str, Account], str | None]:
    try:
        return read_credentials(Path(value))
    except (OSError, ValueError) as error:
        raise pytest.UsageError(f"--credentials {value}: {error}") from None


def normalize_address(value: str) -> str:
    """Return the first address of a bootstrap list as HOST:PORT. The host defaults to 127.0.0.1."""
    first = value.split(",")[0].strip()
    host, _, port = first.rpartition(":")
    if not port.isdecimal() or not 0 < int(port) < 65536:
        raise pytest.UsageError(f"--bootstrap {value}: not HOST:PORT, such as localhost:9092")
    return f"{host or '127.0.0.1'}:{port}"


def check_reachable(address: str) -> None:
    """Report an unreachable broker once, instead of failing every check."""
    host, _, port = address.rpartition(":")
    try:
        socket.create_connection((host.strip("[]"), int(port)), CONNECT_TIMEOUT_S).close()
    except OSError as error:
        raise pytest.UsageError(f"--bootstrap {address}: cannot connect to the broker: {error}") from None


def check_describable(address: str, command_config: str | None) -> None:
    """Report an invalid ApiVersions or Metadata response once, instead of failing every check."""
    try:
        connector = connector_from_settings(command_config) if command_config else None
        BrokerInfo(address, connector=connector).describe()
    except (AssertionError, OSError, StartError) as error:
        raise pytest.UsageError(
            f"--bootstrap {address}: ApiVersions or Metadata fails, which every check needs: {error}"
        ) from None


CONNECT_TIMEOUT_S = 10.0

_broker: Broker | None = None
PROFILE_BROKER = pytest.StashKey[BrokerProcess]()


def _make_broker(config: pytest.Config, work_dir: Path, profile: str | None = None) -> Broker:
    if address := config.getoption("--bootstrap"):
        return (SecuredExternalBroker if config.getoption("--command-config") else ExternalBroker)(address)
    nodes = config.getoption("--nodes")
    if command := config.getoption("--start"):
        return make_command_broker(command, work_dir, nodes)
    overrides = observable.profile(profile) if profile else {}
    if version := config.getoption("--reference"):
        if nodes > 1:
            return KafkaCluster(work_dir, version, RACKS, is_observable=True, count=nodes)
        return VERSIONS[version](work_dir, overrides, is_observable=True)
    if peer := config.getoption("--peer"):
        return PEERS[peer](work_dir)
    release = config.getoption("--emulate")
    emulation = {"pykbroker.emulate": release} if release else {}
    emulation |= {"pykbroker.races": "true"} if config.getoption("--races") else {}
    emulation |= {"pykbroker.codec": "construct"} if config.getoption("--construct") else {}
    if nodes > 1:
        return PykbrokerCluster(
            work_dir, pykbroker_settings() | RACKS | emulation, nodes, observable.PROTOCOLS
        )
    settings = observable.with_overrides(pykbroker_settings("single broker"), overrides) | emulation
    return PykbrokerProcess(work_dir, settings, protocols=observable.PROTOCOLS)


def pykbroker_settings(*extra_sections: str) -> dict[str, str]:
    settings = observable.settings(*PYKBROKER_SECTIONS, *extra_sections).items()
    return {name: value for name, value in settings if not name.startswith(GENERATED_SETTINGS)}


@pytest.fixture(scope="session")
def running_broker(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Broker]:
    """Start the broker for the session. Tests use `broker`, which restarts it if an earlier test left it stopped."""
    global _broker
    broker = _make_broker(request.config, tmp_path_factory.mktemp("broker"))
    broker.start()
    _broker = broker
    yield broker
    _broker = None
    broker.close()


def _describe_broker(config: pytest.Config, broker: Broker) -> BrokerInfo:
    broker_info = BrokerInfo(broker.bootstrap, broker.name, given_line=config.getoption("--line"))
    broker_info.broker_version = broker.version
    broker_info.started_by = config.getoption("--start")
    if isinstance(broker, SecuredExternalBroker):
        broker_info.client_settings = read_client_settings(config.getoption("--command-config"))
        broker_info.connector = connector_from_settings(broker_info.client_settings)
    credentials = config.getoption("--credentials")
    if isinstance(broker, OBSERVABLE_BROKERS):
        credentials = credentials or observable.CREDENTIALS
    if credentials:
        broker_info.accounts, broker_info.ca_file = load_credentials(credentials)
    if isinstance(broker, OBSERVABLE_BROKERS):
        broker_info.listeners |= broker.listeners
        broker_info.ca_file = str(broker.ca_file)
    broker_info.listeners |= dict(value.split("=", 1) for value in config.getoption("--listener"))
    broker_info.is_exclusive = not isinstance(broker, ExternalBroker)
    ensure_scram_users(broker_info)
    return broker_info


@pytest.fixture(scope="session")
def running_broker_info(request: pytest.FixtureRequest, running_broker: Broker) -> Iterator[BrokerInfo]:
    config = request.config
    broker_info = config.stash[BROKER_INFO] = _describe_broker(config, running_broker)
    broker_info.describe()
    broker_info.description["options"] = rerun_options(config.getoption)
    if config.getoption("--allow-cluster-changes"):
        broker_info.description["allows_cluster_changes"] = True
    elif isinstance(running_broker, ExternalBroker):
        protect_foreign_resources(broker_info)
    yield broker_info
    if isinstance(running_broker, ExternalBroker):
        clean_up(broker_info)


@pytest.fixture(scope="session")
def profile_brokers(
    pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[ProfileBrokers]:
    brokers = ProfileBrokers(
        lambda profile: _make_broker(pytestconfig, tmp_path_factory.mktemp(profile), profile),
        partial(_describe_broker, pytestconfig),
    )
    yield brokers
    brokers.close()


@pytest.fixture
def broker_info(
    request: pytest.FixtureRequest, running_broker_info: BrokerInfo, broker: Broker
) -> BrokerInfo:
    """Return the facts about the broker under test, and make sure that the broker is running.

    A case with a profile gets another broker, if the suite can configure one.
    """
    case = case_of(request.node)
    if case is None or case.profile is None or not isinstance(broker, PykbrokerProcess | ApacheKafka):
        return running_broker_info
    request.node.stash[PROFILE_BROKER], broker_info = request.getfixturevalue("profile_brokers").get(
        case.profile
    )
    return broker_info


@pytest.fixture
def broker(running_broker: Broker, pytestconfig: pytest.Config) -> Broker:
    """Return the running broker. If it is `owned`, a test can stop, kill and restart it."""
    broker_info = pytestconfig.stash.get(BROKER_INFO, None)
    if isinstance(running_broker, BrokerProcess) and not running_broker.running:
        running_broker.start()
        if broker_info is not None:
            broker_info.reset_after_restart(running_broker.bootstrap)
    if broker_info is not None and broker_info.bootstrap != running_broker.bootstrap:
        broker_info.reset_after_restart(running_broker.bootstrap)  # A test restarted it on another port.
    return running_broker


@pytest.fixture
def own_broker(broker: Broker, request: pytest.FixtureRequest) -> BrokerProcess:
    """Return the broker for a test that stops or kills it."""
    if isinstance(broker, Cluster):
        pytest.skip(
            "requires a single broker; clients/test_leader_failover.py kills the brokers of a cluster"
        )
    if not isinstance(broker, BrokerProcess):
        pytest.skip(CANNOT_RESTART)
    if case_of(request.node) is not None:
        request.getfixturevalue("broker_info")  # It starts the broker of the case's profile.
    return request.node.stash.get(PROFILE_BROKER, broker)


@pytest.fixture
def new_broker_info(
    own_broker: BrokerProcess, pytestconfig: pytest.Config, tmp_path: Path
) -> Iterator[BrokerInfo]:
    """Start another broker like `own_broker`, without any data."""
    command = pytestconfig.getoption("--start")
    if command and "{data}" not in command:
        reason = "the --start command has no {data}, so a second broker could use the first one's files"
        raise NotObservable(reason, _use_item_location=True)
    with closing(_make_broker(pytestconfig, tmp_path)) as new_broker:
        try:
            new_broker.start()
        except StartFailed:
            if not command:
                raise
            reason = "the --start command cannot start a second broker, for example because of a fixed port"
            raise NotObservable(reason, _use_item_location=True) from None
        yield BrokerInfo(new_broker.bootstrap, given_line=pytestconfig.getoption("--line"), is_exclusive=True)


@pytest.fixture
def own_cluster(broker: Broker, broker_info: BrokerInfo) -> Cluster:
    """Return the cluster if the suite started it. A test that kills a broker must restart it."""
    if isinstance(broker, Cluster):
        return broker
    raise NotObservable(
        Brokers(3).lack(broker_info) or "the suite cannot kill brokers that it did not start",
        _use_item_location=True,
    )


@pytest.fixture
def fresh_name() -> Callable[[str], str]:
    """Return a function that generates topic and group names, unique across tests, workers and runs."""
    return unique_name


def is_slow(item: pytest.Item) -> bool:
    case = case_of(item)
    return case is not None and case.slow


def running_order(item: pytest.Item) -> tuple[bool, bool, bool, bool, str]:
    """Return a test's sort key.

    Tests from other directories run first, so that the broker is not idle meanwhile. Restart tests run next: later the
    broker has thousands of topics, with which Kafka takes half a minute to start. The slow cases follow, so that the other
    workers have checks to run while they wait. The hostile cases run last, because they may crash the broker.
    """
    restarts = not {"own_broker", "outages"}.isdisjoint(getattr(item, "fixturenames", ()))
    case = case_of(item)
    is_hostile = kind_of(item.nodeid) == "hostile"
    return (
        HERE in item.path.parents,
        is_hostile,
        not restarts,
        not is_slow(item),
        (case and case.profile) or "",
    )


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    for module in {item.getparent(pytest.Module) for item in items}:  # Marking each check would be slow.
        if module is not None and HERE in module.path.parents:
            for warning in LIBRARY_WARNINGS:
                module.add_marker(pytest.mark.filterwarnings(warning))
    if config.getoption("--no-slow-cases"):
        config.hook.pytest_deselected(items=[item for item in items if is_slow(item)])
        items[:] = [item for item in items if not is_slow(item)]
    items.sort(key=running_order)
    others = [config.getoption(option) for option in OTHER_BROKERS]
    value = config.getoption("--known-failures")
    if value or not any(others):
        known_failures.mark(items, load_known_failures(value or str(HERE / "known_failures.txt")))
        if config.getoption("--emulate"):
            known_failures.mark(items, load_known_failures(str(HERE / "known_failures_emulated.txt")))


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item) -> Iterator[None]:
    """Let the workers take turns, if they share a broker whose defaults a case may change."""
    config = item.config
    shares_broker = hasattr(config, "workerinput") and config.getoption("--bootstrap")
    if not shares_broker or not config.getoption("--allow-cluster-changes"):
        return (yield)
    case = case_of(item)
    is_alone = case is not None and any(isinstance(need, Alone) for need in case.needs)
    with turn(Path(config.getoption("basetemp")).parent, is_alone):
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> Iterator[None]:
    report = yield
    broker = item.stash.get(PROFILE_BROKER, _broker)
    if report.failed and broker is not None and not isinstance(broker, ExternalBroker):
        report.sections.append((f"log of {broker.name} at {broker.bootstrap}", broker.log()))
        if isinstance(broker, BrokerProcess) and "own_broker" not in getattr(item, "fixturenames", ()):
            report.broker_ended = describe_exit(broker)  # Read by frame/plugin.py.
    return report


def describe_exit(broker: BrokerProcess) -> str:
    """Describe how the broker exited, or return "" if it is healthy.

    A hung third-party broker is killed, so that the next check restarts it.
    """
    is_foreign = isinstance(broker, (CommandBroker, *PEERS.values()))
    if is_foreign and broker.running and not broker.is_ready() and not broker.exits_within(within_s=1.0):
        broker.kill9()
        return "the broker hung and was killed"
    return broker.exit_description
