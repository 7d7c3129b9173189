"""Start, signal and observe `pykbroker serve`, `zookeeper` or `cluster` as a child process."""

from __future__ import annotations

import hashlib
import os
import re
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from itertools import pairwise
from pathlib import Path
from typing import Self, TextIO

import pytest

from pykbroker_conformance.harness.process import pass_descriptor, request_shutdown, shutdown_popen_arguments
from tests.support.waiting import DEADLINE_S

PYKBROKER = (sys.executable, "-m", "pykbroker")
# The environment for child processes: no settings meant for another broker, and bytecode caching enabled.
ENVIRON = {
    name: value
    for name, value in os.environ.items()
    if not name.startswith("KAFKA_") and name != "PYTHONDONTWRITEBYTECODE"
}
LOG_LINE = re.compile(r"^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d\d\d (DEBUG|INFO|WARNING|ERROR) +(\S+)  (.*)$")

# The option --znodes sets this to the HOST:PORT of a ZooKeeper, for all brokers that are not configured with one.
zookeeper = ""


class ServerProcess:
    """A pykbroker server process, which can be started again after it exits. Leaving a `with` block kills it.

    Args:
        work_dir: The working directory. Standard output and standard error go to files in it.
        default_options: Whether to listen on a free loopback port and keep the data in work_dir/data.
        command: A pykbroker command that supports --ready-fd.
        program: What runs in place of `python -m pykbroker`.

    Attributes:
        address: The host and port, once the process is ready.
    """

    def __init__(
        self,
        work_dir: Path,
        *arguments: str,
        settings: Mapping[str, str] | None = None,
        environ: Mapping[str, str] | None = None,
        default_options: bool = True,
        limit_file_bytes: int | None = None,
        limit_open_files: int | None = None,
        command: str = "serve",
        program: Sequence[str] = PYKBROKER,
        stdin: int = subprocess.DEVNULL,
    ) -> None:
        self.work_dir = work_dir
        self.command = command
        self.program = program
        self.stdin = stdin
        self.data_dir = work_dir / "data"
        defaults = ["--listen", "127.0.0.1:0", "--data-dir", str(self.data_dir)] if default_options else []
        overrides = [f"--set={name}={value}" for name, value in (settings or {}).items()]
        self.arguments = [*defaults, *overrides, *arguments]
        self.environ = ENVIRON | dict(environ or {})
        self.address = ("", 0)
        self.limit_file_bytes, self.limit_open_files = limit_file_bytes, limit_open_files
        self._process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc: object) -> None:
        self.kill()

    def launch(self) -> int:
        """Start the process without waiting, and return the descriptor on which it reports readiness."""
        self.work_dir.mkdir(parents=True, exist_ok=True)
        file_bytes, open_files = self.limit_file_bytes, self.limit_open_files
        is_limited = (file_bytes, open_files) != (None, None)
        if is_limited:
            resource = pytest.importorskip("resource", reason="Windows has no such limits")

        def set_limits() -> None:
            if file_bytes is not None:
                resource.setrlimit(resource.RLIMIT_FSIZE, (file_bytes, resource.RLIM_INFINITY))
            if open_files is not None:
                resource.setrlimit(resource.RLIMIT_NOFILE, (open_files, open_files))

        read_fd, write_fd = os.pipe()
        ready_fd, options = pass_descriptor(write_fd)
        # Under a file size limit Python would leave truncated .pyc files, which break every later import.
        environ = self.environ if file_bytes is None else self.environ | {"PYTHONDONTWRITEBYTECODE": "1"}
        if self.stdin == subprocess.DEVNULL:
            options |= shutdown_popen_arguments(environ)
        else:
            options |= {"stdin": self.stdin, "env": environ}
        arguments = [*self.arguments, *self._zookeeper_option(), "--ready-fd", str(ready_fd)]
        with open(self.work_dir / "out", "ab") as out, open(self.work_dir / "err", "ab") as err:
            self._process = subprocess.Popen(
                [*self.program, self.command, *arguments],
                cwd=self.work_dir,
                stdout=out,
                stderr=err,
                preexec_fn=set_limits if is_limited else None,
                **options,
            )
        os.close(write_fd)
        return read_fd

    def _zookeeper_option(self) -> list[str]:
        """Return the option that --znodes calls for. Each data directory gets its own chroot."""
        has_own = re.search(r"--zookeeper|zookeeper\.connect", " ".join(self.arguments))
        if self.command != "serve" or not zookeeper or has_own:
            return []
        directories = [value for flag, value in pairwise(self.arguments) if flag == "--data-dir"]
        name = hashlib.sha1(os.path.abspath((directories or [str(self.data_dir)])[-1]).encode()).hexdigest()
        return ["--zookeeper", f"{zookeeper}/{name}"]

    def start(self) -> Self:
        """Start the process and wait until it is ready."""
        start_together(self)
        return self

    def _wait_ready(self, ready: TextIO) -> None:
        line = ready.readline()
        assert line, f"the process exited with code {self.wait()}:\n{self.err}"
        self.address = parse_address(line.strip())

    @property
    def store_dir(self) -> Path:
        """The directory of the embedded metadata store. The test is skipped if --znodes selects a ZooKeeper."""
        if zookeeper:
            pytest.skip("the broker keeps its metadata in ZooKeeper in this run")
        return self.data_dir / "zk"

    @property
    def process(self) -> subprocess.Popen[bytes]:
        assert self._process is not None, "not started"
        return self._process

    @property
    def is_running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    @property
    def bootstrap(self) -> str:
        return f"{self.address[0]}:{self.address[1]}"

    def wait(self) -> int:
        """Wait for the process to exit, and return its exit code."""
        code = self.process.wait(DEADLINE_S)
        if self.process.stdin is not None:
            self.process.stdin.close()
        return code

    def signal(self, number: int) -> int:
        """Send a signal that ends the process, and return its exit code."""
        self.process.send_signal(number)
        return self.wait()

    def pause(self) -> None:
        self.process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        self.process.send_signal(signal.SIGCONT)

    def stop(self) -> int:
        """Shut the process down cleanly, and return its exit code."""
        request_shutdown(self.process)
        return self.wait()

    def kill(self) -> None:
        """Send SIGKILL if it still runs. A cluster is stopped first, so that its brokers have exited on return."""
        if self._process is None:
            return
        if self.command == "cluster" and self.is_running:
            with suppress(subprocess.TimeoutExpired):
                self.stop()
        self._process.kill()
        self.wait()

    @property
    def out(self) -> str:
        return (self.work_dir / "out").read_text()

    @property
    def err(self) -> str:
        return (self.work_dir / "err").read_text()

    def log_lines(self, *levels: str) -> list[str]:
        """Return the log messages of these levels, or all. A line that is not in the log format counts as ERROR."""
        found = []
        for line in self.err.splitlines():
            match = LOG_LINE.match(line)
            level, text = (match[1], match[3]) if match else ("ERROR", line)
            if not levels or level in levels:
                found.append(text)
        return found

    def warnings_and_errors(self) -> list[str]:
        return self.log_lines("WARNING", "ERROR")

    def memory_kib(self) -> int:
        """Return the resident memory of the process."""
        if sys.platform != "linux":
            pytest.skip("needs /proc to read the memory use of another process")
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(re.search(r"VmRSS:\s+(\d+) kB", status)[1])


def start_together(*servers: ServerProcess) -> None:
    """Launch all processes before waiting for any, because a voter is not ready until its quorum has formed."""
    with ExitStack() as stack:
        pipes = [stack.enter_context(open(each.launch(), encoding="ascii")) for each in servers]
        for server, ready in zip(servers, pipes, strict=True):
            server._wait_ready(ready)


def parse_address(text: str) -> tuple[str, int]:
    host, _, port = text.rpartition(":")
    return host, int(port)
