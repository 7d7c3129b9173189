"""A status in the console is current, or says that it is not: with stopped and hung brokers, and without permissions."""

import socket
import threading
from contextlib import contextmanager

import pytest

from pykbroker.core.security.acls import ALL, ALLOW, AclEntry, ResourcePattern
from pykbroker.core.security.operations import ResourceType
from pykbroker.testing import Broker, Cluster
from pykbroker.tools.client.acl_requests import Acl, create_acls
from pykbroker.tools.client.cluster import Cluster as Client
from pykbroker.tools.client.errors import BrokerUnavailable
from pykbroker.tools.client.group_offsets import commit
from pykbroker.tools.client.settings import ClientSettings
from pykbroker.tools.console import broker_monitor, client_requests
from pykbroker.tools.console.access import matching_acls
from pykbroker.tools.console.broker_monitor import BrokerMonitor
from pykbroker.tools.console.brokers import role_of
from pykbroker.tools.console.client_pool import ClientPool
from pykbroker.tools.console.listener import ConsoleListener
from pykbroker.tools.console.routes import ConsoleApi
from pykbroker.tools.registry.values.client import RegistryClient
from tests.support.chromium import PATH
from tests.support.json_http import call_api
from tests.support.waiting import DEADLINE_S, eventually
from wire.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData

# The metadata never learns of a hung broker.
PATIENT = {"zookeeper.session.timeout.ms": 600_000, "replica.lag.time.max.ms": 600_000}
AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:admin",
}
OLD_MS = 1_500_000_000_000


@contextmanager
def console_of(address, settings=None, schemas=None):
    with (
        ClientPool(address, settings) as pool,
        ConsoleListener(lambda: ConsoleApi(pool, None, may_write=True, schemas=schemas), 0) as site,
    ):
        yield site


@contextmanager
def hung(broker):
    resume = broker._loop.freeze()
    try:
        yield
    finally:
        resume()


def get(site, path):
    status, result = call_api(site, f"/api/{path}")
    assert status == 200, result
    return result


def eventually_get(site, path, condition):
    """Return the first response that meets a condition. On a busy machine, a healthy broker can be late too."""
    responses = []

    def poll():
        responses.append(call_api(site, f"/api/{path}"))
        status, result = responses[-1]
        return status == 200 and condition(result)

    eventually(poll, what=lambda: f"{path}: {responses[-1]}")
    return responses[-1][1]


def commit_offsets(target, group, offsets):
    with Client.bootstrap(target.bootstrap_servers, None) as client:
        commit(client, group, {("orders", number): offset for number, offset in offsets.items()})


@pytest.fixture
def page(request):
    if PATH is None:
        pytest.skip("needs Chromium on the PATH")
    page = request.getfixturevalue("module_page")
    page.errors.clear()
    page.emulate_screen(1200, 800)
    yield page
    page.open("about:blank")
    assert page.errors == []


def show(page, site, route, expected):
    """Open a route, wait for a text, and return the page's text."""
    page.open(f"{site.url}/{route}")
    page.wait(f"document.body?.innerText.includes({expected!r})")
    return page.run("document.body.innerText")


@pytest.fixture(scope="module")
def cluster():
    """Each broker leads one partition of `orders`, with one record that the group `readers` has not read."""
    with Cluster(3, PATIENT | {"offsets.topic.num.partitions": 1, "log.retention.ms": -1}) as cluster:
        cluster.create_topic("orders", 3)
        for partition in range(3):
            cluster.produce("orders", "a", partition=partition, timestamp_ms=OLD_MS)
        commit_offsets(cluster, "readers", {0: 0, 1: 0, 2: 0})
        yield cluster


def other_than_coordinator(cluster):
    coordinator = cluster.coordinator(group="readers")
    return next((number, each) for number, each in enumerate(cluster.brokers) if each is not coordinator)


def test_console_outlives_its_bootstrap_broker():
    with Cluster(3) as cluster, console_of(cluster.brokers[2].bootstrap_servers) as site:
        cluster.create_topic("orders")
        get(site, "cluster")
        cluster.brokers[2].stop()
        eventually_get(site, "topics", lambda topics: topics["rows"][0]["behind"] == 1)
        eventually(lambda: call_api(site, "/api/delete-topic", {"name": "orders", "execute": 1})[0] == 200)


