"""One of several controllers that keep the znodes together: a member of an ensemble (zk/ensemble) with one port.

Its own broker comes to it and to the others like any broker elsewhere. So there is one way to the znodes, and a broker goes
on while its own controller catches up with the others.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING, Any

import trio

from pykbroker.errors import ExitCode, StartError
from pykbroker.log.znodes_copy import Count
from pykbroker.machine.files import move_directory
from pykbroker.program_log import get_logger
from pykbroker.server.cluster.broker_stores import MOST_OPERATIONS, open_database, opening
from pykbroker.server.cluster.ensemble_store import NOTES, EnsembleStore
from pykbroker.text.addresses import bracketed
from zk.ensemble.member import Member, Times, reason_of
from zk.ensemble.one_port import Begun, OnePort
from zk.ensemble.refusing import refuse
from zk.ensemble.replica import CURRENT, Replica
from zk.ensemble.votes import Address
from zk.errors import CorruptStore, StoreOpenError
from zk.server import Limits
from zk.storage import DATA_NAME
from zk.transport import Polled

if TYPE_CHECKING:
    from pykbroker.config.kraft_quorum import Seat
    from pykbroker.machine.files import Files
    from pykbroker.machine.network import ListeningSocket
    from pykbroker.machine.poller import Poller
    from pykbroker.machine.threads import Threads
    from pykbroker.machine.world import World
    from zk.ensemble.clients import MemberServer

logger = get_logger(__name__)

# An ensemble that has lost its leader without a word has another one soon after `silence_s`, and only then the sessions of
# brokers that are gone begin to end (ELECTION_MS of config/kraft_quorum.py).
TIMES = Times(tick_s=1.0, init_s=15.0, sync_s=5.0, silence_s=2.0)
# A broker may ask for a fifth of the time that the settings here say, and for twice as much.
TICKS_OF_A_SESSION = 10


class Voting:
    """The member. Its directory is open from the beginning, and given back when `run` ends."""

    def __init__(
        self, seat: Seat, directory: str, world: World, port: ListeningSocket, session_timeout_ms: int
    ) -> None:
        """Raises: StartError."""
        self._port = OnePort(port)
        try:
            with opening(directory):
                self._replica = Replica(
                    world.files, partial(open_database, directory, world, "always"), knows_newcomers=True
                )
        except StartError as error:
            if not isinstance(error.__cause__, CorruptStore):
                raise
            fix = f"move {directory} away, and this controller gets everything from the others"
            raise StartError(f"{error.__cause__}. Or {fix}", ExitCode.DATAERR) from None
        self._world = world
        self._poller: Poller
        self.member: Member | None = None  # while it runs
        self._new_member = partial(
            Member,
            seat.number,
            {
                number: Address(host, port, port, f"the controller at {bracketed(host)}:{port}")
                for number, (_, host, port) in enumerate(seat.voters, 1)
            },
            self._replica,
            times=TIMES,
            limits=Limits(
                tick_ms=max(session_timeout_ms // TICKS_OF_A_SESSION, 1),
                max_connections_per_ip=0,
                max_operations=MOST_OPERATIONS,
            ),
            connect=world.network.connect,
            polled=self._polled,
            serve=self._serve,
        )

    def _polled(self, stream: trio.abc.Stream) -> Polled:
        """Raises: OSError."""
        socket_of = self._world.network.for_poller
        socket = stream.for_poller(socket_of) if isinstance(stream, Begun) else socket_of(stream)
        return Polled(socket, self._poller)

    async def run(self) -> OSError | None:
        """Until it is cancelled, or its disk fails. Raises: StartError."""
        self._poller = self._world.network.new_poller(self._world.clock)
        worker = self._world.threads.worker(self._poller)
        member = self.member = self._new_member(start_blocking=None if worker is None else worker.start)
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._poller.run)
                nursery.start_soon(self._port.run)
                await member.run(self._port.votes, self._port.peers)
                nursery.cancel_scope.cancel()
        except* StoreOpenError as group:  # after the leader's history had taken the place of this one's
            raise StartError(reason_of(group), ExitCode.DATAERR) from None
        finally:
            if worker is not None:
                worker.close()
            await self._replica.database.close()
        return self._replica.database.failure

    async def _serve(self, server: MemberServer | None) -> None:
        if server is None:
            await trio.serve_listeners(refuse, [self._port.clients])
        else:
            await server.run([self._port.clients])


class VotingStore(EnsembleStore):
    """The znodes of a broker that has a seat itself. The member has a loop of its own, so that the others, who wait for it,
    never wait for what the broker computes.
    """

    def __init__(self, voting: Voting, threads: Threads, *arguments: Any) -> None:
        """arguments: of an `EnsembleStore`. Raises: ConfigError."""
        super().__init__(*arguments)
        self._voting, self._threads = voting, threads

    async def now_ms(self) -> int | None:
        """The ensemble's time is its leader's, and says nothing of that machine's clock."""
        found, member = await super().now_ms(), self._voting.member
        return None if member is not None and member.leads else found

    async def run(self, lost: Callable[[], Awaitable[None]]) -> OSError | None:
        failure = None

        async def vote() -> None:
            nonlocal failure
            failure = await self._threads.run_apart(self._voting.run)
            nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(vote)
            await super().run(lost)
            nursery.cancel_scope.cancel()
        return failure


def set_aside_former(files: Files, directory: str, noted: Count, now_ms: int) -> None:
    """Znodes that this node kept alone before it joined the others: they must not be taken for the latest ones.

    noted: beside the logs, where the latest ones were. Raises: OSError.
    """
    data = f"{directory}/{DATA_NAME}"
    if noted.kind == NOTES and files.exists(data) and not files.exists(f"{data}/{CURRENT}"):
        kept = f"{directory}.former-{now_ms}"
        move_directory(files, directory, kept)
        logger.warning(
            "%s has znodes of the time before this node had others beside it: it is now %s", directory, kept
        )
