"""Links and mount points are recognized, but not the directories within them."""

import io
import sys

import pytest

from pykbroker.base.machine import mounts
from pykbroker.base.machine.files import DiskFiles

is_link_or_mount = DiskFiles().is_link_or_mount


def test_ordinary_directory_is_neither(tmp_path):
    (tmp_path / "t-0").mkdir()
    assert not is_link_or_mount(f"{tmp_path}/t-0")


@pytest.mark.skipif(sys.platform == "win32", reason="Windows needs a privilege for symbolic links")
def test_only_the_link_itself_counts(tmp_path):
    (tmp_path / "disk/t-0").mkdir(parents=True)
    (tmp_path / "link").symlink_to(tmp_path / "disk")
    assert is_link_or_mount(f"{tmp_path}/link")
    assert not is_link_or_mount(f"{tmp_path}/link/t-0")


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux lists its mounts in a file")
def test_mount_points_include_a_bind_mount_within_one_file_system(monkeypatch):
    assert is_link_or_mount("/proc")
    listed = b"36 35 98:0 /other /my\\040logs/t-0 rw,noatime - ext4 /dev/root rw\n"
    monkeypatch.setattr(mounts, "open", lambda *_: io.BytesIO(listed), raising=False)
    assert is_link_or_mount("/my logs/t-0")
    assert not is_link_or_mount("/my logs/t-1")
