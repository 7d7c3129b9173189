"""`pykbroker reassign balance` and `drain`, and the throttle that they share with `move`."""

from __future__ import annotations

import pytest

from pykbroker.cli.common.progress import Progress
from pykbroker.testing import Cluster
from pykbroker.tools.client.config_requests import BROKER, TOPIC, alter_configs
from pykbroker.tools.client.reassignment_requests import list_reassignments
from pykbroker.tools.reassignment import apache_kafka, delays, election, mover, snapshot
from tests.support.cli.reassigning import ALTER_REASSIGNMENTS, Operator, small_topics
from tests.support.waiting import eventually
from wire.messages.describe_log_dirs import DescribeLogDirsResult

LEADER_RATE = "leader.replication.throttled.rate"
FOLLOWER_RATE = "follower.replication.throttled.rate"
LEADER_LIST = "leader.replication.throttled.replicas"
FOLLOWER_LIST = "follower.replication.throttled.replicas"
GENEROUS_THROTTLE = "--throttle 100000000"


@pytest.fixture
def cluster():
    with Cluster(
        3, {"auto.leader.rebalance.enable": False, "offsets.topic.replication.factor": 2}
    ) as running:
        yield running


@pytest.fixture
def operator(run_plain, monkeypatch, cluster):
    return Operator(run_plain, monkeypatch, cluster.bootstrap_servers)


@pytest.fixture
def on_notice(monkeypatch):
    """Report delays at once, and return a function that registers what to do at the first notice with some text."""
    monkeypatch.setattr(delays, "REPORT_AFTER_MS", 0)
    monkeypatch.setattr(mover, "MEASURE_INTERVAL_MS", 0)
    actions = {}
    print_notice = Progress.notice

    def notice(self, text):
        print_notice(self, text)
        for part in [part for part in actions if part in text]:
            actions.pop(part)()

    monkeypatch.setattr(Progress, "notice", notice)
    yield actions.__setitem__
    assert not actions


def once(action):
    pending = [action]
    return lambda _: pending and pending.pop()()


def test_new_broker_gets_its_share_a_few_partitions_at_a_time(operator, cluster, monkeypatch):
    operator.create(small_topics(12, brokers=2, factor=2))
    cluster.produce("t1", "a book", partition=2)
    before = operator.partitions()
    preview = operator.run("reassign balance --output json")
    assert [(row["replicas"], row["new_replicas"], row["new_leaders"]) for row in preview.json] == [
        (24, 16, 8),
        (24, 16, 8),
        (0, 16, 8),
    ]
    assert preview.json[2]["bytes_to_copy"] == preview.json[2]["new_bytes"]
    assert sum(row["new_bytes"] for row in preview.json) == 2 * preview.json[0]["bytes"] > 0
    assert "copies 16 replicas" in preview.err
    assert operator.partitions() == before

    def check_in_flight(moves):
        with operator.connect() as client:
            assert len(list_reassignments(client).keys() | moves.keys()) <= 5

    monkeypatch.setattr(mover, "MAX_IN_FLIGHT", 5)
    operator.on_start(before=check_in_flight)
    assert operator.run("reassign balance --execute").out.endswith("The replicas are balanced.\n")
    assert operator.replicas() == {0: 16, 1: 16, 2: 16}
    assert operator.leaders() == {0: 8, 1: 8, 2: 8}
    assert [record.value for record in cluster.records("t1")] == [b"a book"]

    operator.on_start(before=lambda moves: pytest.fail(f"a second run moved {moves}"))
    operator.run("reassign balance --execute")


def test_drain_cordons_and_empties_a_broker_including_internal_topics(operator, cluster):
    operator.create(small_topics(6, brokers=3, factor=2))
    cluster.move_coordinator("readers", to=2)
    before = operator.partitions()
    assert "has no replicas" not in operator.run("reassign drain 2").out
    assert "cordoned" not in operator.run("reassign balance").err

    assert "Broker 2 has no replicas. You can stop it." in operator.run("reassign drain 2 --execute").out
    for partition, state in operator.partitions().items():
        assert set(state.replicas) == {0, 1}
        assert 2 in before[partition].replicas or state == before[partition]
    for line in "reassign balance", "reassign move t1":
        assert "Broker 2 is cordoned, so the plan leaves it out" in operator.run(f"{line} --execute").err
    assert 2 not in operator.replicas()


