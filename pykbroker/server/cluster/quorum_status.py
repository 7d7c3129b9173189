"""The state of the metadata quorum, as a voter reports it and as a broker requests it from the quorum's leader.

A voter responds to the four-letter command `qrum` on its controller listener with its `QuorumStatus` as JSON, so the
listener's authentication and authorization apply. Only the leader knows the state of all voters.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

import trio

from pykbroker.server.cluster.shared_query import SharedQuery
from zk.ensemble.peer_log import describe

if TYPE_CHECKING:
    from pykbroker.config.kraft_quorum import Voter
    from zk.client_session import Connect
    from zk.database import Database

COMMAND = b"qrum"
TIMEOUT_S = 5.0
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


class QuorumStatus(NamedTuple):
    """A voter's view of the quorum. `voters` is in the order of `QuorumPlan.voters`, and only the leader fills it."""

    state: str
    leader_id: int
    epoch: int
    last_zxid: int
    committed_zxid: int
    voters: tuple[VoterStatus, ...] = ()

    def encode(self) -> str:
        return json.dumps(self._asdict() | {"voters": [each._asdict() for each in self.voters]}) + "\n"

    @classmethod
    def decode(cls, data: bytes) -> QuorumStatus | None:
        """Parse the result of `encode`, or return None for anything else. Later commits may add fields."""
        try:
            fields = json.loads(data)
            voters = [VoterStatus(*(each[name] for name in VoterStatus._fields)) for each in fields["voters"]]
            return cls(*(fields[name] for name in cls._fields))._replace(voters=tuple(voters))
        except (ValueError, TypeError, KeyError, RecursionError):
            return None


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


class LeaderQuery(SharedQuery[QuorumStatus | NoLeader]):
    """Requests the leader's status."""

    def __init__(self, connect: Connect, voters: Sequence[Voter]) -> None:
        super().__init__(self._query_all)
        self._connect = connect
        self._voters = voters

    async def _query_all(self) -> QuorumStatus | NoLeader:
        statuses: list[QuorumStatus] = []
        failures = {each.address: f"no response within {TIMEOUT_S:g} s" for each in self._voters}

        async def query(voter: Voter) -> None:
            try:
                status = QuorumStatus.decode(await send_command(self._connect, voter, COMMAND))
            except COMMAND_ERRORS as error:
                failures[voter.address] = describe(error).removeprefix(f"{voter.address}: ")
                return
            if status is None:
                failures[voter.address] = "it closed the connection without a status"
                return
            failures.pop(voter.address, None)
            statuses.append(status)
            if status.state == LEADER:
                nursery.cancel_scope.cancel()

        with trio.move_on_after(TIMEOUT_S):
            async with trio.open_nursery() as nursery:
                for voter in self._voters:
                    nursery.start_soon(query, voter)
        if leader := next((each for each in statuses if each.state == LEADER), None):
            return leader
        if not failures or 2 * sum(each.state == UNATTACHED for each in statuses) >= len(self._voters):
            return NoLeader("the metadata quorum has no leader")
        reasons = "; ".join(f"{address}: {reason}" for address, reason in failures.items())
        return NoLeader(
            f"the state of the metadata quorum is unknown, because this node's query failed ({reasons})"
        )


async def send_command(connect: Connect, voter: Voter, command: bytes) -> bytes:
    """Send a four-letter command to a voter, and return its response. Raise one of `COMMAND_ERRORS`."""
    response = b""
    async with await connect(voter.host, voter.port) as stream:
        await stream.send_all(command)
        with suppress(trio.BrokenResourceError):  # A reset may follow a complete response.
            while len(response) < MAX_RESPONSE_BYTES and (piece := await stream.receive_some()):
                response += piece
    return response
