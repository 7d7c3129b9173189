"""The commands say what a new size limit would delete, and where `retention.bytes` frees nothing."""

from __future__ import annotations

from pykbroker.core.size_limit import SETTING
from pykbroker.testing import Broker
from tests.support.cli.fixtures import Run

SET_DEFAULT = "config", "set", "broker", "--default"


def fill(broker: Broker, topic: str, megabytes: int, settings: dict[str, str]) -> None:
    broker.create_topic(topic, config=settings)
    for _ in range(2 * megabytes):
        broker.produce(topic, bytes(500_000))


def test_new_limit_asks_before_it_deletes(run: Run, broker: Broker) -> None:
    fill(broker, "orders", 1, {})
    fill(broker, "debug", 4, {"segment.bytes": "1100000"})
    assert "deletes" not in run(*SET_DEFAULT, f"{SETTING}=6000000", "--dry-run").out

    expected = "has 5.0 MB, so this permanently deletes, on all replicas, up to about 2.2 MB of the 4.0 MB of topic debug."
    assert expected in run(*SET_DEFAULT, f"{SETTING}=3500000", "--dry-run").out
    refused = run(*SET_DEFAULT, f"{SETTING}=3500000")
    assert refused.code == 2
    assert expected in refused.err
    assert SETTING not in run("config", "describe", "broker").out


def test_preview_names_the_second_topic_too_whatever_the_segments_are(run: Run, broker: Broker) -> None:
    fill(broker, "orders", 2, {})
    fill(broker, "debug", 3, {})
    preview = run(*SET_DEFAULT, f"{SETTING}=3000000", "--dry-run").out
    assert "up to about 3.0 MB of the 3.0 MB of topic debug, up to about 6" in preview
    assert "kB of the 2.0 MB of topic orders" in preview


def test_preview_names_a_small_topic_that_may_give_way_to_a_protected_one(run: Run, broker: Broker) -> None:
    fill(broker, "audit", 5, {"retention.ms": "-1"})
    fill(broker, "orders", 1, {})
    preview = run(*SET_DEFAULT, f"{SETTING}=5500000", "--dry-run").out
    assert "may permanently delete any records of orders." in preview


def test_limit_that_a_broker_overrides_counts_when_the_override_is_removed(run: Run, broker: Broker) -> None:
    fill(broker, "audit", 2, {"retention.ms": "-1"})
    node = "0"
    assert run("config", "set", "broker", node, f"{SETTING}=-1").code == 0
    assert run(*SET_DEFAULT, f"{SETTING}=1500000").code == 0
    done = run("config", "delete", "broker", node, SETTING, "--dry-run")
    assert "so this rejects the records of the largest topic that is compacted" in done.out


def test_retention_bytes_that_frees_nothing_names_the_remedy(run: Run, broker: Broker) -> None:
    fill(broker, "whole", 2, {})
    fill(broker, "split", 2, {"segment.bytes": "1100000"})
    done = run("topic", "alter", "whole", "--set", "retention.bytes=500000", "--yes")
    assert done.code == 0
    assert "That is likely for whole-0, because segment.bytes is 1.1 GB. To free space now, lower" in done.err
    assert not run("topic", "alter", "whole", "--set", "retention.bytes=5000000", "--yes").err
    assert not run("topic", "alter", "split", "--set", "retention.bytes=500000", "--yes").err
