"""Time the commands that move records, and kcat, on JSON records of 100 B in six partitions.

python bench/export.py                                           # this checkout, and kcat if it is installed
python bench/export.py --baseline OLD_VENV/bin/pykbroker         # also another version
python bench/export.py --records 200000 --rounds 1 consume jsonl

All clients use one `pykbroker serve` of this checkout, with its defaults. Each cell has the medians of the rounds: the
elapsed seconds, and in parentheses the client's CPU seconds. The last column divides this checkout's by kcat's.
Every run must deliver all records. For `where`, which matches 1 %, kcat is piped into jq, and for `copy` into another kcat.
"""

from __future__ import annotations

import argparse
import json
import os
import resource
import shlex
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

FORMATS = ("jsonl", "parquet", "segments")
WORKLOADS = ("produce", "consume", "where", "copy", *FORMATS, "backup")
PARTITIONS = 6
VALUE_BYTES = 100
OURS = [sys.executable, "-m", "pykbroker"]
KCAT = ["kcat"]

Timing = tuple[float, float]
"""The elapsed seconds and the CPU seconds."""


def timed(command: Sequence[str], source: Path | str = os.devnull, target: Path | str = os.devnull) -> Timing:
    def cpu_s() -> float:
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        return usage.ru_utime + usage.ru_stime

    with open(source, "rb") as stdin, open(target, "wb") as stdout:
        cpu_before_s = cpu_s()
        start_s = time.perf_counter()
        done = subprocess.run(command, stdin=stdin, stdout=stdout, stderr=subprocess.PIPE, check=False)
        elapsed_s = time.perf_counter() - start_s
    if done.returncode:
        sys.exit(f"{' '.join(command)}: {done.stderr.decode()}")
    return elapsed_s, cpu_s() - cpu_before_s


@contextmanager
def serving(folder: Path) -> Iterator[str]:
    """Run a broker, and yield its address."""
    ready, writer = os.pipe()
    options = ["--listen", "127.0.0.1:0", "--data-dir", str(folder / "data"), "--ready-fd", str(writer)]
    options += ["--set", "log.segment.delete.delay.ms=0"]
    with subprocess.Popen(
        [*OURS, "serve", *options], pass_fds=[writer], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
    ) as broker:
        os.close(writer)
        try:
            yield os.read(ready, 200).decode().strip() or sys.exit("the broker did not start")
        finally:
            broker.terminate()


