"""The status of a voter, as releases exchange it, and what a poll concludes from it."""

from __future__ import annotations

import json

import pytest
import trio.testing

from pykbroker.config.kraft_quorum import Voter
from pykbroker.server.cluster.quorum_status import ChangeStatus, QuorumStatus, VoterStatus, request_status
from pykbroker.server.cluster.voter_change import evaluate_poll

OLD = 1, 2, 3
NEW = 1, 2, 4
OF_RELEASE_1_7 = {
    "state": "leader",
    "leader_id": 2,
    "epoch": 1,
    "last_zxid": 7,
    "committed_zxid": 7,
    "voters": [
        {"node_id": 2, "directory_id": None, "zxid": 7, "heard_ms": 0, "caught_up_ms": 0, "is_in_sync": True}
    ],
}


def status_of(change, epoch=1):
    return QuorumStatus("unattached", -1, epoch, 0, 0, change=change)


def poll(own, *responses):
    return evaluate_poll(
        own, (1, 0), dict(zip([Voter(2, "b", 9093), Voter(4, "d", 9093)], responses, strict=True))
    )


def test_status_survives_its_encoding():
    change = ChangeStatus(1, OLD, NEW, OLD, True, True, (4,), "a reason", "a cluster")
    status = QuorumStatus("leader", 1, 2, 3, 3, (VoterStatus(1, address="[::1]:9093"),), "[::1]:9093", change)
    assert QuorumStatus.decode(status.encode().encode()) == status


@pytest.mark.parametrize(
    "fields", [{"change": {"node_id": 1}}, {"change": [1]}, {"epoch": None}, {"voters": [{}]}]
)
def test_malformed_status_is_none(fields):
    valid = json.loads(status_of(None).encode())
    assert QuorumStatus.decode(json.dumps(valid).encode()) is not None
    assert QuorumStatus.decode(json.dumps(valid | fields).encode()) is None


async def test_status_of_a_release_before_1_8_is_rejected():
    async def connect(host, port):
        ours, theirs = trio.testing.memory_stream_pair()
        await theirs.send_all(json.dumps(OF_RELEASE_1_7).encode())
        await theirs.send_eof()
        return ours

    reason = await request_status(connect, Voter(2, "b", 9093))
    assert reason == "it sent no valid status, so it is not a voter of pykbroker 1.8.0 or later"


def test_change_waits_for_a_node_that_runs_alone():
    status = poll(
        ChangeStatus(1, OLD, NEW), status_of(None), status_of(ChangeStatus(4, (), NEW, is_ready=True))
    )
    assert (status.is_ready, status.waiting_for) == (False, (2,))
    assert status.obstacle == "node 2 runs alone"


def test_blocked_change_names_the_node_to_recover():
    own = ChangeStatus(1, OLD, NEW, is_bound=True)
    status = poll(
        own, status_of(ChangeStatus(2, (), NEW), epoch=0), status_of(ChangeStatus(4, NEW, NEW), epoch=5)
    )
    assert not status.is_ready
    assert "pykbroker recover" in status.obstacle
    assert "node 4 has the latest, in epoch 5" in status.obstacle


def test_new_cluster_is_no_change():
    status = poll(ChangeStatus(1, (), NEW), "connection refused", status_of(ChangeStatus(4, (), NEW)))
    assert not status.is_pending
