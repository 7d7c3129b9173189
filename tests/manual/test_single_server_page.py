"""The installation of single-server.md works, and so do the procedures that the page links to."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from pykbroker.base.tls.dev_certificates import create_certificates
from tests.support.processes.doc_examples import blocks
from tests.support.processes.procedures import numbered_steps, section
from tests.support.processes.systemd_nodes import WAIT_UNTIL_HEALTHY, SystemdNodes, needs_linux_tools

NODE = 1


def commands_of(page: str, title: str) -> str:
    return blocks(section(page, title), "sh")[0]


def follow(machines: SystemdNodes, step: str) -> None:
    (commands,) = blocks(step, "sh")
    commands = re.sub(r",kafka[23]\.example\.com:9092", "", commands)
    assert machines.shell(commands, NODE) == "".join(blocks(step, "text"))
    machines.exports += "".join(re.findall(r"(?m)^export .*\n", machines.localize(commands, NODE)))


@pytest.mark.slower
@needs_linux_tools
def test_one_server_is_installed_measured_backed_up_and_restored(tmp_path: Path) -> None:
    machines = SystemdNodes(tmp_path)
    certificates = create_certificates(str(tmp_path / "tls"))
    machines.distribute(certificates.broker, "node.pem")
    machines.distribute(certificates.ca, "trusted.pem")
    _, configure, start, check_health, create_admin, create_topic = numbered_steps(
        "production.md", "Install with systemd"
    )
    try:
        machines.shell(commands_of("production.md", "Deploy a production cluster with systemd"), NODE)
        follow(machines, configure)
        machines.shell(commands_of("single-server.md", "Install"), NODE)
        for step in start, check_health, create_admin, create_topic:
            follow(machines, step)

        assert " ms 50th" in machines.shell(commands_of("single-server.md", "What a flush costs"), NODE)

        machines.shell("pykbroker produce orders first", NODE)
        machines.shell("pykbroker group reset readers --topic orders --to earliest --execute", NODE)
        machines.shell("pykbroker backup backup --keep 30d", NODE)

        machines.shell(f"systemctl stop; rm -r data; systemctl start; {WAIT_UNTIL_HEALTHY}", NODE)
        machines.exports = ""
        follow(machines, create_admin)
        follow(machines, create_topic)
        machines.shell("pykbroker restore backup", NODE)
        assert machines.shell("pykbroker consume orders --stop-at-end", NODE) == "first\n"
        assert "readers" in machines.shell("pykbroker lag readers", NODE)
        assert not re.findall(r".*(?: ERROR |Traceback|Ignoring).*", machines.journal(NODE))
    finally:
        machines.kill()
