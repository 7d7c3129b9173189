"""Explains from the recorded requests why a group has not consumed a topic."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from pykbroker.errors import ApiError
from pykbroker.testing.data.broker_lookup import NotYet, Router
from pykbroker.testing.data.group_contents import absent_members
from pykbroker.testing.requests import Request

LATEST_TIMESTAMP = -1
USE_EARLIEST = (
    "the consumer started after the last record, as with auto.offset.reset=latest; set it to earliest"
)


class ConsumerHistory:
    """The requests of a group's clients. Fetch and ListOffsets name no group, so they are selected by client ID."""

    def __init__(self, router: Router, group: str, topic: str = "") -> None:
        self._router = router
        self._group = group
        self._topic = topic
        nodes = {*router.targets(), *router.targets()[0].others()}
        self._requests = [each for node in nodes for each in node.faults._requests]
        self._requests.sort(key=lambda each: each.at_ms)
        self._clients = {each.client_id for each in self._of_group("OffsetFetch", "ShareGroupHeartbeat")}
        self.has_clients = bool(self._clients)

    def _of_group(self, *apis: str) -> list[Request]:
        return [each for each in self._requests if each.api in apis and self._group in each.groups]

    def _of_topic(self, *apis: str) -> list[Request]:
        return [
            each
            for each in self._requests
            if each.api in apis and each.client_id in self._clients and self._topic in each.topics
        ]

    def _rows(self, api: str) -> Iterator[tuple[int | None, Any]]:
        """Yield the index and the entry of each partition of the topic in the requests of an API."""
        for request in self._of_topic(api):
            rows = (row for topic in request.body.topics for row in topic.partitions)
            for named, row in zip(request.topic_partitions, rows, strict=False):
                if named.topic == self._topic:
                    yield named.partition, row

    def has_skipped_everything(self) -> bool:
        """Return whether the clients looked up the end of a topic that had records, and never moved from there."""
        if {row.timestamp for _, row in self._rows("ListOffsets")} != {LATEST_TIMESTAMP}:
            return False
        fetched = {(index, row.fetch_offset) for index, row in self._rows("Fetch")}
        commits = (*self._rows("OffsetCommit"), *self._rows("TxnOffsetCommit"))
        positions = fetched | {(index, row.committed_offset) for index, row in commits}
        partitions = {index for index, _ in positions}
        has_moved = len(positions) > len(partitions)
        had_records = any(offset > 0 for _, offset in positions)
        return had_records and not has_moved

    def explain_no_members(self) -> str | None:
        """Return why no consumer has tried to join the group, or None if one may have."""
        apis = {each.api for each in self._requests if self._group in each.groups}
        if not apis:
            return "no consumer uses this group; check its group.id, and that it polls"
        if apis == {"FindCoordinator"}:
            return "the consumer has not joined; check that its topics exist, and that it polls"
        return None

    def explain_absent_members(self) -> str | None:
        """Return which members the group waits for, although their clients are gone."""
        try:
            absent = absent_members(self._router, self._group)
        except (NotYet, ApiError):  # The group has no coordinator.
            return None
        if not absent:
            return None
        return (
            f"the group waits for {', '.join(each.member_id for each in absent)}, whose client is gone, until its session"
            f" expires; faults.expire_session({self._group!r}, {absent[0].client_id!r}) ends the wait"
        )

    def likely_cause(self) -> str | None:
        if absent := self.explain_absent_members():
            return absent
        commits = self._of_group("OffsetCommit", "TxnOffsetCommit")
        if commits and commits[-1].errors:
            return f"the last commit failed with {commits[-1].errors[0]}"
        if not self._clients:
            return self.explain_no_members()
        if self.has_skipped_everything():
            return USE_EARLIEST
        fetches = self._of_topic("Fetch", "ShareFetch")
        if not fetches:
            return "the consumer has not fetched from this topic; check its subscription, and that it polls"
        if fetches[-1].api == "ShareFetch":
            return None
        if not commits:
            return "the consumer has never committed; keep it polling, and call commit() or lower auto.commit.interval.ms"
        return (
            "the consumer has stopped early, or commits the offset of its last record instead of the next one"
        )
