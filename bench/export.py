"""Measure `pykbroker export` and `pykbroker import` in 100-byte records per CPU second of the command.

python bench/export.py                          # all formats, 200,000 records
python bench/export.py --records 1000000 jsonl
"""

from __future__ import annotations

import argparse
import os
import resource
import subprocess
import sys
import tempfile

from pykbroker.testing import Broker

FORMATS = ("jsonl", "parquet", "segments")
BATCH_RECORDS = 1000


def records_per_cpu_s(broker: Broker, count: int, *command: str) -> float:

    def used_s() -> float:
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        return usage.ru_utime + usage.ru_stime

    before_s = used_s()
    line = [sys.executable, "-m", "pykbroker", *command, "--bootstrap-server", broker.bootstrap_servers]
    subprocess.run(line, check=True, stderr=subprocess.DEVNULL)
    return count / (used_s() - before_s)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("formats", nargs="*", default=FORMATS, metavar="FORMAT", help=", ".join(FORMATS))
    parser.add_argument("--records", type=int, default=200_000, metavar="N")
    arguments = parser.parse_args()
    count = arguments.records // BATCH_RECORDS * BATCH_RECORDS
    with Broker() as broker, tempfile.TemporaryDirectory() as folder:
        broker.create_topic("orders", 2)
        for number in range(count // BATCH_RECORDS):
            values = [os.urandom(50).hex()] * BATCH_RECORDS
            broker.produce("orders", *values, key=str(number), partition=number % 2)
        print(f"{'':10}{'export':>12}{'import':>12}   records per CPU second")
        for name in arguments.formats:
            target = f"{folder}/{name}"
            exported = records_per_cpu_s(broker, count, "export", "orders", "--to", target, "--format", name)
            broker.create_topic(name, 2)
            imported = records_per_cpu_s(broker, count, "import", target, "--topic", name)
            broker.delete_topic(name)
            print(f"{name:10}{exported:12,.0f}{imported:12,.0f}")


if __name__ == "__main__":
    main()
