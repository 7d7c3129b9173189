"""The security components of a broker: TLS, SASL, the authorizer, quotas and inter-broker credentials.

Each component is imported and built only when a setting or a quota needs it. A broker without security therefore pays
nothing for it, at startup or per request.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING

from pykbroker.config.authorizer import authorizer_of
from pykbroker.config.between_brokers import BetweenBrokers, between_brokers
from pykbroker.config.broker import LISTENER_PREFIX
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.config.loading import controller_names, listeners_of
from pykbroker.core.cluster.image import NOTHING, ClusterImage
from pykbroker.core.cluster.znodes import sanitize
from pykbroker.errors import ConfigError
from pykbroker.machine.files import DiskFiles

if TYPE_CHECKING:
    from collections.abc import Awaitable

    import trio

    from pykbroker.api.bound_apis import Around
    from pykbroker.api.client_rights import ClientRights
    from pykbroker.api.dispatch import Dispatcher
    from pykbroker.api.request_costs import Meter
    from pykbroker.api.services import Services
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.config.kraft_quorum import QuorumPlan
    from pykbroker.machine.poller import Poller
    from pykbroker.machine.world import World
    from pykbroker.server.cluster.controller_network import ControllerNetwork
    from pykbroker.server.cluster.metadata_cache import MetadataCache
    from pykbroker.server.controller.config_admin import ConfigAdmin
    from pykbroker.server.net.connection import Service
    from pykbroker.server.net.listener import Listener
    from pykbroker.server.net.new_certificates import NewCertificates
    from pykbroker.server.net.tls_settings import ListenerTls
    from pykbroker.server.peers.connections import Ways
    from pykbroker.server.security.authorizer import Authorizer
    from pykbroker.server.security.connection_rates import ConnectionRates
    from pykbroker.server.security.offered_mechanisms import OfferedMechanisms
    from pykbroker.server.security.quotas import ClientQuotas
    from pykbroker.server.security.tokens import DelegationTokens
    from zk.store import Store

Configs = Mapping[str, Mapping[str, str]]
"""Entity configs, by path below /config."""

CREATION_RATE, UNLIMITED = "max.connection.creation.rate", (1 << 31) - 1


class Protection:
    """The security components of one broker. An attribute is None while its component is not needed."""

    authorizer: Authorizer | None = None
    quotas: Meter | None = None
    rights: ClientRights | None = None
    """Checks requests against the authorizer. It is set by `start`."""
    tokens: DelegationTokens | None = None
    _certificates: NewCertificates | None = None
    _dispatcher: Dispatcher | None = None  # Set by `start`.
    _client_quotas: ClientQuotas | None = None  # Built for the first user or client ID config.
    _connection_rates: ConnectionRates | None = None  # Built for the first connection rate limit.

    def __init__(
        self,
        static_config: BrokerConfig,
        config: Callable[[], BrokerConfig],
        metadata: MetadataCache,
        world: World,
        around: Sequence[Around],
        quorum: QuorumPlan | None = None,
    ) -> None:
        """Load the TLS and SASL settings, or raise ConfigError.

        Args:
            config: Returns the current config, including dynamic settings.
            wrappers: The request wrappers that apply with or without an authorizer, as in `Dispatcher`.
        """
        self._static_config = static_config
        self._config = config
        self._metadata = metadata
        self._world = world
        self._wrappers = around
        self.between = between_brokers(static_config)
        self.tls = tls_of(static_config, self.between)
        self._sasl_mechanisms = {
            each.name: self._enabled_mechanisms(each.name)
            for each in listeners_of(static_config)
            if each.protocol.startswith("SASL_")
        }
        self.controller = None if quorum is None else controller_network_of(static_config, quorum, world)
        self._listeners: Sequence[Listener] = ()
        self._initial_users: Mapping[str, str] = {}
        if first_users := static_config.text("pykbroker.create.users"):
            from pykbroker.server.security.first_users import wanted_users

            self._initial_users = wanted_users(first_users)

    def ways_to_brokers(self, broker_id: int, poller: Callable[[], Poller]) -> Ways:
        """Return the network for inter-broker connections, with TLS and SASL if configured, or raise ConfigError."""
        if self.between.protocol == "PLAINTEXT":
            return self._world.network
        from pykbroker.server.peers.secured import Secured, login_between

        tls = self.tls.get(self.between.listener)
        authenticate = login_between(self._static_config, self.between, self._world, f"broker-{broker_id}")
        return Secured(self._world, None if tls is None else tls.of_client, authenticate, poller)

    # Startup.

    def open(self, store: Store, registered: Callable[[], Awaitable[None]]) -> None:
        """Build the components whose state is in the metadata store: delegation tokens and the authorizer.

        Args:
            registered: Waits until this broker is registered in its current session.
        """
        config, clock = self._static_config, self._world.clock
        # The second name is the one before Kafka 3.0.
        key = config.text("delegation.token.secret.key") or config.text("delegation.token.master.key")
        if key:
            from pykbroker.server.security.tokens import tokens_with

            self.tokens = tokens_with(key, config, store, clock)
        authorization = authorizer_of(config)
        if authorization is not None:
            from pykbroker.server.security.authorizer import Authorizer

            self.authorizer = Authorizer(authorization, store, registered, self._world, self._metadata.stir)

    async def load(self) -> None:
        """Read the delegation tokens and ACLs from the metadata store."""
        if self.tokens is not None:
            await self.tokens.load()
        if self.authorizer is not None:
            await self.authorizer.load()

    def start(
        self,
        nursery: trio.Nursery,
        dispatcher: Dispatcher,
        registered: Callable[[], Awaitable[None]],
        is_controller: Callable[[], bool],
    ) -> None:
        self._dispatcher = dispatcher
        self._install_wrappers()
        if self.tls:
            from pykbroker.server.net.new_certificates import NewCertificates

            self._certificates = NewCertificates(self.tls, self._config, self._world.threads)
            nursery.start_soon(self._certificates.run)
        if self.controller is not None and not self.controller.listeners:  # A voter's loop does this itself.
            nursery.start_soon(self.controller.renew_certificates)
        for mechanisms in self._sasl_mechanisms.values():
            nursery.start_soon(mechanisms.run)
        if self.tokens is not None:
            nursery.start_soon(self.tokens.run, registered, is_controller)
        if self.authorizer is not None:
            nursery.start_soon(self.authorizer.run)

    def login(self, listener: str, broker: Services, dispatcher: Dispatcher) -> Service | None:
        """Return the service that handles a connection until it has authenticated, or None if the listener has no SASL."""
        mechanisms = self._sasl_mechanisms.get(listener)
        if mechanisms is None:
            return None
        from pykbroker.api.login import Door

        return Door(broker, dispatcher, mechanisms)

    def _enabled_mechanisms(self, listener: str) -> OfferedMechanisms:
        from pykbroker.server.security.offered_mechanisms import Accounts, OfferedMechanisms

        accounts = Accounts(
            user=lambda name: self._metadata.image.config(f"users/{sanitize(name)}"),
            secret=lambda: self._metadata.image.cluster_id.encode(),
            token=lambda token_id: None if self.tokens is None else self.tokens.login(token_id),
        )
        return OfferedMechanisms(listener, self._config, accounts, self._world)

    async def create_first_users(self, configs: ConfigAdmin) -> None:
        """Create the users of `pykbroker.create.users`, and wait until they can authenticate."""
        if self._initial_users:
            from pykbroker.server.security.first_users import create_first_users

            await create_first_users(
                self._initial_users,
                lambda: self._metadata.image,
                configs,
                self._world.clock,
                self._world.threads,
            )

    # Changes while the broker runs.

    async def check_change(self, before: BrokerConfig, after: BrokerConfig) -> None:
        """Raise ConfigError if a listener cannot use the new TLS or SASL settings.

        If the old settings were unusable too, the change is accepted, so that an operator can fix them one at a time.
        """
        if self.controller is not None:
            reject_dynamic_controller_settings(before, after)
        if dynamic_settings(before, "sasl.") != dynamic_settings(after, "sasl."):
            for mechanisms in self._sasl_mechanisms.values():
                if (error := mechanisms.problem(after)) and not mechanisms.problem(before):
                    raise error
        if dynamic_settings(before, "ssl.") == dynamic_settings(after, "ssl."):
            return
        for name, tls in self.tls.items():
            problem = await self._world.threads.run(tls.problem, ListenerSettings(after, name))
            if problem and not await self._world.threads.run(tls.problem, ListenerSettings(before, name)):
                raise problem

    def settings_changed(self) -> None:
        if self._certificates is not None:
            self._certificates.settings_changed()

    def _install_wrappers(self) -> None:
        """Install the authorization and quota wrappers. This is repeated whenever quotas are enabled or disabled."""
        if self._dispatcher is None:
            return
        around = list(self._wrappers)
        if self.authorizer is not None:
            from pykbroker.api.client_rights import ClientRights
            from pykbroker.api.gate import guard

            self.rights = ClientRights(self.authorizer, self._world.clock.monotonic_ms)
            around.append(guard(self.rights))
        self._dispatcher.surround(*around, measured=None if self.quotas is None else self.quotas.measured)

    def bound_new_connections(self, listeners: Sequence[Listener], quotas: Configs = NOTHING) -> None:
        """Apply the connection rate limits to the listeners. `quotas` has the entity configs that have changed."""
        self._listeners = listeners
        names = [listener.name for listener in listeners]
        rates = self._connection_rates
        if rates is None:
            if not (has_entity_of_type(quotas, "ips/") or any(self._has_rate_limit(name) for name in names)):
                return
            from pykbroker.server.security.connection_rates import ConnectionRates

            rates = self._connection_rates = ConnectionRates(
                self._static_config, self._world.clock.monotonic_ms
            )
        rates.configure(self._config(), names)
        for entity, config in quotas.items():
            rates.put(entity, config)
        for listener in listeners:
            listener.rates = rates

    def _has_rate_limit(self, name: str) -> bool:
        return ListenerSettings(self._config(), name).integer(CREATION_RATE) < UNLIMITED

    def take_in_quotas(self, old: ClusterImage, new: ClusterImage) -> None:
        """Apply the quotas that differ between two metadata images."""
        changed = new.configs.changed_since(old.configs)
        self.bound_new_connections(self._listeners, changed)
        if self._client_quotas is None:
            if not has_entity_of_type(changed, "users/", "clients/"):
                return
            from pykbroker.server.security.quotas import ClientQuotas, windows_of

            self._client_quotas = ClientQuotas(*windows_of(self._static_config))
        for entity, config in changed.items():
            self._client_quotas.put(entity, config)
        if self._client_quotas.are_set != (self.quotas is not None):
            from pykbroker.api.request_costs import Meter

            are_set = self._client_quotas.are_set
            self.quotas = Meter(self._client_quotas, self._world.clock) if are_set else None
            for listener in self._listeners:
                for connection in listener.connections:
                    if connection.context is not None:
                        connection.context.cost = None
            self._install_wrappers()


def controller_network_of(config: BrokerConfig, plan: QuorumPlan, world: World) -> ControllerNetwork:
    """Return the node's controller network, not yet bound. Raise ConfigError if its security settings cannot be used."""
    if {plan.outgoing[1], *(each.protocol for each in plan.listeners)} == {"PLAINTEXT"}:
        from pykbroker.server.cluster.controller_network import ControllerNetwork

        return ControllerNetwork(config, plan, world)
    from pykbroker.server.security.secure_controller_network import SecureControllerNetwork

    return SecureControllerNetwork(config, plan, world)


