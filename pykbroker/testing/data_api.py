"""What `Broker` and `Cluster` share: the methods for topics, records and groups, and the checks at the end of a test."""

from __future__ import annotations

from collections.abc import Callable
from types import TracebackType
from typing import Self

from pykbroker.testing.data.group_methods import GroupMethods
from pykbroker.testing.data.record_methods import RecordMethods
from pykbroker.testing.data.split_keys import explain_split_key
from pykbroker.testing.mistakes import FinalChecks, warn


class DataApi(GroupMethods, RecordMethods):
    """The base class of `Broker` and `Cluster`. Each method is routed to the responsible broker (data/broker_lookup.py)."""

    stop: Callable[[], None]

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        try:
            if error is None:
                self.warn_of_mistakes()
        finally:
            self.stop()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.__exit__(kind, error, trace)

    def find_mistakes(self) -> list[tuple[str, tuple[str, int]]]:
        """Run the checks that wait for the end of a test. Return each mistake with its file and line.

        :meta private:
        """
        return [mistake for checks in self._final_checks() for mistake in checks.run()]

    def find_likely_mistakes(self) -> list[tuple[str, tuple[str, int]]]:
        """Like `find_mistakes`, for those that fail a test only with `kafka_strict = true`.

        :meta private:
        """
        found = []
        for checks in self._final_checks():
            while checks.unplaced_keys:
                topic, (keys, location) = checks.unplaced_keys.popitem()
                nodes = self._router.targets()
                requests = [
                    each for node in nodes for each in node.faults._requests.of("Produce", topic=topic)
                ]
                if message := explain_split_key(topic, keys, requests):
                    found.append((message, location))
        return found

    def discard_checks(self) -> None:
        """Remove the checks that `find_mistakes` would run.

        :meta private:
        """
        for checks in self._final_checks():
            checks.clear()

    def _final_checks(self) -> list[FinalChecks]:
        injectors = dict.fromkeys((self.faults, *(node.faults for node in self._router.targets())))
        return [each._checks for each in injectors]

    def warn_of_mistakes(self, report: Callable[[str, tuple[str, int]], None] = warn) -> None:
        """Report each result of `find_mistakes`, and warn of those of `find_likely_mistakes`.

        :meta private:
        """
        for message, location in self.find_mistakes():
            report(message, location)
        for message, location in self.find_likely_mistakes():
            warn(message, location)
