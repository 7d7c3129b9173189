"""Lets a read wait for the markers of the transactions that have already ended."""

from __future__ import annotations

from pykbroker.core.cluster.topics import TRANSACTION_STATE_TOPIC
from pykbroker.testing.data import contents
from pykbroker.testing.data.broker_lookup import NotYet, Router


class EndedTransactions:
    """The transactions on a topic that had been committed or aborted at the first check, but lacked their markers.

    Their producers have already moved on, so a result without their records or offsets would be wrong.
    """

    def __init__(self, router: Router, topic: str) -> None:
        self._router = router
        self._topic = topic
        self._ending: set[tuple[str, int]] | None = None

    def check_complete(self) -> None:
        if self._ending is None or self._ending:
            now: set[tuple[str, int]] = set()
            for node, indexes in self._router.leaders(TRANSACTION_STATE_TOPIC).items():
                now |= self._router.ask(node, contents.ending_transactions, indexes, self._topic)
            self._ending = now if self._ending is None else self._ending & now
        if self._ending:
            raise NotYet(f"the transaction of {min(self._ending)[0]} is not complete")
