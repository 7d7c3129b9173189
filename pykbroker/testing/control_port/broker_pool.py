"""The additional brokers that programs start at the control port, for example one per test class.

Once a process has imported the broker, another one starts within milliseconds. Each has its own thread and event loop, so
none waits for another, but they share one CPU core and the process's memory.

Programs can exit without stopping their brokers. So a new broker replaces an older one of the same name and, at the
limit, the least recently used one.
"""

from __future__ import annotations

import re
import threading
from collections.abc import Mapping

from pykbroker.base.program_log import get_logger
from pykbroker.base.web.web_server import HttpError
from pykbroker.config.loading import security_warnings, validate_settings
from pykbroker.config.startup_notes import unknown_name_warnings
from pykbroker.testing.arguments import stringify_settings
from pykbroker.testing.broker import Broker
from pykbroker.testing.security import make_security

logger = get_logger(__name__)

MAX_BROKERS = 64
VALID_NAME = re.compile(r"[A-Za-z][A-Za-z0-9._$-]{0,199}")
"""Allows Java class names, and nothing that needs escaping in a URL. A broker without a name gets a number."""


class BrokerPool:
    """The brokers that the control port has started, by name.

    Attributes:
        permanent: Brokers that are also found by name, but that belong to the caller and are never stopped here.
        has_started_any: Whether `start` has ever succeeded.
    """

    def __init__(self) -> None:
        self.permanent: Mapping[str, Broker] = {}
        self.has_started_any = False
        self._running: dict[str, Broker] = {}  # The least recently used comes first.
        self._count = 0
        self._lock = threading.Lock()

    def start(
        self,
        name: str | None = None,
        settings: Mapping[str, object] | None = None,
        sasl: str | None = None,
        tls: bool = False,
        users: Mapping[str, object] | None = None,
    ) -> str:
        """Start a broker and return its name when it is ready. The arguments are those of `Broker`."""
        if name is not None and not VALID_NAME.fullmatch(name):
            raise ValueError(
                f"name={name[:100]!r}: give a letter followed by up to 199 letters, digits and . _ $ -"
            )
        given = stringify_settings(settings)
        listeners = {"listeners": f"{make_security(sasl, tls, None).protocol}://:0"}
        for warning in security_warnings(validate_settings(listeners | given, {}), given):
            logger.warning("%s", warning)
        unknown = unknown_name_warnings(given, outcome="")
        if unknown:
            raise ValueError("; ".join(unknown))
        if name is None:
            with self._lock:
                self._count += 1
                name = str(self._count)
        self.end(name)  # First, because the new broker may need its port.
        passwords = None if users is None else stringify_settings(users)
        broker = Broker(given, sasl=sasl, tls=tls, users=passwords, name=name)
        self.has_started_any = True
        with self._lock:
            replaced = [(name, self._running.pop(name, None))]  # A concurrent call may have used the name.
            self._running[name] = broker
            if len(self._running) > MAX_BROKERS:
                unused = self._eviction_candidate()
                replaced.append((unused, self._running.pop(unused)))
        for replaced_name, replaced_broker in replaced:
            stop(replaced_name, replaced_broker)
        if (name, broker) in replaced:
            raise HttpError(
                409, f"all {MAX_BROKERS} brokers have connected clients; stop one that is not needed"
            )
        return name

    def _eviction_candidate(self) -> str:
        """Return the least recently used broker without clients, or the newest broker if all others have clients."""
        *older, newest = self._running
        return next((name for name in older if not self._running[name].has_clients), newest)

    def named(self, name: str) -> Broker:
        """Return a broker and mark it as recently used, or raise `HttpError`."""
        with self._lock:
            broker = self._running.pop(name, None)
            if broker is None and (permanent := self.permanent.get(name)) is not None:
                return permanent
            if broker is None:
                fix = "POST /brokers starts one"
                if self.permanent:
                    fix = f"these run: {', '.join(self.permanent)}"
                raise HttpError(404, f"there is no broker {name[:100]!r}; {fix}")
            self._running[name] = broker
        return broker

    def only_permanent(self) -> Broker:
        """Return the only permanent broker, or raise `HttpError`."""
        names = [*self.permanent]
        if not names:
            raise HttpError(409, "no broker runs; start a Kafka container first")
        if len(names) > 1:
            raise HttpError(
                409,
                f"several brokers run; choose one of {', '.join(names)} with /brokers/NAME or --broker NAME",
            )
        return self.named(names[0])

    def all(self) -> dict[str, Broker]:
        with self._lock:
            return dict(self._running)

    def end(self, name: str) -> bool:
        """Stop a broker, and return whether it existed."""
        with self._lock:
            broker = self._running.pop(name, None)
        stop(name, broker)
        return broker is not None


def stop(name: str, broker: Broker | None) -> None:
    if broker is not None:
        try:
            broker.stop()
        except Exception:
            logger.exception("Broker %s had already failed when it was stopped", name)
