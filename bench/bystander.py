"""Another client, in a process of its own: it asks for one topic's metadata again and again, and tells its longest wait."""

from __future__ import annotations

import select
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress

from pykbroker_conformance.harness import rawwire

KNOWN = "known"  # its topic
PATIENCE_S = 60.0


@contextmanager
def bystander(bootstrap: str) -> Iterator[Callable[[], float]]:
    """Gives a function that tells the longest wait since it was last called, in ms."""
    command = [sys.executable, __file__, bootstrap]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:

        def worst_ms() -> float:
            assert process.stdin is not None
            assert process.stdout is not None
            print(file=process.stdin, flush=True)
            return float(process.stdout.readline())

        yield worst_ms


def ask_on(bootstrap: str) -> None:
    """Answers each line of the standard input, and ends with it."""
    asked = rawwire.metadata_request(1, KNOWN)
    with closing(rawwire.connect(bootstrap, PATIENCE_S)) as sock:
        worst = 0.0
        while True:
            begin = time.perf_counter()
            sock.sendall(asked)
            rawwire.read_frame(sock)
            worst = max(worst, time.perf_counter() - begin)
            if select.select([sys.stdin], [], [], 0.001)[0]:
                if not sys.stdin.readline():
                    return
                print(worst * 1e3, flush=True)
                worst = 0.0


if __name__ == "__main__":
    with suppress(ConnectionError):  # the broker has ended
        ask_on(sys.argv[1])
