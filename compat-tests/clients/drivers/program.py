"""The driver for client libraries in other languages, which run as programs (programs/).

Each driver and each group member has its own process. Idle processes are reused, because a JVM takes seconds to warm
up. A program gets the broker's address as its argument, and reads one JSON command per line:

    {"verb": "watermarks", "topic": "t", "partition": 0}

It replies with one line: `{"ok": value}`, `{"cannot": reason}`, or `{"error": code, "text": ...}` with Kafka's error
code, or -1 for a client-side error. Bytes are base64, and partition keys are strings. The verbs are the methods of
`base.Driver`, with named arguments, and also:

- `about` returns the library's version, codecs, assignors and missing features.
- `open_producer` returns a number that the producer verbs refer to.
- `member` joins a group. The program writes `{"holds": [partition, ...]}` when its assignment changes, and `{"taken":
  [record, ...]}` after each successful commit. On `{"verb": "leave"}` it leaves and replies to `member`.
"""

from __future__ import annotations

import base64
import contextlib
import json
import subprocess
import tempfile
import threading
from collections.abc import Sequence
from typing import Any

from pykbroker_conformance.clients.drivers import base, building
from pykbroker_conformance.clients.drivers.base import BrokerError, Cannot, Message, Received
from pykbroker_conformance.clients.members import Member
from pykbroker_conformance.harness.fetched import Unavailable

# library -> language, program
PROGRAMS = {
    "java": ("java", "Client"),
    "franz-go": ("go", "franz"),
    "sarama": ("go", "sarama"),
    "kafka-go": ("go", "segmentio"),
    "kafkajs": ("node", "kafkajs"),
    "platformatic": ("node", "platformatic"),
    "rskafka": ("rust", "rskafka"),
}
EXIT_TIMEOUT_S = 15.0


class ProgramExited(Exception):
    """The program exited without replying. The message ends with its standard error output."""


def _text(data: bytes | None) -> str | None:
    return None if data is None else base64.b64encode(data).decode()


def _bytes(text: str | None) -> bytes | None:
    return None if text is None else base64.b64decode(text)


def _received(record: dict[str, Any]) -> Received:
    headers = tuple((name, _bytes(value)) for name, value in record["headers"])
    return Received(
        record["partition"],
        record["offset"],
        record["timestamp_ms"],
        _bytes(record["key"]),
        _bytes(record["value"]),
        headers,
    )


def _sent(message: Message) -> dict[str, Any]:
    return {
        "partition": message.partition,
        "timestamp_ms": message.timestamp_ms,
        "key": _text(message.key),
        "value": _text(message.value),
        "headers": [[name, _text(value)] for name, value in message.headers],
    }


def _by_partition(found: dict[str, int | None]) -> dict[int, int | None]:
    return {int(partition): value for partition, value in found.items()}