def dynamic_settings(config: BrokerConfig, kind: str) -> list[dict[str, str]]:
    """Return the per-broker and the cluster-wide dynamic settings whose names contain `kind`."""
    layers = config.broker_dynamic, config.default_dynamic
    return [{name: text for name, text in each.items() if kind in name} for each in layers]


def reject_dynamic_controller_settings(before: BrokerConfig, after: BrokerConfig) -> None:
    """Raise ConfigError for a dynamic setting of a controller listener, which would have no effect."""
    for listener in controller_names(after):
        prefix = f"{LISTENER_PREFIX}{listener.lower()}."
        for old, new in zip(dynamic_settings(before, prefix), dynamic_settings(after, prefix), strict=True):
            for name in (name for name, value in new.items() if old.get(name) != value):
                fix = "a controller listener uses only static settings; set it in the node's configuration and restart"
                raise ConfigError(name, "[hidden]", fix)


def has_entity_of_type(configs: Configs, *prefixes: str) -> bool:
    return any(entity.startswith(prefixes) for entity in configs)


def tls_of(config: BrokerConfig, between: BetweenBrokers) -> dict[str, ListenerTls]:
    """Return the TLS state of each TLS listener by name, or raise ConfigError.

    Key stores are always read from the real disk, even if the logs are in memory.
    """
    listeners = {}
    files = DiskFiles()
    for address in listeners_of(config):
        if address.protocol.endswith("SSL"):
            from pykbroker.server.net.tls_settings import ListenerTls

            listeners[address.name] = ListenerTls(
                ListenerSettings(config, address.name),
                files,
                by_login=address.protocol != "SSL",
                is_between_brokers=address.name == between.listener,
            )
    return listeners
