"""Run the examples of docs/security.md as they are written, each with three clients."""

from __future__ import annotations

import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from pykbroker_conformance.harness.fetched import Unavailable
from pykbroker_conformance.reference.kafka import QUICK_START, ApacheKafka, jars, java_command
from tests.broker.process import ENVIRON, Serve

PAGE = Path(__file__).parents[2] / "docs" / "security.md"
ADDRESS = "localhost:9092"
SECTIONS = re.findall(r"^## (.*?)\n(.*?)(?=^## |\Z)", PAGE.read_text(), re.MULTILINE | re.DOTALL)
RECIPES = [(title, text) for title, text in SECTIONS if "```properties" in text]
assert RECIPES


def blocks(recipe: str, language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```$", recipe, re.MULTILINE | re.DOTALL)


def run(folder: Path, *command: str) -> str:
    done = subprocess.run(command, cwd=folder, env=ENVIRON, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr[-2000:]
    return done.stdout


@pytest.mark.parametrize(("name", "recipe"), RECIPES, ids=[name for name, _ in RECIPES])
def test_recipe(tmp_path: Path, name: str, recipe: str, thorough: bool) -> None:
    run(tmp_path, sys.executable, "-m", "pykbroker", "tls", "dev", "tls")
    server, client = blocks(recipe, "properties")
    (tmp_path / "server.properties").write_text(server.replace(ADDRESS, "localhost:0"))
    broker = Serve(tmp_path, "--config", "server.properties", default_options=False).start()
    try:
        address = f"localhost:{broker.address[1]}"
        (tmp_path / "client.properties").write_text(client)
        (tmp_path / "admin.properties").write_text(client.replace("reader", "admin"))
        for line in "".join(blocks(recipe, "sh")).splitlines():
            words = line.removeprefix("pykbroker ").split()
            run(tmp_path, sys.executable, "-m", "pykbroker", *words, "--bootstrap-server", address)
        programs = blocks(recipe, "python")
        assert programs
        for program in programs:
            run(tmp_path, sys.executable, "-c", program.replace(ADDRESS, address))
        written = sum('("orders", "a book")' in each or '("orders", b"a book")' in each for each in programs)
        if thorough:
            assert end_by_java(tmp_path, address) == f"orders:0:{written}"
    finally:
        assert broker.signal(signal.SIGTERM) == 0


def end_by_java(folder: Path, address: str) -> str:
    """Return the topic's end offset according to Kafka's GetOffsetShell."""
    try:
        found = jars(ApacheKafka.artifact)
    except Unavailable as reason:
        pytest.skip(f"without the Java client: {reason}")
    given = f"--bootstrap-server {address} --topic orders --command-config client.properties".split()
    return run(
        folder, *java_command(found, QUICK_START, "org.apache.kafka.tools.GetOffsetShell", *given)
    ).strip()
