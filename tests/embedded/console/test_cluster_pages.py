"""The console's pages for schemas, ACLs, users, broker settings and the quorum, in Chromium."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from pykbroker.base.web.web_server import HttpError
from pykbroker.core.security.acls import ALL, DENY, PREFIXED, AclEntry, ResourcePattern
from pykbroker.core.security.operations import ResourceType
from pykbroker.testing import Broker
from pykbroker.tools.client.acl_requests import Acl, create_acls
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.group_offsets import commit
from pykbroker.tools.console.client_pool import ClientPool
from pykbroker.tools.console.listener import ConsoleListener
from pykbroker.tools.console.routes import ConsoleApi
from pykbroker.tools.console.schemas import MAX_DIFF_LINES, diff
from pykbroker.tools.registry.values.client import RegistryClient
from tests.support.chromium import PATH, Page
from tests.support.cli.fixtures import Run

MARKUP = "<img src=x onerror=document.title='owned'>"
SETTINGS = {
    "pykbroker.emulate": "4.4",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "delegation.token.secret.key": "top-secret",
}


@pytest.fixture(scope="module")
def kafka() -> Iterator[Broker]:
    with Broker(SETTINGS) as broker:
        yield broker


@pytest.fixture(scope="module")
def console(kafka: Broker, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Page]:
    if PATH is None:
        pytest.skip("needs Chromium on the PATH")
    registry = RegistryClient(kafka.schema_registry_url)
    with (
        ClientPool(kafka.bootstrap_servers) as pool,
        ConsoleListener(lambda: ConsoleApi(pool, None, may_write=True, schemas=registry), 0) as site,
    ):
        page = Page(tmp_path_factory.mktemp("chromium"))
        try:
            page.emulate_screen(390, 800)
            page.open(site.url)
            page.wait("document.querySelector('h1')")
            yield page
        finally:
            page.close()


def show(page: Page, route: str, expected: str) -> str:
    """Open a route, wait for a text, and return the page's text. Nothing may be rendered as HTML or overflow a phone."""
    page.run(f"location.hash = {route!r}")
    page.wait(f"document.querySelector('main').innerText.includes({expected!r})")
    assert page.run("document.querySelectorAll('img').length") == 0
    assert page.run("document.documentElement.scrollWidth") <= 390
    assert page.errors == []
    return page.run("document.querySelector('main').innerText")


def test_schema_page_shows_versions_and_their_diff(console: Page, kafka: Broker) -> None:
    fields = [{"name": "id", "type": "long"}, {"name": "note", "type": "string", "default": MARKUP}]
    for count in (1, 2):
        schema = {"type": "record", "name": "Order", "fields": fields[:count]}
        RegistryClient(kafka.schema_registry_url).register(MARKUP, {"schema": json.dumps(schema)})
    show(console, "#/schemas", "<img")
    console.run("document.querySelector('tbody a').click()")
    console.wait("document.querySelector('pre')?.innerText.includes('note')")
    assert "BACKWARD" in console.run("document.querySelector('.properties').innerText")
    console.run(
        "{ const select = document.querySelector('[aria-label=\"Compare with\"]');"
        " select.value = '1'; select.dispatchEvent(new Event('change')) }"
    )
    console.wait("document.querySelector('ins')")
    added = console.run("[...document.querySelectorAll('ins')].map((each) => each.innerText).join('')")
    assert MARKUP in added
    assert '"id"' not in added
    assert "Register" not in show(console, "#/schemas/missing", "Not found")


def test_acls_and_users_are_listed(console: Page, kafka: Broker, run_plain: Run) -> None:
    with Cluster.bootstrap(kafka.bootstrap_servers, None) as cluster:
        pattern = ResourcePattern(ResourceType.TOPIC, "shop-", PREFIXED)
        create_acls(cluster, [Acl(pattern, AclEntry(f"User:{MARKUP}", "192.0.2.7", ALL, DENY))])
    user = (
        "--entity-type",
        "users",
        "--entity-name",
        "alice",
        "--add-config",
        "SCRAM-SHA-512=[password=hunter2]",
    )
    assert (
        run_plain("kafka-configs", "--bootstrap-server", kafka.bootstrap_servers, "--alter", *user).code == 0
    )
    text = show(console, "#/access", "deny all")
    assert "topic prefix" in text
    assert "from 192.0.2.7" in text
    assert "User:<img" in text
    assert "alice" in show(console, "#/access/users", "SCRAM-SHA-512")
    show(console, "#/access?search=nobody", "Nothing matches")


def test_broker_settings_and_quorum_are_shown(console: Page) -> None:
    show(console, "#/brokers", "leader in epoch 1")
    text = show(console, "#/brokers/0?search=token.secret", "hidden")
    assert "top-secret" not in text
    assert "retention" not in text
    show(console, "#/brokers/7", "7 is offline or does not exist")


def test_committed_offset_is_decoded_and_its_group_deleted(console: Page, kafka: Broker) -> None:
    kafka.create_topic("orders")
    with Cluster.bootstrap(kafka.bootstrap_servers, None) as cluster:
        commit(cluster, "billing", {("orders", 0): 42})
    assert '{"group": "billing", "topic": "orders"' in show(
        console, "#/topics/__consumer_offsets", '"offset": 42'
    )
    show(console, "#/groups/billing", "Reset offsets")
    console.run("document.querySelector('.danger').click()")
    console.wait("document.querySelector('dialog input')")
    console.run("document.querySelector('dialog input').value = 'billing'")
    console.run("document.querySelector('dialog .danger').click()")
    console.wait("document.querySelector('.notice')")
    assert "billing" not in kafka.groups


def test_deleting_a_group_needs_write(kafka: Broker) -> None:
    with ClientPool(kafka.bootstrap_servers) as pool, pytest.raises(HttpError, match="read-only"):
        ConsoleApi(pool, None, may_write=False).handle("POST", "delete-group", {"name": "billing"})


@pytest.mark.parametrize(
    ("old", "new"),
    [("abc", "abc"), ("", "ab"), ("aba", "a"), ("abcd", "axcyd"), ("a" + "x" * (MAX_DIFF_LINES + 1), "ab")],
    ids=range(5),
)
def test_diff_contains_both_versions(old: str, new: str) -> None:
    lines = diff([*old], [*new])
    assert "".join(line for mark, line in lines if mark != "+") == old
    assert "".join(line for mark, line in lines if mark != "-") == new
    assert all(mark == " " for mark, _ in lines) == (old == new)
