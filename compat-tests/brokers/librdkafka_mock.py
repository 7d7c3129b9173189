"""librdkafka's mock cluster (`test.mock.num.brokers`), which runs inside a client process.

Run as a script, this module starts a mock and prints the address that it chose.
"""

from __future__ import annotations

import importlib.util
import re
import signal
import subprocess
import sys
from pathlib import Path
from typing import IO

from pykbroker_conformance.harness.fetched import Unavailable
from pykbroker_conformance.harness.process import BrokerProcess


class LibrdkafkaMock(BrokerProcess):
    """A mock broker. Its port changes on restart."""

    name = "librdkafka-mock"

    @property
    def version(self) -> str:
        from confluent_kafka import libversion

        return str(libversion()[0])

    def command(self) -> list[str]:
        if importlib.util.find_spec("confluent_kafka") is None:
            raise Unavailable("confluent-kafka is not installed")
        return [sys.executable, str(Path(__file__))]

    def _launch(self, log: IO[bytes]) -> subprocess.Popen[bytes]:
        self.bootstrap = ""
        self._log_start = self.log_path.stat().st_size if self.log_path.exists() else 0
        return super()._launch(log)

    def _probe(self) -> bool:
        with open(self.log_path, "rb") as file:
            file.seek(self._log_start)
            found = re.search(rb"^(127\.0\.0\.1:\d+)\n", file.read(), re.M)
        if found:
            self.bootstrap = found.group(1).decode()
        return bool(self.bootstrap) and super()._probe()


def main() -> None:
    from confluent_kafka import Producer

    producer = Producer({"test.mock.num.brokers": 1, "log_level": 0})
    (broker,) = producer.list_topics(timeout=10).brokers.values()
    print(f"{broker.host}:{broker.port}", flush=True)
    signal.pause()


if __name__ == "__main__":
    main()
