"""`pykbroker restore`: the registry's schemas."""

from __future__ import annotations

import json

import pytest

from pykbroker.testing import Broker
from pykbroker.tools.backups.schemas import schema_names
from tests.support.cli.backups import module_target, run_later, site
from tests.support.registry.rest_client import register, send
from wire.records.record import Record

__all__ = ["module_target", "site"]


def save_schemas(broker, *rows):
    """Write versions with the IDs 1, 2 and so on. Each row is a subject, followed by those that it refers to."""
    broker.create_topic("_schemas", config={"cleanup.policy": "compact"})
    for schema_id, (subject, *imports) in enumerate(rows, 1):
        version = {"subject": subject, "version": 1}
        references = [{"name": each, "subject": each, "version": 1} for each in imports]
        value = version | {"id": schema_id, "schema": f'"{subject}"', "references": references}
        broker.produce(
            "_schemas", json.dumps(value), key=json.dumps(version | {"keytype": "SCHEMA", "magic": 1})
        )


def subjects(broker):
    keys = [json.loads(each.key) for each in broker.records("_schemas")]
    return [each["subject"] for each in keys if each["keytype"] == "SCHEMA"]


def with_schema(schema_id):
    return b"\0" + schema_id.to_bytes(4) + b"data"


def test_schemas_follow_those_that_they_refer_to(site):
    save_schemas(site.old, ["z"], ["y", "z"], ["a", "y", "z"])
    site.backup()
    site.restore()
    assert subjects(site.new) == ["z", "y", "a"]


def test_one_topic_brings_the_schemas_that_its_records_use(site):
    save_schemas(site.old, ["unused"], ["shop.Money"], ["shop.Order", "shop.Money"], ["orders-key"])
    site.old.produce("orders", with_schema(3), "plain", with_schema(99), key=with_schema(4))
    site.backup()
    site.restore("--topic", "orders")
    assert subjects(site.new) == ["orders-key", "shop.Money", "shop.Order"]
    assert "registry record" not in site.restore("--topic", "orders", "--as", "again").err


def test_one_topic_is_refused_only_if_an_id_of_its_records_has_another_schema(site):
    save_schemas(site.old, ["orders-value"], ["visits-value"])
    site.old.produce("orders", with_schema(1))
    site.old.produce("visits", with_schema(2))
    site.backup()
    save_schemas(site.new, ["refunds-value"])
    assert (
        "ID 1 of subject orders-value belongs to another schema"
        in site.restore("--topic", "orders", code=1).err
    )
    assert list(site.new.topics) == ["_schemas"]

    site.restore("--topic", "orders", "--without", "schemas")
    site.restore("--topic", "visits")
    assert subjects(site.new) == ["refunds-value", "visits-value"]


def schema_key(subject):
    return json.dumps({"subject": subject, "version": 1, "keytype": "SCHEMA", "magic": 1})


def restored_versions(broker):
    values = [json.loads(each.value) for each in broker.records("_schemas")]
    return [(each["subject"], each["id"], each["deleted"]) for each in values]


def test_deleted_topic_brings_its_hard_deleted_schemas(site):
    save_schemas(site.old, ["unused"], ["shop.Money"], ["orders-value", "shop.Money"])
    site.old.produce("orders", with_schema(3))
    site.backup()
    site.old.delete_topic("orders")
    for subject in ("orders-value", "shop.Money", "unused"):
        site.old.produce("_schemas", None, key=schema_key(subject))
    site.backup()
    site.restore("--topic", "orders")
    assert restored_versions(site.new) == [("shop.Money", 2, True), ("orders-value", 3, True)]


@pytest.mark.slower
def test_fresh_copy_keeps_hard_deleted_schemas_until_they_expire(site, monkeypatch):
    with Broker({"log.roll.ms": 1000, "log.cleaner.min.cleanable.ratio": 0}) as site.old:
        save_schemas(site.old, ["kept"], ["orders-value"])
        site.old.produce("orders", with_schema(2))
        site.backup()
        site.old.delete_topic("orders")
        site.old.produce("_schemas", None, key=schema_key("orders-value"))
        site.old.clock.advance(seconds=2)
        site.old.produce("_schemas", None, key=schema_key("active segment"))
        site.old.clock.advance(minutes=1)
        assert [json.loads(each.value)["id"] for each in site.old.records("_schemas") if each.value] == [1]

        for days in (2, 4):
            run_later(monkeypatch, days)
            site.backup("--keep", "30d")
            assert [each.number for each in site.generations("_schemas")] == [1, 2]
        site.restore("--topic", "orders", "--set", "retention.ms=-1")
        assert restored_versions(site.new) == [("orders-value", 2, True)]

        run_later(monkeypatch, days=40)
        site.backup("--keep", "30d")
        assert [each.number for each in site.generations("_schemas")] == [2]


def test_two_schemas_that_had_the_same_version_are_refused(site):
    save_schemas(site.old, ["orders-value"])
    site.old.produce("_schemas", None, key=schema_key("orders-value"))
    second = {"subject": "orders-value", "version": 1, "id": 2, "schema": '"long"'}
    site.old.produce("_schemas", json.dumps(second), key=schema_key("orders-value"))
    site.old.produce("orders", with_schema(1), with_schema(2))
    site.backup()
    assert "need the schema IDs 2 and 1" in site.restore("--topic", "orders", code=1).err
    assert not site.new.topics


def test_schema_can_be_named_in_a_header():
    guid = bytes(range(16))
    record = Record(0, 0, None, b"data", [("__value_schema_id", b"\1" + guid), ("trace", b"\1" + bytes(16))])
    assert schema_names([record]) == {guid}


@pytest.mark.slower
@pytest.mark.parametrize("present", [[], ['"int"'], ['"long"']])
def test_schemas_keep_their_ids_and_a_conflict_is_an_error(site, present):
    with Broker() as site.old, Broker() as site.new:
        register(site.old.schema_registry_url, "first", '"int"')
        assert register(site.old.schema_registry_url, "a-second", '"string"') == 2
        site.old.produce("orders", "a")
        site.backup()
        for text in present:
            register(site.new.schema_registry_url, "first", text)

        if present == ['"long"']:
            assert "the schema ID 1 of subject first belongs to another schema" in site.restore(code=1).err
            assert not site.new.topics
            return
        site.restore()
        url = site.new.schema_registry_url
        assert register(url, "third", '"double"') == 3
        assert send(url, "GET", "/schemas/ids/2")[1]["schema"] == '"string"'
        assert "registry record" not in site.restore().err


@pytest.mark.slower
def test_id_of_a_hard_deleted_schema_is_not_assigned_again(site):
    with Broker() as site.old, Broker() as site.new:
        url = site.old.schema_registry_url
        register(url, "kept", '"int"')
        assert register(url, "deleted", '"string"') == 2
        send(url, "DELETE", "/subjects/deleted")
        assert send(url, "DELETE", "/subjects/deleted?permanent=true")[1] == [1]
        site.backup()
        site.restore()
        assert register(site.new.schema_registry_url, "later", '"double"') == 3
