"""The configuration of `pykbroker zookeeper`, in the terms of ZooKeeper's zoo.cfg (zookeeper.properties in Kafka).

A property is applied if it is in `SUPPORTED` or is a `server.N` line. An unsupported property stops startup if
it asks for authentication or TLS, or changes who votes in the ensemble. Any other property is named in a warning.
Environment variables are translated into the same properties first (zookeeper_variables.py).
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import NamedTuple

from pykbroker.base.text.words import parse_list
from pykbroker.config.file_view import HOST_FILES, FileView
from pykbroker.config.properties import parse_properties_file
from pykbroker.errors import ConfigError

DEFAULT_CLIENT_PORT = 2181
MAX_SERVER_ID = 125  # Session IDs begin with the server's ID, and 126 marks the sessions of embedded stores.
MAX_INT = 2**31 - 1
WILDCARD_HOSTS = ("", "0.0.0.0", "::")
WHITELIST = "4lw.commands.whitelist"
SUPPORTED = (
    "dataDir",
    "dataLogDir",
    "clientPort",
    "clientPortAddress",
    "tickTime",
    "initLimit",
    "syncLimit",
    "maxCnxns",
    "maxClientCnxns",
    "minSessionTimeout",
    "maxSessionTimeout",
    "quorumListenOnAllIPs",
    "dynamicConfigFile",
    "myid",
    WHITELIST,
)

_SERVER = re.compile(r"(\[[^\]|]+\]|[^:|;\[\]\s]+):(\d{1,5}):(\d{1,5})(:\w+)?(?:;(?:([^;|\s]*):)?(\d{1,5}))?")
_SECURITY = re.compile(
    r"(?i:auth|sasl|secure|(key|trust)_?store|port_?unification|(?<![a-z])(ssl|tls))|Ssl|Tls"
)
# These patterns match a name in lower case without punctuation, so that they also apply to environment variables.
_RESTRICTS_NOTHING = re.compile(
    r"(zookeeper)?(admin|metricsprovider|saslclient|allowsaslfailedclients)|.*(jmx|superdigest)"
)
_VOTING = re.compile(r"(group|weight)(s|\d+)|oraclepath")
_ENSEMBLE_FEATURES = ("reconfigenabled", "localsessionsenabled")
_DISABLED = ("", "false", "no", "0", "none")


class Property(NamedTuple):
    """The value of a property. `source` is the environment variable that set it, if one did."""

    value: str
    source: str | None = None


class EnsembleServer(NamedTuple):
    """A `server.N=HOST:QUORUM_PORT:ELECTION_PORT[;[CLIENT_HOST:]CLIENT_PORT]` line."""

    host: str
    quorum_port: int
    election_port: int
    client_host: str = ""
    client_port: int | None = None


class ZooCfg(NamedTuple):
    """A parsed configuration. A field is None if its property is not set.

    Attributes:
        four_letter_words: The allowed commands; None allows all.
        accepts_open_peer_ports: `sslQuorum=false` is set, and not only the default.
        ignored: The properties and environment variables that have no effect.
    """

    data_dir: str | None
    log_dir: str | None
    client_host: str | None
    client_port: int | None
    tick_ms: int | None
    init_limit: int
    sync_limit: int
    max_connections: int | None
    max_connections_per_ip: int | None
    min_session_timeout_ms: int | None
    max_session_timeout_ms: int | None
    four_letter_words: frozenset[str] | None
    listens_on_all_ips: bool
    server_id: int | None
    servers: dict[int, EnsembleServer]
    accepts_open_peer_ports: bool
    ignored: tuple[str, ...]

    @property
    def is_ensemble(self) -> bool:
        return len(self.servers) > 1


def read_properties(path: str, named_by: str, files: FileView = HOST_FILES) -> dict[str, Property]:
    """Read a zoo.cfg. `named_by` is the option or property that error messages name. Raise StartError."""
    try:
        parsed = parse_properties_file(files.read_text(path, named_by, errors="surrogateescape"))
    except ValueError as error:
        raise ConfigError(named_by, path, str(error)) from None
    return {name: Property(value.strip()) for name, value in parsed.items()}


def merge_properties(base: Mapping[str, Property], overrides: Mapping[str, Property]) -> dict[str, Property]:
    """Return `base` updated with `overrides`. A list of several servers replaces the other list as a whole."""
    has_ensemble = sum(name.startswith("server.") for name in overrides) > 1
    kept = {name: each for name, each in base.items() if not (has_ensemble and name.startswith("server."))}
    return {**kept, **overrides}


def normalized(name: str) -> str:
    """Return the form in which `maxClientCnxns` and `MAX_CLIENT_CNXNS` are equal."""
    return "".join(filter(str.isalnum, name.lower()))


def asks_for_security(name: str, value: str) -> bool:
    """Return whether a property asks for authentication or TLS on a port of the server."""
    key = normalized(name)
    if name in SUPPORTED or _RESTRICTS_NOTHING.match(key):
        return False
    is_disabled = value.lower() in _DISABLED
    if key.endswith("digestauthenticationproviderenabled"):  # Here `false` is the restriction.
        return is_disabled
    return not is_disabled and _SECURITY.search(name) is not None


def parse_zoo_cfg(properties: Mapping[str, Property], files: FileView = HOST_FILES) -> ZooCfg:
    """Check and parse the properties. Raise StartError."""
    if (dynamic := properties.get("dynamicConfigFile")) and dynamic.value:
        properties = merge_properties(properties, read_properties(dynamic.value, "dynamicConfigFile", files))
        properties.pop("version", None)
    try:
        return _parse(properties)
    except ConfigError as error:
        source = properties.get(error.setting, Property("")).source
        if source is None:
            raise
        if normalized(source).endswith(normalized(error.setting)):
            raise ConfigError(source, error.value, error.fix) from None
        raise ConfigError(error.setting, error.value, f"{error.fix} (from {source})") from None


def _parse(properties: Mapping[str, Property]) -> ZooCfg:
    values = {name: each.value for name, each in properties.items()}
    servers = dict(_parse_server(name, values.pop(name)) for name in properties if name.startswith("server."))
    others = [name for name in values if name not in SUPPORTED]
    for name in others:
        _reject_unsupported(name, values[name], is_ensemble=len(servers) > 1)
    # Any value that asks for TLS has been rejected.
    ssl_quorum = [name for name in others if normalized(name) == "sslquorum" and values[name]]

    def number(name: str, minimum: int, maximum: int = MAX_INT) -> int | None:
        return _parse_number(name, values[name], minimum, maximum) if values.get(name) else None

    def timeout(name: str) -> int | None:
        return None if values.get(name) == "-1" else number(name, 1)

    words = frozenset(parse_list(values.get(WHITELIST, "*")))
    return ZooCfg(
        data_dir=values.get("dataDir") or None,
        log_dir=values.get("dataLogDir") or None,
        client_host=values.get("clientPortAddress", "").strip("[]") or None,
        client_port=number("clientPort", 0, 65535),
        tick_ms=number("tickTime", 10),
        init_limit=number("initLimit", 1) or 10,
        sync_limit=number("syncLimit", 1) or 5,
        max_connections=number("maxCnxns", 0),
        max_connections_per_ip=number("maxClientCnxns", 0),
        min_session_timeout_ms=timeout("minSessionTimeout"),
        max_session_timeout_ms=timeout("maxSessionTimeout"),
        four_letter_words=None if "*" in words else words | {"srvr"},  # ZooKeeper always allows srvr.
        listens_on_all_ips=values.get("quorumListenOnAllIPs", "").lower() in ("true", "yes", "1"),
        server_id=number("myid", 0) if len(servers) > 1 else None,
        servers=servers,
        accepts_open_peer_ports=bool(ssl_quorum),
        ignored=tuple(
            _display_name(name, properties[name].source) for name in others if name not in ssl_quorum
        ),
    )


def _display_name(name: str, source: str | None) -> str:
    if source is None:
        return name
    return source if normalized(source).endswith(normalized(name)) else f"{name} (from {source})"


def _reject_unsupported(name: str, value: str, is_ensemble: bool) -> None:
    key = normalized(name)
    if asks_for_security(name, value):
        fix = (
            "pykbroker zookeeper supports neither SASL nor ZooKeeper's TLS settings; remove it, or use Apache ZooKeeper."
            " --tls-certificate and --tls-client-ca secure the client port"
        )
        raise ConfigError(name, "[hidden]" if "password" in key else value, fix)
    if re.fullmatch(r"servers?\d*", key) and value.count(":") > 1:
        raise ConfigError(name, value, "unknown property; list each server as server.N=HOST:PORT:PORT")
    if key == "peertype" and value.lower() not in ("", "participant"):
        raise ConfigError(name, value, "observers are not supported; make this server a participant")
    is_enabled = value.lower() not in _DISABLED
    if (_VOTING.fullmatch(key) and value) or (key in _ENSEMBLE_FEATURES and is_enabled and is_ensemble):
        raise ConfigError(name, value, "not supported in an ensemble; remove it, or use Apache ZooKeeper")


def _parse_server(name: str, value: str) -> tuple[int, EnsembleServer]:
    server_id = _parse_number(name, name.removeprefix("server."), 1, MAX_SERVER_ID, value)
    if name != f"server.{server_id}":  # Two spellings of one ID would shrink the ensemble.
        raise ConfigError(name, value, f"write the name as server.{server_id}")
    found = _SERVER.fullmatch(value)
    if found is None:
        fix = "not HOST:PORT:PORT; give for example zk1:2888:3888, or zk1:2888:3888;2181 with the client port"
        raise ConfigError(name, value, fix)
    host, quorum_port, election_port, role, client_host, client_port = found.groups()
    if role is not None and role.lower() != ":participant":
        raise ConfigError(name, value, "observers are not supported; make this server a participant")
    return server_id, EnsembleServer(
        host.strip("[]"),
        _parse_number(name, quorum_port, 1, 65535, value),
        _parse_number(name, election_port, 1, 65535, value),
        (client_host or "").strip("[]"),
        _parse_number(name, client_port, 0, 65535, value) if client_port else None,
    )


def _parse_number(name: str, text: str, minimum: int, maximum: int, value: str | None = None) -> int:
    if not (text.isascii() and text.isdecimal() and len(text) < 12 and minimum <= int(text) <= maximum):
        raise ConfigError(name, value or text, f"{text!r} is not a number from {minimum} to {maximum}")
    return int(text)


def client_address(config: ZooCfg, server_id: int | None) -> tuple[str | None, int | None]:
    """Return the configured host and port for clients, from the properties and from the server's own line.

    Raises:
        ConfigError: The two name different hosts, so one of the bind addresses would be dropped.
    """
    own = next(iter(config.servers.values()), None) if server_id is None else config.servers[server_id]
    if own is None:
        return config.client_host, config.client_port
    hosts = [*filter(None, (config.client_host, own.client_host))]
    specific = [*dict.fromkeys(host for host in hosts if host not in WILDCARD_HOSTS)]
    if len(specific) > 1:
        fix = f"this server's server.N line has the client address {own.client_host}; remove one of the two"
        raise ConfigError("clientPortAddress", config.client_host, fix)
    port = own.client_port if config.client_port is None else config.client_port
    return next(iter(specific or hosts), None), port


def read_server_id(config: ZooCfg, data_dir: str) -> int:
    """Return this server's ID in the ensemble, from the `myid` file or else the environment. Raise ConfigError."""
    path = f"{data_dir}/myid"
    known = ", ".join(map(str, sorted(config.servers)))
    try:
        with open(path, encoding="utf-8-sig", errors="replace") as file:
            text = file.read(100).strip()
    except OSError as error:
        if config.server_id is None or not isinstance(error, FileNotFoundError):
            fix = f"{error.strerror}; write this server's ID ({known}) into that file, or set ZOO_MY_ID"
            raise ConfigError("myid", path, fix) from None
        text, path = str(config.server_id), "the environment"
    if not (text.isascii() and text.isdecimal()) or int(text) not in config.servers:
        raise ConfigError("myid", text, f"the ID in {path} must be that of a configured server ({known})")
    if config.server_id not in (None, int(text)):
        fix = f"{path} says that the directory belongs to server {text}; use this server's own directory"
        raise ConfigError("myid", config.server_id, fix)
    return int(text)