def test_drain_refuses_before_it_cordons_if_too_few_brokers_remain(operator):
    operator.create({"orders": [[0, 1, 2]]})
    assert "orders: replication factor 3 exceeds" in operator.run("reassign drain 2 --execute", code=1).err
    assert "cordoned" not in operator.run("reassign balance").err


def test_drain_fails_if_the_broker_gets_a_replica_meanwhile(operator):
    operator.create({"orders": [[2]], "late": [[0]]})
    with operator.connect() as client:

        def move_another_partition_there():
            alter_configs(client, BROKER, "2", {"cordoned.log.dirs": ""})
            ALTER_REASSIGNMENTS(client, {("late", 0): [2]})

        operator.on_start(before=once(move_another_partition_there))
        assert (
            "late-0 got a replica there meanwhile" in operator.run("reassign drain 2 --execute", code=1).err
        )


def test_dead_broker_stops_a_balance_but_can_be_drained(operator, cluster):
    operator.create({"orders": [[2, 0], [1, 2]], "single": [[2], [0], [2]]})
    cluster.kill(2)
    assert "broker 2 has replicas, but is down" in operator.run("reassign balance --execute", code=1).err

    for line in "reassign drain 2", "reassign drain 2 --execute":
        result = operator.run(line, code=1)
        assert "single-0 has no running replica" in result.err
        assert "single-2 has no running replica" in result.err
        assert "has no replicas" not in result.out
    assert [set(operator.partitions()["orders", index].in_sync) for index in (0, 1)] == [{0, 1}, {0, 1}]


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize(
    "line", ["drain 2", "move orders --brokers 0", f"move orders --brokers 0 {GENEROUS_THROTTLE}"]
)
def test_plan_that_fills_a_disk_is_refused(operator, cluster, monkeypatch, line):
    operator.create({"orders": [[2]]})
    cluster.produce("orders", b"x" * 2000)
    describe_log_dirs = snapshot.describe_log_dirs

    def nearly_full(*arguments):
        return [
            DescribeLogDirsResult(log_dir="/data", topics=each.topics, usable_bytes=2000)
            for each in describe_log_dirs(*arguments)
        ]

    monkeypatch.setattr(snapshot, "describe_log_dirs", nearly_full)
    result = operator.run(f"reassign {line} --execute", code=1)
    assert "the plan would fill /data on broker 0" in result.err
    assert "config set broker 0 cordoned.log.dirs=/data" in result.err
    assert operator.replicas() == {2: 1}


@pytest.mark.slower
def test_restart_of_a_destination_is_reported_and_only_delays_the_moves(
    operator, cluster, on_notice, monkeypatch
):
    operator.create(small_topics(6, brokers=2, factor=2))
    monkeypatch.setattr(mover, "MAX_IN_FLIGHT", 2)

    def kill_the_new_broker():
        on_notice("broker 2 is down", cluster.kill(2).remove)

    operator.on_start(before=once(kill_the_new_broker))
    operator.run("reassign balance --execute --throttle 1000000")
    assert operator.replicas() == {0: 8, 1: 8, 2: 8}
    assert operator.leaders() == {0: 4, 1: 4, 2: 4}
    assert operator.throttles() == {}


def test_death_of_the_controller_and_bootstrap_broker_only_delays_the_moves(operator, cluster, monkeypatch):
    operator.create(small_topics(6, brokers=2, factor=2))
    monkeypatch.setattr(mover, "MAX_IN_FLIGHT", 2)
    with operator.connect() as client:
        client.nodes()
        assert client.controller == 0
    operator.on_start(after=once(lambda: cluster.kill(0)))
    operator.run("reassign drain 0 --execute")
    eventually(lambda: operator.replicas() == {1: 12, 2: 12})


def test_lost_response_and_failed_request_only_delay_the_moves(operator, cluster):
    operator.create({"orders": [[2], [2]]})
    lost = cluster.faults.on("AlterPartitionReassignments", times=1).close_connection_after()
    operator.on_start(
        before=once(
            lambda: cluster.faults.on("ListPartitionReassignments", times=2).fail("REQUEST_TIMED_OUT")
        )
    )
    operator.run("reassign drain 2 --execute")
    assert operator.replicas() == {0: 1, 1: 1}
    assert lost.hits == 1


def test_lasting_rejection_ends_the_command(operator, monkeypatch):
    operator.create({"orders": [[0]]})
    monkeypatch.setattr(mover, "SETTLE_MS", 0)
    with operator.connect() as client:
        operator.on_start(before=once(lambda: alter_configs(client, BROKER, "2", {"cordoned.log.dirs": "*"})))
        result = operator.run(f"reassign move orders --brokers 2 --execute {GENEROUS_THROTTLE}", code=1)
    assert "all cordoned" in result.err


