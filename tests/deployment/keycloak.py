"""Follow the Keycloak recipe of docs/broker/security.md as it is written. `make test-deployment` runs this."""

import os
import re
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

import pytest

from tests.support.paths import ROOT
from tests.support.processes.doc_examples import DOCS, blocks
from tests.support.processes.hosts import isolated
from tests.support.processes.process import ENVIRON
from tests.support.waiting import eventually

VERSION = "26.4.0"
DOWNLOADS = ROOT / "build/deployment"


@pytest.fixture
def archive():
    path = DOWNLOADS / f"keycloak-quarkus-dist-{VERSION}.tar.gz"
    if not path.exists():
        artifact = f"-Dartifact=org.keycloak:keycloak-quarkus-dist:{VERSION}:tar.gz"
        subprocess.run(
            ["mvn", "-q", "dependency:copy", artifact, f"-DoutputDirectory={DOWNLOADS}"], check=True
        )
    return path


def responds(url):
    with suppress(OSError), build_opener(ProxyHandler({})).open(url, timeout=10):
        return True
    return False


@pytest.mark.timeout(1800)
@isolated
def test_recipe_works_as_written(tmp_path, archive, monkeypatch):
    page = (DOCS / "broker/security.md").read_text()
    recipe = re.search(r"^## Enable OAuth with Keycloak.*?(?=^## )", page, re.M | re.S)[0]
    for name, content in re.findall(r"this\s+as\s+`([\w.]+)`:\s+```properties\n(.*?)```", recipe, re.S):
        (tmp_path / name).write_text(content)
    subprocess.run(["tar", "--extract", "--no-same-owner", "--file", archive], cwd=tmp_path, check=True)
    programs = [str(tmp_path / f"keycloak-{VERSION}/bin"), str(Path(sys.executable).parent), ENVIRON["PATH"]]
    environ = ENVIRON | {
        "PATH": os.pathsep.join(programs),
        "JAVA_TOOL_OPTIONS": f"-XX:TieredStopAtLevel=1 -Duser.home={tmp_path}",
    }
    certificates, keycloak, realm, serve, commands = blocks(recipe, "sh")

    def run(script):
        done = subprocess.run(
            ["bash", "-ec", script], cwd=tmp_path, env=environ, capture_output=True, text=True
        )
        assert done.returncode == 0, done.stderr
        return done.stdout + done.stderr

    monkeypatch.setattr("tests.support.waiting.DEADLINE_S", 900)  # Keycloak starts slowly.
    with ExitStack() as servers:

        def start(script, url):
            server = servers.enter_context(
                subprocess.Popen(["bash", "-c", script], cwd=tmp_path, env=environ)
            )
            servers.callback(server.terminate)
            eventually(lambda: server.poll() is not None or responds(url))

        run(certificates)
        start(keycloak, "http://localhost:8080/realms/master")
        run(realm)
        start(serve, "http://localhost:9308/health")
        assert run(commands) == blocks(recipe, "text")[0]
        (tmp_path / "program.py").write_text(blocks(recipe, "python")[0])
        run("python program.py")
        assert (
            run("pykbroker consume orders --stop-at-end --command-config client.properties").count("a book")
            == 2
        )
