"""Replacements for the Kafka and Redpanda containers of testcontainers-python, which need no Docker.

    from pykbroker.testing import KafkaContainer  # instead of testcontainers.kafka

    with KafkaContainer() as kafka:
        producer = Producer({"bootstrap.servers": kafka.get_bootstrap_server()})

The broker runs in a thread of this process and keeps its data in memory. A container is treated like a service of a compose
file, so environment variables, volumes and the image's tag have the same meaning as in `pykbroker run --compose`.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Mapping, Sequence
from typing import Any, Self

from pykbroker.base.text.variables import read_env_file
from pykbroker.testing.broker import Broker
from pykbroker.testing.docker.containers.planning.plan import Plan
from pykbroker.testing.docker.containers.service import Service
from pykbroker.testing.docker.stack.running import Stack
from pykbroker.testing.docker.stack.setup import run_setup
from pykbroker.testing.patches import suspend_patches

Path = str | os.PathLike[str]


class _Container:
    """The methods that both containers inherit from testcontainers' DockerContainer."""

    def __init__(
        self,
        image: str,
        env: Mapping[str, object] | None = None,
        name: str | None = None,
        ports: Sequence[int] | None = None,
        volumes: Sequence[tuple[Path, str, str]] | None = None,
        command: str | list[str] | None = None,
        **docker_options: Any,
    ) -> None:
        self.image = image
        self.env: dict[str, str] = {}
        self.ports: dict[int, int | None] = {}
        self._name = name or "kafka"
        self._volumes: dict[str, str] = {}
        self._command: list[str] = []
        self._stack: Stack | None = None
        self._host_ports: dict[int, int] = {}
        self.with_envs(**(env or {}))
        self.with_exposed_ports(*(ports or ()))
        self.with_command(command or [])
        for volume in volumes or ():
            self.with_volume_mapping(*volume)

    def with_env(self, key: str, value: object) -> Self:
        """Set an environment variable, such as KAFKA_NUM_PARTITIONS."""
        self.env[key] = str(value)
        return self

    def with_envs(self, **variables: object) -> Self:
        """Set several environment variables."""
        self.env |= {name: str(value) for name, value in variables.items()}
        return self

    def with_env_file(self, env_file: Path) -> Self:
        """Set the environment variables of a file."""
        return self.with_envs(**read_env_file(os.fspath(env_file), "with_env_file", os.environ))

    def with_exposed_ports(self, *ports: int | str) -> Self:
        """Publish container ports at free ports of this machine."""
        self.ports |= {int(str(port).removesuffix("/tcp")): None for port in ports}
        return self

    def with_bind_ports(self, container: int | str, host: int | str | None = None) -> Self:
        """Publish a container port at a fixed port of this machine."""
        self.ports[int(str(container).removesuffix("/tcp"))] = None if host is None else int(host)
        return self

    def with_volume_mapping(self, host: Path, container: str, mode: str = "ro") -> Self:
        """Make a file or folder, such as a key store, readable at a container path. Nothing is ever written to it."""
        self._volumes[container] = os.path.abspath(host)
        return self

    def with_command(self, command: str | list[str]) -> Self:
        """Set the start command, which is interpreted and never executed."""
        self._command = shlex.split(command) if isinstance(command, str) else command
        return self

    def with_name(self, name: str) -> Self:
        """Set the name that log lines and errors use."""
        self._name = name
        return self

    def with_kwargs(self, **docker_options: Any) -> Self:
        """Accept options for Docker, such as `mem_limit`. They have no effect."""
        return self

    @suspend_patches()
    def start(self, timeout: float = 30) -> Self:
        """Start the broker and return when it is ready. `timeout` has no effect.

        Raises:
            StartError: The broker cannot start.
        """
        if self._stack is not None:
            return self
        plan = Plan([self._as_service()])
        if not plan.spec.clusters:
            raise ValueError(
                f"the image {self.image} with the command {self._command} does not start a broker"
            )
        self._stack = Stack(plan.spec)
        try:
            run_setup(plan, self._stack)
        except BaseException:
            self.stop()
            raise
        bound = {listener.name: listener.port for listener in self.broker.listeners}
        container_ports = plan.container_ports[self._name]
        self._host_ports = {port: bound[name] for name, port in container_ports.items() if name in bound}
        for url in self._stack.registry_urls.values():
            self._host_ports[RedpandaContainer.schema_registry_port] = int(url.rpartition(":")[2])
        return self

    def _as_service(self) -> Service:
        service = Service(self._name, self.image, hostnames={self._name.lower()})
        service.environment = dict(self.env)
        service.ports = {container: [host or 0] for container, host in self.ports.items()}
        for target, source in self._volumes.items():
            service.files.mount(target, source)
        self._configure(service)
        return service

    def _configure(self, service: Service) -> None:
        raise NotImplementedError

    def stop(self, force: bool = True, delete_volume: bool = True) -> None:
        """Stop the broker and discard its data."""
        stack, self._stack = self._stack, None
        if stack is not None:
            stack.stop()

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.stop()

    @property
    def broker(self) -> Broker:
        """The running broker, with its records, faults and clock. testcontainers has no counterpart."""
        if self._stack is None:
            raise RuntimeError("the container is not running; call start() or use it in a `with` statement")
        return self._stack.brokers[self._name]

    def get_container_host_ip(self) -> str:
        """Return "localhost"."""
        return "localhost"

    def get_exposed_port(self, port: int | str) -> int:
        """Return the port of this machine that a container port is published at.

        Raises:
            ValueError: Nothing listens at that container port.
        """
        # Reading `broker` raises if the container is not running.
        if self.broker and int(port) not in self._host_ports:
            raise ValueError(
                f"nothing listens at container port {port}; the ports are {sorted(self._host_ports)}"
            )
        return self._host_ports[int(port)]