def test_move_to_a_cordoned_broker_is_refused_before_the_first_change(operator):
    operator.create({"orders": [[0], [0]]})
    operator.run("config set broker 2 cordoned.log.dirs=*")
    assert "broker 2 is cordoned" in operator.run("reassign move orders --brokers 1,2 --execute", code=1).err
    assert operator.replicas() == {0: 2}


def test_move_names_an_offline_partition_and_moves_the_others(operator, cluster):
    operator.create({"orders": [[2], [0]]})
    cluster.kill(2)
    result = operator.run("reassign move orders --brokers 1 --execute --wait", code=1)
    assert "orders-0 has no running replica" in result.err
    assert "complete" not in result.err
    assert operator.replicas() == {1: 1, 2: 1}


def test_missing_permission_ends_the_command_at_once(operator, cluster):
    operator.create({"orders": [[2]]})
    fault = cluster.faults.on("AlterPartitionReassignments").fail("CLUSTER_AUTHORIZATION_FAILED")
    assert "the user needs the ALTER permission" in operator.run("reassign drain 2 --execute", code=1).err
    assert fault.hits == 1


def test_wait_of_a_move_fails_after_a_cancellation(operator, cluster, monkeypatch):
    operator.create({"orders": [[0]]})
    cluster.produce("orders", "a book")
    monkeypatch.setattr(mover, "SETTLE_MS", 0)
    with operator.connect() as client:
        operator.on_start(
            before=once(cluster.brokers[2].faults.disk_full),
            after=once(lambda: ALTER_REASSIGNMENTS(client, {("orders", 0): None})),
        )
        result = operator.run("reassign move orders --brokers 2 --execute --wait", code=1)
    assert "someone else has cancelled or changed the reassignment of orders-0" in result.err
    assert "continue to move" not in result.err


def test_full_disk_is_reported_and_a_cancellation_ends_the_command(operator, cluster, on_notice, monkeypatch):
    operator.create({"orders": [[0], [0]]})
    for index in 0, 1:
        cluster.produce("orders", "a book", partition=index)
    operator.on_start(before=once(cluster.brokers[2].faults.disk_full))
    monkeypatch.setattr(mover, "MAX_IN_FLIGHT", 1)

    def cancel():
        monkeypatch.setattr(mover, "SETTLE_MS", 0)
        with operator.connect() as client:
            ALTER_REASSIGNMENTS(client, {("orders", 0): None})

    on_notice("Waiting for orders-0: a log directory of broker 2 is full", cancel)
    result = operator.run(f"reassign move orders --brokers 2 --execute {GENEROUS_THROTTLE}", code=1)
    assert "someone else has cancelled or changed the reassignment of orders-0" in result.err
    assert operator.replicas() == {0: 2}


def test_deleted_topic_is_skipped(operator, cluster, monkeypatch):
    operator.create({"a": [[2]], "b": [[2]]})
    monkeypatch.setattr(mover, "MAX_IN_FLIGHT", 1)
    monkeypatch.setattr(mover, "SETTLE_MS", 0)
    operator.on_start(before=once(lambda: cluster.delete_topic("b")))
    assert "Skipped b-0: the topic was deleted." in operator.run("reassign drain 2 --execute").err
    assert operator.replicas() == {0: 1}


def test_move_fails_if_its_topic_is_deleted(operator, cluster, monkeypatch):
    operator.create({"orders": [[0]]})
    monkeypatch.setattr(mover, "SETTLE_MS", 0)
    operator.on_start(after=once(lambda: cluster.delete_topic("orders")))
    result = operator.run("reassign move orders --brokers 2 --execute --wait", code=1)
    assert "orders" in result.err.splitlines()[-1]
    assert "complete" not in result.err


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("command", ["move orders --brokers 0,1", "balance"])
def test_leader_that_cannot_be_elected_fails_the_command_at_its_end(operator, cluster, monkeypatch, command):
    operator.create({"orders": [[0, 1]] * 6})
    monkeypatch.setattr(election, "RETRY_TIMEOUT_MS", 200)
    monkeypatch.setattr(election.reassignment_requests, "elect_preferred_leaders", lambda *_: None)
    result = operator.run(f"reassign {command} --execute {GENEROUS_THROTTLE}", code=1)
    assert "could not be elected" in result.err.splitlines()[-1]
    assert "are balanced" not in result.out
    assert operator.throttles() == {}


