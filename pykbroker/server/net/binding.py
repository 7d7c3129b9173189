"""Binding listening sockets, with errors that give the cause and the fix."""

from __future__ import annotations

import errno
import socket
from typing import TYPE_CHECKING

from pykbroker.base.machine.localhost import IPV4_LOOPBACK, LOCALHOST, is_localhost
from pykbroker.base.machine.network import ListeningSocket, Network
from pykbroker.base.text.addresses import parse_host_port
from pykbroker.config.listeners import ListenerAddress, parse_listeners
from pykbroker.errors import ConfigError, ExitCode, StartError

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig

MAX_PRIVILEGED_PORT = 1023


def bind(
    network: Network, address: ListenerAddress, config: BrokerConfig, on_localhost: bool = False
) -> ListeningSocket:
    """Listen on one address of `listeners`, or raise StartError. `on_localhost` adds ::1 to the address 127.0.0.1."""
    # An IPv4 and an IPv6 listener may share a port (KIP-797).
    has_ipv6_listener = address.port != 0 and any(
        each.port == address.port and ":" in each.host
        for each in parse_listeners("listeners", config.value("listeners") or str(address))
    )
    host = address.host
    if is_localhost(host) or (on_localhost and host == IPV4_LOOPBACK):
        host = IPV4_LOOPBACK if has_ipv6_listener else LOCALHOST
    try:
        return network.listen(
            host,
            address.port,
            backlog=config.integer("socket.listen.backlog.size"),
            send_buffer_bytes=config.integer("socket.send.buffer.bytes"),
            receive_buffer_bytes=config.integer("socket.receive.buffer.bytes"),
            dual_stack=not has_ipv6_listener,
        )
    except OSError as error:
        reason = explain_bind_error(error, address.port)
        if error.errno in (errno.EADDRINUSE, errno.EACCES):
            reason += " with `--listen HOST:PORT`, `dev --port PORT` or the setting `listeners`"
        raise StartError(f"listeners={address}: {reason}", ExitCode.UNAVAILABLE) from error


def bind_option(network: Network, option: str, text: str, dual_stack: bool = False) -> ListeningSocket:
    """Listen on the HOST:PORT of a command-line option, or raise StartError."""
    try:
        host, port = parse_host_port(text)
    except ValueError as error:
        raise ConfigError(option, text, str(error)) from None
    try:
        return network.listen(host, port, backlog=1024, dual_stack=dual_stack)
    except OSError as error:
        raise StartError(
            f"{option} {text}: {explain_bind_error(error, port)}", ExitCode.UNAVAILABLE
        ) from error


def explain_bind_error(error: OSError, port: int) -> str:
    """Return the cause of a failed bind and its fix."""
    if error.errno == errno.EADDRINUSE:
        return f"port {port} is in use; stop the other program or give another port (0 picks one)"
    if error.errno == errno.EADDRNOTAVAIL:
        return "this machine has no such address; give one of its own, or 0.0.0.0 for all"
    if error.errno == errno.EACCES and port > MAX_PRIVILEGED_PORT:
        return (
            f"port {port} is reserved by the system or by another program (on Windows, see "
            "`netsh interface ipv4 show excludedportrange tcp`); give another port"
        )
    if error.errno == errno.EACCES:
        return f"no permission for port {port}; give one above {MAX_PRIVILEGED_PORT}"
    if isinstance(error, socket.gaierror):
        return "the host name is not known; give an address"
    return f"cannot listen there: {error.strerror or error}"
