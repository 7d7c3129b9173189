"""Where `pykbroker export` writes: nothing half looks whole, and nothing but files is replaced."""

from __future__ import annotations

import os
import stat
from pathlib import Path

import pytest

from pykbroker.cli.record_files.atomic_files import atomic_paths
from pykbroker.client.errors import CommandError
from pykbroker.log.log_names import parse_log_name


def test_a_pipe_stays_one(tmp_path: Path) -> None:
    path = str(tmp_path / "pipe")
    os.mkfifo(path)
    reader = os.open(path, os.O_RDWR)
    with atomic_paths(path) as (target,), open(target, "wb") as file:
        file.write(b"a book")
    assert os.read(reader, 100) == b"a book"
    os.close(reader)
    assert stat.S_ISFIFO(os.stat(path).st_mode)


def test_a_link_stays_one(tmp_path: Path) -> None:
    (tmp_path / "link").symlink_to(tmp_path / "file")
    with atomic_paths(str(tmp_path / "link")) as (target,):
        Path(target).write_text("a book")
    assert (tmp_path / "link").is_symlink()
    assert (tmp_path / "file").read_text() == "a book"


def test_what_a_killed_export_leaves_is_no_log(tmp_path: Path) -> None:
    """People copy all of the directory into a broker's."""
    with atomic_paths(str(tmp_path / ("x" * 249 + "-0"))) as (beside,):
        os.mkdir(beside)
        assert parse_log_name(os.path.basename(beside)) is None
        assert not [*tmp_path.glob("[!.]*")]


def test_some_partitions_do_not_look_like_all(tmp_path: Path) -> None:
    def export() -> None:
        with atomic_paths(str(tmp_path / "orders-0"), str(tmp_path / "orders-1")) as beside:
            for each in beside:
                os.mkdir(each)
            (tmp_path / "orders-1" / "of-somebody-else").mkdir(parents=True)

    with pytest.raises(CommandError, match="not empty"):
        export()
    assert os.listdir(tmp_path) == ["orders-1"]
