"""A status in the console is current, or says that it is not: with stopped and hung brokers, and without permissions."""

import socket
import threading
from contextlib import contextmanager

import pytest
from confluent_kafka import Consumer

from pykbroker.config.jaas import PLAIN_MODULE, SCRAM_MODULE
from pykbroker.core.security.acls import ALL, ALLOW, AclEntry, ResourcePattern
from pykbroker.core.security.operations import ResourceType
from pykbroker.testing import Broker, Cluster
from pykbroker.tools.client import record_writer
from pykbroker.tools.client.acl_requests import Acl, create_acls
from pykbroker.tools.client.cluster import Cluster as Client
from pykbroker.tools.client.errors import BrokerUnavailable
from pykbroker.tools.client.group_offsets import commit
from pykbroker.tools.client.settings import ClientSettings
from pykbroker.tools.console import broker_monitor, client_requests
from pykbroker.tools.console.access import matching_acls
from pykbroker.tools.console.broker_monitor import BrokerMonitor
from pykbroker.tools.console.brokers import role_of
from pykbroker.tools.console.client_pool import PING_POLICY, ClientPool, MonitoredCluster
from pykbroker.tools.console.listener import ConsoleListener
from pykbroker.tools.console.params import Params
from pykbroker.tools.console.routes import ConsoleApi
from pykbroker.tools.registry.values.client import RegistryClient
from tests.support.chromium import PATH
from tests.support.console_page import wait_for_texts
from tests.support.json_http import call_api
from tests.support.waiting import DEADLINE_S, eventually
from wire.errors import ErrorCode
from wire.messages.describe_acls import DescribeAclsResponse
from wire.messages.describe_user_scram_credentials import DescribeUserScramCredentialsResponse
from wire.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from wire.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from wire.messages.sasl_authenticate import SaslAuthenticateRequest
from wire.records.record import Record, build_batch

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


def test_record_that_its_followers_did_not_acknowledge_may_have_been_written(monkeypatch):
    monkeypatch.setattr(record_writer, "REQUEST_TIMEOUT_MS", 1)
    with Cluster(2, PATIENT) as cluster:
        cluster.create_topic("orders")
        leader = cluster.leader("orders")
        (follower,) = (each for each in cluster.brokers if each is not leader)
        with console_of(leader.bootstrap_servers) as site:
            _, preview = call_api(site, "/api/produce", {"topic": "orders", "value": "a"})
            monkeypatch.setattr(record_writer, "request_producer", lambda _cluster: None)
            with hung(follower):
                _, result = call_api(site, "/api/apply", {"change": preview["change"]})
        assert "the record may have been written, so check that before you repeat it" in result["error"]
        assert [each.value for each in cluster.records("orders", count=1)] == [b"a"]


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


@pytest.mark.slower(keep=1)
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


@pytest.mark.parametrize(
    ("route", "response_class", "message"),
    [
        ("users", DescribeUserScramCredentialsResponse, None),
        (
            "acls",
            DescribeAclsResponse,
            "Request Request(processor=0, session=Session@1f) needs DESCRIBE permission.",
        ),
    ],
)
def test_denial_by_apache_kafka_is_explained_without_options_that_dev_lacks(
    console, monkeypatch, route, response_class, message
):
    denial = response_class(error_code=ErrorCode.CLUSTER_AUTHORIZATION_FAILED, error_message=message)
    monkeypatch.setattr(MonitoredCluster, "send", lambda *_arguments, **_options: denial)
    error = call_api(console, f"/api/{route}")[1]["error"]
    assert error.endswith(
        "the user needs the DESCRIBE permission on the cluster; grant it with `pykbroker acl allow`"
    )
    assert "Session" not in error


