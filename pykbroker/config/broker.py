"""The table of broker settings, and `BrokerConfig`, their effective values. Kafka counterpart: KafkaConfig.

In order of precedence, a value comes from this broker's dynamic config, the cluster-wide dynamic config, the static
config (which loading.py merges from the file, the environment and the command line), or the default. A `BrokerConfig`
is immutable. A dynamic change creates a new one, so a request never sees half of a change. Each value is parsed at
first use, and after that a read is one dict lookup.

Some settings exist in several units: log.retention.ms overrides .minutes, which overrides .hours. Here each name keeps
its own value, and `config.topic` applies that precedence.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from itertools import dropwhile
from typing import TYPE_CHECKING

from pykbroker.base.machine.memory import usable_memory_bytes
from pykbroker.config.behavior import NATIVE
from pykbroker.config.config_entry import ConfigEntry, ConfigSource, ConfigSynonym
from pykbroker.config.setting import READ_ONLY, Setting, Table
from pykbroker.config.tables import BROKER, plugins
from pykbroker.config.values import TYPE_CODES, TypedValues, Value, render

if TYPE_CHECKING:
    from collections.abc import Iterator

    from pykbroker.config.emulation import Release

LISTENER_PREFIX = "listener.name."
PLUGIN_SETTINGS = Table(plugins.ROWS)
"""The additional settings that Kafka's built-in plugins read."""

SYNONYM_GROUPS = (
    ("log.retention.ms", "log.retention.minutes", "log.retention.hours"),
    ("log.roll.ms", "log.roll.hours"),
    ("log.roll.jitter.ms", "log.roll.jitter.hours"),
    ("log.flush.interval.ms", "log.flush.scheduler.interval.ms"),
)
"""Groups of synonyms, of which the first with a value applies (Kafka's brokerConfigSynonyms)."""

UNIT_MS = {"minutes": 60_000, "hours": 3_600_000}

MEMORY_LIMIT = "queued.max.request.bytes"
MIN_DEFAULT_MEMORY_LIMIT = 128 * 1024 * 1024

_EMPTY: Mapping[str, str] = {}


