"""Reads pieces of partitions, and says what cannot be read: one bad record does not hide the others."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from pykbroker.client.cluster import Cluster
from pykbroker.client.failure import Failed, error_of, refusal
from pykbroker.client.record_reader import fetch
from wire.errors import ErrorCode, FrameError, WireError
from wire.messages.fetch import PartitionData
from wire.records.record import Record
from wire.records.visible import next_fetch_offset, visible_records

WAIT_MS = 500
MOST_OF_ONE = 8 * 1024 * 1024  # bytes of a piece


@dataclass
class ReadPiece:
    """Records of a partition from `start` on. position: up to where they are read. end: where the piece ends.

    Records before `start` are those of the same batch. trouble: why it was not read to its end. is_lost: nothing of this
    partition can be read now.
    """

    start: int
    end: int
    position: int
    records: list[Record] = field(default_factory=list)
    size: int = 0
    trouble: str | None = None
    is_lost: bool = False

    @property
    def is_open(self) -> bool:
        return self.trouble is None and self.position < self.end


@dataclass
class Pieces:
    """leaders: of the partitions of a topic. size: bytes that were read."""

    cluster: Cluster
    topic: str
    leaders: Mapping[int, int]
    size: int = 0

    def read(self, spans: Mapping[int, tuple[int, int]], is_beginning_enough: bool) -> dict[int, ReadPiece]:
        """spans: partition -> first offset, and the one behind the last. is_beginning_enough: whatever comes first is.

        Raises: Failed, if a broker does not answer, or refuses the whole topic.
        """
        pieces = {number: ReadPiece(start, end, start) for number, (start, end) in spans.items()}
        wanted = list(pieces)
        while wanted:
            before = {number: pieces[number].position for number in wanted}
            self._read_on(pieces, wanted)
            still = [number for number in wanted if pieces[number].position == before[number]]
            open_ones = still if is_beginning_enough else wanted
            wanted = [number for number in open_ones if pieces[number].is_open]
            if len(still) == len(before):
                for number in wanted:
                    pieces[number].trouble, pieces[number].is_lost = "its leader sends nothing", True
                break
        return pieces

    def _read_on(self, pieces: Mapping[int, ReadPiece], numbers: Sequence[int]) -> None:
        by_leader: dict[int, dict[int, int]] = defaultdict(dict)
        for number in numbers:
            by_leader[self.leaders[number]][number] = pieces[number].position
        for leader, positions in by_leader.items():
            for row in self._fetch(leader, positions, pieces):
                if row.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                    raise refusal(row.error_code, None, f"records of {self.topic}")
                take(pieces[row.partition_index], row)
                self.size += len(row.records or b"")

    def _fetch(
        self, leader: int, positions: Mapping[int, int], pieces: Mapping[int, ReadPiece]
    ) -> Sequence[PartitionData]:
        """An answer that is too long is not read: then each partition is asked alone."""
        try:
            return fetch(self.cluster, self.topic, leader, positions, WAIT_MS)
        except Failed as error:
            if not isinstance(error.__cause__, FrameError):
                raise
        if len(positions) > 1:
            alone = [self._fetch(leader, {number: at}, pieces) for number, at in positions.items()]
            return [row for rows in alone for row in rows]
        for number in positions:
            pieces[number].trouble = "too large to be shown here"
        return ()


def take(piece: ReadPiece, row: PartitionData) -> None:
    """Adds what a leader has sent."""
    if row.error_code:
        piece.trouble, piece.is_lost = error_of(row.error_code).meaning, True
        return
    data = bytes(row.records or b"")
    piece.size += len(data)
    try:
        piece.records += [record for record in visible_records(data) if record.offset < piece.end]
        piece.position = max(piece.position, next_fetch_offset(data))
    except WireError as error:
        piece.trouble = f"damaged: {error}"
    if piece.size > MOST_OF_ONE and piece.position < piece.end:
        piece.trouble = "too much at once"
