"""ACLs reach all brokers, and survive restarts, session expiry, malformed znodes and metadata loss."""

from __future__ import annotations

from typing import Any

import pytest
import trio

from pykbroker.assembly.broker import Broker
from pykbroker.core.security import acl_znodes
from pykbroker.core.security.acl_znodes import parse_acls
from pykbroker.core.security.acls import ALL, ANY, DENY, PREFIXED, AclRules, ResourcePattern
from pykbroker.core.security.operations import AclOperation
from pykbroker.server.cluster.broker_registration import update_registration
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.world.acls import (
    AUTHORIZER,
    READ,
    WRITE,
    create_acls,
    decisions,
    is_allowed,
    topic_acl,
)
from tests.support.world.broker import restore_metadata, running_broker
from tests.support.world.client import connect
from tests.support.world.cluster import Cluster
from tests.support.world.decorators import in_world, on_cluster
from tests.support.world.znode_client import write_until, znode_client
from wire.errors import ErrorCode
from wire.messages.delete_acls import DeleteAclsFilter
from zk.data import check_path

PERMISSIVE_AUTHORIZER = AUTHORIZER | {"allow.everyone.if.no.acl.found": "true"}


@on_cluster(AUTHORIZER)
async def test_acl_changes_reach_all_brokers(cluster: Cluster) -> None:
    await create_acls(cluster, 1, topic_acl("orders"), topic_acl("mine-", WRITE, PREFIXED))
    assert is_allowed(cluster, 1, "orders")  # This broker enforces the ACL by the time that it responds.
    await cluster.wait_until(
        lambda: decisions(cluster, "orders") == decisions(cluster, "mine-x", WRITE) == {True}, 1
    )
    assert decisions(cluster, "orders", WRITE) == {False}
    # A restarted broker loads the ACLs.
    await cluster.stop(2)
    await cluster.start(2)
    assert is_allowed(cluster, 2, "mine-x", WRITE)
    # Delete them through a third broker.
    (deleted,) = (
        await cluster.request(0, "DeleteAcls", filters=[DeleteAclsFilter(**match_all())])
    ).filter_results
    assert {each.resource_name for each in deleted.matching_acls} == {"orders", "mine-"}
    await cluster.wait_until(
        lambda: decisions(cluster, "orders") == decisions(cluster, "mine-x", WRITE) == {False}, 1
    )


@in_world()
async def test_acl_change_is_parsed_once_by_each_other_broker(world: MemoryWorld, monkeypatch: Any) -> None:
    """The broker that wrote the change already knows the result, however many principals the resource has."""
    parsed: list[str] = []

    def parse(path: str, data: bytes | None) -> AclRules:
        parsed.append(path)
        return parse_acls(path, data)

    async with Cluster.running(world, **AUTHORIZER) as cluster:
        await create_acls(
            cluster, 0, *(topic_acl("orders", principal=f"User:{number}") for number in range(300))
        )
        await trio.sleep(1)
        monkeypatch.setattr(acl_znodes, "parse_acls", parse)
        await create_acls(cluster, 0, topic_acl("orders"))
        await trio.sleep(1)
        assert decisions(cluster, "orders") == {True}
        await create_acls(cluster, 1, topic_acl("orders", permission=DENY))
        await trio.sleep(1)
        assert decisions(cluster, "orders") == {False}
        assert len(parsed) == 4
        # The same holds for a deletion.
        (deleted,) = (
            await cluster.request(
                2, "DeleteAcls", filters=[DeleteAclsFilter(**match_all() | {"permission_type": DENY})]
            )
        ).filter_results
        assert [each.principal for each in deleted.matching_acls] == ["User:alice"]
        await trio.sleep(1)
        assert decisions(cluster, "orders") == {True}
        assert len(parsed) == 6


@on_cluster(AUTHORIZER)
async def test_concurrent_acl_changes_on_different_brokers_are_all_kept(cluster: Cluster) -> None:
    async with trio.open_nursery() as nursery:
        for broker_id, operation in enumerate((READ, WRITE, AclOperation.ALTER)):
            nursery.start_soon(create_acls, cluster, broker_id, topic_acl("orders", operation))
    await cluster.wait_until(
        lambda: all(
            decisions(cluster, "orders", each) == {True} for each in (READ, WRITE, AclOperation.ALTER)
        ),
        5,
    )


@on_cluster(AUTHORIZER)
async def test_broker_reloads_acls_after_its_session_expired(cluster: Cluster) -> None:
    await create_acls(cluster, 0, topic_acl("orders"))
    await cluster.wait_until(lambda: decisions(cluster, "orders") == {True})
    # ACLs change while a broker is disconnected for longer than its session timeout.
    cluster.block_link(2, "zk")
    await create_acls(cluster, 0, topic_acl("orders", permission=DENY), topic_acl("others"))
    await cluster.wait_until(lambda: 2 not in cluster.brokers[0].metadata.image.brokers)
    assert is_allowed(cluster, 2, "orders")  # The broker keeps enforcing the ACLs that it has.
    cluster.heal()
    await cluster.wait_until(
        lambda: decisions(cluster, "orders") == {False} and decisions(cluster, "others") == {True}
    )


