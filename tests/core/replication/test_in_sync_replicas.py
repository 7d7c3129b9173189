"""What a leader concludes from the fetches of its followers: high watermark, ISR, and no promise that a successor breaks."""

from __future__ import annotations

import random

from pykbroker.core.replication.in_sync_replicas import IsrProposal, LeaderState

LAG_MS = 1_000
ALL = (1, 2, 3)


def leadership(isr: tuple[int, ...] = ALL, **how: int) -> LeaderState:
    return LeaderState(1, ALL, isr, 0, how.pop("epoch_start", 0), 0, lag_ms=LAG_MS, **how)


def fetch(led: LeaderState, broker: int, offset: int, leader_end: int, now_ms: int = 0) -> bool:
    return led.record_fetch(broker, offset, 0, 9, leader_end, now_ms)


def test_the_high_watermark_is_what_the_whole_isr_has() -> None:
    led = leadership()
    assert led.high_watermark(0, 10, 0) == 0, "nobody has fetched yet"
    fetch(led, 2, 10, 10)
    assert led.high_watermark(0, 10, 0) == 0
    fetch(led, 3, 7, 10)
    assert led.high_watermark(0, 10, 0) == 7


def test_it_never_goes_back() -> None:
    led = leadership()
    fetch(led, 2, 3, 10)
    fetch(led, 3, 3, 10)
    assert led.high_watermark(5, 10, 0) == 5


def test_with_too_small_an_isr_it_stays() -> None:
    """KIP-966: what fewer than min.insync.replicas have is not committed."""
    led = leadership((1,), min_isr=2)
    assert led.high_watermark(4, 10, LAG_MS * 2) == 4
    led.update(ALL, (1, 2), 1)
    fetch(led, 2, 9, 10)
    assert led.high_watermark(4, 10, LAG_MS * 2) == 9


def test_a_follower_that_falls_behind_leaves_the_isr() -> None:
    led = leadership()
    fetch(led, 2, 10, 10, 500)
    fetch(led, 3, 5, 10, 500)
    assert led.shrink_or_expand_isr(5, 20, 900, ALL) is None, "both had all there was less than a second ago"
    fetch(led, 2, 20, 20, 1_100)
    question = led.shrink_or_expand_isr(5, 20, 1_101, ALL)
    assert question == IsrProposal((1, 2), 0, {})
    assert led.high_watermark(5, 20, 1_101) == 5, "until the controller has written it, 3 is waited for"
    led.update(ALL, (1, 2), 1)
    assert led.high_watermark(5, 20, 1_101) == 20


def test_a_follower_under_a_steady_load_keeps_up_although_it_never_has_all() -> None:
    led = leadership((1, 2))
    end = 0
    for now_ms in range(0, 5_000, 100):
        fetch(led, 2, end, end + 10, now_ms)  # it asks for what came since its last fetch
        end += 10
        assert led.shrink_or_expand_isr(0, end, now_ms, ALL[:2]) is None


def test_a_follower_that_reaches_the_high_watermark_comes_in() -> None:
    led = leadership((1, 2), epoch_start=4)
    fetch(led, 2, 10, 10)
    fetch(led, 3, 9, 10)
    assert led.shrink_or_expand_isr(10, 10, 0, ALL) is None
    fetch(led, 3, 10, 10)
    assert led.shrink_or_expand_isr(10, 10, 0, (1, 2)) is None, "its broker is not alive"
    question = led.shrink_or_expand_isr(10, 10, 0, ALL)
    assert question is not None
    assert question.isr == ALL
    assert led.high_watermark(10, 15, 0) == 10, "who may be in the ISR by now is waited for"
    assert led.shrink_or_expand_isr(10, 10, 0, ALL) is None, "one question at a time"
    led.drop_proposal()
    assert led.shrink_or_expand_isr(10, 10, 0, ALL) == question


def test_below_the_start_of_the_epoch_nobody_comes_in() -> None:
    """It may have records there that this leader does not (KAFKA-7128)."""
    led = leadership((1, 2), epoch_start=8)
    fetch(led, 2, 10, 10)
    fetch(led, 3, 7, 10)
    assert led.shrink_or_expand_isr(5, 10, 0, ALL) is None


