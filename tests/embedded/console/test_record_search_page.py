"""The search, the field filter, the key views and the download in Chromium."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from uuid import UUID

import pytest

from pykbroker.base.web.web_server import HttpError
from pykbroker.testing import Broker
from pykbroker.tools.console import client_pool, download, topic_scan
from pykbroker.tools.console.client_pool import ClientPool
from pykbroker.tools.console.listener import ConsoleListener
from pykbroker.tools.console.routes import GET_ROUTES, ConsoleApi
from pykbroker.tools.registry.values.client import RegistryClient, schema_document
from pykbroker.tools.registry.values.serde import Serializer
from tests.support.chromium import PATH, Page
from tests.support.cli.backups import transactional_producer
from tests.support.cli.fixtures import Run
from tests.support.console_page import click, enter, wait_for_text, wait_for_texts
from tests.support.waiting import DEADLINE_S, eventually

MARKUP = "<img src=x onerror=document.title='owned'>"
LONG = 2**53 + 1  # JavaScript rounds this to 2**53.
PHONE = 390, 800
TYPE_SEARCH = (
    "document.querySelector('.search').focus(), document.activeElement.value = 'b',"
    " document.activeElement.dispatchEvent(new Event('input'))"
)
STATUS = {"type": "enum", "name": "Status", "symbols": ["PAID", "REFUNDED"]}
FIELDS = [
    {"name": "id", "type": "long"},
    {"name": "payer", "type": "string"},
    {"name": "status", "type": STATUS},
]

pytestmark = pytest.mark.skipif(PATH is None, reason="needs Chromium on the PATH")


@pytest.fixture(autouse=True)
def no_scan_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep a search from pausing on a busy machine."""
    monkeypatch.setattr(topic_scan, "SCAN_TIMEOUT_MS", 10**9)


@pytest.fixture
def page(module_page: Page, broker: Broker, tmp_path: Path) -> Iterator[Page]:
    """A console with a registry and an access token, on a phone screen. It saves files in `tmp_path`."""
    with ClientPool(broker.bootstrap_servers) as pool:
        api = ConsoleApi(pool, None, may_write=False, schemas=RegistryClient(broker.schema_registry_url))
        with ConsoleListener(lambda: api, 0, requires_token=True) as console:
            module_page.errors.clear()
            module_page.emulate_screen(*PHONE)
            module_page._call("Page.setDownloadBehavior", behavior="allow", downloadPath=str(tmp_path))
            module_page.open(console.url)
            module_page.wait(f"location.port === '{console.port.number}' && document.querySelector('h1')")
            yield module_page
            assert module_page.run("document.querySelectorAll('img').length") == 0
            assert module_page.run("document.documentElement.scrollWidth") <= PHONE[0]
            assert module_page.errors == []
            module_page.open("about:blank")


@pytest.fixture
def orders(broker: Broker) -> None:
    schema = json.dumps({"type": "record", "name": "Order", "fields": FIELDS})
    registered = RegistryClient(broker.schema_registry_url).register(
        "t-value", schema_document("AVRO", schema)
    )
    for number, payer, status in (
        (700107, "anna", "PAID"),
        (LONG - 1, "Jörg", "PAID"),
        (LONG, MARKUP, "REFUNDED"),
    ):
        order = json.dumps({"id": number, "payer": payer, "status": status})
        value = Serializer(lambda: registered).serialize(order)
        broker.produce("t", value, key=number.to_bytes(8), headers={"trace": f"trace-{status[0]}"})


def show(page: Page, query: str = "") -> None:
    page.run(f"location.hash = '#/topics/t?{query}'")
    page.wait("document.querySelector('.download')")


def saved_records(page: Page, file: Path) -> list[Any]:
    """Wait for a download. Chromium can create the file empty, and then renames the complete one over it."""
    wait_for_text(page, "dialog code", file.name)
    eventually(lambda: file.exists() and file.stat().st_size, what=f"the download of {file.name}")
    return [json.loads(line) for line in file.read_text().splitlines()]


@pytest.mark.usefixtures("orders")
def test_search_highlights_the_decoded_text_inside_the_screen(page: Page) -> None:
    show(page)
    for search, marked in (
        ("refunded", "REFUNDED"),
        ("JÖRG", "Jörg"),
        ("<IMG src", "<img src"),
        ("700107", "700107"),
    ):
        enter(page, ".search", search)
        wait_for_texts(page, ".value > :first-child mark", marked)
        assert page.run("document.querySelector('.value mark').getBoundingClientRect().right") <= PHONE[0]
    enter(page, ".search", "trace-r")
    wait_for_texts(page, ".excerpt", "header trace: trace-R")
    enter(page, ".search", "nothing")
    wait_for_text(page, ".empty", "No key, value or header matches")
    wait_for_texts(page, ".pages", "3 records searched.")


