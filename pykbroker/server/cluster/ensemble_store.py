"""The broker's znodes in a ZooKeeper ensemble, or behind `pykbroker zookeeper`: a `BrokerStore` over zk/client.py.

A broker that was killed finds its former registration until that session has expired. So each notes its session beside its
data, and the next one ends the former one's, which makes others lead at once; where it cannot, it waits. One whose session
expired, because it was silent for too long, gets a new session and registers again by itself.

Servers take no client that has seen more than they know: another one may know it. Where none does, since the znodes were
lost or put back from an older copy, that would go on for ever. So a broker that is refused asks as a newcomer how much they
know.
"""

from __future__ import annotations

import math
import ssl
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING

import trio

from pykbroker.config.broker import BROKER
from pykbroker.config.values import TypedValues, Value
from pykbroker.core.cluster import znodes
from pykbroker.errors import ConfigError, ExitCode, StartError, StartInterrupted
from pykbroker.log.znodes_copy import Count
from pykbroker.program_log import get_logger
from pykbroker.server.cluster.broker_registration import wait_unregistered
from pykbroker.server.cluster.broker_stores import BrokerStore
from pykbroker.server.cluster.session_note import read_note, write_note
from zk.client import ClientStore, with_tls
from zk.data import KeeperState, Stat
from zk.errors import MultiError, NoAuth, NoNode, SessionExpired, ZkError
from zk.link import Ticket
from zk.operations import Step

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.machine.clock import Clock
    from pykbroker.machine.files import Files
    from zk.link import Connect

logger = get_logger(__name__)

NOTES = "notes"  # what is counted there
PATIENCE_S = 3.0  # how long a broker that stops waits for a server
TOLD_AFTER_S, TOLD_AGAIN_S = 6.0, 300.0  # that no server is there; each has 5 s to answer
LONGEST_ENDING_S = 5.0  # of a former session
MOST_CHROOTS = 1000  # that are looked at


class BrokerClient(ClientStore):
    """Whoever gets a MultiError looks again at what has changed; without the right to write that would have no end."""

    async def multi(self, operations: Iterable[Step]) -> list[str | Stat | None]:
        try:
            return await super().multi(operations)
        except MultiError as error:
            if isinstance(error.error, NoAuth):
                raise error.error from error
            raise


