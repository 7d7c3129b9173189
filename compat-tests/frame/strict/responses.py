"""The check of the records in a Fetch or ShareFetch response."""

from __future__ import annotations

from typing import Any

from pykbroker_conformance.frame.exchanges import Trace
from pykbroker_conformance.frame.strict.batches import check_records, has_complete_batch, is_batch_in
from pykbroker_conformance.frame.strict.codecs import Unreadable, require

# API keys
FETCH = 1
SHARE_FETCH = 78

NEWEST_MAGIC = {0: 0, 1: 0, 2: 1, 3: 1}  # By Fetch version. Later ones know format v2.
FIRST_WITH_COMPLETE_BATCH = 3  # KIP-74


def check_response(key: int | None, version: int, response: Any, trace: Trace) -> None:
    """Raise Unreadable if a common client cannot read the records of a response."""
    if key not in (FETCH, SHARE_FETCH):
        return

    def is_own(batch: bytes) -> bool:
        return any(is_batch_in(exchange.sent, batch) for exchange in list(trace.exchanges))

    for topic in response.responses:
        for partition in topic.partitions:
            if not partition.records:
                continue
            data = bytes(partition.records)
            try:
                check_records(data, NEWEST_MAGIC.get(version, 2) if key == FETCH else 2, is_own)
                if key == FETCH and version >= FIRST_WITH_COMPLETE_BATCH:
                    require(
                        has_complete_batch(data),
                        "it has only an incomplete batch, on which Java consumers fail",
                    )
            except Unreadable as error:
                raise Unreadable(f"partition {partition.partition_index}: {error}") from None
