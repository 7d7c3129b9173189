"""Random histories of a simulated ensemble, with clients that read and write through all servers.

The faults are power cuts and kills between any two file operations; power cuts of all servers; failed file operations;
full and stalled disks; network partitions; links that fail in one direction; slow, failing and stale lookups; reset
connections; elections with arbitrary results; and, for KRaft-style voters, wrong cluster IDs, replaced or restored disks
and damaged logs. Latencies and timeouts differ between seeds and between servers.

In addition to zab_invariants.py, each history checks what clients see:

1. After a `sync`, a client sees every write that was acknowledged to any client before.
2. No server lets a client write without permission, or applies a part of a failed multi.
3. While only one server has faulty links, the others commit a write within a bound.
4. Once the faults end, all servers serve the same tree, with everything that was acknowledged or read.
5. All servers then report the same leader, and a follower whose tree is corrupted in memory gets the leader's again.
"""

from __future__ import annotations

import errno
import random
import socket
from contextlib import suppress
from unittest.mock import patch

import trio

from pykbroker.testing.simulated.disk import MemoryDisk, failure
from pykbroker.testing.simulated.sockets import MemoryTransport
from pykbroker.testing.simulated.world import MemoryWorld
from tests.programs.simulation.watchdog import run_with_watchdog
from tests.support.zk.simulated_ensemble import (
    ONE_WAY_FAULTS,
    TIMEOUTS,
    Ensemble,
    Server,
    damage_log,
    ensemble_in,
)
from zk.client import ClientStore
from zk.data import READ_ACL_UNSAFE, KeeperState
from zk.ensemble import replica
from zk.ensemble.digest import DigestedNodes
from zk.ensemble.packets import PeerState
from zk.errors import ConnectionLoss, MultiError, NoAuth, SessionExpired, StorageError, ZkError
from zk.operations import Create, Delete

DURATION_S = 40.0
PROGRESS_ROUNDS = 3
PROGRESS_BOUND_S = 11.0  # A broker's session timeout and two seconds.
STALL_S = 8.0
CLUSTER_ID = "cluster"
CACHED_TXNS = 3, 20, 1_000  # With a small cache, followers get snapshots.


def run(seed: int) -> History:
    """Run the history of a seed. A violation raises AssertionError or TooSlowError, possibly in an exception group."""
    rng = random.Random(seed)
    latency_s, disk_s = rng.choice((0.002, 0.02, 0.1)), rng.choice((0.002, 0.02, 0.1))
    stalled: set[str] = set()
    world = MemoryWorld(
        seed,
        lambda start, end: latency_s * rng.random() ** 2,
        lambda host: (STALL_S if host in stalled else disk_s) * rng.random() ** 2,
    )

    async def main() -> History:
        size, snapshot_every = (5, 3, 3, 4)[seed % 4], rng.choice((5, 30, 1_000))
        async with ensemble_in(
            world, size=size, has_provisional=seed % 8 > 3, snapshot_every=snapshot_every
        ) as ensemble:
            history = History(ensemble, rng, stalled)
            await history.run()
        return history

    with patch.object(replica, "CACHED_TXNS", CACHED_TXNS[seed % len(CACHED_TXNS)]):
        return run_with_watchdog(world, main)


