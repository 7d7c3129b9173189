"""Apache Kafka as the reference broker.

Maven downloads the jars into `.cache/` on first use. Kafka 4.x runs as one combined KRaft node, whose log directory is
formatted once and then copied, to save a JVM start. Kafka 3.9.2 runs with a separate ZooKeeper process. A small heap,
the serial collector and the C1 compiler make startup fast; `tuned_for_speed` turns them off for benchmarks.
"""

from __future__ import annotations

import base64
import os
import shutil
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path

from pykbroker.config.property_lines import escape_for_java
from pykbroker_conformance.harness.fetched import Unavailable, build_lock, cache_dir, run_build_step
from pykbroker_conformance.harness.process import BrokerProcess, StartFailed, free_port
from pykbroker_conformance.harness.rawwire import connect
from pykbroker_conformance.reference import observable

HERE = Path(__file__).parent
CACHE = cache_dir(HERE)
QUICK_START = ["-Xmx256m", "-Xshare:auto", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]
GROWING_HEAP = ["-Xms256m", "-Xmx768m"]  # The topics of a whole conformance run can fill a heap of 256 MB.
PROTOCOL_MAP = ",".join(
    ["CONTROLLER:PLAINTEXT", *(f"{name}:{name}" for name in ("PLAINTEXT", *observable.PROTOCOLS))]
)
RECEIVER = "TelemetryReceiver"  # For `metric.reporters`; see TelemetryReceiver.java.
CLUSTER_ID = "cHlrYnJva2VyLXJlZmVyZW"  # 16 bytes in URL-safe base64

# Settings for tests on one node: no replication, no initial rebalance delay, few internal partitions (each costs a
# directory), and short sessions so that a killed broker can register again soon.
COMMON = {
    "offsets.topic.replication.factor": "1",
    "offsets.topic.num.partitions": "4",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    "transaction.state.log.num.partitions": "4",
    "group.initial.rebalance.delay.ms": "0",
    "group.min.session.timeout.ms": "1000",
}
KRAFT = {
    **COMMON,
    "process.roles": "broker,controller",
    "node.id": "0",
    "controller.listener.names": "CONTROLLER",
    "share.coordinator.state.topic.replication.factor": "1",
    "share.coordinator.state.topic.min.isr": "1",
    "broker.session.timeout.ms": "4000",
    "broker.heartbeat.interval.ms": "500",
}
ZOOKEEPER = {**COMMON, "broker.id": "0", "zookeeper.session.timeout.ms": "2000"}

# The values in the config/server.properties that Kafka ships, without addresses and paths.
STOCK = {
    "num.network.threads": "3",
    "num.io.threads": "8",
    "socket.send.buffer.bytes": "102400",
    "socket.receive.buffer.bytes": "102400",
    "socket.request.max.bytes": "104857600",
    "num.partitions": "1",
    "offsets.topic.replication.factor": "1",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    "log.retention.hours": "168",
    "log.retention.check.interval.ms": "300000",
}
STOCK_KRAFT = {**STOCK, "num.recovery.threads.per.data.dir": "2", "log.segment.bytes": "1073741824"}
STOCK_ZOOKEEPER = {
    **STOCK,
    "num.recovery.threads.per.data.dir": "1",
    "zookeeper.connection.timeout.ms": "18000",
    "group.initial.rebalance.delay.ms": "0",
}


def stock_settings(has_zookeeper: bool) -> dict[str, str]:
    """Return the overrides that replace the settings for tests with those of Kafka's own server.properties."""
    if has_zookeeper:
        return dict.fromkeys([*COMMON, "zookeeper.session.timeout.ms"], "") | STOCK_ZOOKEEPER
    removed = [*COMMON, "broker.session.timeout.ms", "broker.heartbeat.interval.ms"]
    return dict.fromkeys(removed, "") | STOCK_KRAFT


def jars(artifact: str) -> Path:
    """Return the directory with the jars of `poms/<artifact>.xml`, downloading them if needed, or raise Unavailable."""
    target = CACHE / artifact
    if (target / "complete").exists():
        return target
    with build_lock(target):
        if not (target / "complete").exists():
            _fetch(artifact, target)
    return target


