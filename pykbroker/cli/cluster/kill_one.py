"""`pykbroker cluster --kill-one`: kill a broker on a key press, and time the leader failover."""

from __future__ import annotations

from collections.abc import Sequence

import trio

from pykbroker.base.processes.children import Child
from pykbroker.base.processes.ready_notification import print_status
from pykbroker.base.processes.standard_streams import read_stdin
from pykbroker.base.text.words import pluralize
from pykbroker.cli.cluster.member import ClusterProcess, LineReader
from pykbroker.cli.cluster.view import POLL_INTERVAL_S, ClusterView
from wire.messages.metadata import MetadataResponse


async def kill_on_demand(members: Sequence[ClusterProcess], view: ClusterView) -> None:
    print_status("Press Enter to kill the controller, or type a broker ID and Enter to kill that broker")
    lines = LineReader(read_stdin)
    while (line := await lines.next()) is not None:
        broker_id = line.strip() or str(await view.wait_for_controller())
        victim = next((each for each in members if str(each.id) == broker_id), None)
        if victim is None or victim.process is None or len(members) == 1:
            print_status(f"Cannot kill broker {broker_id[:20]!r}: it does not exist, or it is the only one")
            continue
        await kill(victim, victim.process, view)


async def kill(victim: ClusterProcess, process: Child, view: ClusterView) -> None:
    led = leader_epochs(await view.metadata_without(victim), victim.id)
    start_time = trio.current_time()
    process.kill()
    print_status(f"Killed broker {victim.id}, which led {pluralize(len(led), 'partition')}")
    while led.items() & leader_epochs(await view.metadata_without(victim)).items():  # noqa: ASYNC110 - polls another process
        await trio.sleep(POLL_INTERVAL_S)
    print_status(f"Its partitions have new leaders after {trio.current_time() - start_time:.1f} s")


def leader_epochs(metadata: MetadataResponse, leader: int | None = None) -> dict[tuple[str, int], int]:
    """Return the leader epoch of each partition, or only of those that `leader` leads."""
    return {
        (topic.name or "", each.partition_index): each.leader_epoch
        for topic in metadata.topics
        for each in topic.partitions
        if leader is None or each.leader_id == leader
    }
