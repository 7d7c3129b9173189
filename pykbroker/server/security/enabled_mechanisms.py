"""The SASL mechanisms that are enabled on one listener.

They are prepared before the broker opens its logs, so that invalid settings make startup fail at once. A later change
applies to the next authentication. If it is invalid, the previous mechanisms stay, and the broker logs the reason.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import TYPE_CHECKING, NamedTuple

import trio

from pykbroker.base.machine.world import World
from pykbroker.base.program_log import get_logger
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.errors import ConfigError
from pykbroker.server.security.mechanisms import (
    MECHANISMS,
    HealthCheck,
    MechanismContext,
    SaslServer,
    SaslServerFactory,
    prepare,
)

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.core.security.tokens import TokenCredential

logger = get_logger(__name__)

Task = Callable[[], Awaitable[None]]

DYNAMIC_SETTINGS = (
    "sasl.jaas.config",
    "sasl.kerberos.service.name",
    "sasl.kerberos.principal.to.local.rules",
)
"""The settings whose change at runtime prepares a mechanism again."""


class CredentialSources(NamedTuple):
    user: Callable[[str], Mapping[str, str]]
    secret: Callable[[], bytes]
    token: Callable[[str], TokenCredential | None]


class PreparedMechanism(NamedTuple):
    """A prepared mechanism.

    Attributes:
        values: The values of `DYNAMIC_SETTINGS` that it was prepared with.
        tasks: The cancel scopes of its background tasks.
    """

    values: list[object]
    factory: SaslServerFactory
    tasks: list[trio.CancelScope]
    checks: list[HealthCheck]


class EnabledMechanisms:
    """The mechanisms of one listener. `config` returns the current settings.

    `MechanismContext` explains `accepts_own_user`.
    """

    def __init__(
        self,
        listener: str,
        config: Callable[[], BrokerConfig],
        credentials: CredentialSources,
        world: World,
        accepts_own_user: bool = False,
    ) -> None:
        """Prepare the enabled mechanisms. Raise ConfigError if their settings are invalid."""
        self.listener = listener
        self._config = config
        self._credentials = credentials
        self._world = world
        self._accepts_own_user = accepts_own_user
        self._last_config = config()
        self._prepared: dict[str, PreparedMechanism] = {}
        self._pending_tasks: list[tuple[Task, trio.CancelScope]] = []  # Until `run` opens the nursery.
        self._nursery: trio.Nursery | None = None
        self._prepare(may_block=True)

    async def run(self) -> None:
        """Run the mechanisms' background tasks, until cancelled."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            for task, scope in self._pending_tasks:
                nursery.start_soon(run_within, scope, task)
            self._pending_tasks.clear()
            await trio.sleep_forever()

    @property
    def names(self) -> list[str]:
        if self._last_config is not self._config():
            self._last_config = self._config()
            try:
                self._prepare(may_block=False)
            except ConfigError as error:
                logger.error("Keeping the previous SASL mechanisms of listener %s: %s", self.listener, error)
        return list(self._prepared)

    def create_server(self, mechanism: str) -> SaslServer:
        """Create the server for one authentication. `mechanism` must be in `names`."""
        return self._prepared[mechanism].factory()

    def find_problems(self) -> list[str]:
        """Return why a mechanism can authenticate no client, for each such mechanism. This blocks."""
        return [
            f"no client can authenticate with {name} on listener {self.listener}: {problem}"
            for name, mechanism in self._prepared.items()
            for check in mechanism.checks
            if (problem := check()) is not None
        ]

    def settings(self, mechanism: str | None = None) -> ListenerSettings:
        return ListenerSettings(self._config(), self.listener, mechanism)

    def validate(self, config: BrokerConfig) -> ConfigError | None:
        """Return the error that these settings would cause for any mechanism, or None if they are valid. This blocks."""
        prepared = self._prepared  # The event loop may replace it meanwhile.
        try:
            for name in self._enabled_names(config):
                if name not in prepared or prepared[name].values != self._values(config, name):
                    self._create_factory(config, name, lambda _: None, [], may_block=True)
        except ConfigError as error:
            return error
        return None

    def _values(self, config: BrokerConfig, mechanism: str) -> list[object]:
        return [*map(ListenerSettings(config, self.listener, mechanism).parsed, DYNAMIC_SETTINGS)]

    def _enabled_names(self, config: BrokerConfig) -> list[str]:
        """Return sasl.enabled.mechanisms. Raise ConfigError if it is empty or has an unsupported one."""
        settings = ListenerSettings(config, self.listener)
        names = settings.listing("sasl.enabled.mechanisms")
        for name in names:
            if name not in MECHANISMS:
                supported = ", ".join(MECHANISMS)
                fix = f"not supported (listener {self.listener}); give one or more of {supported}"
                raise ConfigError(settings.name("sasl.enabled.mechanisms"), name, fix)
        if not names:
            fix = f"no client could authenticate on listener {self.listener}; enable a mechanism such as SCRAM-SHA-256"
            raise ConfigError(settings.name("sasl.enabled.mechanisms"), "", fix)
        return names

    def _create_factory(
        self,
        config: BrokerConfig,
        name: str,
        start: Callable[[Task], None],
        checks: list[HealthCheck],
        may_block: bool,
    ) -> SaslServerFactory:
        settings = ListenerSettings(config, self.listener, name)
        return prepare(
            MechanismContext(
                name,
                settings,
                self._world,
                *self._credentials,
                start,
                self._accepts_own_user,
                may_block,
                checks.append,
            )
        )

    def _prepare(self, may_block: bool) -> None:
        """Prepare new and changed mechanisms, and stop the tasks of replaced ones. Raise ConfigError if one is invalid."""
        config = self._config()
        prepared: dict[str, PreparedMechanism] = {}
        try:
            for name in self._enabled_names(config):
                before = self._prepared.get(name)
                is_unchanged = before is not None and before.values == self._values(config, name)
                prepared[name] = (
                    self._prepared[name] if is_unchanged else self._prepare_mechanism(config, name, may_block)
                )
        except ConfigError:
            cancel_tasks(prepared, keep=self._prepared)
            raise
        cancel_tasks(self._prepared, keep=prepared)
        self._prepared = prepared

    def _prepare_mechanism(self, config: BrokerConfig, name: str, may_block: bool) -> PreparedMechanism:
        tasks: list[trio.CancelScope] = []

        def start(task: Task) -> None:
            tasks.append(trio.CancelScope())
            if self._nursery is None:
                self._pending_tasks.append((task, tasks[-1]))
            else:
                self._nursery.start_soon(run_within, tasks[-1], task)

        checks: list[HealthCheck] = []
        begin = self._create_factory(config, name, start, checks, may_block)
        return PreparedMechanism(self._values(config, name), begin, tasks, checks)


def cancel_tasks(mechanisms: Mapping[str, PreparedMechanism], keep: Mapping[str, PreparedMechanism]) -> None:
    for name, mechanism in mechanisms.items():
        if keep.get(name) is not mechanism:
            for task in mechanism.tasks:
                task.cancel()


async def run_within(scope: trio.CancelScope, task: Task) -> None:
    with scope:
        await task()
