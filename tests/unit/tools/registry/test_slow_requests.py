"""A schema that is slow to parse or compare delays only the client that sent it."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from threading import BoundedSemaphore, Semaphore
from typing import Any

import pytest

from pykbroker.testing import Broker
from pykbroker.tools.registry import schemas
from pykbroker.tools.registry.decisions import request_cache
from pykbroker.tools.registry.decisions.loader import LARGE_LENGTH
from tests.support.registry.history import record
from tests.support.registry.rest_client import register, send
from tests.support.waiting import DEADLINE_S

LARGE_NAME = "A" * LARGE_LENGTH


class Gate:
    """Pause each call of a function until the test lets it continue."""

    def __init__(self) -> None:
        self._entered, self._permits = Semaphore(0), Semaphore(0)
        self.calls = 0

    def pause(self) -> None:
        self.calls += 1
        self._entered.release()
        assert self._permits.acquire(timeout=DEADLINE_S)

    def wait_for_call(self) -> None:
        assert self._entered.acquire(timeout=DEADLINE_S)

    def open(self, calls: int = 1) -> None:
        self._permits.release(calls)


@pytest.fixture
def gate() -> Gate:
    return Gate()


@pytest.fixture
def threads(gate: Gate) -> Iterator[ThreadPoolExecutor]:
    with ExitStack() as stack:
        executor = stack.enter_context(ThreadPoolExecutor())
        stack.callback(gate.open, 100)
        yield executor


@pytest.fixture
def slow_parser(gate: Gate, monkeypatch: pytest.MonkeyPatch) -> None:
    """Pause the parsing of large schemas. Small ones go through the cache, which holds the original function."""
    parse = schemas.parse

    def slow_parse(*arguments: Any) -> schemas.Schema:
        gate.pause()
        return parse(*arguments)

    monkeypatch.setattr(schemas, "parse", slow_parse)


@pytest.mark.usefixtures("slow_parser")
@pytest.mark.parametrize(("field_type", "status"), [("int", 200), ("unknown", 422)])
def test_schema_is_parsed_once_outside_the_write_lock(
    kafka_broker: Broker, gate: Gate, threads: ThreadPoolExecutor, field_type: str, status: int
) -> None:
    url = kafka_broker.schema_registry_url
    slow = threads.submit(
        send, url, "POST", "/subjects/large/versions", {"schema": record(LARGE_NAME, a=field_type)}
    )
    gate.wait_for_call()
    assert register(url, "small", '"long"') == 1
    gate.open(100)
    assert (slow.result()[0], gate.calls) == (status, 1)


def test_comparison_with_a_concurrent_version_runs_outside_the_write_lock(
    kafka_broker: Broker, gate: Gate, threads: ThreadPoolExecutor, monkeypatch: pytest.MonkeyPatch
) -> None:
    url = kafka_broker.schema_registry_url
    compare = schemas.Schema.incompatibilities

    def slow_compare(reader: schemas.Schema, writer: schemas.Schema, **options: bool) -> Any:
        if "slow" in reader.text:
            gate.pause()
        return compare(reader, writer, **options)

    monkeypatch.setattr(schemas.Schema, "incompatibilities", slow_compare)
    register(url, "orders", record())
    slow = threads.submit(register, url, "orders", record(slow=("int", 0)))
    gate.wait_for_call()
    assert register(url, "orders", record(fast=("int", 0))) == 2
    gate.open()
    gate.wait_for_call()
    assert register(url, "other", '"long"') == 3
    gate.open()
    assert slow.result() == 4


@pytest.mark.usefixtures("slow_parser")
def test_too_many_large_schemas_get_429(
    kafka_broker: Broker, gate: Gate, threads: ThreadPoolExecutor, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(request_cache, "large_admitted", BoundedSemaphore(1))
    url, text = kafka_broker.schema_registry_url, record(LARGE_NAME)
    first = threads.submit(register, url, "first", text)
    gate.wait_for_call()
    assert send(url, "POST", "/subjects/second/versions", {"schema": text})[0] == 429
    gate.open(100)
    assert first.result() == register(url, "second", text) == 1
