"""The security components of a broker: TLS, SASL, the authorizer, quotas and inter-broker credentials.

Each component is built only when a setting or a quota needs it, and the large ones are imported only then.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING

from pykbroker.base.machine.files import DiskFiles
from pykbroker.config.authorizer import authorizer_settings
from pykbroker.config.broker import LISTENER_PREFIX
from pykbroker.config.dynamic import reject_passwords_in_zookeeper
from pykbroker.config.inter_broker import InterBrokerListener, inter_broker_listener
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.config.listeners import advertised_listeners, broker_listeners, controller_names
from pykbroker.core.cluster.image import EMPTY_MAP, ClusterImage
from pykbroker.errors import ConfigError
from pykbroker.server.cluster.controller_network import ControllerNetwork
from pykbroker.server.peers.dead_connections import MonitoredNetwork
from pykbroker.server.security.initial_users import create_initial_users, parse_users

if TYPE_CHECKING:
    from collections.abc import Awaitable

    import trio

    from pykbroker.api.dispatch import Dispatcher
    from pykbroker.api.dispatching.bound_apis import HandlerWrapper
    from pykbroker.api.quotas.request_quotas import QuotaMeter
    from pykbroker.api.security.client_authorizer import ClientAuthorizer
    from pykbroker.api.services import Services
    from pykbroker.base.machine.poller import Poller
    from pykbroker.base.machine.world import World
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.config.kraft_quorum import QuorumPlan
    from pykbroker.server.cluster.metadata_cache import MetadataCache
    from pykbroker.server.controller.config_admin import ConfigAdmin
    from pykbroker.server.net.certificate_reloader import CertificateReloader
    from pykbroker.server.net.connection import Service
    from pykbroker.server.net.listener import Listener
    from pykbroker.server.net.listener_tls import ListenerTls
    from pykbroker.server.peers.connections import PeerNetwork
    from pykbroker.server.security.authorizer import Authorizer
    from pykbroker.server.security.connection_rates import ConnectionRateQuotas
    from pykbroker.server.security.enabled_mechanisms import EnabledMechanisms
    from pykbroker.server.security.quotas import ClientQuotas
    from pykbroker.server.security.tokens import DelegationTokenManager
    from zk.store import Store

Configs = Mapping[str, Mapping[str, str]]
"""Entity configs, by path below /config."""

CREATION_RATE = "max.connection.creation.rate"
UNLIMITED = (1 << 31) - 1


class BrokerSecurity:
    """The security components of one broker. An attribute is None while its component is not needed."""

    authorizer: Authorizer | None = None
    quotas: QuotaMeter | None = None
    client_authorizer: ClientAuthorizer | None = None
    """Checks requests against the authorizer. It is set by `start`."""
    tokens: DelegationTokenManager | None = None
    _certificates: CertificateReloader | None = None
    _dispatcher: Dispatcher | None = None  # Set by `start`.
    _client_quotas: ClientQuotas | None = None  # Built for the first user or client ID config.
    _connection_rates: ConnectionRateQuotas | None = None  # Built for the first connection rate limit.

    def __init__(
        self,
        static_config: BrokerConfig,
        config: Callable[[], BrokerConfig],
        metadata: MetadataCache,
        world: World,
        wrappers: Sequence[HandlerWrapper],
        quorum: QuorumPlan | None,
        user_config: Callable[[str], Mapping[str, str]],
    ) -> None:
        """Load the TLS and SASL settings, or raise ConfigError.

        Args:
            config: Returns the current config, including dynamic settings.
            wrappers: The request wrappers that apply with or without an authorizer, as in `Dispatcher`.
            user_config: Returns a user's credentials.
        """
        self._static_config = static_config
        self._config = config
        self._metadata = metadata
        self._world = world
        self._wrappers = wrappers
        self._user_config = user_config
        self.inter_broker = inter_broker_listener(static_config)
        self.tls = load_listener_tls(static_config, self.inter_broker)
        self._sasl_mechanisms = {
            each.name: self._enabled_mechanisms(each.name)
            for each in broker_listeners(static_config)
            if each.protocol.startswith("SASL_")
        }
        self.controller_network = (
            None if quorum is None else create_controller_network(static_config, quorum, world)
        )
        self._listeners: Sequence[Listener] = ()
        self._initial_users: Mapping[str, str] = {}
        if first_users := static_config.text("pykbroker.create.users"):
            self._initial_users = parse_users(first_users)

    def inter_broker_network(self, broker_id: int, poller: Callable[[], Poller]) -> PeerNetwork:
        """Return the network for inter-broker connections, with TLS and SASL if configured, or raise ConfigError."""
        network = MonitoredNetwork(self._world.network)
        if self.inter_broker.protocol == "PLAINTEXT":
            return network
        from pykbroker.server.peers.secure_network import SecureNetwork, inter_broker_authenticator  # noqa: PLC0415

        tls = self.tls.get(self.inter_broker.listener)
        authenticate = inter_broker_authenticator(
            self._static_config, self.inter_broker, self._world, f"broker-{broker_id}"
        )
        client_context = None if tls is None else tls.client_context
        return SecureNetwork(self._world, client_context, authenticate, poller, network)

    # Startup.

    def open(self, store: Store, registered: Callable[[], Awaitable[None]]) -> None:
        """Build the components whose state is in the metadata store: delegation tokens and the authorizer.

        Args:
            registered: Waits until this broker is registered in its current session.
        """
        config = self._static_config
        clock = self._world.clock
        # The second name is the one before Kafka 3.0.
        key = config.text("delegation.token.secret.key") or config.text("delegation.token.master.key")
        if key:
            from pykbroker.server.security.tokens import create_token_manager  # noqa: PLC0415

            self.tokens = create_token_manager(key, config, store, clock)
        authorization = authorizer_settings(config)
        if authorization is not None:
            from pykbroker.server.security.authorizer import Authorizer  # noqa: PLC0415

            self.authorizer = Authorizer(
                authorization, store, registered, self._world, self._metadata.wake_waiters
            )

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
            from pykbroker.server.net.certificate_reloader import CertificateReloader  # noqa: PLC0415

            self._certificates = CertificateReloader(self.tls, self._config, self._world.threads)
            nursery.start_soon(self._certificates.run)
        # A voter's loop does this itself.
        if self.controller_network is not None and not self.controller_network.listeners:
            nursery.start_soon(self.controller_network.renew_credentials)
        for mechanisms in self._sasl_mechanisms.values():
            nursery.start_soon(mechanisms.run)
        if self.tokens is not None:
            nursery.start_soon(self.tokens.run, registered, is_controller)
        if self.authorizer is not None:
            nursery.start_soon(self.authorizer.run)

    def sasl_service(self, listener: str, broker: Services, dispatcher: Dispatcher) -> Service | None:
        """Return the service that handles a connection until it has authenticated, or None if the listener has no SASL."""
        mechanisms = self._sasl_mechanisms.get(listener)
        if mechanisms is None:
            return None
        from pykbroker.api.security.authentication import SaslServerAuthenticator  # noqa: PLC0415

        return SaslServerAuthenticator(broker, dispatcher, mechanisms)

    def _enabled_mechanisms(self, listener: str) -> EnabledMechanisms:
        from pykbroker.server.security.enabled_mechanisms import CredentialSources, EnabledMechanisms  # noqa: PLC0415

        accounts = CredentialSources(
            user=self._user_config,
            secret=lambda: self._metadata.image.cluster_id.encode(),
            token=lambda token_id: None if self.tokens is None else self.tokens.credential(token_id),
        )
        return EnabledMechanisms(listener, self._config, accounts, self._world)

    async def create_initial_users(self, configs: ConfigAdmin) -> None:
        """Create the users of `pykbroker.create.users`, and wait until they can authenticate."""
        if self._initial_users:
            await create_initial_users(
                self._initial_users,
                lambda: self._metadata.image,
                configs,
                self._world.clock,
                self._world.threads,
            )

    # Changes while the broker runs.

    async def check_change(self, before: BrokerConfig, after: BrokerConfig) -> None:
        """Raise ConfigError if a listener cannot use the new TLS or SASL settings, or if they would expose a password.

        If the old settings were unusable too, the change is accepted, so that an operator can fix them one at a time.
        """
        if self.controller_network is None:
            reject_passwords_in_zookeeper(before, after)
        else:
            reject_dynamic_controller_settings(before, after)
        if dynamic_settings(before, "sasl.") != dynamic_settings(after, "sasl."):
            for mechanisms in self._sasl_mechanisms.values():
                error = await self._world.threads.run(mechanisms.validate, after)
                if error and not await self._world.threads.run(mechanisms.validate, before):
                    raise error
        for name, tls in self.tls.items():
            if listener_tls_settings(before, name) != listener_tls_settings(after, name):
                await self._world.threads.run(check_tls_change, tls, name, before, after)

    @property
    def certificates(self) -> Mapping[str, ListenerTls]:
        """The TLS state of all listeners, including the controller listeners."""
        return {**self.tls, **({} if self.controller_network is None else self.controller_network.tls)}

    def sasl_problems(self) -> list[str]:
        """Return why a SASL mechanism of any listener can authenticate no client. This blocks."""
        problems = [problem for each in self._sasl_mechanisms.values() for problem in each.find_problems()]
        return problems + ([] if self.controller_network is None else self.controller_network.sasl_problems())

    def settings_changed(self) -> None:
        if self._certificates is not None:
            self._certificates.settings_changed()

    def _install_wrappers(self) -> None:
        """Install the authorization and quota wrappers. This is repeated whenever quotas are enabled or disabled."""
        if self._dispatcher is None:
            return
        around = list(self._wrappers)
        if self.authorizer is not None:
            from pykbroker.api.security.authorization import authorization_wrapper  # noqa: PLC0415
            from pykbroker.api.security.client_authorizer import ClientAuthorizer  # noqa: PLC0415

            config = self._static_config  # A race changes decisions later than the ACLs.
            remembers = config.text("pykbroker.codec") != "construct" and not config.boolean(
                "pykbroker.races"
            )
            self.client_authorizer = ClientAuthorizer(
                self.authorizer, self._world.clock.monotonic_ms, remembers
            )
            around.append(authorization_wrapper(self.client_authorizer))
        self._dispatcher.set_wrappers(*around, meter=self.quotas)

    def limit_connection_rates(self, listeners: Sequence[Listener], quotas: Configs = EMPTY_MAP) -> None:
        """Apply the connection rate limits to the listeners. `quotas` has the entity configs that have changed."""
        self._listeners = listeners
        names = [listener.name for listener in listeners]
        rates = self._connection_rates
        if rates is None:
            if not (has_entity_of_type(quotas, "ips/") or any(self._has_rate_limit(name) for name in names)):
                return
            from pykbroker.server.security.connection_rates import ConnectionRateQuotas  # noqa: PLC0415

            rates = self._connection_rates = ConnectionRateQuotas(
                self._static_config, self._world.clock.monotonic_ms
            )
        rates.configure(self._config(), names)
        for entity, config in quotas.items():
            rates.update_entity(entity, config)
        for listener in listeners:
            listener.rates = rates

    def _has_rate_limit(self, name: str) -> bool:
        return ListenerSettings(self._config(), name).integer(CREATION_RATE) < UNLIMITED

    def update_quotas(self, old: ClusterImage, new: ClusterImage) -> None:
        """Apply the quotas that differ between two metadata images."""
        changed = new.configs.changed_since(old.configs)
        self.limit_connection_rates(self._listeners, changed)
        if self._client_quotas is None:
            if not has_entity_of_type(changed, "users/", "clients/"):
                return
            from pykbroker.server.security.quotas import ClientQuotas, quota_windows  # noqa: PLC0415

            self._client_quotas = ClientQuotas(*quota_windows(self._static_config))
        for entity, config in changed.items():
            self._client_quotas.update_entity(entity, config)
        if self._client_quotas.has_quotas != (self.quotas is not None):
            from pykbroker.api.quotas.request_quotas import QuotaMeter  # noqa: PLC0415

            are_set = self._client_quotas.has_quotas
            self.quotas = QuotaMeter(self._client_quotas, self._world.clock) if are_set else None
            self._install_wrappers()


def create_controller_network(config: BrokerConfig, plan: QuorumPlan, world: World) -> ControllerNetwork:
    """Return the node's controller network, not yet bound. Raise ConfigError if its security settings cannot be used."""
    if {plan.outgoing[1], *(each.protocol for each in plan.listeners)} == {"PLAINTEXT"}:
        return ControllerNetwork(config, plan, world)
    from pykbroker.server.security.secure_controller_network import SecureControllerNetwork  # noqa: PLC0415

    return SecureControllerNetwork(config, plan, world)


