"""One history in which the brokers find and repair damage by themselves, while other faults interrupt them.

Up to three replicas are damaged, but each segment stays intact on one. In some histories the scan also reports damage in
every segment. In the end all replicas must have every acknowledged record, and no marker or unfinished copy.
"""

from __future__ import annotations

import sys
from contextlib import nullcontext, suppress
from functools import partial
from itertools import count

import trio

from tests.programs.simulation.damage.history import KINDS, SETTLE_S, STEPS, History, outcome
from tests.programs.simulation.run_context import BROKERS, TOPIC
from tests.programs.simulation.runs import fix_hash_seed
from tests.programs.simulation.seeded_histories import main
from tests.support.world import damage
from tests.support.world.client import consume

REPAIR_S = 200


class RepairHistory(History):
    settings = {
        "pykbroker.log.scan.interval.ms": "3000",
        "replica.alter.log.dirs.io.max.bytes.per.second": "1000",
    }

    async def run(self):
        cluster = self.cluster
        rng = self.rng
        await self.fill()
        sealed = {node: damage.segment_files(cluster, node, TOPIC)[:-1] for node in BROKERS}
        was_clean = await self.take_down(self.victim)
        kind = rng.choice(KINDS)
        self.apply_damage(kind, was_clean)
        others = rng.sample(cluster.others(self.victim), rng.randrange(3))
        for node, number in zip(others, rng.sample(range(3), len(others)), strict=True):
            self.corrupt(node, sealed[node][number])
        has_false_findings = rng.random() < 0.25
        with damage.false_findings() if has_false_findings else nullcontext():
            await cluster.start(self.victim)
            for step in rng.choices((*STEPS, *["cut_power_in_repair"] * 6), k=rng.randint(1, 4)):
                self.log(step)
                await getattr(self, step)()
        await self.settle()
        await self.check_repaired()

        for node in BROKERS:
            cluster.kill(node, rng)
        await cluster.start(*BROKERS)
        await self.settle()
        await self.elect()
        await self.check_repaired()
        async with await cluster.connect(await cluster.leader(TOPIC)) as client:
            assert await consume(client, TOPIC) == self.values, "the leader returns other records"
        return f"{kind}, {1 + len(others)} damaged" + (", false findings" if has_false_findings else "")

    def corrupt(self, node, path):
        disk = self.cluster.host(node).disk
        position = self.rng.randrange(len(disk.read(path)))
        self.log(f"flipped bit on node {node}: {path}, byte {position}")
        damage.flip_bit(disk, path, position, 1 << self.rng.randrange(8))

    async def cut_power_in_repair(self):
        """Cut a node's power after a random number of its repair's disk operations, or at its switch."""
        cluster = self.cluster

        def repairing():
            return [node for node, broker in cluster.brokers.items() if broker.log_dirs.moves]

        with suppress(trio.TooSlowError):
            await cluster.wait_until(repairing, 15)
        if not repairing():
            return
        node = repairing()[0]
        move = cluster.brokers[node].log_dirs.moves[TOPIC, 0]
        disk = cluster.host(node).disk
        operations = count()
        last_operation = self.rng.randrange(300)
        is_due = trio.Event()

        def before(_kind):
            if next(operations) == last_operation or move.renamed_path is not None:
                is_due.set()

        disk.before = before
        with trio.move_on_after(15):
            await is_due.wait()
        disk.before = lambda _kind: None
        self.log(f"power cut: node {node}")
        cluster.kill(node, self.rng)
        await self.write()
        await cluster.start(node)

    async def check_repaired(self):
        cluster = self.cluster
        # Two passes of the scan must end without a marker.
        with trio.move_on_after(REPAIR_S):
            quiet_s = 0
            while quiet_s < 3 * SETTLE_S:
                await trio.sleep(0.5)
                is_marked = any(damage.markers(cluster, node, TOPIC) for node in BROKERS)
                quiet_s = 0 if is_marked else quiet_s + 0.5
        for node in BROKERS:
            obstacles = cluster.brokers[node].replicas.damaged.obstacles()
            assert not obstacles, f"node {node} is not repaired: {obstacles}"
            self.check_healthy(node)
            copies = [path for path in cluster.host(node).disk.names if "-future/" in path]
            assert not copies, f"node {node} has an unfinished copy: {copies}"


if __name__ == "__main__":
    fix_hash_seed()
    sys.exit(main(__spec__.name, __doc__, partial(outcome, history=RepairHistory)))
