"""Smoke-test an installed wheel. `make dist` runs this.

The script starts the broker, produces and consumes records, and runs a few cases of the wheel's conformance suite.

    python .ci/try_installed.py PATH/TO/bin/pykbroker

The client comes from this interpreter's environment, so that the broker's has only the wheel and its dependencies.
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from kafka import KafkaConsumer, KafkaProducer

VALUES = [b"v%d" % i for i in range(100)]
TIMEOUT_S = 30
CASES = [
    "metadata/test_api_versions.py::test_ranges",
    "records/test_produce_and_fetch.py::test_whole_batches_are_read",
    "groups/test_offset_commit.py::test_any_offset",
]


def produce_and_consume(bootstrap: str) -> None:
    producer = KafkaProducer(bootstrap_servers=bootstrap)
    for value in VALUES:
        producer.send("tried", value)
    producer.flush(TIMEOUT_S)
    producer.close()
    consumer = KafkaConsumer("tried", bootstrap_servers=bootstrap, auto_offset_reset="earliest")
    consumed = [next(consumer).value for _ in VALUES]
    consumer.close()
    assert consumed == VALUES, consumed


def run_conformance_cases(program: Path, bootstrap: str) -> None:
    pip = [program.with_name("pip"), "install", "--quiet", "--disable-pip-version-check"]
    subprocess.run([*pip, "pykbroker[conformance]"], check=True)
    subprocess.run([program, "conformance", bootstrap, "--quick", *CASES], check=True)


def main(program: str) -> None:
    with TemporaryDirectory() as folder:  # keeps the checkout's packages from being imported
        read_fd, write_fd = os.pipe()
        command = [
            Path(program).resolve(),
            "serve",
            "--listen=127.0.0.1:0",
            "--log-level=warning",
            f"--ready-fd={write_fd}",
        ]
        with subprocess.Popen(command, cwd=folder, pass_fds=[write_fd]) as broker:
            os.close(write_fd)
            try:
                with open(read_fd, encoding="ascii") as ready:
                    bootstrap = ready.readline().strip()
                assert bootstrap, "the broker did not start"
                produce_and_consume(bootstrap)
                run_conformance_cases(Path(program).resolve(), bootstrap)
            finally:
                broker.terminate()
            assert broker.wait(TIMEOUT_S) == 0
    print("The installed wheel passed the smoke test.")


if __name__ == "__main__":
    main(sys.argv[1])
