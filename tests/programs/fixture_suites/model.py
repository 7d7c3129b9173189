"""The reference model of the reset between tests: the table in docs/testing/testing.md, "Keep tests isolated", as code.

It imports nothing from pykbroker. It receives the events of a pytest run, and knows what a test must see at any moment.

Some suites do what no broker can attribute to its author, such as forgetting a consumer. The model then still says what
the author meant, and records a *doubt*: the broker may differ in that topic, group or user, but only if it says why.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple

SCOPES = ("session", "package", "module", "class", "function")


class Topic(NamedTuple):
    """A topic. `start` and `end` are the offsets of its first partition."""

    partitions: int = 1
    retention_ms: int | None = None
    start: int = 0
    end: int = 0

    def without_records(self, offset: int = 0) -> Topic:
        return self._replace(start=offset, end=offset)


class Doubt(NamedTuple):
    """Why the broker may differ, and the word by which its explanation is recognized."""

    cause: str
    word: str


@dataclass(eq=False)
class Fixture:
    """What one fixture with a wider scope has set up and declared."""

    scope: str
    topics: dict[str, Topic] = field(default_factory=dict)
    users: set[str] = field(default_factory=set)
    has_declared: bool = False
    shared: set[str] = field(default_factory=set)  # Topics and groups.
    found_topics: dict[str, Topic] = field(default_factory=dict)  # Its shared topics at their first reset.


class Consumer(NamedTuple):
    """A connected consumer. `fixture` is None if a test or a function-scoped fixture has started it."""

    topic: str
    fixture: Fixture | None
    is_late: bool


class Model:
    """One broker.

    Attributes:
        doubts: The reasons for which a topic, group or user may differ, by its name.
        due_warnings: The groups that a warning must name.
        lost: The topics that a wider fixture or a test without a reset has used, and that a reset has deleted or emptied.
    """

    def __init__(self) -> None:
        self.topics: dict[str, Topic] = {}
        self.groups: set[str] = set()
        self.users: set[str] = set()
        self.fixtures: list[Fixture] = []
        self.consumers: dict[str, Consumer] = {}
        self.doubts: dict[str, set[Doubt]] = {}
        self.due_warnings: set[str] = set()
        self.lost: set[str] = set()
        self._lasting: set[str] = set()  # The topics that the next reset may add to `lost`.
        self._is_test_with_reset = False
        self._needs_reset = False
        self._leftovers: object = None  # What the last test with a reset has left.

    # --- the rules

    def reset(self) -> None:
        """Leave what the active fixtures have set up or declared, without records."""
        shared = self._shared_names()
        has_declared = any(each.has_declared for each in self.fixtures)
        groups = self.groups & shared
        for group, consumer in self.consumers.items():
            is_of_fixture = consumer.fixture in self.fixtures and not has_declared
            if group in shared or is_of_fixture:
                groups.add(group)
                shared.add(consumer.topic)
            if group not in shared and (consumer.is_late or not is_of_fixture):
                self.due_warnings.add(group)
                self.doubt("a forgotten or undeclared consumer", group, consumer.topic)
        set_up = {name: topic for each in self.fixtures for name, topic in each.topics.items()}
        found = {name: topic for each in self.fixtures for name, topic in each.found_topics.items()}
        for fixture in self.fixtures:
            for name in fixture.shared & self.topics.keys():
                topic = fixture.found_topics.setdefault(name, (self.topics | found | set_up)[name])
                found[name] = topic
        for name in self._lasting & self.topics.keys():
            has_records = self.topics[name].end > self.topics[name].start
            is_kept = name in found or name in set_up
            if has_records or not is_kept:
                self.lost.add(name)
        self._lasting = set()
        self.topics = {
            name: topic.without_records(self._next_offset(name, topic) if name in shared else 0)
            for name, topic in (found | set_up).items()
        }
        self.groups = groups & self.groups
        self.users = {name for each in self.fixtures for name in each.users}
        self._needs_reset, self._leftovers = False, None

    def _shared_names(self) -> set[str]:
        return {name for each in self.fixtures for name in each.shared}

    def _next_offset(self, name: str, topic: Topic) -> int:
        current = self.topics.get(name)
        return current.end if current and current.partitions == topic.partitions else 0

    def begin_test(self, *, resets: bool) -> None:
        """pytest begins to set up a test. Its wider fixtures must not see what earlier tests have left either."""
        self._needs_reset = resets

    def begin_fixture(self, scope: str) -> Fixture:
        """Remove a reset test's leftovers, unless a test without a reset has added what may be meant for the next."""
        if self._needs_reset or self._leftovers == (self.topics, self.users):
            self.reset()
        self._leftovers = None
        self.fixtures.append(Fixture(scope))
        return self.fixtures[-1]

    def end_fixture(self, fixture: Fixture) -> None:
        self.fixtures.remove(fixture)

    def begin_function_scope(self, *, resets: bool) -> None:
        """pytest is about to run the test's first function-scoped fixture, or the test itself."""
        self._is_test_with_reset = resets
        if resets:
            self.reset()

    def end_test(self, *, resets: bool) -> None:
        if resets:
            self._leftovers = dict(self.topics), set(self.users)

    # --- what fixtures and tests do. With `is_late`, a fixture's thread does it after the fixture has returned.

    def declare(self, fixture: Fixture, names: set[str]) -> None:
        fixture.has_declared = True
        fixture.shared |= names

    def put_topic(self, name: str, topic: Topic, fixture: Fixture | None, is_late: bool) -> None:
        """Create or change a topic, or find that it already is as needed."""
        is_changed = name not in self.topics or self.topics[name][:2] != topic[:2]
        self.topics[name] = topic
        is_wider_setup = fixture is not None and not is_late
        if is_wider_setup or not self._is_test_with_reset:
            self._lasting.add(name)
        if fixture is None:
            return
        if is_changed and not is_late:
            fixture.topics[name] = topic
        elif name not in fixture.shared and (is_changed or not self._outlives(name, fixture)):
            fixture.topics[name] = topic
            self.doubt("late setup" if is_late else "a topic that its fixture found", name)

    def _outlives(self, name: str, fixture: Fixture) -> bool:
        wider = SCOPES[: SCOPES.index(fixture.scope) + 1]
        return any(name in each.topics for each in self.fixtures if each.scope in wider)

    def add_user(self, name: str, fixture: Fixture | None, is_late: bool) -> None:
        self.users.add(name)
        if fixture is not None:
            fixture.users.add(name)
            if is_late:
                self.doubt("late setup", name)

    def doubt(self, cause: str, *names: str, word: str | None = None) -> None:
        for name in names:
            self.doubts.setdefault(name, set()).add(Doubt(cause, word or name))
