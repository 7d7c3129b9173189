"""Run the commands of docs/cluster/kubernetes.md while a client counts its records.

`make test-kubernetes` runs this inside the cluster of cluster.sh. The tests share one installation, so they run in order.
"""

import os
import re
import shutil
import subprocess
import sys
import textwrap
from collections import Counter
from contextlib import contextmanager
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient

from tests.deployment.counting_client import producing, stored_values
from tests.support.processes.doc_examples import DOCS, blocks
from tests.support.processes.procedures import matches, numbered_steps, section
from tests.support.waiting import DEADLINE_S

pytestmark = pytest.mark.timeout(1200)

PAGE = "kubernetes.md"
(FUNCTIONS,) = blocks(section(PAGE, "Run on Kubernetes"), "sh")
(CLIENT_FUNCTION,) = re.findall(
    r"(?ms)^client\(\) \{.*?^\}\n", numbered_steps("production.md", "Install with systemd")[4]
)


def step(title, number):
    return numbered_steps(PAGE, title)[number - 1]


def parse_console_block(block):
    """Return a script that stops at the block's first failed command, and the lines that it must print."""
    commands = []
    expected = []
    for line in textwrap.dedent(block).splitlines():
        if line.startswith("$ "):
            commands.append(line[2:])
        elif line.startswith("> "):
            commands[-1] += f"\n{line[2:]}"
        else:
            expected.append(line)
    # `set -e` would ignore a failure on the left of &&.
    return "".join(f"{command} || exit\n" for command in commands), expected


class Installation:
    """An operator's checkout, and the records that the installed brokers have acknowledged."""

    def __init__(self, checkout, kubeconfig):
        self._checkout = checkout
        self._acknowledged = []
        self._environ = {
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "HOME": str(checkout),
            "KUBECONFIG": str(kubeconfig),
        }

    def shell(self, script):
        result = subprocess.run(
            ["bash", "-o", "pipefail", "-c", FUNCTIONS + CLIENT_FUNCTION + script],
            cwd=self._checkout,
            env=self._environ,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
        )
        assert result.returncode == 0, f"{script}\n{result.stdout}{result.stderr}"
        return result.stdout

    def follow(self, text):
        """Run each `console` block of a text once, and check its output."""
        console_blocks = re.findall(r"(?ms)^ *```console\n(.*?)^ *```$", text)
        assert console_blocks
        for block in console_blocks:
            script, expected = parse_console_block(block)
            output = self.shell(script)
            assert matches(expected, output), f"{script}\n{output}"

    def values_of(self, kind, field):
        return self.shell(f"kubectl -n kafka get {kind} -o jsonpath='{{.items[*].{field}}}'").split()

    def client_settings(self):
        (documented,) = blocks(step("Connect", 3), "properties")
        credentials = (self._checkout / "admin.properties").read_text()
        return dict(line.split("=") for line in documented.split()) | {
            "ssl.ca.location": str(self._checkout / "trusted.pem"),
            "sasl.username": "admin",
            "sasl.password": re.search(r'password="(\w+)"', credentials)[1],
            "log_level": 0,
        }

    def partitions(self):
        topics = AdminClient(self.client_settings()).list_topics(timeout=DEADLINE_S).topics.values()
        return [partition for topic in topics for partition in topic.partitions.values()]

    def verify_balance(self, brokers):
        """Check that exactly these brokers have replicas, and that their numbers differ by at most one."""
        replicas = Counter(broker for partition in self.partitions() for broker in partition.replicas)
        assert replicas.keys() == set(brokers)
        assert max(replicas.values()) - min(replicas.values()) <= 1

    @contextmanager
    def under_load(self, during):
        with producing(self.client_settings(), self._acknowledged, during):
            yield
        self.verify()

    def verify(self):
        """Check that each record is stored exactly once, and that no broker has crashed."""
        assert self._acknowledged
        assert sorted(stored_values(self.client_settings())) == sorted(self._acknowledged)
        self.verify_pods()

    def verify_pods(self):
        assert set(self.values_of("pods", "status.containerStatuses[*].restartCount")) == {"0"}
        assert "Traceback" not in self.shell("kubectl -n kafka logs -l app=pykbroker --tail=-1")


