"""`pykbroker registry`: run a schema registry for any Kafka-compatible cluster."""

from __future__ import annotations

import os
from queue import Empty, SimpleQueue
from ssl import SSLEOFError, SSLError

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.processes.ready_notification import print_status, report_ready
from pykbroker.base.processes.service import drop_root, ignore_hangup_without_terminal
from pykbroker.base.processes.this_process import exit_code_queue
from pykbroker.base.program_log import LEVELS, get_logger
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.options import flag, option
from pykbroker.cli.common.server_options import READY_FD
from pykbroker.config.image_variables import is_running_in_container
from pykbroker.tools.client.errors import AuthenticationFailed, BrokerUnavailable
from pykbroker.tools.client.settings import read_client_settings
from pykbroker.tools.registry.http.basic_auth import BrokerAuthenticator
from pykbroker.tools.registry.registry_process import configure_process, ready_line
from pykbroker.tools.registry.settings import CommandLine, RegistrySettings, read_settings

logger = get_logger(__name__)

RETRY_BACKOFF_S = 0.2


@command(
    "pykbroker registry",
    "pykbroker registry --bootstrap-server 127.0.0.1:9092 --port 8081",
    "pykbroker registry --config schema-registry.properties",
    "pykbroker registry --host 0.0.0.0 --advertise registry-1.example.org",
)
def registry(
    config: str | None = option(
        "FILE", "Confluent's schema-registry.properties. SCHEMA_REGISTRY_* variables and options override it."
    ),
    port: int | None = option(
        "N", "The port to listen on; 0 picks a free one. [8081]", minimum=0, maximum=65535
    ),
    host: str | None = option(
        "ADDRESS", "The address to listen on; 0.0.0.0 accepts remote clients. [localhost]"
    ),
    advertise: str | None = option(
        "HOST", "The host at which other registries reach this one. [--host, or this machine's name]"
    ),
    tls_certificate: str | None = option(
        "FILE", "Serve HTTPS with the certificate and key in this PEM file."
    ),
    no_authentication: bool = flag("Accept anonymous clients even if --command-config uses SASL."),
    ready_fd: int | None = READY_FD,
    log_level: str = option("LEVEL", shown_default="info", choices=LEVELS),
    bootstrap_server: str | None = option("HOST:PORT", "Any broker of the cluster. [127.0.0.1:9092]"),
    command_config: str | None = option(
        "FILE", "Client settings for brokers that require SASL or TLS.", envvar="PYKBROKER_COMMAND_CONFIG"
    ),
) -> int:
    """Run a schema registry; to register schemas, use `apply`.

    It runs until Ctrl-C, and stores its schemas in the cluster, in the topic _schemas. `pykbroker restore` restores them
    from a backup. For development, `pykbroker dev --schema-registry` runs a broker and a registry together.
    """
    configure_process(log_level)
    client = None if command_config is None else read_client_settings(command_config)
    command_line = CommandLine(
        config,
        host,
        port,
        advertise,
        tls_certificate,
        no_authentication,
        bootstrap_server,
        client,
    )
    settings = read_settings(os.environ, command_line, in_container=is_running_in_container(os.environ))
    uses_sasl = client is not None and client.protocol.startswith("SASL")
    if uses_sasl and settings.authenticator is None and not settings.allows_anonymous:
        settings = settings._replace(
            authenticator=BrokerAuthenticator(settings.kafkastore.servers, settings.kafkastore.client)
        )
    settings.log_notices()
    ignore_hangup_without_terminal()
    drop_root()
    with exit_code_queue() as exit_codes:
        if (exit_code := wait_for_broker(settings, exit_codes)) is not None:
            return exit_code
        with settings.open() as running:
            running.start()
            print_status(ready_line(running.urls))
            report_ready(ready_fd, running.url.partition("://")[2])
            return exit_codes.get()


def wait_for_broker(settings: RegistrySettings, exit_codes: SimpleQueue[int]) -> int | None:
    """Wait until a broker accepts a connection. Return the exit code if a signal arrives first.

    A running broker that rejects the credentials or the TLS handshake ends the wait at once. A broker that has just
    started may not have created its users yet, so after the first retry every error is retried.
    """
    clock = SystemClock()
    deadline_ms = clock.monotonic_ms() + settings.broker_timeout_s * 1000
    reported: set[str] = set()
    while True:
        try:
            settings.kafkastore.connect().close()
            return None
        except BrokerUnavailable as error:
            cause = error.__cause__
            is_rejected = not isinstance(cause, OSError) or isinstance(
                cause, (AuthenticationFailed, SSLError)
            )
            if (
                is_rejected and not isinstance(cause, SSLEOFError) and not reported
            ) or clock.monotonic_ms() >= deadline_ms:
                raise
            if str(error) not in reported:
                reported.add(str(error))
                logger.info("Waiting up to %g s for a broker: %s", settings.broker_timeout_s, error)
        try:
            return exit_codes.get(timeout=RETRY_BACKOFF_S)
        except Empty:
            continue