@on_cluster(AUTHORIZER)
async def test_legacy_acl_change_notification_is_understood(cluster: Cluster) -> None:
    async with znode_client(cluster) as store:
        row = b'{"host":"*","permissionType":"Allow","operation":"Read","principal":"User:alice"}'
        await store.create("/kafka-acl/Topic/orders", b'{"version":1,"acls":[%s]}' % row)
        await store.create("/kafka-acl-changes/acl_changes_", b"Topic:orders", sequential=True)
        await cluster.wait_until(lambda: decisions(cluster, "orders") == {True})


@in_world()
async def test_malformed_acls_deny_access(world: MemoryWorld, caplog: Any) -> None:
    """Ignoring an unreadable ACL would lift its denial if allow.everyone.if.no.acl.found is set."""
    async with Cluster.running(world, **PERMISSIVE_AUTHORIZER) as cluster, znode_client(cluster) as store:
        await create_acls(cluster, 0, topic_acl("orders", ALL, permission=DENY))
        await cluster.wait_until(
            lambda: decisions(cluster, "orders") == {False} and decisions(cluster, "others") == {True}
        )
        # Write malformed ACLs and notifications.
        await store.set("/kafka-acl/Topic/orders", b"garbage")
        await store.create("/kafka-acl/Topic/others", b'{"version":1,"acls":[{"permissionType":"Deny"}]}')
        for name in (b"orders", b"others", b"nonsense", b"", b"Topic"):
            await store.create("/kafka-acl-changes/acl_changes_", b"TOPIC:" + name, sequential=True)
        await store.create("/kafka-acl-changes/acl_changes_", b"nonsense", sequential=True)
        await store.create("/kafka-acl-extended-changes/acl_changes_", b"{}", sequential=True)
        await cluster.wait_until(lambda: decisions(cluster, "others") == {False})
        assert decisions(cluster, "orders") == {False}
        # A restarted broker denies access too.
        await cluster.stop(1)
        await cluster.start(1)
        assert decisions(cluster, "orders") == decisions(cluster, "others") == {False}
        # The malformed ACLs are listed and can be deleted.
        response = await cluster.request(1, "DescribeAcls", **match_all())
        assert {each.resource_name for each in response.resources} == {"orders", "others"}
        deleted = await cluster.request(1, "DeleteAcls", filters=[DeleteAclsFilter(**match_all())])
        assert not any(each.error_code for each in deleted.filter_results[0].matching_acls)
        await cluster.wait_until(
            lambda: decisions(cluster, "orders") == decisions(cluster, "others") == {True}
        )
    assert "/kafka-acl/Topic/others cannot be read" in caplog.text


def match_all() -> dict[str, Any]:
    """Return the fields of a filter that matches every ACL."""
    return {
        "resource_name_filter": None,
        "principal_filter": None,
        "host_filter": None,
        "resource_type_filter": ANY,
        "pattern_type_filter": ANY,
        "operation": ANY,
        "permission_type": ANY,
    }


@on_cluster({"authorizer.class.name": AUTHORIZER["authorizer.class.name"]}, brokers=1)
async def test_inter_broker_requests_need_cluster_action(cluster: Cluster) -> None:
    """The client is neither a super user nor has an ACL for it."""
    for api in (
        "LeaderAndIsr",
        "StopReplica",
        "UpdateMetadata",
        "ControlledShutdown",
        "AlterPartition",
    ):
        response = await cluster.request(0, api)
        assert response.error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED, api


@pytest.mark.parametrize("is_lost", [True, False])
@in_world()
async def test_acls_are_recovered_after_metadata_loss(world: MemoryWorld, is_lost: bool) -> None:
    """Recovery restores the latest ACLs, and none that were deleted."""
    host = world.host("a")
    async with (
        running_broker(host, PERMISSIVE_AUTHORIZER) as broker,
        await connect(world, "a") as client,
    ):
        await client.request(
            "CreateAcls", creations=[topic_acl("orders", permission=DENY), topic_acl("gone", WRITE)]
        )
        await trio.sleep(5)
        backup = host.disk.after_kill()
        # ACLs change after the backup.
        gone = DeleteAclsFilter(**{**match_all(), "resource_name_filter": "gone"})
        await client.request("DeleteAcls", filters=[gone])
        await client.request("CreateAcls", creations=[topic_acl("later-", ALL, PREFIXED, DENY)])
        acls = stored(broker)
        assert len(acls) == 2
    # The metadata is lost or rolled back.
    restore_metadata(host, MemoryDisk() if is_lost else backup)
    async with running_broker(host, PERMISSIVE_AUTHORIZER) as broker:
        assert stored(broker) == acls


