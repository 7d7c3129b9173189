"""Errors of commands. Each message states the cause and, where it is known, the fix."""

from __future__ import annotations

import re
import socket
from typing import Any

import click

from pykbroker.base.text.terminal import escape_lines
from pykbroker.errors import ExitCode, StartError
from wire.errors import ErrorCode, FrameError

HINTS = {
    ErrorCode.INVALID_RECORD: "a topic with cleanup.policy=compact rejects records without a key",
    ErrorCode.MESSAGE_TOO_LARGE: "the topic setting max.message.bytes limits the size of a batch",
    ErrorCode.NON_EMPTY_GROUP: "stop its consumers first",
    ErrorCode.SECURITY_DISABLED: "set authorizer.class.name on the brokers to enable ACLs",
    ErrorCode.TRANSACTIONAL_ID_NOT_FOUND: "`pykbroker transactions list` lists the transactional IDs",
    ErrorCode.TOPIC_ALREADY_EXISTS: "`pykbroker topic alter` changes it",
}
PROTECTED_RESOURCES = {
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED: "cluster",
    ErrorCode.GROUP_AUTHORIZATION_FAILED: "group",
    ErrorCode.TOPIC_AUTHORIZATION_FAILED: "topic",
    ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED: "transactional ID",
}
ADDRESS_HINT = "give a broker's address: --bootstrap-server HOST:PORT"
ZOOKEEPER_PORT = 2181
ZOOKEEPER_PORT_HINT = f"{ZOOKEEPER_PORT} is ZooKeeper's port, and brokers usually listen on 9092"
TLS_ALERT = b"\x15\x03"
"""The first bytes of a TLS server's response to a plaintext client."""
CLIENT_CERTIFICATE_HINT = "give --command-config FILE with ssl.keystore.location"


class NoResponse(OSError):
    """The broker closed the connection, or its response is invalid."""


class AuthenticationFailed(NoResponse):
    """The broker rejected the credentials or the SASL mechanism."""


class CommandError(StartError):
    """An error that ends a command, by default with exit code 1. `is_final` means that a retry would fail too."""

    is_final = False
    code: ErrorCode | None = None
    """The error that a broker has returned, if that is the cause."""
    may_have_been_applied = False
    """The outcome of an attempt is unknown, and the message says so."""

    def __init__(self, message: str, exit_code: int = 1) -> None:
        super().__init__(message, exit_code)

    @property
    def is_unauthorized(self) -> bool:
        return self.code in PROTECTED_RESOURCES


class NotFound(CommandError):
    """The topic or group does not exist."""


class BrokerUnavailable(CommandError):
    """A broker does not respond."""

    is_transient = False
    """A restart can be the cause, as opposed to a wrong address, certificate or password."""
    was_sent = False
    """The broker may have received the request."""

    def __init__(self, message: str) -> None:
        super().__init__(message, ExitCode.UNAVAILABLE)


def print_notice(text: str) -> None:
    """Print a notice on standard error. It may contain untrusted text, and keeps its tabs and newlines."""
    click.echo(escape_lines(text), err=True)


def require_success(response: Any, subject: str, needs: str = "DESCRIBE") -> None:
    """Raise CommandError if a response, or an entry in it, has an error code. The arguments are those of `broker_error`."""
    if response.error_code:
        raise broker_error(response.error_code, getattr(response, "error_message", None), subject, needs)


def broker_error(code: int, message: str | None, subject: str, needs: str = "DESCRIBE") -> CommandError:
    """Return the error for a broker's error code, with Kafka's name for it and a hint.

    Args:
        subject: Begins the message.
        needs: The ACL operation that the request requires.
    """
    known = error_of(code)
    if known in PROTECTED_RESOURCES and (message or "").startswith("Request "):
        message = None  # Apache Kafka sends a dump of its Java object for the request.
    reason = (message or known.meaning).strip().rstrip(".")
    hint = HINTS.get(known)
    if known in PROTECTED_RESOURCES:
        hint = (
            f"the user needs the {needs} permission on the {PROTECTED_RESOURCES[known]};"
            " grant it with `pykbroker acl allow`, or authenticate as another user with --command-config FILE"
        )
    failed = CommandError(f"{subject}: {reason} ({known.name}){f'; {hint}' if hint else ''}")
    failed.is_final = not known.retriable
    failed.code = known
    return failed


def damaged_batch_error(subject: str) -> CommandError:
    """Return the error for a Fetch that has failed with CORRUPT_MESSAGE. `subject` names the partition and the offset."""
    failed = CommandError(
        f"{subject}: the stored batch is damaged (CORRUPT_MESSAGE);"
        " see 'If no replica is intact' in `pykbroker manual damaged-replicas`"
    )
    failed.is_final = True
    failed.code = ErrorCode.CORRUPT_MESSAGE
    return failed


def error_of(code: int) -> ErrorCode:
    return ErrorCode(code)


def describe_failure(error: Exception) -> str:
    """Return the text of a network error, without the source location that the `ssl` module adds."""
    if isinstance(error, TimeoutError):
        return "the request timed out"
    return without_source_location(error)


