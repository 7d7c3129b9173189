"""`pykbroker tls`: create development certificates, and print the broker and client settings for them."""

from __future__ import annotations

import os

from pykbroker.base.installation.install_commands import extra_install_command
from pykbroker.cli.common.command_tree import command_group
from pykbroker.cli.common.options import argument
from pykbroker.errors import ExitCode, StartError

SETTINGS = """\
The broker (in server.properties, or each with --set NAME=VALUE):
  listeners=SSL://localhost:9093
  ssl.keystore.type=PEM
  ssl.keystore.location={broker}
  ssl.truststore.type=PEM
  ssl.truststore.location={ca}
  ssl.client.auth=required

kafka-python:
  security_protocol="SSL", ssl_cafile="{ca}",
  ssl_certfile="{client}", ssl_keyfile="{client}"

confluent-kafka and other clients based on librdkafka:
  security.protocol=SSL
  ssl.ca.location={ca}
  ssl.certificate.location={client}
  ssl.key.location={client}

Java:
  security.protocol=SSL
  ssl.truststore.type=PKCS12
  ssl.truststore.location={java_trust}
  ssl.truststore.password={password}
  ssl.keystore.type=PKCS12
  ssl.keystore.location={java_client}
  ssl.keystore.password={password}
  ssl.key.password={password}

A client with this certificate has the principal User:CN=client. The broker rejects clients without a certificate;
to accept them as User:ANONYMOUS, set ssl.client.auth to requested."""


@command_group("pykbroker tls dev certificates")
def tls() -> None:
    """Create TLS certificates for development."""


@tls.command("pykbroker tls dev certificates", "pykbroker tls dev certificates kafka 192.168.1.5")
def dev(folder: str = argument("DIR"), names: tuple[str, ...] = argument("[NAME]...")) -> None:
    """Create a CA and certificates for development.

    It writes the CA, a broker certificate and a client certificate to DIR. The broker's is valid for localhost and for
    each NAME, which is a host name or an IP address. A second run keeps the CA, so clients that trust it also trust the
    new certificates. Do not use them in production.
    """
    try:
        from pykbroker.base.tls.dev_certificates import create_certificates  # noqa: PLC0415

        paths = create_certificates(os.path.abspath(folder), names)
    except ImportError:
        raise StartError(
            f"creating certificates needs another package: {extra_install_command('auth')}",
            ExitCode.UNAVAILABLE,
        ) from None
    except ValueError as error:
        raise StartError(
            f"{' '.join(names)}: each must be a host name or an IP address: {error}", ExitCode.USAGE
        ) from None
    except OSError as error:
        raise StartError(
            f"{folder}: cannot write the certificates: {error.strerror}", ExitCode.CANTCREAT
        ) from None
    print(SETTINGS.format_map(vars(paths)))
