"""What clients see on leaders and followers."""

from __future__ import annotations

import pytest
import trio

from tests.support.zk.raw_client import RawClient, create
from tests.support.zk.simulated_ensemble import LIMITS, PORT, TIMEOUTS, Ensemble, Server, with_ensemble
from zk import schemas
from zk.access import MAX_CREDENTIAL_LENGTH, digest_id
from zk.client_session import Credential
from zk.data import Acl, KeeperState, Perms, WatchEvent
from zk.errors import AuthFailed, BadArguments, BadVersion, MultiError, NoAuth, NodeExists, NoNode
from zk.fourletter import NOT_SERVING
from zk.operations import CloseSession, Create, SetData
from zk.proto import Op

ROLES = pytest.mark.parametrize("role", [0, 1], ids=["leader", "follower"])


async def raw_client(ensemble: Ensemble, server: Server, **handshake: object) -> RawClient:
    client = RawClient(await ensemble.world.host("client").world.network.connect(server.name, PORT))
    await client.handshake(**handshake)
    return client


@ROLES
@with_ensemble()
async def test_acls_apply_to_writes_through_any_server(ensemble: Ensemble, role: int) -> None:
    server = (await ensemble.roles())[role]
    owner = ensemble.new_client(server, credentials=[Credential("digest", b"alice:secret")])
    await owner.create("/private", acl=[Acl(Perms.ALL, "digest", digest_id("alice:secret"))])
    await owner.set("/private", b"mine")
    with pytest.raises(NoAuth):
        await ensemble.new_client(server).set("/private", b"theirs")


@ROLES
@with_ensemble()
async def test_failures_reach_the_client_and_change_nothing(ensemble: Ensemble, role: int) -> None:
    client = ensemble.new_client((await ensemble.roles())[role])
    await client.create("/a")
    with pytest.raises(NodeExists):
        await client.create("/a")
    with pytest.raises(MultiError) as raised:
        await client.multi([Create("/b"), SetData("/a", b"", 7)])
    assert (raised.value.index, type(raised.value.error)) == (1, BadVersion)
    with pytest.raises(BadArguments):
        await client.multi([Create(f"/{number}") for number in range(LIMITS.max_operations + 1)])
    assert all(each.paths == {"/a"} for each in await ensemble.roles())


@ROLES
@with_ensemble()
async def test_pipelined_requests_get_ordered_responses(ensemble: Ensemble, role: int) -> None:
    client = await raw_client(ensemble, (await ensemble.roles())[role])
    await create(client, "/a")
    xids = []
    for version in range(20):
        xids.append(
            await client.send(Op.SET_DATA, schemas.SetDataRequest, path="/a", data=b"", version=version)
        )
        xids.append(await client.send(Op.SYNC, schemas.PathRequest, path="/"))
        xids.append(await client.send(Op.EXISTS, schemas.ReadRequest, path="/a"))
    replies = [await client.reply() for _ in xids]
    assert [(xid, error) for xid, _, error, _ in replies] == [(xid, 0) for xid in xids]
    assert [schemas.StatResponse.parse(0, each[3])[0].stat.version for each in replies[2::3]] == [
        *range(1, 21)
    ]


@ROLES
@with_ensemble()
async def test_uncommitted_write_is_neither_acknowledged_nor_visible(ensemble: Ensemble, role: int) -> None:
    leader, follower, other = await ensemble.roles()
    writer = await raw_client(ensemble, leader)
    reader = await raw_client(ensemble, (leader, follower)[role])
    other.stop()
    ensemble.world.network.cut(follower.name, leader.name, one_way=True)
    await writer.send(Op.CREATE, schemas.CreateRequest, path="/a", acl=[Acl(Perms.ALL, "world", "anyone")])
    await ensemble.until(lambda: "/a" in follower.paths)
    await reader.send(Op.EXISTS, schemas.ReadRequest, path="/a")
    assert await writer.frame() is None
    assert await reader.frame() is None


