"""A voter whose directory is a copy, or was replaced in the meantime, does not count towards a majority."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest
import trio

from pykbroker.base.machine.world import real_world
from tests.support.zk.simulated_ensemble import Ensemble, Server, with_ensemble
from zk.ensemble.directory_id import DirectoryId
from zk.ensemble.voter_set import VOTERS_PATH, parse_voter_set, read_voter_set
from zk.errors import NoAuth

LONG_S = 30  # Many elections could complete in this time.


def recorded_directories(server: Server) -> list[str | None]:
    voter_set = read_voter_set(server.replica.database.tree)
    assert voter_set is not None
    return [each.directory_id for each in voter_set.voters]


@with_ensemble()
async def test_all_voters_record_a_replaced_directory_and_nothing_at_a_restart(ensemble: Ensemble) -> None:
    first, _, replaced = ensemble.servers
    before = read_voter_set(first.replica.database.tree)
    ensemble.stop()
    ensemble.start()
    await ensemble.roles()
    assert read_voter_set(first.replica.database.tree) == before
    replaced.replace_disk()
    replaced.start()
    await ensemble.roles()
    directories = [each.replica.directory_id for each in ensemble.servers]
    assert all(recorded_directories(each) == directories for each in ensemble.servers)
    assert [each.directory_id == now for each, now in zip(before.voters, directories, strict=True)] == [
        True,
        True,
        False,
    ]
    with pytest.raises(NoAuth):
        await ensemble.new_client().set(VOTERS_PATH, b"")


async def check_waits_for(ensemble: Ensemble, current: Server) -> None:
    """Check that the other servers form no quorum without `current`, which alone has /acknowledged."""
    others = [each for each in ensemble.servers if each is not current]
    for _ in range(2):  # A restart does not make the outdated server forget its state.
        ensemble.stop()
        ensemble.start(*others)
        await trio.sleep(LONG_S)
        assert not any(each.serving for each in others)
    current.start()
    assert all("/acknowledged" in each.paths and each.is_member for each in await ensemble.roles())


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("index", range(3))
@with_ensemble()
async def test_restored_voter_forms_no_quorum_with_one_that_was_down(ensemble: Ensemble, index: int) -> None:
    restored, down, current = ensemble.servers[index:] + ensemble.servers[:index]
    backup = restored.back_up()
    down.stop()
    await ensemble.new_client(restored, current).create("/acknowledged")
    restored.replace_disk(backup)
    await check_waits_for(ensemble, current)


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("index", range(3))
@with_ensemble()
async def test_replaced_disk_that_returns_forms_no_quorum_with_a_voter_that_was_down(
    ensemble: Ensemble, index: int
) -> None:
    replaced, down, current = ensemble.servers[index:] + ensemble.servers[:index]
    original = replaced.disk.after_crash()
    replaced.replace_disk()
    replaced.start()
    await ensemble.roles()
    down.stop()
    await ensemble.new_client(replaced, current).create("/acknowledged")
    replaced.replace_disk(original)
    await check_waits_for(ensemble, current)
    assert any(each.startswith("This node's metadata is outdated") for each in ensemble.invariants.messages)


@with_ensemble()
async def test_snapshot_from_before_a_peers_replacement_forms_no_quorum_with_it(ensemble: Ensemble) -> None:
    rolled_back, replaced, current = ensemble.servers
    snapshot = rolled_back.disk.after_crash()
    replaced.replace_disk()
    replaced.start()
    await ensemble.roles()
    replaced.stop()
    await ensemble.new_client(rolled_back, current).create("/acknowledged")
    rolled_back.replace_disk(snapshot)
    await check_waits_for(ensemble, current)


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("index", range(3))
@with_ensemble()
async def test_newest_backup_wins_when_all_voters_are_restored(ensemble: Ensemble, index: int) -> None:
    backups = {}
    for server in ensemble.servers[index:] + ensemble.servers[:index]:
        await ensemble.new_client().create(f"/before-backup-{server.id}")
        await ensemble.roles()
        backups[server] = server.back_up()
    for server, backup in backups.items():
        server.replace_disk(backup)
    ensemble.start()
    assert all(len(each.paths) == 3 for each in await ensemble.roles())


@pytest.mark.parametrize(
    "data",
    [None, b"", b"[]", b"{}", b'{"voters":[{}]}', b'{"voters":[1]}', b'{"voters":[{"node_id":1e999}]}'],
)
def test_malformed_voter_set_counts_as_missing(data: bytes | None) -> None:
    assert parse_voter_set(data) is None


def test_directory_keeps_its_id_when_it_is_renamed_but_not_when_it_is_restored(tmp_path: Path) -> None:
    files = real_world().files

    def read(name: str) -> DirectoryId:
        return DirectoryId(files, str(tmp_path / name), files.fingerprint, os.urandom)

    (tmp_path / "original/version-2").mkdir(parents=True)
    original = read("original")
    original.record()
    (tmp_path / "original").rename(tmp_path / "renamed")
    assert (read("renamed").value, read("renamed").is_copy) == (original.value, False)
    clock = tmp_path / "clock"
    clock.touch()
    recorded_ns = clock.stat().st_mtime_ns
    while clock.stat().st_mtime_ns == recorded_ns:  # File times advance in steps of some milliseconds.
        clock.touch()
    shutil.copytree(tmp_path / "renamed", tmp_path / "copy")
    assert read("copy").is_copy
    assert read("copy").value != original.value


@pytest.mark.parametrize("index", range(3))
@with_ensemble()
async def test_voters_restart_in_the_term_in_which_a_disk_was_replaced(
    ensemble: Ensemble, index: int
) -> None:
    replaced = ensemble.servers[index]
    replaced.replace_disk()
    await trio.sleep(5)
    replaced.start()
    leader, *followers = await ensemble.roles()
    for each in followers:
        each.stop()
        each.start()
        assert (await ensemble.roles())[0] is leader
    assert not [each for each in ensemble.invariants.messages if each.startswith("Rejecting")]
