"""The methods of `Broker` and `Cluster` that inspect consumer groups, wait for them and set their offsets."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

from pykbroker.core.cluster.topics import OFFSETS_TOPIC
from pykbroker.errors import ApiError
from pykbroker.testing.arguments import check_type
from pykbroker.testing.data import group_contents
from pykbroker.testing.data.broker_lookup import DEFAULT_TIMEOUT_S, NotYet
from pykbroker.testing.data.consumer_history import USE_EARLIEST, ConsumerHistory
from pykbroker.testing.data.contents import Group, Member, existing_names
from pykbroker.testing.data.ended_transactions import EndedTransactions
from pykbroker.testing.data.topic_methods import TopicMethods


class GroupMethods(TopicMethods):
    """The part of `DataApi` for groups."""

    @property
    def groups(self) -> dict[str, Group]:
        """The consumer groups by name, with their members and committed offsets."""
        __tracebackhide__ = True
        self._router.retry(EndedTransactions(self._router, OFFSETS_TOPIC).check_complete)
        return self._router.retry(partial(group_contents.groups, self._router))

    def set_offsets(self, topic: str, group: str, offsets: int | Mapping[int, int]) -> None:
        """Commit offsets for a group that has no members, so that its next consumer starts there.

        A missing group is created. Kafka's errors, such as that for a missing topic, are raised as `ApiError`.

        Args:
            offsets: The offset of the next record to read, for all partitions or by partition.
        """
        __tracebackhide__ = True
        group_contents.set_offsets(self._router, group, topic, offsets)

    def lag(self, topic: str, group: str) -> int:
        """Return how many offsets of a topic a group has not committed. It is 0 when `wait_consumed` would return.

        A group without offsets lags by the whole topic. A missing topic raises `ApiError`.
        """
        __tracebackhide__ = True
        self._router.partition(topic, 0)
        ended = EndedTransactions(self._router, topic)
        ended_commits = EndedTransactions(self._router, OFFSETS_TOPIC)

        def read() -> int:
            ended.check_complete()
            ended_commits.check_complete()
            return group_contents.lag(self._router, group, topic)

        return self._router.retry(read)

    def wait_consumed(self, topic: str, group: str, timeout: float = DEFAULT_TIMEOUT_S) -> None:
        """Wait until a consumer group has committed all records of a topic, or raise TimeoutError with the likely cause."""
        __tracebackhide__ = True
        ended = EndedTransactions(self._router, topic)

        def check() -> None:
            ended.check_complete()
            try:
                lag = group_contents.lag(self._router, group, topic)
            except ApiError as error:
                if error.code.retriable:
                    raise NotYet(str(error)) from None
                raise error from None
            if lag:
                raise NotYet(f"{lag} offsets are not committed")

        def explain(reason: str) -> str:
            if topic not in self._router.image().topics:
                reason = f"there is no such topic{existing_names(self.topics)}"
            else:
                reason = self._missing_group(group) or reason
            cause = ConsumerHistory(self._router, group, topic).likely_cause()
            hint = f". Likely cause: {cause}" if cause else ""
            return f"{reason}: topic {topic}, group {group}, after {timeout:g} s{hint}"

        self._router.wait(check, timeout, explain)
        self.faults._checks.add(
            ("consumed", group, topic), partial(self._explain_nothing_consumed, topic, group)
        )

    def _explain_nothing_consumed(self, topic: str, group: str) -> str | None:
        history = ConsumerHistory(self._router, group, topic)
        if history.has_skipped_everything():
            return f"the group {group} has committed {topic} without reading it: {USE_EARLIEST}"
        are_all_up = all(node.supervisor.is_up for node in self._router.targets())
        if history.has_clients or not are_all_up:
            return None
        if missing := self._missing_group(group):
            return f"wait_consumed() returned only because {topic} was empty; for {group}, {missing}"
        return None

    def assignment(self, group: str) -> list[Member]:
        """Return the members of a group with their current partitions, ordered by client ID. A missing group has none."""
        __tracebackhide__ = True
        found = self._router.retry(partial(group_contents.assignment, self._router, group))
        if found is None:
            return []
        _, members = found
        return members

    def wait_assigned(
        self, group: str, members: int | None = None, timeout: float = DEFAULT_TIMEOUT_S
    ) -> list[Member]:
        """Wait until a group is stable and has partitions, and return its `assignment`, or raise TimeoutError.

        A consumer looks up its starting offset only after that. So with `auto.offset.reset=latest`, it can still miss a
        record that is produced at once.

        Args:
            members: Also wait until the group has exactly this many members.
        """
        __tracebackhide__ = True
        check_type(int, members=members)

        def check() -> list[Member]:
            state, found = group_contents.assignment(self._router, group) or ("Dead", [])
            count = sum(len(each.partitions) for each in found)
            is_assigned = state == "Stable" and count > 0
            has_expected_size = members is None or members == len(found)
            if not (is_assigned and has_expected_size):
                expected = "" if members is None else f" of {members}"
                raise NotYet(f"it is {state}, with {len(found)}{expected} members and {count} partitions")
            return found

        def explain(reason: str) -> str:
            history = ConsumerHistory(self._router, group)
            cause = history.explain_absent_members() or history.explain_no_members()
            hint = f". Likely cause: {cause}" if cause else ""
            return f"{self._missing_group(group) or reason}: group {group}, after {timeout:g} s{hint}"

        return self._router.wait(check, timeout, explain)

    def _missing_group(self, group: str) -> str | None:
        """Return a reason for a timeout if the group is known not to exist."""
        try:
            known = group_contents.groups(self._router)
        except (NotYet, ApiError):
            return None
        return None if group in known else f"there is no such group{existing_names(known)}"