def test_hung_broker_is_reported_and_hides_nothing_of_the_others(cluster):
    number, victim = other_than_coordinator(cluster)
    is_elsewhere = [cluster.leader_id("orders", partition) != number for partition in range(3)]
    with console_of(victim.bootstrap_servers) as site:
        get(site, "cluster")
        eventually_get(site, "group?name=readers", lambda group: group["lag"] == 3)
        with hung(victim):
            shown = eventually_get(site, "cluster", lambda shown: len(shown["unresponsive"]) == 1)
            assert shown["unresponsive"] == [{"id": number, "address": victim.bootstrap_servers}]

            brokers = eventually_get(
                site, "brokers", lambda shown: sum(bool(row["disks"]) for row in shown["brokers"]) == 2
            )
            assert brokers["brokers"][number]["is_unresponsive"]
            assert {"topic": "orders", "leaderless": 0, "behind": 0, "unconfirmed": 3} in brokers["troubled"]

            topic = eventually_get(
                site,
                "topic?name=orders",
                lambda shown: [row["end"] == 1 for row in shown["partitions"]] == is_elsewhere,
            )
            assert (topic["offsets"], topic["bytes"]) == (None, None)
            eventually_get(
                site,
                "records?topic=orders",
                lambda shown: (len(shown["rows"]), shown["offline_partitions"]) == (2, 1),
            )

            group = eventually_get(
                site,
                "group?name=readers",
                lambda shown: [row["lag"] == 1 for row in shown["partitions"]] == is_elsewhere,
            )
            assert (group["lag"], group["kafka_lag"], group["age_seconds"]) == (None, None, None)
            assert group["lags"][-1][1] is None
        eventually_get(site, "group?name=readers", lambda group: group["lag"] == 3)


def test_groups_of_a_hung_coordinator_are_reported_as_missing(cluster, page):
    with console_of(cluster.bootstrap_servers) as site:
        show(page, site, "#/groups", "readers")
        with hung(cluster.coordinator(group="readers")):
            page.press("r", "r")
            assert "no groups" not in show(page, site, "#/groups", "Groups may be missing")
            show(page, site, "#/groups/readers", "A broker does not respond")
            assert "All replicas" not in show(page, site, "#/brokers", "Unconfirmed")
            assert "in sync" not in show(page, site, "#/topics", "3 unconfirmed")
            assert "does not respond" in page.run("document.getElementById('banner').innerText")
            show(page, site, "#/topics/orders/partitions", "(no response)")


def test_lag_and_its_chart_do_not_fall_with_an_offline_partition(page):
    with (
        Cluster(2, {"offsets.topic.num.partitions": 1}) as cluster,
        console_of(cluster.bootstrap_servers) as site,
    ):
        cluster.create_topic("orders", 2, {"retention.ms": -1}, replication_factor=1)
        for partition in range(2):
            cluster.produce("orders", "a", partition=partition, timestamp_ms=OLD_MS)
        commit_offsets(cluster, "readers", {0: 0, 1: 0})
        assert eventually_get(site, "groups", lambda shown: shown["rows"])["rows"][0]["age_seconds"] > 86_400
        show(page, site, "#/groups/readers", "Oldest unread record")
        page.wait(r"/Lag\s+2\s+Oldest unread record\s+[\d,]+ d \d+ h/.test(document.body.innerText)")

        other_than_coordinator(cluster)[1].stop()
        page.press("r", "r")
        page.wait(r"/Lag\s+unknown\s+Oldest unread record\s+unknown/.test(document.body.innerText)")
        assert "has no available leader" in page.run("document.body.innerText")
        assert {lag for _, lag in get(site, "group?name=readers")["lags"]} == {2, None}
        assert get(site, "groups")["rows"][0]["lag"] is None


class FakeClient:
    def send(self, *_, **__):
        pass

    def close(self):
        pass