class Process:
    def __init__(self, command: Sequence[str], bootstrap: str) -> None:
        self.started_as = (*command, bootstrap)
        self._errors = tempfile.TemporaryFile()  # noqa: SIM115 - closed with the process
        self._process = subprocess.Popen(
            self.started_as,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self._errors,
            text=True,
        )
        self._lock = threading.Lock()
        self.is_idle = True  # Whether every command so far has had its reply.

    def write(self, command: dict[str, Any]) -> None:
        assert self._process.stdin is not None
        self.is_idle = False
        with contextlib.suppress(BrokenPipeError):  # The next read reports the exit.
            self._process.stdin.write(json.dumps(command) + "\n")
            self._process.stdin.flush()

    def read(self) -> dict[str, Any]:
        """Return the next line, or raise the error that it reports."""
        assert self._process.stdout is not None
        line = self._process.stdout.readline()
        if not line:
            self._process.wait(EXIT_TIMEOUT_S)
            self._errors.seek(0)
            raise ProgramExited(
                f"exit {self._process.returncode}: {self._errors.read()[-3000:].decode(errors='replace')}"
            )
        reply: dict[str, Any] = json.loads(line)
        self.is_idle = not reply.keys() & {"holds", "taken"}
        if "cannot" in reply:
            raise Cannot(reply["cannot"])
        if "error" in reply:
            raise BrokerError(reply["error"], reply["text"])
        return reply

    def call(self, verb: str, **arguments: Any) -> Any:
        with self._lock:  # A test and a member thread may share the driver.
            self.write({"verb": verb, **arguments})
            return self.read()["ok"]

    def close(self) -> None:
        """Close the program's input, and kill it if it does not exit."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        with contextlib.suppress(BrokenPipeError):
            self._process.stdin.close()
        try:
            self._process.wait(EXIT_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        self._process.stdout.close()
        self._errors.close()


_idle: list[Process] = []


def _acquire(command: Sequence[str], bootstrap: str) -> Process:
    """Return an idle process or start one, for exclusive use."""
    for process in _idle:
        if process.started_as == (*command, bootstrap):
            _idle.remove(process)
            return process
    return Process(command, bootstrap)


def _release(process: Process) -> None:
    if process.is_idle:
        _idle.append(process)
    else:
        process.close()


def close_all() -> None:
    """Stop the idle processes."""
    while _idle:
        _idle.pop().close()


class _Producer(base.Producer):
    def __init__(self, process: Process, options: dict[str, Any]) -> None:
        self._process = process
        self._number = process.call("open_producer", **options)

    def _call(self, verb: str, **arguments: Any) -> Any:
        return self._process.call(verb, producer=self._number, **arguments)

    def send(self, topic: str, message: Message) -> None:
        self._call("send", topic=topic, message=_sent(message))

    def flush(self, timeout_s: float = 20.0) -> list[tuple[int, int]]:
        return [
            (partition, offset) for partition, offset in self._call("flush", timeout_ms=int(timeout_s * 1000))
        ]

    def begin(self) -> None:
        self._call("begin")

    def send_offsets(self, group: str, topic: str, offsets: dict[int, int]) -> None:
        self._call("send_offsets", group=group, topic=topic, offsets=offsets)

    def commit(self) -> None:
        self._call("end", commit=True)

    def abort(self) -> None:
        self._call("end", commit=False)

    def close(self) -> None:
        self._call("close_producer")


class ProgramDriver(base.Driver):
    def __init__(self, name: str, bootstrap: str) -> None:
        super().__init__(bootstrap)
        try:
            self._command = building.command(*PROGRAMS[name])
        except Unavailable as error:
            raise Cannot(f"{name}: {error}") from error
        self._process = _acquire(self._command, bootstrap)
        about = self._process.call("about")
        self.name, self.version = name, about["version"]
        self.codecs, self.assignors = frozenset(about["codecs"]), frozenset(about["assignors"])
        self.cannot = about["cannot"]

    def close(self) -> None:
        _release(self._process)

    def _call(self, verb: str, **arguments: Any) -> Any:
        self.needs(verb)
        return self._process.call(verb, **arguments)

    def producer(
        self,
        *,
        acks: str = "all",
        codec: str = "none",
        idempotent: bool = False,
        transactional_id: str | None = None,
        max_bytes: int | None = None,
    ) -> _Producer:
        self.needs(f"codec {codec}", f"acks {acks}")
        self.needs(*["idempotence"] * idempotent, *["transactions"] * bool(transactional_id))
        options = {
            "acks": acks,
            "codec": codec,
            "idempotent": idempotent,
            "transactional_id": transactional_id,
            "max_bytes": max_bytes,
        }
        return _Producer(self._process, options)

    def read(
        self,
        topic: str,
        starts: dict[int, int],
        count: int,
        timeout_s: float = 20.0,
        *,
        partition_bytes: int | None = None,
        committed_only: bool = False,
    ) -> list[Received]:
        records = self._call(
            "read",
            topic=topic,
            starts=starts,
            count=count,
            timeout_ms=int(timeout_s * 1000),
            partition_bytes=partition_bytes,
            committed_only=committed_only,
        )
        return [_received(record) for record in records]

    def offsets_for_times(self, topic: str, times_ms: dict[int, int]) -> dict[int, int | None]:
        return _by_partition(self._call("offsets_for_times", topic=topic, times_ms=times_ms))

    def watermarks(self, topic: str, partition: int) -> tuple[int, int]:
        low, high = self._call("watermarks", topic=topic, partition=partition)
        return low, high

    def run_member(self, member: Member) -> None:
        self.needs("member", *["static members"] * bool(member.instance_id))
        process = _acquire(self._command, self.bootstrap)
        leave_thread = threading.Thread(target=_send_leave, args=(member, process), daemon=True)
        try:
            process.write(
                {
                    "verb": "member",
                    "group": member.group,
                    "topic": member.topic,
                    "assignor": member.assignor,
                    "instance_id": member.instance_id,
                }
            )
            leave_thread.start()
            while "ok" not in (event := process.read()):
                if "holds" in event:
                    member.set_assignment(event["holds"])
                else:
                    member.polled(_received(record) for record in event["taken"])
                    member.committed()
        finally:
            member.leaving.set()  # Also ends the helper thread if the member failed.
            leave_thread.join()
            _release(process)

    def commit(self, group: str, topic: str, offsets: dict[int, int]) -> None:
        self._call("commit", group=group, topic=topic, offsets=offsets)

    def committed(self, group: str, topic: str, partitions: Sequence[int]) -> dict[int, int | None]:
        return _by_partition(self._call("committed", group=group, topic=topic, partitions=list(partitions)))

    def create_topic(self, topic: str, partitions: int = 1, configs: dict[str, str] | None = None) -> None:
        self.needs(*["topic configs"] * bool(configs))
        self._call("create_topic", topic=topic, partitions=partitions, configs=configs or {})

    def delete_topic(self, topic: str) -> None:
        self._call("delete_topic", topic=topic)

    def topics(self) -> set[str]:
        return set(self._call("topics"))

    def partition_count(self, topic: str) -> int:
        return int(self._call("partition_count", topic=topic))

    def create_partitions(self, topic: str, total: int) -> None:
        self._call("create_partitions", topic=topic, total=total)

    def topic_configs(self, topic: str) -> dict[str, str | None]:
        return dict(self._call("topic_configs", topic=topic))

    def broker_configs(self, broker_id: int) -> dict[str, str | None]:
        return dict(self._call("broker_configs", broker=broker_id))

    def alter_topic_config(self, topic: str, name: str, value: str) -> None:
        self._call("alter_topic_config", topic=topic, name=name, value=value)

    def delete_records(self, topic: str, before: dict[int, int]) -> dict[int, int]:
        return {int(p): low for p, low in self._call("delete_records", topic=topic, before=before).items()}

    def groups(self) -> set[str]:
        return set(self._call("groups"))

    def describe_group(self, group: str) -> tuple[str, int]:
        state, members = self._call("describe_group", group=group)
        return state, members

    def delete_group(self, group: str) -> None:
        self._call("delete_group", group=group)

    def broker_ids(self) -> set[int]:
        return set(self._call("broker_ids"))


def _send_leave(member: Member, process: Process) -> None:
    member.leaving.wait()
    process.write({"verb": "leave"})
