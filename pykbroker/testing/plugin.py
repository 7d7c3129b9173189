"""The pytest plugin, which provides fixtures with a real broker. pytest finds it through an entry point.

One broker serves the entire session, or each pytest-xdist worker, and is cleared before each test in a millisecond or
two. The report of a failed test lists the clients' requests, and pytest adds the broker's log.

pytest imports this module in every project that has pykbroker installed, so it imports nothing heavy itself, and it loads
in any version of pytest. The hooks that need a recent one are in plugin_resets.py and plugin_hooks.py.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from inspect import signature
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar

import pluggy
import pytest

from pykbroker import testing
from pykbroker.base.installation.name_clashes import describe_clash

if TYPE_CHECKING:
    from pykbroker.testing.broker import Broker
    from pykbroker.testing.cluster import Cluster

T = TypeVar("T")

PACKAGES = ("pykbroker", "wire", "zk")

MARKER = (
    "kafka(settings, sasl, tls, users, emulate, races, brokers): give this test its own broker, with these Kafka settings,"
    " this authentication, the behavior of this Kafka release, and Kafka's races;"
    " brokers is the size of kafka_cluster"
)
SECURITY_ARGUMENTS = ("sasl", "tls", "users")
EMULATE = "pykbroker.emulate"
RACES = "pykbroker.races"
RACES_HELP = "make Kafka's races happen every time in the Kafka fixtures, to find missing waits"

strictness: bool | None = False
"""The session's `kafka_strict`, which mistakes.py reads."""


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    disable_assert_rewriting(pluginmanager)
    parser.addini(
        "kafka_settings", "NAME=VALUE lines: settings of the broker of the Kafka fixtures", "linelist"
    )
    parser.addini(
        "kafka_records",
        "folders and files with the topics, schemas and records that each test starts with",
        "args",
    )
    parser.addini(
        "kafka_records_partitioner", "how a key of kafka_records chooses its partition: murmur2 or crc32"
    )
    parser.addini("kafka_emulate", "the Apache Kafka release that the Kafka fixtures emulate, such as 3.9")
    parser.addini("kafka_races", RACES_HELP, "bool", False)
    parser.addini(
        "kafka_strict",
        "true fails a test for a likely mistake such as a misspelled setting; false lets a test pass that checks nothing",
        "bool",
        None,
    )
    parser.addini(
        "kafka_always_reset",
        "reset kafka_session_broker before every test, also without kafka_broker",
        "bool",
        False,
    )
    parser.addini(
        "kafka_export",
        "environment variables that get the address of kafka_session_broker before conftest.py is imported",
        "args",
    )
    parser.addoption("--kafka-races", action="store_true", help=RACES_HELP)


def disable_assert_rewriting(pluginmanager: pytest.PytestPluginManager) -> None:
    """Exclude pykbroker's packages from assertion rewriting, which pytest applies to all packages that ship a plugin.

    The only public opt-out is a marker in each module's docstring. Rewriting would compile the entire broker at its
    first start, in several threads at once, which causes a SystemError on Python 3.11.
    """
    hook = pluginmanager.rewrite_hook
    with suppress(AttributeError):  # These are private attributes of pytest.
        hook._must_rewrite.difference_update(PACKAGES)  # type: ignore[attr-defined]
        hook._marked_for_rewrite_cache.clear()  # type: ignore[attr-defined]


@pytest.hookimpl(hookwrapper=True)  # The old style of wrapper, which every version of pluggy has.
def pytest_load_initial_conftests(early_config: pytest.Config) -> Iterator[None]:
    """Export the address before `conftest.py` and other plugins import a project's settings."""
    with suppress(pytest.UsageError):  # `pytest_configure` reports it, since such a wrapper must not raise.
        export_address(early_config)
    yield


