"""The handler wrapper that presents incomplete changes to the requests of clients, and records their hits.

Each rule is a coroutine that runs between the dispatcher and a handler, as the actions of injected faults do. The handlers
build all responses, so these have the fields and error codes of the request's version.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator
from copy import copy
from dataclasses import dataclass
from functools import partial
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from pykbroker.api.context import Context
from pykbroker.api.dispatching.bound_apis import BoundApi, Hooks, build_error_response, call_handler
from pykbroker.api.security import named_resources
from pykbroker.api.security.named_resources import NamedPartition, merge, named_partitions, split, topic_of
from pykbroker.core.cluster.image import DEFAULT_ENTITY
from pykbroker.core.cluster.topics import OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC
from pykbroker.core.cluster.znodes import sanitize
from pykbroker.core.controller.config_rules import ConfigResourceType
from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import header_of
from pykbroker.races.catalog import Race
from pykbroker.races.images import TOPIC_RACES
from pykbroker.races.pending import Change
from pykbroker.server.partitions.batch_order import record_rejected_batch
from pykbroker.server.peers.client_ids import OBSERVER_CLIENT_ID, is_broker_client
from wire.contents import errors_in
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from pykbroker.races.injector import RaceInjector

COORDINATOR_TOPICS = {0: OFFSETS_TOPIC, 1: TRANSACTION_STATE_TOPIC}  # By the key type of FindCoordinator.
READ_COMMITTED = 1
LATEST_TIMESTAMP = -1
MAX_UNPOSITIONED = 10_000
MAX_TRANSACTIONAL_GROUPS = 10_000


@dataclass(slots=True)
class Call:
    """A client's request on its way to the handler."""

    races: RaceInjector
    bound: BoundApi
    ctx: Context

    def pending(self, *races: Race) -> list[Change]:
        return self.races.pending.of(*races)

    def hit(self, change: Change, subject: str) -> None:
        self.races.pending.record_hit(change, self.bound.api.name, subject)

    def partitions(self, request: Any) -> Iterator[NamedPartition]:
        return named_partitions(request, self.ctx.broker.metadata.image.topic_names)

    async def reject(self, rejected: Any, error: ApiError, rest: Any | None, call_next: CallNext) -> Any:
        """Return the response to a request of which one part fails, and the rest is handled."""
        response = build_error_response(self.bound, self.ctx, rejected, error)
        return response if rest is None else merge(await call_next(self, rest), response)


CallNext = Callable[[Call, Any], Awaitable[Any]]
Rule = Callable[[CallNext, Call, Any], Awaitable[Any]]


class OlderBroker:
    """A broker's services, in which the metadata, the settings and the ACLs lack the incomplete changes."""

    def __init__(self, races: RaceInjector, broker: Any) -> None:
        self._races = races
        self._broker = broker

    def __getattr__(self, name: str) -> Any:
        return getattr(self._broker, name)

    @property
    def metadata(self) -> Any:
        topic_responses = self._broker.metadata.topic_responses
        return SimpleNamespace(image=self._races.described_image, topic_responses=topic_responses)

    @property
    def config(self) -> Any:
        return self._races.described_config or self._broker.config

    @property
    def authorizer(self) -> Any:
        return self._races.described_acls


async def handle_late(call_next: CallNext, call: Call, request: Any) -> Any:
    """Let a handler that only describes the cluster see the older state."""
    ctx: Any = copy(call.ctx)
    ctx.broker = OlderBroker(call.races, ctx.broker)
    try:
        return await call_next(Call(call.races, call.bound, ctx), request)
    finally:
        call.ctx.is_large = ctx.is_large


# --- descriptions


async def describe_topics(call_next: CallNext, call: Call, request: Any) -> Any:
    response = await handle_late(call_next, call, request)
    named = {each.topic for each in call.partitions(request)}
    lists_all = request.topics is None or (
        not request.topics and (call.bound.api.name != "Metadata" or call.ctx.version == 0)
    )
    for change in call.pending(Race.TOPIC_CREATION, Race.TOPIC_DELETION, Race.ADDED_PARTITIONS):
        if lists_all or change.key in named:
            call.hit(change, f"topic {change.key}")
    return response


