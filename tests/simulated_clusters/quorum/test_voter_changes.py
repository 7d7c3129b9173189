"""The voters change without a stop, a wrong list changes nothing, and no interruption loses a commit."""

from __future__ import annotations

import inspect
import logging
from functools import wraps
from itertools import count

import pytest
import trio

from pykbroker.server.cluster import voter_change, voter_membership
from pykbroker.server.cluster.voter_change import POLL_S
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.programs.simulation.voters.quorum import DIRECTORY, Quorum, voters_text
from tests.support.seeds import SEED
from zk.ensemble import identity, replica
from zk.storage import DATA_NAME, MEMBERSHIP_NAME

THREE = 1, 2, 3
FIVE = 1, 2, 3, 4, 5
REPLACED = 1, 2, 4


def run(scenario, first=THREE, **arguments):
    """Run a scenario on a quorum that has formed and has acknowledged writes."""

    async def main(quorum):
        assert await quorum.settle(first)
        await quorum.until(lambda: len(quorum.acknowledged) > 3)
        quorum.records.clear()
        await scenario(quorum, **arguments)

    quorum = Quorum(SEED)
    quorum.run(main)
    return quorum


def on_quorum(test):
    @wraps(test)
    def run_test(**arguments):
        run(test, **arguments)

    signature = inspect.signature(test)
    run_test.__signature__ = signature.replace(parameters=[*signature.parameters.values()][1:])
    return run_test


def epochs(quorum, voters):
    return [quorum.nodes[each].replica.current_epoch for each in voters]


async def wait_for_writes(quorum):
    before = len(quorum.acknowledged)
    await quorum.until(lambda: len(quorum.acknowledged) > before + 3)


async def wait_for_obstacle(quorum, node, text):
    await quorum.until(lambda: text in quorum.nodes[node].change.obstacle)


# -- normal changes


@pytest.mark.slower(keep=3)
@pytest.mark.parametrize(
    ("first", "second"),
    [
        (THREE, REPLACED),
        (THREE, FIVE),
        (FIVE, THREE),
        (THREE, (1, 2)),
        ((1, 2), THREE),
        (FIVE, (3, 4, 5, 6, 7)),
    ],
    ids=str,
)
def test_change_takes_one_attempt_and_logs_no_error(first, second):
    async def scenario(quorum):
        quorum.edit(second, {*second} - {*first})
        await trio.sleep(6)
        assert await quorum.settle(second)
        await wait_for_writes(quorum)
        await trio.sleep(POLL_S)  # A voter updates its status when it polls.
        assert not any(quorum.nodes[each].change.is_pending for each in second)

    quorum = run(scenario, first)
    assert len(quorum.logged("Switching from the voters")) == len({*first} & {*second})
    assert quorum.logged(level=logging.ERROR) == []


@on_quorum
async def test_former_voter_joins_again_with_its_directory(quorum):
    assert await quorum.settle(REPLACED)
    await wait_for_writes(quorum)
    assert await quorum.settle((1, 2, 3, 4))


@on_quorum
async def test_former_voter_that_is_interrupted_while_it_joins_asks_for_an_empty_directory(quorum):
    former = quorum.nodes[3]
    assert await quorum.settle(REPLACED)

    def kill_after_the_snapshot(node, path):
        if node is former and path.endswith("currentEpoch"):
            former.kill()

    quorum.before_rename = kill_after_the_snapshot
    quorum.edit((1, 2, 3, 4))
    await quorum.until(lambda: former.voter is None)
    quorum.before_rename = lambda node, path: None
    former.start()
    assert "delete it" in former.refusal
    former.erase()
    assert await quorum.settle((1, 2, 3, 4))


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("node", REPLACED)
@on_quorum
async def test_disk_is_replaced_right_after_a_change(quorum, node):
    assert await quorum.settle(REPLACED)
    quorum.nodes[node].erase()
    assert await quorum.settle(REPLACED)


# -- mistakes


@on_quorum
async def test_change_waits_for_an_absent_voter(quorum):
    before = epochs(quorum, THREE)
    quorum.edit(REPLACED, (1, 2))
    await trio.sleep(30)
    assert epochs(quorum, THREE) == before
    assert quorum.nodes[1].change.waiting_for == (4,)
    assert quorum.logged(
        "from 1,2,3 to 1,2,4 is pending: node 4 does not respond at n4:9093", logging.WARNING
    )
    assert await quorum.settle(REPLACED)


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("node", [2, 4], ids=["remaining voter", "new voter"])
@pytest.mark.parametrize(("host", "obstacle"), [("n7", "does not respond at n7"), ("n3", "leads to node 3")])
@on_quorum
async def test_wrong_address_on_one_node_changes_nothing(quorum, node, host, obstacle):
    before = epochs(quorum, THREE)
    quorum.nodes[node].settings = voters_text(REPLACED).replace("n1", host)
    quorum.nodes[node].start()
    quorum.edit(REPLACED, {*REPLACED} - {node})
    await trio.sleep(30)
    assert epochs(quorum, THREE) == before
    assert f"node {node} is not ready" in quorum.nodes[1].change.obstacle
    assert obstacle in quorum.nodes[1].change.obstacle


