"""Derives a principal name from a client certificate: its subject DN, mapped by ssl.principal.mapping.rules.

Kafka formats the subject as in RFC 2253, with the last RDN first: `CN=alice,OU=People,O=Example`. ACLs are written for
that text, so we must reproduce it exactly, including Java's quirks. Only nine attribute types have names. Any other
appears as its OID and a hexadecimal value, such as `1.2.840.113549.1.9.1=#1605...` for an e-mail address.

Kafka counterparts: DefaultKafkaPrincipalBuilder and SslPrincipalMapper.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import lru_cache, partial

from pykbroker.base.text.bounded_match import BoundedPattern, Captures
from pykbroker.base.text.java_patterns import JavaPattern, parse
from pykbroker.base.tls.der import decode_oid, elements

ATTRIBUTE_NAMES = {
    "2.5.4.3": "CN",
    "2.5.4.6": "C",
    "2.5.4.7": "L",
    "2.5.4.8": "ST",
    "2.5.4.9": "STREET",
    "2.5.4.10": "O",
    "2.5.4.11": "OU",
    "0.9.2342.19200300.100.1.25": "DC",
    "0.9.2342.19200300.100.1.1": "UID",
}
ESCAPED = ',=+<>#;"\\'
WHITESPACE = " \r"

MAX_SUBJECT_BYTES = 4096  # Most attributes are limited to 64 characters.
VERSION_TAG = 0xA0  # The DER tag of the optional version field.
STRING_TAGS = (0x0C, 0x13, 0x14, 0x16, 0x1B, 0x1C, 0x1E)
"""The DER tags of string types. Java decodes all of them as UTF-8."""


# --- the subject -------------------------------------------------------------------------------------------------


def subject_of(certificate: bytes) -> str:
    """Return the subject of a DER certificate. Raise ValueError if it is too long or malformed, even if OpenSSL took it."""
    try:
        _, start, end = next(elements(certificate, 0, len(certificate)))
        _, start, end = next(elements(certificate, start, end))  # The TBSCertificate.
        parts = [each for each in elements(certificate, start, end) if each[0] != VERSION_TAG]
        _, start, end = parts[4]  # After the serial number, algorithm, issuer and validity.
        if end - start > MAX_SUBJECT_BYTES:
            raise ValueError
        rdns = [format_rdn(certificate, *each[1:]) for each in elements(certificate, start, end)]
    except (ValueError, IndexError, StopIteration):
        raise ValueError("the subject of the client certificate is too long or malformed") from None
    return ",".join(reversed(rdns))


def format_rdn(data: bytes, start: int, end: int) -> str:
    """Format one relative distinguished name, which may have several values: `CN=alice+UID=7`."""
    values = []
    for _, at, until in elements(data, start, end):
        (_, oid_start, oid_end), (tag, value_start, value_end) = elements(data, at, until)
        oid = decode_oid(data[oid_start:oid_end])
        if oid in ATTRIBUTE_NAMES and tag in STRING_TAGS:
            values.append(
                f"{ATTRIBUTE_NAMES[oid]}={escape_value(data[value_start:value_end].decode('utf-8', 'replace'))}"
            )
        else:
            values.append(f"{oid}=#{data[oid_end:value_end].hex()}")
    return "+".join(values)


def escape_value(value: str) -> str:
    text = "".join(f"\\{char}" if char in ESCAPED else char for char in value).replace("\0", "\\00")
    inner = text.strip(WHITESPACE)
    if not inner:
        return "".join(f"\\{char}" for char in text)
    before = text[: text.index(inner)]
    after = text[text.index(inner) + len(inner) :]
    return "".join((*(f"\\{char}" for char in before), inner, *(f"\\{char}" for char in after)))


# --- the rules ---------------------------------------------------------------------------------------------------

RULE = re.compile(r"\s*(?:(DEFAULT)|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))?\s*(?:,|$)")
REFERENCE = re.compile(r"\\(.)|\$(?:([0-9]+)|\{([a-zA-Z][a-zA-Z0-9]*)\})|([\\$])", re.DOTALL)
MAX_CACHED_SUBJECTS = 1000

PrincipalMapper = Callable[[str], str | ValueError | None]
"""Maps a subject to a user name. It returns None if no rule matches, and a ValueError if matching fails."""


def parse_rules(text: str) -> PrincipalMapper:
    """Compile ssl.principal.mapping.rules. Raise ValueError if a rule is invalid.

    The rules are `RULE:pattern/replacement/[LU]` or DEFAULT, separated by commas. The first one whose pattern matches
    the entire subject applies.
    """
    rules: list[PrincipalMapper] = []
    at, text = 0, text.strip()
    while at < len(text):
        match = RULE.match(text, at)
        if match is None:
            raise ValueError(
                f"{text[at:]!r} is neither DEFAULT nor RULE:pattern/replacement/ with an optional L or U after it"
            )
        default, pattern, replacement, case = match.groups()
        if default:
            rules.append(str)
        elif pattern is not None:
            rules.append(_compile_rule(pattern, replacement, case))
        at = match.end()

    @lru_cache(MAX_CACHED_SUBJECTS)
    def name_of(subject: str) -> str | ValueError | None:
        try:
            return next((name for rule in rules if (name := rule(subject)) is not None), None)
        except ValueError as error:  # Cache the failure too, because it was expensive.
            return error

    return name_of


def _compile_rule(pattern: str, replacement: str, case: str) -> PrincipalMapper:
    try:
        parsed = parse(pattern)
        bounded = BoundedPattern(parsed)
    except ValueError as error:
        raise ValueError(f"the regular expression {pattern!r} cannot be used: {error}") from None
    substitute = partial(fill_replacement, parse_replacement(replacement, parsed))

    def name_of(subject: str) -> str | None:
        # As in Java, `.*` also matches the empty string at the end.
        name = bounded.replace_all(subject, substitute)
        if name is None or not case:
            return name
        return name.lower() if case == "L" else name.upper()

    return name_of


def fill_replacement(parts: list[str | int], text: str, match: Captures) -> str:
    """Return the replacement for one match in `text`. `parts` comes from `parse_replacement`."""
    return "".join(
        part if isinstance(part, str) else text[max(match[2 * part], 0) : max(match[2 * part + 1], 0)]
        for part in parts
    )


def parse_replacement(replacement: str, pattern: JavaPattern) -> list[str | int]:
    """Split a replacement into literals and group numbers. Raise ValueError if it would fail for every name.

    $12 is group 12, or group 1 followed by "2" if there are fewer groups. With two groups, $3 is literal text, which is
    Kafka's rule rather than Java's.
    """
    parts: list[str | int] = []
    end = 0
    for match in REFERENCE.finditer(replacement):
        literal, digits, name, stray = match.groups()
        number = pattern.names.get(name or "")
        if stray or (name and number is None) or (digits and not pattern.groups and digits[0] != "0"):
            raise ValueError(
                f"{match[0]} in {replacement!r} refers to no group; write \\{match[0]} for the literal text"
            )
        parts.append(replacement[end : match.start()])
        end = match.end()
        if digits:
            size = next(
                (size for size in range(len(digits), 0, -1) if int(digits[:size]) <= pattern.groups), 0
            )
            parts += [int(digits[:size]), digits[size:]] if size else [match[0]]
        else:
            parts.append(literal if number is None else number)
    return [*parts, replacement[end:]]