async def describe_configs(call_next: CallNext, call: Call, request: Any) -> Any:
    named = {each.topic for each in call.partitions(request)}
    for change in call.pending(*TOPIC_RACES):
        if change.key in named and change.race is not Race.ADDED_PARTITIONS:
            call.hit(change, f"topic {change.key}")
    if any(each.resource_type == ConfigResourceType.BROKER for each in request.resources):
        for change in call.pending(Race.DESCRIBED_BROKER_CONFIG):
            call.hit(change, f"broker {call.ctx.broker.id}")
    return await handle_late(call_next, call, request)


async def describe_by_filter(race: Race, subject: str, call_next: CallNext, call: Call, request: Any) -> Any:
    """Record a hit if the current state would give another response. Only the handler knows what a filter selects."""
    changes = call.pending(race)
    response = await handle_late(call_next, call, request)
    if changes and response != await call_next(call, request):
        call.hit(changes[-1], subject)
    return response


# --- topics and partitions


async def recreate_topics(call_next: CallNext, call: Call, request: Any) -> Any:
    named = {each.name for each in request.topics}
    deleted = {each.key: each for each in call.pending(Race.TOPIC_RECREATION) if each.key in named}
    if not deleted:
        return await call_next(call, request)
    for name, change in deleted.items():
        call.hit(change, f"topic {name}")
    rejected, rest = split(request, {}, lambda each: each.topic in deleted)
    error = ApiError(ErrorCode.TOPIC_ALREADY_EXISTS, "The topic is marked for deletion.")
    return await call.reject(rejected, error, rest, call_next)


async def use_new_partitions(call_next: CallNext, call: Call, request: Any) -> Any:
    """Reject partitions that were just created. A producer with acks=0 would not retry, so its records are accepted."""
    changes = call.pending(Race.NEW_LEADER) if getattr(request, "acks", 1) else ()
    new = {
        each: change
        for change in changes
        for each in call.partitions(request)
        if each.topic == change.key and (each.partition or 0) >= change.old
    }
    if not new:
        return await call_next(call, request)
    for each, change in new.items():
        call.hit(change, f"topic {each.topic}")
    rejected, rest = split(request, call.ctx.broker.metadata.image.topic_names, new.__contains__)
    error = ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER, "The partition has just been created.")
    record_rejected_batches(call, rejected, error)
    return await call.reject(rejected, error, rest, call_next)


def record_rejected_batches(call: Call, request: Any, error: ApiError) -> None:
    """Keep an idempotent producer's later batches, which may arrive after the delay, from overtaking the rejected ones."""
    broker = call.ctx.broker
    for topic in getattr(request, "topic_data", ()):
        for data in topic.partition_data:
            try:
                partition = broker.replicas.partition(
                    topic_of(topic, broker.metadata.image.topic_names), data.index
                )
                record_rejected_batch(partition, header_of(data.records), error)
            except ApiError:  # This broker would reject the later batches too.
                continue


async def use_settings(call_next: CallNext, call: Call, request: Any) -> Any:
    for change in call.pending(Race.APPLIED_CONFIG):
        if any(each.topic == change.key for each in call.partitions(request)):
            call.hit(change, f"topic {change.key}")
    return await call_next(call, request)


async def use_quotas(call_next: CallNext, call: Call, request: Any) -> Any:
    own = {"users": call.ctx.connection.principal.name, "clients": call.ctx.client_id or ""}
    for change in call.pending(Race.APPLIED_QUOTA):
        path = str(change.key).split("/")
        entity = zip(path[::2], path[1::2], strict=False)
        if all(kind in own and name in (DEFAULT_ENTITY, sanitize(own[kind])) for kind, name in entity):
            call.hit(change, f"client {own['clients']}")
    return await call_next(call, request)


# --- coordinators


