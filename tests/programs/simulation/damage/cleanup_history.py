"""One history with several repairs, during which compaction or retention keeps changing all replicas.

Each broker compacts at its own speed, so a repaired log can be more compacted than the source of its next repair. In each
round one replica is marked, a second may have damage that no scan finds yet, and the third is intact. None of the manual's
obstacles then holds, so the repair must end, and sooner than retention would remove the damage.
"""

from __future__ import annotations

import sys
from contextlib import suppress
from functools import partial

import trio

from tests.programs.simulation.damage.history import KINDS, RECOVERY_S, SETTLE_S, STEPS, outcome
from tests.programs.simulation.damage.repair_history import RepairHistory
from tests.programs.simulation.run_context import BROKERS, TOPIC
from tests.programs.simulation.runs import fix_hash_seed
from tests.programs.simulation.seeded_histories import main
from tests.support.batches import records_in
from tests.support.world import damage
from tests.support.world.admin import BROKER, alter_config
from wire.records.batch import HEADER_SIZE
from wire.records.record import Record, build_batch

SCAN_RATE = "pykbroker.log.scan.bytes.per.second"
CLEANER_BACKOFFS_MS = (500, 500, 8000, 10**8)
RETAINED_RECORDS = 240  # of about 100 bytes each
WRITE_INTERVAL_S = 0.5
REPAIR_TIMEOUT_S = 70  # Retention needs 120 s to replace the log, and copying it takes 12 s.


