"""Plan and run the services of a Compose project."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from textwrap import dedent

import pytest

from pykbroker.testing.docker.compose.document import load_project
from pykbroker.testing.docker.compose.service import services_of
from pykbroker.testing.docker.containers.planning.plan import Plan
from pykbroker.testing.docker.containers.service import Service
from pykbroker.testing.docker.stack.running import Stack
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.settings import ClientSettings
from wire.messages.metadata import MetadataRequest

Load = Callable[..., dict[str, Service]]
"""The type of the `load` fixture."""


def plan_of(services: dict[str, Service]) -> Plan:
    return Plan([*services.values()])


@contextmanager
def running(services: dict[str, Service]) -> Iterator[Stack]:
    stack = Stack(plan_of(services).spec)
    try:
        yield stack
    finally:
        stack.stop()


def advertised(address: str, **settings: str) -> dict[int, str]:
    client = ClientSettings({name.replace("_", "."): value for name, value in settings.items()})
    with Cluster.bootstrap(address, client) as cluster:
        return {
            each.node_id: f"{each.host}:{each.port}"
            for each in cluster.metadata(MetadataRequest(topics=[])).brokers
        }


@pytest.fixture
def load(tmp_path: Path) -> Load:
    """Write compose files, each given as the text under `services:`, and other files; return the services by name."""

    def load(
        *texts: str, files: Mapping[str, str] = {}, environ: Mapping[str, str] = {}
    ) -> dict[str, Service]:
        paths = [tmp_path / f"compose-{number}.yml" for number in range(len(texts))]
        for path, text in zip(paths, map(dedent, texts), strict=True):
            path.write_text(text if "services:" in text else "services:" + text.replace("\n", "\n  "))
        for name, text in files.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(dedent(text))
        return {each.name: each for each in services_of(load_project([*map(str, paths)], environ))}

    return load