def test_broker_that_keeps_its_throttle_rate_fails_the_command(operator, cluster, monkeypatch):
    operator.create({"orders": [[2, 0]]})
    monkeypatch.setattr("pykbroker.tools.reassignment.throttle.RETRY_TIMEOUT_MS", 200)
    kills = []

    def kill_the_drained_broker():
        kills.append(cluster.kill(2))
        eventually(lambda: operator.partitions()["orders", 0].leader in (0, 1))

    operator.on_start(after=once(kill_the_drained_broker))
    command = f"reassign drain 2 --execute {GENEROUS_THROTTLE}"
    result = operator.run(command, code=1)
    assert "Broker 2 has no replicas" in result.out
    assert "broker 2 is down and keeps its throttle rate" in result.err.splitlines()[-1]

    kills[0].remove()
    eventually(lambda: ("2", LEADER_RATE) in operator.throttles())
    operator.run(command)
    assert operator.throttles() == {}


def test_interrupted_command_continues_and_removes_only_its_own_throttle(operator, monkeypatch):
    operator.create({"a": [[2, 0]], "b": [[2, 0]], "c": [[2, 0]], "other": [[0, 1]]})
    with operator.connect() as client:
        alter_configs(client, TOPIC, "a", {LEADER_LIST: "0:0", FOLLOWER_LIST: "*"})
        alter_configs(client, TOPIC, "other", {LEADER_LIST: "0:1"})
        alter_configs(client, BROKER, "0", {LEADER_RATE: "9000000", FOLLOWER_RATE: "500000"})
    foreign = eventually(lambda: len(found := operator.throttles()) == 5 and found)
    monkeypatch.setattr(mover, "MAX_IN_FLIGHT", 2)

    result = operator.interrupt("reassign drain 2 --execute --throttle 1000000")
    assert "The throttle stays. Run the same command again" in result.err
    assert f"Broker 0 keeps the {FOLLOWER_RATE}" in result.err
    left = operator.throttles()
    assert left["a", LEADER_LIST] == "0:0,0:2,1000000000:2"
    assert left["a", FOLLOWER_LIST] == "*"
    assert left["b", FOLLOWER_LIST] == "0:1,1000000000:1"
    assert ("c", LEADER_LIST) not in left
    assert [left[broker, LEADER_RATE] for broker in "012"] == ["1000000"] * 3
    assert [left[broker, FOLLOWER_RATE] for broker in "012"] == ["500000", "1000000", "1000000"]

    # A rate that someone has changed since is theirs.
    with operator.connect() as client:
        alter_configs(client, BROKER, "1", {LEADER_RATE: "7000000"})
    result = operator.run("reassign drain 2 --execute --throttle 2000000")
    assert f"Lowered the {LEADER_RATE} of broker 1 from 7000000 to 2000000" in result.err
    assert operator.replicas() == {0: 4, 1: 4}
    assert operator.throttles() == foreign | {("1", LEADER_RATE): "7000000"}


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize(
    "line", ["reassign cancel orders", f"reassign move orders --brokers 2 --execute {GENEROUS_THROTTLE}"]
)
def test_throttle_limits_a_move_until_it_is_removed(operator, cluster, line):
    operator.create({"orders": [[0]], "other": [[1]]})
    for _ in range(4):
        cluster.produce("orders", b"x" * 900_000)
    operator.interrupt("reassign move orders --brokers 2 --execute --throttle 1")
    throttles = operator.throttles()

    # Another command leaves the throttle alone, because its partition is still moving.
    operator.run("reassign drain 1 --execute")
    assert operator.partitions()["orders", 0].is_moving
    assert operator.throttles() == throttles

    operator.run(line)
    assert not operator.partitions()["orders", 0].is_moving
    assert operator.throttles() == {}


def test_rate_that_the_operator_raises_during_the_run_stays(operator, monkeypatch):
    """The first move does not involve broker 1."""
    operator.create({"a": [[2]], "b": [[2]], "c": [[2]]})
    monkeypatch.setattr(mover, "MAX_IN_FLIGHT", 1)
    raised = {(broker, LEADER_RATE): "9000000" for broker in "012"}
    seen = []

    def raise_rates():
        with operator.connect() as client:
            for (broker, name), rate in raised.items():
                alter_configs(client, BROKER, broker, {name: rate})
        eventually(lambda: operator.throttles().items() >= raised.items())

    operator.on_start(before=once(raise_rates), after=lambda _: seen.append(operator.throttles()))
    operator.run("reassign drain 2 --execute --throttle 1000000")
    assert [each.items() >= raised.items() for each in seen] == [True] * 3
    assert operator.throttles() == raised


