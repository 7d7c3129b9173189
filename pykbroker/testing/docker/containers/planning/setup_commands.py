"""Apply the setup commands of one script to a running cluster, and collect what was not applied."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from io import StringIO
from threading import Event
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.errors import shorten
from pykbroker.testing.docker.containers.files import ContainerFiles
from pykbroker.testing.docker.containers.planning.image_scripts import ImageSystem, ServerStart
from pykbroker.testing.docker.containers.programs import Network
from pykbroker.testing.docker.containers.programs.container import paths_of
from pykbroker.testing.docker.containers.programs.scram import option_values
from pykbroker.testing.docker.containers.programs.script_files import ScriptFiles
from pykbroker.testing.docker.containers.service import Service
from pykbroker.testing.docker.containers.shell.system import (
    UNKNOWN,
    Abort,
    Blocks,
    Call,
    Streams,
    UnknownProgram,
    UnknownValue,
    Unsupported,
    Writer,
    absolute_path,
    encode,
    quoted,
)

if TYPE_CHECKING:
    from pykbroker.testing.docker.containers.programs.container import Tool

TOOL_TIMEOUT_S = 120.0
MAX_TOOL_CALLS = 500
MAX_FAILURES = 20
SECURITY = re.compile(r"kafka-acls|SCRAM-SHA|\brpk\b.*\b(acl|security|superusers|\w*(sasl|auth)\w*)\b")
"""Matches a command that changes credentials or permissions."""
TOPIC_CHANGE = re.compile(
    r"(?=.*(kafka-(topics|configs)|--topic|--entity-type)).*--(create|alter)\b|\brpk\s+topic\s+(create|alter-config)\b"
)
"""Matches a command that creates a topic or changes settings. Without it, a topic would be auto-created with others."""
PERMISSIONS = "users or ACLs"
TOPICS = "topics or settings"
SETUP_TOOLS = re.compile(r"\b(kafka-(topics|configs|acls)(\.sh)?\s+(-|\\)|rpk\s+(topic|acl|security)\s)")
READS_ONLY = re.compile(
    r"kafka-(broker-api-versions|get-offsets|cluster cluster-id)|zookeeper-shell|zkCli"
    r"|.* (--list|--describe|describe|topic (list|ls|info)|cluster (info|health|metadata|status))( |$)"
)
TRAFFIC = re.compile(r"kafka-(.*-consumer|.*-perf-test|verifiable-.*)")
"""These tools are workloads, which may run forever."""
ALREADY_APPLIED = re.compile(r"already exists|Topic already has \d+ partition")
HARMLESS_FAILURE = re.compile(r"already exists|No Authorizer|SECURITY_DISABLED|SecurityDisabled")
"""The real tool fails in the same way, and the cluster is what it would be with Docker."""


def command_texts(service: Service, argv: Sequence[str]) -> list[str]:
    """Return a command's text and that of the scripts that it names, without interpreting them."""
    files, text = ScriptFiles(service.files, paths_of(service), list), " ".join(argv)
    paths = {absolute_path(service.working_dir, word) for word in re.findall(r"[\w./-]+", text)}
    texts = [text]
    for path in filter(files.has_text, paths):
        with suppress(OSError, Abort):
            texts.append(files.read(path))
    return texts


def uses_kafka_tools(service: Service) -> bool:
    """Return whether a service of any image may have setup commands."""
    return any(map(SETUP_TOOLS.search, command_texts(service, service.command)))


class SetupFailure(NamedTuple):
    """A command that was skipped or has failed. If it `is_fatal`, the cluster is not what the script makes it."""

    message: str
    is_fatal: bool = False


def changes_in(lines: Iterable[str]) -> list[str]:
    """Return what these commands change: PERMISSIONS, TOPICS, both or neither."""
    commands = [line for line in lines if not line.lstrip().startswith("#")]
    changes = []
    if any(SECURITY.search(line) and not re.search(r"--list|--add-scram", line) for line in commands):
        changes.append(PERMISSIONS)
    if any(map(TOPIC_CHANGE.search, commands)):
        changes.append(TOPICS)
    return changes