class Workloads:
    """Runs one client at a time against the topic `orders`, or into a new topic."""

    def __init__(self, folder: Path, address: str, count: int) -> None:
        self._folder = folder
        self._address = address
        self._count = count
        self._lines = folder / "lines"
        self._copies = 0
        with self._lines.open("w") as file:
            for number in range(count):
                city = "Lisbon" if number % 100 else "Oporto"
                start = f'{{"id": {number}, "city": "{city}", "note": "{os.urandom(50).hex()}'
                file.write(start[: VALUE_BYTES - 2] + '"}\n')
        self._admin("topic", "create", "orders", "--partitions", str(PARTITIONS))
        timed(self._command(OURS, "produce", "orders"), self._lines)

    def run(self, workload: str, program: list[str]) -> dict[str, Timing]:
        """Return the timing of each row of a workload."""
        if workload == "produce":
            return {"produce": self._produce(program)}
        if workload == "consume":
            return {"consume --stop-at-end": self._consume(program)}
        if workload in ("where", "copy") and program not in (OURS, KCAT):
            return {}
        if workload == "where":
            return {"consume --where": self._select(program)}
        if workload == "copy":
            return {"copy": self._copy(program)}
        if workload == "backup":
            return self._back_up_and_restore() if program == OURS else {}
        return {} if program == KCAT else self._export_and_import(workload, program)

    def _produce(self, program: list[str]) -> Timing:
        with self._new_topic() as topic:
            if program == KCAT:
                return timed([*KCAT, "-P", "-b", self._address, "-t", topic], self._lines)
            return timed(self._command(program, "produce", topic), self._lines)

    def _consume(self, program: list[str]) -> Timing:
        target = self._folder / "consumed"
        if program == KCAT:
            command = [*KCAT, "-C", "-e", "-q", "-b", self._address, "-t", "orders"]
        else:
            command = self._command(program, "consume", "orders", "--stop-at-end")
        timing = timed(command, target=target)
        assert target.stat().st_size == self._lines.stat().st_size
        target.unlink()
        return timing

    def _select(self, program: list[str]) -> Timing:
        target = self._folder / "selected"
        if program == KCAT:
            command = self._kcat_pipe("jq", "-c", 'select(.city == "Oporto")')
        else:
            command = self._command(program, "consume", "orders", "--stop-at-end", "--where", "city=Oporto")
        timing = timed(command, target=target)
        assert len(target.read_bytes().splitlines()) == len(range(0, self._count, 100))
        return timing

    def _copy(self, program: list[str]) -> Timing:
        with self._new_topic(is_transactional=program == OURS) as topic:
            if program == KCAT:
                return timed(self._kcat_pipe(*KCAT, "-P", "-b", self._address, "-t", topic))
            return timed(self._command(program, "copy", "orders", "--to", topic, "--execute"))

    def _kcat_pipe(self, *receiver: str) -> list[str]:
        sender = [*KCAT, "-C", "-e", "-q", "-b", self._address, "-t", "orders"]
        return ["sh", "-c", f"{shlex.join(sender)} | {shlex.join(receiver)}"]

    def _export_and_import(self, file_format: str, program: list[str]) -> dict[str, Timing]:
        with tempfile.TemporaryDirectory(dir=self._folder) as folder, self._new_topic() as topic:
            path = f"{folder}/exported"
            exported = timed(
                self._command(program, "export", "orders", "--to", path, "--format", file_format)
            )
            imported = timed(self._command(program, "import", path, "--topic", topic))
        return {f"export {file_format}": exported, f"import {file_format}": imported}

    def _back_up_and_restore(self) -> dict[str, Timing]:
        with tempfile.TemporaryDirectory(dir=self._folder) as folder, self._new_topic(creates=False) as topic:
            saved = timed(self._command(OURS, "backup", folder))
            restored = timed(self._command(OURS, "restore", folder, "--topic", "orders", "--as", topic))
        return {"backup": saved, "restore": restored}

    @contextmanager
    def _new_topic(self, creates: bool = True, is_transactional: bool = False) -> Iterator[str]:
        """Yield the name of an empty or a missing topic, and check afterwards that it has all records."""
        self._copies += 1
        topic = f"copy-{self._copies}"
        if creates:
            self._admin("topic", "create", topic, "--partitions", str(PARTITIONS))
        yield topic
        if is_transactional:  # The markers have offsets too.
            count = self._admin("consume", topic, "--stop-at-end", "--committed").count(b"\n")
        else:
            (described,) = json.loads(self._admin("topic", "describe", topic, "--output", "json"))
            count = sum(each["end_offset"] for each in described["partitions"])
        assert count == self._count
        self._admin("topic", "delete", topic, "--yes")

    def _admin(self, *words: str) -> bytes:
        return subprocess.check_output(self._command(OURS, *words))

    def _command(self, program: list[str], *words: str) -> list[str]:
        return [*program, *words, "--bootstrap-server", self._address]


def format_cell(timings: Sequence[Timing]) -> str:
    if not timings:
        return ""
    elapsed_s, cpu_s = map(statistics.median, zip(*timings, strict=True))
    return f"{elapsed_s:.2f} ({cpu_s:.2f})"


def format_ratio(ours: Sequence[Timing], theirs: Sequence[Timing]) -> str:
    """Return the medians of the ratios of each round."""
    pairs = zip(ours, theirs, strict=False)
    return format_cell([(our[0] / their[0], our[1] / their[1]) for our, their in pairs])


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "workloads", nargs="*", default=WORKLOADS, metavar="WORKLOAD", help=", ".join(WORKLOADS)
    )
    parser.add_argument("--records", type=int, default=1_000_000, metavar="N")
    parser.add_argument("--rounds", type=int, default=3, metavar="N")
    parser.add_argument("--baseline", metavar="PYKBROKER", help="the executable of another version")
    arguments = parser.parse_args()
    programs = {"this checkout": OURS}
    if arguments.baseline:
        programs["baseline"] = [arguments.baseline]
    if shutil.which("kcat"):
        programs["kcat"] = KCAT

    with tempfile.TemporaryDirectory() as folder, serving(Path(folder)) as address:
        workloads = Workloads(Path(folder), address, arguments.records)
        print(f"{'seconds (CPU)':24}" + "".join(f"{name:>16}" for name in [*programs, "ratio to kcat"]))
        for workload in arguments.workloads:
            rows: dict[str, dict[str, list[Timing]]] = defaultdict(lambda: defaultdict(list))
            for _ in range(arguments.rounds):
                for name, program in programs.items():
                    for row, timing in workloads.run(workload, program).items():
                        rows[row][name].append(timing)
            for row, timings in rows.items():
                cells = [format_cell(timings[name]) for name in programs]
                cells.append(format_ratio(timings["this checkout"], timings["kcat"]))
                print(f"{row:24}" + "".join(f"{cell:>16}" for cell in cells), flush=True)


if __name__ == "__main__":
    main()
