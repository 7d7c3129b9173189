"""A broker reports its logs to restore lost metadata, while other brokers change the same znodes."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import PartitionImage
from pykbroker.log.directories.log_discovery import FoundLog, LogExtent
from pykbroker.log.directories.metadata_copy import ChangeCount, MetadataCopy
from pykbroker.server.cluster import recovery_progress
from pykbroker.server.cluster.image_loading import children
from pykbroker.server.cluster.pipelined import map_concurrently
from pykbroker.server.znode_recovery import restore_from_logs
from pykbroker.server.znode_recovery.restore_from_logs import LogReporter
from tests.support.handlers.controller_broker import BROKER_ID, start_controller
from zk.store import Store


async def test_topic_deleted_after_listing_is_skipped(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def listed(store: Store, path: str) -> list[str]:
        return [*await children(store, path), *(["gone"] if path == znodes.BROKER_TOPICS else [])]

    monkeypatch.setattr(restore_from_logs, "children", listed)
    async with start_controller(tmp_path) as cluster:
        reporter = LogReporter(cluster.store, BROKER_ID, {}, MetadataCopy(), (), is_alone=True)
        assert await reporter.report(detected_locally=True) == []


@pytest.mark.parametrize("first_reporter", ["with the log", "without the log"])
async def test_topic_recreated_during_another_report_does_not_wait(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, first_reporter: str
) -> None:
    """One broker has lost its disk. It lists the topics before the topic is restored, or reports during the restore."""
    topic_id, later = b"t" * 16, list[LogReporter]()
    replicas = PartitionImage(0, -1, 0, (), (1, 2), 0)
    copy = MetadataCopy(znodes={znodes.topic_path("t"): znodes.format_topic(topic_id, [replicas])})
    log = FoundLog("/log/t-0", "/log/t-0", LogExtent(4, 7, 4))

    async def listed(store: Store, path: str) -> list[str]:
        names = await children(store, path)
        if path == znodes.BROKER_TOPICS and later:
            await later.pop().report(detected_locally=True)
        return names

    monkeypatch.setattr(restore_from_logs, "children", listed)
    async with start_controller(tmp_path) as cluster:
        has_log = LogReporter(cluster.store, 1, {("t", topic_id): {0: log}}, copy, (), is_alone=False)
        has_none = LogReporter(cluster.store, 2, {}, MetadataCopy(), (), is_alone=False)
        first, second = (has_log, has_none) if first_reporter == "with the log" else (has_none, has_log)
        later.append(second)
        await first.report(detected_locally=True)
        data, _ = await cluster.store.get(znodes.state_path("t", 0))
        assert b"witnesses" not in (data or b""), "the partition waits for a broker that has already reported"
        assert b'"isr":[1]' in (data or b"")


async def test_topic_deleted_by_one_report_and_recreated_by_another_does_not_wait(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The topic was created after the older znodes, and only one of its replicas has a log so far."""
    topic_id, later = b"t" * 16, list[LogReporter]()
    topic = znodes.format_topic(topic_id, [PartitionImage(0, -1, 0, (), (1, 2), 0)])
    copy = MetadataCopy(znodes={znodes.topic_path("t"): topic})
    log = FoundLog("/log/t-0", "/log/t-0", LogExtent(4, 7, 4))

    async def map_then_report(*arguments: Any) -> Any:
        found = await map_concurrently(*arguments)
        if later:
            await later.pop().report(detected_locally=True)
        return found

    monkeypatch.setattr(restore_from_logs, "map_concurrently", map_then_report)
    async with start_controller(tmp_path) as cluster:
        await cluster.store.create(znodes.topic_path("t"), topic)
        later.append(LogReporter(cluster.store, 1, {("t", topic_id): {0: log}}, copy, (), is_alone=False))
        others = MetadataCopy(znodes={znodes.topic_path("other"): topic})
        await LogReporter(cluster.store, 2, {}, others, (), is_alone=False).report(detected_locally=True)
        data, _ = await cluster.store.get(znodes.state_path("t", 0))
        assert b"witnesses" not in (data or b""), "the partition waits for a broker that has already reported"
        assert b'"isr":[1]' in (data or b"")


async def test_backup_from_an_earlier_recovery_makes_all_brokers_report(
    tmp_path: Path,
) -> None:
    """Broker 2 reported in that recovery, and has lost its disk since."""
    topic_id = b"t" * 16
    topic = znodes.format_topic(topic_id, [PartitionImage(0, -1, 0, (), (1, 2, 3), 0)])
    copied = {znodes.topic_path("t"): topic}
    logs = {("t", topic_id): {0: FoundLog("/log/t-0", "/log/t-0", LogExtent(4, 7, 4))}}
    metadata_copy = MetadataCopy(ChangeCount(9, losses=1), copied)  # after broker 1's report in that recovery
    async with start_controller(tmp_path) as cluster:
        earlier = recovery_progress.RecoveryProgress(frozenset({2}), losses=1)
        await cluster.store.create(recovery_progress.PROGRESS_PATH, earlier.format())
        await LogReporter(cluster.store, 1, logs, metadata_copy, (), is_alone=False).report(
            detected_locally=True
        )
        await LogReporter(cluster.store, 3, logs, metadata_copy, (), is_alone=False).report(
            detected_locally=False
        )
        progress, _ = await recovery_progress.read_progress(cluster.store)
        assert progress.brokers == {1, 3}, "a listed broker would not report at its startup"
        await LogReporter(cluster.store, 2, {}, MetadataCopy(), (), is_alone=False).report(
            detected_locally=False
        )
        data, _ = await cluster.store.get(znodes.state_path("t", 0))
        assert b'"isr":[1,3]' in (data or b"")


@pytest.mark.parametrize("config", [{}, {"min.insync.replicas": "2"}, None])
async def test_partition_waits_for_all_reports_whatever_its_min_isr(
    tmp_path: Path, config: dict[str, str] | None
) -> None:
    """`config` is None if the metadata copy lacks the topic, whose own setting is then unknown."""
    topic_id = b"t" * 16
    defaults_path = znodes.config_path("brokers/<default>")
    copied = {defaults_path: znodes.format_config({"min.insync.replicas": "2"})}
    if config is not None:
        topic = znodes.format_topic(topic_id, [PartitionImage(0, -1, 0, (), (1, 2), 0)])
        copied |= {
            znodes.topic_path("t"): topic,
            znodes.topic_config_path("t"): znodes.format_config(config),
        }
    other = znodes.format_topic(b"o" * 16, [PartitionImage(0, -1, 0, (), (1, 2), 0)])
    copied[znodes.topic_path("other")] = other
    log = FoundLog("/log/t-0", "/log/t-0", LogExtent(4, 7, 4))
    async with start_controller(tmp_path) as cluster:
        reporter = LogReporter(
            cluster.store, 1, {("t", topic_id): {0: log}}, MetadataCopy(znodes=copied), (), is_alone=False
        )
        await reporter.report(detected_locally=True)
        data, _ = await cluster.store.get(znodes.state_path("t", 0))
        assert b'"isr":[]' in (data or b"")
