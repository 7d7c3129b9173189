"""A parser for JAAS configuration, in sasl.jaas.config and in files. Kafka counterparts: JaasConfig, JaasContext.

    org.apache.kafka.common.security.plain.PlainLoginModule required
        username="broker" password="secret"      // this broker's credentials for other brokers
        user_alice="alice-secret";               // a user that this broker accepts

    KafkaServer { MODULE FLAG NAME=VALUE ... ; ... };      a section of a file, for a listener or a program

The parser accepts what Java accepts, and a little more: an unquoted value extends to the next whitespace or semicolon,
and the last semicolon is optional. Errors never quote the text, because any word can be part of a password.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.errors import ConfigError

if TYPE_CHECKING:
    from pykbroker.config.listener_settings import ListenerSettings

PLAIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule"
SCRAM_MODULE = "org.apache.kafka.common.security.scram.ScramLoginModule"
OAUTH_MODULE = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule"
KERBEROS_MODULE = "com.sun.security.auth.module.Krb5LoginModule"

UNUSABLE_FILE_MARK = "\0"
"""The separator in a placeholder for an unusable JAAS file: it precedes the path and then the reason.

The error is deferred until a listener needs the configuration.
"""

FLAGS = ("required", "requisite", "sufficient", "optional")

WHITESPACE = re.compile(r"\s*")
SKIPPED = re.compile(r"(?:\s+|//[^\n]*|#[^\n]*|/\*.*?\*/)*", re.DOTALL)
WORD = re.compile(r"[^\s=;{}\"']+")
BARE_VALUE = re.compile(r"[^\s;\"']+")
QUOTED = re.compile(r"\"((?:[^\"\\]|\\.)*)\"|'((?:[^'\\]|\\.)*)'", re.DOTALL)
ESCAPED = re.compile(r"\\([0-3][0-7]{2}|[0-7]{1,2}|.)", re.DOTALL)
CONTROL_ESCAPES = {"n": "\n", "t": "\t", "r": "\r", "f": "\f", "b": "\b", "a": "\a", "v": "\v"}


class LoginModule(NamedTuple):
    """One entry of a JAAS configuration. `name` is the Java class that identifies the mechanism. Options can be secret."""

    name: str
    flag: str
    options: Mapping[str, str]

    def __repr__(self) -> str:
        return f"<LoginModule {self.name}>"


def parse_jaas(text: str) -> tuple[LoginModule, ...]:
    """Parse sasl.jaas.config, or raise a ValueError that gives the position but none of the text."""
    reader = JaasScanner(text)
    modules = tuple(reader.modules())
    reader.expect_end()
    if not modules:
        raise ValueError("it names no login module")
    return modules


def parse_options(text: str) -> dict[str, str]:
    """Parse a bare list of NAME="VALUE" options. Raise ValueError like `parse_jaas`."""
    reader = JaasScanner(text)
    options = reader.options()
    reader.accept(";")
    reader.expect_end()
    return options


def quote_value(text: str) -> str:
    """Quote and escape an option value."""
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'


def parse_sections(text: str) -> dict[str, str]:
    """Return the text of each section of a JAAS file, by name. Raise ValueError like `parse_jaas`.

    Decode the file with `errors="replace"`, as Java does. A comment can then be in any code page, but an option cannot.
    """
    reader = JaasScanner(text)
    sections = {}
    while (name := reader.word()) is not None:
        reader.expect("{")
        begin = reader.at
        for _ in reader.modules():
            pass
        sections[name] = text[begin : reader.at].strip()
        reader.expect("}")
        reader.accept(";")
    reader.expect_end()
    return sections


class JaasScanner:
    """A scanner for JAAS text, whose methods raise ValueError. `at` is the current position."""

    def __init__(self, text: str) -> None:
        self._text = text
        self.at = 0

    def modules(self) -> Iterator[LoginModule]:
        while (name := self.word()) is not None:
            flag = self.word()
            if flag is None or flag.lower() not in FLAGS:
                raise self._syntax_error(f"a login module must be followed by one of {', '.join(FLAGS)}")
            yield LoginModule(name, flag.lower(), self.options())
            if not self.accept(";"):
                return

    def options(self) -> dict[str, str]:
        found = {}
        while (name := self.word()) is not None:
            self.expect("=")
            found[name] = self._value()
            if "\N{REPLACEMENT CHARACTER}" in name + found[name]:
                raise self._syntax_error(
                    "the text must be saved as UTF-8, but an option has another encoding"
                )
        return found

    def word(self) -> str | None:
        """Consume and return the next word, or return None at punctuation or at the end."""
        self._skip()
        return self._match(WORD)

    def accept(self, symbol: str) -> bool:
        """Consume `symbol` if it comes next, and return whether it did."""
        self._skip()
        if not self._text.startswith(symbol, self.at):
            return False
        self.at += len(symbol)
        return True

    def expect(self, symbol: str) -> None:
        if not self.accept(symbol):
            raise self._syntax_error(f"{symbol} is missing")

    def expect_end(self) -> None:
        self._skip()
        if self.at < len(self._text):
            raise self._syntax_error("unexpected character")

    def _value(self) -> str:
        self._skip(WHITESPACE)  # What looks like a comment can be a password.
        quoted = QUOTED.match(self._text, self.at)
        if quoted is not None:
            self.at = quoted.end()
            return ESCAPED.sub(_unescaped, quoted[1] if quoted[1] is not None else quoted[2])
        value = self._match(BARE_VALUE)
        if value is None:
            raise self._syntax_error("a value or its closing quote is missing")
        return value

    def _match(self, pattern: re.Pattern[str]) -> str | None:
        found = pattern.match(self._text, self.at)
        if found is None:
            return None
        self.at = found.end()
        return found[0]

    def _skip(self, what: re.Pattern[str] = SKIPPED) -> None:
        found = what.match(self._text, self.at)
        assert found is not None  # The pattern also matches an empty string.
        self.at = found.end()

    def _syntax_error(self, what: str) -> ValueError:
        line = self._text.count("\n", 0, self.at) + 1
        column = self.at - self._text.rfind("\n", 0, self.at)
        return ValueError(f"{what} at line {line}, character {column}")


def _unescaped(found: re.Match[str]) -> str:
    symbol = found[1]
    return chr(int(symbol, 8)) if symbol[0] in "01234567" else CONTROL_ESCAPES.get(symbol, symbol)


def unusable_file(text: str) -> tuple[str, str] | None:
    """Return the path and the reason if `text` is the placeholder for an unusable JAAS file."""
    if not text.startswith(UNUSABLE_FILE_MARK):
        return None
    _, path, reason = text.split(UNUSABLE_FILE_MARK)
    return path, reason


def login_options(settings: ListenerSettings, module: str) -> dict[str, str]:
    """Return a login module's options from a listener's effective JAAS configuration, or raise ConfigError."""
    name = "sasl.jaas.config"
    return module_options(settings.text(name), settings.name(name), module)


def module_options(text: str | None, setting: str, module: str) -> dict[str, str]:
    """Return a login module's options, which are empty if the configuration does not list the module.

    Raises:
        ConfigError: The configuration cannot be read. The error names `setting`.
    """
    if text is None or not text.strip():
        return {}
    if (missing := unusable_file(text)) is not None:
        path, reason = missing
        fix = f"{reason}; SASL needs this JAAS file, so provide it or correct the JVM option"
        raise ConfigError("java.security.auth.login.config", path, fix)
    try:
        modules = parse_jaas(text)
    except ValueError as error:
        raise ConfigError(setting, "[hidden]", f'{error}; give MODULE required NAME="VALUE" ...;') from None
    options: dict[str, str] = {}
    for each in modules:
        if each.name == module:
            options.update(each.options)
    return options
