"""What protects a broker: TLS, logins, the authorizer, quotas, and how it comes in at other brokers.

A broker without any of it imports nothing of it, and its requests pay nothing: each part is made when a setting, or a quota
that somebody sets while it runs, asks for it. Without a part, its attribute here is None.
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
"""What is set on entities, by their paths below /config."""

CREATION_RATE, NO_BOUND = "max.connection.creation.rate", (1 << 31) - 1


class Protection:
    """Of one broker."""

    authorizer: Authorizer | None = None
    """Without one, everybody may do everything."""
    quotas: Meter | None = None
    """Without them, nobody has to wait."""
    rights: ClientRights | None = None
    """Asks the authorizer, once clients are served."""
    tokens: DelegationTokens | None = None
    _certificates: NewCertificates | None = None
    _dispatcher: Dispatcher | None = None  # once clients are served
    _client_quotas: ClientQuotas | None = None  # once there are settings of users or client ids
    _connection_rates: ConnectionRates | None = None  # once new connections are bounded

    def __init__(
        self,
        static_config: BrokerConfig,
        config: Callable[[], BrokerConfig],
        metadata: MetadataCache,
        world: World,
        around: Sequence[Around],
        quorum: QuorumPlan | None = None,
    ) -> None:
        """config: as it is now. around: as in `Dispatcher`, whether or not there is a gate. Raises: ConfigError."""
        self._static_config = static_config
        self._config = config
        self._metadata = metadata
        self._world = world
        self._around = around
        self.between = between_brokers(static_config)
        self.tls = tls_of(static_config, self.between)
        self._logins = {
            each.name: self._offered_logins(each.name)
            for each in listeners_of(static_config)
            if each.protocol.startswith("SASL_")
        }
        self.controller = None if quorum is None else controller_network_of(static_config, quorum, world)
        self._listeners: Sequence[Listener] = ()
        self._first_users: Mapping[str, str] = {}
        if first_users := static_config.text("pykbroker.create.users"):
            from pykbroker.server.security.first_users import wanted_users

            self._first_users = wanted_users(first_users)

    def ways_to_brokers(self, broker_id: int, poller: Callable[[], Poller]) -> Ways:
        """Raises: ConfigError."""
        if self.between.protocol == "PLAINTEXT":
            return self._world.network
        from pykbroker.server.peers.secured import Secured, login_between

        tls = self.tls.get(self.between.listener)
        log_in = login_between(self._static_config, self.between, self._world, f"broker-{broker_id}")
        return Secured(self._world, None if tls is None else tls.of_client, log_in, poller)

    # Before clients are served.

    def open(self, store: Store, registered: Callable[[], Awaitable[None]]) -> None:
        """What stands in the znodes. registered: returns when this broker is, in the session of now. Raises: ConfigError."""
        config, clock = self._static_config, self._world.clock
        # The second is its name before Kafka 3.0.
        key = config.text("delegation.token.secret.key") or config.text("delegation.token.master.key")
        if key:
            from pykbroker.server.security.tokens import tokens_with

            self.tokens = tokens_with(key, config, store, clock)
        authorization = authorizer_of(config)
        if authorization is not None:
            from pykbroker.server.security.authorizer import Authorizer

            self.authorizer = Authorizer(authorization, store, registered, self._world, self._metadata.stir)

    async def load(self) -> None:
        """Raises: ZkError."""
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
        self._guard_requests()
        if self.tls:
            from pykbroker.server.net.new_certificates import NewCertificates

            self._certificates = NewCertificates(self.tls, self._config, self._world.threads)
            nursery.start_soon(self._certificates.run)
        if self.controller is not None and not self.controller.listeners:  # A voter's loop does this itself.
            nursery.start_soon(self.controller.renew_certificates)
        for offered in self._logins.values():
            nursery.start_soon(offered.run)
        if self.tokens is not None:
            nursery.start_soon(self.tokens.run, registered, is_controller)
        if self.authorizer is not None:
            nursery.start_soon(self.authorizer.run)

    def login(self, listener: str, broker: Services, dispatcher: Dispatcher) -> Service | None:
        """Who serves a client of that listener until it has logged in."""
        offered = self._logins.get(listener)
        if offered is None:
            return None
        from pykbroker.api.login import Door

        return Door(broker, dispatcher, offered)

    def _offered_logins(self, listener: str) -> OfferedMechanisms:
        """Raises: ConfigError."""
        from pykbroker.server.security.offered_mechanisms import Accounts, OfferedMechanisms

        accounts = Accounts(
            user=lambda name: self._metadata.image.config(f"users/{sanitize(name)}"),
            secret=lambda: self._metadata.image.cluster_id.encode(),
            token=lambda token_id: None if self.tokens is None else self.tokens.login(token_id),
        )
        return OfferedMechanisms(listener, self._config, accounts, self._world)

    async def create_first_users(self, configs: ConfigAdmin) -> None:
        """Has ended when they can log in."""
        if self._first_users:
            from pykbroker.server.security.first_users import create_first_users

            await create_first_users(
                self._first_users,
                lambda: self._metadata.image,
                configs,
                self._world.clock,
                self._world.threads,
            )

    # While it runs.

    async def check_change(self, before: BrokerConfig, after: BrokerConfig) -> None:
        """Whether listeners can use the new settings of TLS and logins. If they could not use the former ones either, who
        mends them one by one is let. Raises: ConfigError.
        """
        if self.controller is not None:
            refuse_dynamic_controller_settings(before, after)
        if dynamic(before, "sasl.") != dynamic(after, "sasl."):
            for offered in self._logins.values():
                if (lacks := offered.problem(after)) and not offered.problem(before):
                    raise lacks
        if dynamic(before, "ssl.") == dynamic(after, "ssl."):
            return
        for name, tls in self.tls.items():
            problem = await self._world.threads.run(tls.problem, ListenerSettings(after, name))
            if problem and not await self._world.threads.run(tls.problem, ListenerSettings(before, name)):
                raise problem

    def settings_changed(self) -> None:
        if self._certificates is not None:
            self._certificates.settings_changed()

    def _guard_requests(self) -> None:
        """Again whenever quotas begin or end."""
        if self._dispatcher is None:
            return
        around = list(self._around)
        if self.authorizer is not None:
            from pykbroker.api.client_rights import ClientRights
            from pykbroker.api.gate import guard

            self.rights = ClientRights(self.authorizer, self._world.clock.monotonic_ms)
            around.append(guard(self.rights))
        self._dispatcher.surround(*around, measured=None if self.quotas is None else self.quotas.measured)

    def bound_new_connections(self, listeners: Sequence[Listener], quotas: Configs = NOTHING) -> None:
        """To these listeners, as settings and quotas want it now. quotas: those that have changed."""
        self._listeners = listeners
        names = [listener.name for listener in listeners]
        rates = self._connection_rates
        if rates is None:
            if not (has_any(quotas, "ips/") or any(self._bounds_listener(name) for name in names)):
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

    def _bounds_listener(self, name: str) -> bool:
        return ListenerSettings(self._config(), name).integer(CREATION_RATE) < NO_BOUND

    def take_in_quotas(self, old: ClusterImage, new: ClusterImage) -> None:
        """Somebody may have set or removed some."""
        changed = new.configs.changed_since(old.configs)
        self.bound_new_connections(self._listeners, changed)
        if self._client_quotas is None:
            if not has_any(changed, "users/", "clients/"):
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
            self._guard_requests()


def controller_network_of(config: BrokerConfig, plan: QuorumPlan, world: World) -> ControllerNetwork:
    """Return the node's controller network, not yet bound. Raise ConfigError if its security settings cannot be used."""
    if {plan.outgoing[1], *(each.protocol for each in plan.listeners)} == {"PLAINTEXT"}:
        from pykbroker.server.cluster.controller_network import ControllerNetwork

        return ControllerNetwork(config, plan, world)
    from pykbroker.server.security.secure_controller_network import SecureControllerNetwork

    return SecureControllerNetwork(config, plan, world)


