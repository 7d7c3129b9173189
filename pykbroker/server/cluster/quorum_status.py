"""The state of the metadata quorum, as a voter reports it and as a broker requests it from the quorum's leader.

A voter responds to the four-letter command `qrum` on its controller listener with its `QuorumStatus` as JSON, so the
listener's authentication and authorization apply. Only the leader knows the state of all voters, and only each voter
knows of a change that is pending in its settings (voter_change.py).

A node's list of voters can be older or newer than the quorum's. So followers report the leader's address, and the leader
reports all addresses. The query then works while one voter of the node's list remains.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, NamedTuple

import trio

from pykbroker.base.text.addresses import split_address
from pykbroker.config.kraft_quorum import Voter
from pykbroker.server.cluster.shared_query import SharedQuery
from zk.ensemble.change_rules import PENDING_CHANGE
from zk.ensemble.identity import UNSUPPORTED_PEER
from zk.ensemble.node_ids import NO_CHANGE, NodeIds, format_ids, parse_ids
from zk.ensemble.peer_log import describe
from zk.ensemble.voter_set import optional_text

if TYPE_CHECKING:
    from zk.client_session import Connect
    from zk.database import Database

COMMAND = b"qrum"
TIMEOUT_S = 5.0
FOLLOWER_TIMEOUT_S = 1.0  # after the leader has responded
MAX_QUERIED_VOTERS = 64
COMMAND_ERRORS = OSError, trio.BrokenResourceError
MAX_RESPONSE_BYTES = 64 * 1024
UNKNOWN = -1  # for a node ID, a zxid or a time, as in DescribeQuorum
LEADER = "leader"
FOLLOWER = "follower"
UNATTACHED = "unattached"


class VoterStatus(NamedTuple):
    """What the leader knows about a voter. The times are on the leader's wall clock.

    Attributes:
        zxid: The end of its log.
        is_in_sync: It is connected and synchronized, and counts towards a majority.
    """

    node_id: int
    directory_id: str | None = None
    zxid: int = UNKNOWN
    heard_ms: int = UNKNOWN
    caught_up_ms: int = UNKNOWN
    is_in_sync: bool = False
    address: str | None = None

    @classmethod
    def from_json(cls, fields: dict[str, Any]) -> VoterStatus:
        return cls(**{name: fields[name] for name in cls._fields})

    @property
    def voter(self) -> Voter | None:
        """The voter at its address in the leader's settings. A single voter reports none."""
        address = split_address(str(self.address or ""))
        return None if address is None else Voter(self.node_id, *address)


class ChangeStatus(NamedTuple):
    """A voter's part in a change of the voters (voter_change.py).

    Attributes:
        member_of: The voters among which it was last admitted, or NO_DATA.
        target: The list that it runs, or will switch to.
        previous: The list that `target` replaces, or NO_CHANGE.
        is_bound: It has logged a record that keeps it from going back.
        is_ready: It has found nothing that keeps the voters of `target` from switching.
        waiting_for: The nodes that keep them from it.
        obstacle: The same as a sentence, or any other reason.
        cluster_id: None if the voter does not know its cluster ID yet.
    """

    node_id: int
    member_of: NodeIds
    target: NodeIds
    previous: NodeIds = NO_CHANGE
    is_bound: bool = False
    is_ready: bool = False
    waiting_for: NodeIds = ()
    obstacle: str = ""
    cluster_id: str | None = None

    @classmethod
    def from_json(cls, fields: dict[str, Any]) -> ChangeStatus:
        return cls(
            node_id=int(fields["node_id"]),
            member_of=parse_ids(fields["member_of"]),
            target=parse_ids(fields["target"]),
            previous=parse_ids(fields["previous"]),
            is_bound=bool(fields["is_bound"]),
            is_ready=bool(fields["is_ready"]),
            waiting_for=parse_ids(fields["waiting_for"]),
            obstacle=str(fields["obstacle"]),
            cluster_id=optional_text(fields["cluster_id"]),
        )

    @property
    def is_pending(self) -> bool:
        return self.previous != NO_CHANGE

    def describe(self) -> str:
        state = "recorded, and must be completed" if self.is_bound else "pending"
        return f"{PENDING_CHANGE} from {format_ids(self.previous)} to {format_ids(self.target)} is {state}: {self.obstacle}"


class QuorumStatus(NamedTuple):
    """A voter's view of the quorum.

    Attributes:
        voters: All voters by position. Only the leader fills it.
        change: None for a single voter.
        pending_changes: The descriptions of the changes that are pending on any voter. `LeaderQuery` fills it.
    """

    state: str
    leader_id: int
    epoch: int
    last_zxid: int
    committed_zxid: int
    voters: tuple[VoterStatus, ...] = ()
    leader_address: str | None = None
    change: ChangeStatus | None = None
    pending_changes: tuple[str, ...] = ()

    def encode(self) -> str:
        fields = self._asdict()
        del fields["pending_changes"]
        fields["voters"] = [each._asdict() for each in self.voters]
        fields["change"] = None if self.change is None else self.change._asdict()
        return json.dumps(fields) + "\n"

    @classmethod
    def decode(cls, data: bytes) -> QuorumStatus | None:
        """Parse the result of `encode`, or return None for anything else. Later commits may add fields."""
        try:
            fields = json.loads(data)
            return cls(
                state=fields["state"],
                leader_id=int(fields["leader_id"]),
                epoch=int(fields["epoch"]),
                last_zxid=int(fields["last_zxid"]),
                committed_zxid=int(fields["committed_zxid"]),
                voters=tuple(map(VoterStatus.from_json, fields["voters"])),
                leader_address=fields["leader_address"],
                change=None if fields["change"] is None else ChangeStatus.from_json(fields["change"]),
            )
        except (ValueError, TypeError, KeyError, OverflowError, RecursionError):
            return None

    def voters_to_query(self) -> list[Voter]:
        """Return the leader that a follower names, or the voters that are in sync with a leader."""
        named = [each for each in self.voters if each.is_in_sync]
        if self.state == FOLLOWER:
            named = [VoterStatus(self.leader_id, address=self.leader_address)]
        return [each.voter for each in named if each.voter is not None]