def _fetch(artifact: str, target: Path) -> None:
    if shutil.which("java") is None:
        raise Unavailable("java is not installed")
    shutil.rmtree(target, ignore_errors=True)
    source = HERE / "poms" / f"{artifact}.xml"
    copy = ["dependency:copy-dependencies", f"-DoutputDirectory={target}", "-DincludeScope=runtime"]
    if not source.exists():
        source = HERE / "poms" / "kafka.xml"
        copy.append(f"-Dkafka.version={artifact.removeprefix('kafka-')}")
    pom = shutil.copy(source, CACHE / f"{artifact}.pom.xml")
    run_build_step(["mvn", "-q", "-B", "-f", str(pom), *copy])
    (target / "complete").touch()


def compile_receiver(jars_dir: Path) -> Path:
    """Compile RECEIVER and return its class directory."""
    target = jars_dir / "classes"
    with build_lock(target):
        if not target.exists():
            fresh = jars_dir / f"classes.{os.getpid()}"
            run_build_step(
                ["javac", "-nowarn", "-d", str(fresh), "-cp", f"{jars_dir}/*", str(HERE / f"{RECEIVER}.java")]
            )
            fresh.rename(target)
    return target


def java_command(jars_dir: Path, options: list[str], main: str, *arguments: str) -> list[str]:
    logging = ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dorg.slf4j.simpleLogger.showDateTime=true"]
    return ["java", *options, *logging, "-cp", f"{jars_dir}/*", main, *arguments]


def write_properties(path: Path, settings: dict[str, str]) -> Path:
    text = "".join(f"{name}={value}\n" for name, value in settings.items())
    path.write_text(escape_for_java(text), encoding="utf-8")
    return path


class ApacheKafka(BrokerProcess):
    """Kafka 4.4.0 as a combined KRaft node.

    Args:
        settings: Overrides for the defaults above.
        is_observable: Use observable.properties, with all its listeners.
        controllers: The controller address of each node ID, in a cluster.
        protocols: Listeners in addition to PLAINTEXT.
    """

    name = "kafka-4.4.0"
    version = "4.4.0"
    start_timeout_s = 180.0  # The JVM needs more than a minute on a busy machine.
    artifact = "kafka-4.4.0"

    def __init__(
        self,
        work_dir: Path | None = None,
        settings: dict[str, str] | None = None,
        tuned_for_speed: bool = False,
        is_observable: bool = False,
        node: int = 0,
        controllers: dict[int, str] | None = None,
        protocols: Sequence[str] = (),
    ) -> None:
        super().__init__(work_dir)
        self.settings = settings or {}
        self.node = node
        self.controllers = controllers
        self.options = ["-Xmx1g"] if tuned_for_speed else [*QUICK_START, *GROWING_HEAP]
        self.is_observable = is_observable
        self.protocols: Sequence[str] = observable.PROTOCOLS if is_observable else protocols
        self.listeners: dict[str, str] = {}  # By protocol, without PLAINTEXT.
        self.ca_file: Path | None = None

    @property
    def data_dir(self) -> Path:
        return self.work_dir / "data"

    def _settings(self) -> dict[str, str]:
        base = {**KRAFT, **self._observable(), "log.dirs": str(self.data_dir)}
        return observable.with_overrides(base, self.settings)

    def _observable(self) -> dict[str, str]:
        if not any(name.endswith("SSL") for name in self.protocols):
            return {}
        identity = observable.identity(CACHE / "identity")
        self.ca_file = identity.certificate
        settings = observable.settings() if self.is_observable else observable.TLS
        if self.is_observable:
            # Kafka can replace the trust store of a running listener, but cannot add one.
            settings |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": str(identity.certificate)}
        return {**settings, "ssl.keystore.location": str(identity.key_store)}

    def _client_listeners(self) -> str:
        """Return the value of `listeners`, without the controller listener."""
        self.listeners = {name: f"127.0.0.1:{free_port()}" for name in self.protocols}
        all_listeners = {"PLAINTEXT": self.bootstrap, **self.listeners}
        return ",".join(f"{name}://{address}" for name, address in all_listeners.items())

    def command(self) -> list[str]:
        jars_dir = jars(self.artifact)
        properties = self.work_dir / "server.properties"
        if not properties.exists():
            self.bootstrap = self.bootstrap or f"127.0.0.1:{free_port()}"
            self._prepare(jars_dir, properties)
        command = java_command(jars_dir, self.options, "kafka.Kafka", str(properties))
        if self.settings.get("metric.reporters") == RECEIVER:
            command[command.index("-cp") + 1] += f":{compile_receiver(jars_dir)}"
        return command

    def _prepare(self, jars_dir: Path, properties: Path) -> None:
        """Write the properties file and format the log directories."""
        controllers = self.controllers or {self.node: f"127.0.0.1:{free_port()}"}
        clients = self._client_listeners()
        own = {
            "node.id": str(self.node),
            "listeners": f"{clients},CONTROLLER://{controllers[self.node]}",
            "advertised.listeners": clients,
            "listener.security.protocol.map": PROTOCOL_MAP,
            "controller.quorum.voters": ",".join(f"{i}@{address}" for i, address in controllers.items()),
        }
        write_properties(properties, {**self._settings(), **own})
        shutil.copytree(formatted_log_dir(jars_dir), self.data_dir)
        if self.node:
            assign_identity(self.data_dir / "meta.properties", self.node)
        for log_dir in map(Path, self._settings()["log.dirs"].split(",")[1:]):
            log_dir.mkdir()
            shutil.copy(self.data_dir / "meta.properties", log_dir)
            assign_identity(log_dir / "meta.properties", self.node)


