"""The pytest hooks that decide when the session broker is reset. docs/testing/testing.md has the specification.

A test *resets* if it uses `kafka_broker` without a marker, or if the ini option `kafka_always_reset` is set.

1. Such a test resets the broker before its first function-scoped fixture.
2. A fixture with a wider scope must not see what another test has left. So the broker is also reset before it, if the
   coming test or the last one resets. The exception is that a test without a reset has written something since.
3. pytest does not reveal a `getfixturevalue("kafka_broker")` in advance. The reset then comes late, and says so.

tests/programs/fixture_suites checks these rules against a model, with generated suites.
"""

from __future__ import annotations

import sys
from collections.abc import Generator
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Any, TypeGuard

import pytest

if TYPE_CHECKING:
    from pykbroker.testing.broker import Broker
    from pykbroker.testing.client_isolation.wider_fixtures import Snapshot, WiderFixture
    from pykbroker.testing.data_api import DataApi

FIXTURE = "kafka_broker"
SESSION_FIXTURE = "kafka_session_broker"
RESETS: pytest.StashKey[Resets] = pytest.StashKey()

LATE_RESET = (
    "kafka_broker was requested with getfixturevalue, so its reset deleted whatever this test and its fixtures had"
    " done until then; make kafka_broker a parameter of the test or of a fixture"
)
FORKED = (
    "kafka_always_reset cannot reset kafka_session_broker from a forked test; use kafka_broker in this test"
)


def is_broker(value: object) -> TypeGuard[Broker]:
    """Return whether a value is a `Broker`. isinstance would evaluate a lazy proxy, and would accept a mock."""
    # No broker exists before its module is imported, and no type is a subclass of an empty tuple.
    broker_class = getattr(sys.modules.get("pykbroker.testing.broker"), "Broker", ())
    return issubclass(type(value), broker_class)


def fixtures_of(item: pytest.Item) -> list[DataApi]:
    """Return the brokers and clusters among a test's fixtures, including the project's own fixtures."""
    if "pykbroker.testing.broker" not in sys.modules:
        return []
    from pykbroker.testing.data_api import DataApi  # noqa: PLC0415

    fixtures = getattr(item, "funcargs", None) or {}
    # isinstance would evaluate a lazy proxy, and would accept a mock.
    return [fixture for fixture in fixtures.values() if issubclass(type(fixture), DataApi)]


def uses_our_fixture(item: pytest.Item) -> bool:
    """Return whether a test is known to get the session broker from `kafka_broker`, which a project may override."""
    fixture_info = getattr(item, "_fixtureinfo", None)
    definitions = getattr(fixture_info, "name2fixturedefs", {})
    if FIXTURE not in getattr(item, "fixturenames", ()) or item.get_closest_marker("kafka"):
        return False
    for definition in reversed(definitions.get(FIXTURE, ())):
        if getattr(definition.func, "__module__", None) == "pykbroker.testing.plugin":
            return True
        if FIXTURE not in definition.argnames:
            break
    return False


@dataclass
class CurrentTest:
    """The test that pytest is running, from its setup on.

    Attributes:
        resets: It is known in advance to reset.
        reset_brokers: The brokers that were reset for it.
        first_request: The number of the session broker's first request in it.
        before: The session broker before its first function-scoped fixture, if a late reset is possible.
        error: What its reset has raised.
    """

    item: pytest.Item
    resets: bool
    has_wider_setup: bool = False
    is_in_function_scope: bool = False
    reset_brokers: list[Broker] = field(default_factory=list)
    first_request: int = 0
    before: Snapshot | None = None
    error: BaseException | None = None


class WiderSetup:
    """The setup of one fixture with a wider scope, which the session broker records."""

    def __init__(self, name: str, request: pytest.FixtureRequest) -> None:
        self._name = name
        self._request = request
        self._recording: tuple[Broker, WiderFixture] | None = None

    def begin(self, broker: Broker, uses_broker: bool) -> None:
        fixture = broker.harness.try_begin_fixture(f"the fixture {self._name}", uses_broker=uses_broker)
        if fixture is not None:
            self._request.addfinalizer(partial(broker.harness.remove_fixture, fixture))
            self._recording = broker, fixture

    def end(self) -> Snapshot | None:
        if self._recording is None:
            return None
        broker, fixture = self._recording
        fixture.after = broker.harness.try_snapshot() or fixture.before
        return fixture.after


