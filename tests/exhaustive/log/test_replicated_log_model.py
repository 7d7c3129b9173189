"""Model test of a replicated log with idempotent and transactional producers.

Two replicas append, fetch, change leader, truncate, delete old segments, restart and lose power at random. The model of
each is a plain list of batches, from which the test derives what the log must report: the records, the leader epochs,
the open and aborted transactions, the last stable offset, and the response to each producer's next batch or marker.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from random import Random

import pytest

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.log.log import Log
from pykbroker.log.retention.decisions import delete_old_segments
from pykbroker.log.segments import batch_scan
from pykbroker.log.state.epochs import UNDEFINED, common_end, diverges
from pykbroker.log.state.producers import RETAINED_BATCHES
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.log.log_contents import MAX_OFFSET, batches_of
from tests.support.seeds import seeded_random
from wire.errors import ErrorCode
from wire.records.batch import TRANSACTIONAL_BIT, iterate_batches
from wire.records.markers import EndMarker, build_marker
from wire.records.record import Record, build_batch

HISTORIES, STEPS = 80, 120
NOW_MS = 1_000
PRODUCER_IDS = (0, 1, 2, 3)
RETRY_WINDOW = 15  # A restart finds earlier batches of a producer only near the end of the log.


@dataclass(frozen=True)
class Batch:
    """A batch in the model. It is a marker if it has a `marker`."""

    base: int
    count: int
    leader_epoch: int
    producer_id: int = -1
    producer_epoch: int = -1
    sequence: int = -1
    is_transactional: bool = False
    marker: EndMarker | None = None

    @property
    def end(self) -> int:
        return self.base + self.count

    def encode(self, value: bytes) -> bytes:
        if self.marker is not None:
            return build_marker(self.marker, self.producer_id, self.producer_epoch, NOW_MS)
        return build_batch(
            [Record(0, NOW_MS, None, value)] * self.count,
            producer_id=self.producer_id,
            producer_epoch=self.producer_epoch,
            base_sequence=self.sequence,
            attributes=TRANSACTIONAL_BIT * self.is_transactional,
        )


@dataclass
class Producer:
    """The state that a producer's batches imply. `batches` are its data batches in the current epoch."""

    epoch: int = -1
    coordinator_epoch: int = -1
    batches: list[Batch] = field(default_factory=list)
    open_since: int | None = None

    @property
    def next_sequence(self) -> int:
        return self.batches[-1].sequence + self.batches[-1].count if self.batches else 0

    def error_for_batch(self, batch: Batch) -> ErrorCode:
        if self.epoch < 0:
            return ErrorCode.NONE
        if self.open_since is not None and not batch.is_transactional:
            return ErrorCode.INVALID_TXN_STATE
        if batch.producer_epoch < self.epoch:
            return ErrorCode.INVALID_PRODUCER_EPOCH
        expected = self.next_sequence if batch.producer_epoch == self.epoch else 0
        return ErrorCode.NONE if batch.sequence == expected else ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER

    def error_for_marker(self, epoch: int, coordinator_epoch: int, bumps_epoch: bool) -> ErrorCode:
        if epoch < 0:
            return ErrorCode.INVALID_REQUEST
        if epoch < self.epoch or (epoch == self.epoch and bumps_epoch and self.open_since is not None):
            return ErrorCode.INVALID_PRODUCER_EPOCH
        if coordinator_epoch < self.coordinator_epoch:
            return ErrorCode.TRANSACTION_COORDINATOR_FENCED
        return ErrorCode.NONE


def replay(batches: list[Batch]) -> tuple[dict[int, Producer], list[tuple[int, Batch]]]:
    """Return the state of each producer, and the first offset and marker of each completed transaction."""
    producers = {each: Producer() for each in PRODUCER_IDS}
    completed = []
    for batch in batches:
        if batch.producer_id < 0:
            continue
        producer = producers[batch.producer_id]
        if batch.producer_epoch != producer.epoch:
            producer.epoch, producer.batches = batch.producer_epoch, []
        if batch.marker is None:
            producer.batches.append(batch)
            if batch.is_transactional and producer.open_since is None:
                producer.open_since = batch.base
        else:
            if producer.open_since is not None:
                completed.append((producer.open_since, batch))
            producer.open_since, producer.coordinator_epoch = None, batch.marker.coordinator_epoch
    return producers, completed


def end_of(batches: list[Batch]) -> int:
    return batches[-1].end if batches else 0


