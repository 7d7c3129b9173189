"""Brokers that programs ask for at the control port, each for a test suite or a part of it.

A process that has imported all that a broker is made of has another one in a hundredth of a second. Each has a thread and a
loop of its own, so none waits for another; they share a processor core and the memory.

Programs end without ending their brokers. So a new broker takes the place of an older one with its name, and where there is
no room, of the one that was not in use for the longest time.
"""

from __future__ import annotations

import re
import threading
from collections.abc import Mapping

from pykbroker.config.loading import checked, security_warnings
from pykbroker.config.start_notes import unknown_names
from pykbroker.machine.web_server import HttpRefusal
from pykbroker.program_log import get_logger
from pykbroker.testing.broker import Broker
from pykbroker.testing.given import settings_as_text
from pykbroker.testing.logins import protection

logger = get_logger(__name__)

MOST_BROKERS = 64
NAME = re.compile(r"[A-Za-z][A-Za-z0-9._$-]{0,199}")
"""Also names of classes in Java, and nothing that a URL would write otherwise. Who gives no name gets a number."""


class FurtherBrokers:
    """The brokers that the control port has started, by name.

    Attributes:
        permanent: Brokers that are also found by name, but that belong to the caller and are never stopped here.
        has_started_any: Whether `start` has ever succeeded.
    """

    def __init__(self) -> None:
        self.permanent: Mapping[str, Broker] = {}
        self.has_started_any = False
        self._running: dict[str, Broker] = {}  # the one whose use is the longest ago stands first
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
        """Its name, as soon as it is ready. The others are those of Broker. Raises: HttpRefusal, StartError, ValueError."""
        if name is not None and not NAME.fullmatch(name):
            raise ValueError(f"name={name[:100]!r}: a letter, and then up to 199 letters, digits and . _ $ -")
        given = settings_as_text(settings)
        listeners = {"listeners": f"{protection(sasl, tls, None).protocol}://:0"}
        for warning in security_warnings(checked(listeners | given, {}), given):
            logger.warning("%s", warning)
        unknown = unknown_names(given, outcome="")
        if unknown:
            raise ValueError("; ".join(unknown))
        if name is None:
            with self._lock:
                self._count += 1
                name = str(self._count)
        self.end(name)  # first, for the new one may want its port
        passwords = None if users is None else settings_as_text(users)
        broker = Broker(given, sasl=sasl, tls=tls, users=passwords, name=name)
        self.has_started_any = True
        with self._lock:
            ended = [(name, self._running.pop(name, None))]  # of who asked for the same name meanwhile
            self._running[name] = broker
            if len(self._running) > MOST_BROKERS:
                unused = self._longest_unused()
                ended.append((unused, self._running.pop(unused)))
        for each in ended:
            stop(*each)
        if (name, broker) in ended:
            raise HttpRefusal(
                409, f"clients are connected to all of {MOST_BROKERS} brokers; end one that is not needed"
            )
        return name

    def _longest_unused(self) -> str:
        """The newest if clients are connected to all others."""
        *older, newest = self._running
        return next((name for name in older if not self._running[name].has_clients), newest)

    def named(self, name: str) -> Broker:
        """The broker, which is in use by that. Raises: HttpRefusal."""
        with self._lock:
            broker = self._running.pop(name, None)
            if broker is None and name in self.permanent:
                return self.permanent[name]
            if broker is None:
                raise HttpRefusal(404, f"there is no broker {name[:100]!r}; POST /brokers starts one")
            self._running[name] = broker
        return broker

    def all(self) -> dict[str, Broker]:
        """By name."""
        with self._lock:
            return dict(self._running)

    def end(self, name: str) -> bool:
        """Returns whether there was one of this name."""
        with self._lock:
            broker = self._running.pop(name, None)
        stop(name, broker)
        return broker is not None


def stop(name: str, broker: Broker | None) -> None:
    if broker is not None:
        try:
            broker.stop()
        except Exception:
            logger.exception("broker %s had ended before it was told to", name)