@on_quorum
async def test_new_voter_with_another_cluster_id_changes_nothing(quorum):
    before = epochs(quorum, THREE)
    new = quorum.nodes[4]
    new.cluster_id = "other"
    quorum.edit(REPLACED)
    await trio.sleep(30)
    assert epochs(quorum, THREE) == before
    assert "node 4 has the cluster ID other" in quorum.nodes[1].change.obstacle

    new.erase()
    new.cluster_id = None
    assert await quorum.settle(REPLACED)


@on_quorum
async def test_voter_polls_fast_only_just_after_it_becomes_ready(quorum, monkeypatch):
    quorum.nodes[4].settings = voters_text(REPLACED).replace("n1", "n7")
    quorum.nodes[4].start()
    quorum.edit(REPLACED, (2,))
    await trio.sleep(3)
    polls = []
    evaluate_poll = voter_change.evaluate_poll
    monkeypatch.setattr(
        voter_change,
        "evaluate_poll",
        lambda own, *rest: polls.append(own.node_id) or evaluate_poll(own, *rest),
    )
    quorum.edit(REPLACED, (1,))
    await quorum.until(lambda: 1 in polls)
    await trio.sleep(3)
    assert polls.count(1) > 4
    await trio.sleep(1)
    polls.clear()
    await trio.sleep(10)
    assert polls.count(1) <= 10


@on_quorum
async def test_pending_change_can_be_taken_back(quorum):
    before = epochs(quorum, THREE)
    quorum.edit(REPLACED, (1, 2))
    await wait_for_obstacle(quorum, 1, "node 4")
    quorum.edit(THREE)
    await quorum.until(lambda: not any(quorum.nodes[each].change.is_pending for each in THREE))
    quorum.edit(REPLACED, (4,))
    await trio.sleep(30)
    assert epochs(quorum, THREE) == before


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize(
    ("settings", "message"),
    [
        (voters_text(THREE).replace("9093", "9094"), "take effect when this node restarts"),
        (voters_text((1,)), "only after `pykbroker recover`"),
        (voters_text((2, 3)), "lacks this node"),
    ],
    ids=["other ports", "one voter", "without the node"],
)
@on_quorum
async def test_edit_that_needs_a_restart_changes_nothing(quorum, settings, message):
    node = quorum.nodes[1]
    before = node.voter.peer, node.voter.voters
    node.settings = settings
    await trio.sleep(10)
    assert (node.voter.peer, node.voter.voters) == before
    assert len(quorum.logged(message)) == 1


@on_quorum
async def test_edit_that_removes_a_majority_stays_pending(quorum):
    quorum.edit((1, 4, 5))
    await trio.sleep(30)
    assert quorum.are_members(THREE)
    assert "the settings remove 2" in quorum.nodes[1].change.obstacle


@pytest.mark.slower(keep=["new voter"])
@pytest.mark.parametrize("node", [2, 4], ids=["remaining voter", "new voter"])
@on_quorum
async def test_previous_voters_serve_while_a_full_disk_blocks_the_change(quorum, node):
    quorum.edit(REPLACED, (4,))
    await trio.sleep(3)
    full = quorum.nodes[node]
    full.replica.database.storage._reserve._resize(0)
    full.host.disk.capacity = 0
    quorum.edit(REPLACED)
    await quorum.until(lambda: quorum.logged("Returning to the voters 1,2,3"))
    await wait_for_writes(quorum)
    assert quorum.nodes[1].is_member_of(THREE)
    full.host.disk.capacity = None
    await quorum.until(lambda: quorum.are_members(REPLACED))


# -- backups


def copy_of(node):
    return MemoryDisk.from_contents(node.host.disk.contents())


def restore(node, disk):
    node.kill()
    node.host.kill(disk)
    node.start()


@on_quorum
async def test_restored_backup_does_not_count_as_a_remaining_voter(quorum):
    backup = copy_of(quorum.nodes[2])
    await wait_for_writes(quorum)
    quorum.nodes[3].kill()
    quorum.edit(REPLACED, (1, 2))
    restore(quorum.nodes[2], backup)
    quorum.edit(REPLACED)
    await wait_for_obstacle(quorum, 1, "node 2 has lost its metadata")
    assert await quorum.settle(THREE)
    assert await quorum.settle(REPLACED)


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize(
    "take", [copy_of, lambda node: node.host.disk.after_kill()], ids=["backup", "snapshot"]
)
@on_quorum
async def test_voter_from_before_the_change_catches_up(quorum, take):
    earlier = take(quorum.nodes[2])
    assert await quorum.settle(REPLACED)
    quorum.nodes[3].kill()
    await wait_for_writes(quorum)
    restore(quorum.nodes[2], earlier)
    assert await quorum.settle(REPLACED)


