"""The brokers to compare: pykbroker, downloaded brokers, and brokers that already run."""

from __future__ import annotations

from dataclasses import dataclass

from pykbroker_conformance.brokers.kfake_process import Kfake
from pykbroker_conformance.brokers.tansu import Tansu
from pykbroker_conformance.harness.process import BrokerProcess, PykbrokerProcess
from pykbroker_conformance.reference.kafka import ApacheKafka


@dataclass
class Target:
    """A broker or cluster to measure.

    Attributes:
        process: None if it was not started by this run.
        ca_file: If set, clients use TLS and trust this CA.
    """

    name: str
    bootstrap: str
    process: BrokerProcess | None = None
    pids: tuple[int, ...] = ()
    ca_file: str | None = None


def make(name: str, fast: bool = True, protocols: tuple[str, ...] = ()) -> BrokerProcess:
    """Create a broker without starting it. `fast` enables the JVM's full JIT, and `protocols` adds listeners."""
    if name == "pykbroker":
        return PykbrokerProcess(protocols=protocols)
    if name == "tansu":
        return Tansu()
    if name == "kfake":
        return Kfake()
    assert name == "kafka", name
    return ApacheKafka(tuned_for_speed=fast, protocols=protocols)


def start_target(name: str, with_tls: bool = False) -> Target:
    process = make(name, protocols=("SSL",) if with_tls else ())
    process.start()
    if with_tls:
        assert isinstance(process, PykbrokerProcess | ApacheKafka), f"--tls is not supported for {name}"
        return Target(name, process.listeners["SSL"], process, (process.pid,), str(process.ca_file))
    return Target(name, process.bootstrap, process, (process.pid,))


def parse_target(text: str) -> Target:
    name, equals, rest = text.partition("=")
    bootstrap, _, pid = rest.partition("/")
    if not equals or ":" not in bootstrap:
        raise ValueError(f"a peer must be NAME=HOST:PORT or NAME=HOST:PORT/PID, not {text}")
    return Target(name, bootstrap, None, (int(pid),) if pid else ())
