"""A client process that repeatedly requests one topic's metadata and reports its maximum latency."""

from __future__ import annotations

import select
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress

from pykbroker_conformance.harness import rawwire

TOPIC = "known"
TIMEOUT_S = 60.0


@contextmanager
def bystander(bootstrap: str) -> Iterator[Callable[[], float]]:
    """Yield a function that returns the maximum latency since its last call, in ms."""
    command = [sys.executable, __file__, bootstrap]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:

        def worst_ms() -> float:
            assert process.stdin is not None
            assert process.stdout is not None
            print(file=process.stdin, flush=True)
            return float(process.stdout.readline())

        yield worst_ms


def poll_metadata(bootstrap: str) -> None:
    """Send requests until stdin closes, and print the maximum latency for each input line."""
    request = rawwire.metadata_request(1, TOPIC)
    with closing(rawwire.connect(bootstrap, TIMEOUT_S)) as sock:
        worst = 0.0
        while True:
            begin = time.perf_counter()
            sock.sendall(request)
            rawwire.read_frame(sock)
            worst = max(worst, time.perf_counter() - begin)
            if select.select([sys.stdin], [], [], 0.001)[0]:
                if not sys.stdin.readline():
                    return
                print(worst * 1e3, flush=True)
                worst = 0.0


if __name__ == "__main__":
    with suppress(ConnectionError):  # The broker has exited.
        poll_metadata(sys.argv[1])