@pytest.mark.usefixtures("orders")
def test_field_filter_distinguishes_large_integers(page: Page) -> None:
    show(page)
    enter(page, "[name=field]", "id")
    enter(page, "[name=equals]", str(LONG))
    wait_for_texts(page, ".record td:nth-child(3)", "2")
    enter(page, "[name=field]", "status")
    wait_for_text(page, ".empty", "No record matches the field")


def test_keys_are_shown_as_integers_or_uuids(page: Page, broker: Broker) -> None:
    for key in (LONG.to_bytes(8), UUID(int=7).bytes, "other"):
        broker.produce("t", "a", key=key)
    show(page)
    page.run("document.querySelector('[aria-label=\"View of keys\"]').focus()")
    choose = "document.activeElement.value = {!r}, document.activeElement.dispatchEvent(new Event('change'))"
    page.run(choose.format("uuid"))
    wait_for_texts(page, "td.key", "other", str(UUID(int=7)), "00 20 00 00 00 00 00 01 ")
    page.run("document.querySelectorAll('.open')[2].click()")
    click(page, "Integer")
    wait_for_texts(page, "pre", str(LONG), "a")
    page.run(choose.format("integer"))
    wait_for_texts(page, "td.key", "other", "00 " * 15 + "07 ", str(LONG))


