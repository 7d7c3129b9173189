"""Every step of the tutorial prints what the page shows."""

from __future__ import annotations

import re
import shlex
import signal
import socket
import subprocess
import sys
from contextlib import ExitStack

import pytest

from tests.support.processes.doc_examples import DOCS, blocks
from tests.support.processes.process import ENVIRON
from tests.support.waiting import DEADLINE_S, eventually

STEP = re.compile(r"^\[(\d)\]([$>]) (.*)\n((?:(?!\[\d\]).*\n)*)", re.MULTILINE)
COMMAND_TERMINAL = "2"  # The programs in the others keep running.
REPEATED = ("pykbroker lag", "python znodes.py")


def matches(expected, output):
    """Return whether the lines of `expected` appear in `output`. Three dots stand for any text."""
    pattern = ".*".join(map(re.escape, expected.replace("...\n", "...").split("...")))
    return re.search(pattern, output, re.DOTALL) is not None


def free_ports(count):
    """Return the first of several consecutive free ports, below those that the system assigns."""
    for first in range(21_000, 30_000, count):
        with ExitStack() as held:
            try:
                for port in range(first, first + count):
                    held.enter_context(socket.create_server(("127.0.0.1", port)))
            except OSError:
                continue
            return first
    raise AssertionError("no free ports")


class Terminals:
    def __init__(self, folder, address):
        self.folder = folder
        self.address = address
        self.running = {}

    def arguments(self, line):
        program, *words = shlex.split(line)
        if words[0] in ("serve", "cluster"):
            words += ["--listen", self.address]
        return [sys.executable, *(["-m", program] if program == "pykbroker" else []), *words]

    def run(self, line):
        environ = ENVIRON | {"PYKBROKER_BOOTSTRAP_SERVER": self.address}
        done = subprocess.run(
            self.arguments(line),
            cwd=self.folder,
            env=environ,
            capture_output=True,
            text=True,
            timeout=DEADLINE_S,
        )
        has_only_client_logs = line.startswith("python") and done.returncode == 0
        return done.stdout if has_only_client_logs else done.stdout + done.stderr

    def start(self, terminal, line):
        with open(self.folder / terminal, "w") as output:
            self.running[terminal] = subprocess.Popen(
                self.arguments(line),
                cwd=self.folder,
                env=ENVIRON,
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
                preexec_fn=lambda: signal.signal(
                    signal.SIGINT, signal.SIG_DFL
                ),  # A background job ignores it.
            )

    def screen(self, terminal):
        return (self.folder / terminal).read_text()

    def interrupt(self, terminal):
        with self.running.pop(terminal) as process:
            process.send_signal(signal.SIGINT)
            process.wait(DEADLINE_S)
        assert "Traceback" not in self.screen(terminal)

    def wait_for(self, expected, read):
        seen = []

        def is_shown():
            seen[:] = [read()]
            return matches(expected, seen[0])

        eventually(is_shown, what=lambda: f"this output:\n{expected}\nprinted:\n{seen[0]}")
        return seen[0]


@pytest.mark.skipif(sys.platform == "win32", reason="needs POSIX signals")
def test_every_step_prints_what_the_tutorial_shows(tmp_path):
    address = f"127.0.0.1:{free_ports(3)}"
    page = (DOCS / "tutorial.md").read_text().replace("127.0.0.1:9092", address)
    for program in blocks(page, "python"):
        (tmp_path / program.split()[1]).write_text(program)
    terminals = Terminals(tmp_path, address)
    leaders = []
    epochs = []
    try:
        for terminal, prompt, line, expected in STEP.findall("".join(blocks(page, "console"))):
            if line == "^C":
                terminals.interrupt(terminal)
            elif line in REPEATED:
                printed = terminals.wait_for(expected, lambda line=line: terminals.run(line))
                leaders += re.findall(r"leader: (\d)", printed)
                epochs += map(int, re.findall(r"leader epoch: (\d+)", printed))
            elif terminal == COMMAND_TERMINAL:
                assert terminals.run(line) == expected
            else:
                if prompt == ">":
                    terminals.running[terminal].stdin.write(f"{leaders[-1]}\n".encode())
                    terminals.running[terminal].stdin.flush()
                else:
                    terminals.start(terminal, line)
                terminals.wait_for(expected, lambda terminal=terminal: terminals.screen(terminal))
    finally:
        for terminal in list(terminals.running):
            with terminals.running.pop(terminal) as process:
                process.terminate()
    assert len(set(leaders)) == 2
    assert epochs[1] > epochs[0]
    shipped = [terminals.screen(terminal).count("shipping") for terminal in "34"]
    assert sum(shipped) == 9
    assert all(shipped)
