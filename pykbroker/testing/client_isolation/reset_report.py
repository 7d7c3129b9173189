"""Explains what the resets between tests have kept or removed, in warnings and in the report of a failed test.

A reset cannot tell a forgotten consumer from that of a shared application, nor a test's topic from one that such an
application has created after its fixture returned. It must choose, so it says what it chose.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Hashable, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING

from pykbroker.core.cluster.topics import is_internal
from pykbroker.errors import shorten
from pykbroker.testing.client_isolation.wider_fixtures import Snapshot, WiderFixture, WiderFixtures
from pykbroker.testing.mistakes import warn

if TYPE_CHECKING:
    from pykbroker.core.cluster.image import ClusterImage
    from pykbroker.testing.client_isolation.running_consumers import Consumer
    from pykbroker.testing.data.reset import Setup

MAX_REMEMBERED = 1000
MAX_LINES = 20
MAX_RESETS = 3  # They may be unrelated to the failure.
MAX_NAMES = 20
MAX_NAME_CHARS = 250
NO_FIXTURE = "no active fixture had made by the end of its setup"
DELETED_BY_TEST = "nothing, because a test has deleted it"


class ResetReport:
    """What the resets of one broker have done. Only the test's thread uses it."""

    def __init__(self) -> None:
        self._lines: dict[str, None] = {}  # About the resets for the current test.
        self._warnings: list[tuple[str, bool]] = []
        self._warned: set[Hashable] = set()
        self._removed: dict[str, str] = {}  # The line about each topic or other object, by its name.
        self._deleted_by_tests: set[str] = set()  # The names in `_removed` that no reset has changed.
        self._lost: dict[str, str] = {}  # The line about each topic that a test without a reset may miss.
        self._other_losses: deque[str] = deque(maxlen=MAX_RESETS)  # A line for each of the latest resets.
        self._is_without_reset = False

    def begin_test(self) -> None:
        self._lines = {}
        self._is_without_reset = False

    def skip_reset(self) -> None:
        """Record that the current test expects the data of fixtures and earlier tests, as in a container."""
        self._is_without_reset = True

    def add_lost(self, before: Snapshot, after: Snapshot, test: str) -> None:
        """Remember the topics and records that a reset has deleted, for the later tests without a reset."""
        for name, end in before.written.items():
            if name in after.written and not end:
                continue
            what = "the records of the topic" if name in after.written else "the topic"
            self._lost[name] = (
                f"the reset before {test} deleted {what} {name}. kafka_broker resets the same broker that"
                " kafka_session_broker gives; write this test's data in a fixture with function scope"
            )
        while len(self._lost) > MAX_REMEMBERED:
            del self._lost[next(iter(self._lost))]

    def add_other_losses(self, losses: Iterable[str], test: str) -> None:
        """Remember what else a reset has removed. A test can depend on that without naming it, as on an ACL."""
        if distinct := [*dict.fromkeys(losses)]:
            self._other_losses.append(f"the reset before {test} removed {listing(distinct)}")

    @property
    def has_lines(self) -> bool:
        return bool(self._lines or self._warnings)

    def add_line(self, text: str, warning_key: Hashable = None, *, may_fail: bool = False) -> None:
        """Add a line to the report of the current test. With a key, it is also a warning, once for that key."""
        self._lines[text] = None
        if warning_key is not None and warning_key not in self._warned:
            self._warned.add(warning_key)
            self._warnings.append((text, may_fail))

    def issue_warnings(self, location: tuple[str, int] | None) -> None:
        while self._warnings:
            text, may_fail = self._warnings.pop(0)
            warn(text, location, may_fail=may_fail)

    def add_consumers(self, consumers: Iterable[Consumer], fixtures: WiderFixtures) -> None:
        """Report the consumers that were connected during a reset. Only a suite that declares can fail for them."""
        for consumer in consumers:
            self._add_consumer(consumer, fixtures)

    def _add_consumer(self, consumer: Consumer, fixtures: WiderFixtures) -> None:
        group = consumer.group
        is_in_shared_group = group in fixtures.shared_groups
        is_of_fixture = consumer.origin in fixtures.active
        origin = consumer.origin.name if isinstance(consumer.origin, WiderFixture) else consumer.origin
        client = f"the consumer {shorten(consumer.client_id, MAX_NAME_CHARS)}"
        if is_in_shared_group and not is_of_fixture:
            self.add_line(f"the shared group {group} includes {client}, which connected during {origin}")

        undeclared_groups = [group] if group and not is_in_shared_group else []
        undeclared_topics = consumer.topics - fixtures.shared_topics
        if is_in_shared_group:
            undeclared_topics -= fixtures.topics()
        if not undeclared_groups and not undeclared_topics:
            return

        what = describe(undeclared_groups, undeclared_topics)
        call = share_call(undeclared_groups, undeclared_topics)
        if is_in_shared_group:
            text = f"the reset kept {what} for the shared group {group}, with default settings; add {call}"
        elif consumer.is_kept and is_of_fixture:
            self.add_line(f"the reset kept {what} for {client} of {origin}, so offsets do not restart at 0")
            return
        else:
            if consumer.is_kept:
                effect = f"so the reset kept {what}, and offsets do not restart at 0"
            else:
                effect = f"but the reset deleted {what}"
            text = (
                f"{client} that connected during {origin} is still running, {effect};"
                f" close it, or call {call} in the fixture of a shared application"
            )
        self.add_line(
            text, warning_key=(origin, consumer.client_id, group), may_fail=fixtures.has_declarations
        )

    def add_removed(self, removed: Mapping[str, str], test: str) -> None:
        """Remember what a reset has removed. The first line for a name stays, because a later test may have recreated it."""
        for name, action in removed.items():
            if name in self._removed:
                continue
            if action == DELETED_BY_TEST:
                self._deleted_by_tests.add(name)
                self._removed[name] = f"before {test}, the suite itself deleted {name}, which {NO_FIXTURE}"
            else:
                self._removed[name] = f"the reset before {test} {action}"
        while len(self._removed) > MAX_REMEMBERED:
            oldest = next(iter(self._removed))
            del self._removed[oldest]
            self._deleted_by_tests.discard(oldest)

    def forget_removed(self) -> None:
        self._removed = {}
        self._deleted_by_tests = set()

    def lines(self, used: Collection[str]) -> list[str]:
        """Return the lines for a failed test. What was removed gets a line of its own if its name is in `used`."""
        lines = [*self._lines][:MAX_LINES]
        lost = self._lost if self._is_without_reset else {}
        for found in (lost, self._removed):
            lines += [line for name, line in found.items() if name in used][:MAX_LINES]
        if self._is_without_reset:
            lines += self._other_losses
        affected = [name for name in self._removed if name not in self._deleted_by_tests]
        if others := [name for name in dict.fromkeys([*affected, *lost]) if name not in used]:
            lines.append(f"the resets between tests also affected: {listing(others[::-1])}")
        return lines


