"""The state in memory, under concurrent reads and with malformed records."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from threading import Event, Thread
from typing import Any

import pytest

from pykbroker.tools.registry.records import Key, Version
from pykbroker.tools.registry.subjects import Subjects

ROUNDS = 300
NAMES = [f"s{number}" for number in range(50)]


@pytest.fixture
def frequent_thread_switches() -> Iterator[None]:
    """Switch threads as often as possible."""
    before = sys.getswitchinterval()
    sys.setswitchinterval(1e-6)
    yield
    sys.setswitchinterval(before)


@pytest.mark.slower
@pytest.mark.usefixtures("frequent_thread_switches")
def test_reader_sees_no_half_applied_record() -> None:
    subjects = Subjects()
    stop = Event()

    def change() -> None:
        while not stop.is_set():
            for number, name in enumerate(NAMES):
                subjects.apply(*Version(name, 1, number + 1, f'"{number}"').to_record())
            for name in NAMES:
                subjects.apply(Key("SCHEMA", name, 1), None)

    writer = Thread(target=change)
    writer.start()
    try:
        for _ in range(ROUNDS):
            for name in subjects.names():
                assert len(subjects.versions(name)) <= 1
            for number in range(1, len(NAMES) + 1):
                found = subjects.by_id(number)
                assert found is None or found.id == number
                assert len(subjects.all_by_id(number, ".")) <= 1
    finally:
        stop.set()
        writer.join()


@pytest.mark.parametrize(
    "fields",
    [
        {"id": float("inf")},
        {"schema": None},
        {"references": [{"name": "a", "subject": "a", "version": 2**40}]},
    ],
)
def test_malformed_record_is_skipped(fields: Any) -> None:
    subjects = Subjects()
    key, value = Version("orders", 1, 1, '"int"').to_record()
    subjects.apply(key, {**(value or {}), **fields})
    assert subjects.names(include_deleted=True) == []
