"""The memory of the machine or container, and the default memory limit that follows from it."""

from __future__ import annotations

import pytest

from pykbroker.base.machine import memory
from pykbroker.config.broker import BrokerConfig

MIB, GIB = 1 << 20, 1 << 30
SETTING = "queued.max.request.bytes"


@pytest.mark.parametrize(
    ("membership", "files", "limits"),
    [
        ("0::/\n", {"memory.max": "536870912\n"}, [512 * MIB]),
        ("0::/a/b\n", {"a/b/memory.max": "max\n", "a/memory.max": "1000\n"}, [1000]),
        (
            "0::/a/b\n",
            {"a/b/memory.max": "2000\n", "a/memory.max": "1000\n", "c/memory.max": "5"},
            [2000, 1000],
        ),
        ("5:cpu:/x\n4:blkio,memory:/docker/a\n0::/\n", {"memory/memory.limit_in_bytes": "3000\n"}, [3000]),
        (None, {}, []),
    ],
    ids=["container", "limited slice", "nested", "version 1", "no cgroups"],
)
def test_cgroup_limits(membership, files, limits, tmp_path):
    if membership is not None:
        (tmp_path / "membership").write_text(membership)
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert list(memory.cgroup_limits(str(tmp_path / "membership"), str(tmp_path))) == limits


@pytest.mark.parametrize(
    ("physical", "limits", "usable"), [(8, [2, 4], 2), (8, [2**63], 8), (None, [4], 4), (None, [], None)]
)
def test_lowest_size_applies(physical, limits, usable, monkeypatch):
    monkeypatch.setattr(memory, "physical_memory_bytes", lambda: physical)
    monkeypatch.setattr(memory, "cgroup_limits", lambda *_: iter(limits))
    assert memory.usable_memory_bytes.__wrapped__() == usable


def test_physical_memory_is_known():
    assert memory.physical_memory_bytes() > 64 * MIB


@pytest.mark.parametrize(
    ("usable", "limit"), [(64 * GIB, GIB), (2 * GIB, 512 * MIB), (256 * MIB, 128 * MIB), (None, 128 * MIB)]
)
def test_default_limit_follows_the_memory_and_is_described(usable, limit, monkeypatch):
    monkeypatch.setattr("pykbroker.config.broker.usable_memory_bytes", lambda: usable)
    assert BrokerConfig().integer(SETTING) == limit
    assert [entry.value for entry in BrokerConfig().describe([SETTING])] == [str(limit)]
    assert BrokerConfig({SETTING: str(8 * GIB)}).integer(SETTING) == 8 * GIB
