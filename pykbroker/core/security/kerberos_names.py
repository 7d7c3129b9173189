"""Maps a Kerberos principal to a user name, by sasl.kerberos.principal.to.local.rules.

    DEFAULT                                           the first component, if the realm is the default realm
    RULE:[2:$1@$0](.*@SHOP.TEST)s/@.*//               orders/host1@SHOP.TEST becomes orders

A RULE applies to principals with the given number of components. It fills in the format, in which $0 is the realm and $1 and
$2 are the components. If the result matches the expression in parentheses, the rule performs its substitution (with `g`,
everywhere), and converts the name to lower case for `/L` or to upper case for `/U`. The first rule that applies decides.

Kafka counterparts: KerberosName, KerberosRule and KerberosShortNamer.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

from pykbroker.base.text.bounded_match import BoundedPattern
from pykbroker.base.text.java_patterns import parse
from pykbroker.core.security.certificate_names import REFERENCE, fill_replacement, parse_replacement

PRINCIPAL = re.compile(r"([^/@\\]+)(?:/([^/@\\]+))?@([^/@\\]+)")
RULE = re.compile(
    r"RULE:\[(?P<count>[0-9]{1,9}):(?P<format>[^\]]*)\]"
    r"(?:\((?P<filter>[^)]*)\))?"
    r"(?:s/(?P<pattern>[^/]*)/(?P<replacement>[^/]*)/(?P<everywhere>g)?)?"
    r"/?(?P<case>[LU])?"
)
PARAMETER = re.compile(r"\$([0-9]*)")


class Rule:
    """One RULE. The constructor raises ValueError if it is invalid."""

    def __init__(self, text: str) -> None:
        found = RULE.fullmatch(text)
        if found is None:
            raise ValueError(
                "it is neither DEFAULT nor RULE:[COUNT:FORMAT](EXPRESSION)s/PATTERN/REPLACEMENT/"
            )
        self._count = int(found["count"])
        self._format = found["format"]
        self._case = found["case"]
        for parameter in PARAMETER.finditer(self._format):
            if not parameter[1] or int(parameter[1]) > self._count:
                raise ValueError(f"{parameter[0]} is not one of $0 to ${self._count}")
        self._filter = None if found["filter"] is None else BoundedPattern(parse(found["filter"]))
        self._is_everywhere = found["everywhere"] is not None
        self._pattern = None
        if found["pattern"] is not None:
            pattern = parse(found["pattern"])
            for reference in REFERENCE.finditer(found["replacement"]):
                if reference[2] and int(reference[2][0]) > pattern.groups:
                    raise ValueError(f"{reference[0]} refers to no group")
            self._pattern = BoundedPattern(pattern)
            self._replacement = parse_replacement(found["replacement"], pattern)

    def apply(self, realm: str, components: Sequence[str]) -> str | None:
        """Return the user name, or None if the rule does not apply."""
        if len(components) != self._count:
            return None
        parameters = (realm, *components)
        name = PARAMETER.sub(lambda found: parameters[int(found[1])], self._format)
        if self._filter is not None and not self._filter.matches(name):
            return None
        if self._pattern is not None:
            name = self._pattern.replace(
                name,
                lambda text, found: fill_replacement(self._replacement, text, found),
                self._is_everywhere,
            )
        return {"L": name.lower(), "U": name.upper()}.get(self._case, name)


class ShortNamer:
    """The rules of a listener. The constructor raises ValueError if there are none, or if one is invalid."""

    def __init__(self, rules: Iterable[str]) -> None:
        self._rules: list[Rule | None] = []  # None is DEFAULT.
        for text in rules:
            try:
                self._rules.append(None if text == "DEFAULT" else Rule(text))
            except ValueError as error:
                raise ValueError(f"the rule {text} cannot be used: {error}") from None
        if not self._rules:
            raise ValueError("no principal would have a user name")

    def short_name(self, principal: str, default_realm: str | None) -> str:
        """Return the principal's user name, or raise a ValueError that says why it has none."""
        found = PRINCIPAL.fullmatch(principal)
        if found is None:
            raise ValueError("the principal is not of the form NAME@REALM or NAME/HOST@REALM")
        parts: list[str] = [each for each in found.groups() if each]
        *components, realm = parts
        for rule in self._rules:
            if rule is None:
                name = components[0] if realm == default_realm else None
            else:
                name = rule.apply(realm, components)
            if name is None:
                continue
            if not name or "/" in name or "@" in name:
                raise ValueError(
                    f"a rule maps it to {name!r}, but a user name cannot be empty or contain / or @"
                )
            return name
        raise ValueError("no rule matches it")
