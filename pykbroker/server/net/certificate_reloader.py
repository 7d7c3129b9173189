"""Reloading certificates while the broker runs. Only new connections use the new ones.

As in Kafka, they are reloaded when a dynamic broker setting is altered, even to the same value. They are also reloaded
when a file changes, because certificate renewal tools notify no one. New certificates must pass the checks of
certificate_checks.py, and the log warns daily about one that expires soon.

Kafka counterpart: SslFactory.reconfigure.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import TYPE_CHECKING

import trio

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.machine.threads import Threads
from pykbroker.base.program_log import get_logger
from pykbroker.base.tls.certificates import format_time
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.errors import ConfigError
from pykbroker.server.net.listener_tls import ListenerTls, RefusedCertificates

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig

logger = get_logger(__name__)

CHECK_INTERVAL_S = 10.0
DAY_S = 24 * 60 * 60
WARNING_PERIOD_S = 30 * DAY_S
# Of a short-lived certificate's validity. Renewal tools act when a third of it is left.
WARNING_FRACTION = 0.2


class CertificateReloader:
    """Reloads the certificates of the given listeners, which are keyed by name."""

    def __init__(
        self, listeners: Mapping[str, ListenerTls], config: Callable[[], BrokerConfig], threads: Threads
    ) -> None:
        self._listeners = listeners
        self._config = config
        self._threads = threads
        self._reload_requested = trio.Event()
        self._reloaded = trio.Event()  # for the reload that has not begun yet
        # The logged refusal of each listener whose new certificate is not valid yet.
        self._waiting: dict[str, str] = {}
        # The reason and the time, by listener and role.
        self._warn_again_at_s: dict[str, tuple[object, int]] = {}

    def settings_changed(self) -> None:
        """Request a reload. Handshakes wait for it, so that a client that has seen the change gets the new certificate."""
        self._reload_requested.set()
        for tls in self._listeners.values():
            tls.reloaded = self._reloaded

    @contextmanager
    def _reloading(self) -> Iterator[bool]:
        """Cover one reload of all listeners, and yield whether it was requested."""
        is_requested = self._reload_requested.is_set()
        reloaded = self._reloaded
        self._reload_requested = trio.Event()
        self._reloaded = trio.Event()
        try:
            yield is_requested
        finally:
            reloaded.set()

    async def run(self) -> None:
        if self._config().broker_dynamic or self._config().default_dynamic:
            # Startup has read only the static settings, which may be long outdated and so are no basis for checks.
            with self._reloading():
                for name, tls in self._listeners.items():
                    await self._reload(name, tls, tls.reload, is_forced=True)
        while True:
            self.warn_about_expiry(SystemClock().now_ms() // 1000)
            with trio.move_on_after(CHECK_INTERVAL_S):
                await self._reload_requested.wait()
            with self._reloading() as is_requested:
                for name, tls in self._listeners.items():
                    await self._reload(name, tls, tls.replace, is_requested or name in self._waiting)

    def warn_about_expiry(self, now_s: int) -> None:
        for name, tls in self._listeners.items():
            for role, certificate in tls.loaded.expiring():
                left_s = certificate.not_after_s - now_s
                validity_s = certificate.not_after_s - certificate.not_before_s
                if left_s > min(WARNING_PERIOD_S, validity_s * WARNING_FRACTION):
                    continue
                key = f"{name} {role}"
                reason = (certificate.not_after_s, left_s < 0)
                last_reason, again_at_s = self._warn_again_at_s.get(key, (None, 0))
                if reason == last_reason and now_s < again_at_s:
                    continue
                self._warn_again_at_s[key] = reason, now_s + DAY_S
                what = "certificate" if role == "own" else "CA certificate"
                when = format_time(certificate.not_after_s)
                if left_s < 0:
                    text = (
                        "The %s of listener %s expired on %s, so new connections fail;"
                        " replace it (`pykbroker manual rotation`)"
                    )
                    logger.error(text, what, name, when)
                else:
                    text = "The %s of listener %s expires on %s; replace it before then (`pykbroker manual rotation`)"
                    logger.warning(text, what, name, when)

    async def _reload(
        self, name: str, tls: ListenerTls, load: Callable[[ListenerSettings], None], is_forced: bool
    ) -> None:
        settings = ListenerSettings(self._config(), name)
        logged = self._waiting.pop(name, None)
        try:
            if not is_forced and not await self._threads.run(tls.has_changed, settings):
                return
            await self._threads.run(load, settings)
        except ConfigError as error:
            if isinstance(error, RefusedCertificates) and error.is_early:
                self._waiting[name] = str(error)
            if str(error) != logged:
                logger.error(
                    "Failed to reload the certificates of listener %s; keeping the old ones: %s", name, error
                )
        except Exception:  # No file content may stop the broker.
            logger.exception("Failed to reload the certificates of listener %s; keeping the old ones", name)
        else:
            logger.info("Reloaded the certificates of listener %s", name)