@pytest.mark.parametrize(
    ("changed", "api", "error", "reason"),
    [
        ({}, "SaslAuthenticate", "SASL_AUTHENTICATION_FAILED", "as 'guest' failed"),
        (
            {"sasl.mechanism": "SCRAM-SHA-256"},
            "SaslHandshake",
            "UNSUPPORTED_SASL_MECHANISM",
            "sasl.mechanism=PLAIN",
        ),
        (
            {"security.protocol": "PLAINTEXT"},
            "Metadata",
            "ILLEGAL_SASL_STATE",
            "security.protocol=SASL_PLAINTEXT",
        ),
    ],
)
def test_failed_authentication_is_listed_without_its_password(secured, changed, api, error, reason):
    secured.requests.clear()
    values = settings_of(secured, "guest").values | changed
    module = PLAIN_MODULE if values["sasl.mechanism"] == "PLAIN" else SCRAM_MODULE
    values["sasl.jaas.config"] = f'{module} required username="guest" password="misspelled";'
    with (
        pytest.raises(BrokerUnavailable),
        Client.bootstrap(secured.bootstrap_servers, ClientSettings(values), policy=PING_POLICY) as client,
    ):
        client.nodes()

    row = client_requests.list_requests(secured.requests, Params({"search": error}, None))["rows"][0]
    assert (row["api"], row["errors"]) == (api, (error,))
    assert reason in row["failures"][0].message
    shown = str(client_requests.show_request(secured.requests, Params({"number": row["number"]}, None)))
    assert "misspelled" not in shown
    assert b"misspelled".hex() not in shown


@pytest.mark.parametrize("name", ["ssl.key.password", "ssl.key.pasword", "my.plugin.token"])
def test_request_log_hides_credentials(console, broker, name):
    setting = AlterableConfig(name=name, value="hunter2")
    resource = AlterConfigsResource(resource_type=4, resource_name="0", configs=[setting])
    with Client.bootstrap(broker.bootstrap_servers, None) as client:
        client.send(IncrementalAlterConfigsRequest(resources=[resource], validate_only=True))
        client.send(SaslAuthenticateRequest(auth_bytes=b"hunter2"))
    for row in get(console, "requests")["rows"][:2]:
        assert '"(hidden)"' in get(console, f"request?number={row['number']}")["body"]


def test_request_shows_the_partition_that_failed_and_the_brokers_message(page, console, broker):
    for name in "orders", "refunds":
        broker.create_topic(name, 1, {"max.message.bytes": 100 if name == "refunds" else 1000})
    partition = PartitionProduceData(
        index=0, records=bytes(build_batch([Record(0, OLD_MS, None, bytes(200))]))
    )
    topics = [TopicProduceData(name=name, partition_data=[partition]) for name in ("orders", "refunds")]
    with Client.bootstrap(broker.bootstrap_servers, None) as client:
        response = client.send(ProduceRequest(acks=1, topic_data=topics), versions=(9, 12))
    message = response.responses[1].partition_responses[0].error_message
    assert "orders-0" not in show(page, console, "#/requests?search=refunds-0", f"refunds-0: {message}")
    page.run("document.querySelector('.open').click()")
    wait_for_texts(page, ".details .warn", f"refunds-0: MESSAGE_TOO_LARGE: {message}")


def test_negative_lag_is_explained(page, console, broker):
    broker.produce("orders", "a")
    commit_offsets(broker, "readers", {0: 5})
    show(page, console, "#/groups", "Negative lag in 1 partition")
    show(page, console, "#/groups/readers", "the committed offset is after the end of the log")


def test_reset_says_that_a_consumer_has_joined_since_its_preview(console, broker):
    broker.produce("orders", "a")
    commit_offsets(broker, "readers", {0: 1})
    _, preview = call_api(console, "/api/reset-group", {"name": "readers", "to": "earliest"})
    with Consumer({"bootstrap.servers": broker.bootstrap_servers, "group.id": "readers"}) as consumer:
        consumer.subscribe(["orders"])
        eventually(lambda: consumer.poll(0.05) or consumer.assignment())
        _, result = call_api(console, "/api/apply", {"change": preview["change"]})
    assert "group readers is active: a consumer has joined since the preview" in result["error"]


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
        assert "If this is a super user, no ACL applies" in page.run("document.body.innerText")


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
    assert rows[0]["failures"][0][:2] == ["orders-7", error]
