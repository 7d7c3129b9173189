"""Kafka's command-line tools, run in one shared JVM to save its startup time."""

from __future__ import annotations

import subprocess
import tempfile
from base64 import b64encode
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple, Self

from pykbroker_conformance.reference.kafka import jars, java_command

PROGRAM = Path(__file__).with_name("RunScripts.java")
TIMED_OUT = 124
TOOLS = "org.apache.kafka.tools"
CLASSES = {
    "kafka-acls": f"{TOOLS}.AclCommand",
    "kafka-broker-api-versions": f"{TOOLS}.BrokerApiVersionsCommand",
    "kafka-client-metrics": f"{TOOLS}.ClientMetricsCommand",
    "kafka-cluster": f"{TOOLS}.ClusterTool",
    "kafka-configs": f"{TOOLS}.ConfigCommand",
    "kafka-console-consumer": f"{TOOLS}.consumer.ConsoleConsumer",
    "kafka-console-producer": f"{TOOLS}.ConsoleProducer",
    "kafka-console-share-consumer": f"{TOOLS}.consumer.ConsoleShareConsumer",
    "kafka-consumer-groups": f"{TOOLS}.consumer.group.ConsumerGroupCommand",
    "kafka-consumer-perf-test": f"{TOOLS}.ConsumerPerformance",
    "kafka-delegation-tokens": f"{TOOLS}.DelegationTokenCommand",
    "kafka-delete-records": f"{TOOLS}.DeleteRecordsCommand",
    "kafka-dump-log": "kafka.tools.DumpLogSegments",
    "kafka-features": f"{TOOLS}.FeatureCommand",
    "kafka-get-offsets": f"{TOOLS}.GetOffsetShell",
    "kafka-groups": f"{TOOLS}.GroupsCommand",
    "kafka-leader-election": f"{TOOLS}.LeaderElectionCommand",
    "kafka-log-dirs": f"{TOOLS}.LogDirsCommand",
    "kafka-metadata-quorum": f"{TOOLS}.MetadataQuorumCommand",
    "kafka-producer-perf-test": f"{TOOLS}.ProducerPerformance",
    "kafka-reassign-partitions": f"{TOOLS}.reassign.ReassignPartitionsCommand",
    "kafka-share-groups": f"{TOOLS}.consumer.group.ShareGroupCommand",
    "kafka-storage": "kafka.tools.StorageTool",
    "kafka-streams-groups": f"{TOOLS}.streams.StreamsGroupCommand",
    "kafka-topics": f"{TOOLS}.TopicCommand",
    "kafka-transactions": f"{TOOLS}.TransactionsCommand",
}
OLDER_CLASSES = {
    "3.9.2": {
        "kafka-acls": "kafka.admin.AclCommand",
        "kafka-configs": "kafka.admin.ConfigCommand",
        "kafka-console-producer": "kafka.tools.ConsoleProducer",
    }
}
"""The classes that have another name in older releases."""


class ScriptResult(NamedTuple):
    code: int
    out: str
    err: str


class KafkaScripts:
    """A runner for Kafka's scripts. `folder` is their working directory."""

    def __init__(self, version: str, folder: Path) -> None:
        self._version = version
        self._folder = folder
        self._process: subprocess.Popen[bytes] | None = None
        self._errors = tempfile.TemporaryFile()  # noqa: SIM115

    def run(self, script: str, words: Sequence[str], stdin: bytes = b"") -> ScriptResult:
        self.begin(script, words, stdin)
        return self.end()

    def begin(self, script: str, words: Sequence[str], stdin: bytes = b"") -> None:
        """Start a script. `end` waits for it."""
        if self._process is None:
            self._process = self._launch()
        name = OLDER_CLASSES.get(self._version, {}).get(script, CLASSES[script])
        assert self._process.stdin is not None
        fields = [stdin, name.encode(), *(word.encode() for word in words)]
        self._process.stdin.write(b"\t".join(map(b64encode, fields)) + b"\n")
        self._process.stdin.flush()

    def end(self) -> ScriptResult:
        assert self._process is not None, "no script was started"
        assert self._process.stdout is not None
        printed = []
        for line in self._process.stdout:
            before, is_last, code = line.partition(b"\0")
            printed.append(before)
            if is_last:
                break
        else:
            raise RuntimeError(f"the JVM that runs Kafka's scripts exited: {self._take_stderr()}")
        if int(code) == TIMED_OUT:
            self.close()
        return ScriptResult(int(code), b"".join(printed).decode(errors="replace"), self._take_stderr())

    def _launch(self) -> subprocess.Popen[bytes]:
        options = ["-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Djava.security.manager=allow"]
        return subprocess.Popen(
            java_command(jars(f"kafka-{self._version}"), options, str(PROGRAM)),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self._errors,
            cwd=self._folder,
        )

    def _take_stderr(self) -> str:
        """Return and clear the standard error output."""
        self._errors.seek(0)
        stderr = self._errors.read().decode(errors="replace")
        self._errors.seek(0)
        self._errors.truncate()
        return stderr

    def close(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.communicate()
            self._process = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc: object) -> None:
        self.close()
