"""Apache Kafka also fences the former writer when two registries both believe that they are the leader."""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path

import pytest

from pykbroker.tools.client.settings import ClientSettings
from pykbroker.tools.registry.registry import ClusterAccess, HttpListener, Registry
from pykbroker_conformance.reference.kafka import VERSIONS
from tests.support.registry.history import record
from tests.support.registry.rest_client import register, send
from tests.support.waiting import eventually


@pytest.mark.slower
@pytest.mark.parametrize("version", VERSIONS)
def test_concurrent_leaders_assign_no_id_twice_on_apache_kafka(version: str, tmp_path: Path) -> None:
    with VERSIONS[version](tmp_path) as kafka, ExitStack() as stack:
        way = ClusterAccess(kafka.bootstrap, ClientSettings({}))
        urls = [
            stack.enter_context(Registry(way, HttpListener("127.0.0.1", 0), is_alone=True)).url
            for _ in range(2)
        ]
        ids = [register(urls[number % 2], f"s{number}", record(f"R{number}")) for number in range(10)]
        assert ids == [*range(1, 11)]
        eventually(lambda: send(urls[0], "GET", "/subjects") == send(urls[1], "GET", "/subjects"))
