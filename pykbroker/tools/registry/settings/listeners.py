"""Read the settings of the registry's HTTP listeners: addresses, TLS, and the listener that other registries use."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from pykbroker.base.machine.files import DiskFiles
from pykbroker.base.text.addresses import MAX_PORT, split_address
from pykbroker.base.web.web_server import ServerTls
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.credentials.tls_settings import client_context, read_key_store
from pykbroker.server.net.listener_tls import ListenerTls
from pykbroker.tools.registry.registry import HttpListener
from pykbroker.tools.registry.settings.properties import Properties

if TYPE_CHECKING:
    from ssl import SSLContext


DEFAULT_PORT = 8081
SCHEMES = ("http", "https")
TLS_NAMES = (
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.key.password",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.enabled.protocols",
    "ssl.cipher.suites",
    "ssl.endpoint.identification.algorithm",
)
"""The TLS properties that have the same name and meaning as on a broker."""


class ListenerSpec(NamedTuple):
    name: str
    scheme: str
    host: str
    port: int


class Listeners(NamedTuple):
    """The listeners, of which the first is advertised, and how writes are forwarded to the leader."""

    places: tuple[HttpListener, ...]
    forwarding_tls: SSLContext | None
    requires_https: bool


def read_listeners(
    properties: Properties, default_host: str, host: str | None, port: int | None, certificate: str | None
) -> Listeners:
    """Read the listeners. `host`, `port` and `certificate` are command-line options, which override the properties.

    Raises:
        ConfigError: A property is invalid.
    """
    specs = parse_listeners(properties, default_host)
    if host is not None or port is not None:
        specs = [override_address(properties, specs, host, port)]
    if certificate is not None:
        properties.set("ssl.keystore.location", certificate, "--tls-certificate")
        specs = [spec._replace(scheme="https") for spec in specs]
    protocol = properties.choice("inter.instance.protocol", SCHEMES)
    advertised = advertised_listener(properties, specs, protocol)
    specs.sort(key=lambda spec: spec is not advertised)
    if all(spec.scheme == "http" for spec in specs):
        reject_tls_without_https(properties, "")
    places = tuple(HttpListener(spec.host, spec.port, server_tls(properties, spec)) for spec in specs)
    return Listeners(places, forwarding_tls(properties, advertised), protocol == "https")


def parse_listeners(properties: Properties, default_host: str) -> list[ListenerSpec]:
    """Parse `listeners`, or else the deprecated `port`.

    Raises:
        ConfigError: A listener is malformed.
    """
    urls = properties.listing("listeners")
    port = properties.integer("port", 0, MAX_PORT)
    pairs = [entry.lower().partition(":") for entry in properties.listing("listener.protocol.map")]
    schemes = {name.strip(): scheme.strip() for name, _, scheme in pairs}
    if not urls:
        return [ListenerSpec("http", "http", default_host, DEFAULT_PORT if port is None else port)]
    if port is not None:
        properties.ignore("port", f"{properties.origin('listeners')} overrides it")
    specs = []
    for url in urls:
        name, _, rest = url.partition("://")
        name = name.lower()
        scheme, address = schemes.get(name, name), split_address(rest.removesuffix("/"))
        if scheme not in SCHEMES or address is None:
            fix = "use http://HOST:PORT or https://HOST:PORT, or map the listener's name in listener.protocol.map"
            raise properties.error("listeners", fix)
        specs.append(ListenerSpec(name, scheme, address[0] or "0.0.0.0", address[1]))
    return specs


def override_address(
    properties: Properties, specs: list[ListenerSpec], host: str | None, port: int | None
) -> ListenerSpec:
    """Apply the options to the only listener, which keeps its scheme.

    Raises:
        ConfigError: There are several listeners.
    """
    if len(specs) > 1:
        raise properties.error(
            "listeners", "an address on the command line cannot override several listeners"
        )
    spec = specs[0]._replace(host=host or specs[0].host, port=specs[0].port if port is None else port)
    if spec != specs[0] and properties.text("listeners"):
        origin = properties.origin("listeners")
        properties.notices.append(f"The address on the command line overrides the one in {origin}")
    return spec


def advertised_listener(
    properties: Properties, specs: list[ListenerSpec], protocol: str | None
) -> ListenerSpec:
    """Choose the listener that the other registries use.

    Raises:
        ConfigError: No listener has the configured name or protocol.
    """
    if name := properties.text("inter.instance.listener.name").lower():
        specs = [spec for spec in specs if spec.name == name]
        if not specs:
            raise properties.error("inter.instance.listener.name", "no listener has this name")
    matching = [spec for spec in specs if spec.scheme == (protocol or "http")]
    if protocol == "https" and not matching:
        raise properties.error("inter.instance.protocol", "add an https:// listener for the other registries")
    return (matching or specs)[0]


def client_authentication(properties: Properties, prefix: str) -> str | None:
    """Return none, requested, required, or None if it is not set.

    Raises:
        ConfigError: A value is invalid, or the two properties contradict each other.
    """
    mode = properties.choice(f"{prefix}ssl.client.authentication", ("none", "requested", "required"))
    deprecated = properties.boolean(f"{prefix}ssl.client.auth")
    if deprecated and mode not in (None, "required"):
        raise properties.error(f"{prefix}ssl.client.auth", f"it contradicts ssl.client.authentication={mode}")
    return mode or {None: None, True: "required", False: "none"}[deprecated]


def reject_tls_without_https(properties: Properties, prefix: str) -> None:
    """Check a plain HTTP listener.

    Raises:
        ConfigError: The properties with this prefix ask for TLS.
    """
    fix = "it has no effect without TLS; use an https:// listener, or remove it"
    if client_authentication(properties, prefix) not in (None, "none"):
        raise properties.error(properties.names(f"{prefix}ssl.client.auth")[0], fix)
    if properties.text(f"{prefix}ssl.keystore.location"):
        raise properties.error(f"{prefix}ssl.keystore.location", fix)


def tls_settings(properties: Properties, spec: ListenerSpec) -> ListenerSettings:
    """Translate the TLS properties of one listener to a broker's settings.

    Raises:
        ConfigError: A property is invalid.
    """
    values = {}
    for prefix in "", own_prefix(spec):
        for name in TLS_NAMES:
            if prefix + name in properties.names(prefix + name):
                value = properties.text(prefix + name)
                values[name] = properties.host_path(value) if value and name.endswith(".location") else value
        if mode := client_authentication(properties, prefix):
            values["ssl.client.auth"] = mode
    if values.get("ssl.endpoint.identification.algorithm", "").lower() == "none":
        values["ssl.endpoint.identification.algorithm"] = ""
    return ListenerSettings(BrokerConfig(values), "")


def own_prefix(spec: ListenerSpec) -> str:
    return f"listener.name.{spec.name}."


def server_tls(properties: Properties, spec: ListenerSpec) -> ServerTls | None:
    """Load the key store of an HTTPS listener.

    Raises:
        ConfigError: The TLS properties are invalid, or a store cannot be loaded.
    """
    if spec.scheme == "http":
        reject_tls_without_https(properties, own_prefix(spec))
        return None
    settings = tls_settings(properties, spec)
    with properties.naming_origins(own_prefix(spec), ""):
        tls = ListenerTls(settings, DiskFiles(), uses_sasl=False)
    return ServerTls(tls.context, tls.check_suite)


def forwarding_tls(properties: Properties, advertised: ListenerSpec) -> SSLContext | None:
    """Create the client context for a leader that advertises HTTPS.

    Without a trust store, it trusts the system's authorities and the certificates in this registry's own key store.

    Raises:
        ConfigError: The TLS properties are invalid, or a store cannot be loaded.
    """
    if advertised.scheme == "http" and not properties.names("ssl."):
        return None
    settings = tls_settings(properties, advertised)
    with properties.naming_origins(own_prefix(advertised), ""):
        context = client_context(settings, DiskFiles())
    if not settings.text("ssl.truststore.location") and (identity := read_key_store(settings, DiskFiles())):
        context.load_verify_locations(cadata=identity.certificates)
    return context
