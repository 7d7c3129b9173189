"""A change of settings needs confirmation exactly if it would delete existing records."""

from __future__ import annotations

import time

import pytest

from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.retention_changes import effective_retention
from pykbroker.tools.console.changes import plan_setting_change
from pykbroker.tools.console.params import Params

DAY_MS = 86_400_000


@pytest.fixture
def archive(broker):
    """A topic without retention, with three records that are a month old, and a new one."""
    broker.create_topic("archive", config={"retention.ms": -1})
    broker.produce("archive", "a", "b", "c", key="1", timestamp_ms=int(time.time() * 1000) - 30 * DAY_MS)
    broker.produce("archive", "d", key="1")


@pytest.mark.parametrize(
    ("words", "loss"),
    [
        (
            "topic alter archive --unset retention.ms",
            "up to 3 records of archive (older than retention.ms=604800000)",
        ),
        (f"topic alter archive --partitions 2 --set retention.ms={DAY_MS}", "up to 3 records of archive"),
        ("config delete topic archive retention.ms", "up to 3 records of archive"),
        ("config set topic archive retention.bytes=1", "of archive (beyond retention.bytes=1)"),
        (
            "config set topic archive cleanup.policy=compact",
            "all but the latest record of each key in archive",
        ),
        ("config set broker --default log.retention.bytes=1", "of archive (beyond retention.bytes=1)"),
        (
            "config set broker 0 log.cleanup.policy=compact",
            "all but the latest record of each key in archive",
        ),
    ],
)
def test_change_that_deletes_records_needs_confirmation(run, broker, archive, words, loss):
    preview = run(*words.split(), "--dry-run")
    assert (preview.code, loss in preview.out) == (0, True)
    refused = run(*words.split())
    assert (refused.code, loss in refused.err) == (2, True)
    assert (broker.topics["archive"].config, broker.topics["archive"].partitions) == (
        {"retention.ms": "-1"},
        1,
    )
    assert run(*words.split(), "--yes").out.startswith("Updated")


@pytest.mark.parametrize(
    "words",
    [
        f"topic alter archive --set retention.ms={365 * DAY_MS}",
        "config set topic archive retention.bytes=1000000",
        "config set topic archive max.message.bytes=1000",
        "config set broker --default log.retention.ms=1",
    ],
)
def test_change_that_deletes_nothing_needs_no_confirmation(run, archive, words):
    assert run(*words.split()).out.startswith("Updated")


def test_policy_that_enables_retention_needs_confirmation(run, archive):
    run("topic", "alter", "archive", "--unset", "retention.ms", "--set", "cleanup.policy=compact", "--yes")
    assert "up to 3 records" in run("topic", "alter", "archive", "--unset", "cleanup.policy").err


def test_failed_check_needs_confirmation(run, broker, archive):
    with broker.faults.on("ListOffsets").fail("TOPIC_AUTHORIZATION_FAILED"):
        done = run("topic", "alter", "archive", "--unset", "retention.ms")
    assert (done.code, "may permanently delete records, which cannot be checked" in done.err) == (2, True)


def test_console_gives_the_same_warning(run, broker, archive):
    preview = run("topic", "alter", "archive", "--unset", "retention.ms", "--dry-run").out
    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        change = plan_setting_change(cluster, Params({"topic": "archive", "setting": "retention.ms"}))
    assert change.preview["warning"] == preview.splitlines()[0]


def test_milliseconds_win_over_hours_from_any_source():
    hours = {("log.retention.hours", 4): "2", ("log.retention.hours", 5): "168", ("retention.ms", 1): None}
    assert effective_retention(hours).max_age_ms == 7_200_000
    assert effective_retention(hours | {("log.retention.ms", 4): "5"}).max_age_ms == 5
