"""A random history of changes of the voters, under faults.

A careless operator edits the lists one by one, restarts nodes, takes changes back, begins the next change too early, and
lets removed voters run. The faults are power cuts (mostly during an admission), failed file operations, partitions, one-way
links and lost disks. In addition to the checks of quorum.py:

1. Once the faults end, the operator can complete the last change or take it back. After a lost disk, the voters may refuse
   both. They must then ask for `pykbroker recover`, and that must lose no acknowledged write.
2. A last change without faults then completes, and so does the replacement of a disk.
"""

from __future__ import annotations

import errno
from collections import Counter

import trio

from pykbroker.server.cluster.broker_stores import open_database
from pykbroker.testing.simulated.disk import failure
from tests.programs.simulation.runs import reason
from tests.programs.simulation.seeded_histories import Outcome
from tests.programs.simulation.voters.quorum import DIRECTORY, NODE_IDS, Quorum, voters_text
from zk.ensemble.voter_set import read_voter_set
from zk.storage import MEMBERSHIP_NAME

DURATION_S = 50.0


class History:
    def __init__(self, quorum):
        self.counts = Counter()
        self._quorum = quorum
        self._nodes = quorum.nodes
        self._rng = quorum.rng
        first = tuple(range(1, self._rng.choice((2, 3, 3, 3, 3, 5)) + 1))
        self._edited = [first]  # The lists that the operator has written.
        self._admitted = [first]  # The lists in which a voter was admitted.
        self._admission_fault_rate = 0.0
        self._emptied = None  # The last voter that lost its disk.
        self._down_until = {}

    async def run(self, quorum):
        quorum.before_rename = self._before_rename
        assert await quorum.settle(self._edited[0])

        quorum.write_pause_s = 0.6
        quorum.before_file_operation = self._before_file_operation
        self._admission_fault_rate = self._rng.choice((0, 0.2, 0.4))
        with trio.move_on_after(DURATION_S):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._operate)
                nursery.start_soon(self._inject_faults)
                nursery.start_soon(self._restart_nodes)
        quorum.write_pause_s = 5.0
        quorum.before_file_operation = lambda node, kind: None
        self._admission_fault_rate = 0.0
        self._heal()
        quorum.check()

        if not await self._finish_change():
            await self._recover()
        voters = self._next_list(self._admitted[-1])
        for each in {*voters} - {*self._admitted[-1]}:
            self._nodes[each].erase()
        assert await quorum.settle(voters), f"the last change, to {voters}, did not complete"
        self._nodes[self._rng.choice(voters)].erase()
        assert await quorum.settle(voters), "a voter with a new disk was not admitted"

    def _latest_node(self):
        with_data = [each for each in self._nodes.values() if each.replica is not None]
        return max(with_data, key=lambda each: (each.replica.current_epoch, each.replica.last_zxid))

    async def _finish_change(self):
        """Complete a recorded change, or else return to the last list."""
        for node in self._nodes.values():
            # A restart ends the pause after a failed attempt. The other nodes must recover without one.
            if node.voter is not None and "formed no quorum" in node.change.obstacle:
                node.kill()
            node.start()
            if node.refusal and node.id not in self._admitted[-1]:
                node.erase()
        await trio.sleep(3)

        # A change can still be recorded while the operator tries another list.
        tried = []
        while untried := [each for each in self._lists_to_try() if each not in tried]:
            tried.append(untried[0])
            if await self._quorum.settle(untried[0]):
                self._admitted.append(untried[0])
                return True
        return False

    def _lists_to_try(self):
        bound = [each.running for each in self._nodes.values() if each.voter and each.change.is_bound]
        latest = read_voter_set(self._latest_node().replica.database.tree).node_ids
        return [*bound[:1], latest, self._admitted[-1]]

    async def _recover(self):
        """Do to the metadata what `pykbroker recover` and the growth of a single node do."""
        assert self.counts["lost disks"], "no list formed a quorum, although no disk was lost"
        assert self._quorum.logged("`pykbroker recover --config FILE`"), (
            "no list formed a quorum, and none said why"
        )
        self.counts["recoveries"] += 1
        survivor = self._latest_node()
        others = [each for each in self._nodes.values() if each is not survivor]
        for node in others:
            node.erase()
            node.settings = ""
        survivor.kill()
        await open_database(DIRECTORY, survivor.host.world, "always").close()
        voters = tuple(sorted(each.id for each in (survivor, *others[:2])))
        assert await self._quorum.settle(voters), "the recovered node did not grow into a quorum"
        self._admitted.append(voters)

    # -- the operator

    def _next_list(self, base):
        rng = self._rng
        others = [each for each in NODE_IDS if each not in base]
        while True:
            removed = rng.sample(base, min(rng.choice((0, 1, 1, 2)), (len(base) - 1) // 2))
            added = rng.sample(others, rng.choice((0, 1, 1, 2, 2)))
            voters = tuple(sorted({*base, *added} - {*removed}))
            if voters != base and 2 <= len(voters) <= 5:
                return voters

    def _has_data(self, voters, without=None):
        """A list of empty voters is a new cluster, which nothing can tell from a mistake."""
        return any(self._nodes[each].is_intact and self._nodes[each] is not without for each in voters)

    async def _operate(self):
        rng = self._rng
        while True:
            choice = rng.random()
            if choice < 0.25 and len(self._edited) > 1:
                voters = rng.choice(self._edited[-3:-1])
            else:
                voters = self._next_list(self._edited[-1] if choice < 0.45 else self._admitted[-1])
            if self._has_data(voters):
                self._edited.append(voters)
                await self._roll_out(voters)
            await trio.sleep(rng.choice((3, 6, 10)) * (0.3 + rng.random()))

    async def _roll_out(self, voters):
        rng = self._rng
        pause_s = rng.choice((0, 0.3, 3))
        forgotten = rng.random() < 0.15
        for each in rng.sample(voters, len(voters) - forgotten):
            await trio.sleep(pause_s * rng.random())
            if self._has_data(voters):
                self._quorum.note(f"edit {each}: {voters}")
                self._nodes[each].settings = voters_text(voters)
                if rng.random() < 0.25:
                    self._nodes[each].kill()

    async def _restart_nodes(self):
        while True:
            await trio.sleep(0.3)
            for node in self._nodes.values():
                if trio.current_time() >= self._down_until.get(node.id, 0) and self._rng.random() < 0.6:
                    node.start()

    # -- faults

    def _cut_power(self, node):
        self.counts["power cuts"] += 1
        self._down_until[node.id] = trio.current_time() + self._rng.choice((0, 0, 1, 6)) * self._rng.random()
        self._quorum.cut_power(node)

    def _before_file_operation(self, node, kind):
        if self._rng.random() < (0.006 if node.replica.is_provisional else 0.0005):
            if self._rng.random() < 0.3:
                raise failure(errno.EMFILE if kind.startswith("open") else errno.EIO)
            self._cut_power(node)

    def _before_rename(self, node, path):
        if not path.endswith(MEMBERSHIP_NAME):
            return
        voters = node.running
        if self._rng.random() >= self._admission_fault_rate:
            if voters != self._admitted[-1]:
                self.counts["changes"] += 1
                self._admitted.append(voters)
            return
        self.counts["interrupted admissions"] += 1
        self._cut_power(node)
        previous = next((each for each in reversed(self._admitted) if each != voters), ())
        # The operator believes that the change has failed.
        if node.id in previous and self._rng.random() < 0.7:
            self._quorum.note(f"edit {node.id}: {previous}")
            node.settings = voters_text(previous)

    def _lose_disk(self, node):
        """Lose one disk at a time, and only while every other voter has its data."""
        voters = self._admitted[-1]
        are_others_intact = all(self._nodes[each].is_intact for each in voters if each != node.id)
        has_recovered = self._emptied is None or self._emptied.is_intact
        lists = [*(each.configured for each in self._nodes.values() if each.settings), *self._edited[-2:]]
        if are_others_intact and has_recovered and all(self._has_data(each, node) for each in lists):
            self.counts["lost disks"] += 1
            if node.id in voters:
                self._emptied = node
            node.erase()

    def _isolate(self, node):
        self._quorum.separate({node.id}, {*NODE_IDS} - {node.id})

    def _split(self, node):
        side = {node.id, *self._rng.sample(NODE_IDS, 2)}
        self._quorum.separate(side, {*NODE_IDS} - side)

    def _block_one_way(self, node):
        other = self._rng.choice([each for each in NODE_IDS if each != node.id])
        self._quorum.note(f"block {node.id} to {other}")
        self._quorum.world.network.block_connections(f"n{node.id}", f"n{other}")

    def _cut_all_power(self, _):
        for node in self._nodes.values():
            self._cut_power(node)

    def _heal(self, _=None):
        self._quorum.note("heal")
        self._quorum.world.network.heal()

    async def _inject_faults(self):
        rng = self._rng
        weights = {
            self._cut_power: 2,
            self._cut_all_power: 0.4,
            self._isolate: 1.5,
            self._split: 1,
            self._block_one_way: 1,
            self._heal: 6,
            self._lose_disk: rng.choice((0, 1, 3)),
        }
        pause_s = rng.choice((1.5, 3, 8))
        while True:
            await trio.sleep(pause_s * rng.random())
            (fault,) = rng.choices(list(weights), list(weights.values()))
            fault(self._nodes[rng.choice(self._edited[-1] + self._admitted[-1])])


def outcome(seed, timeline=None):
    quorum = Quorum(seed, timeline)
    history = History(quorum)
    try:
        quorum.run(history.run)
    except Exception as error:
        return Outcome(seed, "", reason(error))
    counts = {"writes": len(quorum.acknowledged), **history.counts}
    return Outcome(seed, ", ".join(f"{number} {name}" for name, number in counts.items()))