class EnsembleStore(BrokerStore):
    """In a ZooKeeper ensemble, or behind `pykbroker zookeeper`."""

    is_shared = True

    def __init__(
        self,
        broker_id: int,
        config: BrokerConfig,
        servers: str,
        clock: Clock,
        connect: Connect,
        files: Files,
        note: str,
        has_run: bool,
    ) -> None:
        """note: path of the file that names the session; a power cut may take it. has_run: this broker, as its logs tell.

        Raises: ConfigError.
        """
        self._broker_id = broker_id
        self._files, self._note = files, note
        self._former = read_note(files, note)
        self._has_run = has_run or self._former is not None
        self.servers = servers
        timeout_ms = config.integer("zookeeper.session.timeout.ms")
        wait_ms = config.value("zookeeper.connection.timeout.ms")
        self._wait_ms = int(wait_ms) if wait_ms else None  # for a server at the start; None: for ever
        self._silence_s = (self._wait_ms or timeout_ms) / 1000  # of those that knew us already
        tls = tls_of(config, files)

        def client(ticket: Ticket | None = None, where: str = servers) -> ClientStore:
            return BrokerClient(
                where,
                timeout_ms=timeout_ms,
                random_bytes=clock.random_bytes,
                connect=connect if tls is None else with_tls(connect, tls),
                ticket=ticket,
            )

        self._connected_at = 0.0
        self._state_changed = trio.Event()
        self._refusal = trio.Event()
        self._has_started = False
        self._start = trio.CancelScope()  # ends where no server takes the broker back
        self._make_client = client
        try:
            self._client = client()
        except ValueError as error:
            raise ConfigError("zookeeper.connect", servers, str(error)) from None
        self._client.listen(self._tell)
        self._client.on_refusal(self._refused)
        self.store = self._client

    # An ensemble numbers its transactions anew with each of its leaders, so a broker counts in a znode of its own.

    async def found_count(self) -> Count:
        await self._client.sync(znodes.BROKER_NOTES)  # a server may be behind the others
        try:
            data, _ = await self._client.get(znodes.note_path(self._broker_id))
        except NoNode:
            return Count(0, NOTES)
        return Count(znodes.parse_note(data), NOTES)

    async def next_count(self) -> Count:
        path = znodes.note_path(self._broker_id)
        await self._client.ensure_paths([path])
        found = await self.found_count()
        await self._client.set(path, b"%d" % (found.number + 1))
        return Count(found.number + 1, NOTES)

    async def now_ms(self) -> int | None:
        path = f"{znodes.note_path(self._broker_id)}/time"  # a server tells the time of writes alone
        try:
            stat = await self._client.set(path, None)
        except NoNode:
            await self._client.ensure_paths([path])
            stat = await self._client.set(path, None)
        return stat.mtime

    def _tell(self, state: KeeperState) -> None:
        self._state_changed.set()
        if state is KeeperState.DISCONNECTED:
            logger.warning("the connection to ZooKeeper is lost")
        elif state is KeeperState.SYNC_CONNECTED:
            self._connected_at = trio.current_time()
            self._start.deadline = math.inf
            logger.info("connected to ZooKeeper with session 0x%x", self._client.session_id)
            with suppress(OSError):  # then the next start waits for its end
                write_note(self._files, self._note, self._client.ticket)

    async def _end_former(self) -> None:
        """The session of this broker's last run, if that was killed: its registration goes with it."""
        if self._former is None:
            return
        if self._former.is_anothers(self._files, self._note):
            logger.info(
                "%s was written elsewhere, or before this machine was started: its session may be a living broker's",
                self._note,
            )
            return
        with trio.move_on_after(LONGEST_ENDING_S), suppress(SessionExpired):
            async with self._make_client(self._former.ticket).running() as former:
                await former.exists("/")
                logger.info("ending the session 0x%x of this broker's last run", former.session_id)

    async def check_chroot(self, cluster_id: str) -> None:
        """Where there are no znodes, they may be lost, or zookeeper.connect leads past them. Raises: StartError, ZkError."""
        hosts, _, chroot = self.servers.partition("/")
        async with self._make_client(where=hosts).running() as client:
            found = await chroot_of(client, cluster_id)
        if found not in (None, f"/{chroot}".rstrip("/")):  # else another broker has just brought them back
            raise StartError(
                f"zookeeper.connect={self.servers}: the logs belong to the cluster whose znodes are at {hosts}{found};"
                f" give that, or delete it if /{chroot} is to take its place",
                ExitCode.CONFIG,
            )

    async def run(self, lost: Callable[[], Awaitable[None]]) -> OSError | None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._client.run)
            nursery.start_soon(self._follow_older_znodes)
            nursery.start_soon(self._tell_of_silence)
            while True:
                await self._client.wait_closed()
                if self._client.state is KeeperState.CLOSED:
                    nursery.cancel_scope.cancel()
                    return None
                logger.warning("the session with ZooKeeper has expired: this broker registers again")
                try:
                    await self._client.renew()
                except SessionExpired:  # it was closed meanwhile: the broker stops
                    nursery.cancel_scope.cancel()
                    return None
                await lost()

    async def _tell_of_silence(self) -> None:
        """Soon, and then seldom, as long as no server is there. Until cancelled."""
        while True:
            self._state_changed, pause_s = trio.Event(), TOLD_AFTER_S
            while self._client.state is not KeeperState.SYNC_CONNECTED and not self._state_changed.is_set():
                with trio.move_on_after(pause_s) as scope:
                    await self._state_changed.wait()
                if scope.cancelled_caught:
                    logger.warning(
                        "waiting for ZooKeeper at %s, and going on when it is there (%s)",
                        self.servers,
                        self._client.trouble,
                    )
                    pause_s = TOLD_AGAIN_S
            await self._state_changed.wait()

    async def wait_ready(self) -> None:
        """Also makes the chroot, and waits for the end of the session that this broker had before it was killed: its
        registration would be in the way.
        """
        longest = "" if self._wait_ms is None else f", for up to {self._wait_ms} ms"
        logger.info("looking for ZooKeeper at %s%s", self.servers, longest)
        with trio.move_on_after(math.inf if self._wait_ms is None else self._wait_ms / 1000) as scope:
            await self._client.make_chroot()
            await self._end_former()
        if scope.cancelled_caught:
            raise StartError(
                f"zookeeper.connect={self.servers}: no server took us within {self._wait_ms} ms ({self._client.trouble});"
                " start one (`pykbroker zookeeper` is one), or most of controller.quorum.voters if these are given."
                " A broker with neither setting keeps its znodes itself",
                ExitCode.TEMPFAIL,
            )
        # The former session was granted as long as this one, and servers look at sessions in ticks of up to half of that.
        # Its time begins anew with a try to end it that has failed, and with a server that starts again.
        # Where this broker has had a run before, the last word of that may come as late, and keep its session alive.
        sessions = 3 if self._has_run else 1.5
        longest_s, tried_at = sessions * self._client.timeout_ms / 1000 + 1, trio.current_time()
        while trio.current_time() < (deadline := max(tried_at, self._connected_at) + longest_s):
            with trio.move_on_at(deadline):
                await wait_unregistered(self._client, self._broker_id)
                return
            # While no server is there, no session ends.
            await self._client.exists(znodes.broker_path(self._broker_id))

    def _refused(self) -> None:
        if self._client.last_zxid:
            self._start.deadline = min(self._start.deadline, trio.current_time() + self._silence_s)
        self._refusal.set()

    async def _follow_older_znodes(self) -> None:
        """Until cancelled."""
        while True:
            await self._refusal.wait()
            # Before the question: meanwhile another server may take us, and tell of more.
            seen = self._client.last_zxid
            know_less = self._has_started and await self._told_zxid() < seen
            if know_less and self._client.state is KeeperState.DISCONNECTED:
                logger.warning(
                    "the znodes were lost, or are an older copy, and this broker begins anew with them"
                )
                self._client.give_up()
            await trio.sleep(PATIENCE_S)
            self._refusal = trio.Event()

    async def _told_zxid(self) -> float:
        """The latest transaction that the servers know, as they tell who has seen none; infinite if they do not answer."""
        found = math.inf
        with trio.move_on_after(LONGEST_ENDING_S), suppress(ZkError):
            async with self._make_client().running() as newcomer:
                await newcomer.sync()  # a server may be behind the others
                found = newcomer.last_zxid
        return found

    @contextmanager
    def bounded_silence(self) -> Iterator[None]:
        """Servers with older znodes never take a client that has seen later ones, but they take the next start's."""
        with self._start:
            yield
            self._has_started = True
        if self._start.cancelled_caught:
            raise StartInterrupted(
                f"no server of ZooKeeper took the broker back within {self._silence_s:g} s ({self._client.trouble})"
            )

    async def hurry(self) -> None:
        while not self._client.closed:
            await trio.sleep(PATIENCE_S)
            if self._client.state is KeeperState.DISCONNECTED:
                logger.warning("the broker stops without telling ZooKeeper, which cannot be reached")
                await self._client.close()

    async def close(self) -> None:
        await self._client.close()
        with suppress(OSError):
            self._files.unlink(self._note)