def stored(broker: Broker) -> dict[ResourcePattern, AclRules]:
    assert broker.authorizer is not None
    return dict(broker.authorizer.acls.patterns())


@on_cluster(PERMISSIVE_AUTHORIZER)
async def test_running_brokers_restore_acls_after_a_metadata_rollback(cluster: Cluster) -> None:
    """This includes changes since the brokers last wrote their metadata copies."""
    await trio.sleep(100)
    # Both ACLs are newer than the backup, and the second is also newer than the metadata copies.
    backup = cluster.world.host("zk").disk.after_kill()
    await create_acls(cluster, 0, topic_acl("orders", permission=DENY))
    await trio.sleep(100)
    await create_acls(cluster, 0, topic_acl("later", permission=DENY))
    await cluster.wait_until(lambda: decisions(cluster, "later") == {False})
    # Restore the backup.
    cluster.kill_store(backup)
    await trio.sleep(30)
    await cluster.start_store()
    async with znode_client(cluster) as store:

        async def are_recovered() -> bool:
            assert decisions(cluster, "orders") == decisions(cluster, "later") == {False}
            return sorted((await store.children("/kafka-acl/Topic"))[0]) == ["later", "orders"]

        await write_until(store, are_recovered)
    await trio.sleep(30)
    assert decisions(cluster, "orders") == decisions(cluster, "later") == {False}


@on_cluster(AUTHORIZER)
async def test_acl_change_larger_than_one_metadata_transaction_succeeds(cluster: Cluster) -> None:
    """One request changes twelve znodes of 1.2 MB in total. A single znode is limited to about 1 MB."""
    names = [f"t{number}" for number in range(12)]
    users = [f"User:{number:03}{'x' * 900}" for number in range(100)]
    for name in names:
        await create_acls(cluster, 1, *(topic_acl(name, principal=user) for user in users))
    await create_acls(cluster, 1, *(topic_acl(name) for name in names))
    assert all(is_allowed(cluster, 1, name) for name in names)
    for part in range(10):
        await create_acls(cluster, 1, *(topic_acl("large", principal=f"{user}{part}") for user in users))
    response = await cluster.request(
        1, "CreateAcls", creations=[topic_acl("large", principal=f"{user}-") for user in users]
    )
    assert {each.error_code for each in response.results} == {ErrorCode.INVALID_REQUEST}


UNUSUAL_NAMES = (
    "shop/orders",
    "/shop//",
    "..",
    "\U0001f6d2",
    "tab\t",
    "shop%2Fcarts",
    "pykbroker-escaped:plain",
)


@on_cluster(AUTHORIZER)
async def test_acl_can_name_what_is_not_a_valid_znode_name(cluster):
    await create_acls(cluster, 1, *map(topic_acl, UNUSUAL_NAMES), topic_acl("team/", WRITE, PREFIXED))
    await cluster.stop(2)
    await cluster.start(2)
    for name in UNUSUAL_NAMES:
        assert decisions(cluster, name) == {True}, name
    assert decisions(cluster, "team/a", WRITE) == {True}
    for name in ("shop", "shop/carts", "shop%2Forders", "pykbroker-escaped:shop%2Forders", "plain"):
        assert decisions(cluster, name) == {False}, name

    filters = [DeleteAclsFilter(**match_all())]
    (deleted,) = (await cluster.request(0, "DeleteAcls", filters=filters)).filter_results
    assert {each.resource_name for each in deleted.matching_acls} == {*UNUSUAL_NAMES, "team/"}
    await cluster.wait_until(lambda: not any(len(each.authorizer.acls) for each in cluster.brokers.values()))


@on_cluster(AUTHORIZER)
async def test_acl_is_refused_if_a_broker_would_ignore_it_or_its_name_is_reserved(cluster):
    older = cluster.brokers[2]
    await update_registration(older.store, older.registration.current._replace(reads_escaped_acls=False), 0)
    await cluster.wait_until(
        lambda: (
            not any(each.metadata.image.brokers[2].reads_escaped_acls for each in cluster.brokers.values())
        )
    )
    rows = [topic_acl(name) for name in ("shop/orders", "pykbroker-escaped:a%2Fb", "orders")]
    for node in cluster.brokers:
        ignored, reserved, plain = (await cluster.request(node, "CreateAcls", creations=rows)).results
        assert ignored.error_message.startswith("Broker 2 would ignore")
        assert "is reserved" in reserved.error_message
        assert plain.error_code == 0


def test_escaped_name_is_read_back_from_its_path_and_its_notification():
    for name in UNUSUAL_NAMES:
        for pattern_type, prefix in acl_znodes.CHANGE_PREFIXES.items():
            pattern = ResourcePattern(3, name, pattern_type)
            check_path(acl_znodes.path_of(pattern))
            assert acl_znodes.pattern_of(acl_znodes.path_of(pattern)) == pattern
            assert acl_znodes.parse_change(f"{prefix}1", acl_znodes.format_change(pattern)) == pattern
