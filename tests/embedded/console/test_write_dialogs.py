"""The dialogs that change the cluster, and the details of large records, in Chromium."""

from __future__ import annotations

import json
import threading

import pytest

from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.group_offsets import commit, committed_offsets
from pykbroker.tools.client.record_writer import RecordWriter
from pykbroker.tools.console import opened_record, topic_scan
from pykbroker.tools.console.client_pool import ClientPool
from pykbroker.tools.console.listener import ConsoleListener
from pykbroker.tools.console.routes import ConsoleApi
from pykbroker.tools.registry.values.client import RegistryClient, schema_document
from tests.support.chromium import PATH
from tests.support.console_page import click, enter, wait_for_text, wait_for_texts
from tests.support.waiting import DEADLINE_S

PHONE = 390, 800
ITEM = json.dumps({"type": "record", "name": "Item", "fields": [{"name": "id", "type": "int"}]})

pytestmark = pytest.mark.skipif(PATH is None, reason="needs Chromium on the PATH")


@pytest.fixture(scope="module")
def pool(module_broker):
    """It outlives each test, whose page may still be refreshing."""
    with ClientPool(module_broker.bootstrap_servers) as pool:
        yield pool


@pytest.fixture
def page(module_page, broker, pool):
    """A writable console with a registry, on a phone screen."""
    api = ConsoleApi(pool, None, may_write=True, schemas=RegistryClient(broker.schema_registry_url))
    with ConsoleListener(lambda: api, 0) as console:
        module_page.errors.clear()
        module_page.emulate_screen(*PHONE)
        module_page.open(console.url)
        module_page.wait(f"location.port === '{console.port.number}' && document.querySelector('h1')")
        yield module_page
        assert module_page.run("document.documentElement.scrollWidth") <= PHONE[0]
        assert module_page.errors == []
        module_page.emulate_time_zone("")
        module_page.open("about:blank")


def register(broker, subject, schema):
    """Register an Avro schema, and return the prefix of its records."""
    registered = RegistryClient(broker.schema_registry_url).register(subject, schema_document("AVRO", schema))
    return b"\0" + registered.id.to_bytes(4)


def open_record(page):
    page.run("location.hash = '#/topics/t'")
    page.wait("document.querySelector('.open')")
    page.run("document.querySelector('.open').click()")
    page.wait("document.querySelector('.resend')")


def field(label):
    return f"document.querySelector('dialog [aria-label=\"{label}\"]')"


def fill(page, label, text):
    page.wait(field(label))
    page.run(f"{field(label)}.select()")
    page.type(text)


def choose_format(page, name):
    """Select a format of the value, and return the text of its field."""
    select = field("Value: format")
    page.wait(select)
    page.run(f"{select}.value = {name!r}, {select}.dispatchEvent(new Event('change'))")
    return page.run(f"{field('Value')}.value")


def confirm(page, action):
    click(page, action)
    page.wait("document.querySelector('.notice')")


def test_resend_shows_and_keeps_the_version_of_the_schema(page, broker):
    prefix = register(broker, "t-value", '"int"')
    register(broker, "t-value", '"long"')
    broker.produce("t", prefix + b"\x02")
    open_record(page)
    wait_for_texts(page, ".details a", "t-value version 1")
    assert page.run("document.querySelector('.details a').hash") == "#/schemas/t-value?version=1"
    click(page, "Resend")
    fill(page, "Value", "2")
    click(page, "Continue")
    wait_for_texts(page, "dialog a", "t-value version 1")
    wait_for_texts(page, "dialog pre", "2")
    confirm(page, "Produce")
    assert broker.records("t")[1].value == prefix + b"\x04"


def test_protobuf_message_can_be_chosen(page, broker):
    schema = 'syntax = "proto3"; message Customer { int32 id = 1; } message Order { int32 id = 2; }'
    registered = RegistryClient(broker.schema_registry_url).register(
        "t-value", schema_document("PROTOBUF", schema)
    )
    broker.create_topic("t")
    page.run("location.hash = '#/topics/t'")
    click(page, "Produce record")
    fill(page, "Value", '{"id": 1}')
    choice = "document.querySelector('[name=value_message]')"
    page.run(f"{choice}.value = 'Order', {choice}.dispatchEvent(new Event('input'))")
    click(page, "Continue")
    confirm(page, "Produce")
    assert broker.records("t")[0].value == b"\0" + registered.id.to_bytes(4) + b"\x02\x02\x10\x01"