def test_checks_share_the_ping_of_a_hung_broker(monkeypatch):
    monkeypatch.setattr(broker_monitor, "PATIENCE_MS", 0)
    resumed = threading.Event()
    attempts = []

    def connect(address):
        attempts.append(address)
        if address == "hung:1":
            assert resumed.wait(DEADLINE_S)
        return FakeClient()

    monitor = BrokerMonitor([("hung", 1)], connect)
    monitor.set_brokers([("healthy", 1)])
    for _ in range(3):
        assert monitor.check() == ([("healthy", 1)], {("hung", 1)})
    eventually(lambda: "hung:1" in attempts)
    assert sorted(attempts) == ["healthy:1", "hung:1"]
    resumed.set()
    monkeypatch.setattr(broker_monitor, "PATIENCE_MS", DEADLINE_S * 1000)
    eventually(lambda: not monitor.check().unresponsive)


def test_check_without_a_response_raises_the_error_of_the_bootstrap_server():
    def connect(address):
        raise BrokerUnavailable(address)

    monitor = BrokerMonitor([("first", 1)], connect)
    monitor.set_brokers([("second", 1)])
    with pytest.raises(BrokerUnavailable, match="first:1"):
        monitor.check()


def test_request_that_outlives_the_pool_leaves_no_connection_open(broker):
    pool = ClientPool(broker.bootstrap_servers)

    def close_pool(client):
        client.nodes()
        pool.__exit__()
        return client

    client = pool.read(close_pool)
    assert [each.connection.detach().fileno() for each in client._brokers.values()] == [-1]


def test_controller_in_the_metadata_is_ignored_if_there_is_a_quorum():
    assert [role_of(node, 2, None) for node in (1, 2)] == [None, "controller"]
    assert [role_of(node, 2, {"leader": 1}) for node in (1, 2)] == ["quorum leader", None]
    assert role_of(2, 2, {"error": "not authorized"}) is None


@pytest.mark.parametrize("route", ["#/topics/orders?search=a", "#/topics/orders/settings"])
def test_paused_page_shows_its_age_until_it_is_refreshed(page, console, broker, route):
    broker.produce("orders", "a")
    show(page, console, route, "orders")
    page.wait("document.querySelector('tbody tr')")
    page.run("{ const now = Date.now; Date.now = () => now() + 2 * 3600000 }")
    page.wait("document.getElementById('age').innerText.includes('Refresh paused. This page is 2 h')")
    page.run("document.querySelector('#age button').click()")
    page.wait("!document.getElementById('age').textContent.includes('2 h')")


def test_page_shows_its_age_while_a_refresh_hangs(page, console, broker):
    broker.create_topic("orders")
    show(page, console, "#/topics", "in sync")
    page.run("{ window.fetch = () => new Promise(() => {}) }")
    page.press("r", "r")
    page.run("{ const now = Date.now; Date.now = () => now() + 2 * 3600000 }")
    page.wait("document.getElementById('age').innerText.startsWith('This page is 2 h')")


@pytest.fixture(scope="module")
def secured():
    with Broker(AUTHORIZER, sasl="PLAIN", users={"admin": "a", "guest": "b"}) as broker:
        broker.create_topic("orders")
        yield broker


def settings_of(broker, user):
    return ClientSettings(broker.client_settings("java", user=user))


def test_user_without_permissions_is_not_told_that_all_is_well(page, secured):
    with console_of(secured.bootstrap_servers, settings_of(secured, "guest")) as site:
        assert "no topics yet" not in show(page, site, "#/topics", "No topic is visible")
        assert "no groups yet" not in show(page, site, "#/groups", "No group is visible")
        assert "in sync" not in show(page, site, "#/brokers", "Unknown: no topic is visible")