class SetupSystem(ImageSystem):
    """Runs Kafka's tools, but does not sleep or wait, because everything that will run is already running.

    Args:
        may_repeat: The cluster keeps its data, so an earlier startup may have run the script. Creating something that
            exists then succeeds, and `set -e` does not end the script before the commands that were added since.

    Attributes:
        is_logging: Whether the output goes to the log. The start of a server enables this.
    """

    def __init__(
        self,
        service: Service,
        files: ContainerFiles,
        network: Network,
        stop: Event | None = None,
        may_repeat: bool = False,
    ) -> None:
        super().__init__(service, files, network, stop)
        self._may_repeat = may_repeat
        self.failures: list[SetupFailure] = []
        self.is_logging = True
        self._tool_calls = 0
        self._applied: set[str] = set()  # the results of `changes_in` for which a tool has run
        # Whether a failure may have kept other commands from running. A skipped workload or program does not.
        self._may_have_diverged = False
        self._failed: dict[tuple[str, ...], tuple[int, str]] = {}  # a retry would have the same result

    def apply(
        self,
        argv: Sequence[str],
        environment: Mapping[str, str],
        directory: str | None,
        log: Callable[[bytes], object] | None = None,
    ) -> int | None:
        """Run a command. Return its exit status, or None if it does not end."""

        def write(text: str) -> None:
            if log is not None and self.is_logging:
                log(encode(text))

        status = None
        try:
            status = self.run(argv, environment, directory, Streams(StringIO(), write, write))
        except Blocks:
            pass
        except Abort as error:
            changes = self._changes_of_script(argv)
            is_incomplete = bool(changes_in(error.skipped)) or not self._applied.issuperset(changes)
            self._report(str(error), is_fatal=is_incomplete or PERMISSIONS in changes)
            return 1
        if status and not self.failures:
            self._report(f"it exited with status {status}")
        unapplied = [kind for kind in self._changes_of_script(argv) if kind not in self._applied]
        if TOPICS in unapplied and not status and not self._may_have_diverged:
            unapplied.remove(TOPICS)  # The script has decided against them, perhaps because the topics exist.
        if self.failures and unapplied:
            message = f"{self.failures[0].message}; its commands for {unapplied[0]} were not applied"
            self.failures[0] = SetupFailure(message, is_fatal=True)
        return status

    def _changes_of_script(self, argv: Sequence[str]) -> list[str]:
        return changes_in("\n".join([" ".join(argv), *self.sources]).replace("\\\n", " ").splitlines())

    def _report(self, message: str, is_fatal: bool = False, is_isolated: bool = False) -> None:
        self._may_have_diverged |= not is_isolated
        failure = SetupFailure(message, is_fatal)
        if failure not in self.failures and (is_fatal or len(self.failures) < MAX_FAILURES):
            self.failures.append(failure)

    def on_start(self, start: ServerStart) -> None:
        self.is_logging |= not start.is_zookeeper

    def on_unsupported(self, error: Unsupported, streams: Streams) -> int:
        self._report(
            str(error),
            is_fatal=bool(changes_in(error.skipped)),
            is_isolated=isinstance(error, UnknownProgram),
        )
        self.assumed_count += 1
        streams.stdout(UNKNOWN if isinstance(error, UnknownProgram | UnknownValue) else "")
        return 0

    def on_assumed_branch(self, choice: str, skipped: Sequence[str]) -> None:
        message = f"a skipped command counted as a success in a condition, so {choice}"
        self._report(message, is_fatal=bool(changes_in(skipped)))

    def on_unknown_output(self, error: Unsupported) -> None:
        if isinstance(error, UnknownProgram):
            self._report(str(error))

    def on_endless_wait(self, loop: str, reason: Unsupported | None) -> None:
        if not isinstance(reason, UnknownValue):
            cause = f": {reason}" if reason else ", because what it waits for does not happen here"
            self._report(f"skipped the loop {quoted(loop)}{cause}")

    def run_tool(self, tool: Tool, call: Call) -> int:
        text = " ".join([call.name, *call.arguments])
        is_change = not READS_ONLY.match(text)
        is_security = is_change and bool(SECURITY.search(text))
        changes = changes_in([text]) if is_change else []
        is_workload = bool(TRAFFIC.fullmatch(call.name))
        try:
            if is_workload:
                raise Unsupported("it is a workload, and only setup commands are applied")
            status, output = self._run_once(tool, call)
        except Unsupported as error:
            self._report(
                f"{_summary(call)} was not applied: {error}", is_fatal=bool(changes), is_isolated=is_workload
            )
            self.assumed_count += 1
            call.streams.stdout(UNKNOWN)
            return 0
        self._applied.update(changes)
        if status and self._may_repeat and ALREADY_APPLIED.search(output):
            return 0
        if status and is_change:
            reason = shorten(output.strip().rpartition("\n")[2].removeprefix(f"{call.name}: "), 300)
            self._report(
                f"{_summary(call)} failed: {reason}", is_security and not HARMLESS_FAILURE.search(output)
            )
        return status

    def _run_once(self, tool: Tool, call: Call) -> tuple[int, str]:
        """Return the tool's exit status and the end of its output."""
        key = (call.name, *call.arguments)
        if key in self._failed:
            return self._failed[key]
        self._tool_calls += 1
        if self._tool_calls > MAX_TOOL_CALLS or self.stop.is_set():
            raise Abort(f"the script was ended after {self._tool_calls - 1} calls of Kafka's tools")
        tail = ""

        def recording(writer: Writer) -> Writer:
            def write(text: str) -> None:
                nonlocal tail
                tail = (tail + text)[-2000:]
                writer(text)

            return write

        stdin, stdout, stderr = call.streams
        self.deadline = time.monotonic() + TOOL_TIMEOUT_S
        status = tool(self, call._replace(streams=Streams(stdin, recording(stdout), recording(stderr))))
        if status:
            self._failed[key] = status, f"no result after {TOOL_TIMEOUT_S:g} s" if self.must_end else tail
            return self._failed[key]
        if not READS_ONLY.match(" ".join(key)):
            self._failed.clear()
        return 0, tail


def _summary(call: Call) -> str:
    """Name a call without its other arguments, which may contain passwords."""
    words = call.arguments
    if call.name == "rpk":
        return quoted(" ".join(["rpk", *(word for word in words[:3] if re.fullmatch(r"\w[\w.-]*", word))]))
    actions = [word for word in words if word in ("--create", "--alter", "--add", "--delete", "--remove")]
    return quoted(" ".join([call.name, *actions, *option_values(words, "--topic", "--entity-name")]))
