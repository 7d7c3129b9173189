"""The acknowledgements that share group members send for acquired records (KIP-932)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pykbroker.core.share_state.records import ACKNOWLEDGED, ARCHIVED, AVAILABLE

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)  # Acknowledge types.
STATE_BY_ACKNOWLEDGE_TYPE = {GAP: ARCHIVED, ACCEPT: ACKNOWLEDGED, RELEASE: AVAILABLE, REJECT: ARCHIVED}


class AcknowledgementBatch(NamedTuple):
    """Acknowledgements for a range of offsets, with either one type for all of them or one type for each."""

    first: int
    last: int
    types: Sequence[int]


def split_by_type(batch: AcknowledgementBatch) -> Iterator[tuple[int, int, int]]:
    """Yield the first offset, last offset and type of each range that has a single type."""
    first, last, types = batch
    if len(types) == 1:
        yield first, last, types[0]
        return
    begin = first
    for offset, kind in enumerate(types[1:], first + 1):
        if kind != types[offset - first - 1]:
            yield begin, offset - 1, types[offset - first - 1]
            begin = offset
    yield begin, last, types[-1]
