"""Derive the settings of the registry that `serve --schema-registry` starts from the settings of its broker.

The registry connects as another broker would: to the inter-broker listener, with the broker's certificate and credentials.
It reaches its own broker at the address that the listener is bound to, because the advertised address may work only outside
a container. PYKBROKER_COMMAND_CONFIG or the kafkastore.* properties can name another protocol and other credentials.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from socket import gethostname

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.processes.ready_notification import connect_address
from pykbroker.base.text.addresses import parse_host_port
from pykbroker.base.web.web_server import HttpError
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.inter_broker import inter_broker_listener
from pykbroker.config.jaas import PLAIN_MODULE, SCRAM_MODULE, login_options, parse_options, quote_value
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.config.listeners import ListenerAddress, advertised_listeners, broker_listeners
from pykbroker.config.tables import BROKER
from pykbroker.errors import ConfigError
from pykbroker.tools.client.connection import BrokerConnection, Connect, ConnectionOptions, make_connector
from pykbroker.tools.client.setting_names import CLIENT_SETTING_NAMES
from pykbroker.tools.client.settings import (
    CERTIFICATE_VERIFICATION,
    HOSTNAME_VERIFICATION,
    JAAS,
    ClientSettings,
    read_client_settings,
)
from pykbroker.tools.registry.http.basic_auth import MECHANISMS, BrokerAuthenticator
from pykbroker.tools.registry.registry import Authenticator, ClusterAccess
from pykbroker.tools.registry.settings import CommandLine, RegistrySettings, read_settings

OPTION = "--schema-registry"
COMMAND_CONFIG = "PYKBROKER_COMMAND_CONFIG"
UNVERIFIED = {CERTIFICATE_VERIFICATION: "false"}
"""For connections to the local broker only. The parent process holds that port, so no other program can respond there."""


def settings_for_local_broker(
    broker: BrokerConfig, variables: Mapping[str, str], host: str | None, port: int
) -> RegistrySettings:
    """Read the settings of a registry that listens at `host` and `port`.

    Raises:
        StartError: A setting is invalid or unsupported.
    """
    listeners = [listener for listener in broker_listeners(broker) if listener.port]
    if not listeners:
        raise ConfigError(
            "listeners", broker_listeners(broker)[0], f"{OPTION} needs a listener with a fixed port"
        )
    path = variables.get(COMMAND_CONFIG)
    command_line = CommandLine(
        host=host, port=port, command_config=read_client_settings(path) if path else None
    )
    settings = read_settings(variables, command_line)
    client = settings.kafkastore.client
    if client.protocol == "PLAINTEXT":
        listener, client = choose_listener(broker, listeners)
        local_client = ClientSettings(client.values | UNVERIFIED)
    else:
        listener = listener_with_protocol(listeners, client.protocol)
        local_client = ClientSettings(client.values | {HOSTNAME_VERIFICATION: ""})
    bound = connect_address(listener.host, listener.port)
    own_addresses = {parse_host_port(bound)} | {
        (each.host, each.port) for each in advertised_listeners(broker) or () if each.name == listener.name
    }
    connector = partial(connect_locally, parse_host_port(bound), own_addresses, local_client, client)
    settings = settings._replace(kafkastore=ClusterAccess(bound, client, connector=connector))
    if settings.authenticator is None and not settings.allows_anonymous:
        secured = next(
            (each for each in (listener, broker_listeners(broker)[0]) if "SASL" in each.protocol), None
        )
        if secured is not None:
            settings = settings._replace(authenticator=broker_users(broker, secured))
    return settings


def connect_locally(
    bound: tuple[str, int],
    own_addresses: set[tuple[str, int]],
    local_client: ClientSettings,
    remote_client: ClientSettings,
    connection_options: ConnectionOptions,
) -> Connect:
    """Return a function that connects to `bound` instead of any of the local broker's addresses."""
    local, remote = (
        make_connector(local_client, connection_options),
        make_connector(remote_client, connection_options),
    )
    addresses = {(host or gethostname(), port) for host, port in own_addresses}

    def connect(host: str, port: int) -> BrokerConnection:
        return local(*bound) if (host, port) in addresses else remote(host, port)

    return connect


def listener_with_protocol(listeners: Sequence[ListenerAddress], protocol: str) -> ListenerAddress:
    """Return the first listener with this security protocol.

    Raises:
        ConfigError: There is no such listener.
    """
    for listener in listeners:
        if listener.protocol == protocol:
            return listener
    fix = f"the schema registry's client settings ask for it, but no listener of this broker uses {protocol}"
    raise ConfigError("security.protocol", protocol, fix)


