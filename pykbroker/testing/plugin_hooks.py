"""The pytest plugin's hooks, which warn about a test's mistakes and add the broker's view to the report of a failure.

They run in every test of a project, whatever its fixtures are. So they recognize a broker by its type and never by a
fixture's name, and an error in them never fails a test or ends the run.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Collection, Generator
from contextlib import suppress
from functools import partial
from inspect import signature
from itertools import groupby
from typing import TYPE_CHECKING, Any

import pytest

from pykbroker.testing.plugin_resets import RESETS, SESSION_FIXTURE, fixtures_of, is_broker

if TYPE_CHECKING:
    from pykbroker.testing.broker import Broker
    from pykbroker.testing.requests import Request, Requests

MAX_REPORT_LINES = 100
MAX_REPORT_REQUESTS = 1000
MAX_LINE_CHARS = 500
SECTION_TITLE = "Kafka requests"
RECORD_APIS = ("Produce", "Fetch", "ShareFetch")
TOPIC_NAME = re.compile(r"[\w.-]+")
PRODUCE_COUNT: pytest.StashKey[int] = pytest.StashKey()  # That of the shared broker before the test.
HAS_MARKER_WARNING: pytest.StashKey[bool] = pytest.StashKey()
ANYIO_HINT = """\
anyio also runs this test on Trio, which pykbroker installs. If your code needs asyncio, define anyio_backend in conftest.py:

    @pytest.fixture(scope="session")
    def anyio_backend():
        return "asyncio"
"""


@pytest.hookimpl(wrapper=True, trylast=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, None, None]:
    """Warn about the likely mistakes of a test that has passed."""
    __tracebackhide__ = True
    shared = item.config.stash[RESETS].broker
    if shared is not None and any(each is not shared for each in fixtures_of(item)):
        item.stash[PRODUCE_COUNT] = produce_count(shared)
    yield
    shared = item.config.stash[RESETS].broker
    if shared is None and not fixtures_of(item):
        return
    from pykbroker.testing.mistakes import (  # noqa: PLC0415
        KafkaTestWarning,
        report_nothing_checked,
        warn,
        with_exemption_hint,
    )

    try:
        reports = [partial(report_nothing_checked, *each) for each in final_mistakes_of(item)]
        reports += [partial(warn, *each) for each in mistakes_of(item)]
        reports += [
            partial(each.harness.issue_warnings, location_of(item)) for each in reporting_brokers(item)
        ]
    except Exception as error:
        reports = [partial(warn, f"pykbroker cannot check this test for mistakes: {error!r}", may_fail=False)]
    failures = []
    for report in reports:
        try:
            report()
        except KafkaTestWarning as warning:
            failures.append(f"KafkaTestWarning: {with_exemption_hint(str(warning))}")
    if failures:
        pytest.fail("\n".join(failures), pytrace=False)


def signature_of(item: pytest.Item) -> Collection[str]:
    """Return the names of a test's own parameters."""
    with suppress(TypeError, ValueError):
        return signature(item.function).parameters if isinstance(item, pytest.Function) else ()
    return ()


def location_of(item: pytest.Item) -> tuple[str, int]:
    return str(item.path), (item.location[1] or 0) + 1


def final_mistakes_of(item: pytest.Item) -> list[tuple[str, tuple[str, int]]]:
    """Return the reasons why a test has checked nothing, each with its file and line."""
    return [mistake for fixture in fixtures_of(item) for mistake in fixture.find_mistakes()]


def mistakes_of(item: pytest.Item, has_failed: bool = False) -> list[tuple[str, tuple[str, int]]]:
    """Return the likely mistakes in a test's records and its choice of fixtures, each with its file and line."""
    ours = fixtures_of(item)
    found = [mistake for fixture in ours for mistake in fixture.find_likely_mistakes()]
    if not isinstance(item, pytest.Function) or not ours:
        return found
    names = {name for name, value in item.funcargs.items() if any(value is each for each in ours)}
    requested = signature_of(item)
    has_broker_and_cluster = names >= {"kafka_broker", "kafka_cluster"}
    is_broker_only_for_topic = "kafka_topic" in item.funcargs and "kafka_broker" not in requested
    if has_broker_and_cluster and is_broker_only_for_topic:
        message = (
            "kafka_topic is on kafka_broker, not on kafka_cluster; call kafka_cluster.create_topic instead"
        )
        found.append((message, location_of(item)))
    is_session_only = "kafka_session_broker" in names and not names & {"kafka_broker", "kafka_cluster"}
    if is_session_only and (reason := explain_unused_marker(item, has_failed)):
        found.append((reason, location_of(item)))
    exported = item.config.stash[RESETS].exported
    shared = item.funcargs[SESSION_FIXTURE] if SESSION_FIXTURE in names else exported
    if exported is not None and shared is not exported:
        message = (
            "kafka_export has the address of pykbroker's own session broker, but the project has overridden"
            " kafka_session_broker; configure the broker with kafka_settings instead"
        )
        found.append((message, location_of(item)))
    if SESSION_FIXTURE not in requested and (reason := explain_two_brokers(item, shared, names, has_failed)):
        found.append((reason, location_of(item)))
    return found


