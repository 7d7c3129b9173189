"""Brokers as child processes.

A subclass of `BrokerProcess` supplies the command. The address is chosen at the first start and kept, so that clients find
the broker after a restart. Output goes to a log file in the work directory. `close()` also runs at interpreter exit.
"""

from __future__ import annotations

import atexit
import contextlib
import ctypes
import os
import secrets
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import time
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Mapping, Sequence
from importlib import metadata
from pathlib import Path
from typing import IO, Any

from pykbroker.base.processes.programs import NEW_PROCESS_GROUP
from pykbroker_conformance.harness import rawwire


class StartFailed(Exception):
    """The process exited or did not become ready in time. The message contains its log."""


SOURCE = "PYKBROKER_SOURCE"


def environment() -> dict[str, str]:
    """Return the environment for a pykbroker child, with bytecode caching enabled, which halves its startup time.

    If PYKBROKER_SOURCE is set, the packages in that directory replace the installed ones, as for a mutant.
    """
    environ = {name: value for name, value in os.environ.items() if name != "PYTHONDONTWRITEBYTECODE"}
    if source := environ.get(SOURCE):
        environ["PYTHONPATH"] = source
    return environ


# The ports of a cluster are all chosen before the first one is bound.
_recent_ports: deque[int] = deque(maxlen=1000)
PORTS = range(10_000, 30_000)
MAX_PORT_SHARES = 16  # A share must have more ports than _recent_ports holds.


