"""The control port of `run --docker`, which finds a broker by its container."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from pykbroker.testing.broker import Broker
from pykbroker.testing.control_port.control import ControlPort
from pykbroker.testing.docker.engine.engine import Engine


class ContainerBrokers(Mapping[str, Broker]):
    """The running brokers by container name. The container's ID, or an alias that only it has, also finds one."""

    def __init__(self, engine: Engine) -> None:
        self._engine, self._brokers = engine, engine.servers.stack.brokers

    def __getitem__(self, key: str) -> Broker:
        running = [each for each in self._engine.all_containers() if each.name in self._brokers]
        names = [each.name for each in running if key == each.id or key.lower() in each.hostnames]
        return self._brokers[names[0] if len(names) == 1 else key]

    def __iter__(self) -> Iterator[str]:
        return iter([*self._brokers])

    def __len__(self) -> int:
        return len(self._brokers)


def open_control(engine: Engine, port: int) -> ControlPort:
    control = ControlPort(None, port)
    control.pool.permanent = ContainerBrokers(engine)
    return control
