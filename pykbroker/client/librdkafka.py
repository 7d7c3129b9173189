"""What commands share that send and read records by librdkafka: its settings, and what it says when a broker is away.

A command has asked the cluster by itself before (cluster.py), so that a wrong address, login or topic is told at once
and in words that help. From then on librdkafka waits for brokers that restart, and finds the leaders that take over.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from confluent_kafka import KafkaError, KafkaException, libversion

from pykbroker.client.cluster import Cluster
from pykbroker.client.failure import Failed, note, refusal
from pykbroker.client.setting_names import for_library
from pykbroker.client.settings import CHECKS_CERTIFICATE, CHECKS_HOST, JAAS
from pykbroker.config.jaas import PLAIN_MODULE, SCRAM_MODULE, options_of

if TYPE_CHECKING:
    from pykbroker.client.settings import ClientSettings

IN_PLAIN_WORDS = {
    KafkaError._MSG_TIMED_OUT: "no broker has taken it in time (delivery.timeout.ms)",
    KafkaError._UNKNOWN_TOPIC: "the topic is not there any more",
    KafkaError._UNKNOWN_PARTITION: "the partition is not there any more",
}
"""What librdkafka itself says is for programmers."""

QUIET = "0"
"""librdkafka's own log tells of each connection."""

CONSUMER_PROTOCOL_SINCE = (2, 12)
"""The first release in which the consumer group protocol of KIP-848 is generally available."""


def is_at_least(release: tuple[int, int]) -> bool:
    """Return whether the installed librdkafka is this release or a later one. A project may pin an old one."""
    return libversion()[1] >= release[0] << 24 | release[1] << 16


def upgrade_hint(feature: str, release: tuple[int, int]) -> str:
    """Say which release of confluent-kafka a feature needs, and how to install it."""
    from pykbroker.machine.installing import to_add

    needed = f"{release[0]}.{release[1]}"
    fix = to_add([f"confluent-kafka>={needed}"])
    return f"{feature} needs confluent-kafka {needed} or later, and {libversion()[0]} is installed: {fix}"


class Outage:
    """Says once that no broker answers, and once that one does again. is_on: it has said the first."""

    def __init__(self, waits: str) -> None:
        """waits: what happens meanwhile."""
        self._waits = waits
        self.is_on = False

    def on_error(self, error: KafkaError) -> None:
        """As librdkafka calls `error_cb`."""
        if error.code() == KafkaError._ALL_BROKERS_DOWN and not self.is_on:
            self.is_on = True
            note(f"No broker answers now. {self._waits}")
        elif error.code() in (KafkaError._AUTHENTICATION, KafkaError._SSL):
            note(f"A broker refuses this client: {error.str()}")

    def end(self) -> None:
        if self.is_on:
            self.is_on = False
            note("A broker answers again.")


def made(make: Callable[[dict[str, Any]], Any], settings: dict[str, Any]) -> Any:
    """A client of librdkafka's. Raises: Failed, where it does not take a value."""
    if not is_at_least(CONSUMER_PROTOCOL_SINCE):
        settings = dict(settings)
        if settings.pop("group.protocol", "classic").lower() != "classic":
            raise Failed(upgrade_hint("group.protocol=consumer", CONSUMER_PROTOCOL_SINCE), exit_code=2)
    try:
        return make(settings)
    except KafkaException as error:
        raise Failed(error.args[0].str(), exit_code=2) from None


def settings_for_library(
    cluster: Cluster, defaults: Mapping[str, Any], own: Mapping[str, str]
) -> dict[str, Any]:
    """defaults: where nobody says otherwise. own: what was typed, by Kafka's names; it comes before the file's."""
    return {
        "log_level": QUIET,
        "client.id": "pykbroker-command",
        **defaults,
        **for_library({**cluster.client.values, **own}),
        "bootstrap.servers": ",".join(cluster.servers.replace(";", ",").split()),
        **entrance(cluster.client),
    }


def entrance(client: ClientSettings) -> dict[str, Any]:
    """TLS and login."""
    found: dict[str, Any] = {"security.protocol": client.protocol.lower()}
    if client.protocol.endswith("SSL"):
        found |= tls_settings(client)
    if client.protocol.startswith("SASL"):
        found["sasl.mechanism"] = client.mechanism
        if client.mechanism == "OAUTHBEARER":
            return found | {"oauth_cb": lambda _: token_of(client)}
        options: Mapping[str, str] = {}
        if JAAS in client.values:
            module = PLAIN_MODULE if client.mechanism == "PLAIN" else SCRAM_MODULE
            options = options_of(client.values[JAAS], JAAS, module)
        if options.get("tokenauth") == "true":
            raise Failed("a delegation token opens the way for other commands, and not for records")
        found["sasl.username"] = options.get("username") or client.values.get("sasl.username")
        found["sasl.password"] = options.get("password") or client.values.get("sasl.password")
    return found


def tls_settings(client: ClientSettings) -> dict[str, Any]:
    """Key stores of all kinds as PEM. They have been read before, so that nothing is wrong with them."""
    from pykbroker.machine.cipher_suites import openssl_name
    from pykbroker.machine.files import DiskFiles
    from pykbroker.machine.keystores import pem_of
    from pykbroker.server.net.tls_settings import identity_in, trusted_in

    settings, files = client.as_of_a_listener(), DiskFiles()
    found: dict[str, Any] = {
        CHECKS_CERTIFICATE: client.checks_certificate,
        CHECKS_HOST: "https" if settings.text(CHECKS_HOST) else "none",
    }
    if suites := settings.listing("ssl.cipher.suites"):
        found["ssl.cipher.suites"] = ":".join(map(openssl_name, suites))
    if (trusted := trusted_in(settings, files)) is not None:
        found["ssl.ca.pem"] = "".join(map(pem_of, trusted))
    if (own := identity_in(settings, files)) is not None:
        found |= {"ssl.key.pem": own.key, "ssl.certificate.pem": own.certificates}
        if key_password := settings.text("ssl.key.password"):
            found["ssl.key.password"] = key_password
    return found


def token_of(client: ClientSettings) -> tuple[str, float]:
    """A token, and when it ends. Raises: ConfigError, OSError."""
    import trio

    from pykbroker.machine.world import machine
    from pykbroker.server.peers.own_tokens import own_tokens

    token, ends_ms = trio.run(own_tokens(client.as_of_a_listener(), machine()).current)
    return token, ends_ms / 1000


def failure_of(error: KafkaError, what: str) -> Failed:
    """what: what was asked of the broker."""
    if error.code() > 0:
        return refusal(error.code(), None, what)
    return Failed(f"{what}: {IN_PLAIN_WORDS.get(error.code()) or error.str()}")


def require_passing(error: KafkaError, what: str) -> None:
    """Of an error that a consumer gets in place of a record. Raises: Failed, unless that may pass by itself."""
    code = error.code()
    if code == KafkaError.UNKNOWN_TOPIC_OR_PART:
        return  # somebody may make it
    if error.fatal() or code == KafkaError._AUTO_OFFSET_RESET or (code > 0 and not error.retriable()):
        raise failure_of(error, what)
