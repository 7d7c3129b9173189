"""Record the output of Kafka's own scripts: python -m tests.unit.cli.kafka_scripts.record_scripts (needs Java 17 and Maven).

It runs each command of kafka_scripts.txt against a pykbroker, and writes the standard output after the command.
"""

from __future__ import annotations

import shlex
from pathlib import Path

from pykbroker.testing import Broker
from pykbroker_conformance.reference.scripts import KafkaScripts

VERSION = "3.9.2"
FILE = Path(__file__).with_name("kafka_scripts.txt")
SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}


def split_command(line: str) -> tuple[list[str], bytes]:
    """Return the arguments of a command line, and the standard input that a leading `echo` gives it."""
    before, _, command = line.rpartition(" | ")
    return shlex.split(command), " ".join(shlex.split(before)[1:]).encode() + b"\n" if before else b""


def main() -> None:
    lines = []
    with Broker(SETTINGS) as broker, KafkaScripts(VERSION, FILE.parent) as scripts:
        for line in FILE.read_text().splitlines():
            if not line.startswith("$ "):
                continue
            (script, *words), stdin = split_command(line[2:])
            # kafka-transactions takes this option only before its subcommand, and kafka-cluster only after it.
            position = 0 if script == "kafka-transactions" else len(words)
            words[position:position] = ["--bootstrap-server", broker.bootstrap_servers]
            printed = scripts.run(script, words, stdin).out
            lines += [line, *(f"  {each}".rstrip() for each in printed.splitlines() if each.strip())]
    FILE.write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    main()