def stable_offset(batches: list[Batch], high_watermark: int) -> int:
    """Return the first offset of the earliest transaction without a marker below the high watermark."""
    producers, _ = replay([each for each in batches if each.end <= high_watermark])
    return min([high_watermark, *(p.open_since for p in producers.values() if p.open_since is not None)])


class Replica:
    """A log and the list of all its batches, including those before the log start offset."""

    def __init__(self, settings: TopicSettings) -> None:
        self.disk = MemoryDisk()
        self.log = Log.open(self.disk, "/d/t-0", "t", 0, settings, NOW_MS)
        self.batches: list[Batch] = []
        self.truncated: list[list[Batch]] = []  # The list before each truncation, which a power cut can undo.

    @property
    def end(self) -> int:
        return end_of(self.batches)

    def reopen(self, disk: MemoryDisk, clean: bool) -> None:
        old, self.disk = self.log, disk
        self.log = Log.open(
            disk,
            old.path,
            "t",
            0,
            old.settings,
            NOW_MS,
            recovery_point=old.recovery_point,
            log_start_offset=old.log_start_offset,
            pace=None if clean else lambda _: None,
        )

    def prepare_append(self) -> None:
        """Flush only if `Partition` would otherwise reject the append."""
        if self.log.unflushed_truncation.is_set:
            self.log.flush()

    def check_batches(self) -> None:
        start = self.log.log_start_offset
        expected = [each for each in self.batches if each.end > start]
        assert [
            (header.base_offset, header.count, header.partition_leader_epoch, header.producer_id)
            for header, _ in batches_of(self.log)
        ] == [(each.base, each.count, each.leader_epoch, each.producer_id) for each in expected]
        for each in expected:
            assert self.log.epochs.epoch_of(max(each.base, start)) == each.leader_epoch

    def check_transactions(self, rng: Random) -> None:
        log = self.log
        assert log.log_end_offset == self.end
        producers, completed = replay(self.batches)
        assert {key: entry.epoch for key, entry in log.producers.entries.items()} == {
            key: each.epoch for key, each in producers.items() if each.epoch >= 0
        }
        assert list(log.producers.ongoing.items()) == sorted(
            (each.open_since, key) for key, each in producers.items() if each.open_since is not None
        )
        for _ in range(4):
            first, upto = sorted(rng.randint(log.log_start_offset, self.end) for _ in range(2))
            assert log.aborted_transactions(first, upto) == [
                (last.producer_id, since)
                for since, last in completed
                if last.marker is not None
                and not last.marker.committed
                and last.base >= first
                and since < upto
            ], f"aborted transactions in [{first}, {upto})"