async def use_coordinator(call_next: CallNext, call: Call, request: Any) -> Any:
    """Fail a request whose coordinator is loading. A transactional ID matters only in requests without a group's offsets."""
    loading = {each.key: each for each in call.pending(Race.COORDINATOR_LOADING)}
    api, broker = call.bound.api.name, call.ctx.broker
    if loading and not (api in ("OffsetCommit", "OffsetFetch") and call.ctx.version == 0):  # v0 uses znodes.
        if api in TRANSACTION_APIS:
            kind, keys = "transactional ID", named_resources.transactional_ids(request)
        else:
            kind, keys = "group", named_resources.groups(request)
        coordinator = broker.transactions if api in TRANSACTION_APIS else broker.groups
        for key in keys:
            if change := loading.get((coordinator.topic, coordinator.partition_for(key))):
                call.hit(change, f"{kind} {key}")
                raise ApiError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
    return await call_next(call, request)


async def find_coordinator(call_next: CallNext, call: Call, request: Any) -> Any:
    """Count the loading of a new internal topic from the first success, because an emulation fails the first request."""
    topic, races = COORDINATOR_TOPICS.get(request.key_type), call.races
    if topic is not None and topic not in call.ctx.broker.metadata.image.topics:
        races.unannounced_topics.add(topic)
    response = await call_next(call, request)
    if topic in races.unannounced_topics and not errors_in(response):
        races.unannounced_topics.remove(topic)
        races.begin_loading([topic])
    return response


async def use_patterns(call_next: CallNext, call: Call, request: Any) -> Any:
    for change in call.pending(Race.PATTERN_SUBSCRIPTION):
        if change.key == request.group_id:
            call.hit(change, f"group {request.group_id}")
    return await call_next(call, request)


# --- consumers


async def find_no_offset(call_next: CallNext, call: Call, request: Any) -> Any:
    """Remember the partitions without a committed offset, for which a consumer applies `auto.offset.reset` next."""
    response = await call_next(call, request)
    unpositioned, names = call.races.unpositioned, call.ctx.broker.metadata.image.topic_names
    for group in (response, *response.groups):
        for topic in group.topics:
            for row in topic.partitions:
                if row.committed_offset < 0 and not row.error_code:
                    if len(unpositioned) >= MAX_UNPOSITIONED:
                        unpositioned.clear()
                    unpositioned[hash((call.ctx.client_id, topic_of(topic, names), row.partition_index))] = (
                        True
                    )
    return response


async def reset_to_latest(call_next: CallNext, call: Call, request: Any) -> Any:
    """Delay a consumer's lookup of the end offset. It is a hit if records arrive meanwhile, because it skips them."""
    injectors = call.races, *call.races.peers()
    is_reset = False
    for topic in request.topics:
        for row in topic.partitions:
            for each in injectors:
                if each.unpositioned.pop(hash((call.ctx.client_id, topic.name, row.partition_index)), False):
                    is_reset = is_reset or row.timestamp == LATEST_TIMESTAMP
    change = call.races.pending.begin(Race.CONSUMER_POSITION, call.ctx.client_id) if is_reset else None
    earlier = await call_next(call, request)
    if change is None:
        return earlier
    await change.completed.wait()
    response = await call_next(call, request)
    for before, after in zip(earlier.topics, response.topics, strict=False):
        if before != after:
            call.hit(change, f"topic {after.name}")
    return response


# --- transactions. `Change.old` is the SendMarkers effect that waits.


async def use_transactional_id(call_next: CallNext, call: Call, request: Any) -> Any:
    for change in call.races.ending_transactions():
        if change.old.transactional_id in named_resources.transactional_ids(request):
            call.hit(change, f"transactional ID {change.key}")
    return await call_next(call, request)


async def read_partitions(call_next: CallNext, call: Call, request: Any) -> Any:
    if call.bound.api.name != "Fetch" or request.isolation_level == READ_COMMITTED:
        for change in call.races.ending_transactions():
            for each in change.old.partitions.intersection(call.partitions(request)):
                call.hit(change, f"topic {each[0]}")
    return await call_next(call, request)


async def commit_in_transaction(call_next: CallNext, call: Call, request: Any) -> Any:
    """Remember the group's producer, because a transaction knows only the partition that stores the group."""
    producers = call.races.group_producers
    if len(producers) >= MAX_TRANSACTIONAL_GROUPS:
        producers.clear()
    producers[request.group_id, request.producer_id] = None
    return await call_next(call, request)


