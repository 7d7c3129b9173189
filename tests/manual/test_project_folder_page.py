"""The example project passes its tests, and the steps of its page work."""

import json
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from pykbroker.testing import Broker
from tests.support.cli.fixtures import run_plain
from tests.support.paths import ROOT

__all__ = ["run_plain"]
pytest_plugins = ["pytester"]

PAGE = (ROOT / "docs/tools/project-folder.md").read_text()
PYKBROKER = [sys.executable, "-m", "pykbroker"]


@pytest.fixture
def project(pytester: pytest.Pytester) -> Path:
    shutil.copytree(ROOT / "docs/example-project", pytester.path, dirs_exist_ok=True)
    return pytester.path


def page_command(start: str) -> list[str]:
    (line,) = [line for line in PAGE.splitlines() if line.startswith(f"    pykbroker {start}")]
    return shlex.split(line)[1:]


def test_page_shows_the_files_of_the_project(project):
    for name in ("kafka/topics.toml", "kafka/orders.jsonl", "pytest.ini"):
        assert (project / name).read_text() in PAGE


@pytest.mark.slower
def test_tests_of_the_project_pass_with_every_fixture(project, pytester, monkeypatch):
    with open("kafka/orders.jsonl", "a") as file:
        file.write('{"key": "9", "value": {"id": 9, "cents": 0}, "timestamp": "2019-05-01T10:00:00Z"}\n')
    pytester.makepyfile(
        test_fixtures="""
        import pytest

        @pytest.mark.kafka(sasl="PLAIN", tls=True)
        def test_own_broker(kafka_broker):
            assert len(kafka_broker.records("orders", decoded=True)) == 3

        def test_cluster(kafka_cluster):
            assert len(kafka_cluster.records("orders", decoded=True)) == len(kafka_cluster.replicas("orders")) == 3
        """
    )
    result = pytester.runpytest_subprocess("-p", "no:hypothesispytest", "test_fixtures.py")
    result.assert_outcomes(passed=2, warnings=0)
    result.stdout.fnmatch_lines(["kafka_records: Topic orders gets retention.ms=-1 instead of 2592000000, *"])

    shutil.copy(ROOT / "docs/example-project/kafka/orders.jsonl", "kafka")
    monkeypatch.chdir("kafka")  # The option's path is relative to pytest.ini.
    result = pytester.runpytest_subprocess("-p", "no:hypothesispytest", str(project / "shop_test.py"))
    result.assert_outcomes(passed=2, warnings=0)


def test_run_starts_the_registry_and_restores_the_folder_at_a_reset(project):
    script = f"""
import os, subprocess, urllib.request as web
consume = [*{PYKBROKER}, "consume", "orders", "--stop-at-end", "--schema-registry", os.environ["SCHEMA_REGISTRY_URL"]]
subprocess.run(consume, check=True)
subjects = os.environ["SCHEMA_REGISTRY_URL"] + "/subjects"
web.urlopen(web.Request(subjects + "/orders-value", method="DELETE"))
web.urlopen(web.Request(os.environ["PYKBROKER_CONTROL_URL"] + "/reset", b"{{}}", {{"Content-Type": "application/json"}}))
assert web.urlopen(subjects).read().strip() == b'["orders-value"]'
subprocess.run(consume, check=True)
"""
    words = [*PYKBROKER, "run", "--records", "kafka/", "--control", "--", sys.executable, "-c", script]
    done = subprocess.run(words, capture_output=True, text=True, check=True)
    assert sorted(json.loads(line)["id"] for line in done.stdout.splitlines()) == [7, 7, 8, 8]
    assert "WARNING" not in done.stderr


def test_colleague_gets_the_exported_state(project, run_plain):
    with Broker() as broker:
        broker.produce("other", 1, schema=write(project / "_other.avsc", '"long"'))  # It takes the ID 1.
        access = [
            "--bootstrap-server",
            broker.bootstrap_servers,
            "--schema-registry",
            broker.schema_registry_url,
        ]
        codes = [
            run_plain("apply", "kafka/", "--fit-replicas", each, *access).code
            for each in ("--check", "--yes", "--check")
        ]
        assert codes == [1, 0, 0]
        broker.produce("orders", {"id": 42, "cents": 5}, encoded=True)
        assert run_plain(*page_command("export"), "--yes", *access).code == 0

    options = page_command("dev --records kafka/ --reencode")[1:]
    script = 'exec "$@" consume orders --stop-at-end --schema-registry "$SCHEMA_REGISTRY_URL"'
    words = [*PYKBROKER, "run", *options, "--", "sh", "-c", script, "sh", *PYKBROKER]
    assert subprocess.run(words, capture_output=True, text=True).stdout == '{"id": 42, "cents": 5}\n'


def write(path: Path, text: str) -> Path:
    path.write_text(text)
    return path
