"""To which listener a setting belongs that begins with listener.name.

The name of a listener stands there in small letters, with its own underscores and dashes. In a variable those are written as
two and three, which is easily forgotten: KAFKA_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH speaks of a listener "sasl", which is
not there. Kafka passes it over, and lets in whoever comes without a certificate. Here it belongs to the listener that is
meant, or ends the start if there is none. Where all listeners want a login, those of another one may stay: files for several
brokers have them.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

from pykbroker.config.broker import BROKER, LISTENER_PREFIX, base_setting
from pykbroker.config.login_variables import JAVA_OPTIONS
from pykbroker.config.refused_settings import is_read_per_listener
from pykbroker.errors import ConfigError

NAMING = ("listeners", "advertised.listeners")
"""Settings with NAME://HOST:PORT."""
MECHANISMS = ("plain", "scram-sha-256", "scram-sha-512", "oauthbearer", "gssapi")
ASKS_NOTHING = ("", "none")


def place(values: Mapping[str, str], origins: dict[str, str]) -> dict[str, str]:
    """The settings, each under the name of the listener that it belongs to. origins: gets those names, too.

    Raises: ConfigError for what asks for protection of a listener that nobody knows.
    """
    listeners, all_want_logins = names_in(values), want_logins(values)
    placed = {}
    for name, value in values.items():
        right = placed_name(name, listeners) if name.startswith(LISTENER_PREFIX) else name
        if right is None:
            setting = base_setting(name)
            may_stay = value.strip() in ASKS_NOTHING or origins.get(name) in JAVA_OPTIONS
            if setting and setting.name.startswith("sasl."):
                may_stay |= all_want_logins
            if setting and is_read_per_listener(setting.name) and not may_stay:
                known = ", ".join(sorted(listeners))
                fix = f"no listener is called so, only {known}; mend the name, or remove it"
                raise ConfigError(name, setting.shown(value), fix)
            right = name
        placed[right] = value
        if name in origins:
            origins[right] = origins[name]
    return placed


def names_in(values: Mapping[str, str]) -> set[str]:
    """The listeners that the settings speak of, also those that this node does not open."""
    addresses = ",".join(filter(None, map(values.get, NAMING))) or "PLAINTEXT://"
    found = re.findall(r"([^\s,]+)://", addresses)
    found += re.findall(r"([^\s,:]+):", values.get("listener.security.protocol.map", ""))
    found += re.findall(r"[^\s,]+", values.get("controller.listener.names", "CONTROLLER"))
    if values.get("pykbroker.metrics.listen", "").startswith("SSL://"):
        found.append("metrics")
    return {*map(str.upper, found)}


def want_logins(values: Mapping[str, str]) -> bool:
    """Whether nobody comes in without a login."""
    protocols = dict(re.findall(r"([^\s,:]+):\s*(\w+)", values.get("listener.security.protocol.map", "")))
    controllers = values.get("controller.listener.names", "CONTROLLER")
    opened = [
        each for each in re.findall(r"([^\s,]+)://", values.get("listeners", "")) if each not in controllers
    ]
    return bool(opened) and all(protocols.get(each, each).startswith("SASL") for each in opened)


def placed_name(name: str, listeners: Iterable[str]) -> str | None:
    """The name under which the setting is looked for; None: no listener is called so."""
    rest = name.removeprefix(LISTENER_PREFIX)
    known = map(str.lower, listeners)
    # One that is called exactly so comes first, as in Kafka.
    for listener in sorted(known, key=lambda each: (rest.startswith(f"{each}."), len(each)), reverse=True):
        setting = behind(listener, rest)
        mechanism = next((each for each in MECHANISMS if behind(each, setting or "")), None)
        if mechanism is not None:
            setting, listener = behind(mechanism, setting or ""), f"{listener}.{mechanism}"
        if setting in BROKER:
            return f"{LISTENER_PREFIX}{listener}.{setting}"
    is_known = any(rest.lower().startswith(f"{each.lower()}.") for each in listeners)
    return name if is_known and base_setting(name) is None else None


def behind(word: str, text: str) -> str | None:
    """What follows the word and a dot, whatever was written for the signs between its parts."""
    same = text[: len(word)].lower()
    is_so = re.sub(r"[._-]", ".", same) == re.sub(r"[._-]", ".", word) and text[len(word) :].startswith(".")
    return text[len(word) + 1 :] if is_so else None
