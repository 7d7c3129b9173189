"""The settings of this broker: the table, and `BrokerConfig`, the values in force.

A value comes from, in this order: a dynamic value of this broker, a dynamic value of all brokers, what was given at
start (file, environment, command line; loading has put them together), the default. A `BrokerConfig` is immutable: a
dynamic change makes a new one, which is swapped in whole, so that a request never sees half a change. Values are
parsed once, at first use: reading one is a dict lookup.

Some settings say the same in several units: log.retention.ms comes before .minutes, and that before .hours. The topic
settings derived from them resolve that (`config.topic`); here each name keeps its own value.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from itertools import dropwhile
from typing import TYPE_CHECKING

from pykbroker.config.behavior import NATIVE
from pykbroker.config.described import Described, Source, Synonym
from pykbroker.config.setting import READ_ONLY, Setting, Table
from pykbroker.config.tables import authorization, cluster, groups, log, network, plug_ins, sasl, tls
from pykbroker.config.values import TypedValues, Value, render

if TYPE_CHECKING:
    from collections.abc import Iterator

    from pykbroker.config.emulation import Release

LISTENER_PREFIX = "listener.name."
BROKER = Table(network.ROWS, log.ROWS, groups.ROWS, cluster.ROWS, authorization.ROWS, sasl.ROWS, tls.ROWS)
"""Every broker setting of Kafka 3.9.2 and 4.4.0."""
PLUG_INS = Table(plug_ins.ROWS)
"""What Kafka's own plug-in classes read beside them."""

FAMILIES = (
    ("log.retention.ms", "log.retention.minutes", "log.retention.hours"),
    ("log.roll.ms", "log.roll.hours"),
    ("log.roll.jitter.ms", "log.roll.jitter.hours"),
    ("log.flush.interval.ms", "log.flush.scheduler.interval.ms"),
)
"""Settings that say the same in several units; the first that is set acts (Kafka: brokerConfigSynonyms)."""

UNIT_MS = {"minutes": 60_000, "hours": 3_600_000}

_NOTHING: Mapping[str, str] = {}


