"""Parsing and formatting of HOST:PORT addresses."""

from __future__ import annotations

from pykbroker.base.text.words import parse_list, strip_quotes

MAX_PORT = 65535
IGNORED_SCHEMES = ("plaintext", "kafka", "tcp", "http")
"""URL schemes that users paste before a broker's address and that can safely be ignored."""


def split_address(address: str) -> tuple[str, int] | None:
    """Split HOST:PORT, where an IPv6 host is in brackets. Return None if the text has another form."""
    host, colon, port = address.rpartition(":")
    if not colon or not (port.isascii() and port.isdigit()) or int(port[:6]) > MAX_PORT:
        return None
    if host.startswith("[") and host.endswith("]"):
        return host[1:-1], int(port)
    if ":" in host or any(char in host for char in "[]/ \t@"):
        return None
    return host, int(port)


def bracket_host(host: str) -> str:
    """Put an IPv6 address in brackets, and return any other host unchanged."""
    return f"[{host}]" if ":" in host else host


def is_loopback(host: str) -> bool:
    """Return whether a host is certain to be this machine's loopback interface, without resolving it."""
    return host.lower() in ("localhost", "::1") or (
        host.startswith("127.") and host.replace(".", "").isdecimal()
    )


def format_address(address: tuple[str, int]) -> str:
    """Format a socket address as HOST:PORT, ignoring the extra fields of an IPv6 address."""
    return f"{bracket_host(address[0])}:{address[1]}"


def parse_host_port(
    text: str, protocol: str = "PLAINTEXT", port: int | None = None, host: str | None = None
) -> tuple[str, int]:
    """Parse an address, or raise a ValueError that says what to write instead.

    Args:
        protocol: The security protocol in use. For example, SSL://HOST:PORT is accepted only if this is SSL.
        port: The default for an address without a port.
        host: The default for a bare port.
    """
    address = strip_quotes(text).removesuffix("/")
    scheme, found, rest = address.partition("://")
    if found and scheme.lower() in (*IGNORED_SCHEMES, protocol.lower()):
        address = rest
    if host is not None and address.isdecimal():
        address = f"{bracket_host(host)}:{address}"
    if port is not None and address and not any(char in address for char in ":/@ "):
        return address, port
    parts = split_address(address)
    if parts is None:
        raise ValueError(f"not HOST:PORT; {suggest_fix(address)}")
    return parts


def parse_addresses(text: str, protocol: str = "PLAINTEXT", port: int | None = None) -> list[tuple[str, int]]:
    """Parse one or more addresses separated by commas, semicolons or spaces."""
    parts = parse_list(text, ",; \t")
    if not parts:
        raise ValueError("no address; give for example 127.0.0.1:9092")
    found = []
    for part in parts:
        try:
            found.append(parse_host_port(part, protocol, port))
        except ValueError as error:
            raise ValueError(f"{part!r} is {error}" if len(parts) > 1 else str(error)) from None
    return found


def suggest_fix(address: str) -> str:
    """Suggest how to correct an invalid address."""
    scheme, found, _ = address.partition("://")
    if found:
        is_tls = "SSL" in scheme.upper()
        return f"leave out {scheme}://" + (
            "; --command-config FILE with security.protocol=SSL chooses TLS" if is_tls else ""
        )
    port = address.rpartition(":")[2]
    if address.count(":") > 1 and "[" not in address:
        return "put an IPv6 address in brackets, as in [::1]:9092"
    if port.isdigit() and ":" in address:
        return f"the highest port is {MAX_PORT}"
    return "give for example 127.0.0.1:9092"
