"""`EmbeddedStore` keeps acknowledged writes when its process is killed."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from pykbroker.base.machine.files import DiskFiles
from tests.support.clocks import TickingClock
from tests.support.paths import ROOT
from zk.embedded import EmbeddedStore
from zk.errors import (
    DirectoryInUse,
)

WRITER = """
import sys, time, trio
from pykbroker.base.machine.files import DiskFiles
from zk.embedded import EmbeddedStore
async def main():
    store = EmbeddedStore.open(sys.argv[1], now_ms=lambda: time.time_ns() // 1_000_000, files=DiskFiles())
    await store.create("/e", ephemeral=True)
    while True:
        print(await store.create("/n", sequential=True), flush=True)
trio.run(main)
"""


async def test_acknowledged_writes_survive_kill_9(tmp_path: Path) -> None:
    directory = str(tmp_path / "zk")
    with subprocess.Popen(  # noqa: ASYNC220 - nothing else runs in this test
        [sys.executable, "-c", WRITER, directory], stdout=subprocess.PIPE, cwd=ROOT
    ) as writer:
        assert writer.stdout is not None
        acknowledged = [writer.stdout.readline() for _ in range(30)]
        with pytest.raises(DirectoryInUse):
            EmbeddedStore.open(directory, now_ms=TickingClock(), files=DiskFiles())
        writer.kill()
        acknowledged += writer.stdout.read().splitlines(keepends=True)
    store = EmbeddedStore.open(directory, now_ms=TickingClock(), files=DiskFiles())
    names, _ = await store.children("/")
    assert {line.decode().strip()[1:] for line in acknowledged if line.endswith(b"\n")} <= set(names)
    assert "e" not in names
    assert len(store.database.ended_sessions) == 1
    await store.close()