async def read_offsets(call_next: CallNext, call: Call, request: Any) -> Any:
    """A request for stable offsets is no hit: the client waits for the markers."""
    for change in () if request.require_stable else call.races.ending_transactions():
        for group in named_resources.groups(request):
            stored_in = OFFSETS_TOPIC, call.ctx.broker.groups.partition_for(group)
            if (
                group,
                change.old.producer.id,
            ) in call.races.group_producers and stored_in in change.old.partitions:
                call.hit(change, f"group {group}")
    return await call_next(call, request)


async def change_metadata(call_next: CallNext, call: Call, request: Any) -> Any:
    """Count the delay from the response, which can come long after the change on a busy machine."""
    number = call.races.pending.last_number
    response = await call_next(call, request)
    call.races.pending.restart_after(number)
    return response


TRANSACTION_APIS = (
    "InitProducerId",
    "AddPartitionsToTxn",
    "AddOffsetsToTxn",
    "EndTxn",
    "DescribeTransactions",
)
GROUP_APIS = (  # Kafka reports no loading coordinator in Heartbeat and SyncGroup.
    *(
        "JoinGroup",
        "LeaveGroup",
        "DescribeGroups",
        "DeleteGroups",
        "ConsumerGroupHeartbeat",
        "ConsumerGroupDescribe",
    ),
    *("OffsetCommit", "OffsetFetch", "OffsetDelete", "TxnOffsetCommit"),
)
CHANGING_APIS = (
    *("CreateTopics", "DeleteTopics", "CreatePartitions", "AlterConfigs", "IncrementalAlterConfigs"),
    *(
        "AlterClientQuotas",
        "AlterUserScramCredentials",
        "CreateAcls",
        "DeleteAcls",
        "FindCoordinator",
        "EndTxn",
    ),
)
RULES: Iterable[tuple[Rule, Iterable[str]]] = (  # Outermost first.
    (change_metadata, CHANGING_APIS),
    (use_coordinator, (*GROUP_APIS, *TRANSACTION_APIS)),
    (find_coordinator, ("FindCoordinator",)),
    (describe_topics, ("Metadata", "DescribeTopicPartitions")),
    (describe_configs, ("DescribeConfigs",)),
    (partial(describe_by_filter, Race.DESCRIBED_QUOTA, "quotas"), ("DescribeClientQuotas",)),
    (partial(describe_by_filter, Race.DESCRIBED_ACL, "ACLs"), ("DescribeAcls",)),
    (partial(describe_by_filter, Race.DESCRIBED_USER, "users"), ("DescribeUserScramCredentials",)),
    (recreate_topics, ("CreateTopics",)),
    (use_new_partitions, ("Produce", "ListOffsets")),
    (find_no_offset, ("OffsetFetch",)),
    (reset_to_latest, ("ListOffsets",)),
    (use_settings, ("Produce",)),
    (use_quotas, ("Produce", "Fetch")),
    (use_patterns, ("ConsumerGroupHeartbeat",)),
    (use_transactional_id, (*TRANSACTION_APIS, "Produce", "TxnOffsetCommit")),
    (read_partitions, ("Fetch", "ListOffsets", "DescribeProducers")),
    (commit_in_transaction, ("TxnOffsetCommit",)),
    (read_offsets, ("OffsetFetch",)),
)


def wrap_handler(races: RaceInjector, bound: BoundApi) -> Hooks:
    """Return the API's handler, wrapped in the rules that apply to it. A cache may respond while no change is incomplete."""
    handle = bound.handle
    rules = [rule for rule, apis in RULES if bound.api.name in apis]
    if not rules:
        return Hooks()

    async def call_api(call: Call, request: Any) -> Any:
        return await call_handler(handle, call.ctx, request)

    call_next: CallNext = call_api
    for rule in reversed(rules):
        call_next = partial(rule, call_next)

    def handle_with_races(ctx: Context, request: Any) -> Any:
        if ctx.client_id == OBSERVER_CLIENT_ID or is_broker_client(ctx.client_id):
            return handle(ctx, request)
        return ctx.run_in_task(call_next, Call(races, bound, ctx), request)

    return Hooks(
        handle_with_races, diverts=lambda _: races.pending.has_changes or bool(races.ending_transactions())
    )
