"""Checks of the ports that expose the metadata of a cluster whose other listeners are secured.

The authorizer does not apply to a metadata port without authentication, and that port's clients can rewrite the ACLs. A
node therefore refuses to open one, or to store its metadata through one, unless its settings give User:ANONYMOUS that access
anyway. Other exposures get a warning.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pykbroker.config.authorizer import SUPER_USERS, AuthorizerSettings, authorizer_settings
from pykbroker.config.broker import LISTENER_PREFIX, BrokerConfig
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.config.listeners import ListenerAddress, broker_listeners
from pykbroker.errors import ExitCode, StartError

EXPOSED = "can read and change all cluster metadata, including SCRAM credentials and ACLs"
ANONYMOUS = "User:ANONYMOUS"


def reject_authorizer_bypass(
    config: BrokerConfig, controller_listeners: Sequence[ListenerAddress], zookeeper_listen: str | None
) -> None:
    """Raise StartError if a metadata port without authentication would give access that the authorizer denies."""
    if _allows_anonymous(authorizer_settings(config)):
        return
    for listener in controller_listeners:
        if listener.protocol == "PLAINTEXT":
            raise StartError(
                f"the controller listener {listener} is PLAINTEXT, so it would bypass the authorizer: any client that"
                f" reaches it {EXPOSED}. {_listener_fix(listener.name)}",
                ExitCode.CONFIG,
            )
    if zookeeper_listen is not None:
        raise StartError(
            f"--zookeeper-listen {zookeeper_listen} has no authentication, so it would bypass the authorizer: any client"
            f" that reaches it {EXPOSED}. Remove the option. To give clients without credentials full access instead,"
            f" add {ANONYMOUS} to {SUPER_USERS}",
            ExitCode.CONFIG,
        )


def reject_remote_bypass(config: BrokerConfig, listener: str, protocol: str) -> None:
    """Raise StartError if the listener through which this broker reaches the controllers bypasses its authorizer."""
    if protocol == "PLAINTEXT" and not _allows_anonymous(authorizer_settings(config)):
        raise StartError(
            f"the controllers' listener {listener} is PLAINTEXT, so it would bypass this broker's authorizer: any client"
            f" that reaches it {EXPOSED}. {_listener_fix(listener)}",
            ExitCode.CONFIG,
        )


def _listener_fix(name: str) -> str:
    return (
        f"Map {name} to SSL or SASL_SSL in listener.security.protocol.map; `pykbroker manual security` has the settings,"
        " and the steps for a running cluster. To give clients without credentials full access instead, add"
        f" {ANONYMOUS} to {SUPER_USERS}"
    )


def exposure_warnings(
    config: BrokerConfig, controller_listeners: Sequence[ListenerAddress], zookeeper_listen: str | None
) -> Iterator[str]:
    """Yield one warning for each metadata port without authentication, if the settings ask for security anywhere."""
    if not is_security_configured(config, controller_listeners):
        return
    for listener in controller_listeners:
        if listener.protocol == "PLAINTEXT":
            problem = "is PLAINTEXT"
            fix = f"map {listener.name} to SSL or SASL_SSL in listener.security.protocol.map"
        elif listener.protocol == "SSL" and _accepts_anonymous(config, listener):
            problem = "does not require a client certificate"
            fix = f"set {LISTENER_PREFIX}{listener.name.lower()}.ssl.client.auth=required"
        else:
            continue
        yield f"The controller listener {listener} {problem}: any client that reaches it {EXPOSED}; {fix}"
    if zookeeper_listen is not None:
        yield (
            f"--zookeeper-listen {zookeeper_listen} has no authentication: any client that reaches it {EXPOSED};"
            " use a controller listener with SSL or SASL_SSL instead"
        )


def is_security_configured(
    config: BrokerConfig, controller_listeners: Sequence[ListenerAddress] = ()
) -> bool:
    listeners = *broker_listeners(config), *controller_listeners
    prefixes = tuple(f"{LISTENER_PREFIX}{each.name.lower()}." for each in controller_listeners)
    return (
        authorizer_settings(config) is not None
        or config.is_set("sasl.mechanism.controller.protocol")
        or any(each.protocol != "PLAINTEXT" for each in listeners)
        or any(name.startswith(prefixes) and (".ssl." in name or ".sasl." in name) for name in config.given)
    )


def _accepts_anonymous(config: BrokerConfig, listener: ListenerAddress) -> bool:
    if ListenerSettings(config, listener.name).text("ssl.client.auth") == "required":
        return False
    return _allows_anonymous(authorizer_settings(config))


def _allows_anonymous(authorizer: AuthorizerSettings | None) -> bool:
    return authorizer is None or authorizer.is_open or ANONYMOUS in authorizer.super_users