def without_source_location(error: Exception) -> str:
    return re.sub(r" \(_ssl\.c:\d+\)|_ssl\.c:\d+: ", "", str(error))


def no_response_error(
    error: Exception, address: str, protocol: str, is_first: bool, was_connected: bool = False
) -> BrokerUnavailable:
    """Explain why a request to `address` got no response.

    Args:
        is_first: It was the connection's first request.
        was_connected: The connection had been established, including its TLS handshake.
    """
    reason = known_cause(error)
    if reason is None:
        is_zookeepers = address.endswith(f":{ZOOKEEPER_PORT}")
        hint = ZOOKEEPER_PORT_HINT if is_zookeepers else protocol_hint(protocol, is_first, was_connected)
        reason = f"{describe_failure(error)}; {hint}"
    return BrokerUnavailable(f"{address}: {reason}")


def lost_broker_error(error: Exception, address: str) -> BrokerUnavailable:
    """Explain the failure of a broker that has responded before, so that the port and the security settings are right."""
    return BrokerUnavailable(
        f"{address}: {describe_failure(error)}; the broker may have stopped, so check its log"
    )


def advertised_address_error(node: int, address: str, bootstrap: str, error: Exception) -> BrokerUnavailable:
    """Explain that a broker is unreachable at the address that the bootstrap broker returned for it."""
    reason = without_source_location(error)
    cause = f"{bootstrap} responds, but broker {node} is advertised at {address}, which cannot be reached: {reason}"
    fix = "that broker is down, or its advertised.listeners is wrong"
    return BrokerUnavailable(f"{cause}; {fix}")


def is_misconfiguration(error: Exception) -> bool:
    """Return whether a connection has failed in a way that no restart of a broker explains."""
    import ssl  # noqa: PLC0415

    is_alert = isinstance(error, ssl.SSLError) and "_ALERT_" in (getattr(error, "reason", None) or "")
    return is_alert or isinstance(error, AuthenticationFailed | FrameError | ssl.SSLCertVerificationError)


def known_cause(error: Exception) -> str | None:
    """Return the cause and the fix if the error has only one possible cause."""
    import ssl  # noqa: PLC0415

    if isinstance(error, AuthenticationFailed):
        return str(error)
    if isinstance(error, ConnectionRefusedError):
        return f"connection refused; start a broker with `pykbroker serve`, or {ADDRESS_HINT}"
    if isinstance(error, socket.gaierror):
        return f"the host name does not resolve; {ADDRESS_HINT}"
    if isinstance(error, ssl.SSLCertVerificationError):
        from pykbroker.base.tls.certificate_errors import describe_rejection  # noqa: PLC0415

        return f"{describe_rejection(error)} (give client settings with --command-config FILE)"
    if isinstance(error, ssl.SSLError) and "_ALERT_" in (reason := getattr(error, "reason", None) or ""):
        return describe_alert(reason.partition("_ALERT_")[2])
    if isinstance(error, FrameError) and error.first.startswith(TLS_ALERT):
        return f"this port uses TLS; {command_config_hint('SSL')}, or SASL_SSL if it requires authentication"
    if isinstance(error, FrameError) and error.first == b"HTTP":
        return f"this is an HTTP server, not a broker; {ADDRESS_HINT}"
    return None


def describe_alert(alert: str) -> str:
    """Explain a TLS alert from the broker. `alert` is OpenSSL's name for it, such as UNKNOWN_CA."""
    if alert == "CERTIFICATE_REQUIRED":
        return f"the broker requires a client certificate; {CLIENT_CERTIFICATE_HINT}"
    if "CERTIFICATE" in alert or alert == "UNKNOWN_CA":
        fix = "ssl.keystore.location needs a valid one from a CA that the broker trusts"
        return f"the broker rejected the client certificate ({alert}); {fix}"
    return (
        f"the broker rejected the TLS handshake ({alert}); check its log, the client certificate"
        " (ssl.keystore.location), the TLS versions and the cipher suites"
    )


def protocol_hint(protocol: str, is_first: bool, was_connected: bool) -> str:
    """Suggest other security settings, because brokers silently disconnect a client that uses the wrong ones."""
    if protocol == "SSL" and not is_first:
        return f"if this port requires SASL authentication, {command_config_hint('SASL_SSL')}"
    # TLS 1.3 checks the client after the handshake; a reset can hide the alert.
    if protocol == "SSL" and was_connected:
        return f"if this port requires a client certificate, {CLIENT_CERTIFICATE_HINT}"
    if protocol.endswith("SSL"):
        plain = {"SSL": "PLAINTEXT", "SASL_SSL": "SASL_PLAINTEXT"}[protocol]
        return f"if this port does not use TLS, the client settings need security.protocol={plain}"
    if is_first:
        return (
            f"if this port uses TLS, {command_config_hint('SSL' if protocol == 'PLAINTEXT' else 'SASL_SSL')}"
        )
    return f"if this port requires SASL authentication, {command_config_hint('SASL_PLAINTEXT')}"


def command_config_hint(protocol: str) -> str:
    return f"give --command-config FILE with security.protocol={protocol}"