def test_cancel_removes_the_throttle_of_moves_that_have_completed_by_themselves(operator):
    operator.create({"orders": [[2]]})
    operator.interrupt(f"reassign drain 2 --execute {GENEROUS_THROTTLE}")
    eventually(lambda: 2 not in operator.replicas())
    assert operator.throttles()

    assert "Removed the throttle" in operator.run("reassign cancel orders", code=1).err
    assert operator.throttles() == {}
    assert "Removed the throttle" not in operator.run("reassign cancel orders", code=1).err


def test_earlier_move_keeps_its_slot_and_throttle_if_the_plan_moves_it_further(
    operator, cluster, monkeypatch
):
    operator.create({"a": [[0]], "orders": [[0]]})
    for _ in range(4):
        cluster.produce("orders", b"x" * 900_000)
    operator.interrupt("reassign move orders --brokers 2 --execute --throttle 1")
    monkeypatch.setattr(mover, "MAX_IN_FLIGHT", 1)
    started = []

    def check_that_nothing_moves(moves):
        started.append(list(moves))
        with operator.connect() as client:
            assert not list_reassignments(client)

    limit = mover.Throttle.limit
    limited = []

    def record_limit(self, moves):
        limited.append(list(moves))
        limit(self, moves)

    monkeypatch.setattr(mover.Throttle, "limit", record_limit)
    operator.on_start(before=check_that_nothing_moves)
    operator.run("reassign move a orders --brokers 1,2 --replicas 2 --execute --throttle 100000000")
    assert limited[0] == [("orders", 0)]
    assert started == [[("orders", 0)], [("a", 0)]]


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize(
    "line", ["drain 2", *(f"move orders --brokers {broker} {GENEROUS_THROTTLE}" for broker in (0, 1))]
)
def test_move_to_an_unwanted_broker_is_redirected_or_reverted_at_once(operator, cluster, line):
    operator.create({"orders": [[0]]})
    cluster.produce("orders", "a book")
    operator.on_start(before=once(cluster.brokers[2].faults.disk_full))
    operator.run("reassign move orders --brokers 2 --execute")
    operator.run(f"reassign {line} --execute")
    assert list(operator.replicas()) in ([0], [1])


def test_user_without_permissions_for_settings_can_move_without_a_throttle(operator, cluster):
    operator.create({"orders": [[0], [0], [0]]})
    cluster.faults.on("DescribeConfigs").fail("TOPIC_AUTHORIZATION_FAILED")
    operator.run("reassign balance --execute")
    result = operator.run("reassign move orders --brokers 2 --execute --throttle 1000", code=1)
    assert "DESCRIBE_CONFIGS" in result.err
    assert operator.replicas() == {0: 1, 1: 1, 2: 1}


def test_throttle_is_not_set_by_a_user_who_could_not_remove_it(operator, cluster):
    operator.create({"orders": [[0]], "other": [[1]]})
    fault = cluster.faults.on("DescribeConfigs", topic="other").fail("TOPIC_AUTHORIZATION_FAILED")
    result = operator.run(f"reassign move orders --brokers 2 --execute {GENEROUS_THROTTLE}", code=1)
    assert "DESCRIBE_CONFIGS" in result.err
    fault.remove()
    assert operator.throttles() == {}
    assert operator.replicas() == {0: 1, 1: 1}


def test_interrupted_wait_of_a_move_leaves_no_partition_behind(operator, monkeypatch):
    operator.create({"orders": [[0], [0], [0]]})
    monkeypatch.setattr(mover, "MAX_IN_FLIGHT", 1)
    operator.interrupt("reassign move orders --brokers 1 --execute --wait")
    eventually(lambda: operator.replicas() == {1: 3})


def test_wait_of_a_move_elects_the_moved_partitions_or_fails(operator, cluster, monkeypatch):
    operator.create({"a": [[0, 1], [0, 1]], "b": [[0, 1], [0, 1]]})
    operator.run("reassign move a --brokers 0,1 --execute --wait")
    eventually(lambda: operator.leaders() == {0: 3, 1: 1})

    cluster.faults.on("ElectLeaders").fail("UNKNOWN_SERVER_ERROR")
    monkeypatch.setattr(mover, "SETTLE_MS", 0)
    assert "were not elected" in operator.run("reassign move b --brokers 0,1 --execute --wait", code=1).err


