"""Install the secured configuration in a guest, and operate it, with the commands of the manual."""

from __future__ import annotations

import re
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path

from pykbroker.base.tls.dev_certificates import create_certificates
from pykbroker_conformance.harness.process import free_port
from tests.support.processes.doc_examples import DOCS, blocks
from tests.support.processes.procedures import matches, numbered_steps, steps_of

SCRIPT = Path(__file__).with_name("guest.sh")
TIMEOUT_S = 1800
INSTALLATION_STEPS = numbered_steps("production.md", "Install with systemd")
# These settings only save time under emulation.
EXTRA_SETTINGS = """
log.cleaner.backoff.ms=1000
offsets.topic.num.partitions=2
transaction.state.log.num.partitions=2
"""


def control(action: str, directory: Path, *arguments: object, stdin: bytes = b"") -> str:
    """Run an action of guest.sh, and return its output."""
    command = [str(each) for each in (SCRIPT, action, directory, *arguments)]
    return subprocess.check_output(command, input=stdin, timeout=TIMEOUT_S).decode()


class Installation:
    """The first node of docs/cluster/production.md as a cluster of its own. Its client port is also open on the host."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._port = free_port()

    def boot(self) -> None:
        control("start", self.directory)
        control("forward", self.directory, self._port)

    def shell(self, commands: str, action: str = "ssh") -> str:
        """Run commands of the manual as root in the checkout."""
        script = f"""
            cd checkout
            export PIP_NO_INDEX=1 PIP_FIND_LINKS=$PWD/wheels
            [ ! -e admin.properties ] || export PYKBROKER_COMMAND_CONFIG=$PWD/admin.properties
            {self._localize(commands)}"""
        return control(action, self.directory, f"bash -ec {shlex.quote(script)}")

    def _localize(self, text: str) -> str:
        """Remove the other nodes and their replicas, and replace this node's address."""
        text = re.sub(r",(\d@)?kafka[23]\.example\.com:\d+", "", text)
        text = re.sub(r"(factor|replicas|isr)=\d", r"\1=1", text)
        return re.sub(r"(kafka1\.example\.com|\ba):", "127.0.0.1:", text).replace(":9092", f":{self._port}")

    def _copy_checkout(self) -> None:
        """Copy the source, the wheels that pip would download, and the certificates."""
        with tempfile.TemporaryDirectory() as extra:
            platforms = [f"--platform=manylinux{each}_x86_64" for each in ("2014", "_2_28", "_2_34")]
            download = f"pip download -q --python-version=3.13 --only-binary=:all: -d {extra}/wheels".split()
            subprocess.check_call(
                [sys.executable, "-m", *download, *platforms, ".[auth]", "hatchling"], cwd=DOCS.parent
            )
            certificates = create_certificates(f"{extra}/tls")
            Path(certificates.broker).rename(f"{extra}/node.pem")
            Path(certificates.ca).rename(f"{extra}/trusted.pem")
            names = subprocess.check_output(
                ["git", "ls-files", "-co", "--exclude-standard", ":!tests"], cwd=DOCS.parent
            )
            archive = subprocess.check_output(["tar", "-cT-", "-C", extra, "."], input=names, cwd=DOCS.parent)
        control("chroot", self.directory, "mkdir checkout && tar -x -C checkout", stdin=archive)

    def install(self) -> None:
        """Run the first step on the disk of the stopped guest, because pip is very slow under emulation."""
        self._copy_checkout()
        self.shell(blocks((DOCS / "cluster/production.md").read_text(), "sh")[0], action="chroot")
        self.shell(blocks(INSTALLATION_STEPS[0], "sh")[0], action="chroot")
        settings = (DOCS / "deploy/server.properties").read_text() + EXTRA_SETTINGS
        self.shell(f"echo {shlex.quote(settings)} > docs/deploy/server.properties", action="chroot")

    def set_up(self) -> None:
        """Run the remaining steps in the running guest."""
        for step in INSTALLATION_STEPS[1:]:
            if "/health" in step:
                self.wait_until_healthy()  # Under emulation, the step's own retries may not be enough.
            output = self.shell(blocks(step, "sh")[0])
            assert output == "".join(blocks(step, "text")), f"{step}\n{output}"

    def follow(self, page: str, title: str) -> None:
        for _, command, expected in steps_of(page, title):
            output = self.shell(command)
            assert matches(expected, output), f"{command}\n{output}"

    def wait_until_healthy(self) -> None:
        self.shell("curl -sf --retry 200 --retry-delay 3 --retry-all-errors localhost:9308/health")

    def client_settings(self) -> dict[str, str]:
        return {
            "bootstrap.servers": f"127.0.0.1:{self._port}",
            "security.protocol": "SASL_SSL",
            "ssl.ca.pem": self.shell("cat trusted.pem"),
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": "admin",
            "sasl.password": re.findall(r'password="(\w+)"', self.shell("cat admin.properties"))[0],
            "log_level": "0",
        }
