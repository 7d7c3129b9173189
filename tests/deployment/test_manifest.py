"""Check docs/deploy/kubernetes.yaml without Kubernetes. `make test-kubernetes` runs it."""

import re

import pytest

from pykbroker.config.kraft_quorum import plan_quorum_role
from pykbroker.config.listeners import advertised_listeners
from pykbroker.config.loading import load
from pykbroker.server.cluster import quorum_status
from tests.deployment.manifest import (
    BUDGET,
    CONTAINER,
    DOMAIN,
    NETWORK_POLICY,
    POD_SPEC,
    STATEFUL_SET,
    pod_arguments,
)
from tests.support.processes.doc_examples import DOCS
from tests.support.processes.procedures import section


def load_settings(folder, index):
    (folder / "node.properties").write_text("user=node-a\npassword=secret\n")
    file = folder / "server.properties"
    file.write_text(
        (DOCS / "deploy/server.properties").read_text().replace("/etc/pykbroker", folder.as_posix())
    )
    overrides = [word.removeprefix("--set=") for word in pod_arguments(index) if word.startswith("--set=")]
    return load(str(file), {}, overrides)


@pytest.mark.parametrize("index", range(3))
def test_each_initial_pod_is_its_own_voter_and_advertises_its_name(tmp_path, index):
    settings = load_settings(tmp_path, index)
    host = f"pykbroker-{index}.{DOMAIN}"
    plan = plan_quorum_role(settings.config)
    assert (plan.server_id, len(plan.voters)) == (index + 1, STATEFUL_SET["spec"]["replicas"])
    assert plan.voters[index] == (index, host, 9093)
    assert [listener.host for listener in advertised_listeners(settings.config)] == [host]
    assert settings.notes.warnings == ()


@pytest.mark.parametrize("index", [3, 10])
def test_further_pod_is_only_a_broker_even_at_a_former_address_of_a_voter(tmp_path, index):
    settings = load_settings(tmp_path, index)
    plan = plan_quorum_role(settings.config, is_local=lambda bound, host: host == f"pykbroker-1.{DOMAIN}")
    assert plan.is_broker
    assert plan.server_id is None
    assert settings.notes.warnings == ()


def test_readiness_probe_outlasts_its_check_and_tolerates_one_failure():
    probe = CONTAINER["readinessProbe"]
    # /in-sync waits first for the quorum leader, and then for the brokers.
    assert probe["timeoutSeconds"] > 2 * quorum_status.TIMEOUT_S
    assert probe["failureThreshold"] > 1
    # A pod that cannot reach a restarted one must stop being ready before that one becomes ready.
    until_unready_s = probe["periodSeconds"] + probe["failureThreshold"] * probe["timeoutSeconds"]
    until_ready_s = (probe["successThreshold"] - 1) * probe["periodSeconds"]
    assert until_unready_s < until_ready_s
    assert BUDGET["spec"]["unhealthyPodEvictionPolicy"] == "IfHealthyBudget"


def test_pod_has_no_volume_that_blocks_a_drain():
    assert [volume for volume in POD_SPEC["volumes"] if "emptyDir" in volume] == []


def test_documented_certificate_names_the_service_and_the_pods():
    names = re.search(r"pykbroker tls dev tls (.*)", section("kubernetes.md", "Install"))[1]
    assert names.split() == [DOMAIN, f"'*.{DOMAIN}'"]


def test_network_policy_opens_the_metrics_port_only_to_prometheus():
    pods = STATEFUL_SET["spec"]["selector"]
    assert NETWORK_POLICY["spec"]["podSelector"] == pods
    rules = NETWORK_POLICY["spec"]["ingress"]
    assert all(len(rule["ports"]) == 1 for rule in rules)
    names = {port["containerPort"]: port["name"] for port in CONTAINER["ports"]}
    sources = {names[rule["ports"][0]["port"]]: rule.get("from") for rule in rules}
    assert len(rules) == len(names)
    assert sources["clients"] is None
    assert sources["controller"] == [{"podSelector": pods}]
    # Two entries would admit either the namespace or the pods.
    (prometheus,) = sources["metrics"]
    for selector in "namespaceSelector", "podSelector":
        ((label, value),) = prometheus[selector]["matchLabels"].items()
        assert f"{label}={value}" in section("kubernetes.md", "Scrape the metrics")