async def chroot_of(client: ClientStore, cluster_id: str) -> str | None:
    """Below which znode of the first level, or "", that cluster has its own; None: below none. Raises: ZkError."""
    names: Sequence[str] = ()
    with suppress(NoAuth):
        names, _ = await client.children("/")
    for above in ["", *(f"/{name}" for name in names[:MOST_CHROOTS])]:
        with suppress(NoNode, NoAuth, znodes.MalformedZnode):
            data, _ = await client.get(above + znodes.CLUSTER_ID)
            if znodes.parse_cluster_id(data) == cluster_id:
                return above
    return None


class EnsembleTls(TypedValues):
    """`zookeeper.ssl.*` under the names of a listener's settings. A key has its store's password."""

    def __init__(self, config: BrokerConfig) -> None:
        self._config = config

    def name(self, setting: str) -> str:
        return f"zookeeper.{setting}".replace("ssl.key.password", "ssl.keystore.password")

    def parsed(self, setting: str) -> Value:
        name = self.name(setting)
        return self._config.parsed(name) if name in BROKER else None


def tls_of(config: BrokerConfig, files: Files) -> ssl.SSLContext | None:
    """What `zookeeper.ssl.*` ask for; None: no TLS. Raises: ConfigError."""
    if not config.boolean("zookeeper.ssl.client.enable"):
        return None
    from pykbroker.server.net.tls_settings import client_context  # few need it

    return client_context(EnsembleTls(config), files)