def test_search_says_that_it_paused_and_could_not_decode(
    page: Page, broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(topic_scan, "MAX_SCAN_BYTES", -1)
    broker.produce("t", "needle")
    broker.produce("t", *[b"\0\0\0\0\x63\xff"] * topic_scan.INITIAL_CHUNK_OFFSETS)
    show(page, "search=needle")
    wait_for_text(page, ".empty", "No matches so far")
    wait_for_text(page, ".pages", "Paused after 64 records")
    click(page, "Search older records")
    wait_for_texts(page, "mark", "needle")
    wait_for_texts(page, ".pages", "65 records searched.")
    wait_for_text(page, ".coverage", "64 records could not be decoded")


@pytest.mark.usefixtures("orders")
@pytest.mark.parametrize("order", ["newest", "oldest"])
def test_download_has_the_matching_records_and_can_be_imported(
    page: Page, broker: Broker, run: Run, tmp_path: Path, order: str
) -> None:
    show(page, f"search=90071992547&keys=integer&order={order}")
    page.run("document.querySelector('.download').focus()")
    page.press("Enter", "\r")
    lines = saved_records(page, tmp_path / "t.jsonl")
    assert [(line["decoded_key"], line["decoded_value"]["id"]) for line in lines] == [
        (LONG - 1,) * 2,
        (LONG,) * 2,
    ]
    page.press("Enter", "\r")
    page.wait(
        "!document.querySelector('dialog') && document.activeElement.matches('.download:focus-visible')"
    )
    broker.create_topic("copy")
    assert run("import", str(tmp_path / "t.jsonl"), "--topic=copy").code == 0
    assert [each.value for each in broker.records("copy")] == [each.value for each in broker.records("t")[1:]]


def test_download_joins_its_pieces_and_stops_at_its_limit(
    page: Page, broker: Broker, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(download, "MAX_PIECE_BYTES", 10_000)
    broker.produce("t", *["a"] * 300)
    show(page)
    click(page, "Download")
    assert [line["offset"] for line in saved_records(page, tmp_path / "t.jsonl")] == [*range(300)]
    click(page, "Close")
    page.run("import('./download.js').then(({ limits }) => (limits.fileBytes = 15000))")
    click(page, "Download")
    lines = saved_records(page, tmp_path / "t-partial.jsonl")
    assert [line["offset"] for line in lines] == [*range(300 - len(lines), 300)]
    assert 14_800 < (tmp_path / "t-partial.jsonl").stat().st_size <= 15_000
    wait_for_text(page, "dialog", f"Saved the newest {len(lines)} records")
    wait_for_text(page, "dialog", "stopped early: it reached the limit")


@pytest.mark.parametrize("reason", ["you stopped it", "the broker is busy"])
def test_interrupted_download_saves_a_partial_file(
    page: Page, broker: Broker, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, reason: str
) -> None:
    released = threading.Event()

    def only_first_piece(cluster: Any, params: Any) -> Any:
        if params.has("cursor"):
            released.wait()
            raise HttpError(503, "the broker is busy")
        return download.list_lines(cluster, params)

    monkeypatch.setitem(GET_ROUTES, "record-lines", only_first_piece)
    monkeypatch.setattr(download, "MAX_PIECE_BYTES", 1)
    broker.produce("t", "a", "b")
    show(page)
    click(page, "Download")
    try:
        wait_for_text(page, "dialog", "1 record")
        if reason == "you stopped it":
            click(page, "Stop and save")
    finally:
        released.set()
    assert [line["value"] for line in saved_records(page, tmp_path / "t-partial.jsonl")] == ["b"]
    wait_for_text(page, "dialog", f"stopped early: {reason}")


def test_download_reports_what_it_could_not_read(
    page: Page, broker: Broker, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(topic_scan, "MAX_PARTITIONS", 1)
    broker.create_topic("t", 2)
    broker.produce("t", "in the second round", partition=1)
    broker.produce("t", "x" * 200_000)
    broker.produce("t", b"\0\0\0\0\x63\xff")
    show(page, "order=oldest")
    options = client_pool.CONNECTION_OPTIONS._replace(max_response_bytes=100_000)
    monkeypatch.setattr(client_pool, "CONNECTION_OPTIONS", options)
    monkeypatch.setattr(ClientPool, "read", ClientPool.run_once)  # Idle clients have the former options.
    click(page, "Download")
    lines = saved_records(page, tmp_path / "t-partial.jsonl")
    assert [(line["partition"], line["offset"]) for line in lines] == [(0, 1), (1, 0)]
    for text in ("offset 0: too large", "1 record could not be decoded"):
        wait_for_text(page, "dialog", text)


def test_download_uses_a_search_that_was_just_typed(page: Page, broker: Broker, tmp_path: Path) -> None:
    broker.produce("t", "a", "b")
    show(page)
    page.run(f"{TYPE_SEARCH}, document.querySelector('.download').click()")
    assert [line["value"] for line in saved_records(page, tmp_path / "t.jsonl")] == ["b"]


def test_escape_clears_the_search(page: Page, broker: Broker) -> None:
    broker.produce("t", "a", "b")
    show(page, "search=b")
    wait_for_texts(page, "td.value", "b")
    page.press("/", "/")
    page.press("Escape")
    wait_for_texts(page, "td.value", "b", "a")
    assert page.run("document.querySelector('.search').value") == ""


def test_typed_search_stays_on_its_page(page: Page, broker: Broker) -> None:
    broker.produce("t", "a")
    show(page)
    page.run(f"{TYPE_SEARCH}, location.hash = '#/topics'")
    wait_for_texts(page, "tbody a", *sorted(name for name in broker.topics if not name.startswith("__")))
    page.run("import('./components.js').then(({ applyTyped }) => applyTyped())")  # as the timer does
    assert page.run("[location.hash, document.querySelector('.search').value]") == ["#/topics", ""]


def test_field_filter_applies_without_enter(page: Page, broker: Broker) -> None:
    broker.produce("t", '{"id": 1}', '{"id": 2}')
    show(page, "field=id")
    page.run("document.querySelector('[name=equals]').focus()")
    page.type("1")
    wait_for_texts(page, "td.value", '{"id": 1}')


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("storage", ["sessionStorage.clear()", "sessionStorage.token = 'outdated'"])
def test_another_tab_has_the_token(page: Page, broker: Broker, storage: str) -> None:
    broker.produce("t", "a")
    link = page.run("`${location.origin}/#token=${sessionStorage.token}`")
    first_tab = page._call("Target.createTarget", url=link, background=True)
    try:
        page.run(f"{storage}, location.assign('/?again#/topics/t')")  # A new tab has its own storage.
        wait_for_texts(page, "td.value", "a")
    finally:
        page._call("Target.closeTarget", **first_tab)


def test_token_does_not_outlive_the_last_tab(page: Page) -> None:
    """Another program may serve this port later."""
    page.run("sessionStorage.clear(), location.assign('/?again#/topics')")
    wait_for_text(page, "main", "Access token required")
    assert page.run("[localStorage.length, document.cookie]") == [0, ""]


def test_read_only_label_names_the_option(page: Page) -> None:
    wait_for_text(page, "#cluster", "--write")


def test_download_is_partial_while_a_transaction_is_open(page: Page, broker: Broker, tmp_path: Path) -> None:
    broker.produce("t", "a")
    producer = transactional_producer(broker, "open")
    producer.begin_transaction()
    producer.produce("t", "open")
    assert producer.flush(DEADLINE_S) == 0
    show(page)
    click(page, "Download")
    assert [line["value"] for line in saved_records(page, tmp_path / "t-partial.jsonl")] == ["a"]
    wait_for_text(page, "dialog", "An open transaction hides the latest records of 1 partition")
    producer.abort_transaction(DEADLINE_S)


def test_download_without_matches_saves_no_file(page: Page, broker: Broker) -> None:
    broker.produce("t", "a")
    show(page, "search=b")
    click(page, "Download")
    wait_for_text(page, "dialog", "no file was saved")


def test_narrow_window_labels_the_key_but_no_json_field(page: Page, broker: Broker) -> None:
    broker.produce("t", '{"id": 7}', key="k")
    page.emulate_screen(*PHONE)
    show(page)
    wait_for_texts(page, "td.key", "k")
    page.run("document.querySelector('.open').click()")
    wait_for_text(page, "pre .key", '"id"')
    labels = "[...document.querySelectorAll({!r})].map(node => getComputedStyle(node, '::before').content)"
    assert page.run(labels.format("td.key")) == ['"key "']
    assert set(page.run(labels.format("pre *"))) == {"none"}