def choose_listener(
    broker: BrokerConfig, listeners: Sequence[ListenerAddress]
) -> tuple[ListenerAddress, ClientSettings]:
    """Return the inter-broker listener, or else the first one with known credentials.

    Raises:
        ConfigError: There is no such listener.
    """
    inter_broker = inter_broker_listener(broker).listener
    for listener in sorted(listeners, key=lambda each: each.name != inter_broker):
        values = {"security.protocol": listener.protocol} | client_values(broker, listener, "ssl.")
        if "SASL" not in listener.protocol:
            return listener, ClientSettings(values)
        for credentials in sasl_credentials(broker, listener):
            return listener, ClientSettings(values | credentials)
    fix = f"the broker's settings contain no credentials for the schema registry; set {COMMAND_CONFIG}=FILE"
    raise ConfigError("listeners", ",".join(map(str, listeners)), fix)


def client_values(
    broker: BrokerConfig, listener: ListenerAddress, prefix: str, mechanism: str | None = None
) -> dict[str, str]:
    """Return the listener's settings that begin with `prefix` and that clients have too."""
    settings = ListenerSettings(broker, listener.name, mechanism)
    values = {
        name: broker.raw(settings.name(name))
        for name in BROKER
        if name.startswith(prefix) and name in CLIENT_SETTING_NAMES
    }
    return {name: value for name, value in values.items() if value is not None}


def enabled_mechanisms(broker: BrokerConfig, listener: ListenerAddress) -> list[str]:
    """Return the listener's SASL mechanisms, the inter-broker one first."""
    preferred = broker.text("sasl.mechanism.inter.broker.protocol")
    enabled = ListenerSettings(broker, listener.name).listing("sasl.enabled.mechanisms")
    return sorted(enabled, key=lambda mechanism: mechanism != preferred)


def sasl_credentials(broker: BrokerConfig, listener: ListenerAddress) -> Iterator[dict[str, str]]:
    """Yield client settings for each mechanism for which the broker's settings contain credentials."""
    for mechanism in enabled_mechanisms(broker, listener):
        values = client_values(broker, listener, "sasl.", mechanism) | {"sasl.mechanism": mechanism}
        if mechanism in MECHANISMS:
            if jaas := password_credentials(broker, listener, mechanism):
                yield values | {JAAS: jaas}
        else:
            with suppress(ConfigError):  # the listener validates tokens, but the broker cannot obtain one
                ClientSettings(values | {"security.protocol": listener.protocol}).sasl_credentials(
                    SystemClock()
                )
                yield values


def password_credentials(broker: BrokerConfig, listener: ListenerAddress, mechanism: str) -> str | None:
    """Return `sasl.jaas.config` for the broker's own user, or for a user whom its settings define.

    A single broker often has no user of its own. Super users come first, because they need no ACLs.
    """
    module = PLAIN_MODULE if mechanism == "PLAIN" else SCRAM_MODULE
    options = login_options(ListenerSettings(broker, listener.name, mechanism), module)
    if mechanism == "PLAIN":
        users = {
            name.removeprefix("user_"): value for name, value in options.items() if name.startswith("user_")
        }
    else:
        try:
            users = parse_options(broker.text("pykbroker.create.users") or "")
        except ValueError:  # the broker reports it
            users = {}
    own_user = options.get("username")
    if own_user and "password" in options and (mechanism != "PLAIN" or own_user in users):
        users = {own_user: ""} | users | {own_user: options["password"]}
    super_users = {name.strip() for name in (broker.raw("super.users") or "").split(";")}
    user = min(users, key=lambda name: f"User:{name}" not in super_users, default=None)
    return (
        None
        if user is None
        else f"{module} required username={quote_value(user)} password={quote_value(users[user])};"
    )


def broker_users(broker: BrokerConfig, listener: ListenerAddress) -> Authenticator:
    """Authenticate HTTP clients as the users of a SASL listener.

    Raises:
        ConfigError: The listener's users cannot be used for HTTP.
    """
    mechanisms = [mechanism for mechanism in enabled_mechanisms(broker, listener) if mechanism in MECHANISMS]
    if not mechanisms or not listener.port:
        fix = (
            "the schema registry cannot check passwords on this listener, which needs a fixed port and PLAIN or SCRAM;"
            " set SCHEMA_REGISTRY_AUTHENTICATION_METHOD to BASIC or NONE"
        )
        raise ConfigError("listeners", listener, fix)
    values = {"security.protocol": listener.protocol} | client_values(broker, listener, "ssl.") | UNVERIFIED
    servers = connect_address(listener.host, listener.port)
    return AnyAuthenticator(
        [
            BrokerAuthenticator(servers, ClientSettings(values | {"sasl.mechanism": each}))
            for each in mechanisms
        ]
    )


class AnyAuthenticator:
    """Accepts the credentials that any of several authenticators accepts."""

    def __init__(self, authenticators: Sequence[Authenticator]) -> None:
        self._authenticators = authenticators

    def check(self, authorization: str | None) -> None:
        """Check the Authorization header of a request.

        Raises:
            HttpError: The credentials are missing or wrong, or the user has no access.
        """
        *others, last = self._authenticators
        for authenticator in others:
            with suppress(HttpError):
                return authenticator.check(authorization)
        return last.check(authorization)
