"""Real `QuorumVoter`s on seven simulated hosts, with the checks that hold whatever their settings say.

Each host has a client that writes only through that host, so a second quorum shows. The checks are:

1. An epoch is established once, and its leader has every write that was acknowledged in an earlier epoch.
2. No voter discards committed metadata, diverges, or logs an internal error.
"""

from __future__ import annotations

import logging
import random
from contextlib import suppress
from itertools import count
from unittest.mock import patch

import trio

from pykbroker.config.broker import BrokerConfig
from pykbroker.config.kraft_quorum import VOTERS, parse_voters, plan_quorum_role
from pykbroker.errors import StartError
from pykbroker.server.cluster.controller_network import ControllerNetwork
from pykbroker.server.cluster.voter import QuorumVoter
from pykbroker.server.cluster.voter_membership import ids_of
from pykbroker.testing.simulated.world import MemoryWorld
from tests.programs.simulation.runs import logging_to
from tests.programs.simulation.timeline import Timeline
from tests.programs.simulation.watchdog import run_with_watchdog
from tests.support.world.pausing import PROCESS
from tests.support.zk.durability import ObservedDisk
from zk.client import ClientStore
from zk.ensemble.term import Term
from zk.errors import SessionExpired, ZkError

NODE_IDS = range(1, 8)
DIRECTORY = "/zk"
SETTLE_S = 55.0  # Enough for a second attempt.


def voters_text(node_ids):
    return ",".join(f"{each}@n{each}:9093" for each in node_ids)


class Node:
    """A dedicated controller.

    Attributes:
        settings: The value of controller.quorum.voters in its file.
        voter: None while it is down.
        replica: That of its last run, or None if its disk is empty.
        refusal: Why its last start failed.
    """

    def __init__(self, quorum, node_id):
        self.id = node_id
        self.host = quorum.world.host(f"n{node_id}")
        self.host.kill(ObservedDisk())
        self.settings = ""
        self.cluster_id = "cluster"
        self.voter = None
        self.replica = None
        self.refusal = ""
        self._quorum = quorum
        self._scope = trio.CancelScope()

    @property
    def configured(self):
        return ids_of(parse_voters(VOTERS, self.settings))

    @property
    def running(self):
        return () if self.voter is None else ids_of(self.voter.voters)

    @property
    def change(self):
        return self.voter.status().change

    @property
    def is_intact(self):
        return self.replica is not None and self.replica.database.storage.is_member

    def is_member_of(self, node_ids):
        return self.running == node_ids and not self.replica.is_provisional

    def start(self):
        if self.voter is not None or self.id not in self.configured:
            return

        async def read_voters():
            return parse_voters(VOTERS, self.settings)

        config = BrokerConfig(
            {"broker.id": str(self.id), "process.roles": "controller", VOTERS: self.settings}
        )
        plan = plan_quorum_role(config)._replace(read_voters=read_voters)
        network = ControllerNetwork(config, plan, self.host.world)
        network.bind()
        try:
            self.voter = QuorumVoter(config, network, DIRECTORY, self.host.world, self.cluster_id)
        except StartError as error:
            network.close()
            self.refusal = str(error)
            return
        self.refusal = ""
        self.replica = self.voter.replica
        self.host.disk.before = lambda kind: self._quorum.before_file_operation(self, kind)
        self.host.disk.before_rename = lambda path: self._quorum.before_rename(self, path)
        self._scope = trio.CancelScope()
        self._quorum.nursery.start_soon(self._run, self.voter, self._scope)

    async def _run(self, voter, scope):
        PROCESS.set(self.host.name)
        try:
            with scope, suppress(StartError):
                await voter.run()
        except Exception:
            # A killed process finds its sockets closed.
            if self.voter is voter:
                raise
        if self.voter is voter:
            self.kill()

    def kill(self, power_cut_rng=None):
        self.host.disk.before = lambda kind: None
        self.host.disk.before_rename = lambda path: None
        if power_cut_rng is None:
            self.host.kill()
        else:
            self.host.crash(power_cut_rng)
        self.voter = None
        self._scope.cancel()

    def erase(self):
        self._quorum.note(f"erase {self.id}")
        self.kill()
        self.host.kill(ObservedDisk())
        self.replica = None


