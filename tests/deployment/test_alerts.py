"""Evaluate docs/deploy/alerts.yml with `promtool test rules`. Each case names every alert that fires in it."""

import shutil
import subprocess

import pytest
import yaml

from tests.support.paths import ROOT

RULES = ROOT / "docs/deploy/alerts.yml"
CONTROLLERS = "kafka_controller_kafkacontroller_activecontrollercount"
OFFLINE = "kafka_controller_kafkacontroller_offlinepartitionscount"
UNDER_MIN_ISR = "kafka_server_replicamanager_underminisrpartitioncount"
UNDER_REPLICATED = "kafka_server_replicamanager_underreplicatedpartitions"
STORE, OUT_OF_SYNC = "pykbroker_metadata_store_connected", "pykbroker_quorum_voters_out_of_sync"
FREE, EXPIRY = "pykbroker_disk_free_bytes", "pykbroker_certificate_expiry_timestamp_seconds"
DAMAGED = "pykbroker_log_damaged"
REJECTING = "pykbroker_logs_rejecting_writes"
HANGING = "pykbroker_disk_hanging"
LIMIT = "pykbroker_log_dir_limit"
IDLE = "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent"
DAY_S = 86400  # promtool's clock starts at 0.

FOLLOWER = {
    **dict.fromkeys((CONTROLLERS, OFFLINE, UNDER_MIN_ISR, UNDER_REPLICATED), 0),
    "up": 1,
    STORE: 1,
    "pykbroker_disk_size_bytes": 100,
    FREE: 16,
    REJECTING: 0,
    HANGING: 0,
    IDLE: 0.11,
    EXPIRY: 15 * DAY_S,
}
LEADER = FOLLOWER | {CONTROLLERS: 1, OUT_OF_SYNC: 0}
HEALTHY = LEADER, FOLLOWER, FOLLOWER
DOWN, VANISHED = {"up": 0}, {}
WITHOUT_STORE = {"up": 1, STORE: 0, CONTROLLERS: 0}  # It omits the metrics of leaders and ISRs.
CONTROLLER_ONLY = {"up": 1, OUT_OF_SYNC: 0}

CASES = {
    "healthy": (HEALTHY, ""),
    "one node is down": (
        (LEADER | {OUT_OF_SYNC: 1, UNDER_REPLICATED: 3}, FOLLOWER, DOWN),
        "NodeDown VoterOutOfSync UnderReplicatedPartitions",
    ),
    "one target has vanished": ((LEADER | {OUT_OF_SYNC: 1}, FOLLOWER, VANISHED), "VoterOutOfSync"),
    "two nodes are down": ((WITHOUT_STORE, DOWN, DOWN), "NodeDown NoActiveController MetadataStoreLost"),
    "all nodes are down": ((DOWN, DOWN, DOWN), "NodeDown NoActiveController ClusterDown"),
    "all targets have vanished": ((VANISHED, VANISHED, VANISHED), "NoActiveController ClusterDown"),
    "all brokers are down, but no controller-only node": (
        (CONTROLLER_ONLY, DOWN, DOWN),
        "NodeDown NoActiveController",
    ),
    "two controllers": ((LEADER, LEADER, FOLLOWER), "NoActiveController"),
    "offline partitions": ((LEADER | {OFFLINE: 2}, FOLLOWER, FOLLOWER), "OfflinePartitions"),
    "too few in-sync replicas": ((LEADER, FOLLOWER | {UNDER_MIN_ISR: 1}, FOLLOWER), "UnderMinIsrPartitions"),
    "damaged replica": ((LEADER, FOLLOWER, FOLLOWER | {DAMAGED: 1}), "ReplicaDamaged"),
    "saturated broker": ((LEADER, FOLLOWER, FOLLOWER | {IDLE: 0.09}), "BrokerSaturated"),
    "failed flush": ((LEADER, FOLLOWER, FOLLOWER | {REJECTING: 1}), "LogsRejectWrites"),
    "hanging disk": ((LEADER, FOLLOWER, FOLLOWER | {HANGING: 1}), "DiskHangs"),
    "full disk": ((LEADER, FOLLOWER, FOLLOWER | {FREE: 14}), "DiskAlmostFull"),
    "full log directory": ((LEADER, FOLLOWER, FOLLOWER | {"pykbroker_log_dir_full": 1}), "LogDirectoryFull"),
    "blocked topic": ((LEADER, FOLLOWER, FOLLOWER | {f"{LIMIT}_blocked_topic": 1}), "SizeLimitBlocksTopic"),
    "trimmed topic": (
        (LEADER, FOLLOWER, FOLLOWER | {f"{LIMIT}_trimmed_topic": 1}),
        "SizeLimitDeletesRecords",
    ),
    "overtaken group": (
        (LEADER, FOLLOWER, FOLLOWER | {f"{LIMIT}_overtaken_group": 1}),
        "SizeLimitOvertakesGroup",
    ),
    "old certificate": ((LEADER, FOLLOWER, FOLLOWER | {EXPIRY: 13 * DAY_S}), "CertificateExpiresSoon"),
}
"""The metrics of three nodes after ten healthy minutes, and the alerts that fire ten minutes later."""