@pytest.fixture(scope="module")
def installation(tmp_path_factory):
    """Install an earlier release, with its own manifest and image."""
    if "TEST_KUBERNETES_DIR" not in os.environ:
        pytest.fail("These tests run only in the cluster that `make test-kubernetes` starts.")
    work = Path(os.environ["TEST_KUBERNETES_DIR"])
    checkout = tmp_path_factory.mktemp("checkout")
    shutil.copytree(DOCS / "deploy", checkout / "docs/deploy")
    shutil.copy(work / "previous.yaml", checkout)
    installation = Installation(checkout, work / "state/kubeconfig")
    installation.follow(section(PAGE, "Install").replace("docs/deploy/kubernetes.yaml", "previous.yaml"))
    installation.shell("kubectl label namespace kafka pod-security.kubernetes.io/enforce=restricted")
    installation.follow(section(PAGE, "Connect"))
    return installation


@pytest.mark.parametrize("title", ["Upgrade", "Restart"])
def test_rollout_replaces_every_pod(installation, title):
    former_pods = set(installation.values_of("pods", "metadata.uid"))
    with installation.under_load(f"the {title.lower()}"):
        installation.follow(section(PAGE, title))
    assert former_pods.isdisjoint(installation.values_of("pods", "metadata.uid"))


def test_drain_evicts_the_pod(installation):
    former_pod = installation.values_of("pods", "metadata.uid")[0]
    with installation.under_load("the drain"):
        installation.follow(section(PAGE, "Drain a node"))
    assert former_pod not in installation.values_of("pods", "metadata.uid")


def test_cluster_scales_to_five_brokers_and_back(installation):
    """Small topics are the hard case, because each of them is even without the new brokers."""
    small_topics = " ".join(f"small-{number}" for number in range(20))
    installation.shell(f"admin topic create {small_topics} --partitions 1")
    with installation.under_load("the scaling"):
        installation.follow(section(PAGE, "Scale out"))
        installation.verify_balance(range(5))
        installation.verify_pods()
        installation.follow(section(PAGE, "Scale in"))
    installation.verify_balance(range(3))
    assert len(installation.values_of("pods", "metadata.uid")) == 3
    installation.shell(f"admin topic delete {small_topics} --yes")


def test_voters_grow_to_five_and_shrink_again(installation):
    installation.follow(section(PAGE, "Scale out"))
    with installation.under_load("the growth of the quorum"):
        installation.follow(section(PAGE, "From three voters to five"))
    with installation.under_load("the shrinking of the quorum"):
        installation.follow(section(PAGE, "From five voters to three"))
    assert " ERROR " not in installation.shell("kubectl -n kafka logs -l app=pykbroker --tail=-1")
    installation.follow(section(PAGE, "Scale in"))


def test_pod_catches_up_on_a_new_volume(installation):
    former_volume = installation.values_of("pvc", "spec.volumeName")[1]
    with installation.under_load("the volume's replacement"):
        installation.follow(section(PAGE, "Replace a volume"))
    assert former_volume not in installation.values_of("pvc", "spec.volumeName")


def test_backup_restores_all_records_into_a_new_installation(installation):
    former_volumes = set(installation.values_of("pvc", "spec.volumeName"))
    installation.follow(section(PAGE, "Back up"))
    installation.verify()

    installation.shell("kubectl delete namespace kafka")
    installation.follow(step("Install", 3))
    assert former_volumes.isdisjoint(installation.values_of("pvc", "spec.volumeName"))

    installation.follow(step("Back up", 1))
    installation.follow(step("Restore", 2))
    installation.follow(step("Back up", 3))
    installation.follow(step("Restore", 4))
    installation.verify()