def explain_unused_marker(item: pytest.Item, has_failed: bool) -> str | None:
    """Return a warning if a test that uses only the session broker has the `kafka` marker."""
    markers = [*item.iter_markers("kafka")]
    if not markers:
        return None
    problem = "@pytest.mark.kafka does not affect kafka_session_broker"
    if any(marker.kwargs for marker in markers):
        return f"{problem}; use kafka_broker or kafka_settings"
    # Without arguments, it is probably the project's own marker, which all of its Kafka tests have.
    if not has_failed:
        if HAS_MARKER_WARNING in item.config.stash:
            return None
        item.config.stash[HAS_MARKER_WARNING] = True
    return f"{problem}, but gives a test with kafka_broker its own broker; if it is your project's own marker, rename it"


def explain_two_brokers(
    item: pytest.Function, shared: object, names: set[str], has_failed: bool
) -> str | None:
    """Return a warning if a test checks a broker of its own, while its application seems to use the shared one."""
    name = "kafka_cluster" if "kafka_cluster" in names else "kafka_broker"
    own: Any = item.funcargs[name] if name in names else shared
    if own is shared or not is_broker(shared):
        return None
    knows_address = any(each.harness.is_address_known for each in getattr(own, "brokers", [own]))
    has_produced = produce_count(shared) != item.stash.get(PRODUCE_COUNT, produce_count(shared))
    has_failed_without_address = has_failed and not knows_address
    if not (has_produced or has_failed_without_address):
        return None
    if name == "kafka_cluster":
        cause = "kafka_cluster has its own brokers"
    elif shared.harness.is_forked:
        cause = "a forked test gets its own kafka_broker"
    else:
        cause = "@pytest.mark.kafka gives it its own kafka_broker"
    return (
        f"this test uses two brokers: {cause}, but its application has the address of kafka_session_broker;"
        " use kafka_settings and another marker name, or request kafka_session_broker in the test if you mean both"
    )


def produce_count(broker: Broker) -> int:
    """Return the number of the latest Produce request, which grows with each one."""
    return max(
        (number + 1 for number, each in broker.requests.numbered() if each.api == "Produce"), default=0
    )


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed:
        try:
            if runs_on_trio_by_default(item):
                report.sections.append(("pykbroker and anyio", ANYIO_HINT))
            report.sections += report_sections(item, report.longreprtext)
        except Exception as error:
            report.sections.append((SECTION_TITLE, f"pykbroker cannot report them: {error!r}"))
    return report


def runs_on_trio_by_default(item: pytest.Item) -> bool:
    """Return whether anyio's own fixture, which takes every installed backend, has chosen Trio for a test."""
    fixture_info = getattr(item, "_fixtureinfo", None)
    definitions = getattr(fixture_info, "name2fixturedefs", {}).get("anyio_backend")
    if not definitions or getattr(definitions[-1].func, "__module__", None) != "anyio.pytest_plugin":
        return False
    backend = getattr(item, "funcargs", {}).get("anyio_backend")
    return bool(backend == "trio")


def report_sections(item: pytest.Item, failure: str) -> list[tuple[str, str]]:
    brokers = brokers_of(item)
    sections = []
    notes = [message for message, _ in (*final_mistakes_of(item), *mistakes_of(item, has_failed=True))]
    for broker in reporting_brokers(item):
        notes += broker.harness.notes
        used = {topic for each in requests_of(item, broker) for topic in each.topics}
        used.update(broker.harness.server.metadata.image.topics)
        used.update(TOPIC_NAME.findall("\n".join([failure, *notes])))
        notes += broker.harness.report_lines(used)
    notes += explain_auto_creation(item)
    if notes:
        sections.append(("Kafka warnings", "\n".join(notes)))
    if hits := [hit for _, broker in brokers for hit in broker.race_hits]:
        from pykbroker.races.catalog import explain  # noqa: PLC0415

        sections.append(("Kafka races", "\n".join(explain(hits))))
    return sections + [(title, "\n".join(format_requests(broker.requests))) for title, broker in brokers]


