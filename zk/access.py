"""Who may do what with a znode: access control lists, and the identities that clients have shown.

A client is everything that it has proved: its address from the start, and what it authenticated as. An identity is a
(scheme, id) as it stands in a list:

    world    anyone                          everybody
    ip       127.0.0.1, 10.0.0.0/8           clients from there
    digest   user:base64(SHA-1(user:password))
    x509     the subject of the client's certificate
    auth     (empty), in a list to be stored: all that the client has authenticated as
    super    may do everything; in no list

Who writes through a store in this process is trusted and is asked for nothing. (PrepRequestProcessor.fixupACL,
ZooKeeperServer.checkACL, the AuthenticationProviders)
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from socket import AF_INET, AF_INET6, inet_pton
from typing import NamedTuple

from zk.data import OPEN_ACL_UNSAFE, Acl
from zk.errors import InvalidACL, NoAuth


class Identity(NamedTuple):
    """One thing that a client is known to be."""

    scheme: str
    id: str


Identities = Sequence[Identity]
AUTHENTICATED = frozenset(("digest", "x509", "sasl"))  # what "auth" in a list stands for
MAX_CREDENTIAL_LENGTH = 4096  # characters
# Followers forward a client's identities with each write. Every digest ID fits: 4 bytes per character, and the hash.
MAX_IDENTITY_BYTES = 4 * MAX_CREDENTIAL_LENGTH + 32
MOST_ENTRIES = 100  # of a list that a client may store: each operation on the znode goes through them


def digest_id(user_and_password: str) -> str:
    """What stands in a list for "user:password". (DigestAuthenticationProvider.generateDigest)"""
    import base64
    import hashlib

    user = user_and_password.partition(":")[0]
    return f"{user}:{base64.b64encode(hashlib.sha1(user_and_password.encode()).digest()).decode()}"


def _is_address(text: str) -> bool:
    """An IPv4 address, "/" and a number of bits behind it if it is a network; IPv6 is only looked over."""
    address, slash, bits = text.partition("/")
    if slash and not (bits.isdecimal() and int(bits) <= (128 if ":" in address else 32)):
        return False
    if ":" in address:
        return set(address.lower()) <= set("0123456789abcdef:.")
    parts = address.split(".")
    return len(parts) == 4 and all(part.isdecimal() and int(part) < 256 for part in parts)


_ID_IS_GOOD: dict[str, Callable[[str], bool]] = {
    "world": lambda text: text == "anyone",
    "digest": lambda text: text.count(":") == 1,
    "ip": _is_address,
    "sasl": bool,  # sasl and x509 are known to a ZooKeeper only when it is configured so
    "x509": bool,
}


def checked_acl(path: str, acl: Sequence[Acl], who: Identities | None = None) -> tuple[Acl, ...]:
    """An access control list as it is stored: without doubles, and with the client's identities for "auth".

    who: the client; None: this process. Raises: InvalidACL: the list is empty, too long, or has an id that its scheme does
    not take.
    """
    if acl is OPEN_ACL_UNSAFE:
        return OPEN_ACL_UNSAFE
    if who is not None and len(acl) > MOST_ENTRIES:
        raise InvalidACL(
            path,
            f"an access control list has {MOST_ENTRIES} entries at most, not {len(acl)}; a network takes one: 10.0.0.0/8",
        )
    found: dict[Acl, None] = {}
    for entry in acl:
        if entry.scheme == "auth":
            own = [Acl(entry.perms, *identity) for identity in who or () if identity.scheme in AUTHENTICATED]
            if not own:
                raise InvalidACL(path, "the scheme auth needs a client that has authenticated")
            found.update(dict.fromkeys(own))
            continue
        is_good = _ID_IS_GOOD.get(entry.scheme)
        if is_good is None or not is_good(entry.id):
            raise InvalidACL(path, f"{entry.scheme}:{entry.id} is not an id that can be stored")
        found[entry] = None
    if not found:
        raise InvalidACL(path, "an access control list needs at least one entry")
    unique = tuple(found)
    return OPEN_ACL_UNSAFE if unique == OPEN_ACL_UNSAFE else unique


def allows(acl: Sequence[Acl], perms: int, who: Identities | None) -> bool:
    """Whether a client may do one of `perms`."""
    if acl is OPEN_ACL_UNSAFE or who is None:
        return True
    return any(entry.perms & perms and _matches(entry, who) for entry in acl) or any(
        identity.scheme == "super" for identity in who
    )


def check_access(path: str, acl: Sequence[Acl], perms: int, who: Identities | None) -> None:
    """Raises: NoAuth."""
    if not allows(acl, perms, who):
        raise NoAuth(path)


def _matches(entry: Acl, who: Identities) -> bool:
    if entry.scheme == "world" or (entry.scheme, entry.id) in who:
        return True
    return entry.scheme == "ip" and any(
        identity.scheme == "ip" and _is_in(identity.id, entry.id) for identity in who
    )


def _is_in(address: str, network: str) -> bool:
    """In C as far as it goes: a transaction may ask it a hundred thousand times."""
    base, slash, bits = network.partition("/")
    family = AF_INET6 if ":" in base else AF_INET
    try:
        wanted, known = inet_pton(family, base), inet_pton(family, address.partition("%")[0])
        if not slash:
            return wanted == known
        apart = 8 * len(wanted) - int(bits)
        return int.from_bytes(wanted, "big") >> apart == int.from_bytes(known, "big") >> apart
    except (OSError, ValueError):  # of the other family, or no address
        return False