@ROLES
@with_ensemble(size=5)
async def test_deposed_leader_completes_no_sync(ensemble: Ensemble, role: int) -> None:
    """Its timeout is long here, as if its process had been paused."""
    ensemble.stop()
    ensemble.servers[-1].timeouts = TIMEOUTS._replace(silence_s=1000)
    ensemble.start()
    leader, loyal, *others = await ensemble.roles()
    assert leader is ensemble.servers[-1]
    reader = await raw_client(ensemble, (leader, loyal)[role], timeout_ms=10_000)
    assert await reader.request(Op.SYNC, schemas.PathRequest, path="/") == 0
    for one in leader, loyal:
        for other in others:
            ensemble.world.network.cut(one.name, other.name)
    await ensemble.new_client(*others).create("/new")
    assert leader.is_leader
    await reader.send(Op.SYNC, schemas.PathRequest, path="/")
    with trio.move_on_after(5):
        assert await reader.frame() is None


@ROLES
@with_ensemble()
async def test_sync_takes_one_round_trip_to_a_quorum_and_writes_nothing(
    ensemble: Ensemble, role: int
) -> None:
    server = (await ensemble.roles())[role]
    client = ensemble.new_client(server)
    await client.exists("/")
    zxid = server.replica.last_zxid
    with trio.fail_after(TIMEOUTS.tick_s / 4):  # It does not wait for the leader's next periodic ping.
        async with trio.open_nursery() as nursery:
            for _ in range(20):
                nursery.start_soon(client.sync)
                await trio.sleep(0.0007)
    assert server.replica.last_zxid == zxid


@with_ensemble()
async def test_long_user_name_fails_only_its_own_client(ensemble: Ensemble) -> None:
    _, follower, _ = await ensemble.roles()
    serving = follower.serving
    longest = ("\N{GRINNING FACE}" * (MAX_CREDENTIAL_LENGTH - 1) + ":").encode()
    with pytest.raises(AuthFailed):
        await ensemble.new_client(follower, credentials=[Credential("digest", longest + b"x")]).create("/a")
    await ensemble.new_client(follower, credentials=[Credential("digest", longest)]).create("/a")
    assert follower.serving is serving


@ROLES
@with_ensemble()
async def test_session_lives_while_its_client_is_active_and_expires_afterwards(
    ensemble: Ensemble, role: int
) -> None:
    server = (await ensemble.roles())[role]
    client = ensemble.new_client(server, timeout_ms=2_000)
    await client.create("/ephemeral", ephemeral=True)
    await trio.sleep(20)
    assert client.state is KeeperState.SYNC_CONNECTED
    ensemble.world.network.cut("client", server.name)
    await ensemble.until(lambda: not any(each.paths for each in ensemble.servers), timeout_s=4)
    ensemble.world.network.heal()
    await ensemble.until(lambda: client.state is KeeperState.EXPIRED)


@with_ensemble()
async def test_session_and_watch_survive_the_loss_of_the_leader(ensemble: Ensemble) -> None:
    leader, *followers = await ensemble.roles()
    client, events = ensemble.new_client(), list[WatchEvent]()
    await client.create("/ephemeral", ephemeral=True)
    await client.exists("/watched", events.append)
    leader.stop()
    await ensemble.roles(*followers)
    await ensemble.new_client(*followers).create("/watched")
    await ensemble.until(lambda: events)
    await trio.sleep(20)
    assert all(each.paths == {"/ephemeral", "/watched"} for each in followers)


@ROLES
@with_ensemble()
async def test_closed_session_loses_its_ephemerals_and_cannot_be_resumed(
    ensemble: Ensemble, role: int
) -> None:
    servers = await ensemble.roles()
    client = await raw_client(ensemble, servers[role])
    await create(client, "/ephemeral", flags=1)
    assert await client.request(Op.CLOSE_SESSION) == 0
    assert not any(each.paths for each in await ensemble.roles())
    for server in servers:
        assert (
            await raw_client(ensemble, server, session_id=client.session_id, password=client.password)
        ).session_id == 0