def _own_ports() -> range:
    """Return this process's share of the ports. pytest-xdist's workers start their brokers at the same moment."""
    number = os.environ.get("PYTEST_XDIST_WORKER", "").removeprefix("gw")
    if not number.isdecimal():  # This is no worker, or `--tx` has given it another name.
        return PORTS
    shares = min(int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1")), MAX_PORT_SHARES)
    return PORTS[int(number) % shares :: shares]


def free_port() -> int:
    """Return a free loopback port below the ephemeral range, so that no outgoing connection takes it."""
    while True:
        port = secrets.choice(_own_ports())
        if port in _recent_ports:
            continue
        with socket.socket() as sock, contextlib.suppress(OSError):
            sock.bind(("127.0.0.1", port))
            _recent_ports.append(port)
            return port


def _die_with_the_parent() -> None:
    """Have Linux kill this child when the test process dies."""
    set_parent_death_signal = 1  # PR_SET_PDEATHSIG
    ctypes.CDLL(None).prctl(set_parent_death_signal, signal.SIGKILL)


def pass_descriptor(fd: int) -> tuple[int, dict[str, Any]]:
    """Return the number by which a child knows this descriptor, and the `Popen` arguments that pass it on."""
    if sys.platform != "win32":
        return fd, {"pass_fds": [fd]}
    import msvcrt

    handle = msvcrt.get_osfhandle(fd)
    os.set_handle_inheritable(handle, True)
    return handle, {"close_fds": False}


if sys.platform == "win32":
    from pykbroker.base.windows.stop_signals import ENDS_WITH_STDIN

    def shutdown_popen_arguments(environ: Mapping[str, str]) -> dict[str, Any]:
        return {"stdin": subprocess.PIPE, "env": {**environ, ENDS_WITH_STDIN: "1"}}

    def request_shutdown(process: subprocess.Popen[bytes]) -> None:
        assert process.stdin is not None, "the process was started without a stdin pipe"
        process.stdin.close()
else:

    def shutdown_popen_arguments(environ: Mapping[str, str]) -> dict[str, Any]:
        """Return the `Popen` arguments that `request_shutdown` requires."""
        return {"stdin": subprocess.DEVNULL, "env": environ}

    def request_shutdown(process: subprocess.Popen[bytes]) -> None:
        """Make a pykbroker shut down cleanly, with exit code 0."""
        process.send_signal(signal.SIGTERM)


DIE_WITH_THE_PARENT = _die_with_the_parent if sys.platform == "linux" else None


class BrokerProcess(ABC):
    """A broker process that the suite controls. `bootstrap` is its HOST:PORT after `start()`."""

    name = "broker"
    version = ""  # Empty if unknown before it starts.
    start_timeout_s = 30.0
    stop_timeout_s = 20.0
    owned = True  # Tests may restart and kill it.

    def __init__(self, work_dir: Path | None = None) -> None:
        self._own_work_dir = work_dir is None
        self.work_dir = work_dir or Path(tempfile.mkdtemp(prefix=f"{self.name}-"))
        self.work_dir.mkdir(parents=True, exist_ok=True)
        self.cwd = self.work_dir
        self.log_path = self.work_dir / "broker.log"
        self.bootstrap = ""
        self._process: subprocess.Popen[bytes] | None = None
        self.probe_error: Exception | None = None  # Why the last readiness probe failed.
        atexit.register(self.close)

    @abstractmethod
    def command(self) -> list[str]:
        """Prepare what the broker needs and return its command. This may set `self.bootstrap`."""

    def _launch(self, log: IO[bytes]) -> subprocess.Popen[bytes]:
        return subprocess.Popen(
            self.command(),
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            cwd=self.cwd,
            preexec_fn=DIE_WITH_THE_PARENT,
            **NEW_PROCESS_GROUP,
        )

    def _probe(self) -> bool:
        """Probe the broker for readiness. A connection error means that it is not ready yet."""
        return rawwire.broker_count(self.bootstrap, 1.0) > 0

    def is_ready(self) -> bool:
        try:
            return self._probe()
        except (OSError, ValueError, struct.error) as error:
            self.probe_error = error
            return False

    @property
    def pid(self) -> int:
        assert self._process is not None, "not started"
        return self._process.pid

    @property
    def running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    def exits_within(self, within_s: float) -> bool:
        """Return whether the process exits by itself within this time."""
        assert self._process is not None, "not started"
        try:
            self._process.wait(within_s)
        except subprocess.TimeoutExpired:
            return False
        return True

    @property
    def exit_description(self) -> str:
        """The exit status and the last log line, or "" while the process runs."""
        if self._process is None or self.running:
            return ""
        code = self._process.returncode
        last_line = self.log().strip().rpartition("\n")[2]
        return f"the broker {f'was killed by signal {-code}' if code < 0 else f'exited with code {code}'}: {last_line}"

    def start(self) -> None:
        """Start the broker and wait until it is ready, or raise StartFailed."""
        self.launch()
        self.wait_ready()

    def launch(self) -> None:
        """Start the process without waiting."""
        assert not self.running, "already running"
        with open(self.log_path, "ab") as log:
            self._process = self._launch(log)

    def wait_ready(self) -> None:
        assert self._process is not None, "not started"
        started = time.monotonic()
        while True:
            if self.is_ready():
                return
            waited_s = time.monotonic() - started
            if self._process.poll() is not None:
                raise StartFailed(f"{self.name} exited with code {self._process.returncode}:\n{self.log()}")
            if waited_s > self.start_timeout_s:
                self.kill9()
                why = "" if self.probe_error is None else f" ({self.probe_error})"
                raise StartFailed(
                    f"{self.name} did not become ready in {self.start_timeout_s:.0f} s{why}:\n{self.log()}"
                )
            time.sleep(min(max(0.002, waited_s / 20), 0.1))  # Probes take CPU time from the starting broker.

    def terminate(self) -> None:
        """Send SIGTERM without waiting."""
        if self._process is not None and self._process.poll() is None:
            self._process.send_signal(signal.SIGTERM)

    def stop(self) -> int:
        """Send SIGTERM and return the exit code. On timeout, kill the process and raise RuntimeError."""
        if self._process is None:
            return 0
        if self._process.poll() is None:
            self.terminate()
            try:
                self._process.wait(self.stop_timeout_s)
            except subprocess.TimeoutExpired:
                self.kill9()
                raise RuntimeError(f"{self.name} ignored SIGTERM:\n{self.log()}") from None
        return self._process.returncode

    def kill9(self) -> None:
        """Send SIGKILL and wait. Data in the page cache survives."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            if self._process.stdin is not None:  # The shutdown pipe on Windows.
                self._process.stdin.close()

    def restart(self) -> None:
        """Stop cleanly, and start again with the same address and data."""
        self.stop()
        self.start()

    def log(self, last_bytes: int = 8192) -> str:
        """Return the end of the process's output."""
        if not self.log_path.exists():
            return ""
        with open(self.log_path, "rb") as file:
            file.seek(max(0, os.fstat(file.fileno()).st_size - last_bytes))
            return file.read().decode(errors="replace")

    def close(self) -> None:
        """Stop the broker, and delete the work directory if it is a temporary one."""
        atexit.unregister(self.close)
        with contextlib.suppress(RuntimeError):
            self.stop()
        if self._own_work_dir:
            shutil.rmtree(self.work_dir, ignore_errors=True)

    def __enter__(self) -> BrokerProcess:
        self.start()
        return self

    def __exit__(self, *exc: object) -> None:
        self.close()


class PykbrokerProcess(BrokerProcess):
    """A `pykbroker serve` process with its own data directory.

    `protocols` requests additional listeners, such as SSL. `listeners` then holds their addresses, and `ca_file` their CA.
    """

    name = "pykbroker"
    version = metadata.version("pykbroker")
    start_timeout_s = 15.0

    def __init__(
        self,
        work_dir: Path | None = None,
        settings: dict[str, str] | None = None,
        python: str = sys.executable,
        protocols: Sequence[str] = (),
    ) -> None:
        super().__init__(work_dir)
        self.settings = settings or {}
        self.python = python
        self.protocols = protocols
        self.listeners: dict[str, str] = {}  # protocol -> HOST:PORT
        self.ca_file: str | None = None

    @property
    def data_dir(self) -> Path:
        return self.work_dir / "data"

    @property
    def certificates(self) -> Path:
        return self.work_dir / "tls"

    def command(self) -> list[str]:
        command = [self.python, "-m", "pykbroker", "serve"]
        if "log.dirs" not in self.settings:
            command += ["--data-dir", str(self.data_dir)]
        if not self.protocols:
            command += ["--listen", self.bootstrap or "127.0.0.1:0"]
        for name, value in {**self.settings, **self._listener_settings()}.items():
            command += ["--set", f"{name}={value}"]
        return command

    def _listener_settings(self) -> dict[str, str]:
        if not self.protocols:
            return {}
        if not self.listeners:
            self.listeners = {name: f"127.0.0.1:{free_port()}" for name in self.protocols}
        all_listeners = {"PLAINTEXT": self.bootstrap or "127.0.0.1:0", **self.listeners}
        settings = {"listeners": ",".join(f"{name}://{address}" for name, address in all_listeners.items())}
        if any(name.endswith("SSL") for name in self.protocols):
            from pykbroker.base.tls.dev_certificates import create_certificates  # Requires `cryptography`.

            generated = create_certificates(str(self.certificates))
            self.ca_file = generated.ca
            settings |= {"ssl.keystore.location": generated.broker, "ssl.truststore.location": generated.ca}
        return settings

    def _launch(self, log: IO[bytes]) -> subprocess.Popen[bytes]:
        read_fd, write_fd = os.pipe()
        number, popen_arguments = pass_descriptor(write_fd)
        try:
            process = subprocess.Popen(
                [*self.command(), "--ready-fd", str(number)],
                stdout=log,
                stderr=log,
                **popen_arguments,
                **shutdown_popen_arguments(environment()),
                cwd=self.work_dir,
                start_new_session=True,
                preexec_fn=DIE_WITH_THE_PARENT,
            )
        finally:
            os.close(write_fd)
        with open(read_fd, "rb") as ready:
            line = ready.readline()  # Empty if the process exited.
        if line:
            self.bootstrap = line.decode().strip()
        return process

    def _probe(self) -> bool:
        return bool(self.bootstrap) and super()._probe()

    def terminate(self) -> None:
        if self._process is not None and self._process.poll() is None:
            request_shutdown(self._process)


class ExternalBroker:
    """A running broker that the suite does not control."""

    name = "foreign"
    version = ""
    owned = False

    def __init__(self, bootstrap: str) -> None:
        self.bootstrap = bootstrap
        self.listeners: dict[str, str] = {}

    def start(self) -> None:
        """Raise OSError if the broker is unreachable."""
        rawwire.api_versions(self.bootstrap)

    def close(self) -> None:
        pass

    def log(self) -> str:
        return ""


class SecuredExternalBroker(ExternalBroker):
    """An external broker that requires TLS or SASL."""

    def start(self) -> None:
        """Skip the probe, which cannot authenticate."""
