"""The console's page in Chromium: with a mouse, with the keyboard, and on a phone screen."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from pykbroker.testing import Broker
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.group_offsets import commit
from pykbroker.tools.console.client_pool import ClientPool
from pykbroker.tools.console.listener import ConsoleListener
from pykbroker.tools.console.routes import ConsoleApi
from tests.support.chromium import PATH, Page

MARKUP = "<img src=x onerror=document.title='owned'>"
PHONE = 390, 800

pytestmark = pytest.mark.skipif(PATH is None, reason="needs Chromium on the PATH")


@pytest.fixture
def page(module_page: Page, console: ConsoleListener) -> Iterator[Page]:
    """The topic list on a phone screen. The test fails if the page reports an error."""
    module_page.errors.clear()
    module_page.emulate_screen(*PHONE)
    module_page.open(console.url)
    module_page.wait("document.querySelector('h1')")
    yield module_page
    assert module_page.errors == []


def go(page: Page, fragment: str) -> None:
    """Navigate to a URL fragment."""
    page.run(f"location.hash = {fragment!r}")
    page.wait("document.querySelector('h1')")


def refresh(page: Page) -> None:
    """Refresh now, because the page polls less often on a busy machine."""
    page.press("r", "r")


def commit_as(broker: Broker, group: str, offset: int) -> None:
    """Commit an offset for orders-0."""
    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        commit(cluster, group, {("orders", 0): offset})


def test_request_errors_are_visible_on_a_phone(page: Page, broker: Broker) -> None:
    broker.create_topic("orders")
    broker.faults.on(api="Metadata", times=1).fail("NOT_CONTROLLER")
    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        cluster.nodes()
    go(page, "#/requests")
    page.wait("document.querySelector('.errors span')?.offsetHeight > 0")


def test_long_names_are_shortened_to_one_line(page: Page, broker: Broker) -> None:
    """Their end stays visible, because names with a common prefix differ there."""
    broker.create_topic("orders")
    names = ["short", "com.example." + "shop." * 40 + "billing", "com.example." + "shop." * 40 + "shipping"]
    for name in names:
        commit_as(broker, name, 0)
    for width in (PHONE[0], 768, 1440):
        page.emulate_screen(width, 800)
        go(page, "#/groups")
        page.wait("document.querySelectorAll('tbody a').length === 3")
        heights = page.run("[...document.querySelectorAll('tbody tr')].map((each) => each.offsetHeight)")
        assert max(heights) == min(heights)
        ends = "[...document.querySelectorAll('tbody a')].map((each) => each.lastChild.innerText)"
        assert [end[-4:] for end in page.run(ends)] == ["ling", "ping", "hort"]
        assert page.run("document.documentElement.scrollWidth") == width


def click_button(page: Page, title: str) -> None:
    """Click the button with this title in the open dialog."""
    page.wait("document.querySelector('dialog[open]')")
    find = f"[...document.querySelectorAll('dialog button')].find((each) => each.innerText === {title!r})"
    page.wait(find)
    page.run(f"{find}.click()")


def fill_field(page: Page, label: str, text: str) -> None:
    """Replace the text of the field with this label in the open dialog."""
    page.run(f"document.querySelector('dialog [aria-label=\"{label}\"]').select()")
    page.type(text)


def test_record_is_edited_and_resent(page: Page, broker: Broker) -> None:
    """One part is edited. The bytes that a browser field cannot represent stay unchanged."""
    headers = [("a", b"\xff"), ("b", None)]
    broker.produce("orders", "one\r\ntwo", key="mixed\r\n\r", headers=headers)
    go(page, "#/topics/orders")
    page.wait("document.querySelector('.open')")
    page.run("document.querySelector('.open').click()")
    page.wait("document.querySelector('.resend')")
    page.run("document.querySelector('.resend').click()")
    fill_field(page, "Value", "three\nfour")
    click_button(page, "Continue")
    click_button(page, "Produce")
    page.wait("document.querySelector('.notice')")
    first, again = broker.records("orders")
    assert (again.key, again.value, again.headers) == (first.key, b"three\r\nfour", first.headers)


def test_topic_config_is_changed(page: Page, broker: Broker) -> None:
    broker.create_topic("orders")
    go(page, "#/topics/orders/settings")
    change = "document.querySelector('[aria-label=\"Change retention.ms\"]')"
    page.wait(change)
    page.run(f"{change}.click()")
    page.run("document.querySelector('dialog input').select()")
    page.type("soon")
    click_button(page, "Continue")
    # The broker's own error message.
    page.wait("document.querySelector('dialog .bad').innerText.includes('soon')")
    page.run("document.querySelector('dialog input').select()")
    page.type("7200000")
    click_button(page, "Continue")
    page.wait("document.querySelector('dialog').innerText.includes('2 hours')")
    assert broker.topics["orders"].config == {}
    click_button(page, "Change setting")
    page.wait("document.querySelector('.notice')")
    assert broker.topics["orders"].config == {"retention.ms": "7200000"}


def test_lag_chart_is_drawn(page: Page, broker: Broker) -> None:
    broker.produce("orders", "a", "b", "c")
    commit_as(broker, "billing", 1)
    go(page, "#/groups/billing")
    page.wait("document.querySelector('h1')?.innerText === 'billing'")
    refresh(page)
    page.wait("document.querySelector('svg[role=img]')?.getAttribute('aria-label').includes('peak 2')")
    move = "document.querySelector('svg').dispatchEvent(new PointerEvent('pointermove', {clientX: 200}))"
    assert page.run(f"{move}, document.querySelector('figcaption').innerText").startswith("2 at ")


def test_page_recovers_from_a_broker_outage(page: Page, broker: Broker) -> None:
    """The last known data stays visible during the outage."""
    broker.create_topic("orders")
    refresh(page)
    page.wait("document.querySelector('tbody a')")
    with broker.faults.down():
        refresh(page)
        page.wait("document.querySelector('.error')?.innerText.includes('No broker is reachable')")
        assert page.run("document.querySelector('tbody a').innerText") == "orders"
        go(page, "#/topics/orders/settings")
        page.wait("document.querySelector('.empty')?.innerText.includes('retries')")
        assert page.run("document.querySelector('h1').innerText") == "orders"
    refresh(page)
    page.wait("document.querySelector('.link')")
    assert page.run("document.querySelector('.error')") is None


def test_focus_is_outlined_only_after_a_key_press(page: Page, console: ConsoleListener) -> None:
    page.open(f"{console.url}/?fresh")
    page.wait("location.search && document.querySelector('h1')")
    assert page.run("document.querySelector(':focus-visible')") is None
    outline = "getComputedStyle(document.activeElement).outlineStyle"
    page.press("Tab")
    assert page.run(f"[document.activeElement.className, {outline}]") == ["skip", "solid"]
    page.press("Enter", "\r")
    assert page.run(f"[document.activeElement.id, {outline}]") == ["content", "solid"]


def test_keyboard_focus_follows_navigation(page: Page, broker: Broker) -> None:
    broker.create_topic("orders")
    refresh(page)
    page.wait("document.querySelector('tbody a')")
    page.press("ArrowDown")
    left = "document.querySelector('{}').getBoundingClientRect().left"
    # Space for the focus outline.
    assert page.run(f"{left.format('tbody a')} - {left.format('.scroll')}") >= 4
    page.press("Enter", "\r")
    page.wait("document.querySelector('.tabs')")
    assert page.run("document.activeElement.id") == "content"
    page.run("document.querySelector('.tabs a:last-child').focus()")
    page.press("Enter", "\r")
    page.wait("document.querySelector('.link')")
    assert page.run("document.activeElement.innerText") == "Settings"


def test_focus_stays_on_its_row_after_a_refresh(page: Page, broker: Broker) -> None:
    """Otherwise Enter would open the row that has taken its position."""
    broker.create_topic("orders")
    refresh(page)
    page.wait("document.querySelector('tbody a')")
    page.press("ArrowDown")
    broker.create_topic("invoices")
    refresh(page)
    page.wait("document.querySelectorAll('tbody a').length === 2")
    assert page.run("document.activeElement.innerText") == "orders"


def test_keyboard_browsing_markup_escaping_and_topic_deletion(module_page: Page, broker: Broker) -> None:
    """The user gets access by pasting the token fragment of the link."""
    page = module_page
    broker.create_topic("orders", 2)
    broker.produce("orders", '{"id": 12345678901234567890, "paid": true}', timestamp_ms=1000)
    broker.produce("orders", MARKUP, key=MARKUP, partition=0, headers=[(MARKUP, MARKUP)], timestamp_ms=2000)
    broker.produce("orders", None, partition=1, timestamp_ms=3000)
    commit_as(broker, MARKUP, 0)
    with ClientPool(broker.bootstrap_servers) as clients:
        responses = ConsoleApi(clients, broker.requests, may_write=True)
        with ConsoleListener(lambda: responses, 0, requires_token=True) as console:
            page.errors.clear()
            page.emulate_screen(*PHONE)
            page.open(console.port.url)
            page.wait("document.querySelector('.empty')?.innerText.includes('full link')")
            page.run(f"location.hash = 'token={console.token}'")
            browse_with_keyboard(page)
            check_names_are_not_markup(page)
            delete_topic(page, broker)
            assert page.errors == []


def browse_with_keyboard(page: Page) -> None:
    page.wait("document.querySelector('tbody a')")
    assert "token" not in page.run("location.href")
    page.press("ArrowDown")
    page.press("Enter", "\r")
    page.wait("document.querySelectorAll('.open').length === 3")
    page.press("ArrowDown")
    for count in (2, 3):
        page.press("ArrowDown")
        page.press("Enter", "\r")
        page.wait(f"document.querySelectorAll('.details pre').length === {count}")
    shown = page.run("[...document.querySelectorAll('pre, .headers dt')].map((each) => each.innerText)")
    assert shown == [MARKUP, MARKUP, MARKUP, '{\n  "id": 12345678901234567890,\n  "paid": true\n}']
    assert page.run("document.documentElement.scrollWidth") <= 390


def check_names_are_not_markup(page: Page) -> None:
    page.run("location.hash = '#/groups'")
    page.wait("document.querySelector('tbody a')?.innerText.startsWith('<img')")
    page.run("document.querySelector('tbody a').click()")
    page.wait("document.querySelector('h1.name')")
    assert page.run("document.querySelector('h1').innerText") == MARKUP
    assert page.run("document.querySelectorAll('img').length") == 0
    assert page.run("document.title") == f"{MARKUP} · pykbroker"


def delete_topic(page: Page, broker: Broker) -> None:
    """The dialog requires typing the topic's name."""
    broker.create_topic("old-orders")
    page.run("location.hash = '#/topics/old-orders/partitions'")
    page.wait("document.querySelector('h1')?.innerText === 'old-orders'")
    page.run("document.querySelector('.danger').click()")
    page.wait("document.querySelector('dialog input')")
    page.run("document.querySelector('dialog input').value = 'orders'")
    page.run("document.querySelector('dialog .danger').click()")
    page.wait("document.querySelector('dialog .bad').innerText")
    assert "old-orders" in broker.topics
    page.run("document.querySelector('dialog input').value = 'old-orders'")
    page.run("document.querySelector('dialog .danger').click()")
    page.wait("document.querySelector('.notice')")
    assert list(broker.topics) == ["orders"]
    page.run("location.hash = '#/topics/old-orders'")
    page.wait("document.querySelector('.empty')?.innerText.includes('old-orders does not exist')")
