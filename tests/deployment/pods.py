"""Nodes on test hosts, with docs/deploy/server.properties and the arguments and probe of kubernetes.yaml."""

import re
import subprocess
from contextlib import closing
from http.client import HTTPConnection

from confluent_kafka.admin import AdminClient, NewTopic

from pykbroker.base.tls.dev_certificates import create_certificates
from tests.deployment.manifest import CONTAINER, DOMAIN, pod_arguments
from tests.support.processes.doc_examples import DOCS
from tests.support.processes.hosts import NAME_SERVER
from tests.support.processes.process import ENVIRON, PYKBROKER
from tests.support.waiting import DEADLINE_S, eventually

PODS = range(3)
PORTS = {each["name"]: each["containerPort"] for each in CONTAINER["ports"]}
PROBE = CONTAINER["readinessProbe"]
READINESS = PROBE["httpGet"]["path"]


def name_of(pod):
    return f"pykbroker-{pod}.{DOMAIN}"


class Pods:
    """Does for the StatefulSet what Kubernetes would. Only the directories of its two volumes differ."""

    def __init__(self, hosts, folder):
        self._network, self._folder, self._hosts, self._processes = hosts, folder, {}, {}
        self._certificates = create_certificates(str(folder / "tls"), [f"*.{DOMAIN}"])
        self.use_name_servers(NAME_SERVER)

    def use_name_servers(self, *addresses):
        (self._folder / "pods.conf").write_text("".join(f"nameserver {each}\n" for each in addresses))

    def start(self, pod):
        """Start a pod on a new host. Its name keeps the former address until `publish`."""
        (home := self._folder / str(pod)).mkdir(exist_ok=True)

        def localize(text):
            return re.sub("/etc/pykbroker|/var/lib/pykbroker", str(home), text)

        (home / "server.properties").write_text(localize((DOCS / "deploy/server.properties").read_text()))
        (home / "node.properties").write_text("user=node-a\npassword=secret\n")
        for name, source in (("node.pem", self._certificates.broker), ("trusted.pem", self._certificates.ca)):
            if not (home / name).exists():
                (home / name).symlink_to(source)
        arguments = pod_arguments(pod)
        host = self._hosts[pod] = self._network.add()
        script = 'mount --bind pods.conf /etc/resolv.conf && exec "$@"'
        command = [*host.prefix, "unshare", "--mount", "sh", "-c", script, "sh", *PYKBROKER]
        with open(self._folder / f"{pod}.log", "a") as log:
            self._processes[pod] = subprocess.Popen(
                [*command, *map(localize, arguments)], cwd=self._folder, env=ENVIRON, stdout=log, stderr=log
            )

    def address(self, pod):
        return self._hosts[pod].address

    def publish(self, pod):
        self._network.names[name_of(pod)] = self._hosts[pod].address

    def evict(self, pod):
        self._processes[pod].terminate()
        assert self._processes.pop(pod).wait(DEADLINE_S) == 0
        self._hosts.pop(pod).remove()

    def kill_all(self):
        for process in self._processes.values():
            process.kill()
        while self._processes:
            pod, process = self._processes.popitem()
            process.wait()
            self._hosts.pop(pod).remove()

    def get(self, pod, path):
        """Return the status and the text of a path on a pod's metrics port."""
        try:
            with closing(
                HTTPConnection(self._hosts[pod].address, PORTS["metrics"], timeout=DEADLINE_S)
            ) as connection:
                connection.request("GET", path)
                response = connection.getresponse()
                return response.status, response.read().decode()
        except OSError as error:
            return 0, str(error)

    def wait_for(self, path, *pods):
        eventually(lambda: all(self.get(each, path)[0] == 200 for each in pods or self._hosts), what=path)

    def quorum_leader(self):
        return next(each for each in self._hosts if 'current_state="leader"' in self.get(each, "/metrics")[1])

    def logs(self):
        return "".join(log.read_text() for log in sorted(self._folder.glob("*.log")))

    def client_settings(self):
        return {
            "bootstrap.servers": ",".join(f"{name_of(pod)}:{PORTS['clients']}" for pod in PODS),
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": self._certificates.ca,
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": "node-a",
            "sasl.password": "secret",
            "log_level": 0,
        }


def create_topic(pods, name, replicas):
    admin = AdminClient(pods.client_settings())
    admin.create_topics([NewTopic(name, 3, replicas)], request_timeout=DEADLINE_S)[name].result()


def start_all(pods):
    for pod in PODS:
        pods.start(pod)
        pods.publish(pod)
    pods.wait_for(READINESS)