class Quorum(logging.Handler):
    """The nodes, their clients and the checks.

    Attributes:
        before_file_operation, before_rename: Hooks that can inject a fault, called with the node.
        acknowledged: The epoch of each acknowledged write, by its path.
        records: What the nodes have logged, from the level INFO on.
    """

    def __init__(self, seed, timeline=None):
        super().__init__()
        self.rng = rng = random.Random(seed)
        latency_s = rng.choice((0.002, 0.02, 0.1))
        disk_s = rng.choice((0.002, 0.02, 0.05))
        self.world = MemoryWorld(
            seed, lambda *_: latency_s * rng.random() ** 2, lambda _: disk_s * rng.random() ** 2
        )
        self.nodes = {each: Node(self, each) for each in NODE_IDS}
        self.before_file_operation = lambda node, kind: None
        self.before_rename = lambda node, path: None
        self.write_pause_s = 1.0
        self.acknowledged = {}
        self.records = []
        self.nursery = None
        self._timeline = timeline or Timeline()
        self._first_paths = {}  # The znodes with which each epoch began.
        self._violations = []

    def run(self, scenario):
        """Run `scenario(quorum)`, and then the checks."""
        start_serving = Term._start_serving

        def observe(term, epoch):
            if term.leader is not None:
                if epoch in self._first_paths:
                    self._violations.append(f"epoch {epoch} was established twice")
                self._first_paths[epoch] = set(term._replica.database.tree.nodes)
            start_serving(term, epoch)

        async def main():
            async with trio.open_nursery() as self.nursery:
                for node in self.nodes.values():
                    self.nursery.start_soon(self._write, node)
                await scenario(self)
                self.check()
                self.nursery.cancel_scope.cancel()

        with patch.object(Term, "_start_serving", observe), logging_to(self):
            run_with_watchdog(self.world, main)

    def note(self, text):
        self._timeline.add(trio.current_time(), f"--- {text}")

    def emit(self, record):
        self._timeline.emit(record)
        self.records.append(record)
        message = record.getMessage()
        if record.exc_info or "has diverged" in message or "Discarding committed" in message:
            self._violations.append(f"{message} {record.exc_info or ''}")

    def logged(self, text="", level=logging.INFO):
        messages = [each.getMessage() for each in self.records if each.levelno >= level]
        return [each for each in messages if text in each]

    def check(self):
        for epoch, paths in self._first_paths.items():
            lost = [path for path, at in self.acknowledged.items() if at < epoch and path not in paths]
            assert not lost, f"unsafe: the leader of epoch {epoch} lacks {len(lost)} acknowledged writes"
        assert not self._violations, f"unsafe: {self._violations[0]}"

    async def _write(self, node):
        while node.voter is None:  # noqa: ASYNC110
            await trio.sleep(1)
        world = self.world.host("client").world
        client = ClientStore(
            f"n{node.id}:9093",
            timeout_ms=6000,
            random_bytes=world.clock.random_bytes,
            connect=world.network.connect,
        )
        self.nursery.start_soon(client.run)
        for number in count():
            await trio.sleep(self.write_pause_s * (0.5 + self.rng.random()))
            try:
                path = await client.create(f"/{node.id}-{number}")
                self.acknowledged[path] = client.last_zxid >> 32
            except SessionExpired:
                await client.renew()
            except ZkError:
                pass

    # -- what an operator and the network can do

    def edit(self, voters, nodes=None):
        """Put a list into the settings of its voters, or of some nodes, and start those that are down."""
        for each in nodes or voters:
            self.note(f"edit {each}: {voters}")
            self.nodes[each].settings = voters_text(voters)
            self.nodes[each].start()

    def are_members(self, voters):
        return all(self.nodes[each].is_member_of(voters) for each in voters)

    async def settle(self, voters):
        """Give a list to all of its voters, and return whether they become full members."""
        self.edit(voters)
        with trio.move_on_after(SETTLE_S):
            await self.until(lambda: self.are_members(voters), interval_s=0.5)
        self.check()
        return self.are_members(voters)

    async def until(self, condition, interval_s=0.01):
        with trio.fail_after(10 * SETTLE_S):
            while not condition():  # noqa: ASYNC110
                await trio.sleep(interval_s)

    def cut_power(self, node):
        self.note(f"power cut {node.id}")
        node.kill(self.rng)

    def separate(self, side, others):
        self.note(f"separate {sorted(side)} from {sorted(others)}")
        for one in side:
            for other in others:
                self.world.network.cut(f"n{one}", f"n{other}")
