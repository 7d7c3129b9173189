"""`pykbroker export` writes atomically: partial output never looks complete, and only regular files are replaced."""

from __future__ import annotations

import os
import stat
from pathlib import Path

import pytest

from pykbroker.log.directories.log_names import parse_log_name
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.record_files.atomic_files import atomic_paths


def test_named_pipe_is_written_to_and_not_replaced(tmp_path: Path) -> None:
    path = str(tmp_path / "pipe")
    os.mkfifo(path)
    reader = os.open(path, os.O_RDWR)
    with atomic_paths(path) as (target,), open(target, "wb") as file:
        file.write(b"a book")
    assert os.read(reader, 100) == b"a book"
    os.close(reader)
    assert stat.S_ISFIFO(os.stat(path).st_mode)


def test_symbolic_link_is_followed_and_not_replaced(tmp_path: Path) -> None:
    (tmp_path / "link").symlink_to(tmp_path / "file")
    with atomic_paths(str(tmp_path / "link")) as (target,):
        Path(target).write_text("a book")
    assert (tmp_path / "link").is_symlink()
    assert (tmp_path / "file").read_text() == "a book"


def test_temporary_directory_is_not_a_valid_log_name(tmp_path: Path) -> None:
    """Users copy the whole export directory into a broker's log directory, even after a killed export."""
    with atomic_paths(str(tmp_path / ("x" * 249 + "-0"))) as (temporary,):
        os.mkdir(temporary)
        assert parse_log_name(os.path.basename(temporary)) is None
        assert not [*tmp_path.glob("[!.]*")]


def test_failure_in_one_partition_publishes_none(tmp_path: Path) -> None:
    def export() -> None:
        with atomic_paths(str(tmp_path / "orders-0"), str(tmp_path / "orders-1")) as temporary:
            for each in temporary:
                os.mkdir(each)
            (tmp_path / "orders-1" / "of-somebody-else").mkdir(parents=True)

    with pytest.raises(CommandError, match="not empty"):
        export()
    assert os.listdir(tmp_path) == ["orders-1"]


@pytest.mark.skipif(not hasattr(os, "chown"), reason="needs POSIX")
@pytest.mark.parametrize("mode", [0o600, 0o640, 0o400])
def test_replacement_is_never_more_readable_than_the_file(tmp_path: Path, mode: int) -> None:
    path = tmp_path / "orders.jsonl"
    path.write_text("old")
    path.chmod(mode)
    with atomic_paths(str(path)) as (temporary,):
        Path(temporary).write_text("new")
        assert os.stat(temporary).st_mode & 0o077 == 0
    assert (path.read_text(), path.stat().st_mode & 0o777) == ("new", mode)