def describe_removal(
    before: Setup, wanted: Setup, kept: Collection[str], deleted: Iterable[str]
) -> Iterator[tuple[str, str]]:
    """Yield the name of each object in which a reset makes `before` match `wanted`, with what it does to it.

    Args:
        deleted: The topics and config entities that tests have deleted since the last reset.
    """
    for name in deleted:
        if name not in wanted.topics and not wanted.configs.get(name):
            yield name, DELETED_BY_TEST
    for name, topic in before.topics.items():
        if name in wanted.topics and topic != wanted.topics[name]:
            yield name, f"undid changes to the topic {name} that {NO_FIXTURE}"
        elif name not in wanted.topics and name not in kept:
            fix = f"if a shared application creates it later, call {share_call((), [name])} in its fixture"
            yield name, f"deleted the topic {name}, which {NO_FIXTURE}; {fix}"
    for entity, config in before.configs.items():
        if config != wanted.configs.get(entity, {}):
            yield entity, f"undid changes to {entity} that {NO_FIXTURE}"
    if before.acls - wanted.acls:
        yield "ACLs", f"deleted ACLs that {NO_FIXTURE}"


def deleted_names(old: ClusterImage, new: ClusterImage) -> list[str]:
    """Return the topics and config entities that only the first image has."""
    names = [each for each in new.topics_deleted_since(old) if not is_internal(each)]
    if new.configs is not old.configs:
        names += [each for each, config in old.configs.items() if config and not new.configs.get(each)]
    return names


def describe(groups: Collection[str], topics: Collection[str]) -> str:
    parts = []
    for kind, names in (("group", groups), ("topic", topics)):
        if names:
            plural = "s" if len(names) > 1 else ""
            parts.append(f"the {kind}{plural} {listing(sorted(names))}")
    return " and ".join(parts)


def share_call(groups: Collection[str], topics: Collection[str]) -> str:
    arguments = (("topics", topics), ("groups", groups))
    given = [f"{name}={sorted(values)[:MAX_NAMES]}" for name, values in arguments if values]
    return f"share({', '.join(given)})"


def listing(names: list[str]) -> str:
    more = f" and {len(names) - MAX_NAMES} more" if len(names) > MAX_NAMES else ""
    return ", ".join(shorten(each, MAX_NAME_CHARS) for each in names[:MAX_NAMES]) + more