def default_memory_limit(memory_bytes: int | None) -> int:
    """Return the default of queued.max.request.bytes for a process that may use `memory_bytes`, if that is known."""
    if memory_bytes is None:
        return MIN_DEFAULT_MEMORY_LIMIT
    highest = int(BROKER[MEMORY_LIMIT].default or 0)
    return max(MIN_DEFAULT_MEMORY_LIMIT, min(memory_bytes // 4, highest))


class BrokerConfig(TypedValues):
    """A broker's effective settings.

    Unknown names can appear in all three layers. They are described, and otherwise unused. The constructor raises
    ConfigError for a release that cannot be emulated.

    Attributes:
        given: The validated static settings, as text.
        default_dynamic, broker_dynamic: What AlterConfigs has set for all brokers and for this one.
        release: The Kafka release that pykbroker.emulate names, or None.
        behavior: The responses that follow from `release`.
    """

    __slots__ = (
        "_rows",
        "_values",
        "behavior",
        "broker_dynamic",
        "default_dynamic",
        "given",
        "release",
        "topic_rows",
    )

    def __init__(
        self,
        given: Mapping[str, str] = _EMPTY,
        default_dynamic: Mapping[str, str] = _EMPTY,
        broker_dynamic: Mapping[str, str] = _EMPTY,
    ) -> None:
        self.given: Mapping[str, str] = dict(given)
        self.default_dynamic: Mapping[str, str] = dict(default_dynamic)
        self.broker_dynamic: Mapping[str, str] = dict(broker_dynamic)
        self._values: dict[str, Value] = {}
        self._rows: dict[str, ConfigEntry] = {}
        self.topic_rows: dict[str, ConfigEntry] = {}
        """The cache of `describe_topic` for settings that a topic does not override."""
        self.release: Release | None = None
        self.behavior = NATIVE
        if given.get("pykbroker.emulate", "").strip():
            from pykbroker.config.emulation import emulated_release  # Not needed in a normal startup.  # noqa: PLC0415

            self.release = emulated_release(given)
            self.behavior = self.release.behavior
            if not self.behavior.accepts_per_broker_min_isr:
                # Kafka's controller copies the static value to the cluster level when it enables KIP-966.
                name = "min.insync.replicas"
                self.default_dynamic = {name: given.get(name, "1"), **default_dynamic}

    # --- values ------------------------------------------------------------------------------------------------

    def is_set(self, name: str) -> bool:
        """Return whether the setting was given explicitly, even if with its default value."""
        return self.source(name) is not ConfigSource.DEFAULT

    def value(self, name: str) -> str | None:
        """Return the value as DescribeConfigs formats it, but without hiding secrets, or None if there is none."""
        return render(self.parsed(name))

    def source(self, name: str) -> ConfigSource:
        return self._find(name)[1]

    def integer_or_none(self, name: str) -> int | None:
        """Return an integer setting that may have no value, such as log.flush.interval.ms."""
        return None if self.parsed(name) is None else self.integer(name)

    def duration_ms(self, name: str) -> int | None:
        """Return a duration in milliseconds from the first of its synonyms that has a value, such as log.retention.hours."""
        for member in _synonym_group(name):
            value = self.parsed(member)
            if value is not None:
                assert isinstance(value, int)
                return value * UNIT_MS.get(member.rpartition(".")[2], 1) if value != -1 else -1
        return None

    def parsed(self, name: str) -> Value:
        """Return the effective value, or None if there is none. Raise KeyError for an unknown name."""
        try:
            return self._values[name]
        except KeyError:
            text, _ = self._find(name)
            value = None if text is None else BROKER[name].parse(text)
            self._values[name] = value
            return value

    def raw(self, name: str) -> str | None:
        """Return the text that was given under exactly this name, known or not, or None if it was not given."""
        return next((values[name] for values, _ in self._sources() if name in values), None)

    def _find(self, name: str) -> tuple[str | None, ConfigSource]:
        """Return the effective text and its source. Raise KeyError for an unknown name."""
        for values, source in self._sources():
            if name in values:
                return values[name], source
        return self._default(name), ConfigSource.DEFAULT

    def _default(self, name: str) -> str | None:
        if name == MEMORY_LIMIT:
            return str(default_memory_limit(usable_memory_bytes()))
        return self.behavior.defaults.get(name, BROKER[name].default)

    def _sources(self) -> tuple[tuple[Mapping[str, str], ConfigSource], ...]:
        return (
            (self.broker_dynamic, ConfigSource.DYNAMIC_BROKER),
            (self.default_dynamic, ConfigSource.DYNAMIC_DEFAULT_BROKER),
            (self.given, ConfigSource.STATIC_BROKER),
        )

    # --- change ------------------------------------------------------------------------------------------------

    def with_dynamic(
        self, broker: Mapping[str, str] | None = None, default: Mapping[str, str] | None = None
    ) -> BrokerConfig:
        """Return a copy with other dynamic values, already validated by `config.dynamic`. None keeps a layer as it is."""
        return BrokerConfig(
            self.given,
            self.default_dynamic if default is None else default,
            self.broker_dynamic if broker is None else broker,
        )

    # --- description -------------------------------------------------------------------------------------------

    def describe(self, names: Iterable[str] | None = None) -> list[ConfigEntry]:
        """Return the DescribeConfigs entries of all known settings and of the unknown ones that were given.

        If `names` is not empty, return only the entries with those names.
        """
        requested = set(names or ())
        return [
            self._describe(name) for name in self._described_names() if not requested or name in requested
        ]

    def describe_default(self, names: Iterable[str] | None = None) -> list[ConfigEntry]:
        """Return the entries of the broker resource with the empty name: the cluster-wide dynamic settings."""
        requested = set(names or ())
        only_default = BrokerConfig(_EMPTY, self.default_dynamic)
        rows = [
            only_default._describe(name)
            for name in sorted(self.default_dynamic)
            if not requested or name in requested
        ]
        return [
            row._replace(
                synonyms=tuple(s for s in row.synonyms if s.source is ConfigSource.DYNAMIC_DEFAULT_BROKER)
            )
            for row in rows
        ]

    def _described_names(self) -> Iterator[str]:
        given = {name for values, _ in self._sources() for name in values}
        if self.release is None:
            known = [name for name in BROKER if name in given or not BROKER[name].internal]
        else:
            defined = self.release.broker_settings
            known = [name for name, each in defined.items() if name in given or each.mode != "internal"]
        yield from known
        yield from sorted(given.difference(known))

    def _describe(self, name: str) -> ConfigEntry:
        """Return a cached entry. Building all entries takes milliseconds."""
        row = self._rows.get(name)
        if row is None:
            row = self._rows[name] = self._as_in_release(self._build_entry(name))
        return row

    def _as_in_release(self, entry: ConfigEntry) -> ConfigEntry:
        """Give an entry the emulated release's type and mode, and its default unless pykbroker uses another."""
        definition = None if self.release is None else self.release.broker_settings.get(entry.name)
        if definition is None:
            return entry
        entry = entry._replace(read_only=definition.mode != "dynamic", type_code=TYPE_CODES[definition.type])
        setting = BROKER.get(entry.name)
        value = self.behavior.defaults.get(entry.name, definition.default)
        is_own = (
            setting is not None
            and setting.handling == "used"
            and (not value or setting.default != setting.kafka_default)
        )
        if (
            entry.source is not ConfigSource.DEFAULT
            or is_own
            or (setting is not None and entry.value == value)
        ):
            return entry
        synonyms = () if value is None else (ConfigSynonym(entry.name, value, ConfigSource.DEFAULT),)
        return entry._replace(value=value, synonyms=synonyms, sensitive=definition.type == "password")

    def _build_entry(self, name: str) -> ConfigEntry:
        setting = BROKER.get(name)
        if setting is None:
            return self._describe_unknown(name)
        return ConfigEntry(
            name=name,
            value=None if setting.sensitive else self.value(name),
            source=self.source(name),
            synonyms=self.synonyms(name),
            read_only=setting.mode == READ_ONLY,
            sensitive=setting.sensitive,
            type_code=setting.type_code,
            doc=setting.doc,
        )

    def _describe_unknown(self, name: str) -> ConfigEntry:
        """Describe a name that is not in the table.

        Like Kafka, hide the value of an unknown name, which may be a secret. A listener-prefixed setting has the type
        of its base setting, whose values follow it as synonyms.
        """
        source = next((source for values, source in self._sources() if name in values), ConfigSource.DEFAULT)
        setting = base_setting(name)
        if setting is None or name in PLUGIN_SETTINGS:
            return ConfigEntry(name, None, source, (ConfigSynonym(name, None, source),), True, True, 0, None)
        value = self._visible_value(setting, self.raw(name) or "")
        own = [
            ConfigSynonym(name, self._visible_value(setting, values[name]), origin)
            for values, origin in self._sources()
            if name in values
        ]
        synonyms = *own, *self.synonyms(setting.name)
        return ConfigEntry(
            name, value, source, synonyms, True, setting.sensitive, setting.type_code, setting.doc
        )

    def synonyms(self, name: str) -> tuple[ConfigSynonym, ...]:
        """Return the values that `name` and its synonyms have, in order of precedence with the defaults last.

        Like Kafka's ConfigHelper.configSynonyms, omit everything before the first entry for `name` itself, even if that
        is the effective value.
        """
        group = _synonym_group(name)
        found = [
            ConfigSynonym(member, self._visible_value(BROKER[member], values[member]), source)
            for values, source in self._sources()
            for member in group
            if member in values
        ]
        for member in group:
            default = self._default(member)
            if default is not None:
                found.append(
                    ConfigSynonym(member, self._visible_value(BROKER[member], default), ConfigSource.DEFAULT)
                )
        return tuple(dropwhile(lambda synonym: synonym.name != name, found))

    def _visible_value(self, setting: Setting, text: str) -> str | None:
        return None if setting.sensitive else setting.canonical(text)


def base_setting(name: str) -> Setting | None:
    """Return the definition of a setting, also for the form listener.name.LISTENER.[MECHANISM.]NAME."""
    if name in BROKER:
        return BROKER[name]
    if name in PLUGIN_SETTINGS:
        return PLUGIN_SETTINGS[name]
    if name.startswith(LISTENER_PREFIX):
        rest = name[len(LISTENER_PREFIX) :]
        while "." in rest:
            rest = rest.partition(".")[2]
            if rest in BROKER:
                return BROKER[rest]
    return None


def _synonym_group(name: str) -> tuple[str, ...]:
    for group in SYNONYM_GROUPS:
        if name in group:
            return group if name != "log.flush.scheduler.interval.ms" else (name,)
    return (name,)
