"""Helpers for clusters in which pykbroker and Apache Kafka 3.9 share one `pykbroker zookeeper`."""

from __future__ import annotations

import os
import signal
from collections.abc import Mapping
from pathlib import Path

import trio

from tests.support.processes.process import ServerProcess
from tests.support.zk.process_ensemble import open_session
from zk.errors import NoNode


def start_zookeeper(work_dir: Path) -> ServerProcess:
    return ServerProcess(work_dir / "zookeeper", "--tick-ms", "500", command="zookeeper").start()


def force_controller(zookeeper: ServerProcess, broker_id: int, pids: Mapping[int, int]) -> None:
    """Make a broker the controller in a single election, by pausing the others. `pids` has all brokers' process IDs.

    After several elections in a row, Kafka brokers initialize concurrently, and the last one fails on
    a conflict at /feature.
    """
    others = [pid for each, pid in pids.items() if each != broker_id]
    try:
        for pid in others:
            os.kill(pid, signal.SIGSTOP)
        trio.run(_delete_other_controllers, zookeeper, broker_id)
    finally:
        for pid in others:
            os.kill(pid, signal.SIGCONT)


async def _delete_other_controllers(zookeeper: ServerProcess, broker_id: int) -> None:
    """Delete /controller until this broker owns it."""
    async with open_session(zookeeper.bootstrap) as store:
        while True:
            changed = trio.Event()
            if await store.exists("/controller", lambda _, changed=changed: changed.set()) is None:
                await changed.wait()
                continue
            try:
                data, _ = await store.get("/controller")
                if f'"brokerid":{broker_id},'.encode() in (data or b""):
                    break
                await store.delete("/controller")
            except NoNode:
                continue