def formatted_log_dir(jars_dir: Path) -> Path:
    """Return a log directory that StorageTool has formatted. It contains no address, so runs can copy it."""
    target = jars_dir / "formatted"
    with build_lock(target):
        if target.exists():
            return target
        fresh = jars_dir / f"formatted.{os.getpid()}"
        addresses = {
            "listeners": "PLAINTEXT://127.0.0.1:1,CONTROLLER://127.0.0.1:2",
            "advertised.listeners": "PLAINTEXT://127.0.0.1:1",
            "listener.security.protocol.map": PROTOCOL_MAP,
            "controller.quorum.voters": "0@127.0.0.1:2",
        }
        settings = {**KRAFT, **addresses, "log.dirs": str(fresh)}
        properties = write_properties(jars_dir / "format.properties", settings)
        tool = java_command(jars_dir, QUICK_START, "kafka.tools.StorageTool", "format")
        arguments = ["--cluster-id", CLUSTER_ID, "--config", str(properties)]
        done = subprocess.run([*tool, *arguments], capture_output=True, text=True, timeout=60)
        if done.returncode:
            raise StartFailed(f"StorageTool: {done.stdout}{done.stderr}")
        fresh.rename(target)
    return target


def assign_identity(meta: Path, node: int) -> None:
    """Give a copied log directory its own node ID and directory ID."""
    directory_id = base64.urlsafe_b64encode(os.urandom(16)).decode().rstrip("=").replace("-", "A", 1)
    own = {"node.id": str(node), "directory.id": directory_id}
    lines = [line.partition("=") for line in meta.read_text().splitlines() if not line.startswith("#")]
    meta.write_text("".join(f"{name}={own.get(name, value)}\n" for name, _, value in lines))


class ApacheKafka43(ApacheKafka):
    name = "kafka-4.3.1"
    version = "4.3.1"
    artifact = "kafka-4.3.1"


