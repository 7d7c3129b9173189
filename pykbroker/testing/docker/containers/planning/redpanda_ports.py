"""The TLS settings of Redpanda's listeners, and its HTTP ports."""

from __future__ import annotations

import ssl
from collections.abc import Mapping
from typing import Any, NamedTuple

from pykbroker.base.tls.resumption import check_resumed_sessions
from pykbroker.base.web.web_server import ServerTls
from pykbroker.errors import ConfigError
from pykbroker.testing.docker.containers.service import Service
from pykbroker.testing.docker.containers.yaml_tree import as_list

TLS_KEYS = {"name", "enabled", "cert_file", "key_file", "truststore_file", "require_client_auth"}
UNNAMED = "PLAINTEXT"


class ListenerTls(NamedTuple):
    """One entry of a property such as kafka_api_tls, with paths of this machine.

    Attributes:
        key: The property.
        client_authorities: The file with the CAs of the clients, if they must present a certificate.
    """

    key: str
    certificate: str
    private_key: str
    client_authorities: str | None

    def broker_settings(self, listener: str) -> dict[str, str]:
        settings = {
            "ssl.keystore.type": "PEM",
            "ssl.keystore.certificate.chain": _read(self.certificate),
            "ssl.keystore.key": _read(self.private_key),
        }
        if self.client_authorities is not None:
            settings |= {"ssl.client.auth": "required", "ssl.truststore.type": "PEM"}
            settings["ssl.truststore.location"] = self.client_authorities
        return {f"listener.name.{listener.lower()}.{name}": value for name, value in settings.items()}

    def for_http(self) -> ServerTls:
        """Load the files.

        Raises:
            ConfigError: A PEM file cannot be loaded.
        """
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        try:
            context.load_cert_chain(self.certificate, self.private_key, password="")
            if self.client_authorities is not None:
                context.verify_mode = ssl.CERT_REQUIRED
                check_resumed_sessions(context)
                context.load_verify_locations(self.client_authorities)
        except OSError as error:
            raise ConfigError(self.key, "...", f"cannot load its PEM files: {error}") from None
        return ServerTls(context)


class HttpPort(NamedTuple):
    """An HTTP listener in a broker's container. With `requires_password`, its users are the broker's SCRAM users."""

    port: int
    tls: ListenerTls | None = None
    requires_password: bool = False
    allowed_users: tuple[str, ...] | None = None  # None allows all


def take_tls(
    service: Service, properties: dict[str, Any], key: str, listeners: list[dict[str, str]]
) -> dict[str, ListenerTls]:
    """Consume a TLS property, and return its enabled entries by the name of their listener.

    Raises:
        StartError: An entry is invalid or unsupported.
    """
    found = {}
    for entry in as_list(properties.pop(key, None)):
        if entry and "enabled" not in entry:
            raise ConfigError(key, "...", "each entry needs `enabled: true` or `enabled: false`")
        if not _is_true(entry, "enabled"):
            continue
        name = (entry.get("name") or UNNAMED).upper()
        if unknown := {each for each, value in entry.items() if value} - TLS_KEYS:
            raise ConfigError(key, "...", f"{min(unknown)} is not supported; remove it")
        if name not in (each["name"] for each in listeners):
            reason = f"no listener has the name {entry.get('name') or ''!r}"
            if "admin" not in key:
                raise ConfigError(key, "...", reason)
            service.report.warn(key, f"ignored, because {reason}")  # as in Redpanda
            continue
        files = ["cert_file", "key_file", *["truststore_file"] * _is_true(entry, "require_client_auth")]
        paths = [service.files.require(entry.get(each) or "", f"{key}: {each}") for each in files]
        found[name] = ListenerTls(key, paths[0], paths[1], paths[2] if paths[2:] else None)
    return found


def http_port(listener: Mapping[str, str], tls: Mapping[str, ListenerTls]) -> HttpPort:
    """Describe an entry of schema_registry_api or a similar property.

    Raises:
        ConfigError: The authentication method is unsupported.
    """
    method = listener.get("authentication_method") or "none"
    if method not in ("none", "http_basic"):
        raise ConfigError("authentication_method", method, "only http_basic and none are supported for HTTP")
    return HttpPort(int(listener["port"]), tls.get(listener["name"]), method == "http_basic")


def _is_true(entry: Mapping[str, Any], name: str) -> bool:
    return str(entry.get(name) or "").lower() not in ("", "false", "no", "off")


def _read(path: str) -> str:
    with open(path, encoding="ascii", errors="replace") as file:
        return file.read()
