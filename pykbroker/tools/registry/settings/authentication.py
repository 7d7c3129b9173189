"""HTTP Basic authentication against a password file, configured as for Confluent's registry.

    authentication.method=BASIC
    authentication.realm=SchemaRegistry          a section of the JAAS file, with Jetty's PropertyFileLoginModule
    authentication.roles=admin,developer         a user needs one of these; `*` accepts any role, `**` any user

Each line of the password file has the form `user: password,role,role`. It is read once, at startup.
"""

from __future__ import annotations

from base64 import b64decode
from collections.abc import Mapping, Sequence
from hashlib import md5
from hmac import compare_digest
from typing import NamedTuple

from pykbroker.base.text.files import read_text
from pykbroker.base.web.web_server import HttpError
from pykbroker.config.jaas import parse_jaas
from pykbroker.config.properties import parse_properties
from pykbroker.errors import ConfigError
from pykbroker.tools.registry.settings.jaas_file import OPTION, JaasFile
from pykbroker.tools.registry.settings.properties import Properties

METHOD, REALM, ROLES = "authentication.method", "authentication.realm", "authentication.roles"
LOGIN_MODULE = ".PropertyFileLoginModule"  # its package depends on the Jetty version
ANY_ROLE, ANY_USER = "*", "**"


class User(NamedTuple):
    """`credential` is the password, or with `is_md5` its MD5 digest."""

    credential: bytes
    is_md5: bool
    roles: frozenset[str]

    def has_password(self, password: bytes) -> bool:
        presented = md5(password).digest() if self.is_md5 else password
        return compare_digest(presented, self.credential)

    def __repr__(self) -> str:
        return "User(...)"


class PasswordFileAuthenticator:
    """Accepts the users of a password file who have one of the required roles."""

    def __init__(self, users: Mapping[str, User], roles: Sequence[str]) -> None:
        self._users = users
        self._roles = frozenset(roles)

    def check(self, authorization: str | None) -> None:
        """Check the Authorization header of a request.

        Raises:
            HttpError: The credentials are missing or wrong, or the user has no access.
        """
        scheme, _, encoded = (authorization or "").partition(" ")
        if scheme.lower() != "basic":
            raise HttpError(401, "Unauthorized: this registry requires HTTP Basic authentication")
        try:
            name, _, password = b64decode(encoded.strip(), validate=True).partition(b":")
        except ValueError:
            raise HttpError(401, "Unauthorized: the credentials are not USER:PASSWORD in base64") from None
        user = self._users.get(name.decode(errors="replace"))
        if user is None or not user.has_password(password):
            raise HttpError(401, "Unauthorized: wrong user name or password")
        if not (
            ANY_USER in self._roles or (user.roles if ANY_ROLE in self._roles else user.roles & self._roles)
        ):
            raise HttpError(403, f"Forbidden: this user has none of the roles in {ROLES}")


def read_authenticator(properties: Properties, jaas: JaasFile) -> PasswordFileAuthenticator | None:
    """Return None unless the properties ask for authentication.

    Raises:
        StartError: The authentication properties are incomplete, invalid or without effect.
    """
    method = properties.choice(METHOD, ("NONE", "BASIC"))
    if method != "BASIC":
        for name in REALM, ROLES:
            if properties.text(name):
                if method is None:
                    raise properties.error(name, f"it has no effect unless {METHOD} is BASIC")
                properties.ignore(name, f"{properties.origin(METHOD)} is NONE")
        return None
    if jaas.path is None:
        fix = f"it needs a JAAS file that names the password file; set SCHEMA_REGISTRY_OPTS=-D{OPTION}=FILE"
        raise properties.error(METHOD, fix)
    section = jaas.section(properties.text(REALM))
    if not section:
        raise properties.error(REALM, f"it must name a section of {jaas.path}")
    module, *others = parse_jaas(section)
    if others or not module.name.endswith(LOGIN_MODULE) or "file" not in module.options:
        fix = f'its section of {jaas.path} must contain only a {LOGIN_MODULE[1:]} with file="PASSWORD-FILE"'
        raise properties.error(REALM, fix)
    roles = properties.listing(ROLES) if properties.names(ROLES) else [ANY_ROLE]
    if not roles:
        raise properties.error(
            ROLES, f"no user could use the registry; list roles, or use {ANY_USER} for any user"
        )
    return PasswordFileAuthenticator(read_users(properties.host_path(module.options["file"])), roles)


def read_users(path: str) -> dict[str, User]:
    """Read a password file in Jetty's format.

    Raises:
        StartError: The file is unreadable or malformed.
    """
    source = "the password file"
    try:
        entries = parse_properties(read_text(path, source))
    except ValueError:
        raise ConfigError(source, path, "a \\u escape is malformed; write a backslash as two") from None
    users = {}
    for name, entry in entries.items():
        password, *roles = (part.strip() for part in entry.split(","))
        try:
            users[name] = User(*parse_credential(password), frozenset(filter(None, roles)))
        except ValueError:
            fix = f"the password of user {name} must be plain text, OBF: or MD5:, and not empty"
            raise ConfigError(source, path, fix) from None
    return users


def parse_credential(text: str) -> tuple[bytes, bool]:
    """Return the password or its MD5 digest, and whether it is a digest.

    Raises:
        ValueError: The credential is malformed, or its format is unsupported.
    """
    if text.startswith("MD5:"):
        return bytes.fromhex(text[4:]), True
    password = deobfuscate(text[4:]) if text.startswith("OBF:") else text.encode()
    if not password or text.startswith(("CRYPT:", "MD:")):
        raise ValueError("unsupported credential")
    return password, False


def deobfuscate(text: str) -> bytes:
    """Decode Jetty's OBF format, which has four base-36 digits for each byte.

    Raises:
        ValueError: The text is malformed.
    """
    password, position = bytearray(), 0
    while position < len(text):
        is_raw = text[position] == "U"  # marks a pair of bytes that are not both ASCII
        position += is_raw
        high, low = divmod(int(text[position : position + 4], 36), 256)
        password.append(high if is_raw else (high + low - 254) // 2)
        position += 4
    return bytes(password)
