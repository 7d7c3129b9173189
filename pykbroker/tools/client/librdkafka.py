"""Settings and error reporting for the commands that produce and consume with librdkafka.

A command first connects with our own client (cluster.py), which reports a wrong address, credential or topic at once
and with a hint. After that, librdkafka handles broker restarts and leader changes.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from confluent_kafka import KafkaError, KafkaException, libversion

from pykbroker.base.installation.install_commands import install_command
from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.machine.files import DiskFiles
from pykbroker.config.jaas import PLAIN_MODULE, SCRAM_MODULE, module_options
from pykbroker.core.security.unsecured_tokens import create_token, extensions_of
from pykbroker.errors import ExitCode
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError, broker_error, print_notice
from pykbroker.tools.client.setting_names import to_librdkafka
from pykbroker.tools.client.settings import CERTIFICATE_VERIFICATION, HOSTNAME_VERIFICATION, JAAS

if TYPE_CHECKING:
    from pykbroker.tools.client.settings import ClientSettings

Token = tuple[str, float, str, dict[str, str]]
"""An OAuth token, its expiry time in seconds, its principal, which may be empty, and the SASL extensions."""

ERROR_MESSAGES = {
    KafkaError._MSG_TIMED_OUT: "no broker acknowledged it within delivery.timeout.ms",
    KafkaError._UNKNOWN_TOPIC: "the topic no longer exists",
    KafkaError._UNKNOWN_PARTITION: "the partition no longer exists",
}
"""Replacements for librdkafka's messages, which are written for programmers."""

QUIET = "0"
"""The log level. At the default level, librdkafka logs every failed connection."""

CONSUMER_PROTOCOL_SINCE = (2, 12)
"""The first release in which the consumer group protocol of KIP-848 is generally available."""


def is_at_least(release: tuple[int, int]) -> bool:
    """Return whether the installed librdkafka is this release or a later one. A project may pin an old one."""
    return libversion()[1] >= release[0] << 24 | release[1] << 16


def consumer_defaults() -> dict[str, Any]:
    """Return the defaults for a consumer. librdkafka would stop fetching for a second whenever its queue is full."""
    return {"fetch.queue.backoff.ms": 5} if is_at_least((2, 2)) else {}


def upgrade_hint(feature: str, release: tuple[int, int]) -> str:
    """Say which release of confluent-kafka a feature needs, and how to install it."""
    needed = f"{release[0]}.{release[1]}"
    fix = install_command([f"confluent-kafka>={needed}"])
    return f"{feature} needs confluent-kafka {needed} or later, and {libversion()[0]} is installed: {fix}"


class OutageNotifier:
    """Prints one notice when all brokers are down, and one when the outage ends."""

    def __init__(self, consequence: str) -> None:
        """`consequence` is a sentence that says what the command does during an outage."""
        self._consequence = consequence
        self.is_down = False
        self._is_unhandled = False

    def take_outage(self) -> bool:
        """Return whether an outage has begun since the previous call."""
        is_unhandled = self._is_unhandled
        self._is_unhandled = False
        return is_unhandled

    def on_error(self, error: KafkaError) -> None:
        """Handle an error as librdkafka's `error_cb`."""
        if error.code() == KafkaError._ALL_BROKERS_DOWN and not self.is_down:
            self.is_down = True
            self._is_unhandled = True
            print_notice(f"All brokers are down. {self._consequence}")
        elif error.code() in (KafkaError._AUTHENTICATION, KafkaError._SSL):
            print_notice(f"A broker rejected the connection: {error.str()}")

    def end(self) -> None:
        if self.is_down:
            self.is_down = False
            print_notice("Reconnected to a broker.")


def create_client(client_class: Callable[[dict[str, Any]], Any], settings: dict[str, Any]) -> Any:
    """Create a librdkafka client. Raise CommandError if it rejects a setting."""
    if not is_at_least(CONSUMER_PROTOCOL_SINCE):
        settings = dict(settings)
        if settings.pop("group.protocol", "classic").lower() != "classic":
            raise CommandError(upgrade_hint("group.protocol=consumer", CONSUMER_PROTOCOL_SINCE), exit_code=2)
    if settings.get("log_level") == QUIET and "debug" not in settings:
        # No log level suppresses the line for a fatal error, which the command reports itself.
        settings = settings | {"logger": logging.Logger("librdkafka", logging.CRITICAL + 1)}
    try:
        return client_class(settings)
    except KafkaException as error:
        raise CommandError(error.args[0].str(), exit_code=2) from None


def librdkafka_settings(
    cluster: Cluster, defaults: Mapping[str, Any], overrides: Mapping[str, str]
) -> dict[str, Any]:
    """Build librdkafka's settings.

    `overrides`, under Kafka's names, win over --command-config, which wins over `defaults`.
    """
    return {
        "log_level": QUIET,
        "client.id": "pykbroker-command",
        **defaults,
        **to_librdkafka({**cluster.client.values, **overrides}),
        "bootstrap.servers": ",".join(cluster.servers.replace(";", ",").split()),
        **security_settings(cluster.client),
    }