class BrokerConfig(TypedValues):
    """The settings in force, by Kafka's names.

    given: what was given at start, name -> text, checked. default_dynamic and broker_dynamic: what AlterConfigs set
    for all brokers and for this one. Unknown names may stand in all three; they are described, and otherwise unused.

    `release` is the Kafka release that pykbroker.emulate names, or None, and `behavior` is what follows from it. The
    constructor raises ConfigError for a release that cannot be emulated.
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
        given: Mapping[str, str] = _NOTHING,
        default_dynamic: Mapping[str, str] = _NOTHING,
        broker_dynamic: Mapping[str, str] = _NOTHING,
    ) -> None:
        self.given: Mapping[str, str] = dict(given)
        self.default_dynamic: Mapping[str, str] = dict(default_dynamic)
        self.broker_dynamic: Mapping[str, str] = dict(broker_dynamic)
        self._values: dict[str, Value] = {}
        self._rows: dict[str, Described] = {}
        self.topic_rows: dict[str, Described] = {}
        """What `describe_topic` has told of topic settings that the topic leaves to the broker."""
        self.release: Release | None = None
        self.behavior = NATIVE
        if given.get("pykbroker.emulate", "").strip():
            from pykbroker.config.emulation import emulated_release  # keeps it out of a normal startup

            self.release = emulated_release(given)
            self.behavior = self.release.behavior

    # --- values ------------------------------------------------------------------------------------------------

    def is_set(self, name: str) -> bool:
        """Someone gave it a value: it does not stand at its default."""
        return self.source(name) is not Source.DEFAULT

    def value(self, name: str) -> str | None:
        """The value as DescribeConfigs prints it, secrets included; None when there is none."""
        return render(self.parsed(name))

    def source(self, name: str) -> Source:
        return self._find(name)[1]

    def integer_or_none(self, name: str) -> int | None:
        """An integer setting that may have no value, such as log.flush.interval.ms."""
        return None if self.parsed(name) is None else self.integer(name)

    def family_ms(self, name: str) -> int | None:
        """Milliseconds of the first of a family that has a value: log.retention.hours for "log.retention.ms"."""
        for member in _family(name):
            value = self.parsed(member)
            if value is not None:
                assert isinstance(value, int)
                return value * UNIT_MS.get(member.rpartition(".")[2], 1) if value != -1 else -1
        return None

    def parsed(self, name: str) -> Value:
        """The value in force, of whatever type; None when there is none. Raises: KeyError for an unknown name."""
        try:
            return self._values[name]
        except KeyError:
            text, _ = self._find(name)
            value = None if text is None else BROKER[name].parse(text)
            self._values[name] = value
            return value

    def raw(self, name: str) -> str | None:
        """The text that was given under exactly this name, known or not; None: nobody gave it."""
        return next((values[name] for values, _ in self._sources() if name in values), None)

    def _find(self, name: str) -> tuple[str | None, Source]:
        """The text in force and where it comes from. Raises: KeyError for a name that nobody knows."""
        for values, source in self._sources():
            if name in values:
                return values[name], source
        return self._default(name), Source.DEFAULT

    def _default(self, name: str) -> str | None:
        return self.behavior.defaults.get(name, BROKER[name].default)

    def _sources(self) -> tuple[tuple[Mapping[str, str], Source], ...]:
        return (
            (self.broker_dynamic, Source.DYNAMIC_BROKER),
            (self.default_dynamic, Source.DYNAMIC_DEFAULT_BROKER),
            (self.given, Source.STATIC_BROKER),
        )

    # --- change ------------------------------------------------------------------------------------------------

    def with_dynamic(
        self, broker: Mapping[str, str] | None = None, default: Mapping[str, str] | None = None
    ) -> BrokerConfig:
        """The same settings with other dynamic values, which are right (`config.dynamic`); None leaves a layer as it is."""
        return BrokerConfig(
            self.given,
            self.default_dynamic if default is None else default,
            self.broker_dynamic if broker is None else broker,
        )

    # --- description -------------------------------------------------------------------------------------------

    def describe(self, names: Iterable[str] | None = None) -> list[Described]:
        """DescribeConfigs of this broker: every known setting, and the unknown ones that were given.

        names: None or empty for all; names that nobody knows are left out.
        """
        wanted = set(names or ())
        return [self._describe(name) for name in self._described_names() if not wanted or name in wanted]

    def describe_default(self, names: Iterable[str] | None = None) -> list[Described]:
        """DescribeConfigs of the resource with the empty name: only what is set for all brokers."""
        wanted = set(names or ())
        only_default = BrokerConfig(_NOTHING, self.default_dynamic)
        rows = [
            only_default._describe(name)
            for name in sorted(self.default_dynamic)
            if not wanted or name in wanted
        ]
        return [
            row._replace(synonyms=tuple(s for s in row.synonyms if s.source is Source.DYNAMIC_DEFAULT_BROKER))
            for row in rows
        ]

    def _described_names(self) -> Iterator[str]:
        given = {name for values, _ in self._sources() for name in values}
        for name in BROKER:
            if name in given or not (BROKER[name].internal or name in self.behavior.absent_settings):
                yield name
        yield from sorted(name for name in given if name not in BROKER)

    def _describe(self, name: str) -> Described:
        """One row, made once: all of them together take milliseconds."""
        row = self._rows.get(name)
        if row is None:
            row = self._rows[name] = self._make_row(name)
        return row

    def _make_row(self, name: str) -> Described:
        setting = BROKER.get(name)
        if setting is None:
            return self._describe_unknown(name)
        return Described(
            name=name,
            value=None if setting.sensitive else self.value(name),
            source=self.source(name),
            synonyms=self.synonyms(name),
            read_only=setting.mode == READ_ONLY,
            sensitive=setting.sensitive,
            type_code=setting.type_code,
            doc=setting.doc,
        )

    def _describe_unknown(self, name: str) -> Described:
        """A name that is not Kafka's may hold a secret of anyone's, so its value is not told (as Kafka does). What is a
        listener's own has the type of the setting for all listeners, which is told behind it."""
        source, setting = self.source(name), base_setting(name)
        if setting is None or name in PLUG_INS:
            return Described(name, None, source, (Synonym(name, None, source),), True, True, 0, None)
        value = self._told(setting, self.raw(name) or "")
        synonyms = Synonym(name, value, source), *self.synonyms(setting.name)
        return Described(
            name, value, source, synonyms, True, setting.sensitive, setting.type_code, setting.doc
        )

    def synonyms(self, name: str) -> tuple[Synonym, ...]:
        """All values that `name` has or could have, in order of precedence, defaults last. What stands before the first of
        `name` itself is left out, also where it acts (Kafka: ConfigHelper.configSynonyms)."""
        family = _family(name)
        found = [
            Synonym(member, self._told(BROKER[member], values[member]), source)
            for values, source in self._sources()
            for member in family
            if member in values
        ]
        for member in family:
            default = self._default(member)
            if default is not None:
                found.append(Synonym(member, self._told(BROKER[member], default), Source.DEFAULT))
        return tuple(dropwhile(lambda synonym: synonym.name != name, found))

    def _told(self, setting: Setting, text: str) -> str | None:
        return None if setting.sensitive else setting.canonical(text)


def base_setting(name: str) -> Setting | None:
    """The row behind a name, also behind listener.name.<listener>.[<mechanism>.]<name>."""
    if name in BROKER:
        return BROKER[name]
    if name in PLUG_INS:
        return PLUG_INS[name]
    if name.startswith(LISTENER_PREFIX):
        rest = name[len(LISTENER_PREFIX) :]
        while "." in rest:
            rest = rest.partition(".")[2]
            if rest in BROKER:
                return BROKER[rest]
    return None


def _family(name: str) -> tuple[str, ...]:
    for family in FAMILIES:
        if name in family:
            return family if name != "log.flush.scheduler.interval.ms" else (name,)
    return (name,)
