"""Run three nodes on separate test hosts, with docs/deploy/server.properties and the arguments and probe of kubernetes.yaml.

The test drains them, silences a name server and kills them all, while a client writes, and then adds a fourth.
It prints the longest stalls. STALE_S=30 keeps each name stale for that long, and also
waits for the probe's successThreshold.
"""

import os
import time

import pytest

from tests.deployment.counting_client import producing, stored_values
from tests.deployment.pods import PODS, PROBE, READINESS, Pods, create_topic, start_all
from tests.support.processes.hosts import NAME_SERVER, SILENT_NAME_SERVER, Hosts, isolated
from tests.support.waiting import eventually

STALE_S = float(os.environ.get("STALE_S", "0"))


def add_broker(pods):
    """Start a fourth pod, as `kubectl scale` does, and give it replicas."""
    pods.start(3)
    pods.publish(3)
    pods.wait_for(READINESS)
    create_topic(pods, "refunds", 4)
    pods.wait_for("/health")


def drain(pods):
    """Evict each pod as soon as all pass the readiness probe. It returns with a new address, under a stale name."""
    for pod in PODS:
        pods.evict(pod)
        pods.start(pod)
        corrected_at = time.monotonic() + STALE_S
        pods.wait_for("/ready", pod)
        assert pods.get(pod, READINESS)[0] == 503
        time.sleep(max(0, corrected_at - time.monotonic()))
        pods.publish(pod)
        pods.wait_for(READINESS)
        for _ in range(PROBE["successThreshold"] - 1 if STALE_S else 0):
            time.sleep(PROBE["periodSeconds"])
            pods.wait_for(READINESS)


def stop_quorum_leader_with_slow_lookups(pods):
    leader = pods.quorum_leader()
    pods.use_name_servers(SILENT_NAME_SERVER, NAME_SERVER)
    eventually(lambda: all("takes more than" in pods.get(each, "/health")[1] for each in PODS))
    stopped_at = time.monotonic()
    pods.evict(leader)
    pods.wait_for(READINESS)
    print(
        f"The other nodes were in sync {time.monotonic() - stopped_at:.1f} s after the quorum leader's SIGTERM"
    )
    create_topic(pods, "bills", 2)
    pods.use_name_servers(NAME_SERVER)


@pytest.mark.slower
@pytest.mark.timeout(900)
@isolated
def test_cluster_survives_a_drain_slow_lookups_and_a_full_outage(tmp_path):
    with Hosts(tmp_path) as hosts:
        pods, acknowledged = Pods(hosts, tmp_path), []
        try:
            start_all(pods)
            create_topic(pods, "orders", 3)
            with producing(pods.client_settings(), acknowledged, "the drain"):
                drain(pods)
            with producing(pods.client_settings(), acknowledged, "the slow lookups"):
                stop_quorum_leader_with_slow_lookups(pods)
            pods.kill_all()
            start_all(pods)
            pods.wait_for("/health")
            assert sorted(stored_values(pods.client_settings())) == sorted(acknowledged)
            add_broker(pods)
            assert "Traceback" not in pods.logs()
        except BaseException:
            print(pods.logs())
            raise
        finally:
            pods.kill_all()
