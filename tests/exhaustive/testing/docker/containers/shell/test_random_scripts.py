"""The shell rejects random text with its own errors only."""

from __future__ import annotations

from contextlib import suppress

from pykbroker.testing.docker.containers.shell.system import Abort, Blocks
from tests.support.run.stub_system import interpreted
from tests.support.seeds import seeded_random


def test_random_text_raises_no_other_error() -> None:
    tokens = [*"(){}[]<>|&;'\"`$\\\n#*!=-%:/1a", *"    ", "$(", "${", "$((", "<<", "[[ ", " ]]", "\0"]
    tokens += [
        f"{each} " for each in ("if", "then", "fi", "for", "in", "do", "done", "case", "esac", "echo", "read")
    ]
    tokens += [
        f"{each} " for each in ("printf", "grep", "break", "shift", "env", "tr", "cut", "test", "set", "sh")
    ]
    rng = seeded_random(0)
    accepted = 0
    for _ in range(5000):
        with suppress(Abort, Blocks):
            interpreted("".join(rng.choices(tokens, k=rng.randint(1, 9))))
            accepted += 1
    assert accepted > 100
