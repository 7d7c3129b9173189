"""Elect the leader, the one registry that writes, through Kafka's group membership protocol.

The protocol type is `sr`, as in Confluent's registry (`SchemaRegistryCoordinator`) and in Karapace. Each member sends its
address in JoinGroup. The group leader, which the broker picks, then chooses the registry leader: the previous one if it is
still a member, or else the member with the smallest URL. All members receive the same assignment and forward writes there.

A registry that wrongly considers itself the leader does no harm, because the topic fences old writers (see store_writer.py).
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from threading import Condition
from typing import Any, NamedTuple

from pykbroker.base.machine.daemon_thread import DaemonThread
from pykbroker.base.program_log import get_logger
from pykbroker.errors import StartError
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import error_of
from pykbroker.tools.registry.election import DEFAULT_GROUP_ID, Identity, parse_identity
from wire.errors import ErrorCode
from wire.messages.heartbeat import HeartbeatRequest
from wire.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse
from wire.messages.leave_group import LeaveGroupRequest, MemberIdentity
from wire.messages.sync_group import SyncGroupRequest, SyncGroupRequestAssignment

logger = get_logger(__name__)

PROTOCOL_TYPE, PROTOCOL_NAME = "sr", "v0"
SESSION_TIMEOUT_MS = 6000
REBALANCE_TIMEOUT_MS = 20_000  # shorter than the request timeout of a connection
HEARTBEAT_INTERVAL_S = 2.0
RETRY_BACKOFF_S = 0.5
DUPLICATE_URLS = 1
"""The error code of an assignment in which two members advertise the same URL."""


class Membership(NamedTuple):
    """This registry's membership in one generation of the group. `node` is the group coordinator."""

    node: int
    member_id: str
    generation: int


