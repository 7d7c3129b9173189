"""The stand-ins for Kafka's scripts accept lists as people type them."""

from __future__ import annotations

import pytest

from pykbroker.testing import Broker
from tests.support.cli.fixtures import Run


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        (["--topic-partitions", "a:0, b : 1"], ["a:0:0", "b:1:0"]),
        (["--topic", "a, b", "--partitions", "1"], ["a:1:0", "b:1:0"]),
        (["--topic", "a", "--partitions", "0, 1"], ["a:0:0", "a:1:0"]),
    ],
)
def test_get_offsets_ignores_spaces_around_separators(
    run: Run, broker: Broker, options: list[str], expected: list[str]
) -> None:
    for name in "ab":
        broker.create_topic(name, partitions=2)
    assert run("kafka-get-offsets", *options).out.split() == expected


def test_space_between_two_numbers_is_rejected(run: Run) -> None:
    assert "use numbers" in run("kafka-get-offsets", "--partitions", "0 1").err


def test_replica_assignment_ignores_spaces(run: Run) -> None:
    assert run("kafka-topics", "--create", "--topic", "a", "--replica-assignment", "0, 0").code == 0
    assert run("kafka-get-offsets", "--topic", "a").out.split() == ["a:0:0", "a:1:0"]
