"""Znode ACLs, and the identities of clients that they are checked against.

An identity is a (scheme, id) pair. A client has its `ip` identity from the start, and gains others by authenticating.

    world    anyone                          matches every client
    ip       127.0.0.1, 10.0.0.0/8           matches the client's address
    digest   user:base64(SHA-1(user:password))
    x509     the subject of the client's certificate
    auth     only in a request: stands for all authenticated identities of the client
    super    only as a client's identity: bypasses all ACLs

Callers in this process pass None instead of identities, and are not checked. ZooKeeper's counterparts are
PrepRequestProcessor.fixupACL, ZooKeeperServer.checkACL and the AuthenticationProviders.
"""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Callable, Sequence
from socket import AF_INET, AF_INET6, inet_pton
from typing import NamedTuple

from zk.data import OPEN_ACL_UNSAFE, Acl
from zk.errors import InvalidACL, NoAuth


class Identity(NamedTuple):
    scheme: str
    id: str


Identities = Sequence[Identity]
AUTHENTICATED = frozenset(("digest", "x509", "sasl"))  # The schemes that `auth` stands for.
MAX_CREDENTIAL_LENGTH = 4096  # characters
# Followers forward a client's identities with each write. Every digest ID fits: 4 bytes per character, and the hash.
MAX_IDENTITY_BYTES = 4 * MAX_CREDENTIAL_LENGTH + 32
MAX_ACL_ENTRIES = 100  # The limit for a client's ACL, which every operation on the znode scans.


def digest_id(user_and_password: str) -> str:
    """Return the ID of the digest scheme for "user:password" (DigestAuthenticationProvider.generateDigest)."""
    user = user_and_password.partition(":")[0]
    return f"{user}:{base64.b64encode(hashlib.sha1(user_and_password.encode()).digest()).decode()}"


def _is_address(text: str) -> bool:
    """Return whether the text is an IP address with an optional prefix length. IPv6 is checked only roughly."""
    address, slash, bits = text.partition("/")
    if slash and not (bits.isdecimal() and int(bits) <= (128 if ":" in address else 32)):
        return False
    if ":" in address:
        return set(address.lower()) <= set("0123456789abcdef:.")
    parts = address.split(".")
    return len(parts) == 4 and all(part.isdecimal() and int(part) < 256 for part in parts)


_ID_VALIDATORS: dict[str, Callable[[str], bool]] = {
    "world": lambda text: text == "anyone",
    "digest": lambda text: text.count(":") == 1,
    "ip": _is_address,
    "sasl": bool,  # ZooKeeper knows sasl and x509 only if they are configured.
    "x509": bool,
}


def checked_acl(path: str, acl: Sequence[Acl], identities: Identities | None = None) -> tuple[Acl, ...]:
    """Return an ACL as it is stored: without duplicates, and with the client's identities in place of `auth`.

    Raises:
        InvalidACL: The list is empty or too long, or an ID is invalid for its scheme.
    """
    if acl is OPEN_ACL_UNSAFE:
        return OPEN_ACL_UNSAFE
    if identities is not None and len(acl) > MAX_ACL_ENTRIES:
        raise InvalidACL(
            path,
            f"an ACL may have at most {MAX_ACL_ENTRIES} entries, not {len(acl)}; one entry can cover a network: 10.0.0.0/8",
        )
    found: dict[Acl, None] = {}
    for entry in acl:
        if entry.scheme == "auth":
            own = [
                Acl(entry.perms, *identity)
                for identity in identities or ()
                if identity.scheme in AUTHENTICATED
            ]
            if not own:
                raise InvalidACL(path, "the auth scheme requires an authenticated client")
            found.update(dict.fromkeys(own))
            continue
        is_valid = _ID_VALIDATORS.get(entry.scheme)
        if is_valid is None or not is_valid(entry.id):
            raise InvalidACL(path, f"{entry.scheme}:{entry.id} is not a valid ACL identity")
        found[entry] = None
    if not found:
        raise InvalidACL(path, "an ACL needs at least one entry")
    unique = tuple(found)
    return OPEN_ACL_UNSAFE if unique == OPEN_ACL_UNSAFE else unique


def allows(acl: Sequence[Acl], perms: int, identities: Identities | None) -> bool:
    """Return whether the ACL grants the client at least one of `perms`."""
    if acl is OPEN_ACL_UNSAFE or identities is None:
        return True
    return any(entry.perms & perms and _matches(entry, identities) for entry in acl) or any(
        identity.scheme == "super" for identity in identities
    )


def check_access(path: str, acl: Sequence[Acl], perms: int, identities: Identities | None) -> None:
    """Raise NoAuth unless the ACL grants the client at least one of `perms`."""
    if not allows(acl, perms, identities):
        raise NoAuth(path)


def _matches(entry: Acl, identities: Identities) -> bool:
    if entry.scheme == "world" or (entry.scheme, entry.id) in identities:
        return True
    return entry.scheme == "ip" and any(
        identity.scheme == "ip" and _is_in_network(identity.id, entry.id) for identity in identities
    )


def _is_in_network(address: str, network: str) -> bool:
    """Return whether a network contains an address. This avoids `ipaddress`: one multi may call it 100,000 times."""
    base, slash, bits = network.partition("/")
    family = AF_INET6 if ":" in base else AF_INET
    try:
        network_bytes = inet_pton(family, base)
        address_bytes = inet_pton(family, address.partition("%")[0])
        if not slash:
            return network_bytes == address_bytes
        host_bits = 8 * len(network_bytes) - int(bits)
        return (
            int.from_bytes(network_bytes, "big") >> host_bits
            == int.from_bytes(address_bytes, "big") >> host_bits
        )
    except (OSError, ValueError):  # The address is invalid or of the other family.
        return False
