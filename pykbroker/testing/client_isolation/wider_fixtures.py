"""Remembers what the fixtures with a wider scope than one test have set up, so that it lasts as long as they do.

What a fixture has set up is the difference between the broker's state before and after its setup code. It does not
matter whether the fixture used the test API or a client. Each reset restores the differences of the fixtures that are
still active, in the order of their setup.

A fixture can also *declare* topics and groups as shared, which need not exist yet. A reset keeps them, and from the first
reset that finds a declared topic, it restores the partitions and settings that the topic had then.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple, TypeVar

from pykbroker.testing.data import contents
from pykbroker.testing.data.contents import Topic
from pykbroker.testing.data.initial_state import InitialState
from pykbroker.testing.data.reset import Setup, current_acls

if TYPE_CHECKING:
    from pykbroker.assembly.broker import Broker as Server
    from pykbroker.testing.data.kept_schemas import SchemaRecord

T = TypeVar("T")


class Snapshot(NamedTuple):
    """A broker's state. `written` has the sum of each topic's end offsets."""

    setup: Setup
    written: Mapping[str, int]
    schemas: list[SchemaRecord]


async def take_snapshot(server: Server, has_registry: bool) -> Snapshot:
    image = server.metadata.image
    schemas = []
    topics = contents.topics(image)
    if has_registry and contents.SCHEMAS_TOPIC in topics:
        from pykbroker.testing.data.kept_schemas import read_records  # noqa: PLC0415

        del topics[contents.SCHEMAS_TOPIC]
        schemas = await read_records(server)
    written = dict.fromkeys(topics, 0)
    for partition in server.replicas:
        if partition.topic in written:
            written[partition.topic] += partition.log.log_end_offset
    return Snapshot(Setup(image.configs, topics, current_acls(server)), written, schemas)


@dataclass
class Declaration:
    """The arguments of one call of `Broker.share`. `found` has those of its topics that a reset has found."""

    topics: frozenset[str]
    groups: frozenset[str]
    found: dict[str, Topic] = field(default_factory=dict)


@dataclass(eq=False)
class WiderFixture:
    """One fixture. `after` is None during its setup.

    Attributes:
        uses_broker: It may have started a client.
        uses_registry: It may have started a client that caches schema IDs.
    """

    name: str
    before: Snapshot
    after: Snapshot | None = None
    uses_broker: bool = False
    uses_registry: bool = False
    declarations: list[Declaration] = field(default_factory=list)


class WiderFixtures:
    """The active fixtures of one broker, the oldest first, the broker's initial state, and the latest test's name."""

    def __init__(self) -> None:
        self.active: list[WiderFixture] = []
        self.initial = InitialState()
        self.test = "the setup"
        self._lasting: list[Declaration] = []  # Those from outside of any fixture's setup.

    def inherit(self, other: WiderFixtures) -> None:
        self.active = other.active
        self.initial = other.initial
        self._lasting = other._lasting

    def running(self) -> WiderFixture | str:
        """Return the innermost fixture that is being set up, or else the name of the test."""
        return next((each for each in self.active[::-1] if each.after is None), self.test)

    def declare(self, topics: Iterable[str], groups: Iterable[str]) -> None:
        owner = self.running()
        declarations = self._lasting if isinstance(owner, str) else owner.declarations
        new = Declaration(frozenset(topics), frozenset(groups))
        if not any((each.topics, each.groups) == (new.topics, new.groups) for each in declarations):
            declarations.append(new)

    def _declarations(self) -> list[Declaration]:
        return self._lasting + [each for fixture in self.active for each in fixture.declarations]

    @property
    def has_declarations(self) -> bool:
        return bool(self._declarations())

    @property
    def shared_topics(self) -> set[str]:
        return {name for each in self._declarations() for name in each.topics}

    @property
    def shared_groups(self) -> set[str]:
        return {name for each in self._declarations() for name in each.groups}

    def on_address_read(self, *, of_registry: bool = False) -> None:
        for fixture in self.active:
            if fixture.after is None:
                fixture.uses_broker = True
                fixture.uses_registry |= of_registry

    @property
    def may_have_clients(self) -> bool:
        return any(each.uses_broker for each in self.active)

    @property
    def may_hold_schema_ids(self) -> bool:
        return any(each.uses_registry for each in self.active)

    def _changes(self) -> list[tuple[str, Snapshot, Snapshot]]:
        return [(each.name, each.before, each.after) for each in self.active if each.after is not None]

    def topics(self) -> set[str]:
        """Return the topics that the fixtures have created or changed."""
        return set(self.apply(Setup({})).topics)

    def find_shared(self, existing: Mapping[str, Topic]) -> None:
        """Remember the partitions and settings of the declared topics that exist for the first time."""
        for declaration in self._declarations():
            if new := (declaration.topics & existing.keys()) - declaration.found.keys():
                known = {**existing, **self.apply(Setup({})).topics}
                declaration.found |= {name: known[name] for name in new}

    def apply(self, setup: Setup) -> Setup:
        """Return `setup` with the initial and the declared topics, and the changes of all fixtures."""
        setup = setup._replace(topics={**setup.topics, **self.initial.topics})
        for declaration in self._declarations():
            setup = setup._replace(topics={**setup.topics, **declaration.found})
        for _, before, after in self._changes():
            removed_acls = before.setup.acls - after.setup.acls
            added_acls = after.setup.acls - before.setup.acls
            setup = Setup(
                configs=with_changes(setup.configs, before.setup.configs, after.setup.configs),
                topics=with_changes(setup.topics, before.setup.topics, after.setup.topics),
                acls=(setup.acls - removed_acls) | added_acls,
            )
        return setup

    def schemas(self) -> list[SchemaRecord]:
        """Return the records that the fixtures have added to the registry's topic."""
        added = []
        for _, before, after in self._changes():
            earlier_count = len(before.schemas)
            has_only_appended = after.schemas[:earlier_count] == before.schemas
            added += after.schemas[earlier_count:] if has_only_appended else after.schemas
        return added

    def describe_deleted_records(self) -> list[str]:
        return [
            f"{name} wrote records to {topic}, but each test starts with empty topics;"
            " write them in a fixture with function scope"
            for name, before, after in self._changes()
            for topic, end in after.written.items()
            if end > before.written.get(topic, 0)
        ]


def with_changes(base: Mapping[str, T], before: Mapping[str, T], after: Mapping[str, T]) -> dict[str, T]:
    kept = {name: value for name, value in base.items() if name in after or name not in before}
    return kept | {name: value for name, value in after.items() if before.get(name) != value}