WARNINGS = (
    "NodeDown VoterOutOfSync UnderReplicatedPartitions ReplicaDamaged DiskAlmostFull CertificateExpiresSoon"
    " BrokerSaturated SizeLimitDeletesRecords ReplicaRepaired ConsumerGroupStalled ConsumerGroupNeverCommitted"
)


def series(*minutes):
    """Convert the nodes' metrics of each minute to promtool's series. A missing value ends its series."""
    for index, history in enumerate(zip(*minutes, strict=True)):
        for name in sorted(set().union(*history)):
            values = " ".join(str(metrics.get(name, "stale")) for metrics in history)
            yield {"series": f'{name}{{job="kafka",instance="kafka{index}:9308"}}', "values": values}


def firing(minute, alerts):
    severities = {name: "warning" if name in WARNINGS.split() else "critical" for name in alerts.split()}
    return {
        "expr": 'group by (alertname, severity) (ALERTS{alertstate="firing"})',
        "eval_time": f"{minute}m",
        "exp_samples": [
            {"labels": f'{{alertname="{name}",severity="{severity}"}}', "value": 1}
            for name, severity in severities.items()
        ],
    }


@pytest.fixture
def promtool(tmp_path):
    if not shutil.which("promtool"):
        pytest.skip("promtool is not installed")

    def check(minutes, expected, **fields):
        test = {"interval": "1m", "input_series": [*series(*minutes)], "promql_expr_test": expected}
        file = tmp_path / "test.yml"
        file.write_text(yaml.safe_dump({"rule_files": [str(RULES)], "tests": [test | fields]}))
        done = subprocess.run(["promtool", "test", "rules", file], capture_output=True, text=True)
        assert done.returncode == 0, done.stdout + done.stderr

    return check


def test_every_rule_fires_in_a_case():
    (group,) = yaml.safe_load(RULES.read_text())["groups"]
    tested = {name for _, alerts in CASES.values() for name in alerts.split()}
    assert {rule["alert"] for rule in group["rules"]} == tested | {
        "ReplicaRepaired",
        "ConsumerGroupStalled",
        "ConsumerGroupNeverCommitted",
    }


@pytest.mark.slower
def test_repair_alert_fires_for_a_day_even_after_a_restart(promtool):
    def nodes(repaired_s):
        return (LEADER | {"pykbroker_log_repair_finished_timestamp_seconds": repaired_s, EXPIRY: 20 * DAY_S},)

    minutes = [nodes(0)] * 1500 + [nodes(1500 * 60)] * 5 + [nodes(0)] * 1440
    expected = {1499: "", 1501: "ReplicaRepaired", 2939: "ReplicaRepaired", 2941: ""}
    promtool(minutes, [firing(minute, alerts) for minute, alerts in expected.items()])


def coordinator(lag, offset):
    return {"kafka_consumergroup_lag_sum": lag, "kafka_consumergroup_current_offset_sum": offset}