def security_settings(client: ClientSettings) -> dict[str, Any]:
    """Return librdkafka's TLS and SASL settings."""
    settings: dict[str, Any] = {"security.protocol": client.protocol.lower()}
    if client.protocol.endswith("SSL"):
        settings |= tls_settings(client)
    if client.protocol.startswith("SASL"):
        settings["sasl.mechanism"] = client.mechanism
        if client.mechanism == "OAUTHBEARER":
            return settings | {"oauth_cb": token_callback(client)}
        if client.mechanism == "GSSAPI":
            raise CommandError(
                "this command uses confluent-kafka, whose wheels lack Kerberos (GSSAPI); run `pykbroker tap"
                " --upstream HOST:PORT --upstream-config FILE` with these settings and connect to its port, or use kcat",
                exit_code=2,
            )
        options: Mapping[str, str] = {}
        if JAAS in client.values:
            module = PLAIN_MODULE if client.mechanism == "PLAIN" else SCRAM_MODULE
            options = module_options(client.values[JAAS], JAAS, module)
        if options.get("tokenauth") == "true":
            raise CommandError(
                "delegation tokens work for administrative commands, but not for producing or consuming"
            )
        settings["sasl.username"] = options.get("username") or client.values.get("sasl.username")
        settings["sasl.password"] = options.get("password") or client.values.get("sasl.password")
    return settings


def tls_settings(client: ClientSettings) -> dict[str, Any]:
    """Convert key stores of any type to PEM. Our own client has already validated them."""
    from pykbroker.base.tls.cipher_suites import openssl_name  # noqa: PLC0415
    from pykbroker.base.tls.keystores import to_pem  # noqa: PLC0415
    from pykbroker.credentials.tls_settings import read_key_store, read_trust_store  # noqa: PLC0415

    settings, files = client.as_listener_settings(), DiskFiles()
    converted: dict[str, Any] = {
        CERTIFICATE_VERIFICATION: client.verifies_certificate,
        HOSTNAME_VERIFICATION: "https" if settings.text(HOSTNAME_VERIFICATION) else "none",
    }
    if suites := settings.listing("ssl.cipher.suites"):
        converted["ssl.cipher.suites"] = ":".join(map(openssl_name, suites))
    if suites or not {"TLSv1.2", "TLSv1.3"} <= {*settings.listing("ssl.enabled.protocols")}:
        print_notice(
            "This command transfers records with confluent-kafka, which cannot restrict the TLS version or the cipher"
            " suites of TLS 1.3"
        )
    if (trusted := read_trust_store(settings, files)) is not None:
        converted["ssl.ca.pem"] = "".join(map(to_pem, trusted))
    if (identity := read_key_store(settings, files)) is not None:
        converted |= {"ssl.key.pem": identity.key, "ssl.certificate.pem": identity.certificates}
        if key_password := settings.text("ssl.key.password"):
            converted["ssl.key.password"] = key_password
    return converted


def token_callback(client: ClientSettings) -> Callable[[str], Token]:
    """Return librdkafka's `oauth_cb`, or raise CommandError.

    The first token is fetched here. Without one, confluent-kafka hides the cause, and its consumer raises SystemError.
    """
    try:
        unused = [fetch_token(client)]
    except OSError as error:
        raise CommandError(f"authentication failed: {error}", ExitCode.NOPERM) from None
    return lambda _config: unused.pop() if unused else fetch_token(client)


def fetch_token(client: ClientSettings) -> Token:
    """Fetch a token from the provider, or create an unsigned one. Raise ConfigError or OSError."""
    import trio  # noqa: PLC0415

    from pykbroker.base.machine.world import real_world  # noqa: PLC0415
    from pykbroker.credentials import oauth_tokens  # noqa: PLC0415

    settings = client.as_listener_settings()
    options = oauth_tokens.unsigned_token_options(settings)
    if options is None:
        cache = oauth_tokens.create_token_cache(settings, real_world(), client.provider_tls_options)
        token, expiry_ms = trio.run(cache.current)
        return token, expiry_ms / 1000, "", {}
    now_ms = SystemClock().now_ms()
    token, expiry_ms = oauth_tokens.read_token(
        create_token(options, now_ms).encode(), now_ms, is_response=False
    )
    return token, expiry_ms / 1000, "", extensions_of(options)


def convert_error(error: KafkaError, subject: str) -> CommandError:
    """Convert librdkafka's error. `subject` begins the message."""
    if error.code() > 0:
        return broker_error(error.code(), None, subject, "READ")
    return CommandError(f"{subject}: {ERROR_MESSAGES.get(error.code()) or error.str()}")


def raise_unless_transient(error: KafkaError, subject: str) -> None:
    """Raise CommandError for an error that a consumer has polled, unless the error is transient."""
    code = error.code()
    if code == KafkaError.UNKNOWN_TOPIC_OR_PART:
        return  # The topic may still be created.
    if (
        error.fatal()
        or code in (KafkaError._AUTO_OFFSET_RESET, KafkaError._BAD_COMPRESSION)
        or (code > 0 and not error.retriable())
    ):
        raise convert_error(error, subject)
