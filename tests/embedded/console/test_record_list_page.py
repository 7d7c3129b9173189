"""The list of records in Chromium: its refreshes, its keys, and what it says when a read fails."""

from __future__ import annotations

import shlex
import threading

import pytest
from confluent_kafka import Producer

from pykbroker.tools.client.errors import BrokerUnavailable
from pykbroker.tools.console import records, topic_scan
from pykbroker.tools.console.routes import GET_ROUTES
from tests.support.chromium import PATH
from tests.support.console_page import click, enter, wait_for_text, wait_for_texts
from tests.support.waiting import DEADLINE_S

ROW_COUNT = "document.querySelectorAll('.record').length"

pytestmark = pytest.mark.skipif(PATH is None, reason="needs Chromium on the PATH")


@pytest.fixture
def page(module_page, console, monkeypatch):
    monkeypatch.setattr(topic_scan, "SCAN_TIMEOUT_MS", 10**9)
    module_page.errors.clear()
    module_page.open(console.url)
    module_page.wait("document.querySelector('h1')")
    yield module_page
    module_page.open("about:blank")
    assert module_page.errors == []


def show(page, query=""):
    page.run(f"location.hash = '#/topics/t?{query}'")
    page.wait("document.querySelector('.download') && !document.querySelector('.waiting')")


@pytest.mark.parametrize("query", ["", "search=a"])
def test_unread_partition_is_not_called_empty(page, broker, monkeypatch, query):
    broker.produce("t", "a")
    monkeypatch.setattr(records, "resolve_target", lambda *_arguments: {})
    show(page, query)
    wait_for_text(page, ".coverage", "1 partition not read")
    wait_for_texts(page, ".empty .title", "Nothing to show so far.")


def test_record_that_was_opened_during_an_outage_loads_afterwards(page, broker, monkeypatch):
    def fail(*_arguments):
        raise BrokerUnavailable("the broker is down")

    broker.produce("t", "a")
    show(page)
    with monkeypatch.context() as outage:
        outage.setitem(GET_ROUTES, "record", fail)
        page.run("document.querySelector('.open').click()")
        page.wait("document.querySelector('.details .warn')")
    wait_for_texts(page, ".details pre", "a")


@pytest.mark.parametrize("query", ["time_ms=-5", "partition=7"])
def test_invalid_filter_leaves_the_form(page, broker, query):
    broker.produce("t", "a")
    show(page, query)
    wait_for_texts(page, ".empty .title", "These filters cannot be applied.")


def test_year_that_is_being_typed_is_not_applied(page, broker):
    broker.produce("t", "a")
    show(page)
    time = "document.querySelector('.time input')"
    page.run(f"{time}.value = '0002-01-01T00:00', {time}.dispatchEvent(new Event('change'))")
    assert "time_ms" not in page.run("location.hash")


def test_arrow_key_leads_from_the_search_to_its_matches(page, broker):
    broker.produce("t", "apple")
    broker.produce("t", "pear")
    show(page)
    page.press("/", "/")
    page.type("apple")
    page.press("Enter", "\r")
    wait_for_texts(page, ".record mark", "apple")
    page.press("ArrowDown")
    page.press("Enter", "\r")
    wait_for_texts(page, ".details pre", "apple")


def test_old_matches_are_not_shown_under_a_new_search(page, broker, monkeypatch):
    may_respond = threading.Event()

    def list_slowly(cluster, params):
        may_respond.wait(DEADLINE_S)
        return records.list_records(cluster, params)

    broker.produce("t", "apple")
    show(page, "search=apple")
    monkeypatch.setitem(GET_ROUTES, "records", list_slowly)
    enter(page, ".search", "pear")
    page.wait(f"document.querySelector('.waiting') && {ROW_COUNT} === 0")
    may_respond.set()
    wait_for_text(page, ".empty", "No key, value or header matches")


def test_refresh_keeps_the_loaded_pages(page, broker, monkeypatch):
    monkeypatch.setattr(records, "DEFAULT_ROWS", 2)
    for value in "abcde":
        broker.produce("t", value)
    show(page)
    click(page, "Show older records")
    wait_for_texts(page, ".record .value", *"edcb")
    broker.produce("t", "f")
    click(page, "Refresh")
    wait_for_texts(page, ".record .value", *"fedc")


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("is_automatic", [True, False])
def test_refresh_in_progress_keeps_a_click_for_older_records(page, broker, monkeypatch, is_automatic):
    monkeypatch.setattr(records, "DEFAULT_ROWS", 2)
    broker.produce("t", *"abcde")
    show(page)
    # The refresh has its records, and waits for the topic until the test calls `resume`.
    hold_refresh = """import('./records.js').then(({ records }) => {
        const [send, load] = [fetch, records.load];
        window.fetch = async (url, options) => {
            const response = await send(url, options);
            if (url.startsWith('api/records?')) window.hasRecords = true;
            if (url.startsWith('api/topic?')) await new Promise((resolve) => (window.resume = resolve));
            return response;
        };
        records.load = (...values) => load(...values).finally(() => (window.hasLoaded = true));
    })"""
    page.run(
        hold_refresh
        if is_automatic
        else f"{hold_refresh}.then(() => import('./shell.js')).then((shell) => void shell.refresh())"
    )
    page.wait("window.hasRecords && window.resume")
    click(page, "Show older records")
    wait_for_texts(page, ".record .value", *"edcb")
    page.run("resume()")
    page.wait("window.hasLoaded")
    assert page.run(ROW_COUNT) == 4


def test_transactions_are_marked_and_their_markers_are_not_counted_as_records(page, broker):
    broker.produce("t", "plain")
    with Producer({"bootstrap.servers": broker.bootstrap_servers, "transactional.id": "marked"}) as producer:
        producer.init_transactions()
        for value, end in ("a", producer.abort_transaction), ("b", producer.commit_transaction), ("c", None):
            producer.begin_transaction()
            producer.produce("t", value)
            producer.flush()
            if end is not None:
                end()
        show(page)
        wait_for_texts(page, ".record .value", "pendingc", "b", "aborteda", "plain")
        wait_for_text(page, "p.quiet", "1 partition, 6 offsets")
        producer.abort_transaction()

    page.run("document.querySelectorAll('.open')[2].click()")
    wait_for_text(page, ".details", "Its transaction was aborted")
    click(page, "Resend")
    click(page, "Continue")
    wait_for_text(page, "dialog .warn", "The transaction of the original was aborted")
    page.run("document.querySelector('dialog').close()")
    click(page, "Delete")
    page.wait("/all of its records. It has [67] offsets/.test(document.querySelector('dialog').textContent)")


def test_offered_command_copies_the_matches_of_a_field_filter(page, broker, run_plain):
    broker.create_topic("target")
    for value, error in ("a", "it's $bad"), ("b", "timeout"):
        broker.produce("t", value, headers={"error": error})
    show(page, "field=header.error&equals=it%27s+%24bad")
    line = page.run("document.querySelector('.copy-command pre').textContent")
    _, *arguments = shlex.split(line.replace("--to-origin", "--to target"))
    assert run_plain(*arguments, "--execute").code == 0
    assert [each.value for each in broker.records("target")] == [b"a"]

    show(page, "field=header.error&search=b")
    page.wait("document.querySelector('.record mark') && !document.querySelector('.copy-command')")