def only_voter_status(node_id: int, database: Database) -> QuorumStatus:
    """Return the status of a quorum with one voter. It holds no elections, so its epoch changes only after a recovery."""
    zxid = database.tree.zxid
    now_ms = database.now_ms()
    voter = VoterStatus(node_id, None, zxid, now_ms, now_ms, is_in_sync=True)
    return QuorumStatus(LEADER, node_id, max(zxid >> 32, 1), zxid, zxid, (voter,))


def status_command(status: Callable[[], QuorumStatus]) -> dict[bytes, Callable[[], str]]:
    """Return the `extra_commands` of a voter's server."""
    return {COMMAND: lambda: status().encode()}


class NoLeader(NamedTuple):
    """No voter has responded as the leader. `reason` says whether there is none, or why that is unknown."""

    reason: str
    pending_changes: tuple[str, ...] = ()


class LeaderQuery(SharedQuery[QuorumStatus | NoLeader]):
    """Requests the leader's status, and the pending changes of the voters that are in sync with it."""

    def __init__(self, connect: Connect, voters: Sequence[Voter]) -> None:
        super().__init__(self._query_all)
        self.voters = voters
        self._connect = connect

    async def _query_all(self) -> QuorumStatus | NoLeader:
        voters = self.voters
        responses: dict[Voter, QuorumStatus | str] = {}

        def start(voter: Voter) -> None:
            responses[voter] = f"no response within {TIMEOUT_S:g} s"
            nursery.start_soon(query, voter)

        def is_new(voter: Voter) -> bool:
            return all(voter.id != each.id and voter.address != each.address for each in responses)

        async def query(voter: Voter) -> None:
            response = responses[voter] = await request_status(self._connect, voter)
            if isinstance(response, str):
                return
            for named in response.voters_to_query():
                if is_new(named) and len(responses) < MAX_QUERIED_VOTERS:
                    start(named)
            if response.state == LEADER:
                scope.deadline = min(scope.deadline, trio.current_time() + FOLLOWER_TIMEOUT_S)
            if _is_complete(responses):
                scope.cancel()

        with trio.move_on_after(TIMEOUT_S) as scope:
            async with trio.open_nursery() as nursery:
                for voter in voters:
                    start(voter)

        statuses = [each for each in responses.values() if not isinstance(each, str)]
        changes = [each.change for each in statuses if each.change is not None and each.change.is_pending]
        pending = tuple(dict.fromkeys(each.describe() for each in changes))
        if leader := next((each for each in statuses if each.state == LEADER), None):
            return leader._replace(pending_changes=pending)
        failures = [f"{voter.address}: {each}" for voter, each in responses.items() if isinstance(each, str)]
        if not failures or 2 * sum(each.state == UNATTACHED for each in statuses) >= len(voters):
            return NoLeader("the metadata quorum has no leader", pending)
        reason = f"the state of the metadata quorum is unknown, because this node's query failed ({'; '.join(failures)})"
        return NoLeader(reason, pending)


def _is_complete(responses: Mapping[Voter, QuorumStatus | str]) -> bool:
    """Return whether the leader has responded, and all voters that are in sync with it."""
    leader = None
    responded = set[int | None]()
    for voter, response in responses.items():
        if isinstance(response, QuorumStatus):
            responded.add(voter.id if response.change is None else response.change.node_id)
            if response.state == LEADER:
                leader = response
                responded.add(leader.leader_id)
    return leader is not None and all(each.node_id in responded for each in leader.voters if each.is_in_sync)


async def request_status(connect: Connect, voter: Voter) -> QuorumStatus | str:
    """Return a voter's status, or why it has sent none. The caller sets the deadline."""
    try:
        response = await send_command(connect, voter, COMMAND)
    except COMMAND_ERRORS as error:
        return describe(error).removeprefix(f"{voter.address}: ")
    if not response:
        return "it closed the connection without a status"
    return QuorumStatus.decode(response) or f"it sent no valid status, {UNSUPPORTED_PEER}"


async def send_command(connect: Connect, voter: Voter, command: bytes) -> bytes:
    """Send a four-letter command to a voter, and return its response. Raise one of `COMMAND_ERRORS`."""
    response = b""
    async with await connect(voter.host, voter.port) as stream:
        await stream.send_all(command)
        with suppress(trio.BrokenResourceError):  # A reset may follow a complete response.
            while len(response) < MAX_RESPONSE_BYTES and (piece := await stream.receive_some()):
                response += piece
    return response