def export_address(config: pytest.Config) -> Broker | None:
    """Start the session broker if `kafka_export` asks for its address and it has not started, and return it."""
    names = config.getini("kafka_export")
    if not names:
        return None
    if (reason := explain_old_pytest()) is not None:
        raise pytest.UsageError(reason)
    new_broker = testing.Broker
    from pykbroker.testing import plugin_session  # noqa: PLC0415

    if plugin_session.EXPORT not in config.stash:
        plugin_session.export(config, names, partial(new_broker, settings_of(config)))
    return config.stash[plugin_session.EXPORT].broker


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", MARKER)
    if (exported := export_address(config)) is not None:
        from pykbroker.testing.plugin_session import report_export  # noqa: PLC0415

        report_export(config)
    if explain_old_pytest() is None:
        from pykbroker.testing import plugin_hooks  # noqa: PLC0415
        from pykbroker.testing.plugin_resets import RESETS, Resets  # noqa: PLC0415

        config.stash[RESETS] = Resets(config.getini("kafka_always_reset"), exported)
        config.pluginmanager.register(config.stash[RESETS], "pykbroker.testing.plugin_resets")
        # `import_plugin` would warn if the module is already imported, as it is for pyfakefs (patches.py).
        config.pluginmanager.register(plugin_hooks)
    config.add_cleanup(partial(set_strictness, strictness))  # pytester runs a session within another one.
    set_strictness(strictness_of(config))
    if strictness:
        config.addinivalue_line("filterwarnings", "error::pykbroker.testing.KafkaTestWarning")


def set_strictness(value: bool | None) -> None:
    global strictness
    strictness = value


def strictness_of(config: pytest.Config) -> bool | None:
    """Return `kafka_strict`, or None if it is not set. pytest before 8.0 replaces a default of None with a list."""
    value = config.getini("kafka_strict")
    return value if isinstance(value, bool) else None


def explain_old_pytest() -> str | None:
    """Return why the fixtures cannot work with the installed pytest, if that is so."""
    if hasattr(pytest, "StashKey") and "wrapper" in signature(pytest.hookimpl).parameters:
        return None
    return (
        f"pykbroker's fixtures need pytest 7.0 and pluggy 1.2 or later, but this is pytest {pytest.__version__} with"
        f" pluggy {pluggy.__version__}; upgrade them, or use pykbroker.testing.Broker in a fixture of your own"
    )


def load_broker() -> type[Broker]:
    """Import the test API, or fail the test if it cannot work here. Each fixture calls this before its other imports."""
    __tracebackhide__ = True
    if (reason := explain_old_pytest()) is not None:
        pytest.fail(reason, pytrace=False)
    return testing.Broker


def pytest_report_header() -> str | None:
    """Warn if the project has its own `wire` or `zk` module."""
    clash = describe_clash()
    return clash and f"pykbroker: {clash}"


@pytest.fixture(scope="session")
def kafka_session_broker(request: pytest.FixtureRequest) -> Iterator[Broker]:
    """The `Broker` that `kafka_broker` reuses, for fixtures with a class, module or session scope.

    What such a fixture sets up lasts as long as the fixture: topics with their settings, users, ACLs, schemas and running
    consumers. `Broker.share` declares the topics and groups that appear later. Its faults end at the next reset.

    Once such a fixture has read `schema_registry_url`, a reset only soft-deletes the schemas of earlier tests. A schema
    ID that a shared serializer has cached therefore stays valid, and IDs and versions do not restart at 1.

    When a new member joins a group that `share` has not declared, the broker also makes the group's old members rejoin.
    They may be consumers that an earlier test forgot to close, and would otherwise keep their partitions.

    This fixture resets nothing: only a test that uses `kafka_broker` starts without records. The ini option
    `kafka_always_reset = true` resets the broker before every test. The ini option `kafka_export` names environment
    variables that get its address before `conftest.py` is imported.
    """
    new_broker = load_broker()
    config = request.config
    from pykbroker.testing import plugin_session  # noqa: PLC0415

    broker = export_address(config)
    if broker is None:
        broker = start_or_fail(lambda: plugin_session.start(config, partial(new_broker, settings_of(config))))
    yield broker
    broker.warn_of_mistakes()
    plugin_session.release(broker)