def test_failure_is_shown_after_escape_and_after_a_second_press(page, broker, monkeypatch):
    may_fail = threading.Event()

    def fail(*_arguments):
        may_fail.wait(DEADLINE_S)
        raise CommandError("shop-eu-0 is not available")

    monkeypatch.setattr(RecordWriter, "write_records", fail)
    broker.create_topic("t")
    page.run("location.hash = '#/topics/t'")
    click(page, "Produce record")
    click(page, "Continue")
    click(page, "Produce")
    page.run("document.querySelector('dialog').close()")
    page.wait("!document.querySelector('dialog')")
    may_fail.set()
    wait_for_texts(page, "dialog[open] .bad", "shop-eu-0 is not available.")
    click(page, "Produce")
    page.wait("document.querySelector('dialog form').ariaBusy === 'false'")
    wait_for_texts(page, "dialog[open] .bad", "shop-eu-0 is not available.")


def test_record_may_have_been_written_if_the_response_of_the_console_is_lost(page, broker):
    broker.create_topic("t")
    page.run("location.hash = '#/topics/t'")
    click(page, "Produce record")
    click(page, "Continue")
    page.run("""{
        const send = fetch;
        window.fetch = (url, options) =>
            send(url, options).then((response) => (url === 'api/apply' ? Promise.reject() : response));
    }""")
    click(page, "Produce")
    wait_for_text(page, "dialog .bad", "the record may have been written")
    assert len(broker.records("t")) == 1


def test_long_name_fits_into_the_dialog_of_a_deletion(page, broker):
    broker.create_topic("n" * 200)
    page.run(f"location.hash = '#/topics/{'n' * 200}/settings'")
    click(page, "Delete")
    wait_for_text(page, "dialog", "This permanently deletes")
    assert page.run("document.querySelector('dialog').scrollWidth") <= PHONE[0]


def test_new_record_uses_the_schemas_of_its_topic(page, broker):
    key_prefix = register(broker, "t-key", '"string"')
    value_prefix = register(broker, "t-value", ITEM)
    broker.create_topic("t")
    page.run("location.hash = '#/topics/t'")
    click(page, "Produce record")
    fill(page, "Value", "{id:")
    click(page, "Continue")
    wait_for_text(page, "dialog .bad", "not valid JSON")
    choose_format(page, "text")
    click(page, "Continue")
    wait_for_text(page, "dialog .warn", "the subject t-value exists")
    click(page, "Back")
    assert choose_format(page, "schema") == "{id:"
    fill(page, "Value", '{"id": 1}')
    fill(page, "Key", '"k"')
    click(page, "Continue")
    confirm(page, "Produce")
    (record,) = broker.records("t")
    assert (record.key, record.value) == (key_prefix + b"\x02k", value_prefix + b"\x02")


def test_hex_shows_the_stored_bytes_and_no_format_loses_the_value(page, broker):
    value = register(broker, "t-value", ITEM) + b"\x02"
    broker.produce("t", value)
    open_record(page)
    click(page, "Resend")
    shown = [choose_format(page, name) for name in ("text", "hex", "null", "hex", "schema", "hex")]
    assert shown == ["", value.hex(" "), "", value.hex(" "), '{\n  "id": 1\n}', value.hex(" ")]
    click(page, "Continue")
    confirm(page, "Produce")
    assert broker.records("t")[1].value == value


def test_edited_json_is_never_sent_as_hex(page, broker):
    broker.produce("t", register(broker, "t-value", ITEM) + b"\x02")
    open_record(page)
    click(page, "Resend")
    fill(page, "Value", '{"id": 5}')
    assert [choose_format(page, name) for name in ("null", "schema", "hex")] == ["", '{"id": 5}', ""]
    click(page, "Continue")
    wait_for_text(page, "dialog .bad", "Value: edited JSON has no bytes")


def test_edited_header_keeps_the_others(page, broker):
    broker.produce("t", "", key="", headers=[("a", b"\xff"), ("b", None), ("c", "x\r\ny"), ("d", "old")])
    open_record(page)
    click(page, "Resend")
    fill(page, "Value of header 4", "new")
    click(page, "Continue")
    confirm(page, "Produce")
    first, again = broker.records("t")
    assert (again.key, again.value, [*again.headers]) == (b"", b"", [*first.headers[:3], ("d", b"new")])


def test_opened_record_does_not_outlive_its_topic(page, broker):
    broker.produce("t", "old")
    open_record(page)
    broker.delete_topic("t")
    broker.produce("t", "new")
    click(page, "Resend")
    click(page, "Continue")
    wait_for_text(page, "dialog .bad", "has another record now")
    click(page, "Cancel")
    click(page, "Refresh")
    wait_for_texts(page, "td.value, .details", "new")


def open_retention(page):
    page.run("location.hash = '#/topics/t/settings'")
    click(page, "retention.ms")
    page.wait("document.querySelector('dialog input')")