def test_wait_of_a_move_keeps_the_leaders_of_other_partitions(operator, cluster):
    operator.create({"orders": [[0, 1]]})
    cluster.kill(0).remove()
    eventually(lambda: 0 in operator.partitions()["orders", 0].in_sync)
    result = operator.run("reassign move orders --brokers 0,1 --execute --wait")
    assert result.err == "No partition needs to be reassigned.\n"
    assert operator.leaders() == {1: 1}


def test_move_does_not_need_a_broker_that_it_does_not_involve(operator, cluster):
    operator.create({"orders": [[0]]})
    for api in "DescribeLogDirs", "DescribeConfigs":
        cluster.brokers[2].faults.on(api).close_connection()
    operator.run("reassign move orders --brokers 1 --execute --wait")
    assert operator.replicas() == {1: 1}


def test_drain_refuses_if_the_user_cannot_see_all_topics(run_plain, monkeypatch):
    settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found": True,
    }
    with Cluster(2, settings) as cluster:
        operator = Operator(run_plain, monkeypatch, cluster.bootstrap_servers)
        operator.create({"secret": [[1]]})
        operator.run("kafka-acls --add --allow-principal User:alice --operation All --topic secret")
        eventually(lambda: not operator.partitions())
        assert "secret: " in operator.run("reassign drain 1", code=1).err


def test_replication_factor_is_not_taken_from_a_reassignment_that_has_just_started(operator, monkeypatch):
    operator.create({"orders": [[0]]})
    readings = []
    read_snapshot_once = snapshot.read_snapshot_once

    def with_first_reading_inflated(client):
        reading = read_snapshot_once(client)
        if not readings:
            reading.partitions["orders", 0].replicas.append(1)
        readings.append(reading)
        return reading

    monkeypatch.setattr(snapshot, "read_snapshot_once", with_first_reading_inflated)
    assert sum(row["new_replicas"] for row in operator.run("reassign balance --output json").json) == 1


@pytest.fixture
def kafka_operator(run_plain, monkeypatch):
    """The commands take a cluster that emulates Apache Kafka for the real one."""
    with Cluster(4, {"min.insync.replicas": 2}, emulate="4.4") as cluster:
        yield Operator(run_plain, monkeypatch, cluster.bootstrap_servers), cluster


def test_drain_on_kafka_refuses_to_keep_a_cordoned_replica(kafka_operator):
    operator, _ = kafka_operator
    operator.create({"orders": [[2, 3], [2, 1]]})
    operator.run("config set broker 3 cordoned.log.dirs=*")
    before = operator.partitions()
    assert "reassign drain 2 3`" in operator.run("reassign drain 2 --execute", code=1).err
    assert operator.partitions() == before
    operator.run("reassign drain 2 3 --execute")
    assert operator.replicas() == {0: 2, 1: 2}


def test_plan_names_the_partitions_that_would_stall_on_kafka(kafka_operator, monkeypatch):
    operator, cluster = kafka_operator
    operator.create({"single": [[3]], "busy": [[0, 1, 3]], "idle": [[1, 2, 3]]})
    monkeypatch.setattr(apache_kafka, "WRITE_SAMPLE_S", 0)
    read_disks = apache_kafka.read_reachable_disks

    def read_after_a_write(*arguments):
        cluster.produce("busy", b"x" * 900_000)
        return read_disks(*arguments)

    monkeypatch.setattr(apache_kafka, "read_reachable_disks", read_after_a_write)
    notices = operator.run("reassign drain 3 --throttle 1000").err
    assert "On Apache Kafka, single-0 will reject writes" in notices
    assert "the copies of busy-0 may never finish" in notices
    assert "never finish" not in operator.run(f"reassign drain 3 --throttle {10**12}").err


def test_own_cluster_gets_no_advice_for_kafka(operator):
    operator.create({"single": [[2]], "orders": [[1, 2]]})
    operator.run("config set topic single min.insync.replicas=2")
    result = operator.run(f"reassign drain 2 --execute {GENEROUS_THROTTLE}")
    assert "Kafka" not in result.out + result.err


def test_drain_sets_no_cordon_below_metadata_version_4_3(kafka_operator, monkeypatch):
    operator, _ = kafka_operator
    operator.create({"orders": [[2, 3]]})
    monkeypatch.setattr(apache_kafka, "FIRST_LEVEL_WITH_CORDONS", 1000)
    assert "Broker 3 does not support cordons" in operator.run("reassign drain 3 --execute").err
    assert 3 not in operator.replicas()
