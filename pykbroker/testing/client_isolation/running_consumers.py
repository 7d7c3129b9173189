"""Lets the consumers of a shared application continue across a reset, without a rebalance.

A consumer needs up to a heartbeat interval to notice that its group was deleted, and then reads some records twice or not
at all. So a reset keeps the declared groups with the topics that they consume, and the declared topics. It only deletes
their records, and their offsets therefore continue. If a wider-scoped fixture uses the broker and nothing is declared, the
reset *guesses* that every connected consumer is shared.

Two things hide this from the next test:

- A fetch from a deleted record starts at the first new one, whatever the consumer's `auto.offset.reset` is.
- The test may create such a topic as if it did not exist, unless a fixture has created it.

The guess is wrong for a member that a test forgot to close, which no longer polls and would block its group. So when a
new member joins a group that was kept on a guess, the kept members are removed. Those that still run rejoin.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

import trio

from pykbroker.api.context import Context
from pykbroker.api.dispatching.bound_apis import BoundApi, Hooks
from pykbroker.api.dispatching.eager import eager
from pykbroker.core.cluster.image import ClusterImage, TopicImage
from pykbroker.core.cluster.topics import OFFSETS_TOPIC, is_internal
from pykbroker.core.controller.topic_creation_rules import USE_DEFAULT, NewTopic
from pykbroker.core.groups.commands import DeleteGroup
from pykbroker.errors import ApiError
from pykbroker.server.net.connection import Connection
from pykbroker.server.peers.client_ids import OBSERVER_CLIENT_ID
from pykbroker.testing.client_isolation.connected_clients import ConnectedClients
from pykbroker.testing.client_isolation.wider_fixtures import WiderFixture, WiderFixtures
from pykbroker.testing.data import group_contents, reset

if TYPE_CHECKING:
    from pykbroker.assembly.broker import Broker as Server

    Created = list[TopicImage | ApiError]

JOINING_APIS = ("JoinGroup", "ConsumerGroupHeartbeat", "ShareGroupHeartbeat", "StreamsGroupHeartbeat")
MAX_TRACKED_CONNECTIONS = 1000  # Beyond this, the closed ones are dropped without waiting for a reset.


class Consumer(NamedTuple):
    """A consumer that was connected during a reset.

    Attributes:
        group: Its group, or "" if it has only fetched.
        origin: The fixture or test that was running when it connected.
        is_kept: The reset has kept its group and its topics.
    """

    client_id: str
    group: str
    topics: set[str]
    origin: WiderFixture | str
    is_kept: bool


class Outcome(NamedTuple):
    """What a reset has done. `fenced` has the transactional IDs whose transactions were open."""

    kept_topics: set[str]
    consumers: list[Consumer]
    fenced: list[str]


class Fetched:
    """A connection of a consumer, with the topics that it has fetched."""

    def __init__(self, client_id: str, origin: WiderFixture | str) -> None:
        self.client_id = client_id
        self.origin = origin
        self.topic_ids: set[bytes] = set()
        self.last_cached: tuple[BoundApi, bytes] | None = None

    def topic_names(self, image: ClusterImage) -> set[str]:
        names = [image.topic_names.get(each, "") for each in self.topic_ids]
        if self.last_cached is not None:
            bound, body = self.last_cached
            topics = bound.decode(body, 0, len(body)).topics
            names += [image.topic_names.get(each.topic_id, each.topic) for each in topics]
        return {each for each in names if each in image.topics and not is_internal(each)}


class RunningConsumers:
    """The consumers of one broker. Its methods run on the broker's event loop."""

    def __init__(self, connected: ConnectedClients, fixtures: WiderFixtures) -> None:
        self._connected = connected
        self._fixtures = fixtures
        self._fetched: dict[Connection, Fetched] = {}
        self._starts: dict[bytes, dict[int, int]] = {}  # The kept topics' log start offsets after the reset.
        self._groups: dict[str, set[str]] = {}  # The kept groups with their topics.
        self._members: dict[str, set[str]] = {}  # The members kept on a guess, until a new one joins.
        self._unclaimed: set[str] = set()  # The kept topics that this test may still create.

    def wrap_handler(self, bound: BoundApi) -> Hooks:
        """Return the hooks that record the topics of each Fetch, skip deleted records, and notice new members."""
        handle = bound.handle

        def handle_fetch(ctx: Context, request: Any) -> Any:
            if ctx.client_id != OBSERVER_CLIENT_ID:
                fetched = self._fetched_by(ctx)
                image = ctx.broker.metadata.image
                for topic in request.topics:
                    name = image.topic_names.get(topic.topic_id, topic.topic)
                    known = image.topics.get(name)
                    if known is not None:
                        fetched.topic_ids.add(known.topic_id)
                        skip_deleted(topic.partitions, self._starts.get(known.topic_id, {}))
            return handle(ctx, request)

        def on_cached(ctx: Context, body: bytes) -> None:
            """The cache takes only a fetch that lists all of its topics, and none from a deleted record."""
            if ctx.client_id != OBSERVER_CLIENT_ID:
                self._fetched_by(ctx).last_cached = bound, body

        @eager
        async def handle_join(ctx: Context, request: Any) -> Any:
            self._fetched_by(ctx)
            kept = self._members.get(request.group_id)
            is_joining = getattr(request, "member_epoch", 0) == 0
            if kept and request.member_id not in kept and is_joining:
                del self._members[request.group_id]
                server: Any = ctx.broker
                remove_members = group_contents.access(server).remove_members
                await ctx.run_in_task(remove_members, request.group_id, lambda each: each.member_id in kept)
            return await handle(ctx, request)

        def handle_heartbeat(ctx: Context, request: Any) -> Any:
            self._fetched_by(ctx)  # A member that has reconnected does not join again.
            return handle(ctx, request)

        if bound.api.name in JOINING_APIS:
            return Hooks(handle_join)
        if bound.api.name in ("Heartbeat", "SyncGroup", "OffsetCommit"):
            return Hooks(handle_heartbeat)
        return Hooks(handle_fetch, on_cached=on_cached) if bound.api.name == "Fetch" else Hooks()

    def _fetched_by(self, ctx: Context) -> Fetched:
        connection = ctx.connection
        if connection not in self._fetched:
            if len(self._fetched) >= MAX_TRACKED_CONNECTIONS:
                self._forget_closed()
            self._fetched[connection] = Fetched(ctx.client_id or connection.peer, self._fixtures.running())
        return self._fetched[connection]

    def _forget_closed(self) -> None:
        self._fetched = {
            each: topics for each, topics in self._fetched.items() if not (each.closed or each.ended)
        }

    async def needs_failed_log(self, server: Server) -> bool:
        """Return whether `clear` may need a log that rejects writes until a restart. It deletes the other ones."""
        if await reset.writes_to_failed_log(server, self._fixtures.shared_topics):
            return True  # This comes first, because a coordinator with a failed log may not respond.
        return not reset.failed_topics(server).isdisjoint(await self._topics_of_shared_consumers(server))

    @property
    def _guesses_shared(self) -> bool:
        """Whether a reset takes every connected consumer for a shared one."""
        return self._fixtures.may_have_clients and not self._fixtures.has_declarations

    async def _topics_of_shared_consumers(self, server: Server) -> set[str]:
        """Return the topics that `_choose_kept` may keep for consumers, without changing any group."""
        self._forget_closed()
        topics: set[str] = set()
        if self._guesses_shared:
            for fetched in self._fetched.values():
                topics |= fetched.topic_names(server.metadata.image)
        for group in await _all_groups(server):
            if self._guesses_shared or group in self._fixtures.shared_groups:
                _, members = await group_contents.access(server).assigned_members(group) or ("", [])
                topics |= {topic for member in members for topic, _ in member.partitions}
        return topics

    async def clear(self, server: Server, setup: reset.Setup, next_epochs: Mapping[str, int]) -> Outcome:
        """Reset the broker, as `reset.clear` does, but keep the shared groups and topics."""
        self._groups = {}
        self._members = {}
        self._unclaimed = set()
        self._forget_closed()
        if self._fetched:
            for _ in range(2):  # The poller then has seen the connections that the last test closed.
                await trio.lowlevel.checkpoint()
            self._forget_closed()
        kept, consumers = await self._choose_kept(server, setup)
        kept_internal = {OFFSETS_TOPIC} if self._groups else set()
        fenced = await reset.clear(server, setup, next_epochs, kept | kept_internal)
        self._unclaimed = kept - setup.topics.keys()
        topics = server.metadata.image.topics
        self._starts = {topics[name].topic_id: {} for name in kept}
        if kept:
            for partition in server.replicas:
                if partition.topic in kept:
                    self._starts[partition.topic_id][partition.index] = partition.log_start_offset
        return Outcome(kept, consumers, fenced)

    async def _choose_kept(self, server: Server, setup: reset.Setup) -> tuple[set[str], list[Consumer]]:
        """Return the topics to keep and the connected consumers. Delete the groups that do not stay, if others do."""
        image = server.metadata.image
        fixtures = self._fixtures
        if not self._fetched and not fixtures.has_declarations:
            return set(), []
        guesses = self._guesses_shared
        shared_groups = fixtures.shared_groups
        groups = await _all_groups(server)
        consumers: list[Consumer] = []
        for group in groups:
            consumers += await self._visit_group(server, group, group in shared_groups, guesses)
        of_groups = {topic for each in consumers for topic in each.topics}
        for fetched in self._fetched.values():
            if topics := fetched.topic_names(image) - of_groups:
                consumers.append(Consumer(fetched.client_id, "", topics, fetched.origin, guesses))
        used = fixtures.shared_topics.union(*(each.topics for each in consumers if each.is_kept))
        # A topic cannot lose partitions, so it is recreated.
        changed = _resized_topics(server, image, setup)
        self._groups = {group: topics for group, topics in self._groups.items() if not topics & changed}
        if self._groups:
            await delete_groups(server, [each for each in groups if each not in self._groups])
        kept = {name for name in used - changed if name in image.topics and not is_internal(name)}
        return kept, consumers

    async def _visit_group(
        self, server: Server, group: str, is_shared: bool, guesses: bool
    ) -> list[Consumer]:
        """Return a group's connected members. If the group stays, remove its other members."""
        access = group_contents.access(server)
        _, members = await access.assigned_members(group) or ("", [])
        connections = {
            each.member_id: connection
            for each in members
            if (connection := self._connected.open_connection(group, each.member_id)) is not None
        }
        topics = {topic for each in members for topic, _ in each.partitions}
        is_kept = is_shared or (guesses and bool(connections))
        if is_kept:
            await access.remove_members(group, lambda member: member.member_id not in connections)
            self._groups[group] = topics
            self._members[group] = set() if is_shared else set(connections)
        known = (self._fetched[each] for each in connections.values() if each in self._fetched)
        return [Consumer(each.client_id, group, topics, each.origin, is_kept) for each in known]

    def allow_creation(self, server: Server) -> None:
        """Make the broker create a kept topic as if it did not exist."""
        create: Callable[..., Awaitable[Created]] = server.controller.topics.create

        async def create_or_claim(
            topics: Sequence[NewTopic], validate_only: bool = False, *others: Any, **named: Any
        ) -> Created:
            claimed = {}
            if not validate_only:
                for topic in topics:
                    if topic.name not in self._unclaimed:
                        continue
                    result = await self._claim(server, topic)
                    if result is not None:
                        claimed[topic.name] = result
            results = await create(topics, validate_only, *others, **named)
            if not claimed:
                return results
            return [claimed.get(topic.name, each) for topic, each in zip(topics, results, strict=True)]

        server.controller.topics.create = create_or_claim  # type: ignore[method-assign]

    async def _claim(self, server: Server, new: NewTopic) -> TopicImage | ApiError | None:
        """Give a kept topic the requested settings and return it. Return None if the usual creation must decide."""
        self._unclaimed.remove(new.name)
        topic = server.metadata.image.topics.get(new.name)
        if topic is None or topic.topic_id not in self._starts:
            return None
        logs = (partition.log for partition in server.replicas if partition.topic == new.name)
        has_records = any(log.log_end_offset > log.log_start_offset for log in logs)
        if has_records:
            return None
        if new.assignments:
            count = len(new.assignments)
        elif new.partitions == USE_DEFAULT:
            count = server.config.integer("num.partitions")
        else:
            count = new.partitions
        must_recreate = count != len(topic.partitions) or new.replication_factor > 1
        if must_recreate:
            its_groups = [group for group, topics in self._groups.items() if new.name in topics]
            await delete_groups(server, its_groups)
            await reset.delete_topics(server, [new.name])
            return None
        try:
            await reset.set_topic_config(server, new.name, new.config)
        except ApiError as error:
            return error
        return server.metadata.image.topics[new.name]


async def _all_groups(server: Server) -> list[str]:
    offsets = server.metadata.image.topics.get(OFFSETS_TOPIC)
    return await group_contents.group_names(server, range(len(offsets.partitions))) if offsets else []


def _resized_topics(server: Server, image: ClusterImage, setup: reset.Setup) -> set[str]:
    """Return the topics of the startup and of `setup` that have another number of partitions in `image`."""
    counts = {topic.name: topic.partitions for topic in server.startup_topics}
    counts |= {name: topic.partitions for name, topic in setup.topics.items()}
    return {
        name
        for name, count in counts.items()
        if name in image.topics and len(image.topics[name].partitions) != count
    }


def skip_deleted(partitions: Iterable[Any], starts: dict[int, int]) -> None:
    if not starts:
        return
    for requested in partitions:
        if requested.fetch_offset >= 0:
            requested.fetch_offset = max(requested.fetch_offset, starts.get(requested.partition, 0))


async def delete_groups(server: Server, groups: Iterable[str]) -> None:
    for group in groups:
        await group_contents.access(server).remove_members(group, lambda _: True)
        await server.groups.submit(group, DeleteGroup(group))