class Resets:
    """The plugin of one pytest session.

    Attributes:
        broker: The session broker, once it has started.
        exported: The broker whose address `kafka_export` has published.
    """

    def __init__(self, always_resets: bool, exported: Broker | None) -> None:
        self.broker = self.exported = exported
        self.test: CurrentTest | None = None
        self._always_resets = always_resets
        self._setups: list[WiderSetup] = []
        self._has_leftovers = False  # Of a test that resets.
        self._leftovers: Snapshot | None = None  # What the first test without a reset has found of them.

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> Generator[None, None, None]:
        __tracebackhide__ = True
        if self.test is None and self.exported is not None:  # The collection has ended.
            self.exported.harness.try_end_setups()
        test = self._begin_test(item)
        yield
        self._begin_function_scope(test)
        if test.error is not None:
            raise test.error

    def _begin_test(self, item: pytest.Item) -> CurrentTest:
        self.test = CurrentTest(item, self._always_resets or uses_our_fixture(item))
        if self.broker is not None:
            self.broker.harness.announce_test(item.nodeid)
            self.test.first_request = self.broker.requests.next_number
        return self.test

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(
        self, fixturedef: Any, request: pytest.FixtureRequest
    ) -> Generator[None, Any, Any]:
        """Reset the broker if that is due, and record what a wider fixture sets up. It may know only the address."""
        __tracebackhide__ = True
        if request.scope == "function":
            if self.test is not None:
                self._begin_function_scope(self.test)
                self._reset_mixin(self.test)
            value = yield
        else:
            setup = WiderSetup(fixturedef.argname, request)
            self._reset_for_wider_fixture()
            if self.broker is not None:
                setup.begin(self.broker, SESSION_FIXTURE in fixturedef.argnames)
            self._setups.append(setup)
            try:
                value = yield
            finally:
                self._setups.remove(setup)
                after = setup.end()
            if self.test is not None and self.test.before is not None:  # A late reset keeps this setup.
                self.test.before = after
        if fixturedef.argname == SESSION_FIXTURE and is_broker(value) and value is not self.broker:
            self._adopt(value, request)
        return value

    def _adopt(self, broker: Broker, request: pytest.FixtureRequest) -> None:
        """Begin to watch a session broker that has just started, possibly from a project's own fixture."""
        self.broker = broker
        self._has_leftovers = False
        request.addfinalizer(partial(self._forget, broker))
        if (test := self.test) is not None:
            test.first_request = 0
            broker.harness.announce_test(test.item.nodeid)
            if test.is_in_function_scope:
                self._prepare(test, broker)
        for outer in self._setups:  # They have requested the broker with `getfixturevalue`.
            outer.begin(broker, uses_broker=True)

    def _forget(self, broker: Broker) -> None:
        if self.broker is broker:
            self.broker = self.exported

    def _reset_for_wider_fixture(self) -> None:
        test = self.test
        broker = self.broker
        if test is None or test.reset_brokers:
            return
        is_due = test.resets and not test.has_wider_setup
        test.has_wider_setup = True
        if broker is None or not (is_due or self._has_leftovers):
            return
        self._has_leftovers = False
        if is_due or self._has_only_leftovers(broker):
            broker.harness.try_reset()  # The test's own reset reports a failure.

    def _has_only_leftovers(self, broker: Broker) -> bool:
        """Return whether the tests without a reset have left the broker as they found it (rule 2)."""
        return self._leftovers is None or self._leftovers == broker.harness.try_snapshot()

    def _begin_function_scope(self, test: CurrentTest) -> None:
        if not test.is_in_function_scope:
            test.is_in_function_scope = True
            # What a wider fixture or an earlier test has done is no mistake of this test.
            for each in fixtures_of(test.item):
                each.discard_checks()
            # Different modules may have overridden the fixture with different brokers.
            fixtures = getattr(test.item, "funcargs", None) or {}
            own = fixtures.get(SESSION_FIXTURE)
            if is_broker(own):
                self.broker = own
            if self.broker is not None:
                self._prepare(test, self.broker)

    def _prepare(self, test: CurrentTest, broker: Broker) -> None:
        if broker.harness.is_forked:
            if self._always_resets and not uses_our_fixture(test.item) and self._depends_on_broker(test.item):
                broker.harness.add_warning(FORKED)
        elif test.resets:
            self._try_reset(test, broker)
        else:
            broker.harness.skip_reset()
            is_first = self._has_leftovers and self._leftovers is None
            may_reset_late = "request" in getattr(test.item, "fixturenames", ())
            if is_first or may_reset_late:
                test.before = broker.harness.try_snapshot()
            if is_first:
                self._leftovers = test.before

    def _depends_on_broker(self, item: pytest.Item) -> bool:
        return self.exported is not None or SESSION_FIXTURE in getattr(item, "fixturenames", ())

    def _reset_mixin(self, test: CurrentTest) -> None:
        """Reset the broker of a `KafkaMixin` now, because its `setUp` runs only after the test's fixtures."""
        mixin = getattr(sys.modules.get("pykbroker.testing.case"), "KafkaMixin", ())
        owner = getattr(test.item, "cls", None)
        if not (owner and issubclass(owner, mixin)):
            return
        broker = getattr(owner, FIXTURE, None)
        # If the class setup has left the broker down, `setUp` reports that.
        if is_broker(broker) and broker.harness.try_end_setups():
            self._try_reset(test, broker)

    def _try_reset(self, test: CurrentTest, broker: Broker) -> None:
        """Reset a broker, and keep an error for later. pytest would blame the fixture that it is about to set up."""
        if test.error is None and broker not in test.reset_brokers:
            try:
                self._reset(test, broker)
            except (Exception, pytest.fail.Exception) as error:  # pytest-timeout raises the latter.
                test.error = error

    def _reset(self, test: CurrentTest, broker: Broker) -> None:
        stack = ExitStack()
        stack.enter_context(broker.harness.testing(test.item.nodeid, owns_clients=False))
        test.reset_brokers.append(broker)
        stack.callback(test.reset_brokers.remove, broker)
        test.item.addfinalizer(stack.close)
        if broker is self.broker:
            self._has_leftovers = True
            self._leftovers = None

    def hand_over(self, item: pytest.Item, broker: Broker) -> None:
        """Let `kafka_broker` give the session broker to a test, after a late reset if it has had none."""
        __tracebackhide__ = True
        test = self.test
        if test is None or test.item is not item:
            test = self._begin_test(item)
        if test.error is not None:
            raise test.error
        if broker not in test.reset_brokers:
            has_lost = (
                broker is self.broker
                and test.before is not None
                and test.before != broker.harness.try_snapshot()
            )
            self.broker = broker
            self._reset(test, broker)
            broker.harness.add_note(LATE_RESET, warns=has_lost)
        broker.harness.hand_over()
