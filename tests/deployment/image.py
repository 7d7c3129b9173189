"""Build docs/container/Dockerfile with buildah, and run its entry point. `make test-deployment` runs this, as root.

The base images are stand-ins (base_images.sh). A container has its own processes, mounts and network here, but no cgroups,
no seccomp filter and no container engine.
"""

import json
import os
import shlex
import signal
import socket
import subprocess
import threading
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path

import pytest
import yaml

from pykbroker.base.installation.source_commit import source_commit
from pykbroker.testing.kdc import Kdc
from tests.support.paths import ROOT
from tests.support.processes.doc_examples import check_output
from tests.support.processes.hosts import IS_ISOLATED, Hosts, isolated
from tests.support.processes.process import PYKBROKER
from tests.support.waiting import eventually

pytestmark = pytest.mark.timeout(3600)

STORAGE = ROOT / "build/deployment"
BUILDAH = "buildah", "--root", STORAGE / "images", "--runroot", STORAGE / "run"
STOP_TIMEOUT_S = 120


def buildah(*arguments):
    return subprocess.check_output([*BUILDAH, *arguments], text=True).strip()


@pytest.fixture(scope="module", autouse=True)
def image(tmp_path_factory):
    """Build the image from a clone with the uncommitted changes, because a Git worktree lacks its history."""
    if IS_ISOLATED in os.environ:
        return
    unshare = "unshare", "--mount"  # buildah leaves its storage mounted.
    if subprocess.run([*unshare, *BUILDAH, "inspect", "python:3.13"], capture_output=True).returncode:
        subprocess.run([*unshare, Path(__file__).with_name("base_images.sh"), STORAGE], check=True)
    clone = tmp_path_factory.mktemp("clone")
    script = 'git clone --quiet . "$0" && git diff --binary HEAD | git -C "$0" apply --index --allow-empty'
    subprocess.run(["sh", "-c", script, clone], cwd=ROOT, check=True)
    build = (
        "build --isolation chroot --pull-never --layers --tag pykbroker --file docs/container/Dockerfile ."
    )
    subprocess.run([*unshare, *BUILDAH, *build.split()], cwd=clone, check=True)
    subprocess.run([*unshare, *BUILDAH, "images"], check=True)


class Container:
    """A container of the image, on a test host."""

    def __init__(self, host, root, user, variables):
        self.host, self._root, self._user = host, root, user
        self._config = json.loads(buildah("inspect", "--type", "image", "pykbroker"))["OCIv1"]["config"]
        self._variables = [*self._config["Env"], *(f"{name}={value}" for name, value in variables.items())]

    def command(self, *program):
        """Return the command that runs a program as process 1."""
        user, group = self._user.split(":")
        options = f"--pid --kill-child --mount-proc --root {self._root} --setuid {user} --setgid {group}"
        unshare = "/usr/bin/unshare", *options.split(), "--wd", self._config["WorkingDir"]
        return [
            *self.host.prefix,
            "env",
            "-i",
            *self._variables,
            "container=test",
            "HOME=/",
            *unshare,
            *program,
        ]

    def run(self, *arguments):
        return check_output(ROOT, *self.command(*self._config["Entrypoint"], *arguments))

    @contextmanager
    def running(self, *arguments):
        """Run a broker. Then stop it as `docker stop` does, and check its exit code."""
        command = self.command(*self._config["Entrypoint"], *arguments)
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            assert any("is ready" in line for line in process.stdout)
            first = int(Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text())
            try:
                assert Path(f"/proc/{first}/status").read_text().partition("Uid:")[2].split()[0] != "0"
                yield
            finally:
                os.kill(first, signal.SIGTERM)
                try:
                    process.wait(STOP_TIMEOUT_S)
                except subprocess.TimeoutExpired:
                    os.kill(first, signal.SIGKILL)
        assert process.returncode == 0


@contextmanager
def container(folder, user="0:0", variables=None, volumes=None, is_read_only=False):
    with ExitStack() as stack:
        host = stack.enter_context(Hosts(folder)).add()
        name = buildah("from", "--pull-never", "pykbroker")
        stack.callback(buildah, "rm", name)
        root = buildah("mount", name)
        script = [
            f"mount --bind {root} {root} && cd {root}",
            "mount --rbind /dev dev && mount -t tmpfs shm dev/shm",
            "echo 127.0.0.1 localhost > etc/hosts && cp /etc/resolv.conf etc",
            *(
                f"mkdir -p .{path} && mount --bind {source} .{path}"
                for path, source in (volumes or {}).items()
            ),
            f"mount -o remount,bind,ro {root}" if is_read_only else "",
        ]
        subprocess.run(["sh", "-ec", "\n".join(script)], check=True)
        stack.callback(subprocess.run, ["umount", "--lazy", root], check=True)
        yield Container(host, root, user, variables or {})