class CleanupHistory(RepairHistory):
    settings = RepairHistory.settings | {
        SCAN_RATE: "0",
        "log.cleaner.backoff.ms": "500",
        "replica.alter.log.dirs.io.max.bytes.per.second": "2000",
    }

    def __init__(self, cluster, rng, timeline):
        super().__init__(cluster, rng, timeline)
        self.is_compacted = rng.random() < 0.75
        self.written = {}  # the key and the value of each acknowledged offset
        self.has_hot_keys = False

    async def run(self):
        rng = self.rng
        await self.fill()
        rounds = rng.randint(2, 3)
        for _ in range(rounds):
            if self.is_compacted:
                await self.write_in_several_epochs()
            if self.victim is None or rng.random() < 0.3:
                self.victim = rng.choice(BROKERS)
            await self.damage_replicas()
            for step in rng.choices((*STEPS, "cut_power_in_repair"), k=rng.choice((0, 0, 1, 2))):
                self.log(step)
                await getattr(self, step)()
            await self.wait_for_repair()
            await self.repair_the_rest()
        return f"{'compaction' if self.is_compacted else 'retention'}, {rounds} rounds"

    async def fill(self):
        settings = self.draw_topic_settings()
        if self.is_compacted:
            settings |= {
                "cleanup.policy": "compact",
                "min.cleanable.dirty.ratio": "0",
                "delete.retention.ms": "1",
            }
        else:
            settings["retention.bytes"] = str(RETAINED_RECORDS * 100)
        await self.cluster.create_topic(TOPIC, settings=settings)
        for _ in range(10 if self.is_compacted else RETAINED_RECORDS + 20):
            await self.write()

    async def write(self):
        """Write without a producer ID, because compaction keeps the last batch of each producer."""
        cluster = self.cluster
        rng = self.rng
        number = len(self.values)
        key = b"hot%d" % rng.randrange(3) if self.has_hot_keys else b"%04d" % number
        is_tombstone = self.has_hot_keys and rng.random() < 0.2
        value = None if is_tombstone else b"<write %04d>" % number + b"." * 16
        batch = build_batch([Record(0, 0, key, value)])
        with trio.move_on_after(RECOVERY_S):
            while True:
                with suppress(OSError, trio.BrokenResourceError):
                    row = await cluster.send_batch(await cluster.leader(TOPIC), TOPIC, batch)
                    if not row.error_code:
                        self.values.append(value)
                        self.written[row.base_offset] = key, value
                        return
                await trio.sleep(0.1)
        raise AssertionError(f"writes have stopped: {cluster.describe(TOPIC)}")

    async def configure(self, node, name, value):
        self.log(f"node {node}: {name}={value}")
        assert await alter_config(self.cluster, node, BROKER, str(node), name, str(value)) == 0

    async def write_in_several_epochs(self):
        cluster = self.cluster
        rng = self.rng
        for node in BROKERS:
            await self.configure(node, "log.cleaner.backoff.ms", rng.choice(CLEANER_BACKOFFS_MS))
        for _ in range(rng.randint(1, 3)):
            await cluster.wait_until_in_sync(TOPIC)
            node = await cluster.leader(TOPIC)
            self.log(f"stop: node {node}")
            await cluster.stop(node)
            await cluster.start(node)
            self.has_hot_keys = rng.random() < 0.75
            for _ in range(rng.randint(5, 14)):
                await self.write()

    async def damage_replicas(self):
        cluster = self.cluster
        rng = self.rng
        await self.write()
        await self.flush_replicas()
        was_clean = await self.take_down(self.victim)
        self.apply_damage(rng.choice(KINDS), was_clean)
        if rng.random() < 0.5:
            node = rng.choice(cluster.others(self.victim))
            path = rng.choice(damage.segment_files(cluster, node, TOPIC)[:-1])
            self.log(f"unnoticed flipped bit on node {node}: {path}")
            damage.flip_bit(cluster.host(node).disk, path, rng.randrange(HEADER_SIZE - 20, HEADER_SIZE))
        await cluster.start(self.victim)
        replicas = cluster.brokers[self.victim].replicas
        await cluster.wait_until(lambda: replicas.get(TOPIC, 0) is not None)
        partition = replicas.partition(TOPIC, 0)
        offsets = [partition.log_end_offset - 1, *rng.choice(([], [partition.log_start_offset]))]
        for offset in offsets:
            replicas.damaged.mark(partition, offset, "the history says so")

    async def wait_for_repair(self):
        cluster = self.cluster
        await cluster.wait_until_in_sync(TOPIC)
        deadline = trio.current_time() + REPAIR_TIMEOUT_S
        while damage.markers(cluster, self.victim, TOPIC):
            obstacles = cluster.brokers[self.victim].replicas.damaged.obstacles()
            assert trio.current_time() < deadline, f"node {self.victim} is not repaired: {obstacles}"
            # New records would let compaction remove what blocks a repair.
            if not self.is_compacted:
                await self.write()
            await trio.sleep(WRITE_INTERVAL_S)

    async def repair_the_rest(self):
        """Let the scan find the unnoticed damage, check all replicas, and remove their quarantine files."""
        cluster = self.cluster
        for node in BROKERS:
            await self.configure(node, SCAN_RATE, 1 << 30)
        await trio.sleep(SETTLE_S)
        await self.check_repaired()
        for node in BROKERS:
            await self.configure(node, SCAN_RATE, 0)
            for path in damage.log_files(cluster, node, TOPIC):
                if path.endswith(".cut"):
                    cluster.host(node).disk.unlink(path)

    def check_healthy(self, node):
        cluster = self.cluster
        assert not damage.markers(cluster, node, TOPIC), f"node {node} has a marker"
        data = b"".join(map(cluster.host(node).disk.read, damage.segment_files(cluster, node, TOPIC)))
        stored = {record.offset: (record.key, record.value) for record in records_in(data)}
        changed = [offset for offset in stored if self.written.get(offset, stored[offset]) != stored[offset]]
        assert not changed, f"node {node} has other records at the offsets {changed}"
        if self.is_compacted:
            differences = table_of(stored).items() ^ table_of(self.written).items()
            assert not differences, f"node {node} lacks or should lack {sorted(differences)}"
        else:
            first_retained = max(self.written) + 1 - RETAINED_RECORDS
            lost = [offset for offset in self.written if offset >= first_retained and offset not in stored]
            assert not lost, f"node {node} lacks the offsets {lost}"


def table_of(records):
    latest = dict(records.values())
    return {key: value for key, value in latest.items() if value is not None}


if __name__ == "__main__":
    fix_hash_seed()
    sys.exit(main(__spec__.name, __doc__, partial(outcome, history=CleanupHistory)))