def dynamic_settings(config: BrokerConfig, kind: str) -> list[dict[str, str]]:
    """Return the per-broker and the cluster-wide dynamic settings whose names contain `kind`."""
    layers = config.broker_dynamic, config.default_dynamic
    return [{name: text for name, text in each.items() if kind in name} for each in layers]


def listener_tls_settings(config: BrokerConfig, listener: str) -> list[dict[str, str]]:
    """Return the dynamic TLS settings that can apply to a listener."""
    prefixes = "ssl.", f"{LISTENER_PREFIX}{listener.lower()}.ssl."
    layers = dynamic_settings(config, "ssl.")
    return [{name: text for name, text in each.items() if name.startswith(prefixes)} for each in layers]


def check_tls_change(tls: ListenerTls, listener: str, before: BrokerConfig, after: BrokerConfig) -> None:
    """Raise ConfigError if new TLS settings would break a listener. Unusable ones may replace unusable ones."""
    settings = ListenerSettings(after, listener)
    try:
        loaded = tls.load(settings)
    except ConfigError as error:
        try:
            tls.load(ListenerSettings(before, listener))
        except ConfigError:
            return
        raise error
    tls.check_replacement(settings, loaded)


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


def load_listener_tls(config: BrokerConfig, between: InterBrokerListener) -> dict[str, ListenerTls]:
    """Return the TLS state of each TLS listener by name, or raise ConfigError.

    Key stores are always read from the real disk, even if the logs are in memory.
    """
    listeners = {}
    files = DiskFiles()
    hosts = {each.name: each.host for each in advertised_listeners(config) or broker_listeners(config)}
    for address in broker_listeners(config):
        if address.protocol.endswith("SSL"):
            from pykbroker.server.net.listener_tls import ListenerTls  # noqa: PLC0415

            listeners[address.name] = ListenerTls(
                ListenerSettings(config, address.name),
                files,
                uses_sasl=address.protocol != "SSL",
                is_inter_broker=address.name == between.listener,
                host=hosts.get(address.name),
            )
    return listeners