@pytest.mark.parametrize(
    ("source", "target"), [(0, 1), (1, 0), (1, 2)], ids=["from leader", "to leader", "between followers"]
)
@with_ensemble()
async def test_old_connection_cannot_write_after_its_session_has_moved(
    ensemble: Ensemble, source: int, target: int
) -> None:
    servers = await ensemble.roles()
    old = await raw_client(ensemble, servers[source])
    new = await raw_client(ensemble, servers[target], session_id=old.session_id, password=old.password)
    assert new.session_id == old.session_id
    await old.send(Op.CREATE, schemas.CreateRequest, path="/old", acl=[Acl(Perms.ALL, "world", "anyone")])
    assert await old.frame() is None
    await create(new, "/new")
    assert all(each.paths == {"/new"} for each in await ensemble.roles())


@ROLES
@with_ensemble()
async def test_old_connection_cannot_write_after_the_new_server_has_died(
    ensemble: Ensemble, role: int
) -> None:
    servers = await ensemble.roles()
    old = await raw_client(ensemble, servers[role])
    new = await raw_client(ensemble, servers[2], session_id=old.session_id, password=old.password)
    await create(new, "/new")
    servers[2].kill()
    await ensemble.until(lambda: servers[0].serving.owners.get(old.session_id) is None)
    await old.send(Op.CREATE, schemas.CreateRequest, path="/old", acl=[Acl(Perms.ALL, "world", "anyone")])
    assert await old.frame() is None
    resumed = await raw_client(ensemble, servers[role], session_id=old.session_id, password=old.password)
    await create(resumed, "/resumed")
    assert servers[0].paths == {"/new", "/resumed"}


@with_ensemble()
async def test_follower_closes_the_old_connection_before_the_leader_confirms_the_new_one(
    ensemble: Ensemble, monkeypatch: pytest.MonkeyPatch
) -> None:
    _, follower, _ = await ensemble.roles()
    old = await raw_client(ensemble, follower)
    monkeypatch.setattr(follower.serving, "complete_revalidation", lambda *_: None)
    with trio.move_on_after(0.1):
        await raw_client(ensemble, follower, session_id=old.session_id, password=old.password)
    with trio.fail_after(0.1):
        assert await old.frame() is None


@pytest.mark.parametrize(("command", "response"), [(b"ruok", b"imok"), (b"srvr", NOT_SERVING.encode())])
@with_ensemble()
async def test_server_without_a_quorum_is_alive_but_not_serving(
    ensemble: Ensemble, command: bytes, response: bytes
) -> None:
    survivor, *others = await ensemble.roles()
    for server in others:
        server.kill()
    await ensemble.until(lambda: survivor.serving is None)
    stream = await ensemble.world.host("client").world.network.connect(survivor.name, PORT)
    await stream.send_all(command)
    assert await stream.receive_some() == response


@with_ensemble()
async def test_forwarded_write_that_arrives_after_its_session_has_ended_is_rejected(
    ensemble: Ensemble,
) -> None:
    leader, follower, _ = await ensemble.roles()
    client = await raw_client(ensemble, follower)
    await client.send(Op.CREATE, schemas.CreateRequest, path="/late", acl=[Acl(Perms.ALL, "world", "anyone")])
    # Each hop takes a virtual millisecond, so the write is on its way to the leader.
    await trio.sleep(0.0015)
    leader.replica.database.submit(CloseSession(), client.session_id)
    assert await client.frame() is None
    assert not any(each.paths for each in await ensemble.roles())


@ROLES
@with_ensemble()
async def test_check_outside_a_multi_compares_the_version(ensemble: Ensemble, role: int) -> None:
    client = await raw_client(ensemble, (await ensemble.roles())[role])
    await create(client, "/a")
    for path, version, code in (
        ("/a", 0, 0),
        ("/a", -1, 0),
        ("/a", 1, BadVersion.code),
        ("/b", 0, NoNode.code),
    ):
        assert await client.request(Op.CHECK, schemas.VersionRequest, path=path, version=version) == code
