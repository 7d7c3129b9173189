"""HOST:PORT, and lists of them."""

from __future__ import annotations

from pykbroker.text.words import list_of, unquoted

HIGHEST_PORT = 65535
SCHEMES = ("plaintext", "kafka", "tcp", "http")
"""What people paste before an address, and what says no more than that a broker is there."""


def split_address(address: str) -> tuple[str, int] | None:
    """Host and port of HOST:PORT, with an IPv6 host in brackets; None for anything else."""
    host, colon, port = address.rpartition(":")
    if not colon or not (port.isascii() and port.isdigit()) or int(port[:6]) > HIGHEST_PORT:
        return None
    if host.startswith("[") and host.endswith("]"):
        return host[1:-1], int(port)
    if ":" in host or any(char in host for char in "[]/ \t@"):
        return None
    return host, int(port)


def bracketed(host: str) -> str:
    """An IPv6 address in brackets, any other host as it is."""
    return f"[{host}]" if ":" in host else host


def is_loopback(host: str) -> bool:
    """Return whether a host is certain to be this machine's loopback interface, without resolving it."""
    return host.lower() in ("localhost", "::1") or (
        host.startswith("127.") and host.replace(".", "").isdecimal()
    )


def host_and_port(address: tuple[str, int]) -> str:
    """The text of an address, which sockets of IPv6 tell with more parts."""
    return f"{bracketed(address[0])}:{address[1]}"


def address_of(
    text: str, protocol: str = "PLAINTEXT", port: int | None = None, host: str | None = None
) -> tuple[str, int]:
    """protocol: the security protocol that is in force: SSL://HOST:PORT is refused unless it is SSL.

    port: if the text has none. host: if it is a port alone. Raises: ValueError, which says what to give instead.
    """
    address = unquoted(text).removesuffix("/")
    scheme, found, rest = address.partition("://")
    if found and scheme.lower() in (*SCHEMES, protocol.lower()):
        address = rest
    if host is not None and address.isdecimal():
        address = f"{bracketed(host)}:{address}"
    if port is not None and address and not any(sign in address for sign in ":/@ "):
        return address, port
    parts = split_address(address)
    if parts is None:
        raise ValueError(f"not HOST:PORT; {fix_of(address)}")
    return parts


def addresses_of(text: str, protocol: str = "PLAINTEXT", port: int | None = None) -> list[tuple[str, int]]:
    """Of a list with commas, semicolons or blanks; at least one. Raises: ValueError, as `address_of`."""
    parts = list_of(text, ",; \t")
    if not parts:
        raise ValueError("no address; give for example 127.0.0.1:9092")
    found = []
    for part in parts:
        try:
            found.append(address_of(part, protocol, port))
        except ValueError as error:
            raise ValueError(f"{part!r} is {error}" if len(parts) > 1 else str(error)) from None
    return found


def fix_of(address: str) -> str:
    """What helps whoever has given this as HOST:PORT."""
    scheme, found, _ = address.partition("://")
    if found:
        is_tls = "SSL" in scheme.upper()
        return f"leave out {scheme}://" + (
            "; --command-config FILE with security.protocol=SSL chooses TLS" if is_tls else ""
        )
    port = address.rpartition(":")[2]
    if address.count(":") > 1 and "[" not in address:
        return "an IPv6 address stands in brackets, as in [::1]:9092"
    if port.isdigit() and ":" in address:
        return f"the highest port is {HIGHEST_PORT}"
    return "give for example 127.0.0.1:9092"
