"""Find the highest steady rate of a changelog at which compaction keeps the log bounded.

    python bench/changelog.py
    python bench/changelog.py --rates 50000 100000 --seconds 60

One producer overwrites 100,000 keys of 36 bytes with values of 100 bytes, in batches of 100 records and segments of 16 MiB.
The backlog is the number of records after the cleaner's checkpoint. A rate counts as sustained if the producer reaches it,
and the largest backlog in the last third of the run is less than a quarter above the largest earlier one.
"""

from __future__ import annotations

import argparse
import re
import time
from contextlib import closing, suppress
from itertools import cycle
from pathlib import Path
from random import Random

from clients import TIMEOUT_S, fresh_topic
from compaction import SETTINGS
from peers import Target, make

from pykbroker_conformance.harness import rawwire
from wire.records.record import Record, build_batch

KEYS = 100_000
RECORDS_PER_BATCH = 100
BATCHES_PER_BURST = 20
CONFIG = {"cleanup.policy": "compact", "segment.bytes": str(16 << 20), "file.delete.delay.ms": "0"}
RATES = (50_000, 100_000, 150_000, 200_000, 300_000, 400_000, 600_000)
MAX_GROWTH = 1.25
MIN_SHARE_OF_RATE = 0.97


def bursts_for(topic: str) -> list[bytes]:
    """Return pipelined Produce requests that write each key once. A client library would take the cleaner's core."""
    now_ms = int(time.time() * 1000)
    records = [Record(0, now_ms, b"customer-%027d" % key, b"v" * 100) for key in range(KEYS)]
    Random(1).shuffle(records)
    batches = [build_batch(records[at : at + RECORDS_PER_BATCH]) for at in range(0, KEYS, RECORDS_PER_BATCH)]
    requests = [rawwire.produce_request(0, topic, batch) for batch in batches]
    return [
        b"".join(requests[at : at + BATCHES_PER_BURST]) for at in range(0, len(requests), BATCHES_PER_BURST)
    ]


def cleaned_upto(checkpoint: Path, topic: str) -> int:
    with suppress(FileNotFoundError):
        if match := re.search(rf"^{re.escape(topic)} 0 (\d+)", checkpoint.read_text(), re.MULTILINE):
            return int(match[1])
    return 0


def is_sustained(target: Target, rate: int, seconds: float) -> bool:
    """Produce at this rate, and print the backlog."""
    with (
        fresh_topic(target, config=CONFIG) as topic,
        closing(rawwire.connect(target.bootstrap, TIMEOUT_S)) as sock,
    ):
        checkpoint = next(target.process.work_dir.rglob(f"{topic}-0")).with_name("cleaner-offset-checkpoint")
        bursts = cycle(bursts_for(topic))
        produced = 0
        backlogs = []
        begin = time.monotonic()
        while (elapsed_s := time.monotonic() - begin) < seconds:
            time.sleep(max(0.0, produced / rate - elapsed_s))
            sock.sendall(next(bursts))
            for _ in range(BATCHES_PER_BURST):
                error = rawwire.produce_error(rawwire.read_frame(sock))
                assert error == 0, f"Produce failed with error {error}"
            produced += BATCHES_PER_BURST * RECORDS_PER_BATCH
            backlogs.append(produced - cleaned_upto(checkpoint, topic))
    last_third = 2 * len(backlogs) // 3
    early = max(backlogs[:last_third])
    late = max(backlogs[last_third:])
    reached = produced / elapsed_s
    print(
        f"{reached:,.0f} of {rate:,} records/s: the largest backlog was {early:,}, and then {late:,}",
        flush=True,
    )
    return reached >= MIN_SHARE_OF_RATE * rate and late < MAX_GROWTH * early


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--rates", type=int, nargs="+", default=RATES, help="the records per second to try")
    parser.add_argument("--seconds", type=float, default=30, help="for each rate (default 30)")
    arguments = parser.parse_args()
    highest = None
    with make("pykbroker", settings=SETTINGS) as process:
        target = Target("pykbroker", process.bootstrap, process, (process.pid,))
        for rate in sorted(arguments.rates):
            if not is_sustained(target, rate, arguments.seconds):
                break
            highest = rate
    print(f"The highest sustained rate is {highest:,} records/s." if highest else "No rate was sustained.")


if __name__ == "__main__":
    main()
