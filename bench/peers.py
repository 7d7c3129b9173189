"""The brokers to compare: pykbroker, downloaded brokers, and brokers that already run.

"pykbroker" and "kafka" are configured as in production, with an authorizer, metrics and default quotas. "bare" has none.
A name that is an absolute path is the executable of another pykbroker installation, which is configured like "pykbroker".

No broker flushes unless it is *durable*. pykbroker then has its defaults, and Kafka flushes every record.
"unflushed" is "pykbroker" without a flush, even among durable brokers.
"""

from __future__ import annotations

import argparse
import os
import shutil
from contextlib import closing
from dataclasses import dataclass

from attacks import Client

from pykbroker.config.topic_settings import NEVER
from pykbroker_conformance.brokers.kfake_process import Kfake
from pykbroker_conformance.brokers.tansu import Tansu
from pykbroker_conformance.harness.process import BrokerProcess, PykbrokerProcess, free_port
from pykbroker_conformance.reference.kafka import ApacheKafka
from wire.messages.alter_client_quotas import EntityData, OpData, RequestEntryData

AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}
QUOTAS = "producer_byte_rate", "consumer_byte_rate"
NEVER_REACHED = 1e12
FLUSH_SETTING = "log.flush.interval.messages"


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


class Dev(PykbrokerProcess):
    """`pykbroker dev`, which keeps its data in memory and records requests."""

    def command(self) -> list[str]:
        settings = self.settings | self._listener_settings()
        port = [] if self.protocols else ["--port", self.bootstrap.rpartition(":")[2] or "0"]
        return [
            self.python,
            "-m",
            "pykbroker",
            "dev",
            *port,
            *(f"--set={k}={v}" for k, v in settings.items()),
        ]


class Installed(PykbrokerProcess):
    """`serve` of another installation, such as the last release."""

    def __init__(self, executable: str, settings: dict[str, str], protocols: tuple[str, ...]) -> None:
        super().__init__(settings=settings, protocols=protocols)
        self._executable = executable

    def command(self) -> list[str]:
        command = super().command()
        return [self._executable, *command[command.index("serve") :]]


def add_baseline_option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--baseline",
        type=find_executable,
        metavar="EXECUTABLE",
        help="compare with another installed pykbroker, such as the last release",
    )


def find_executable(name: str) -> str:
    path = shutil.which(name)
    if path is None:
        raise argparse.ArgumentTypeError(f"{name} is not an executable")
    return os.path.abspath(path)


def flush_settings(name: str, is_durable: bool) -> dict[str, str]:
    if not is_durable or name == "unflushed":
        return {FLUSH_SETTING: str(NEVER)}
    return {FLUSH_SETTING: "1"} if name == "kafka" else {}


def make(
    name: str,
    fast: bool = True,
    protocols: tuple[str, ...] = (),
    settings: dict[str, str] | None = None,
    is_durable: bool = False,
) -> BrokerProcess:
    """Create a broker without starting it. `fast` enables the JVM's full JIT, and `protocols` adds listeners."""
    settings = flush_settings(name, is_durable) | (settings or {})
    production = AUTHORIZER | {"pykbroker.metrics.listen": f"127.0.0.1:{free_port()}"}
    if name in ("pykbroker", "unflushed"):
        return PykbrokerProcess(settings=production | settings, protocols=protocols)
    if os.path.isabs(name):
        return Installed(name, production | settings, protocols)
    if name in ("bare", "construct", "dev"):
        codec = {"pykbroker.codec": name} if name == "construct" else {}
        return (Dev if name == "dev" else PykbrokerProcess)(settings=codec | settings, protocols=protocols)
    if name == "kafka":
        return ApacheKafka(settings=AUTHORIZER | settings, tuned_for_speed=fast, protocols=protocols)
    return {"tansu": Tansu, "kfake": Kfake}[name]()


def set_quota(bootstrap: str, key: str, is_on: bool = True) -> None:
    """Set or remove a default user quota that is never reached."""
    change = OpData(key=key, value=NEVER_REACHED, remove=not is_on)
    entry = RequestEntryData(entity=[EntityData(entity_type="user", entity_name=None)], ops=[change])
    with closing(Client(bootstrap)) as client:
        (result,) = client.call("AlterClientQuotas", 1, entries=[entry]).entries
    assert not result.error_code, result


def start_target(name: str, with_tls: bool = False, is_durable: bool = False) -> Target:
    process = make(name, protocols=("SSL",) if with_tls else (), is_durable=is_durable)
    process.start()
    if name in ("pykbroker", "unflushed", "kafka") or os.path.isabs(name):
        for key in QUOTAS:
            set_quota(process.bootstrap, key)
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