def test_user_links_to_the_acls_that_apply_to_it(page, secured, run_plain, tmp_path):
    admin = settings_of(secured, "admin")
    with Client.bootstrap(secured.bootstrap_servers, admin) as client:
        owners = {"reader": "own", "reader2": "foreign", "*": "shared", "writer": "User:reader"}
        create_acls(
            client,
            [
                Acl(ResourcePattern(ResourceType.GROUP, name), AclEntry(f"User:{user}", "*", ALL, ALLOW))
                for user, name in owners.items()
            ],
        )
    config = tmp_path / "admin.properties"
    config.write_text("".join(f"{name}={value}\n" for name, value in admin.values.items()))
    add_user = "--alter --entity-type users --entity-name reader --add-config SCRAM-SHA-512=[password=secret]"
    where = "--bootstrap-server", secured.bootstrap_servers, "--command-config", str(config)
    assert run_plain("kafka-configs", *add_user.split(), *where).code == 0
    with console_of(secured.bootstrap_servers, admin) as site:
        assert [row["name"] for row in get(site, "acls?user=reader")["rows"]] == ["own", "shared"]
        show(page, site, "#/access/users", "SCRAM-SHA-512")
        page.run("document.querySelector('tbody a').click()")
        page.wait("document.querySelector('tbody')?.innerText.includes('shared')")
        assert page.run("document.querySelectorAll('tbody tr').length") == 2


@pytest.mark.parametrize(
    ("search", "expected"),
    [("shop-orders", ["*", "shop-", "shop-orders"]), ("anna", ["refunds", "shop-orders"])],
)
def test_acl_search_finds_the_wider_acls_that_apply(search, expected):
    acls = [
        ("User:ben", "*", "literal"),
        ("User:*", "refunds", "literal"),
        ("User:ben", "shop-", "prefix"),
        ("User:ben", "shop", "literal"),
        ("User:anna", "shop-orders", "literal"),
    ]
    rows = [{"principal": principal, "name": name, "match": match} for principal, name, match in acls]
    assert [row["name"] for row in matching_acls(rows, search)] == expected


def test_access_page_of_a_default_broker_says_that_acls_are_off(page, console):
    show(page, console, "#/access", "ACLs are not enabled")
    show(page, console, "#/access/users", "There are no SCRAM users")


def test_registry_that_is_down_is_not_blamed_on_the_broker(page, broker):
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        schemas = RegistryClient(f"http://127.0.0.1:{refusing.getsockname()[1]}")
        with console_of(broker.bootstrap_servers, schemas=schemas) as site:
            assert call_api(site, "/api/subjects")[1]["kind"] == "registry"
            assert "retries" in show(page, site, "#/schemas", "The schema registry is unavailable")


def test_opened_request_pauses_the_refresh(page, console, broker):
    with Client.bootstrap(broker.bootstrap_servers, None) as client:
        client.coordinator("readers")
    show(page, console, "#/requests", "FindCoordinator")
    page.run("document.querySelector('.open').click()")
    page.wait("document.querySelector('.details')")
    first = page.run("Number(document.querySelector('.record').dataset.key)")
    is_paused = (
        "import('./requests.js').then(({requests}) => requests.isPaused({from: 0, rows: [{number: %d}]}))"
    )
    assert [page.run(is_paused % number) for number in (first, first + 1)] == [True, False]


def test_requests_are_paged(page, console, broker):
    total = client_requests.MAX_REQUESTS + 5
    with Client.bootstrap(broker.bootstrap_servers, None) as client:
        broker.requests.clear()
        for _ in range(total):
            client.coordinator("readers")
    total = len(broker.requests)
    show(page, console, "#/requests", f"1\N{EN DASH}200 of {total}")
    page.run("document.querySelector('.pages a').click()")
    page.wait(f"document.body.innerText.includes('201\N{EN DASH}{total} of {total}')")
    assert page.run("document.querySelectorAll('tbody tr').length") == total - 200


@pytest.mark.parametrize("fault", [None, "NOT_ENOUGH_REPLICAS"])
def test_rejected_produce_without_acks_is_found_by_its_error(console, broker, fault):
    broker.create_topic("orders")
    if fault:
        broker.faults.on("Produce").fail(fault)
    partition = PartitionProduceData(index=7, records=b"")
    request = ProduceRequest(acks=0, topic_data=[TopicProduceData(name="orders", partition_data=[partition])])
    with Client.bootstrap(broker.bootstrap_servers, None) as client, pytest.raises(BrokerUnavailable):
        client.send(request)
    error = fault or "UNKNOWN_TOPIC_OR_PARTITION"
    rows = get(console, f"requests?search={error.lower()}")["rows"]
    assert [(row["api"], row["errors"]) for row in rows] == [("Produce", [error])]
