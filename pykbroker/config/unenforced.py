"""Find security settings that are valid but protect nothing, such as `ssl.client.auth` on a PLAINTEXT listener.

Kafka starts with them too, so they get a warning. Settings that Kafka would enforce and pykbroker cannot are rejected
instead (refused_settings.py, jvm_security.py).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from pykbroker.config.broker import LISTENER_PREFIX, BrokerConfig, base_setting
from pykbroker.config.inter_broker import inter_broker_listener
from pykbroker.config.jaas import unusable_file
from pykbroker.config.listeners import (
    broker_listeners,
    controller_names,
    controller_protocol,
    is_controller_only,
)
from pykbroker.config.refused_settings import is_read_per_listener

CLIENT_AUTH = "ssl.client.auth"
METRICS = "metrics"
_REQUESTS_TLS = (CLIENT_AUTH, "ssl.keystore.location", "ssl.keystore.key")
_REQUESTS_SASL = ("sasl.enabled.mechanisms", "sasl.jaas.config", "sasl.oauthbearer.jwks.endpoint.url")
_AUTHORIZATION = ("authorizer.class.name", "super.users", "allow.everyone.if.no.acl.found")


class Unenforced(NamedTuple):
    setting: str
    reason: str

    def message(self, origin: str | None = None) -> str:
        return f"{self.setting}{f' (from {origin})' if origin else ''} has no effect: {self.reason}"


def unenforced_settings(config: BrokerConfig, values: Mapping[str, str]) -> Iterator[Unenforced]:
    """Yield those of `values` that ask for security and have no effect in `config`. Raise ConfigError."""
    protocols = _protocols(config)
    for name, value in sorted(values.items()):
        # A JAAS file that has no section for brokers is reported elsewhere.
        if value.strip() in ("", "none") or unusable_file(value) is not None:
            continue
        if name.startswith(LISTENER_PREFIX):
            reason = _listener_reason(name, protocols, is_controller_only(config))
        else:
            reason = _global_reason(name, config, protocols)
        if reason is not None:
            yield Unenforced(name, reason)


def _protocols(config: BrokerConfig) -> dict[str, str]:
    """Return the security protocol of each listener that the node opens or connects to, by its name in lower case."""
    protocols = {name.lower(): controller_protocol(config, name) for name in controller_names(config)}
    if address := config.text("pykbroker.metrics.listen"):
        protocols[METRICS] = "SSL" if address.startswith("SSL://") else "PLAINTEXT"
    return protocols | {each.name.lower(): each.protocol for each in broker_listeners(config)}


def _listener_reason(name: str, protocols: Mapping[str, str], has_no_broker: bool) -> str | None:
    setting = base_setting(name)
    if setting is None or setting.name not in (*_REQUESTS_TLS, *_REQUESTS_SASL, *_AUTHORIZATION):
        return None
    if not is_read_per_listener(setting.name):
        return f"it cannot be set for one listener; set {setting.name}"
    scope = name.removeprefix(LISTENER_PREFIX).removesuffix(f".{setting.name}")
    is_sasl = setting.name in _REQUESTS_SASL
    listener = scope.rpartition(".")[0] if is_sasl and scope not in protocols and "." in scope else scope
    if listener not in protocols:
        # Controllers often share a file with the brokers.
        return None if has_no_broker else f"this node has no listener {listener}"
    protocol = protocols[listener]
    if is_sasl:
        return None if "SASL" in protocol else f"the listener is {protocol}, so it does not use SASL"
    return None if protocol.endswith("SSL") else f"the listener is {protocol}, so it does not use TLS"


def _global_reason(name: str, config: BrokerConfig, protocols: Mapping[str, str]) -> str | None:
    used = {*protocols.values()}
    if name in _REQUESTS_SASL and not any("SASL" in each for each in used):
        return "no listener uses SASL_PLAINTEXT or SASL_SSL"
    if name in _REQUESTS_TLS and not any(each.endswith("SSL") for each in used):
        return "no listener uses SSL or SASL_SSL"
    if name == CLIENT_AUTH and not any(each == "SSL" for key, each in protocols.items() if key != METRICS):
        has_own = any(config.raw(f"{LISTENER_PREFIX}{each}.{name}") for each in protocols)
        return (
            None
            if has_own
            else f"SASL_SSL listeners and the metrics port use only {LISTENER_PREFIX}LISTENER.{name}"
        )
    if (
        name == "zookeeper.ssl.client.enable"
        and config.boolean(name)
        and not config.text("zookeeper.connect")
    ):
        return "zookeeper.connect is not set, and a controller listener uses its own security protocol"
    if name.startswith("zookeeper.ssl.") and name.endswith(".location"):
        return (
            None if config.boolean("zookeeper.ssl.client.enable") else "zookeeper.ssl.client.enable is false"
        )
    if name == "password.encoder.secret":
        return "dynamic passwords are refused with zookeeper.connect, and otherwise stored unencrypted, as in KRaft"
    if name == "control.plane.listener.name":
        listener, protocol = inter_broker_listener(config)
        return f"controller requests use the inter-broker listener {listener} ({protocol})"
    return None
