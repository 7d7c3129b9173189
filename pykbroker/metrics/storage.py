"""The metrics of the disks and of the metadata quorum, which brokers and controller-only nodes both report."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from pykbroker.metrics.exposition import Family, gauge, labels
from pykbroker.server.cluster.quorum_status import LEADER, QuorumStatus
from zk.ensemble.node_ids import format_ids, is_addresses_only

if TYPE_CHECKING:
    from pykbroker.base.machine.world import World


class DiskSpace:
    """Reports the size and the free space of the disk of each directory. A missing directory is omitted."""

    def __init__(self, world: World, directories: Sequence[str]) -> None:
        self._world, self._directories = world, directories

    def _measure(self) -> dict[str, tuple[int, int]]:
        found = {}
        for path in self._directories:
            with suppress(OSError):
                found[labels(path=path)] = self._world.files.space(path)
        return found

    async def collect(self) -> list[Family]:
        found = (await self._world.threads.run(self._measure)).items()
        return [
            gauge(
                "pykbroker_disk_size_bytes",
                "Size of the directory's disk.",
                [(at, size) for at, (size, _) in found],
            ),
            gauge(
                "pykbroker_disk_free_bytes",
                "Free space on the directory's disk.",
                [(at, free) for at, (_, free) in found],
            ),
        ]


def quorum_metrics(status: QuorumStatus) -> Iterator[Family]:
    """Yield a voter's metrics, under the names of Kafka's raft-metrics where it has them."""
    name = "kafka_server_raftmetrics"
    yield gauge(
        f"{name}_current_state",
        "Always 1, labelled with the voter's state.",
        [(labels(current_state=status.state), 1)],
    )
    yield gauge(f"{name}_current_leader", "Node ID of the quorum's leader, or -1.", status.leader_id)
    yield gauge(f"{name}_current_epoch", "The voter's latest quorum epoch.", status.epoch)
    yield gauge(
        f"{name}_high_watermark", "End of the committed part of the metadata log.", status.committed_zxid + 1
    )
    yield gauge(f"{name}_log_end_offset", "End of the voter's metadata log.", status.last_zxid + 1)
    change = status.change
    if change is not None and not is_addresses_only(change.target):
        lists = labels(
            voters=format_ids(change.previous if change.is_pending else change.target),
            pending_voters=format_ids(change.target if change.is_pending else ()),
            waiting_for=format_ids(change.waiting_for if change.is_pending else ()),
        )
        yield gauge(
            "pykbroker_quorum_voter_change_pending",
            "1 while a change of the voters is pending on this voter, with both lists and the nodes that it waits for.",
            [(lists, int(change.is_pending))],
        )
    if status.state == LEADER:
        yield gauge(
            f"{name}_number_of_voters", "Number of voters. Only the leader reports it.", len(status.voters)
        )
        yield gauge(
            "pykbroker_quorum_voters_out_of_sync",
            "Number of voters that do not count towards a majority now. Only the leader reports it.",
            sum(not each.is_in_sync for each in status.voters),
        )