def explain_auto_creation(item: pytest.Item) -> list[str]:
    """Return a line for the topics that a test only looked up, and that Kafka would not have returned at once."""
    brokers = reporting_brokers(item)
    requests = [each for broker in brokers for each in requests_of(item, broker)]
    created = {topic for broker in brokers for topic in _topics_created_at_once(item, broker)}
    if created:
        created -= {topic for each in requests if each.api in RECORD_APIS for topic in each.topics}
        snapshots = filter(None, (broker.harness.try_snapshot() for broker in brokers))
        created -= {topic for each in snapshots for topic, end in each.written.items() if end}
    if not created:
        return []
    noun = "topics" if len(created) > 1 else "topic"
    names = f"{noun} {', '.join(sorted(created))[:MAX_LINE_CHARS]}"
    return [
        f"a Metadata request auto-created the {names}, which this test never used. pykbroker returns such a topic at"
        ' once, whereas Kafka first reports it as missing. Set kafka_emulate = "4.4" in pytest\'s configuration to get'
        " Kafka's response, or set auto.create.topics.enable=false"
    ]


def _topics_created_at_once(item: pytest.Item, broker: Broker) -> set[str]:
    """Return the topics that a test's Metadata requests have auto-created, unless the broker emulates Kafka's error."""
    server = broker.harness.server
    if not server.config.boolean("auto.create.topics.enable") or server.config.behavior.auto_creation_error:
        return set()
    created = set()
    for request in requests_of(item, broker):
        for topic in request.missing_topics:
            was_created = not request.errors or topic in server.metadata.image.topics
            if topic and was_created:
                created.add(topic)
    return created


def brokers_of(item: pytest.Item) -> list[tuple[str, Broker]]:
    """Return the brokers that a test got from a fixture or from KafkaMixin, each with the title of its report section."""
    arguments = getattr(item, "funcargs", None) or {}
    cluster: Any = arguments.get("kafka_cluster")
    is_ours = any(cluster is fixture for fixture in fixtures_of(item))
    if is_ours and not is_broker(cluster):
        return [
            (f"{SECTION_TITLE} to broker {number}", broker) for number, broker in enumerate(cluster.brokers)
        ]
    shared = session_broker_of(item)
    known = (
        arguments.get("kafka_broker"),
        mixin_broker_of(item),
        arguments.get(SESSION_FIXTURE),
        shared if shared is not None and requests_of(item, shared) else None,
    )
    for broker in known:
        if is_broker(broker):
            return [(SECTION_TITLE, broker)]
    return []


def session_broker_of(item: pytest.Item) -> Broker | None:
    """Return the session broker if a test may have used it, if only through its address."""
    resets = item.config.stash[RESETS]
    shared = resets.broker
    test = resets.test
    if shared is None or test is None:
        return None
    is_known = resets.exported or SESSION_FIXTURE in getattr(item, "fixturenames", ())
    may_be_used = is_known or shared in test.reset_brokers or shared.harness.has_report
    return shared if may_be_used else None


def reporting_brokers(item: pytest.Item) -> list[Broker]:
    known = (*(each for _, each in brokers_of(item)), mixin_broker_of(item), session_broker_of(item))
    return [*dict.fromkeys(each for each in known if is_broker(each))]


def mixin_broker_of(item: pytest.Item) -> object:
    return getattr(getattr(item, "instance", None), "kafka_broker", None)


def requests_of(item: pytest.Item, broker: Broker) -> list[Request]:
    """Return the requests that a broker has received during the current test."""
    resets = item.config.stash[RESETS]
    first = resets.test.first_request if resets.test is not None and broker is resets.broker else 0
    return [each for number, each in broker.requests.numbered() if number >= first]


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish() -> None:
    if (closed_ports := sys.modules.get("pykbroker.testing.closed_ports")) is not None:
        closed_ports.listen_until_exit()


def format_requests(requests: Requests) -> list[str]:
    """Return one line per recent client request, with consecutive identical lines merged."""
    rows = []
    clients = [each for each in requests if not each.is_from_broker]
    for text, same in groupby(map(repr, clients[-MAX_REPORT_REQUESTS:])):
        count = len(list(same))
        rows.append(text[:MAX_LINE_CHARS] + (f" {count} times" if count > 1 else ""))
    return rows[-MAX_REPORT_LINES:] or ["none"]
