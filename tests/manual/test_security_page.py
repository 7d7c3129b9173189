"""Follow each recipe of docs/broker/security.md as it is written, using nothing from another section.

test_kerberos_pages.py follows the one that needs a KDC, and tests/deployment/keycloak.py the one that needs Keycloak.
"""

from __future__ import annotations

import re
import signal
import sys
from pathlib import Path

import pytest

from pykbroker_conformance.harness.fetched import Unavailable
from pykbroker_conformance.reference.kafka import QUICK_START, ApacheKafka, jars, java_command
from tests.support.processes.doc_examples import DOCS, blocks, check_output, commands_in
from tests.support.processes.process import PYKBROKER, ServerProcess

PAGE = DOCS / "broker/security.md"
ADDRESS = "localhost:9092"
SECTIONS = re.findall(r"^## (.*?)\n(.*?)(?=^## |\Z)", PAGE.read_text(), re.MULTILINE | re.DOTALL)
RECIPES = {
    title: text
    for title, text in SECTIONS
    if "```properties" in text and not re.search("Kerberos|Keycloak", title)
}
assert RECIPES
SAVED_FILE = r"this\s+as\s+`([\w.]+)`:\s+```properties\n(.*?)```"


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("recipe", RECIPES.values(), ids=list(RECIPES))
def test_recipe_works_as_written(tmp_path: Path, recipe: str) -> None:
    files = dict(re.findall(SAVED_FILE, recipe, re.DOTALL))
    for name, content in files.items():
        (tmp_path / name).write_text(content.replace(ADDRESS, "localhost:0"))
    certificates, (serve, *options), *commands = commands_in(recipe)
    assert serve == "serve"
    check_output(tmp_path, *PYKBROKER, *certificates)
    broker = ServerProcess(tmp_path, *options, default_options=False).start()
    try:
        address = f"localhost:{broker.address[1]}"
        for command in commands:
            check_output(tmp_path, *PYKBROKER, *command, "--bootstrap-server", address)
        programs = blocks(recipe, "python")
        assert programs
        for program in programs:
            check_output(tmp_path, sys.executable, "-c", program.replace(ADDRESS, address))
        (client,) = files.keys() - {"server.properties"}
        produced = len(re.findall(r'orders(?:",)? b?"a book"', recipe))
        assert end_offset_from_java(tmp_path, address, client) == f"orders:0:{produced}"
    finally:
        assert broker.signal(signal.SIGTERM) == 0


def end_offset_from_java(folder: Path, address: str, config: str) -> str:
    """Return the topic's end offset according to Kafka's GetOffsetShell."""
    try:
        found = jars(ApacheKafka.artifact)
    except Unavailable as reason:
        pytest.skip(f"without the Java client: {reason}")
    given = f"--bootstrap-server {address} --topic orders --command-config {config}".split()
    return check_output(
        folder, *java_command(found, QUICK_START, "org.apache.kafka.tools.GetOffsetShell", *given)
    ).strip()