class History:
    """One run. A disk is slow while the name of its host is in `stalled`."""

    def __init__(self, ensemble: Ensemble, rng: random.Random, stalled: set[str]) -> None:
        self.ensemble, self.rng, self._stalled = ensemble, rng, stalled
        self.acknowledged: set[str] = set()
        self._seen: set[str] = set()
        self._created = 0
        self._backups: dict[Server, MemoryDisk] = {}

    async def run(self) -> None:
        ensemble, rng = self.ensemble, self.rng
        for server in ensemble.servers:
            server.timeouts = TIMEOUTS._replace(silence_s=TIMEOUTS.silence_s * rng.choice((1, 1, 1.1, 4)))
            server.cluster_id = CLUSTER_ID
        ensemble.start()
        await ensemble.roles()
        await ensemble.new_client().create("/read-only", acl=READ_ACL_UNSAFE)
        await ensemble.roles()
        self._backups = {each: each.back_up() for each in ensemble.servers}
        async with trio.open_nursery() as restarts:
            async with trio.open_nursery() as nursery:
                for server in ensemble.servers:
                    self._repair(server)
                    nursery.start_soon(self._use, server)
                    restarts.start_soon(self._restart, server)
                nursery.start_soon(self._inject_faults)
                await trio.sleep(DURATION_S)
                nursery.cancel_scope.cancel()
            ensemble.world.network.heal()
            for server in ensemble.servers:
                self._repair(server)
                server.free_disk()
            await ensemble.roles()
            restarts.cancel_scope.cancel()
        for _ in range(PROGRESS_ROUNDS):
            await self._check_progress()
        self._check_trees()
        await self._check_status()
        await self._check_repair_of_corrupt_follower()

    async def _check_progress(self) -> None:
        """Break one server's links in one direction, force an election at some point, and time the next write."""
        ensemble, rng = self.ensemble, self.rng
        leader, *followers = await ensemble.roles()
        faulty = rng.choice((leader, ensemble.servers[-1], rng.choice(followers)))  # The last wins ties.
        healthy = [each for each in ensemble.servers if each is not faulty]
        fault = rng.choice(sorted(ONE_WAY_FAULTS))
        ensemble.break_one_way(faulty, fault)
        restarted = rng.choice(([leader], healthy, ensemble.servers))
        for server in restarted:
            server.kill()
        for server in rng.sample(restarted, len(restarted)):
            await trio.sleep(rng.choice((0, 0.3, 6)) * rng.random())
            server.start()
        client = ensemble.new_client(*healthy)
        with trio.move_on_after(PROGRESS_BOUND_S) as scope:
            while True:
                with suppress(ConnectionLoss):
                    await self._create(client)
                    break
        assert not scope.cancelled_caught, f"no write for {PROGRESS_BOUND_S} s while {faulty.name} {fault}"
        await client.close()
        ensemble.world.network.heal()
        await ensemble.roles()

    def _check_trees(self) -> None:
        first, *others = self.ensemble.servers
        nodes = first.replica.database.tree.nodes
        assert all(each.replica.database.tree.nodes == nodes for each in others), (
            "the servers have different trees"
        )
        assert first.replica.checksum == DigestedNodes(nodes).digest, "the incremental digest is wrong"
        assert self.acknowledged <= first.paths, "an acknowledged write is lost"
        assert self._seen <= first.paths, "a write that a client has read is lost"
        assert "/partial" not in first.paths, "a part of a failed multi was applied"

    async def _check_status(self) -> None:
        leader, *followers = await self.ensemble.roles()
        for server in self.ensemble.servers:
            assert server.peer is not None
            status = server.peer.status()
            assert (status.leader, status.epoch) == (leader.id, leader.replica.current_epoch)
            assert set(status.followers) == ({each.id for each in followers} if server is leader else set())

    async def _check_repair_of_corrupt_follower(self) -> None:
        ensemble = self.ensemble
        _, *followers = await ensemble.roles()
        corrupt = self.rng.choice(followers)
        ensemble.invariants.allows_divergence = True
        nodes = corrupt.replica.database.tree.nodes
        nodes["/read-only"] = nodes["/read-only"]._replace(data=b"corrupt")
        await ensemble.until(lambda: corrupt.replica.database.tree.nodes["/read-only"].data is None)
        await ensemble.roles()
        self._check_trees()

    # -- clients

    async def _use(self, server: Server) -> None:
        operations = {
            self._create: 4,
            self._read: 3,
            self._write_without_permission: 1,
            self._change: 1,
            self._fail_multi: 0.5,
            ClientStore.close: 0.3,
        }
        client = self.ensemble.new_client(server)
        while True:
            await trio.sleep(self.rng.choice((0, 0.05, 0.5)))
            try:
                await self.rng.choices(list(operations), list(operations.values()))[0](client)
            except SessionExpired:
                await client.renew()
            except ZkError as error:
                if error.code not in (ConnectionLoss.code, StorageError.code):
                    raise
            # The session of a client of all servers moves between them.
            if client.state is KeeperState.CLOSED:
                client = self.ensemble.new_client(*self.rng.choice(([server], self.ensemble.servers)))

    async def _create(self, client: ClientStore) -> None:
        self._created += 1
        self.acknowledged.add(await client.create(f"/{self._created}"))

    async def _read(self, client: ClientStore) -> None:
        required: set[str] = set()
        if self.rng.random() < 0.5:
            required = set(self.acknowledged)
            await client.sync()
        paths = {f"/{name}" for name in (await client.children("/"))[0] if name.isdigit()}
        assert required <= paths, f"after a sync, {sorted(required - paths)} is missing"
        self._seen |= paths

    async def _write_without_permission(self, client: ClientStore) -> None:
        with suppress(NoAuth):
            await client.set("/read-only", b"x")
            raise AssertionError("a client has written without permission")

    async def _change(self, client: ClientStore) -> None:
        path = await client.create("/temporary-", b"a", ephemeral=True, sequential=True)
        await client.set(path, b"b")
        await client.delete(path)

    async def _fail_multi(self, client: ClientStore) -> None:
        with suppress(MultiError):
            await client.multi([Create("/partial"), Delete("/missing")])
            raise AssertionError("a multi has deleted a znode that does not exist")

    # -- faults

    def _repair(self, server: Server) -> None:
        """End a server's lasting faults. Each of its file operations may still fail, or be its last."""

        def before(kind: str) -> None:
            # Synchronization is short and delicate, so it gets most of the faults.
            if self.rng.random() >= (0.0015 if server.serving else 0.012):
                return
            fault = self.rng.choice(("power cut", "power cut", "power cut", "kill", "error"))
            if fault == "power cut":
                server.stop(self.rng)
            elif fault == "kill":
                server.kill()
            else:
                raise failure(errno.EMFILE if kind.startswith("open") else errno.EIO)

        self._stalled.discard(server.name)
        if server.cluster_id != CLUSTER_ID:
            server.kill()
            server.cluster_id = CLUSTER_ID
        server.free_disk()
        server.before_file_operation = before

    def _stall_disk(self, server: Server) -> None:
        self._stalled.add(server.name)

    def _misconfigure(self, server: Server) -> None:
        server.kill()
        server.cluster_id = "another"

    async def _restart(self, server: Server) -> None:
        while True:
            await trio.sleep(self.rng.choice((0.1, 0.1, 1.0, 4.0)) * self.rng.random())
            if not server.is_running:
                with suppress(OSError):  # The disk is full.
                    server.start()

    async def _inject_faults(self) -> None:
        faults = {
            self._cut_power: 2,
            self._cut_all_power: 0.7,
            Server.kill: 1,
            self.ensemble.isolate: 2,
            self._cut_one_link: 1,
            self._break_one_way: 1.5,
            self._disturb_lookups: 1.5,
            self._change_address: 1,
            self._heal: 5,
            self._reset_connection: 4,
            self._mislead: 6,
            Server.fill_disk: 0.7,
            # These two keep a server out of the quorum for long, so only some seeds have them.
            self._stall_disk: self.rng.choice((0, 0, 1)),
            self._misconfigure: self.rng.choice((0, 0, 1)) * self.ensemble.has_provisional,
            self._repair: 5,
            self._lose_data: 1.5 * self.ensemble.has_provisional,
        }
        pause_s = self.rng.choice((0.5, 1.0, 2.0))
        while True:
            await trio.sleep(pause_s * self.rng.random())
            servers = self.ensemble.servers
            victim = self.rng.choice([*servers, *(each for each in servers if each.is_leader)])
            self.rng.choices(list(faults), list(faults.values()))[0](victim)

    def _cut_power(self, server: Server) -> None:
        server.stop(self.rng)

    def _disturb_lookups(self, server: Server) -> None:
        network = self.ensemble.world.network
        if self.rng.random() < 0.5:
            network.lookup_s[server.name] = self.rng.choice((0.3, 5))
        else:
            network.lookup_errors[server.name] = self.rng.choice((socket.EAI_AGAIN, socket.EAI_NONAME))

    def _change_address(self, server: Server) -> None:
        """Restart a server on a new address, while its name leads to the old one. Another server may take that."""
        network, other = self.ensemble.world.network, self.rng.choice(self.ensemble.servers)
        server.kill()
        former = network.stale_addresses[server.name] = network.move(server.name)
        if other is not server and server.sends_identity:
            network.move(other.name, former)

    def _cut_all_power(self, _: Server) -> None:
        for server in self.ensemble.servers:
            server.stop(self.rng)

    def _cut_one_link(self, server: Server) -> None:
        other = self.rng.choice([each for each in self.ensemble.servers if each is not server])
        self.ensemble.world.network.cut(server.name, other.name, one_way=self.rng.random() < 0.5)

    def _break_one_way(self, server: Server) -> None:
        self.ensemble.break_one_way(server, self.rng.choice(sorted(ONE_WAY_FAULTS)))

    def _heal(self, _: Server) -> None:
        self.ensemble.world.network.heal()

    def _reset_connection(self, server: Server) -> None:
        sockets = self.ensemble.world.network.sources.values()
        own = [
            each
            for each in sockets
            if isinstance(each, MemoryTransport) and each.owner.host_name == server.name
        ]
        if own:
            self.rng.choice(own).reset()  # The other end notices only when it sends.

    def _mislead(self, server: Server) -> None:
        """Make the servers that are looking believe in one arbitrary leader. That may only cost time (election.py)."""
        for each in self.ensemble.servers:
            if (
                each.peer is not None
                and each.peer._election.state == PeerState.LOOKING
                and self.rng.random() < 0.8
            ):
                election = each.peer._election
                election.vote = election.vote._replace(leader=server.id)
                election._decide()
                each.peer._election_changed.set()

    def _lose_data(self, server: Server) -> None:
        """Replace or restore a disk, or damage the end of a log, if the other full members are a majority."""
        if (
            2 * sum(each.is_member for each in self.ensemble.servers if each is not server)
            <= self.ensemble.size
        ):
            return
        server.stop(self.rng)
        if self.rng.random() < 0.4:
            damage_log(server, self.rng)
        else:
            server.replace_disk(self._backups.pop(server, None) if self.rng.random() < 0.5 else None)
        with suppress(OSError):
            server.start()  # It notices the damage now, so `is_member` stays truthful.