def dynamic(config: BrokerConfig, kind: str) -> list[dict[str, str]]:
    """What requests have set of one kind."""
    layers = config.broker_dynamic, config.default_dynamic
    return [{name: text for name, text in each.items() if kind in name} for each in layers]


def refuse_dynamic_controller_settings(before: BrokerConfig, after: BrokerConfig) -> None:
    """Raise ConfigError for a dynamic setting of a controller listener, which would have no effect."""
    for listener in controller_names(after):
        prefix = f"{LISTENER_PREFIX}{listener.lower()}."
        for old, new in zip(dynamic(before, prefix), dynamic(after, prefix), strict=True):
            for name in (name for name, value in new.items() if old.get(name) != value):
                fix = "a controller listener uses only static settings; set it in the node's configuration and restart"
                raise ConfigError(name, "[hidden]", fix)


def has_any(configs: Configs, *kinds: str) -> bool:
    """Settings of such entities."""
    return any(entity.startswith(kinds) for entity in configs)


def tls_of(config: BrokerConfig, between: BetweenBrokers) -> dict[str, ListenerTls]:
    """Of each listener that has it. Its key stores are files of the machine, also where the logs are in memory.

    Raises: ConfigError.
    """
    found = {}
    files = DiskFiles()
    for address in listeners_of(config):
        if address.protocol.endswith("SSL"):
            from pykbroker.server.net.tls_settings import ListenerTls

            found[address.name] = ListenerTls(
                ListenerSettings(config, address.name),
                files,
                by_login=address.protocol != "SSL",
                is_between_brokers=address.name == between.listener,
            )
    return found
