"""Reloading certificates while the broker runs. Only new connections use the new ones.

As in Kafka, they are reloaded when a dynamic broker setting is altered, even to the same value. They are also reloaded
when a file changes, because certificate renewal tools notify no one. Kafka counterpart: SslFactory.reconfigure.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

import trio

from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.errors import ConfigError
from pykbroker.machine.threads import Threads
from pykbroker.program_log import get_logger

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.server.net.tls_settings import ListenerTls

logger = get_logger(__name__)

CHECK_INTERVAL_S = 10.0


class CertificateReloader:
    """Reloads the certificates of the given listeners, which are keyed by name."""

    def __init__(
        self, listeners: Mapping[str, ListenerTls], config: Callable[[], BrokerConfig], threads: Threads
    ) -> None:
        self._listeners = listeners
        self._config = config
        self._threads = threads
        self._reload_requested = trio.Event()

    def settings_changed(self) -> None:
        self._reload_requested.set()

    async def run(self) -> None:
        if self._config().broker_dynamic or self._config().default_dynamic:
            self._reload_requested.set()  # Startup has read only the static settings.
        while True:
            with trio.move_on_after(CHECK_INTERVAL_S):
                await self._reload_requested.wait()
            is_forced, self._reload_requested = self._reload_requested.is_set(), trio.Event()
            for name, tls in self._listeners.items():
                await self._reload(name, tls, is_forced)

    async def _reload(self, name: str, tls: ListenerTls, is_forced: bool) -> None:
        settings = ListenerSettings(self._config(), name)
        try:
            if not is_forced and not await self._threads.run(tls.has_changed, settings):
                return
            await self._threads.run(tls.reload, settings)
        except ConfigError as error:
            logger.error(
                "Failed to reload the certificates of listener %s; keeping the old ones: %s", name, error
            )
        except Exception:  # No file content may stop the broker.
            logger.exception("Failed to reload the certificates of listener %s; keeping the old ones", name)
        else:
            logger.info("Reloaded the certificates of listener %s", name)
