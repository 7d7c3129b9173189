"""Measure how `pykbroker cluster N` scales on one machine.

    python bench/cores.py                            1, 2, 4 and 8 brokers
    python bench/cores.py --brokers 1 3 --rounds 5

A broker uses one core, so the busiest broker's CPU time limits throughput, and the total shows how many cores that
takes. Both can be measured with fewer cores than brokers. One producer with one bootstrap address writes 100-byte
messages to 24 partitions with acks=all.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from pathlib import Path

from clients import Figures, fresh_topic, produce
from peers import Target
from procfs import CpuMeter, children
from replicated import ClusterCommand
from table import Results, Row, render

PARTITIONS, MESSAGES = 24, 500_000
REPLICAS = {"one replica": 1, "three replicas": 3}
ROWS = [
    row
    for name in REPLICAS
    for row in (
        Row(name, "busiest_us", f"{name}: CPU us per message, busiest broker", False, 2),
        Row(name, "cpu_us", f"{name}: CPU us per message, all brokers", False, 2),
        Row(name, "rate", f"{name}: messages/s on this machine", True),
    )
]


def measure(target: Target, replicas: int) -> Figures:
    with fresh_topic(target, PARTITIONS, replicas) as topic:
        meters = [CpuMeter(pid) for pid in target.pids]
        figures = produce(target, topic, MESSAGES, 100, PARTITIONS)
        return figures | {"busiest_us": max(each.us_per(MESSAGES) or 0.0 for each in meters)}


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--brokers", type=int, nargs="+", default=[1, 2, 4, 8], metavar="N")
    parser.add_argument("--rounds", type=int, default=3)
    arguments = parser.parse_args()
    names = {count: f"cluster {count}" for count in arguments.brokers}
    results = Results([*names.values()])
    for count, name in names.items():
        with (
            tempfile.TemporaryDirectory(prefix="cores-") as folder,
            ClusterCommand(Path(folder), count) as cluster,
        ):
            first = cluster.bootstrap.partition(",")[0]
            target = Target(name, first, None, tuple(children(cluster.pid)))
            measure(target, 1)  # Warm up.
            for title, replicas in REPLICAS.items():
                for _ in range(arguments.rounds if replicas <= count else 0):
                    results.add(title, name, measure(target, replicas))
    print(render(results, ROWS))
    return 0


if __name__ == "__main__":
    sys.exit(main())
