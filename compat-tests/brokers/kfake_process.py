"""kfake, the in-memory test broker of franz-go, run by kfake/main.go."""

from __future__ import annotations

import re
from pathlib import Path

from pykbroker_conformance.harness.fetched import build_go_program
from pykbroker_conformance.harness.process import BrokerProcess, free_port

SOURCE = Path(__file__).with_name("kfake")


class Kfake(BrokerProcess):
    name = "kfake"

    @property
    def version(self) -> str:
        found = re.search(r"franz-go/pkg/kfake (\S+)", (SOURCE / "go.mod").read_text())
        assert found, "go.mod does not name kfake"
        return found.group(1)

    def command(self) -> list[str]:
        self.bootstrap = self.bootstrap or f"127.0.0.1:{free_port()}"
        return [str(build_go_program(SOURCE)), self.bootstrap.rpartition(":")[2]]