class ZooKeeperServer(BrokerProcess):
    """A standalone ZooKeeper. Kafka 3.9.2 is built with version 3.8.4."""

    def __init__(
        self,
        work_dir: Path | None = None,
        version: str = "3.8.4",
        settings: dict[str, str] | None = None,
        tuned_for_speed: bool = False,
    ) -> None:
        self.name = f"zookeeper-{version}"
        self.settings = settings or {}
        self.options = ["-Xmx1g"] if tuned_for_speed else QUICK_START
        super().__init__(work_dir)

    def command(self) -> list[str]:
        self.bootstrap = self.bootstrap or f"127.0.0.1:{free_port()}"
        settings = {
            "tickTime": "500",
            "dataDir": str(self.work_dir / "data"),
            "clientPort": self.bootstrap.rpartition(":")[2],
            "clientPortAddress": "127.0.0.1",
            "admin.enableServer": "false",
            "4lw.commands.whitelist": "srvr",
            "maxClientCnxns": "0",
            **self.settings,
        }
        properties = write_properties(self.work_dir / "zoo.cfg", settings)
        main = "org.apache.zookeeper.server.ZooKeeperServerMain"
        return java_command(jars(self.name), self.options, main, str(properties))

    def _probe(self) -> bool:
        """Probe with `srvr`, because `ruok` succeeds before the server accepts sessions."""
        with connect(self.bootstrap, 1.0) as sock:
            sock.sendall(b"srvr")
            return b"Mode: " in b"".join(iter(lambda: sock.recv(4096), b""))


class ApacheKafkaWithZooKeeper(ApacheKafka):
    """Kafka 3.9.2 in ZooKeeper mode. Its ZooKeeper keeps running while the broker restarts.

    If a shared `zookeeper` is passed, the caller starts and stops it.
    """

    name = "kafka-3.9.2"
    version = "3.9.2"
    artifact = "kafka-3.9.2"

    def __init__(
        self,
        work_dir: Path | None = None,
        settings: dict[str, str] | None = None,
        tuned_for_speed: bool = False,
        is_observable: bool = False,
        zookeeper: BrokerProcess | None = None,
        protocols: Sequence[str] = (),
    ) -> None:
        super().__init__(work_dir, settings, tuned_for_speed, is_observable, protocols=protocols)
        self._shares_zookeeper = zookeeper is not None
        self.zookeeper = zookeeper or ZooKeeperServer(self.work_dir / "zookeeper")

    def _settings(self) -> dict[str, str]:
        observed = self._observable()
        if observed:
            observed["authorizer.class.name"] = observable.ACL_AUTHORIZER
        return observable.with_overrides(
            {**ZOOKEEPER, **observed, "log.dirs": str(self.data_dir)}, self.settings
        )

    def _prepare(self, jars_dir: Path, properties: Path) -> None:
        if not self._shares_zookeeper:
            self.zookeeper.start()
        addresses = {
            "listeners": self._client_listeners(),
            "zookeeper.connect": self.zookeeper.bootstrap,
        }
        write_properties(properties, {**self._settings(), **addresses})

    def wait_ready(self) -> None:
        """Wait for the broker. It exits if the session of a killed predecessor is still open, and is then started again."""
        deadline = time.monotonic() + self.start_timeout_s
        while True:
            try:
                return super().wait_ready()
            except StartFailed as error:
                if "NodeExistsException" not in str(error) or time.monotonic() > deadline:
                    raise
            self.launch()

    def close(self) -> None:
        broker_files, self._own_work_dir = self._own_work_dir, False
        super().close()
        if not self._shares_zookeeper:
            self.zookeeper.close()
        if broker_files:
            shutil.rmtree(self.work_dir, ignore_errors=True)


VERSIONS: dict[str, type[ApacheKafka]] = {
    kafka.version: kafka for kafka in (ApacheKafka, ApacheKafka43, ApacheKafkaWithZooKeeper)
}
NEWEST = ApacheKafka.version
RELEASES = (
    *("2.8.2", "3.0.2", "3.1.2", "3.2.3", "3.3.2", "3.4.1", "3.5.2", "3.6.2", "3.7.2", "3.8.1", "3.9.2"),
    *("4.0.2", "4.1.2", "4.2.2", "4.3.1", "4.4.0"),
)
"""One patch release of each minor release that pykbroker can emulate."""


def launcher(version: str, kraft: bool = False) -> type[ApacheKafka]:
    """Return the class that starts this release: with ZooKeeper before 4.0, unless `kraft` is true."""
    base = ApacheKafka if kraft or int(version.partition(".")[0]) >= 4 else ApacheKafkaWithZooKeeper
    name = f"kafka-{version}"
    return type(base.__name__, (base,), {"name": name, "version": version, "artifact": name})
