"""noida-db, a development server that emulates several data stores, with only Kafka enabled."""

from __future__ import annotations

from pykbroker_conformance.harness.fetched import install_wheels
from pykbroker_conformance.harness.process import BrokerProcess, free_port

VERSION = "0.2.3"


class Noida(BrokerProcess):
    name = "noida-db"
    version = VERSION

    def command(self) -> list[str]:
        self.bootstrap = self.bootstrap or f"127.0.0.1:{free_port()}"
        binary = install_wheels(f"noida-db=={VERSION}") / "noida_db" / "noida-db"
        port = self.bootstrap.rpartition(":")[2]
        data = ["--data-dir", str(self.work_dir / "data")]
        return [str(binary), "start", "--only", "kafka", "--kafka-port", port, *data]
