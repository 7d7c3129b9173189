"""Shows what a plan does, and checks that the disks accept its copies."""

from __future__ import annotations

import sys
from collections import Counter, defaultdict
from collections.abc import Sequence

from pykbroker.base.text.words import format_bytes, pluralize
from pykbroker.cli.common.tables import print_rows
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.log_dir_requests import LogDirs, replica_sizes, usable_log_dirs
from pykbroker.tools.reassignment.plans import how_to_uncordon
from pykbroker.tools.reassignment.replica_placement import Assignment
from pykbroker.tools.reassignment.snapshot import Disks, Snapshot

MAX_PERCENT_OF_FREE_SPACE = 90
"""The rest is left for the records that producers write during the copy."""
COLUMNS = "replicas", "new_replicas", "leaders", "new_leaders", "bytes", "new_bytes", "bytes_to_copy"


def print_preview(snapshot: Snapshot, disks: Disks, moves: Assignment, output: str) -> None:
    """Print each broker's replicas, leaders and bytes, now and after the moves and a preferred election."""
    columns: dict[str, Counter[int]] = {name: Counter() for name in COLUMNS}
    for partition, state in snapshot.partitions.items():
        target = moves.get(partition, state.replicas)
        size = disks.size(partition, state)
        columns["replicas"].update(state.holders)
        columns["new_replicas"].update(target)
        if state.leader is not None:
            columns["leaders"][state.leader] += 1
            columns["new_leaders"][target[0] if target[0] in snapshot.brokers else state.leader] += 1
        columns["bytes"].update(dict.fromkeys(state.holders, size))
        columns["new_bytes"].update(dict.fromkeys(target, size))
    copies = copies_by_broker(snapshot, disks, moves)
    columns["bytes_to_copy"].update({broker: sum(sizes) for broker, sizes in copies.items()})

    rows = []
    for broker in sorted({*snapshot.brokers, *snapshot.down_brokers()}):
        row: dict[str, object] = {"broker": broker, "rack": snapshot.racks.get(broker)}
        for name, column in columns.items():
            is_formatted = "bytes" in name and output != "json"
            row[name] = format_bytes(column[broker]) if is_formatted else column[broker]
        rows.append(row)
    print_rows(rows, output)
    sys.stdout.flush()  # The moves that follow may take hours.

    if moves:
        print_notice(
            f"The plan reassigns {pluralize(len(moves), 'partition')}, and copies"
            f" {pluralize(sum(map(len, copies.values())), 'replica')} with {format_bytes(columns['bytes_to_copy'].total())}."
        )


def print_moves(snapshot: Snapshot, moves: Assignment, output: str) -> None:
    """Print the replicas of each partition that gets a new target."""
    current = snapshot.assignment
    rows = [
        {"topic": topic, "partition": index, "now": current[topic, index], "new": target}
        for (topic, index), target in moves.items()
        if target != current[topic, index]
    ]
    print_rows(rows, output)
    sys.stdout.flush()


def require_uncordoned_destinations(snapshot: Snapshot, disks: Disks, moves: Assignment) -> None:
    """Refuse to start a copy that the controller would reject."""
    for partition, target in moves.items():
        for broker in disks.cordoned:
            if broker in target and broker not in snapshot.partitions[partition].brokers:
                raise CommandError(
                    f"broker {broker} is cordoned; {how_to_uncordon(broker).removesuffix('.')}"
                )


def require_free_space(snapshot: Snapshot, disks: Disks, moves: Assignment) -> None:
    """Refuse moves that would fill a disk. Replicas that leave it do not count, because they may leave last."""
    for broker, sizes in sorted(copies_by_broker(snapshot, disks, moves).items()):
        if broker not in disks.log_dirs or broker in disks.cordoned:
            continue  # It is the destination of an earlier reassignment only.
        log_dirs = usable_log_dirs(disks.log_dirs[broker])
        if not log_dirs:
            raise CommandError(f"broker {broker} has no working log directory; repair its disk, or drain it")
        for log_dir, needed in zip(log_dirs, bytes_per_log_dir(log_dirs, sizes), strict=True):
            if log_dir.usable_bytes < 0:
                print_notice(
                    f"Broker {broker} does not report the free space of {log_dir.log_dir}; check it yourself."
                )
            elif 100 * needed > MAX_PERCENT_OF_FREE_SPACE * log_dir.usable_bytes:
                cordoned = [each.log_dir for each in disks.log_dirs[broker] if each.is_cordoned]
                raise CommandError(
                    f"the plan would fill {log_dir.log_dir} on broker {broker}: it copies {format_bytes(needed)} there,"
                    f" and {format_bytes(log_dir.usable_bytes)} are free; free some space, add a disk or a broker, or"
                    f" plan without that disk: `pykbroker config set broker {broker}"
                    f" cordoned.log.dirs={','.join([*cordoned, log_dir.log_dir])}`"
                )


def copies_by_broker(snapshot: Snapshot, disks: Disks, moves: Assignment) -> dict[int, list[int]]:
    """Return the bytes of each copy that a broker receives, in the order of the moves."""
    copies = defaultdict(list)
    for partition, target in moves.items():
        state = snapshot.partitions[partition]
        for broker in state.destinations(target):
            copies[broker].append(disks.missing_bytes(partition, state, broker))
    return copies


def bytes_per_log_dir(log_dirs: LogDirs, sizes: Sequence[int]) -> list[int]:
    """Predict where new replicas go: a broker puts each one into the directory that has the fewest."""
    counts = [len(replica_sizes([log_dir])) for log_dir in log_dirs]
    needed = [0] * len(log_dirs)
    for size in sizes:
        emptiest = counts.index(min(counts))
        counts[emptiest] += 1
        needed[emptiest] += size
    return needed
