"""The pauses between the journal's rounds."""

from __future__ import annotations

from pykbroker.server.partitions.round_pacer import PROBE_ROUNDS, RoundPacer

ROUND_NS = 300_000
ROUNDS = 1_000


def count_pauses(*, overlaps, joins_after, round_ns=ROUND_NS):
    """Return the pauses in ROUNDS rounds. The last log joins after this fraction of each pause."""
    pacer = RoundPacer()
    now_ns = 10**12
    pauses = 0
    for _ in range(ROUNDS):
        pacer.joined_ns = now_ns
        if pause_ns := pacer.begin_pause(now_ns):
            pauses += 1
            pacer.joined_ns = now_ns + int(joins_after * pause_ns)
            now_ns += pause_ns
            pacer.end_pause()
            assert not pacer.begin_pause(now_ns)
        pacer.begin_round(now_ns)
        pacer.has_overlap |= overlaps
        now_ns += round_ns
    return pauses


def test_lone_writer_never_waits():
    assert count_pauses(overlaps=False, joins_after=0) == 0


def test_writers_that_wait_for_their_responses_meet_only_the_probes():
    assert 0 < count_pauses(overlaps=True, joins_after=0.1) <= ROUNDS // PROBE_ROUNDS + 1


def test_steady_traffic_is_gathered():
    assert count_pauses(overlaps=True, joins_after=0.9) == ROUNDS - 1


def test_slow_disk_gets_no_pause():
    assert count_pauses(overlaps=True, joins_after=0.9, round_ns=8_000_000) == 0
