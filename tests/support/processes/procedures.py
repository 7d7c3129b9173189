"""Run a procedure of the manual as written, with a directory and loopback ports for each machine.

A procedure is a section with `console` blocks. `[a,b]$ COMMAND` runs on the machines a and b, `> ` continues a command,
and the other lines must appear in its output, where `...` matches any text. A command with expected output is repeated
until it prints that. `systemctl`, `scp`, `runuser` and `sync` are emulated.
"""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import textwrap
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from pykbroker.cli.installation.manual import find_page
from pykbroker_conformance.harness.process import free_port
from tests.support.processes.process import ENVIRON, PYKBROKER, ServerProcess
from tests.support.waiting import DEADLINE_S

ADDRESS = re.compile(
    r"(?:\b(?P<host>[a-ez]|localhost|127\.0\.0\.1)|(?<=//)):(?P<port>9092|9093|9094|9308|2181)\b"
)
STAND_INS = f"""
pykbroker() {{ {shlex.join(PYKBROKER)} "$@"; }}
scp() {{ cp "../${{1/://}}" "$2"; }}
runuser() {{ "${{@:4}}"; }}
sync() {{ :; }}
"""


class Step(NamedTuple):
    machines: list[str]
    command: str
    expected: list[str]


def section(page: str, title: str) -> str:
    """Return the text from a heading to the next one."""
    text = find_page(page).read_text(encoding="utf-8")
    found = re.search(rf"(?ms)^#+ {re.escape(title)}\n(.*?)(?=^#+ |\Z)", text)
    assert found is not None, f"{page} has no section {title!r}"
    return found[1]


def steps_of(page: str, title: str) -> list[Step]:
    steps: list[Step] = []
    for block in re.findall(r"(?ms)^ *```console\n(.*?)^ *```$", section(page, title)):
        for line in textwrap.dedent(block).splitlines():
            if prompt := re.match(r"\[([a-z,]+)\]\$ (.*)", line):
                steps.append(Step(prompt[1].split(","), prompt[2], []))
            elif line.startswith("> "):
                steps[-1] = steps[-1]._replace(command=f"{steps[-1].command}\n{line[2:]}")
            else:
                steps[-1].expected.append(line)
    assert steps, f"{title!r} has no commands"
    return steps


def numbered_steps(page: str, title: str) -> list[str]:
    """Return the text of each numbered step of a section."""
    found = re.findall(r"^\d\. (.*\n(?:(?:   .*)?\n)*)", section(page, title), re.MULTILINE)
    assert found, f"{title!r} has no steps"
    return [textwrap.dedent(f"   {each}") for each in found]


def matches(expected: list[str], output: str) -> bool:
    lines = [" ".join(line.split()) for line in output.splitlines()]
    patterns = (".*".join(map(re.escape, each.split("..."))) for each in expected)
    return all(any(re.fullmatch(pattern, line) for line in lines) for pattern in patterns)


class Machines:
    """The machines of the manual. Each keeps `server.properties` as the manual shows it, and starts with a local form."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._ports: dict[tuple[str, str], int] = {}
        self._processes: dict[str, ServerProcess] = {}
        self._ready_pipes = ExitStack()

    def home(self, machine: str) -> Path:
        for name in "lib", "backup":
            (self._root / machine / name).mkdir(parents=True, exist_ok=True)
        return self._root / machine

    def localize(self, machine: str, text: str) -> str:
        """Replace the manual's addresses and directories with those that stand for them on `machine`."""

        def address(found: re.Match[str]) -> str:
            key = found["host"] if len(found["host"] or "") == 1 else machine, found["port"]
            return f"127.0.0.1:{self._ports.setdefault(key, free_port())}"

        home = self.home(machine)
        text = re.sub(r"/backup\b", f"{home}/backup", text)
        return ADDRESS.sub(address, text).replace("/var/lib/pykbroker", f"{home}/lib")

    def start(self, machine: str, *arguments: str) -> None:
        """Start a server without waiting for it, as `systemctl start` does."""
        home = self.home(machine)
        if not arguments:
            self._write_local_settings(machine)
            arguments = "serve", "--config", "local.properties"
        command, *options = (self.localize(machine, each) for each in arguments)
        self._processes[machine] = server = ServerProcess(
            home, *options, command=command, environ=self.server_environment(machine), default_options=False
        )
        self._ready_pipes.callback(os.close, server.launch())

    def _write_local_settings(self, machine: str) -> None:
        home = self.home(machine)
        (home / "local.new").write_text(self.localize(machine, (home / "server.properties").read_text()))
        (home / "local.new").replace(home / "local.properties")

    def server_environment(self, machine: str) -> dict[str, str]:
        return {}

    def stop(self, *machines: str) -> None:
        stopping = [self._processes[each] for each in machines]
        for each in stopping:
            each.process.terminate()
        assert [each.wait() for each in stopping] == [0] * len(stopping), self.logs()
        for each in machines:
            del self._processes[each]

    def close(self) -> None:
        for each in self._processes.values():
            each.kill()
        self._ready_pipes.close()

    def logs(self) -> str:
        return "\n".join(
            f"{path.parent.name}: {line}"
            for path in sorted(self._root.glob("*/err"))
            for line in path.read_text().splitlines()
        )

    def errors(self) -> list[str]:
        return [line for line in self.logs().splitlines() if " ERROR " in line]

    def run(self, machine: str, command: str, expected: list[str] | None = None) -> str:
        """Run a shell command, and return its output. It is repeated until it prints the `expected` lines."""
        command = command.replace("/etc/pykbroker/server.properties", "local.properties")
        if "server.properties" not in command:
            command = self.localize(machine, command)
        for _ in attempts():
            result = subprocess.run(
                ["bash", "-o", "pipefail", "-c", f"{STAND_INS}{command}"],
                cwd=self.home(machine),
                env=ENVIRON,
                capture_output=True,
                text=True,
                timeout=DEADLINE_S,
                check=False,
            )
            if result.returncode == 0 and matches(expected or [], result.stdout):
                if "server.properties" in command:  # A running voter rereads its list.
                    self._write_local_settings(machine)
                return result.stdout
            if not expected or not all(each.is_running for each in self._processes.values()):
                break
        raise AssertionError(f"[{machine}]$ {command}\n{result.stdout}{result.stderr}\n{self.logs()[-8000:]}")

    def perform(self, step: Step) -> None:
        if step.command == "systemctl stop pykbroker":
            self.stop(*step.machines)
        elif step.command == "systemctl start pykbroker":
            for machine in step.machines:
                self.start(machine)
        else:
            for machine in step.machines:
                self.run(machine, step.command, step.expected)

    def follow(self, page: str, title: str) -> None:
        for step in steps_of(page, title):
            self.perform(step)


def attempts() -> Iterator[None]:
    """Yield until the timeout. The pauses grow, because an attempt takes CPU time from the servers that it waits for."""
    started = time.monotonic()
    yield
    while (waited_s := time.monotonic() - started) < DEADLINE_S:
        time.sleep(min(max(0.2, waited_s / 3), 3))
        yield
