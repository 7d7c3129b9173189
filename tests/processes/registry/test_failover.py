"""Many clients register schemas while the leader is paused and resumed, and its successor is killed."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from http.client import HTTPException
from itertools import cycle, islice
from pathlib import Path

import pytest

from pykbroker.testing import Broker
from tests.support.processes.process import ServerProcess
from tests.support.registry.history import record
from tests.support.registry.rest_client import send
from tests.support.waiting import eventually


class RegistryProcess(ServerProcess):
    @property
    def url(self) -> str:
        return f"http://{self.bootstrap}"


@contextmanager
def registries(broker: Broker, count: int, work_dir: Path) -> Iterator[list[RegistryProcess]]:
    """Start registries. The first one is the leader."""
    with ExitStack() as stack:
        instances = []
        arguments = "--port=0", "--log-level=error", f"--bootstrap-server={broker.bootstrap_servers}"
        for number in range(count):
            each = RegistryProcess(
                work_dir / str(number), *arguments, command="registry", default_options=False
            )
            instances.append(stack.enter_context(each).start())
            assert send(instances[0].url, "POST", "/subjects/first/versions", {"schema": '"int"'})[0] == 200
        yield instances


@pytest.mark.slower
@pytest.mark.parametrize("writers", [100, 1000])
def test_failover_loses_no_schema_and_assigns_no_id_twice(
    kafka_broker: Broker, writers: int, tmp_path: Path
) -> None:
    ids: dict[int, int] = {}
    with registries(kafka_broker, 3, tmp_path) as instances, ThreadPoolExecutor(writers) as threads:

        def write(number: int) -> None:
            """Try each registry in turn until one accepts the schema, as a client with several URLs does."""
            body = {"schema": record(f"R{number}")}
            in_turn = islice(cycle(instances), number % 3, None)

            def is_accepted() -> bool:
                with suppress(OSError, HTTPException):
                    status, response = send(next(in_turn).url, "POST", f"/subjects/s{number}/versions", body)
                    if status == 200:
                        ids[number] = response["id"]
                        return True
                    assert status >= 500, response
                return False

            eventually(is_accepted)

        def wait(count: int) -> None:
            eventually(lambda: len(ids) >= count, what=f"{count} schemas")

        futures = [threads.submit(write, number) for number in range(writers)]
        wait(writers // 10)
        instances[0].pause()
        wait(writers * 4 // 10)
        instances[0].resume()
        min(instances[1:], key=lambda each: each.url).kill()
        for each in futures:
            each.result()
        survivor = instances[0]
        assert sorted(ids) == [*range(writers)]
        assert len({*ids.values(), 1}) == writers + 1
        for number, schema_id in ids.items():
            assert send(survivor.url, "GET", f"/schemas/ids/{schema_id}")[1]["schema"] == record(f"R{number}")
