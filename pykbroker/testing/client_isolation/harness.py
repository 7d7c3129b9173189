"""What the pytest plugin and `KafkaMixin` do with a broker around each test. It is not part of the public API."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Protocol

from pykbroker.errors import ApiError, StartError
from pykbroker.testing.client_isolation.reset_losses import describe_losses, list_groups
from pykbroker.testing.client_isolation.wider_fixtures import WiderFixture, take_snapshot
from pykbroker.testing.hosting.supervisor import BrokerDownError

if TYPE_CHECKING:
    from pykbroker.assembly.broker import Broker as Server
    from pykbroker.testing.client_isolation.isolation import Isolation
    from pykbroker.testing.client_isolation.reset_report import ResetReport
    from pykbroker.testing.client_isolation.running_consumers import Outcome, RunningConsumers
    from pykbroker.testing.client_isolation.wider_fixtures import Snapshot, WiderFixtures
    from pykbroker.testing.clock import TestClock
    from pykbroker.testing.data.broker_lookup import Node
    from pykbroker.testing.data.initial_state import InitialState
    from pykbroker.testing.fault_injection.faults import Faults

# The errors of a broker that a test has left unusable. The methods named `try_...` ignore them, because they run in hooks,
# where pytest would blame an unrelated test or fixture. The next reset for a test repairs the broker or reports the error.
UNAVAILABLE = (
    BrokerDownError,  # It was killed.
    RuntimeError,  # It was stopped, or this process is forked.
    StartError,  # It cannot start again.
    ApiError,  # A partition has no usable leader.
    OSError,  # Its disk fails.
)


class BrokerState(Protocol):
    """The public properties of `Broker` that its harness reads."""

    clock: TestClock
    faults: Faults

    @property
    def has_clients(self) -> bool: ...

    @property
    def has_schema_registry(self) -> bool: ...


class Harness:
    """Resets one broker between tests, records the setup of wider fixtures, and reports what the resets have done.

    Args:
        node: Returns the broker's current `Node`, which a restart replaces.
        address: Returns the broker's HOST:PORT, without recording that a test knows it.
        renew: Starts the broker if it was stopped, and clears it. It returns what it has kept and removed.
    """

    def __init__(
        self,
        broker: BrokerState,
        *,
        node: Callable[[], Node],
        address: Callable[[], str],
        renew: Callable[[], tuple[Outcome, dict[str, str]]],
        isolation: Isolation,
        fixtures: WiderFixtures,
        consumers: RunningConsumers,
        report: ResetReport,
    ) -> None:
        self._broker = broker
        self._node = node
        self._address = address
        self._renew = renew
        self._isolation = isolation
        self._fixtures = fixtures
        self._consumers = consumers
        self._report = report
        # Whether a wider fixture or a test without a reset has run since the last reset.
        self._may_have_lasting_data = False

    # The state of the broker

    @property
    def server(self) -> Server:
        return self._node().server

    @property
    def address(self) -> str:
        """Like `Broker.bootstrap_servers`, but reading it does not count as giving it to a client."""
        return self._address()

    @property
    def is_address_known(self) -> bool:
        return self._isolation.is_address_known

    @property
    def is_forked(self) -> bool:
        """Whether this process is a fork of the one that runs the broker."""
        return self._node().is_forked

    @property
    def has_stopped(self) -> bool:
        return self._node().has_stopped

    @property
    def is_testing(self) -> bool:
        """Whether a `testing` block is active."""
        return self._isolation.current is not None

    def _snapshot(self) -> Snapshot:
        return self._node().run(take_snapshot, self._broker.has_schema_registry)

    def try_snapshot(self) -> Snapshot | None:
        with suppress(*UNAVAILABLE):
            return self._snapshot()
        return None

    def set_initial_state(self, state: InitialState) -> None:
        """Let every reset restore what the broker has loaded at its startup."""
        self._fixtures.initial = state

    # Fixtures with a wider scope

    def begin_fixture(self, name: str, *, uses_broker: bool = False) -> WiderFixture:
        """Begin to record what a fixture sets up. Resets keep that until `remove_fixture` is called."""
        fixture = WiderFixture(name, self._snapshot(), uses_broker=uses_broker)
        self._fixtures.active.append(fixture)
        self._may_have_lasting_data = True
        return fixture

    def try_begin_fixture(self, name: str, *, uses_broker: bool) -> WiderFixture | None:
        with suppress(*UNAVAILABLE):
            return self.begin_fixture(name, uses_broker=uses_broker)
        return None

    def remove_fixture(self, fixture: WiderFixture) -> None:
        self._fixtures.active.remove(fixture)

    def end_setups(self) -> None:
        """End the recording of setup code whose end no hook sees, such as `setUpClass`."""
        for fixture in self._fixtures.active:
            fixture.after = fixture.after or self._snapshot()

    def try_end_setups(self) -> bool:
        """Like `end_setups`, but return whether it has succeeded."""
        with suppress(*UNAVAILABLE):
            self.end_setups()
            return True
        return False

    # Tests

    def announce_test(self, name: str) -> None:
        """Attribute what follows to this test, whether or not it resets the broker."""
        if name != self._fixtures.test:
            self._fixtures.test = name
            self._report.begin_test()

    def skip_reset(self) -> None:
        """Record that the announced test uses the broker as it is."""
        self._may_have_lasting_data = True
        self._report.skip_reset()

    @contextmanager
    def testing(self, name: str, *, owns_clients: bool = True) -> Iterator[None]:
        """Reset the broker for a test, and watch for the clients of earlier tests until the block ends."""
        self.announce_test(name)
        period = self._isolation.begin_test(name, self._broker.has_clients)
        period.owns_clients = owns_clients
        try:
            self._reset()
            for line in self._fixtures.describe_deleted_records():
                self._report.add_line(line)
            yield
        finally:
            self._isolation.end_test()

    def hand_over(self) -> None:
        """Give the broker to the test. Fixtures may have used it since the reset."""
        self._isolation.own_new_clients()

    def try_reset(self) -> None:
        """Reset the broker outside of a test."""
        with suppress(*UNAVAILABLE):
            self._reset()

    def _reset(self) -> None:
        """Renew the broker, and record for warnings and reports what that has kept and removed."""
        before = self.try_snapshot() if self._may_have_lasting_data else None
        self._may_have_lasting_data = False
        state = [] if before is None else self._describe_state()
        outcome, removed = self._renew()
        if before is not None and (after := self.try_snapshot()) is not None:
            initial = self._fixtures.initial
            written = {name: max(end - initial.record_count(name), 0) for name, end in before.written.items()}
            self._report.add_lost(before._replace(written=written), after, self._fixtures.test)
            remaining = set(self._describe_state())
            losses = [each for each in state if each not in remaining]
            losses += describe_losses(before, after)
            losses += [f"the open transaction of {name}" for name in outcome.fenced]
            self._report.add_other_losses(losses, self._fixtures.test)
        self._report.add_consumers(outcome.consumers, self._fixtures)
        if not self._fixtures.may_have_clients:
            self._report.forget_removed()
            return
        self._report.add_removed(removed, self._fixtures.test)
        for name in outcome.fenced:
            self._report.add_line(
                f"the producer {name} was fenced, because the previous test left its transaction open"
            )

    def _describe_state(self) -> list[str]:
        """Describe what a reset can remove and a snapshot does not have."""
        state = [f"the fault {fault.kind}" for fault in self._broker.faults.list()]
        if self._broker.clock.is_advanced:
            state.append("the advance of the clock")
        with suppress(*UNAVAILABLE):
            state += [f"the group {name} with its offsets" for name in self._node().run(list_groups)]
        return state

    # Warnings and reports

    def add_warning(self, text: str) -> None:
        """Add a line to the current test's report. It is also a warning once, which `kafka_strict` makes a failure."""
        self._report.add_line(text, warning_key=text, may_fail=True)

    def add_note(self, text: str, *, warns: bool) -> None:
        """Add a note, which never fails a test, to the report of the active `testing` block."""
        assert self._isolation.current is not None
        self._isolation.current.add_note(text, warns=warns, may_fail=False)

    @property
    def notes(self) -> list[str]:
        """The notes of the active `testing` block, if there is one."""
        current = self._isolation.current
        return [] if current is None else list(current.notes)

    @property
    def has_report(self) -> bool:
        return self._report.has_lines

    def report_lines(self, used: Collection[str]) -> list[str]:
        """See `ResetReport.lines`."""
        return self._report.lines(used)

    def issue_warnings(self, location: tuple[str, int] | None) -> None:
        self._report.issue_warnings(location)
        self._isolation.issue_warnings(location)
