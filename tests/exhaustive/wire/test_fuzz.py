"""Run the fuzzer with a fixed seed, and check that it detects each kind of failure.

The run parses 100,000 frames. `make fuzz` uses other seeds.
"""

from __future__ import annotations

import re
import subprocess
import sys
from itertools import count
from typing import Any

import pytest

from tests.programs.fuzzing import protocol as fuzz
from tests.programs.fuzzing.protocol import FuzzFailure, run
from tests.support.paths import ROOT
from tests.support.seeds import derived_seed, seeded_random
from tests.support.wire.frame_mutations import MUTATIONS
from tests.support.wire.fuzz_targets import TARGETS, Disagreement, Target, ValidFrame, fuzz_frame
from wire.errors import WireError

FRAMES = {"requests": 36_000, "responses": 33_000, "stored": 16_000, "records": 10_000, "stream": 5_000}
SEED = derived_seed(20)
PLAIN = [ValidFrame(None, 0, bytes(range(n))) for n in (1, 20, 200)]

pytestmark = pytest.mark.skipif(
    sys.platform == "win32",
    reason="the fuzzer needs setitimer and getrusage, which Windows lacks",
)


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("target", FRAMES)
def test_mutated_frames_are_parsed_or_rejected(target: str) -> None:
    """The fuzzer runs in its own process, so that its memory can be measured. A failure prints how to reproduce it."""
    frames = FRAMES[target]
    command = [sys.executable, "-m", "tests.programs.fuzzing.protocol", "--target", target, f"--seed={SEED}"]
    done = subprocess.run(
        [*command, f"--frames={frames}"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=280,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    found = re.search(r"(\d+) read, (\d+) rejected", done.stdout)
    assert found is not None
    values, rejected = int(found[1]), int(found[2])
    assert values + rejected == frames
    assert min(values, rejected) > frames // 10  # Otherwise little of the code would be reached.


def test_run_has_100_000_frames_and_covers_every_target() -> None:
    assert FRAMES.keys() == TARGETS.keys()
    assert sum(FRAMES.values()) >= 100_000


def test_every_message_and_version_is_among_the_frames() -> None:
    from tests.support.wire.message_samples import MESSAGES, versions

    valid = [frame for name in ("requests", "responses", "stored") for frame in TARGETS[name]().valid]
    assert {(frame.message.name, frame.version) for frame in valid if frame.message} == {
        (message.name, version) for message in MESSAGES for version in versions(message)
    }


def test_seed_and_number_determine_the_frame() -> None:
    target = Target("plain", PLAIN, accept)
    frames = [fuzz_frame(target, 7, number)[1] for number in range(100)]
    assert [fuzz_frame(target, 7, number)[1] for number in reversed(range(100))] == frames[::-1]
    assert frames != [fuzz_frame(target, 8, number)[1] for number in range(100)]
    assert len({bytes(frame) for frame in frames}) > 80


@pytest.mark.parametrize("mutation", MUTATIONS, ids=lambda mutation: mutation.__name__)
def test_every_mutation_changes_the_frame_and_accepts_an_empty_one(mutation: Any) -> None:
    random = seeded_random(1)
    changed = 0
    for _ in range(50):
        out = bytearray(PLAIN[1].data)
        mutation(out, random, [PLAIN[2].data])
        changed += out != PLAIN[1].data
        mutation(bytearray(), random, [b""])
    assert changed > 25


def accept(data: Any, valid: ValidFrame, with_reference: bool) -> None:
    """Accept any frame."""


def read_with_crash(data: Any, valid: ValidFrame, with_reference: bool) -> None:
    if len(data) == 1 and data[0] & 0x40:
        raise KeyError("faulty")
    raise WireError("rejected")


def read_with_hang(data: Any, valid: ValidFrame, with_reference: bool) -> None:
    while len(data) == 2:
        pass


def read_with_disagreement(data: Any, valid: ValidFrame, with_reference: bool) -> None:
    if with_reference and len(data) == 0:
        raise Disagreement("faulty")


@pytest.mark.parametrize(
    ("read", "reason"),
    [
        (read_with_crash, "KeyError"),
        (read_with_hang, "TimeoutError"),
        (read_with_disagreement, "Disagreement"),
    ],
)
def test_crash_hang_and_disagreement_are_reported_reproducibly(
    read: Any, reason: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fuzz, "CPU_SECONDS", 0.02)
    target = Target("faulty", PLAIN, read)
    with pytest.raises(FuzzFailure, match=reason) as caught:
        run(target, 3, range(100_000))
    again = re.search(
        r"frame (\d+) of seed 3, target faulty, mutated from no message: ([0-9a-f]*)\n", str(caught.value)
    )
    assert again is not None
    assert bytes(fuzz_frame(target, 3, int(again[1]))[1]).hex() == again[2]
    assert f"--target faulty --seed 3 --only {again[1]}" in str(caught.value)
    with pytest.raises(FuzzFailure, match=reason):
        run(target, 3, [int(again[1])])


def test_crash_on_a_valid_frame_is_reported() -> None:
    broken = Target("faulty", [ValidFrame(None, 0, b"\x40")], read_with_crash)
    with pytest.raises(FuzzFailure, match="a valid frame fails: 40\n"):
        run(broken, 3, range(1))


def test_memory_growth_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    peak = [fuzz.peak_bytes()]
    monkeypatch.setattr(fuzz, "peak_bytes", lambda: peak[0])

    def read_with_leak(data: Any, valid: ValidFrame, with_reference: bool) -> None:
        peak[0] += len(data) * 1000

    with pytest.raises(FuzzFailure, match="the process grew"):
        run(Target("faulty", PLAIN, read_with_leak), 3, range(100_000))


def test_run_stops_at_its_time_limit() -> None:
    counts = run(Target("plain", PLAIN, accept), 3, count(1), seconds=0.05)
    assert counts.values >= 64
    assert counts.rejected == 0