# -- the safety rules


async def split_at_the_switch(quorum):
    """Two of five switch to a list of three, and the third stays with the removed voters."""
    hesitant = quorum.nodes[3].voter._change
    hesitant._start_attempt = hesitant._publish
    quorum.edit(THREE)
    await quorum.until(lambda: quorum.nodes[1].running == quorum.nodes[2].running == THREE)
    quorum.separate((1, 2), (3, 4, 5))
    await trio.sleep(20)


async def return_after_an_interrupted_admission(quorum):
    """Two of three voters miss their admission among five, and restart with the previous list."""
    path = f"{DIRECTORY}/{DATA_NAME}/{MEMBERSHIP_NAME}"
    previous = {node: node.host.disk.read(path) for node in (quorum.nodes[1], quorum.nodes[2])}
    assert await quorum.settle(FIVE)
    for node, membership in previous.items():
        node.kill()
        node.host.disk.atomic_write(path, membership)
    quorum.separate((1, 2), (3, 4, 5))
    quorum.edit(THREE, (1, 2))
    await trio.sleep(20)


async def replace_beside_an_empty_disk(quorum):
    """Only the nodes 1 and 3 have the last writes. Node 3 is replaced, and node 1 loses its disk."""
    quorum.separate((2,), (1, 3))
    await trio.sleep(5)
    await wait_for_writes(quorum)
    quorum.nodes[3].kill()
    quorum.nodes[1].erase()
    quorum.world.network.heal()
    quorum.edit(REPLACED)
    await trio.sleep(20)


@pytest.mark.parametrize(
    ("scenario", "first", "modules", "rule", "mutant"),
    [
        (split_at_the_switch, FIVE, [replica], "is_full_member", lambda member_of, _: bool(member_of)),
        (
            return_after_an_interrupted_admission,
            THREE,
            [voter_change, voter_membership],
            "required_voters",
            None,
        ),
        (replace_beside_an_empty_disk, THREE, [voter_change, identity], "find_unsafe_change", None),
    ],
    ids=["rule 1", "rule 2", "rule 3"],
)
def test_scenario_is_safe_only_with_its_rule(monkeypatch, scenario, first, modules, rule, mutant):
    run(scenario, first)
    for module in modules:
        monkeypatch.setattr(module, rule, mutant or (lambda *_, **__: None))
    with pytest.RaisesGroup(pytest.RaisesExc(AssertionError, match="unsafe"), flatten_subgroups=True):
        run(scenario, first)


@on_quorum
async def test_voters_reject_an_unsafe_change_that_their_polls_have_missed(quorum, monkeypatch):
    monkeypatch.setattr(voter_change, "find_unsafe_change", lambda *_: None)
    await replace_beside_an_empty_disk(quorum)
    assert quorum.logged("node 1 has lost its metadata", logging.ERROR)


@on_quorum
async def test_empty_node_in_place_of_a_dead_voter_unblocks_the_change(quorum):
    quorum.nodes[3].erase()
    quorum.nodes[1].erase()
    quorum.acknowledged.clear()  # Two of three disks are lost.
    quorum.edit(REPLACED)
    await wait_for_obstacle(quorum, 2, "Restore that list, with an empty node in place of a dead one")
    assert await quorum.settle(THREE)
    assert await quorum.settle(REPLACED)


# -- power cuts


def change_with_power_cut(victim, step, cuts_all):
    """Cut the power before a file operation of the victim's switch, and return whether the switch had that many."""
    steps = count(1)
    cut_at = []

    async def scenario(quorum):
        def cut_power(node, kind):
            is_switching = node.id == victim and node.running == REPLACED and node.replica.is_provisional
            if is_switching and next(steps) == step:
                cut_at.append(kind)
                for each in quorum.nodes.values() if cuts_all else [node]:
                    quorum.cut_power(each)

        async def restart_nodes():
            while True:
                await trio.sleep(0.5)
                for node in quorum.nodes.values():
                    node.start()

        quorum.write_pause_s = 3.0
        quorum.before_file_operation = cut_power
        quorum.nursery.start_soon(restart_nodes)
        assert await quorum.settle(REPLACED), f"the change did not complete after a power cut at step {step}"

    run(scenario)
    return bool(cut_at)


@pytest.mark.slower
@pytest.mark.timeout(900)
@pytest.mark.parametrize("cuts_all", [False, True], ids=["one node", "all nodes"])
@pytest.mark.parametrize("victim", REPLACED)
def test_change_completes_after_a_power_cut_before_each_file_operation(victim, cuts_all):
    step = 1
    while change_with_power_cut(victim, step, cuts_all):
        step += 1
    print(f"{step - 1} file operations")
    assert step > 20


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("step", [5, 20])
def test_change_completes_after_a_power_cut(step):
    assert change_with_power_cut(2, step, cuts_all=True)
