"""A new data directory is hidden from Git, and `serve` and `cluster` refuse each other's directory."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from pykbroker.base.machine.files import DiskFiles
from pykbroker.config.data_directory import ignored_by_git, reject_broker_directory, reject_cluster_directory
from pykbroker.config.paths import DEFAULT_DATA_DIR, layout_of
from pykbroker.errors import ExitCode
from tests.support.processes.process import ENVIRON, PYKBROKER
from tests.support.waiting import DEADLINE_S

LISTEN = "--listen=127.0.0.1:0"
STORE = ["zk/version-2/log.1"]
OF_SERVE = ["log/meta.properties", "log/orders-0/0.log"]
OF_CLUSTER = ["0/log/meta.properties", "1/log/meta.properties", "1/log/orders-0/0.log"]


@contextmanager
def running(folder: Path, *arguments: str) -> Iterator[None]:
    command = [*PYKBROKER, *arguments, "--ready-fd=1"]
    with subprocess.Popen(command, cwd=folder, env=ENVIRON, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout is not None
            assert process.stdout.readline()
            yield
        finally:
            process.terminate()
            process.communicate()


def create_files(folder: Path, names: list[str]) -> None:
    for name in names:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).touch()


@pytest.mark.slower(keep=2)
@pytest.mark.parametrize(
    ("arguments", "name"),
    [
        (["serve", LISTEN], "pykbroker-data"),
        (["zookeeper", LISTEN], "pykbroker-data"),
        (["cluster", "1", LISTEN], "pykbroker-cluster"),
        (["dev", "--port=0", "--data-dir=data"], "data"),
    ],
)
def test_new_directory_has_one_gitignore(tmp_path: Path, arguments: list[str], name: str) -> None:
    with running(tmp_path, *arguments):
        (found,) = tmp_path.rglob(".gitignore")
        assert found.parent == tmp_path / name
        assert "*" in found.read_text().splitlines()


def test_existing_directory_gets_no_gitignore(tmp_path: Path) -> None:
    with running(tmp_path, "cluster", "1", LISTEN, "--data-dir=."):
        assert [*tmp_path.rglob(".gitignore")] == []


def test_failed_start_leaves_no_directory_with_only_a_gitignore(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="failed"), ignored_by_git(DiskFiles(), str(tmp_path / "data")):
        raise ValueError("failed")
    assert [*tmp_path.iterdir()] == []


@pytest.mark.parametrize(
    ("names", "arguments", "advice"),
    [
        (OF_SERVE, ["cluster", LISTEN], "`pykbroker serve`"),
        (OF_CLUSTER, ["serve", LISTEN], "`pykbroker cluster 2`"),
        (OF_CLUSTER, ["dev", "--port=0"], "`pykbroker cluster 2`"),
    ],
)
def test_directory_of_the_other_command_is_refused(
    tmp_path: Path, names: list[str], arguments: list[str], advice: str
) -> None:
    create_files(tmp_path, names + STORE)
    before = sorted(tmp_path.rglob("*"))
    command = [*PYKBROKER, *arguments, f"--data-dir={tmp_path}"]
    done = subprocess.run(command, env=ENVIRON, capture_output=True, text=True, timeout=DEADLINE_S)
    assert done.returncode == ExitCode.CONFIG
    assert advice in done.stderr
    assert sorted(tmp_path.rglob("*")) == before


@pytest.mark.parametrize(
    "names",
    [
        pytest.param(OF_SERVE + OF_CLUSTER + STORE, id="used by both"),
        pytest.param(OF_SERVE, id="broker whose metadata is elsewhere"),
        pytest.param(OF_CLUSTER, id="cluster whose metadata is elsewhere"),
        pytest.param(OF_SERVE[:1] + STORE, id="broker without topics"),
        pytest.param(OF_CLUSTER[:2] + STORE, id="cluster without topics"),
    ],
)
def test_directory_without_hidden_topics_is_accepted(tmp_path: Path, names: list[str]) -> None:
    create_files(tmp_path, names)
    reject_cluster_directory(DiskFiles(), str(tmp_path))
    reject_broker_directory(DiskFiles(), str(tmp_path), 3)


def test_one_broker_of_a_cluster_can_be_served(tmp_path: Path) -> None:
    create_files(tmp_path, OF_CLUSTER + STORE)
    reject_cluster_directory(DiskFiles(), str(tmp_path / "1"))


def test_deleted_working_directory_has_no_default_layout(tmp_path, monkeypatch):
    """A server with absolute paths must start there."""
    folder = tmp_path / "gone"
    folder.mkdir()
    monkeypatch.chdir(folder)
    folder.rmdir()
    assert layout_of(DEFAULT_DATA_DIR) is None
    assert layout_of(str(tmp_path)).store_dir == str(tmp_path / "zk")