class KafkaContainer(_Container):
    """Replaces testcontainers' KafkaContainer. The broker emulates the Kafka release of `image`.

    Args:
        image: A Confluent, Apache or Bitnami image. Nothing is downloaded.
        port: The container port of the clients' listener.
        listener_name: That listener's name.
        security_protocol: That listener's protocol.
        **kwargs: `env`, `name`, `ports`, `volumes` and `command`, as for DockerContainer. Docker's options are ignored.
    """

    def __init__(
        self,
        image: str = "confluentinc/cp-kafka:7.6.0",
        port: int = 9093,
        wait_strategy_check_string: str = "",
        listener_name: str = "PLAINTEXT",
        security_protocol: str = "PLAINTEXT",
        **kwargs: Any,
    ) -> None:
        super().__init__(image, **kwargs)
        self.port = port
        self.kraft_enabled = False
        self.cluster_id = "MkU3OEVBNTcwNTJENDM2Qk"  # testcontainers' default
        self.with_exposed_ports(port)
        inter_broker_port = 9093 if port == 9092 else 9092
        self.env = {
            "KAFKA_LISTENERS": f"{listener_name}://:{port},BROKER://:{inter_broker_port}",
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": f"BROKER:PLAINTEXT,{listener_name}:{security_protocol}",
            "KAFKA_INTER_BROKER_LISTENER_NAME": "BROKER",
            "KAFKA_BROKER_ID": "1",
            "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": "0",
        } | self.env

    def with_kraft(self) -> Self:
        """Emulate KRaft mode. Releases before 4.0 otherwise respond as in ZooKeeper mode."""
        self.kraft_enabled = True
        return self

    def with_cluster_id(self, cluster_id: str) -> Self:
        """Set the cluster ID of KRaft mode."""
        self.cluster_id = cluster_id
        return self

    def _configure(self, service: Service) -> None:
        service.command = self._command
        if self.kraft_enabled:
            service.environment |= {"KAFKA_PROCESS_ROLES": "broker,controller", "CLUSTER_ID": self.cluster_id}

    def get_bootstrap_server(self) -> str:
        """Return HOST:PORT for `bootstrap.servers`."""
        return f"{self.get_container_host_ip()}:{self.get_exposed_port(self.port)}"


class RedpandaContainer(_Container):
    """Replaces testcontainers' RedpandaContainer: a broker and a schema registry.

    It takes the `**kwargs` of KafkaContainer, and has its methods except for `with_kraft` and `with_cluster_id`.
    """

    redpanda_port = 9092
    schema_registry_port = 8081

    def __init__(self, image: str = "redpandadata/redpanda", **kwargs: Any) -> None:
        super().__init__(image, **kwargs)
        self.with_exposed_ports(self.redpanda_port, self.schema_registry_port)

    def _configure(self, service: Service) -> None:
        service.image = "redpandadata/redpanda"
        service.command = self._command

    def get_bootstrap_server(self) -> str:
        """Return HOST:PORT for `bootstrap.servers`."""
        return f"{self.get_container_host_ip()}:{self.get_exposed_port(self.redpanda_port)}"

    def get_schema_registry_address(self) -> str:
        """Return the schema registry's URL."""
        return f"http://{self.get_container_host_ip()}:{self.get_exposed_port(self.schema_registry_port)}"
