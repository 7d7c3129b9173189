"""A Fetch request in progress. Kafka counterparts: FetchParams and FetchContext.

Any client can send a replica ID. The request counts as a follower's only if it also has that broker's epoch, which clients
are never sent.
"""

from __future__ import annotations

from collections.abc import Mapping

from pykbroker.api.context import Context
from pykbroker.core.fetch_sessions import FetchPlan, SessionKey, SessionPartition, restore_sent
from pykbroker.errors import ApiError
from pykbroker.server.partitions.idle_partitions import IdlePartitions, Reader
from pykbroker.server.partitions.partition_reads import ISOLATION_LEVELS, READ_ALL
from pykbroker.server.partitions.roles import Role
from wire.errors import ErrorCode
from wire.messages.fetch import FetchRequest

FIRST_WITH_BATCHES = 4
FIRST_WITH_ZSTD = 10
FIRST_WITH_FOLLOWER_READS = 11
FIRST_WITH_TOPIC_IDS = 13
FIRST_WITH_BROKER_EPOCH = 15
FIRST_WITH_CURRENT_LEADER = 16

ROLES_FOR_FOLLOWERS = (Role.LEADER, Role.SUSPENDED)
ROLES_FOR_CONSUMERS = (Role.LEADER, Role.FOLLOWER)
ROLES_FOR_OLD_CONSUMERS = (Role.LEADER,)


class Fetch:
    """A request, its sender and its limits. The constructor raises ApiError for an unknown isolation level.

    Attributes:
        replica_id: The broker that the sender claims to be. It is negative for a consumer.
        is_follower: The sender has proved that claim.
        isolation: How far the sender may read. A follower reads up to the log end offset.
        min_bytes, max_bytes: Those of the request, limited by `fetch.max.bytes` and the client's quota.
        max_wait_ms: How long the fetch may wait for `min_bytes`.
        nearer_brokers: Those to which a consumer may be redirected (KIP-392).
        plan: The session and the partitions to read. `open_session` sets it.
    """

    __slots__ = (
        "ctx",
        "is_follower",
        "isolation",
        "max_bytes",
        "max_wait_ms",
        "min_bytes",
        "nearer_brokers",
        "plan",
        "replica_id",
        "request",
    )
    plan: FetchPlan

    def __init__(self, ctx: Context, request: FetchRequest) -> None:
        if request.isolation_level not in ISOLATION_LEVELS:
            raise ApiError(
                ErrorCode.INVALID_REQUEST,
                f"Unknown isolation level {request.isolation_level}; expected 0 or 1.",
            )
        if ctx.version < FIRST_WITH_BROKER_EPOCH:
            self.replica_id = request.replica_id
        else:
            self.replica_id = request.replica_state.replica_id
        self.is_follower = self.replica_id >= 0 and has_valid_broker_epoch(ctx, request)
        if ctx.quota_usage is not None:
            request = ctx.quota_usage.begin_fetch(request, self.is_follower)
        self.ctx = ctx
        self.request = request
        self.isolation = READ_ALL if self.is_follower else request.isolation_level
        self.max_bytes = min(request.max_bytes, ctx.broker.fetches.max_bytes)
        self.min_bytes = min(request.min_bytes, self.max_bytes)
        self.max_wait_ms = request.max_wait_ms
        self.nearer_brokers: tuple[int, ...] = ()
        if request.rack_id and not self.is_follower and ctx.broker.replicas.options.allows_follower_reads:
            self.nearer_brokers = nearer_brokers(ctx, request.rack_id)

    def open_session(self, requested: Mapping[SessionKey, SessionPartition]) -> None:
        """Apply the requested partitions to the request's session, if it has one, and set `plan`."""
        ctx = self.ctx
        uses_topic_ids = ctx.version >= FIRST_WITH_TOPIC_IDS
        now_ms = ctx.broker.clock.monotonic_ms()
        self.plan = ctx.broker.fetches.sessions.begin(
            self.request, requested, uses_topic_ids, self.is_follower, now_ms
        )
        if self.is_follower and ctx.client.follower_progress and not self.plan.error:
            restore_sent(self.plan.active_partitions(), ctx.client.follower_progress)
            ctx.client.follower_progress = None

    def idle_partitions(self) -> IdlePartitions | None:
        """Return the idle partitions of the session, unless there is none, or a later request has taken it over."""
        session = self.plan.session
        if session is None or session.epoch != self.plan.expected_epoch:
            return None
        return session.idle  # type: ignore[return-value]  # `update_idle_partitions` has set it.

    def update_idle_partitions(self) -> None:
        """Report the request to the idle partitions of its session, which may activate some."""
        ctx = self.ctx
        session = self.plan.session
        if session is None or not ctx.client.skips_idle_partitions:
            return
        roles: tuple[Role, ...] = ROLES_FOR_CONSUMERS
        if self.is_follower:
            roles = ROLES_FOR_FOLLOWERS
        elif ctx.version < FIRST_WITH_FOLLOWER_READS:
            roles = ROLES_FOR_OLD_CONSUMERS
        reader = Reader(
            self.isolation,
            roles,
            self.replica_id,
            self.request.replica_state.replica_epoch,
            self.nearer_brokers,
        )
        now_ms = ctx.broker.clock.monotonic_ms()
        idle = self.idle_partitions()
        if idle is None:
            idle = IdlePartitions(session, reader, now_ms)
            session.idle = idle
        idle.begin_request(reader, now_ms)
        self.check_permissions(idle)

    def check_permissions(self, idle: IdlePartitions) -> None:
        """Activate all partitions of a consumer whose permissions may have changed."""
        authorizer = self.ctx.broker.client_authorizer
        if authorizer is not None and not self.is_follower:
            idle.update_permissions(authorizer.identify_permissions(self.ctx.connection))


def has_valid_broker_epoch(ctx: Context, request: FetchRequest) -> bool:
    """Return whether the request has the broker epoch of its replica ID, which proves that it is a follower's (KIP-903)."""
    if ctx.version < FIRST_WITH_BROKER_EPOCH:
        return False
    state = request.replica_state
    broker = ctx.broker.metadata.image.brokers.get(state.replica_id)
    return broker is not None and broker.epoch == state.replica_epoch


def nearer_brokers(ctx: Context, rack: str) -> tuple[int, ...]:
    """Return the live brokers in a consumer's rack, or none if this broker is one of them."""
    in_rack = tuple(broker.id for broker in ctx.broker.metadata.image.brokers.values() if broker.rack == rack)
    return () if ctx.broker.id in in_rack else in_rack