def publish(host, port, container_port=9092):
    """Forward a port of this host's loopback interface to another host, as `docker run -p` does."""
    server = socket.create_server(("127.0.0.1", port))

    def copy(source, target):
        with suppress(OSError), source:
            while data := source.recv(65536):
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)

    def accept():
        while True:
            ends = server.accept()[0], socket.create_connection((host.address, container_port))
            for source, target in (ends, ends[::-1]):
                threading.Thread(target=copy, args=(source, target), daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()


def is_open(host, port):
    with socket.socket() as probe:
        return probe.connect_ex((host.address, port)) == 0


@isolated
def test_version_shows_the_commit(tmp_path):
    with container(tmp_path) as box:
        assert box.run("version").endswith(f"(compiled), commit {source_commit()}\n")


@pytest.mark.parametrize("command", ["", "pykbroker serve", "/etc/kafka/docker/run"])
@isolated
def test_published_port_serves_clients_and_no_other_port_is_open(tmp_path, command):
    with container(tmp_path, "12345:12345") as box, box.running(*command.split()):
        publish(box.host, 9092)
        check_output(tmp_path, *PYKBROKER, "produce", "orders", "a book")
        assert check_output(tmp_path, *PYKBROKER, "consume", "orders", "--stop-at-end") == "a book\n"
        assert "broker 0 at localhost:9092" in check_output(tmp_path, "kcat", "-L", "-b", "127.0.0.1:9092")
        assert [port for port in (8092, 9090, 9092) if is_open(box.host, port)] == [9092]


@pytest.mark.parametrize(
    ("user", "path", "variables"),
    [
        ("0:0", "/var/lib/kafka/data", {}),
        ("1000:0", "/bitnami/kafka", {}),
        ("12345:12345", "/data", {"KAFKA_LOG_DIRS": "/data"}),
    ],
)
@isolated
def test_data_in_a_volume_survives_a_restart_with_a_read_only_root(tmp_path, user, path, variables):
    (volume := tmp_path / "volume").mkdir()
    os.chown(volume, *map(int, user.split(":")))
    with container(tmp_path, user, variables, {path: volume}, is_read_only=True) as box:
        with box.running():
            box.run("produce", "orders", "a book")
        with box.running():
            assert box.run("consume", "orders", "--stop-at-end") == "a book\n"


@pytest.mark.parametrize("command", [None, "", "pykbroker serve"])
@isolated
def test_health_check_of_the_compose_file_passes_only_with_a_broker(tmp_path, command):
    service = yaml.safe_load((ROOT / "docs/container/compose.yaml").read_text())["services"]["kafka"]
    with container(tmp_path, variables=service["environment"]) as box:
        check = box.command(*service["healthcheck"]["test"][1:])
        assert subprocess.run(check).returncode != 0
        with box.running(*shlex.split(service["command"] if command is None else command)):
            eventually(lambda: subprocess.run(check).returncode == 0)
            assert is_open(box.host, 9090) == (command is None)


@isolated
def test_compose_file_keeps_the_data_after_the_edits_that_it_describes(tmp_path):
    text = (ROOT / "docs/container/compose.yaml").read_text()
    document = yaml.safe_load(text.replace("# volumes:", "volumes:"))
    service = document["services"]["kafka"]
    name, path = service["volumes"][0].split(":")
    assert name in document["volumes"]
    volume = tmp_path / name
    volume.mkdir()
    with container(tmp_path, variables=service["environment"], volumes={path: volume}) as box:
        publish(box.host, 9092, container_port=19092)
        with box.running():
            check_output(tmp_path, *PYKBROKER, "produce", "orders", "a book")
        with box.running():
            assert check_output(tmp_path, *PYKBROKER, "consume", "orders", "--stop-at-end") == "a book\n"
    assert list(volume.rglob("orders-0"))


@isolated
def test_kerberos_works_with_a_read_only_root(tmp_path):
    (secrets := tmp_path / "secrets").mkdir()
    module = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true"
    variables = {
        "KAFKA_LISTENERS": "SASL_PLAINTEXT://:9092",
        "KAFKA_ADVERTISED_LISTENERS": "SASL_PLAINTEXT://localhost:9092",
        "KAFKA_SASL_KERBEROS_SERVICE_NAME": "kafka",
        "KAFKA_SASL_JAAS_CONFIG": f'{module} keyTab="/secrets/keytab" principal="kafka/localhost@EXAMPLE.COM";',
        "KRB5_CONFIG": "/secrets/krb5.conf",
    }
    client = f'{module} keyTab="{secrets}/keytab" principal="alice@EXAMPLE.COM";'
    (tmp_path / "client").write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.jaas.config={client}\n")
    with closing(Kdc("EXAMPLE.COM")) as kdc:
        for principal in ("kafka/localhost", "alice"):
            kdc.admin("addprinc", "-randkey", principal)
            kdc.admin("ktadd", "-k", f"{secrets}/keytab", principal)
        (secrets / "krb5.conf").write_text(Path(kdc.config).read_text())
        (secrets / "keytab").chmod(0o444)
        with container(tmp_path, "12345:12345", variables, {"/secrets": secrets}, True) as box, box.running():
            publish(box.host, 9092)
            command = "topic create orders --bootstrap-server localhost:9092 --command-config client"
            check_output(tmp_path, "env", f"KRB5_CONFIG={kdc.config}", *PYKBROKER, *command.split())


@isolated
def test_conformance_suite_tests_a_broker(tmp_path):
    with container(tmp_path, "12345:12345") as box, box.running():
        print(box.run("conformance", "localhost:9092", "--only", "metadata", "--quick"))