@pytest.fixture
def kafka_broker(request: pytest.FixtureRequest) -> Iterator[Broker]:
    """A running `Broker` that is reset before the test's function-scoped fixtures. Clients use its `bootstrap_servers`.

    `@pytest.mark.kafka(settings=, sasl=, tls=, users=, emulate=, races=)` on a test, class or module gives each such
    test its own broker with these arguments. The ini options `kafka_settings` (NAME=VALUE lines), `kafka_emulate` and
    `kafka_races`, and the option `--kafka-races`, apply to all fixtures. In pytest.ini, put each setting and each comment
    on its own line.

    The ini option `kafka_records` names folders and files like `pykbroker dev --records`. Each test of any fixture starts
    with their topics, schemas and records. `kafka_records_partitioner = crc32` places keys as confluent-kafka does.

    A test fails if a fault had no effect, if `records` read a topic that never existed, or if `wait_consumed`
    returned although nothing was consumed. `kafka_strict = false` makes these warnings, and `true` fails for
    other likely mistakes too.
    """
    new_broker = load_broker()
    marker_arguments = merge_markers(request.node)
    if marker_arguments is None:
        shared = request.getfixturevalue("kafka_session_broker")
        if not issubclass(type(shared), new_broker):
            pytest.fail(
                "kafka_broker needs a Broker, but the project has overridden kafka_session_broker",
                pytrace=False,
            )
        if shared.harness.is_forked:
            with shared.copy_after_fork() as broker, broker.harness.testing(request.node.nodeid):
                yield broker
        else:
            from pykbroker.testing.plugin_resets import RESETS  # noqa: PLC0415

            request.config.stash[RESETS].hand_over(request.node, shared)
            yield shared
    elif marker_arguments.brokers not in (None, 1) and "kafka_cluster" not in request.fixturenames:
        pytest.fail(
            "@pytest.mark.kafka(brokers=...) needs the fixture kafka_cluster, not kafka_broker", pytrace=False
        )
    else:
        settings = with_marker(settings_of(request.config), marker_arguments)
        with start_or_fail(lambda: new_broker(settings, **marker_arguments.security)) as broker:
            load_records(request.config, broker)
            yield broker


@pytest.fixture
def kafka_cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """A new `Cluster` for each test. It takes the marker of `kafka_broker`, and has three brokers, or `brokers=`."""
    load_broker()
    marker_arguments = merge_markers(request.node) or MarkerArguments({}, {})
    settings = with_marker(settings_of(request.config), marker_arguments)
    count = 3 if marker_arguments.brokers is None else marker_arguments.brokers
    with start_or_fail(lambda: testing.Cluster(count, settings, **marker_arguments.security)) as cluster:
        load_records(request.config, cluster.brokers[0])
        yield cluster


@pytest.fixture
def kafka_topic(kafka_broker: Broker, request: pytest.FixtureRequest) -> str:
    """The name of a new topic with one partition on `kafka_broker`."""
    if not hasattr(kafka_broker, "create_topic"):
        kind = type(kafka_broker)
        pytest.fail(
            "kafka_topic needs pykbroker's kafka_broker, but another plugin or the project defines that fixture too"
            f" (it gave a {kind.__module__}.{kind.__qualname__}); to select pykbroker's, add"
            " `from pykbroker.testing.plugin import kafka_broker` to the test module",
            pytrace=False,
        )
    name = "".join(c if (c.isascii() and c.isalnum()) or c in "._-" else "-" for c in request.node.name)
    name = name[:200].strip("-.") or "topic"
    kafka_broker.create_topic(name)
    return name


def load_records(config: pytest.Config, broker: Broker) -> None:
    from pykbroker.testing import plugin_records  # noqa: PLC0415

    start_or_fail(lambda: plugin_records.load(config, broker))