def test_repeated_gesture_does_not_skip_the_preview(page, broker):
    broker.create_topic("t")
    open_retention(page)
    enter(page, "dialog input", "1000")
    wait_for_text(page, "dialog", "will be 1000")
    page.run("document.querySelector('dialog').addEventListener('submit', () => (window.isSubmitted = true))")
    page.press("Enter", "\r")
    box = page.run("document.querySelector('dialog .strong').getBoundingClientRect().toJSON()")
    page.click_at(box["x"] + 5, box["y"] + 5, count=2)
    assert page.run("window.isSubmitted") is None
    page.click_at(box["x"] + 5, box["y"] + 5)
    page.wait("document.querySelector('.notice')")
    assert broker.topics["t"].config == {"retention.ms": "1000"}


def test_restoring_a_default_shows_its_value(page, broker):
    broker.create_topic("t", config={"retention.ms": -1})
    broker.produce("t", "a", timestamp_ms=1000)
    open_retention(page)
    page.run("document.querySelector('dialog [type=checkbox]').click()")
    click(page, "Continue")
    for text in ("604800000 (7 days)", "Current value: -1 (unlimited)", "deletes up to 1 record"):
        wait_for_text(page, "dialog", text)


def test_new_topic_is_validated_before_its_preview(page, broker):
    click(page, "New topic")
    page.wait("document.querySelector('dialog input')")
    page.type("orders")
    enter(page, "[name=partitions]", "three")
    wait_for_text(page, "dialog .bad", "Partitions must be an integer")
    enter(page, "[name=partitions]", "3")
    wait_for_text(page, "dialog", "with 3 partitions and 1 replica per partition")
    confirm(page, "Create topic")
    assert "orders" in broker.topics


@pytest.mark.parametrize(
    ("zone", "shown"),
    [("Asia/Kolkata", "2020-07-01 17:30:00.000"), ("America/St_Johns", "2020-07-01 09:30:00.000")],
)
def test_reset_uses_the_time_zone_of_the_page(page, broker, zone, shown):
    noon_utc_ms = 1_593_604_800_000
    for timestamp_ms in (noon_utc_ms - 1, noon_utc_ms, noon_utc_ms + 1):
        broker.produce("t", "a", timestamp_ms=timestamp_ms)
    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        commit(cluster, "g", {("t", 0): 3})
        page.emulate_time_zone(zone)
        page.run("location.hash = '#/groups/g'")
        click(page, "Reset offsets")
        page.wait("document.querySelector('dialog input')")
        enter(page, "dialog input", shown)
        wait_for_text(page, "dialog", f"since {shown}")
        page.run("document.querySelector('dialog .danger').click()")
        page.wait("document.querySelector('.notice')")
        assert committed_offsets(cluster, "g") == {("t", 0): 1}


@pytest.mark.slower(keep=2)
@pytest.mark.parametrize(
    "value", [json.dumps([{"a": 1}] * 20_000), json.dumps([1] * 30_000), "[" * 50_000 + "]" * 50_000], ids=len
)
def test_large_json_is_shown(page, broker, value):
    broker.produce("t", value)
    open_record(page)
    assert page.run("document.querySelector('pre').textContent.replace(/\\s/g, '')") == value.replace(" ", "")


def test_long_headers_are_readable(page, broker):
    trace = "".join(f"\tat shop.Billing.charge(Billing.java:{line})\n" for line in range(200))
    broker.produce("t", "a", headers=[("exception." * 300, "first"), ("trace", trace)])
    open_record(page)
    assert page.run("[...document.querySelectorAll('dd')].map((each) => each.innerText)") == ["first", trace]
    box = page.run("document.querySelector('dd').getBoundingClientRect().toJSON()")
    assert (box["width"] > 100, box["right"] <= PHONE[0]) == (True, True)


def test_truncated_parts_are_copied_and_shown_whole(page, broker, monkeypatch):
    monkeypatch.setattr(opened_record, "MAX_VALUE_BYTES", 4)
    broker.produce("t", "0123456789", headers=[("a", "abcdefgh")])
    open_record(page)
    wait_for_texts(page, "pre, dd", "0123", "abcd… (4 B of 8 B)")
    page.run("navigator.clipboard.writeText = async (text) => (window.copied = text)")
    click(page, "Copy")
    page.wait("window.copied === '0123456789'")
    click(page, "Show all")
    wait_for_texts(page, "pre, dd", "0123456789", "abcdefgh")
    assert page.run("document.activeElement.innerText") == "0123456789"


def test_focus_continues_at_the_first_older_record(page, broker, monkeypatch):
    monkeypatch.setattr(topic_scan, "SCAN_TIMEOUT_MS", 10**9)
    broker.produce("t", *["a"] * 60)
    page.run("location.hash = '#/topics/t'")
    page.wait("document.querySelector('.pages button')")
    page.run("document.querySelector('.pages button').focus()")
    page.press("Enter", "\r")
    page.wait("document.activeElement.ariaLabel === 'Record 9 of partition 0'")
