"""The wall clocks of other voters, with which the quorum leader checks its own before it deletes expired records."""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

import trio

from pykbroker.server.cluster.quorum_status import COMMAND_ERRORS, send_command
from zk.errors import ConnectionLoss

if TYPE_CHECKING:
    from pykbroker.config.kraft_quorum import Voter
    from zk.client_session import Connect

TIMEOUT_S = 3.0
TIME = re.compile(rb"^zk_wall_clock_ms\t(\d{1,18})\n", re.MULTILINE)


async def latest_voter_time_ms(connect: Connect, voters: Sequence[Voter]) -> int:
    """Return the latest time that any of the voters reports.

    The latest time is the right bound: a record expires when two clocks agree, and one slow clock cannot stop retention.

    Raises:
        ConnectionLoss: None of the voters is serving.
    """
    times_ms: list[int] = []

    async def query(voter: Voter) -> None:
        with trio.move_on_after(TIMEOUT_S), suppress(*COMMAND_ERRORS):
            response = await send_command(connect, voter, b"mntr")
            if match := TIME.search(response):
                times_ms.append(int(match[1]))

    async with trio.open_nursery() as nursery:
        for voter in voters:
            nursery.start_soon(query, voter)
    if not times_ms:
        raise ConnectionLoss
    return max(times_ms)