class History:
    """A leader and a follower. `events` counts the situations that the histories are meant to reach."""

    def __init__(self, seed: int, events: Counter[str]) -> None:
        self.rng, self.events = seeded_random(seed), events
        settings = TopicSettings(
            segment_bytes=self.rng.choice((400, 1_500, 1_000_000)), index_interval_bytes=150, retention_ms=-1
        )
        self.leader, self.follower = Replica(settings), Replica(settings)
        self.epoch = self.high_watermark = 0
        # Markers from this offset on were appended since the leader last loaded its producer state.
        self.loaded_at = 0

    def run(self) -> None:
        steps = {
            self.produce: 14,
            self.end_transaction: 7,
            self.retry: 2,
            self.fetch: 5,
            self.truncate_follower: 1,
            self.elect: 1,
            self.flush: 1,
            self.delete_prefix: 1,
            self.restart: 1,
            self.lose_power: 1,
        }
        for step in self.rng.choices(list(steps), list(steps.values()), k=STEPS):
            step()
            self.rng.choice((self.leader, self.follower)).check_transactions(self.rng)
            self.check_stable_offset()
        self.leader.check_batches()
        self.follower.check_batches()

    def check_stable_offset(self) -> None:
        found = self.leader.log.producers.last_stable_offset(self.high_watermark)
        expected = stable_offset(self.leader.batches, self.high_watermark)
        # Snapshots do not record which markers are still unreplicated, so a fresh load may be ahead, as in Kafka.
        if self.high_watermark >= self.loaded_at:
            assert found == expected
        assert expected <= found <= self.high_watermark

    def append(self, batch: Batch, origin: AppendOrigin) -> None:
        self.leader.prepare_append()
        appended = self.leader.log.append(
            batch.encode(bytes(self.rng.randrange(40))), self.epoch, NOW_MS, origin
        )
        assert (appended.base_offset, appended.duplicate) == (batch.base, False)
        self.leader.batches.append(batch)

    def choose_producer(self) -> tuple[int, Producer]:
        producer_id = self.rng.choice(PRODUCER_IDS)
        return producer_id, replay(self.leader.batches)[0][producer_id]

    def produce(self) -> None:
        """Append a client's batch, which sometimes has a stale epoch or a sequence gap."""
        rng = self.rng
        batch = Batch(self.leader.end, rng.randint(1, 3), self.epoch)
        expected = ErrorCode.NONE
        if rng.random() < 0.9:
            producer_id, producer = self.choose_producer()
            epoch = max(producer.epoch + rng.choices((0, 1, -1), (12, 1, 1))[0], 0)
            sequence = producer.next_sequence if epoch == producer.epoch else 0
            batch = replace(
                batch,
                producer_id=producer_id,
                producer_epoch=epoch,
                sequence=sequence + (rng.random() < 0.1),
                is_transactional=rng.random() < 0.85,
            )
            expected = producer.error_for_batch(batch)
        try:
            self.append(batch, AppendOrigin.CLIENT)
            found = ErrorCode.NONE
        except ApiError as error:
            found = error.code
        assert found is expected, batch
        self.events[expected.name] += 1

    def retry(self) -> None:
        """Send one of a producer's last batches again."""
        _, producer = self.choose_producer()
        recent = [
            each
            for each in self.leader.batches[-RETRY_WINDOW:]
            if each.base >= self.leader.log.log_start_offset
        ]
        for batch in producer.batches[-RETAINED_BATCHES:]:
            is_known = batch in recent or batch is producer.batches[-1]
            is_in_open_transaction = producer.open_since is not None and batch.base >= producer.open_since
            if is_known and batch.is_transactional and not is_in_open_transaction:
                # Its transaction has ended, so these are new records with a reused sequence number.
                with pytest.raises(ApiError, match="TRANSACTION_ABORTABLE"):
                    self.leader.log.append(batch.encode(b""), self.epoch, NOW_MS)
                self.events["reused sequence"] += 1
            elif is_known and (batch.is_transactional or producer.open_since is None):
                appended = self.leader.log.append(batch.encode(b""), self.epoch, NOW_MS)
                assert (appended.base_offset, appended.last_offset) == (batch.base, batch.end - 1)
                assert appended.duplicate
                self.events["duplicate"] += 1

    def end_transaction(self) -> None:
        """Append a marker, which sometimes comes from a fenced coordinator or for a fenced producer."""
        rng, state = self.rng, self.leader.log.producers
        producer_id, producer = self.choose_producer()
        bumps_epoch = rng.random() < 0.3
        epoch = producer.epoch + bumps_epoch - (rng.random() < 0.1)
        marker = EndMarker(
            rng.random() < 0.4, max(producer.coordinator_epoch + rng.choice((0, 0, 0, 1, 1, -1)), 0)
        )
        expected = producer.error_for_marker(epoch, marker.coordinator_epoch, bumps_epoch)
        assert (
            error_of(state.check_marker, producer_id, epoch, marker.coordinator_epoch, bumps_epoch)
            is expected
        )
        assert error_of(state.check_epoch, producer_id, epoch) is (
            ErrorCode.INVALID_PRODUCER_EPOCH if 0 <= producer.epoch > epoch else ErrorCode.NONE
        )
        self.events[expected.name] += 1
        if expected is ErrorCode.NONE:
            self.events["three open transactions"] += len(state.ongoing) >= 3 and not marker.committed
            self.append(
                Batch(self.leader.end, 1, self.epoch, producer_id, epoch, marker=marker),
                AppendOrigin.COORDINATOR,
            )

    def fetch(self) -> None:
        """Truncate the follower to the prefix that it shares with the leader, and copy some batches."""
        leader, follower = self.leader, self.follower
        self.truncate_follower()
        follower.prepare_append()
        for _ in range(self.rng.randint(1, 4)):
            records = leader.log.read(follower.end, self.rng.randrange(400), MAX_OFFSET)
            follower.log.append_as_follower(records, NOW_MS)
            follower.batches = leader.batches[: len(follower.batches) + len(list(iterate_batches(records)))]
        self.high_watermark = follower.end

    def truncate_follower(self) -> None:
        leader, log = self.leader.log, self.follower.log
        latest = log.epochs.latest
        log.epochs.forget_unused(log.log_end_offset)
        self.events["forgotten epoch"] += log.epochs.latest != latest
        while log.epochs.latest >= 0:
            leader_end = leader.epochs.end_offset(log.epochs.latest, leader.log_end_offset)
            assert leader_end != UNDEFINED
            if not diverges(leader_end, log.epochs.latest, log.log_end_offset):
                break
            before = log.log_end_offset, log.epochs.latest
            offset = common_end(log.epochs.end_offset(leader_end.epoch, log.log_end_offset), leader_end)
            log.truncate_to(min(max(offset, log.log_start_offset), log.log_end_offset))
            assert (log.log_end_offset, log.epochs.latest) != before, "the truncation makes no progress"
        shared = self.shared_batches()
        self.events["truncated marker"] += any(each.marker for each in self.follower.batches[len(shared) :])
        self.follower.truncated.append(self.follower.batches)
        self.follower.batches = shared
        assert log.log_end_offset == self.follower.end

    def shared_batches(self) -> list[Batch]:
        pairs = zip(self.follower.batches, self.leader.batches, strict=False)
        return [own for own, other in pairs if own is other]

    def elect(self) -> None:
        self.leader, self.follower = self.follower, self.leader
        self.epoch += 1
        self.leader.log.assign_epoch(self.epoch)
        self.loaded_at = self.leader.end

    def flush(self) -> None:
        replica = self.rng.choice((self.leader, self.follower))
        replica.log.flush()
        assert replica.log.recovery_point == replica.end

    def delete_prefix(self) -> None:
        """Apply retention or DeleteRecords to the stable part of the leader's log, and let the follower do the same."""
        leader, follower = self.leader.log, self.follower.log
        leader.flush()
        follower.flush()
        stable, segments = stable_offset(self.leader.batches, self.high_watermark), len(leader.segments)
        if self.rng.random() < 0.5:
            leader.increment_log_start_offset(self.rng.randint(0, stable))
        else:
            leader.update_settings(replace(leader.settings, retention_bytes=self.rng.randrange(2_000)))
            delete_old_segments(leader, stable, NOW_MS)
        assert leader.log_start_offset <= stable
        follower.increment_log_start_offset(leader.log_start_offset)
        leader.flush()
        follower.flush()
        self.events["deleted segment"] += len(leader.segments) < segments

    def restart(self) -> None:
        """Restart a replica after a clean shutdown or a kill, neither of which loses records."""
        replica, clean = self.rng.choice((self.leader, self.follower)), self.rng.random() < 0.5
        if clean:
            replica.log.close()
        replica.reopen(replica.disk.after_kill(), clean)
        replica.check_batches()
        if replica is self.leader:
            self.elect()
            self.elect()

    def lose_power(self) -> None:
        """Let a replica lose part of its unflushed records. It returns as the follower."""
        if self.rng.random() < 0.5:
            self.elect()
        if self.rng.random() < 0.3:  # The power fails before the flush of a truncation.
            self.truncate_follower()
        replica = self.follower
        flushed, before = replica.log.recovery_point, replica.end
        replica.reopen(replica.disk.after_crash(self.rng), clean=False)
        assert flushed <= replica.log.log_end_offset
        end, headers = replica.log.log_end_offset, [header for header, _ in batches_of(replica.log)]
        prefixes = (
            [each for each in old if each.end <= end] for old in (replica.batches, *replica.truncated)
        )
        last = [(header.next_offset, header.partition_leader_epoch) for header in headers[-1:]]
        replica.batches = next(
            each for each in prefixes if not last or [(b.end, b.leader_epoch) for b in each[-1:]] == last
        )
        replica.check_batches()
        self.events["lost records"] += replica.end < before
        self.high_watermark = min(self.high_watermark, end_of(self.shared_batches()))
        self.loaded_at = self.leader.end


def error_of(check: Callable[..., None], *arguments: object) -> ErrorCode:
    try:
        check(*arguments)
    except ApiError as error:
        return error.code
    return ErrorCode.NONE


def test_replicas_match_a_list_of_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(batch_scan, "SCAN_CHUNK_BYTES", 150)  # Batches then cross and exceed chunks.
    events: Counter[str] = Counter()
    for seed in range(HISTORIES):
        try:
            History(seed, events).run()
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise
    assert len(events) == 13
    assert min(events.values()) >= 10, events