def settings_of(config: pytest.Config) -> dict[str, str]:
    """Return the broker settings that pytest.ini or pyproject.toml gives to all fixtures."""
    # TOML needs the quotes, and an ini file keeps them.
    version = config.getini("kafka_emulate").strip("\"'")
    # Before conftest.py is imported, only the second has the options.
    namespaces = (config.option, config.known_args_namespace)
    has_races_option = any(getattr(namespace, "kafka_races", False) for namespace in namespaces)
    has_races = config.getini("kafka_races") or has_races_option
    settings = listed_settings(config)
    if version:
        settings[EMULATE] = version
    if has_races:
        settings[RACES] = "true"
    return settings


def listed_settings(config: pytest.Config) -> dict[str, str]:
    lines = config.getini("kafka_settings")
    if not lines:
        return {}
    from pykbroker.config.normalization import normalize_value  # noqa: PLC0415
    from pykbroker.errors import ConfigError  # noqa: PLC0415

    settings = {}
    for line in lines:
        name, equals, value = line.partition("=")
        if not equals:
            raise pytest.UsageError(f"kafka_settings: {line!r} is not NAME=VALUE")
        try:
            settings[name.strip()] = normalize_value(name.strip(), value.strip(), str(config.inipath))
        except ConfigError as error:
            raise pytest.UsageError(f"kafka_settings: {error}") from None
    return settings


class MarkerArguments(NamedTuple):
    """The merged arguments of a test's markers. `security` holds `sasl`, `tls` and `users`."""

    settings: dict[str, str]
    security: dict[str, Any]
    brokers: int | None = None


def with_marker(settings: Mapping[str, str], marker: MarkerArguments) -> dict[str, str]:
    """Return the settings with those of a marker, whose broker ID replaces the other under either of its names."""
    from pykbroker.testing.settings import ID_SETTINGS  # noqa: PLC0415

    replaced = ID_SETTINGS if marker.settings.keys() & ID_SETTINGS else ()
    return {name: value for name, value in settings.items() if name not in replaced} | marker.settings


def merge_markers(item: pytest.Item) -> MarkerArguments | None:
    """Merge the `kafka` markers of a test, its class and its module. Return None if there are none."""
    markers = list(item.iter_markers("kafka"))
    if not markers:
        return None
    from pykbroker.testing.arguments import stringify_settings  # noqa: PLC0415

    merged = MarkerArguments({}, {})
    for marker in reversed(markers):  # The closest marker wins.
        given: Mapping[str, object] = marker.kwargs.get("settings", {})
        unknown = marker.kwargs.keys() - {"settings", "emulate", "races", "brokers", *SECURITY_ARGUMENTS}
        if marker.args or unknown or not isinstance(given, Mapping):
            pytest.fail(
                "@pytest.mark.kafka takes settings={...}, sasl=..., tls=..., users={...}, emulate=...,"
                " races=... and brokers=..., and nothing else",
                pytrace=False,
            )
        merged.settings.update(stringify_settings(given))
        named = {EMULATE: marker.kwargs.get("emulate"), RACES: marker.kwargs.get("races")}
        merged.settings.update(stringify_settings(named))
        merged.security.update(
            {name: marker.kwargs[name] for name in SECURITY_ARGUMENTS if name in marker.kwargs}
        )
        merged = merged._replace(brokers=marker.kwargs.get("brokers", merged.brokers))
    return merged


def start_or_fail(make: Callable[[], T]) -> T:
    """Call `make`. If the test's settings are invalid, fail the test with the cause and without a traceback."""
    from pykbroker.errors import StartError  # noqa: PLC0415
    from pykbroker.testing.mistakes import KafkaTestWarning  # noqa: PLC0415

    try:
        return make()
    except (StartError, ValueError, KafkaTestWarning) as error:
        cause = error
    pytest.fail(f"cannot start a broker with this test's settings: {cause}", pytrace=False)
