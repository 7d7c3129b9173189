"""The leader epochs of a log, and the point where two replicas diverge (KIP-101, KIP-279, KIP-595).

Every batch carries the leader epoch in which it was written, and each epoch has one leader. So two logs that have the
same epoch at the same offset are identical up to that offset. A follower or consumer sends the epoch of its last record
with its fetch offset. The leader responds with the end offset of its own latest epoch that is not above that one. If
the logs diverge, a follower truncates, and a consumer reports the truncation.

leader-epoch-checkpoint stores the start offset of each epoch in Kafka's format. It is rewritten for every new epoch,
but synced only by the log's next flush, because recovery rebuilds the epochs after the recovery point from the batches.

The file also keeps the epochs of deleted records: of those that are still in a segment, and of the last one before them.
So it does not depend on whether the log start offset is durable, and a log without records can still be compared with
its replicas. Kafka removes these entries when it loads the log.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Mapping
from typing import NamedTuple

from pykbroker.base.machine.files import Files
from pykbroker.log.checkpoints import format_checkpoint, parse_checkpoint

EPOCH_FILE = "leader-epoch-checkpoint"
NO_EPOCH = -1


class EpochEnd(NamedTuple):
    """A leader epoch and the offset after its last record."""

    epoch: int
    end_offset: int


UNDEFINED = EpochEnd(NO_EPOCH, -1)


def diverges(leader_end: EpochEnd, last_fetched_epoch: int, offset: int) -> bool:
    """Return whether a log that ends at `offset` in `last_fetched_epoch` diverges from the leader's.

    `leader_end` is the leader's `end_offset` for that epoch.
    """
    return leader_end.epoch < last_fetched_epoch or leader_end.end_offset < offset


def common_end(own: EpochEnd, leader_end: EpochEnd) -> int:
    """Return the offset up to which a follower's log can match the leader's.

    `leader_end` is the leader's response, and `own` is the follower's `end_offset` for the epoch in that response.
    """
    if own.epoch == leader_end.epoch:
        return min(leader_end.end_offset, own.end_offset)
    return max(own.end_offset, 0)


class LeaderEpochCache:
    """The (epoch, start offset) pairs of one log, both ascending. Kafka counterpart: LeaderEpochFileCache."""

    __slots__ = (
        "_files",
        "_last_saved_start",
        "_path",
        "_trimmed",
        "deleted",
        "epochs",
        "latest",
        "starts",
        "unsaved",
        "unsynced",
    )

    def __init__(self, files: Files, directory: str) -> None:
        self._files = files
        self._path = f"{directory}/{EPOCH_FILE}"
        self.epochs: list[int] = []
        self.starts: list[int] = []
        self.latest = -1  # the last of `epochs`
        self.deleted = UNDEFINED  # the epoch of the last deleted record, and the offset after it
        self._trimmed: dict[int, int] = {}  # the start offsets that `truncate_start` has replaced, by epoch
        self._last_saved_start = -1  # no version of the file has an epoch that starts later
        self.unsaved = False  # the file is out of date
        self.unsynced = False  # the file is not durable yet

    def load(self) -> None:
        """Read the checkpoint. A missing or corrupt one has no epochs."""
        try:
            for epoch, start in parse_checkpoint(self._files.read(self._path), 2):
                self._assign(int(epoch), int(start))
        except (FileNotFoundError, ValueError):
            self.epochs = []
            self.starts = []
            self.latest = NO_EPOCH
        self._last_saved_start = max(self.starts, default=-1)

    def relocate(self, directory: str) -> None:
        self._path = f"{directory}/{EPOCH_FILE}"

    def prepend(self, starts: Mapping[int, int]) -> None:
        """Add the start offsets, by epoch, of the records before the first entry. The caller calls `save`."""
        known = dict(zip(self.epochs, self.starts, strict=True))
        merged = sorted({**known, **starts}.items())
        self.epochs = [epoch for epoch, _ in merged]
        self.starts = [start for _, start in merged]
        self.latest = max(self.epochs, default=NO_EPOCH)
        self.unsaved = True

    def assign(self, epoch: int, start: int) -> None:
        """Start `epoch` at offset `start`, remove the entries that conflict with it, and write the checkpoint."""
        if self._assign(epoch, start):
            self.unsaved = True
            self.save()

    def begin(self, epoch: int, start: int) -> None:
        """Like `assign`, but leave the write to `save`. The epoch has no records yet, and its batches will carry it."""
        if self._assign(epoch, start):
            self.unsaved = True

    def forget_unused(self, log_end_offset: int) -> None:
        """Undo `begin` for an epoch that has no records and was never saved. A restart would forget it too.

        The only epoch of a log whose records are all deleted stays, because a follower needs one to detect a divergence.
        """
        is_unused = bool(self.starts) and self.starts[-1] == log_end_offset
        is_needed = len(self.epochs) == 1 and log_end_offset > 0
        if is_unused and not is_needed and self._last_saved_start < log_end_offset:
            self.epochs.pop()
            self.starts.pop()
            self.latest = self.epochs[-1] if self.epochs else NO_EPOCH

    def assign_if_later(self, epoch: int, start: int) -> None:
        """Add the epoch of a recovered or replicated batch if it is later than all known ones. The caller calls `save`."""
        if epoch > self.latest and epoch >= 0 and self._assign(epoch, start):
            self.unsaved = True

    def recover(self, epoch: int, offset: int, last_offset: int) -> None:
        """Make the cache agree with a batch that recovery has read. The caller calls `save`.

        A power cut can keep a checkpoint that was written after a truncation, and undo the truncation itself. The entries
        from the batch on then describe records that are lost, and are removed.
        """
        if epoch < 0 or (epoch == self.latest and offset >= self.starts[-1]):
            return
        conflicting_epochs = {self.epoch_of(offset), self.epoch_of(last_offset)} - {epoch, NO_EPOCH}
        if conflicting_epochs:
            kept = min(bisect_left(self.starts, offset), bisect_right(self.epochs, epoch))
            del self.epochs[kept:], self.starts[kept:]
            self.latest = self.epochs[-1] if kept else NO_EPOCH
            self.unsaved = True
        self.assign_if_later(epoch, offset)

    def _assign(self, epoch: int, start: int) -> bool:
        if epoch < 0 or start < 0:
            raise ValueError(f"invalid leader epoch {epoch} with start offset {start}")
        if epoch == self.latest and start >= self.starts[-1]:
            return False
        if epoch < self.deleted.epoch:  # as after an unclean election; the file's epochs must ascend
            self._trimmed = {}
        while self.epochs and (self.epochs[-1] >= epoch or self.starts[-1] >= start):
            self.epochs.pop()
            self.starts.pop()
        self.epochs.append(epoch)
        self.starts.append(start)
        self.latest = epoch
        return True

    def end_offset(self, epoch: int, log_end_offset: int) -> EpochEnd:
        """Return the largest known epoch up to `epoch` and its end offset, as in OffsetForLeaderEpoch.

        The latest epoch ends at the log end offset, and an epoch before all known ones ends where the first starts.
        Return UNDEFINED for NO_EPOCH and for an epoch after the latest.
        """
        if epoch == NO_EPOCH:
            return UNDEFINED
        if epoch == self.latest:
            return EpochEnd(epoch, log_end_offset)
        slot = bisect_right(self.epochs, epoch)
        if slot == len(self.epochs):
            return UNDEFINED
        return EpochEnd(self.epochs[slot - 1] if slot else epoch, self.starts[slot])

    def epoch_of(self, offset: int) -> int:
        """Return the epoch in which `offset` was written, or -1 if it is unknown."""
        slot = bisect_right(self.starts, offset) - 1
        if slot >= 0:
            return self.epochs[slot]
        return self.deleted.epoch if offset + 1 == self.deleted.end_offset else NO_EPOCH

    def truncate_end(self, end_offset: int) -> None:
        """Remove the epochs that start at or after `end_offset`."""
        if end_offset < self.deleted.end_offset:
            self.deleted = UNDEFINED
            self._trimmed = {}
        elif not self.starts or self.starts[-1] < end_offset:
            return
        while self.starts and self.starts[-1] >= end_offset:
            self.epochs.pop()
            self.starts.pop()
        self.latest = self.epochs[-1] if self.epochs else -1
        self.unsaved = True
        self.save()

    def truncate_start(self, start_offset: int, first_base_offset: int) -> None:
        """Remove the epochs that end before `start_offset`, and move the start of the one that contains it there.

        This writes nothing. The file may forget the epochs that end before the offset preceding `first_base_offset`.
        """
        slot = bisect_right(self.starts, start_offset) - 1
        if slot > 0 or (slot == 0 and self.starts[0] < start_offset):
            self.deleted = EpochEnd(self.epoch_of(start_offset - 1), start_offset)
            for epoch, start in zip(self.epochs[: slot + 1], self.starts, strict=False):
                if start < start_offset:
                    self._trimmed.setdefault(epoch, start)
            del self.epochs[:slot], self.starts[:slot]
            self.starts[0] = start_offset
        earlier = [epoch for epoch, start in self._trimmed.items() if start < first_base_offset]
        for epoch in earlier[:-1]:  # The last one has the offset before the first segment.
            del self._trimmed[epoch]

    def save(self) -> None:
        """Write the checkpoint if it is out of date, without syncing it. After an OSError, the next call tries again."""
        if self.unsaved:
            self._last_saved_start = max([self._last_saved_start, *self.starts[-1:]])
            self._files.atomic_write(self._path, self._encode(), durable=False)
            self.unsaved = False
            self.unsynced = True

    def _encode(self) -> bytes:
        starts = dict(zip(self.epochs, self.starts, strict=True)) | self._trimmed
        return format_checkpoint(f"{epoch} {start}" for epoch, start in sorted(starts.items()))
