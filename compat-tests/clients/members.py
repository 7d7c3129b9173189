"""Consumer group members that run in threads.

Each member polls, commits, and only then counts the records as processed. Uncommitted records of a revoked partition
are dropped and read again by its next owner, so every record counts for exactly one member.
"""

from __future__ import annotations

import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from pykbroker_conformance.clients.drivers.base import Driver, Received


@dataclass
class Member:
    """A member's state, shared between its thread and the test under the group's condition."""

    group: str
    topic: str
    assignor: str
    changed: threading.Condition
    instance_id: str | None = None
    leaving: threading.Event = field(default_factory=threading.Event)
    assigned: frozenset[int] = frozenset()
    processed: list[Received] = field(default_factory=list)
    seen: list[Received] = field(default_factory=list)
    error: BaseException | None = None
    thread: threading.Thread | None = None
    ignored_errors: tuple[int, ...] = ()  # A poll that reports one of these does not end the member.
    _pending: dict[int, list[Received]] = field(default_factory=dict)

    def polled(self, records: Iterable[Received]) -> None:
        """Add records to `seen`. They count as processed after their commit."""
        with self.changed:
            for record in records:
                self.seen.append(record)
                self._pending.setdefault(record.partition, []).append(record)
            self.changed.notify_all()

    @property
    def has_uncommitted(self) -> bool:
        return bool(self._pending)

    def committed(self) -> None:
        with self.changed:
            for records in self._pending.values():
                self.processed.extend(records)
            self._pending.clear()
            self.changed.notify_all()

    def revoked(self, partitions: Iterable[int]) -> None:
        for partition in partitions:
            self._pending.pop(partition, None)

    def set_assignment(self, partitions: Iterable[int]) -> None:
        held = frozenset(partitions)
        if held != self.assigned:
            with self.changed:
                self.assigned = held
                self.changed.notify_all()


class Group:
    def __init__(self, driver: Driver, group: str, topic: str, assignor: str = "range") -> None:
        self.driver, self.group, self.topic, self.assignor = driver, group, topic, assignor
        self.changed = threading.Condition()
        self.members: list[Member] = []
        self.left: list[Member] = []

    def join(self, instance_id: str | None = None) -> Member:
        member = Member(self.group, self.topic, self.assignor, self.changed, instance_id)
        member.thread = threading.Thread(target=self._run, args=(member,), daemon=True)
        self.members.append(member)
        member.thread.start()
        return member

    def _run(self, member: Member) -> None:
        try:
            self.driver.run_member(member)
        except BaseException as error:
            with self.changed:
                member.error = error
                self.changed.notify_all()

    def leave(self, member: Member, timeout_s: float = 20.0) -> None:
        """Make the member leave cleanly, and re-raise any error from its thread."""
        self.members.remove(member)
        self.left.append(member)
        member.leaving.set()
        assert member.thread is not None
        member.thread.join(timeout_s)
        assert not member.thread.is_alive(), f"the member did not leave within {timeout_s:.0f} s"
        if member.error:
            raise member.error

    def close(self) -> None:
        for member in list(self.members):
            member.leaving.set()
        for member in list(self.members):
            self.leave(member)

    def __enter__(self) -> Group:
        return self

    def __exit__(self, exc_type: object, exc: object, traceback: object) -> None:
        if exc_type is None:
            self.close()
            return
        for member in self.members:  # The test has already failed, so raise no second error.
            member.leaving.set()

    def wait(self, what: str, reached: Callable[[], bool], timeout_s: float = 20.0) -> None:
        """Wait until `reached()`, which runs under the group's condition. Re-raise any member's error."""
        deadline = time.monotonic() + timeout_s
        with self.changed:
            while not reached():
                for member in self.members:
                    if member.error:
                        raise member.error
                left_s = deadline - time.monotonic()
                assert left_s > 0, f"timed out after {timeout_s:.0f} s waiting for {what}: {self.describe()}"
                self.changed.wait(left_s)

    def describe(self) -> str:
        return "; ".join(f"assigned {sorted(m.assigned)}, processed {len(m.processed)}" for m in self.members)

    def wait_assignment_sizes(self, *shares: int) -> None:
        """Wait until the members own these numbers of partitions, in any order and without overlap."""

        def reached() -> bool:
            held = [partition for member in self.members for partition in member.assigned]
            counts = sorted(len(member.assigned) for member in self.members)
            return counts == sorted(shares) and len(set(held)) == len(held)

        self.wait(f"assignments of sizes {shares}", reached)

    def processed(self) -> list[Received]:
        return [record for member in self.members + self.left for record in member.processed]

    def seen(self) -> list[Received]:
        """Return all polled records, including repeats and those whose commit response was lost."""
        return [record for member in self.members + self.left for record in member.seen]

    def wait_processed(self, count: int) -> None:
        self.wait(f"{count} processed records", lambda: len(self.processed()) >= count)

    def assert_each_exactly_once(self, expected: Iterable[tuple[int, int]]) -> None:
        """Assert that exactly one member processed each (partition, offset), once."""
        counts = Counter((record.partition, record.offset) for record in self.processed())
        expected_set = set(expected)
        duplicates = sorted(position for position, count in counts.items() if count > 1)
        assert not duplicates, f"processed more than once: {duplicates[:10]} ({len(duplicates)} in total)"
        missing = sorted(expected_set - counts.keys())
        assert not missing, f"never processed: {missing[:10]} ({len(missing)} in total)"
        assert counts.keys() == expected_set, sorted(counts.keys() - expected_set)[:10]
