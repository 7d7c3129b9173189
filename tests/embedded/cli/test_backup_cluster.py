"""`pykbroker backup` and `pykbroker restore` on a cluster."""

from __future__ import annotations

from pykbroker.testing import Cluster
from pykbroker.tools.backups import topic_copy
from tests.support.cli.backups import module_target, set_offset, site, unread, values
from tests.support.cli.interleaving import before_first_call
from tests.support.waiting import eventually

__all__ = ["module_target", "site"]


def test_backup_of_a_cluster_fits_one_broker(site):
    with Cluster(3) as site.old:
        site.old.create_topic("orders", 3, {"min.insync.replicas": 2}, replication_factor=3)
        for number in range(3):
            site.old.produce("orders", str(number), partition=number)
        site.backup()
    assert "gets 1 replica instead of 3" in site.restore().err
    assert site.new.topics["orders"].config == {"min.insync.replicas": "1"}
    assert values(site.new) == ["0", "1", "2"]


def test_topic_without_a_leader_keeps_its_previous_records_and_continues_later(site):
    with Cluster(3) as site.old:
        site.old.create_topic("orders", replication_factor=1)
        site.old.create_topic("other", replication_factor=3)
        site.old.move_leader(
            "other",
            to=next(each for each in site.old.replicas("other") if each != site.old.leader_id("orders")),
        )
        site.old.produce("orders", "a")
        site.backup()
        site.old.produce("orders", "b")
        site.old.produce("other", "x")

        with site.old.leader("orders").faults.down():
            done = site.backup(code=1)
        assert "Topic orders was not saved" in done.err
        site.restore("--topic", "other")
        assert values(site.new, "other") == ["x"]

        site.old.produce("orders", "c")
        site.backup()
    site.restore()
    assert values(site.new) == ["a", "b", "c"]


def test_broker_that_fails_during_a_run_is_waited_for_only_once(site, monkeypatch):
    with Cluster(3) as site.old:
        for name in "abcd":
            site.old.create_topic(name, replication_factor=1)
            site.old.produce(name, "x")
        leaders = {name: site.old.leader_id(name) for name in "abcd"}
        failing = max(leaders.values(), key=list(leaders.values()).count)
        lost = [name for name, leader in leaders.items() if leader == failing]

        copy_records = topic_copy.TopicCopy.run

        def copy_without_waiting_for_lost_topics(copy, *arguments):
            with monkeypatch.context() as patch:
                if copy._generation.topic in lost:
                    patch.setattr(topic_copy, "STALL_MS", 0)
                copy_records(copy, *arguments)

        def kill_broker():
            site.old.kill(failing)
            eventually(lambda: all(site.old.leader_id(name) is None for name in lost))

        monkeypatch.setattr(topic_copy.TopicCopy, "run", copy_without_waiting_for_lost_topics)
        before_first_call(monkeypatch, topic_copy.TopicCopy, "run", kill_broker)
        done = site.backup(code=1)
    assert done.err.count("was not saved") == len(lost) > 1
    assert done.err.count("has returned no records") == 1
    assert [name for name in "abcd" if not site.generations(name)] == lost


def test_offsets_without_a_coordinator_are_reported_and_stay_in_the_backup(site):
    with Cluster(3, {"offsets.topic.replication.factor": 1}) as site.old:
        site.old.create_topic("orders", replication_factor=3)
        site.old.produce("orders", "a", "b")
        set_offset(site.old, "billing", 1)
        site.backup()
        coordinator = site.old.coordinator("billing")
        site.old.kill(coordinator)
        eventually(lambda: site.old.leader_id("__consumer_offsets") is None)
        assert "The groups were not saved" in site.backup(code=1).err
    site.restore()
    assert unread(site.new, "billing") == ["b"]
