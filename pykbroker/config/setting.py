"""The definitions of settings. Kafka counterpart: ConfigDef.

The tables (`tables/*.py`) are text, with two lines per setting:

    name | type default [kafka=X] | rule | mode | handling
        What the setting does in pykbroker, in our own words.

They are text so that four hundred rows cost nothing until one is used: importing a table loads one string, indexing it
takes a fraction of a millisecond, and a row is parsed at first use. `null` means no default, and `''` the empty string.
`kafka=X` gives Kafka's default where ours differs. A `*` after the mode marks a setting that DescribeConfigs hides.

The handling is one of:

    used              The setting takes effect.
    ignored:REASON    The setting has no effect; see `IGNORE_REASONS`.
    refused:REASON    Any value but Kafka's default stops startup; see `REFUSAL_REASONS`. Most of these are security
                      settings, which must never be ignored.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from pykbroker.base.text.words import closest_name
from pykbroker.config import values
from pykbroker.config.values import Value

UNITS = {"ms": "milliseconds", "seconds": "seconds", "minutes": "minutes", "hours": "hours", "bytes": "bytes"}
"""The unit of a setting, by the last word of its name."""

IGNORE_REASONS = {
    "runtime": "tunes threads, buffers or metrics of Kafka's JVM process that pykbroker does not have",
    "combined": "schedules work that pykbroker does as part of another task",
    "timer": "schedules a periodic check, and pykbroker uses a timer for each deadline instead",
    "fixed": "tunes inter-broker communication, for which pykbroker has fixed values",
    "kraft": "configures KRaft, and pykbroker's metadata store uses ZooKeeper's protocol instead",
    "zookeeper": "configures a part of Kafka's ZooKeeper mode that pykbroker does not have",
    "preview": "enabled or limited a preview in Kafka 3.9, and later releases removed it",
    "unsupported": "belongs to a feature that pykbroker does not support",
    "tiered": "configures tiered storage, which pykbroker does not support",
    "java": "selects a Java algorithm, and pykbroker uses OpenSSL",
    "detected": "names a file format, which pykbroker detects from the file's content",
    "security": "tunes a detail of SASL or TLS that pykbroker does not implement",
    "format": "selects a format or version, and pykbroker offers no choice there",
}

REFUSAL_REASONS = {
    "tiered": "requires tiered storage, which is not supported",
    "security": "requires a security feature that is not supported",
    "class": "names a Java class, which pykbroker cannot load",
}

HIDDEN = "[hidden]"

PER_BROKER = "per-broker"
READ_ONLY = "read-only"


class Setting(NamedTuple):
    """One row of a table. It is a named tuple because defining a frozen dataclass would add milliseconds to startup.

    Attributes:
        default: pykbroker's default as text, or None.
        mode: Kafka's update mode ("read-only", "per-broker" or "cluster-wide"), or "dynamic" for a topic or group.
        reason: Why the setting is ignored or rejected.
        internal: Whether DescribeConfigs hides the setting.
    """

    name: str
    type: str
    default: str | None
    kafka_default: str | None
    rule: str
    mode: str
    handling: str
    reason: str
    internal: bool
    doc: str

    @property
    def type_code(self) -> int:
        return values.TYPE_CODES[self.type]

    @property
    def sensitive(self) -> bool:
        """Whether the value is a secret that must never be shown."""
        return self.type == "password"

    def redact(self, value: str) -> str:
        """Return the value for an error message or a log line, or a placeholder if it is a secret."""
        return HIDDEN if self.sensitive else value

    @property
    def dynamic(self) -> bool:
        return self.mode != READ_ONLY

    def parse(self, text: str) -> Value:
        """Parse and validate a value, or raise a ValueError that says what to write instead."""
        try:
            value = values.parse(self.type, text)
        except ValueError as error:
            valid = values.describe_valid_values(self.type, self.rule)
            if unit := UNITS.get(self.name.rpartition(".")[2]):
                valid += f", in {unit}"
            raise ValueError(f"{error}; give {valid}") from None
        values.check(self.rule, value)
        if isinstance(value, list) and self.rule.startswith("any of "):
            return list(dict.fromkeys(value))
        return value

    def accepts(self, text: str) -> bool:
        try:
            self.parse(text)
        except ValueError:
            return False
        return True

    def canonical(self, text: str) -> str:
        """Return the value as DescribeConfigs prints it: trimmed, `TRUE` as `true`, and `1, 2` as `1,2`."""
        return values.render(self.parse(text)) or ""


class Table:
    """The settings of one resource type, sorted by name."""

    def __init__(self, *texts: str) -> None:
        self.texts = texts
        entries: dict[str, tuple[str, str]] = {}
        for text in texts:
            lines = [line for line in text.splitlines() if line and line[0] != "#"]
            for row, doc in zip(lines[::2], lines[1::2], strict=True):
                entries[row[: row.index(" ")]] = row, doc
        self._entries = dict(sorted(entries.items()))
        self._settings: dict[str, Setting] = {}

    def __contains__(self, name: object) -> bool:
        return name in self._entries

    def __iter__(self) -> Iterator[str]:
        return iter(self._entries)

    def __len__(self) -> int:
        return len(self._entries)

    def __getitem__(self, name: str) -> Setting:
        setting = self._settings.get(name)
        if setting is None:
            setting = self._settings[name] = _parse_entry(*self._entries[name])
        return setting

    def get(self, name: str) -> Setting | None:
        return self[name] if name in self._entries else None

    def rows(self) -> Iterator[Setting]:
        return (self[name] for name in self._entries)

    def with_synonyms(self, broker: Table, synonyms: Mapping[str, str]) -> Table:
        """Return this table extended with copies of broker settings, for a topic or group.

        `synonyms` maps each new name to its broker setting. A name that already has a row here keeps it.
        """
        rows = []
        for name, broker_name in synonyms.items():
            if name not in self:
                row, doc = broker._entries[broker_name]
                _, typed, rule, mode, handling = row.split("|")
                rows += [f"{name} |{typed}|{rule}| dynamic{'*' * mode.count('*')} |{handling}", doc]
        return Table(*self.texts, "\n".join(rows))

    def closest_name(self, name: str) -> str | None:
        """Return the known name that is most similar to `name`, if any, for a hint."""
        return closest_name(name, self._entries, 0.7)


def _parse_entry(row: str, doc: str) -> Setting:
    name, typed, rule, mode, handling = (part.strip() for part in row.split("|"))
    typed, _, kafka_text = typed.partition(" kafka=")
    kind, _, default_text = typed.partition(" ")
    default = _default(default_text.strip())
    handling, _, why = handling.partition(":")
    return Setting(
        name=name,
        type=kind,
        default=default,
        kafka_default=_default(kafka_text.strip()) if kafka_text else default,
        rule=rule,
        mode=mode.rstrip("*"),
        handling=handling,
        reason=why,
        internal=mode.endswith("*"),
        doc=doc.strip(),
    )


def _default(text: str) -> str | None:
    if text == "null":
        return None
    return "" if text == "''" else text