def test_stalled_group_fires_until_it_commits_even_if_its_coordinator_moves(promtool):
    consuming = [(LEADER | coordinator(500, minute), FOLLOWER) for minute in range(20)]
    stalled = [(LEADER | coordinator(500, 19), FOLLOWER)] * 10 + [
        (LEADER, FOLLOWER | coordinator(500, 19))
    ] * 10
    minutes = [*consuming, *stalled, (LEADER, FOLLOWER | coordinator(499, 20))]
    expected = {19: "", 33: "", 34: "ConsumerGroupStalled", 39: "ConsumerGroupStalled", 40: ""}
    promtool(minutes, [firing(minute, alerts) for minute, alerts in expected.items()])


@pytest.mark.parametrize(("group", "alerts"), [("copy", "ConsumerGroupStalled"), ("pykbroker-copy-fix", "")])
def test_idle_copy_job_is_no_stalled_group(promtool, group, alerts):
    stalled = [
        {"series": f'{name}{{consumergroup="{group}"}}', "values": f"{value}x20"}
        for name, value in coordinator(500, 7).items()
    ]
    promtool([], [firing(20, alerts)], input_series=[*series(*[(LEADER,)] * 21), *stalled])


def test_idle_group_fires_only_if_it_does_not_commit_new_records(promtool):
    lags = [0] * 20 + [1] * 2 + [0] * 10 + [1] * 11
    offsets = [7] * 22 + [8] * 21
    minutes = [(LEADER | coordinator(*each),) for each in zip(lags, offsets, strict=True)]
    promtool(minutes, [firing(19, ""), firing(21, ""), firing(41, ""), firing(42, "ConsumerGroupStalled")])


def test_partition_without_a_commit_fires_only_after_it_receives_records(promtool):
    counts = [100] * 20 + [101] * 12
    minutes = [(LEADER | {"pykbroker_consumergroup_uncommitted_partition_records": each},) for each in counts]
    expected = {19: "", 29: "", 30: "ConsumerGroupNeverCommitted", 32: ""}
    promtool([*minutes, (LEADER,)], [firing(minute, alerts) for minute, alerts in expected.items()])


@pytest.mark.parametrize(("nodes", "alerts"), CASES.values(), ids=CASES)
def test_alerts_fire_during_a_failure_and_resolve_after_it(promtool, nodes, alerts):
    minutes = [HEALTHY] * 10 + [nodes] * 11 + [HEALTHY]
    promtool(minutes, [firing(9, ""), firing(20, alerts), firing(21, "")])


@pytest.mark.parametrize("last_node", [DOWN, VANISHED], ids=["down", "vanished"])
def test_critical_alert_does_not_resolve_when_the_last_node_goes(promtool, last_node):
    minutes = [(WITHOUT_STORE, DOWN, DOWN)] * 10 + [(last_node, DOWN, DOWN)]
    promtool(minutes, [firing(10, "NodeDown NoActiveController")])


def test_damage_alert_names_the_partition_the_offsets_and_the_repair(promtool):
    labels = {
        "instance": "c:9308",
        "topic": "orders",
        "partition": "2",
        "first_offset": "40",
        "last_offset": "79",
    }
    selector = ",".join(f'{name}="{value}"' for name, value in labels.items())
    summary = (
        "The replica of orders-2 on c:9308 is damaged within offsets 40 to 79."
        " See 'Repair a damaged replica' in `pykbroker manual damaged-replicas`."
    )
    alert = {"exp_labels": labels | {"severity": "warning"}, "exp_annotations": {"summary": summary}}
    promtool(
        minutes=[],
        expected=[],
        input_series=[{"series": f"{DAMAGED}{{{selector}}}", "values": "1 1"}],
        alert_rule_test=[{"eval_time": "1m", "alertname": "ReplicaDamaged", "exp_alerts": [alert]}],
    )


def test_cluster_that_was_never_scraped_is_critical(promtool):
    promtool([], [firing(5, "NoActiveController ClusterDown")])


def test_one_failed_scrape_of_all_nodes_fires_nothing(promtool):
    promtool([HEALTHY, (DOWN, DOWN, DOWN), HEALTHY], [firing(1, ""), firing(2, "")])