def test_who_stands_still_does_not_come_back_before_he_has_fetched() -> None:
    """The high watermark stays where he is, since the ISR is too small without him."""
    led = leadership((1, 2), min_isr=2)
    fetch(led, 2, 10, 10)
    assert led.shrink_or_expand_isr(10, 20, 1_001, (1, 2)) == IsrProposal((1,), 0, {})
    led.update(ALL, (1,), 1)
    assert led.high_watermark(10, 20, 1_001) == 10
    assert led.shrink_or_expand_isr(10, 20, 1_001, (1, 2)) is None
    fetch(led, 2, 20, 20, 5_000)
    assert led.shrink_or_expand_isr(10, 20, 5_000, (1, 2)) == IsrProposal((1, 2), 1, {2: 9})


def test_an_old_answer_changes_nothing() -> None:
    led = leadership()
    led.update(ALL, (1, 3), 5)
    led.update(ALL, (1, 2), 4)
    assert (led.isr, led.partition_epoch) == ((1, 3), 5)


def test_strangers_are_not_counted() -> None:
    assert not fetch(leadership(), 4, 10, 10)


def test_the_low_watermark_is_the_least_start_of_those_who_live() -> None:
    led = leadership()
    led.record_fetch(2, 10, 3, 9, 10, 0)
    led.record_fetch(3, 10, 1, 9, 10, 0)
    assert led.low_watermark(5, (1, 2, 3)) == 1
    assert led.low_watermark(5, (1, 2)) == 3


class Course:
    """Appends, fetches, questions that are answered late or not, drawn from a seed."""

    def __init__(self, seed: int) -> None:
        self.dice = random.Random(seed)
        self.led = leadership(ALL)
        self.ends = {1: 0, 2: 0, 3: 0}  # how far each log really goes
        self.now_ms = 0
        self.high_watermark = 0
        self.written, self.epoch = ALL, 0  # the controller's ISR
        self.question: IsrProposal | None = None

    def step(self) -> None:
        self.dice.choice((self.append, self.fetch, self.fetch, self.fetch, self.ask, self.answer))()
        self.high_watermark = self.led.high_watermark(self.high_watermark, self.ends[1], self.now_ms)

    def append(self) -> None:
        self.ends[1] += self.dice.randint(1, 5)
        self.now_ms += self.dice.randint(0, LAG_MS)

    def fetch(self) -> None:
        """A follower asks for what comes behind its log, and gets some of it."""
        broker = self.dice.choice((2, 3))
        fetch(self.led, broker, self.ends[broker], self.ends[1], self.now_ms)
        self.ends[broker] = min(self.ends[1], self.ends[broker] + self.dice.randint(0, 10))

    def ask(self) -> None:
        self.question = (
            self.led.shrink_or_expand_isr(self.high_watermark, self.ends[1], self.now_ms, ALL)
            or self.question
        )

    def answer(self) -> None:
        """The controller writes, or refuses; the leader learns it, or its question is asked again."""
        if self.question is None:
            return
        outdated = self.question.partition_epoch != self.epoch
        writes = not outdated and self.dice.random() < 0.7
        if writes:
            self.written, self.epoch = self.question.isr, self.epoch + 1
        if self.dice.random() < 0.7:
            self.question = None
            if writes or outdated:
                self.led.update(ALL, self.written, self.epoch)
            else:
                self.led.drop_proposal()


def test_whatever_happens_a_successor_has_all_that_was_committed() -> None:
    moved = grown = shrunk = 0
    for seed in range(300):
        course = Course(seed)
        for _ in range(60):
            before = course.written
            course.step()
            assert all(course.ends[broker] >= course.high_watermark for broker in course.written), (
                f"seed {seed}"
            )
            shrunk += len(course.written) < len(before)
            grown += len(course.written) > len(before)
        moved += course.high_watermark > 0
    assert min(moved, grown, shrunk) > 30, "the courses must show what they are for"