class GroupElection:
    """An `Election` that keeps this registry in the group, from a background thread.

    With `requires_https`, a leader that advertises plain HTTP counts as no leader, so nothing is forwarded to it.
    """

    def __init__(
        self,
        me: Identity,
        connect: Callable[[], Cluster],
        group_id: str = DEFAULT_GROUP_ID,
        requires_https: bool = False,
    ) -> None:
        self._me = me
        self._connect = connect
        self._group_id = group_id
        self._requires_https = requires_https
        self._changed = Condition()
        self._is_stopped = self._needs_confirmation = False
        self._leader: Identity | None = None
        self._thread = DaemonThread(target=self._run, name="registry election")
        self._thread.start()

    @property
    def leader(self) -> Identity | None:
        return None if self._needs_confirmation else self._leader

    @property
    def is_leader(self) -> bool:
        return self.leader == self._me

    def wait(self, timeout_s: float) -> None:
        with self._changed:
            self._changed.wait_for(lambda: self.leader is not None or self._is_stopped, timeout_s)

    def confirm_leader(self) -> None:
        with self._changed:
            self._needs_confirmation = True
            self._changed.notify_all()

    def stop(self) -> None:
        """Leave the group, so that another registry takes over immediately."""
        with self._changed:
            self._is_stopped = True
            self._changed.notify_all()
        self._thread.join(HEARTBEAT_INTERVAL_S)

    def _set_leader(self, writer: Identity | None) -> None:
        with self._changed:
            self._leader, self._needs_confirmation = writer, False
            self._changed.notify_all()

    # The following methods run in the election thread.

    def _run(self) -> None:
        member_id = ""
        while not self._is_stopped:
            try:
                with self._connect() as cluster:
                    while not self._is_stopped:
                        member_id = self._run_generation(cluster, member_id)
            except StartError as error:
                if self._is_stopped:
                    return
                logger.info(
                    "The schema registry is not in group %s and keeps trying: %s", self._group_id, error
                )
            except Exception:
                logger.exception(
                    "Unexpected error in the schema registry's leader election; rejoining the group"
                )
            self._set_leader(None)
            self._sleep(RETRY_BACKOFF_S)

    def _sleep(self, seconds: float) -> None:
        with self._changed:
            self._changed.wait_for(lambda: self._is_stopped or self._needs_confirmation, seconds)

    def _run_generation(self, cluster: Cluster, member_id: str) -> str:
        """Take part in one generation, and return the member ID for the next.

        Raises:
            StartError: A request to the cluster failed.
        """
        node = cluster.coordinator(self._group_id)
        joined = self._join(cluster, node, member_id)
        if joined.error_code:
            code = error_of(joined.error_code)
            if code == ErrorCode.MEMBER_ID_REQUIRED:
                return joined.member_id
            logger.info("The schema registry cannot join group %s: %s", self._group_id, code.name)
            self._set_leader(None)
            self._sleep(RETRY_BACKOFF_S)
            return "" if code == ErrorCode.UNKNOWN_MEMBER_ID else member_id
        membership = Membership(node, joined.member_id, joined.generation_id)
        assignments = self._assign(joined) if joined.leader == joined.member_id else []
        synced = cluster.send_once(
            SyncGroupRequest(
                group_id=self._group_id,
                generation_id=membership.generation,
                member_id=membership.member_id,
                protocol_type=PROTOCOL_TYPE,
                protocol_name=PROTOCOL_NAME,
                assignments=assignments,
            ),
            node,
        )
        if synced.error_code:
            self._sleep(RETRY_BACKOFF_S)
            return membership.member_id
        self._apply_assignment(bytes(synced.assignment))
        return self._send_heartbeats(cluster, membership)

    def _join(self, cluster: Cluster, node: int, member_id: str) -> JoinGroupResponse:
        metadata = json.dumps(self._me.document(self._leader == self._me)).encode()
        request = JoinGroupRequest(
            group_id=self._group_id,
            session_timeout_ms=SESSION_TIMEOUT_MS,
            rebalance_timeout_ms=REBALANCE_TIMEOUT_MS,
            member_id=member_id,
            protocol_type=PROTOCOL_TYPE,
            protocols=[JoinGroupRequestProtocol(name=PROTOCOL_NAME, metadata=metadata)],
        )
        return cluster.send_once(request, node)

    def _assign(self, joined: JoinGroupResponse) -> list[SyncGroupRequestAssignment]:
        """Compute the assignments, as the group leader."""
        members = {each.member_id: parse_member_metadata(bytes(each.metadata)) for each in joined.members}
        chosen = choose_leader(members)
        data = json.dumps(chosen).encode()
        return [SyncGroupRequestAssignment(member_id=name, assignment=data) for name in members]

    def _apply_assignment(self, data: bytes) -> None:
        try:
            assignment = json.loads(data)
            writer = assignment.get("master_identity")
            error = assignment.get("error", 0)
            chosen = None if writer is None or error else parse_identity(writer)
        except (ValueError, KeyError, TypeError, AttributeError):
            logger.warning("The schema registry received an invalid assignment in group %s", self._group_id)
            chosen, error = None, 0
        if error == DUPLICATE_URLS:
            hint = "give each its own --advertise HOST or host.name"
            logger.warning("Two schema registries advertise the same URL; %s", hint)
        if chosen is not None and self._requires_https and chosen.scheme != "https":
            logger.warning(
                "Not forwarding writes to the leader %s: inter.instance.protocol is https", chosen.url
            )
            chosen = None
        self._set_leader(chosen)

    def _send_heartbeats(self, cluster: Cluster, membership: Membership) -> str:
        """Send heartbeats until the generation ends, and return the member ID for the next."""
        request = HeartbeatRequest(
            group_id=self._group_id, generation_id=membership.generation, member_id=membership.member_id
        )
        while True:
            self._sleep(HEARTBEAT_INTERVAL_S)
            if self._is_stopped:
                member = MemberIdentity(member_id=membership.member_id)
                cluster.send_once(
                    LeaveGroupRequest(
                        group_id=self._group_id, member_id=membership.member_id, members=[member]
                    ),
                    membership.node,
                )
                return ""
            code = cluster.send_once(request, membership.node).error_code
            if code == ErrorCode.REBALANCE_IN_PROGRESS:
                return membership.member_id
            if code:
                self._set_leader(None)
                return ""
            if self._needs_confirmation:
                self._set_leader(self._leader)


def parse_member_metadata(metadata: bytes) -> Mapping[str, Any]:
    """Parse a member's JoinGroup metadata. Invalid metadata gives an empty mapping, and that member cannot lead."""
    try:
        document: dict[str, Any] = json.loads(metadata)
        parse_identity(document)
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError):
        return {}
    return document


def choose_leader(members: Mapping[str, Mapping[str, Any]]) -> dict[str, Any]:
    """Return the assignment for all members, given their metadata by member ID."""
    identities = {member_id: parse_identity(document) for member_id, document in members.items() if document}
    error = DUPLICATE_URLS if len({each.url for each in identities.values()}) < len(identities) else 0
    eligible = [member_id for member_id, each in identities.items() if each.is_leader_eligible]
    previous = [member_id for member_id in eligible if members[member_id].get("leader")]
    if not eligible:
        return {"version": 1, "error": error}
    chosen = (
        previous[0] if len(previous) == 1 else min(eligible, key=lambda member_id: identities[member_id].url)
    )
    identity = identities[chosen].document(is_leader=True)
    return {"version": 1, "error": error, "master": chosen, "master_identity": identity}
