"""The order in which a broker's components start and stop.

The constructor (components.py) binds the ports and locks the data directories. Startup then joins the cluster, loads the
metadata image, recovers the logs, and only then accepts connections. Shutdown reverses these steps. Acknowledged records
do not depend on it: a clean shutdown only saves the next startup its log recovery.

Kafka counterparts: KafkaServer.startup and KafkaServer.shutdown.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property

import trio

from pykbroker.assembly.components import BrokerComponents
from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster.topics import TRANSACTION_STATE_TOPIC
from pykbroker.core.cluster.znodes import MalformedZnode
from pykbroker.errors import ApiError, ExitCode, StartError, StartInterrupted
from pykbroker.server.controller.startup_topics import create_startup_topics
from pykbroker.server.registration import RETRY_S, to_start_error
from pykbroker.server.upkeep.log_recovery import LogRecovery
from zk.errors import SessionExpired, StorageError, ZkError

logger = get_logger(__name__)

LINGER_S = 0.25  # for the last responses to reach distant clients
LAST_FLUSHES_TIMEOUT_S = 5.0
LAST_FLUSHES_POLL_S = 1 / 128  # This is exact in binary, so it adds no rounding error to a virtual clock.


class Broker(BrokerComponents):
    """One run of a broker, from startup to shutdown.

    Attributes:
        is_loading_records: `pykbroker dev` is still writing the files of --records, so the broker does not report ready.
    """

    is_loading_records = False
    _is_ready = False
    _exit_code = 0

    @cached_property
    def _stopping(self) -> trio.Event:
        return trio.Event()

    @cached_property
    def _join_scope(self) -> trio.CancelScope:
        return trio.CancelScope()

    def unready(self) -> str | None:
        if self._stopping.is_set():
            return "the broker is shutting down"
        if self._is_ready:
            return "the broker is loading its records" if self.is_loading_records else None
        if self._has_recovered_logs:
            return "the broker is about to serve clients"
        if self.local_commands.is_loaded:
            return "the broker is recovering its logs"
        return "the broker is joining its cluster"

    def stop(self, exit_code: int = 0) -> None:
        """Request a clean shutdown, after which `run` returns `exit_code`."""
        if not self._stopping.is_set():
            self._exit_code = exit_code
            self._stopping.set()
            self._join_scope.cancel()  # Joining can wait indefinitely for the metadata store.

    async def run(self, on_ready: Callable[[], None]) -> int:
        """Serve until `stop` is called, and return the exit code. Raise StartError if startup fails."""
        async with trio.open_nursery() as nursery:
            # The store runs until the very end, because the broker's registration disappears with its session.
            nursery.start_soon(self._run_metadata_store)
            nursery.start_soon(self._bound_shutdown_time)
            if self.metadata_store.is_shared:
                nursery.start_soon(self.world.network.resolver.keep_current, self.node_hosts)
            if self.metrics is not None:
                nursery.start_soon(self.metrics.run)
            try:
                await self._serve(on_ready)
            finally:
                with trio.CancelScope(shield=True):
                    await self._close()
            nursery.cancel_scope.cancel()
        return self._exit_code

    async def _serve(self, on_ready: Callable[[], None]) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.replicas.flusher.run)
            self.start_coordinators(nursery)
            await self._join_cluster()
            if not self._stopping.is_set():
                await self._recover_logs(nursery)
            if not self._stopping.is_set():
                self._start_services(nursery)
                await self._create_initial_users_and_topics(nursery)
                self.race_hooks.start(nursery)
                self._is_ready = True
                on_ready()
            await self._stopping.wait()
            await self._shut_down()
            nursery.cancel_scope.cancel()

    async def _join_cluster(self) -> None:
        """Register the broker, or raise StartError. Return early if the broker is stopped."""
        try:
            with self._join_scope:
                if self.metadata_store.is_shared:
                    await self._prefetch_logs()
                with self.metadata_store.startup_reconnect_limit():
                    await self.registration.register(self.security.load)
        except MalformedZnode as error:
            raise StartError(f"{error}; fix or delete that znode", ExitCode.DATAERR) from error
        except SessionExpired as error:
            if self._stopping.is_set():
                return  # The broker was stopped before it reached a server.
            raise StartInterrupted(f"the metadata store session expired during startup ({error})") from error
        except StorageError as error:
            raise StartError(
                f"{self.paths.store_dir}: cannot write to the metadata store: {error.strerror}; repair the disk or"
                " free some space",
                ExitCode.IOERR,
            ) from error
        except (ApiError, ZkError) as error:
            if isinstance(error, ZkError) and not self.metadata_store.is_shared:
                raise  # Only this broker writes to the store, so this is a bug.
            await trio.sleep(RETRY_S)
            raise to_start_error(error) from error

    async def _prefetch_logs(self) -> None:
        # A single broker, whose startup should be quick, needs neither module.
        from pykbroker.base.machine.page_cache import has_page_cache  # noqa: PLC0415
        from pykbroker.log.directories.prefetch import prefetch_partition_metadata  # noqa: PLC0415

        files = self.log_dirs.files
        threads = self.world.threads
        if has_page_cache(files):
            await threads.run(
                prefetch_partition_metadata, files, self.log_dirs.paths, lambda: threads.pause(0)
            )

    async def _recover_logs(self, services: trio.Nursery) -> None:
        """Recover the logs, and then let the coordinators read them. Return early if the broker is stopped."""
        recovery = LogRecovery(
            replicas=self.replicas,
            log_dirs=self.log_dirs,
            clock=self.clock,
            threads=self.world.threads,
            threads_per_dir=self.config.integer("num.recovery.threads.per.data.dir"),
        )
        async with trio.open_nursery() as nursery:

            async def cancel_on_stop() -> None:
                await self._stopping.wait()
                nursery.cancel_scope.cancel()

            nursery.start_soon(cancel_on_stop)
            await recovery.recover_queued()
            await recovery.wait_flushed()
            services.start_soon(recovery.run)
            self.load_coordinators()
            nursery.cancel_scope.cancel()

    def _start_services(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self.upkeep.run)
        nursery.start_soon(self._report_overtaken_groups)
        self.metadata_store.make_durable()  # Earlier writes need no flush, because the next startup would repeat them.
        self.accept_clients(nursery)
        self.enable_replication(nursery)
        nursery.start_soon(self.membership.run)
        nursery.start_soon(self.registration.renew_on_suspect_log, self.replicas.logs.has_suspect_log)
        nursery.start_soon(self.replicas.damaged.run, self.registration.publish_damage)
        nursery.start_soon(self.metadata_recovery.run)
        nursery.start_soon(self.metadata_recovery.check_after_reconnects, self.registration.renew)

    async def _report_overtaken_groups(self) -> None:
        await self.upkeep.group_losses.has_unchecked.wait()
        from pykbroker.api.groups.overtaken_groups import OvertakenGroups  # noqa: PLC0415

        await OvertakenGroups(self).run()

    async def _create_initial_users_and_topics(self, nursery: trio.Nursery) -> None:
        await self.security.create_initial_users(self.controller.configs)
        if self.startup_topics:
            create = self.controller.topic_auto_creation.create_via_controller
            is_standalone = not self.metadata_store.is_shared
            await nursery.start(create_startup_topics, self.startup_topics, create, is_standalone)

    async def _shut_down(self) -> None:
        """Do the part of a shutdown that needs the services to be running."""
        if TRANSACTION_STATE_TOPIC in self.metadata.image.topics:
            await self.transactions.write_completions()
        if self.replication is not None:
            try:
                await self.replication.controlled_shutdown()
            except (ApiError, OSError) as error:
                logger.warning("Controlled shutdown failed; stopping without moving leaderships: %s", error)
        if self.local_commands.is_loaded:
            await self.metadata_recovery.finish()
        await self._acknowledge_last_writes()

    async def _acknowledge_last_writes(self) -> None:
        """Send the responses that the broker owes for appended batches.

        A producer without idempotence would otherwise write them again. None waits for a follower any more, because the
        controlled shutdown has suspended the leaders. But some wait for a flush, or for their turn in a pipeline.
        """
        self.ports.stop_reading()
        flusher = self.replicas.flusher
        if self.world.is_temporary and flusher.is_idle and not self.ports.has_pipelined_requests:
            return

        with trio.move_on_after(LAST_FLUSHES_TIMEOUT_S):
            while not flusher.is_idle or self.ports.has_pipelined_requests:
                await trio.sleep(LAST_FLUSHES_POLL_S)
                self.ports.stop_reading()  # The listeners still accept connections.
            await trio.sleep(LAST_FLUSHES_POLL_S)  # Other tasks send the responses after the last flush.

        # Closing a socket with unread input resets the connection, which can discard the responses that are under way.
        if self.ports.has_unread_input and not self.world.is_temporary:
            await trio.sleep(LINGER_S)

    async def _close(self) -> None:
        self.ports.close()
        if self.local_commands.is_loaded:
            self.replicas.close(self.registration.last_epoch)
        else:
            self.log_dirs.abandon()
        await self.peers.aclose()
        await self.metadata_store.close()

    async def _run_metadata_store(self) -> None:
        """Register again after each lost session, and stop the broker if the store's disk fails."""
        failure = await self.metadata_store.run(self.registration.renew)
        if failure is not None:
            logger.error("Shutting down because the metadata store failed: %s", failure)
            self.stop(ExitCode.IOERR)

    async def _bound_shutdown_time(self) -> None:
        await self._stopping.wait()
        await self.metadata_store.bound_shutdown_time()
