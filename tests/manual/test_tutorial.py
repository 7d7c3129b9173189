"""Every step of the tutorial prints what the page shows."""

from __future__ import annotations

import os
import re
import shlex
import signal
import socket
import subprocess
import sys
import threading
from contextlib import ExitStack, suppress

import pytest

from tests.support.machine.ipv6 import HAS_IPV6, accepts_ipv6
from tests.support.processes.doc_examples import DOCS, blocks
from tests.support.processes.process import ENVIRON
from tests.support.waiting import DEADLINE_S, eventually

STEP = re.compile(r"^\[(\d)\]([$>]) (.*)\n((?:(?!\[\d\]).*\n)*)", re.MULTILINE)
COMMAND_TERMINAL = "2"  # The programs in the others keep running.
REPEATED = ("pykbroker lag", "python znodes.py")
# `--listen` would turn off what the command does only for its default address.
CLUSTER_AT = """
import runpy
from pykbroker.cli.cluster import cluster
cluster.DEFAULT_LISTEN = {!r}
runpy.run_module("pykbroker", run_name="__main__")
"""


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


class PseudoTerminal:
    """Collects what a program prints to the descriptor `device`, until all copies of that are closed."""

    def __init__(self):
        self.keyboard, self.device = os.openpty()
        self.output = b""
        self.reader = threading.Thread(target=self._read, daemon=True)
        self.reader.start()

    def _read(self):
        with suppress(OSError):  # Linux reports the end as EIO.
            while data := os.read(self.keyboard, 65536):
                self.output += data
        os.close(self.keyboard)


class Terminals:
    def __init__(self, folder, address):
        self.folder = folder
        self.address = address
        self.running = {}
        self.windows = {}

    def arguments(self, line):
        program, *words = shlex.split(line)
        if words[0] == "cluster":
            return [sys.executable, "-c", CLUSTER_AT.format(self.address), *words]
        if words[0] == "serve":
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
        window = self.windows[terminal] = PseudoTerminal()
        with open(window.device, "rb", buffering=0) as device:
            self.running[terminal] = subprocess.Popen(
                self.arguments(line),
                cwd=self.folder,
                env=ENVIRON,
                stdin=device,
                stdout=device,
                stderr=device,
                preexec_fn=lambda: signal.signal(
                    signal.SIGINT, signal.SIG_DFL
                ),  # A background job ignores it.
            )

    def screen(self, terminal):
        return self.windows[terminal].output.decode(errors="replace").replace("\r\n", "\n")

    def interrupt(self, terminal):
        with self.running.pop(terminal) as process:
            process.send_signal(signal.SIGINT)
            process.wait(DEADLINE_S)
        self.windows[terminal].reader.join(DEADLINE_S)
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
    first_port = free_ports(3)
    address = f"127.0.0.1:{first_port}"
    page = (DOCS / "tutorial.md").read_text()
    for index in range(3):
        page = page.replace(f"127.0.0.1:{9092 + index}", f"127.0.0.1:{first_port + index}")
    for program in blocks(page, "python"):
        (tmp_path / program.split()[1]).write_text(program)
    terminals = Terminals(tmp_path, address)
    leaders = []
    epochs = []
    try:
        for terminal, prompt, line, expected in STEP.findall("".join(blocks(page, "console"))):
            if line == "^C":
                if leaders:  # This is the cluster, in which one broker has restarted.
                    eventually(lambda: {accepts_ipv6(first_port + index) for index in range(3)} == {HAS_IPV6})
                terminals.interrupt(terminal)
            elif line in REPEATED:
                printed = terminals.wait_for(expected, lambda line=line: terminals.run(line))
                leaders += re.findall(r"leader: (\d)", printed)
                epochs += map(int, re.findall(r"leader epoch: (\d+)", printed))
            elif terminal == COMMAND_TERMINAL:
                assert terminals.run(line) == expected
            else:
                if prompt == ">":
                    os.write(terminals.windows[terminal].keyboard, f"{leaders[-1]}\n".encode())
                else:
                    terminals.start(terminal, line)
                terminals.wait_for(expected, lambda terminal=terminal: terminals.screen(terminal))
    finally:
        for terminal in list(terminals.running):
            with terminals.running.pop(terminal) as process:
                process.terminate()
    assert re.search(r"WARNING supervisor  broker \d: ", terminals.screen("1"))
    assert not re.search(r"ERROR .* (INFO|WARNING) ", terminals.screen("1"))
    assert len(set(leaders)) == 2
    assert epochs[1] > epochs[0]
    shipped = [terminals.screen(terminal).count("shipping") for terminal in "34"]
    assert sum(shipped) == 9
    assert all(shipped)
