"""The ID and version number that a schema gets, and what is stored with it."""

from __future__ import annotations

import json
from typing import Any

import pytest

from pykbroker.tools.registry.decisions.commands import (
    DeleteSubject,
    DeleteVersion,
    Register,
    SchemaRequest,
    SetMode,
    UpdateConfig,
)
from pykbroker.tools.registry.decisions.lookup import look_up
from pykbroker.tools.registry.errors import RegistryError
from pykbroker.tools.registry.records import Reference, Version
from pykbroker.tools.registry.subjects import Subjects
from tests.support.registry.history import History, record

FIRST, SECOND = record(a="int"), record(a="int", b=("int", 0))


@pytest.fixture
def history() -> History:
    return History()


def test_ids_increase_and_are_shared_between_subjects(history: History) -> None:
    assert history.register("orders", FIRST)[:3] == ("orders", 1, 1)
    assert history.register("orders", SECOND)[:3] == ("orders", 2, 2)
    assert history.register("bills", FIRST)[:3] == ("bills", 1, 1)
    assert history.register("orders", FIRST)[:3] == ("orders", 1, 1)
    assert len(history.log) == 3


def test_whitespace_and_attribute_order_are_ignored(history: History) -> None:
    history.register("orders", FIRST)
    same = '{"name": "Order",  "fields": [{"type": "int", "name": "a"}], "type": "record"}'
    assert history.register("orders", same).version == 1


def test_each_context_has_its_own_ids(history: History) -> None:
    history.register("orders", FIRST)
    history.register("orders", SECOND)
    assert history.register(":.shop:orders", SECOND).id == 1
    assert [*history.subjects.contexts] == [".shop"]


def test_id_is_not_reused_after_hard_delete(history: History) -> None:
    history.register("orders", FIRST)
    for permanent in False, True:
        history.execute(DeleteSubject("orders", permanent))
    assert history.register("orders", SECOND).id == 2


def test_soft_deleted_schema_keeps_its_id_when_registered_again(history: History) -> None:
    history.register("orders", FIRST)
    history.register("orders", SECOND)
    history.execute(DeleteVersion("orders", 2))
    again = history.register("orders", SECOND)
    assert (again.version, again.id) == (3, 2)
    assert [version.version for version in history.subjects.versions("orders", include_deleted=True)] == [
        1,
        3,
    ]


def test_next_version_inherits_metadata_and_rules(history: History) -> None:
    metadata = {"properties": {"owner": "Zoë"}, "tags": {"a": ["PII"]}}
    rules = {
        "domainRules": [{"name": "r", "kind": "CONDITION", "mode": "WRITE", "type": "CEL", "disabled": False}]
    }
    first = history.register("orders", FIRST, metadata=metadata, rule_set=rules)
    assert (first.metadata, first.rule_set) == (metadata, rules)
    second = history.register("orders", SECOND)
    assert (second.metadata, second.rule_set) == (metadata, rules)
    assert history.register("orders", SECOND, metadata={"properties": {"owner": "Ann"}}).version == 3


def test_config_adds_default_and_override_metadata(history: History) -> None:
    given = {
        "defaultMetadata": {"properties": {"team": "a", "owner": "b"}},
        "overrideMetadata": {"properties": {"region": "c"}},
    }
    history.execute(UpdateConfig("orders", given))
    found = history.register("orders", FIRST, metadata={"properties": {"owner": "d"}})
    assert found.metadata == {"properties": {"team": "a", "owner": "d", "region": "c"}}
    assert history.register("orders", FIRST, metadata={"properties": {"owner": "d"}}) == found


def test_reference_to_latest_is_stored_with_its_number(history: History) -> None:
    history.register("money", '{"type":"record","name":"Money","fields":[{"name":"cents","type":"long"}]}')
    text = record(price="Money")
    found = history.register("orders", text, references=(Reference("Money", "money", -1),))
    assert found.references == (Reference("Money", "money", 1),)
    assert [each.subject for each in history.subjects.referrers("money", 1)] == ["orders"]
    with pytest.raises(RegistryError, match="No schema reference found") as raised:
        history.register("orders", text, references=(Reference("Money", "money", 2),))
    assert raised.value.code == 42201


def test_lookup_with_inlined_references_finds_the_version(history: History) -> None:
    money = {"type": "record", "name": "Money", "fields": [{"name": "cents", "type": "long"}]}
    history.register("money", record("Money", cents="long"))
    found = history.register("orders", record(price="Money"), references=(Reference("Money", "money", 1),))
    assert look_up(history.subjects, "orders", SchemaRequest(record(price=money)), False) == found
    assert look_up(history.subjects, "orders", SchemaRequest(record(price="int")), False) is None


def test_import_sets_id_and_version(history: History) -> None:
    with pytest.raises(RegistryError, match="not in import mode"):
        history.register("orders", FIRST, id=70, version=7)
    history.execute(SetMode("orders", "IMPORT"))
    found = history.register("orders", FIRST, id=70, version=7)
    assert (found.version, found.id) == (7, 70)
    with pytest.raises(RegistryError, match="Overwrite new schema with id 70"):
        history.register("orders", SECOND, id=70, version=8)
    with pytest.raises(RegistryError, match="not in read-write mode"):
        history.register("orders", SECOND)
    history.execute(SetMode("orders", None))
    assert history.register("orders", SECOND).id == 71


def test_requested_version_must_be_the_next(history: History) -> None:
    assert history.register("orders", FIRST, version=1).version == 1
    with pytest.raises(RegistryError, match="not one more"):
        history.register("orders", SECOND, version=3)


@pytest.mark.parametrize("text", ["", " ", "{", '{"type":"record"}', '"nothing"'])
def test_invalid_schema_is_rejected(history: History, text: str) -> None:
    with pytest.raises(RegistryError) as raised:
        history.register("orders", text)
    assert raised.value.code == 42201
    assert not history.log


def test_read_only_mode_rejects_registration(history: History) -> None:
    history.execute(SetMode(None, "READONLY"))
    with pytest.raises(RegistryError, match="read-only mode"):
        history.register("orders", FIRST)
    history.execute(SetMode("orders", "READWRITE"))
    assert history.register("orders", FIRST).id == 1


ADDS_OPTIONAL = record(a="int", b=("int", 0))
ADDS_REQUIRED = record(a="int", b="int")
CHANGES_TYPE = record(a="string")


@pytest.mark.parametrize(
    ("level", "old", "new", "is_compatible"),
    [
        ("NONE", FIRST, CHANGES_TYPE, True),
        ("BACKWARD", FIRST, ADDS_OPTIONAL, True),
        ("BACKWARD", FIRST, ADDS_REQUIRED, False),
        ("BACKWARD", record(a="int", b="int"), FIRST, True),
        ("FORWARD", FIRST, ADDS_REQUIRED, True),
        ("FORWARD", record(a="int", b="int"), FIRST, False),
        ("FULL", FIRST, ADDS_OPTIONAL, True),
        ("FULL", FIRST, ADDS_REQUIRED, False),
        ("FULL", record(a="int", b="int"), FIRST, False),
    ],
)
def test_compatibility_level_decides_the_next_version(
    history: History, level: str, old: str, new: str, is_compatible: bool
) -> None:
    history.execute(UpdateConfig(None, {"compatibilityLevel": level}))
    history.register("orders", old)
    if is_compatible:
        assert history.register("orders", new).version == 2
    else:
        with pytest.raises(RegistryError, match=f"compatibility: '{level}'") as raised:
            history.register("orders", new)
        assert raised.value.code == 409


@pytest.mark.parametrize(
    ("level", "schemas"),
    [
        ("BACKWARD", [FIRST, record(a="int", b=("int", 0)), record(a="int", b="int")]),
        ("FORWARD", [record(a="int", b=("int", 0)), FIRST, record(a="int", b="string")]),
        ("FULL", [record(a="int", b=("int", 0)), FIRST, record(a="int", b=("string", ""))]),
    ],
)
def test_transitive_level_checks_all_versions(history: History, level: str, schemas: list[str]) -> None:
    """The third schema is compatible with the second, but not with the first."""
    for subject, name in ("latest", level), ("all", f"{level}_TRANSITIVE"):
        history.execute(UpdateConfig(subject, {"compatibilityLevel": name}))
        for text in schemas[:2]:
            history.register(subject, text)
    assert history.register("latest", schemas[2]).version == 3
    with pytest.raises(RegistryError, match="oldSchemaVersion: 1"):
        history.register("all", schemas[2])
    assert history.execute(Register("all", SchemaRequest(schemas[2]), force=True)).version == 3


def test_compatibility_group_limits_the_compared_versions(history: History) -> None:
    history.execute(UpdateConfig("orders", {"compatibilityGroup": "major"}))
    for number, text in enumerate([FIRST, CHANGES_TYPE]):
        history.register("orders", text, metadata={"properties": {"major": str(number)}})
    with pytest.raises(RegistryError, match="incompatible"):
        history.register("orders", CHANGES_TYPE, metadata={"properties": {"major": "0"}})


def test_imported_invalid_namespace_is_found_but_rejected_as_new(history: History) -> None:
    text = record("my-shop.Order", a="int")
    with pytest.raises(RegistryError, match="my-shop"):
        history.register("orders", text)
    history.execute(SetMode("orders", "IMPORT"))
    history.register("orders", text, version=1, id=7)
    history.execute(SetMode("orders", "READWRITE"))
    found = look_up(history.subjects, "orders", SchemaRequest(text), normalize=False)
    assert found is not None
    assert found.id == 7


@pytest.mark.parametrize("config", [{}, {"defaultMetadata": {"properties": {"team": "a"}}}])
@pytest.mark.parametrize("fields", [{}, {"version": -1}, {"id": 1}, {"id": 1, "version": 1}])
def test_repeated_registration_writes_nothing(history: History, config: Any, fields: Any) -> None:
    history.execute(UpdateConfig("orders", config))
    first = history.register("orders", FIRST, version=-1)
    records = len(history.log)
    history.execute(SetMode("orders", "READONLY"))
    assert history.register("orders", FIRST, **fields) == first
    assert len(history.log) == records + 1


def test_version_minus_one_registers_an_older_schema_again(history: History) -> None:
    history.register("orders", FIRST)
    history.register("orders", SECOND)
    again = history.register("orders", FIRST, version=-1)
    assert (again.version, again.metadata) == (3, {"properties": {"confluent:version": "3"}})


def test_order_of_avro_properties_is_ignored(history: History) -> None:
    first = history.register("prices", '{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}')
    assert (
        history.register("prices", '{"type":"bytes","scale":2,"precision":4,"logicalType":"decimal"}')
        == first
    )


def test_same_text_of_another_type_gets_its_own_id(history: History) -> None:
    text = '{"type":"string","title":"a"}'
    assert [history.register(kind, text, type=kind).id for kind in ("AVRO", "JSON", "AVRO")] == [1, 2, 1]


def test_validate_new_schemas_false_relaxes_avro_and_references(history: History) -> None:
    history.register("money", record("Money", cents="long"))
    history.execute(DeleteVersion("money", 1))
    requests = [
        SchemaRequest(record("db-1.shop.Value")),
        SchemaRequest(record(a=("string", None))),
        SchemaRequest(record(price="Money"), references=(Reference("Money", "money", 1),)),
    ]
    for number, request in enumerate(requests):
        with pytest.raises(RegistryError):
            history.execute(Register(f"s{number}", request))
        history.execute(UpdateConfig(f"s{number}", {"validateNewSchemas": False}))
        assert history.execute(Register(f"s{number}", request)).version == 1
    with pytest.raises(RegistryError, match="required"):
        history.register("s0", '{"required": true}', type="JSON")


@pytest.mark.parametrize("text", ['{"type":"object","required":true}', '{"$ref":"gone.json"}', '{"type":7}'])
def test_imported_invalid_json_schema_stays_usable(history: History, text: str) -> None:
    history.execute(SetMode("orders", "IMPORT"))
    imported = history.register("orders", text, type="JSON", id=7, version=1)
    history.execute(SetMode("orders", None))
    reformatted = json.dumps(json.loads(text), indent=2)
    assert look_up(history.subjects, "orders", SchemaRequest(reformatted, "JSON"), False) == imported
    assert history.register("orders", reformatted, type="JSON") == imported
    assert history.register("orders", "{}", type="JSON").version == 2


def test_stored_schema_that_cannot_be_parsed_is_found_by_its_text(history: History) -> None:
    history.subjects.apply(*Version("orders", 1, 5, "<xs:schema/>", "XML").to_record())
    assert history.register("orders", "<xs:schema/>", type="XML").id == 5
    history.execute(UpdateConfig("orders", {"compatibilityLevel": "NONE"}))
    assert history.register("orders", FIRST).version == 2


def test_id_beyond_32_bits_is_rejected(history: History) -> None:
    history.execute(SetMode("orders", "IMPORT"))
    history.register("orders", FIRST, id=2**31 - 1, version=1)
    with pytest.raises(RegistryError, match="would exceed"):
        history.register("bills", SECOND)


def test_reference_cycle_from_an_import_is_an_invalid_schema(history: History) -> None:
    history.execute(SetMode(None, "IMPORT"))
    history.register("a", "{}", type="JSON", id=1, version=1)
    references = (Reference("a.json", "a", 1),)
    history.register("a", "true", type="JSON", id=2, version=1, references=references)
    with pytest.raises(RegistryError, match="cycle"):
        history.register("b", "false", type="JSON", id=3, version=1, references=references)


def test_lenient_policy_allows_a_new_optional_property(history: History) -> None:
    history.register("orders", '{"type":"object"}', type="JSON")
    text = '{"type":"object","properties":{"note":{"type":"string"}}}'
    with pytest.raises(RegistryError, match="OPEN_CONTENT_MODEL"):
        history.register("orders", text, type="JSON")
    history.execute(UpdateConfig(None, {"compatibilityPolicy": "lenient"}))
    assert history.register("orders", text, type="JSON").version == 2


def test_validate_fields_enforces_reserved_names(history: History) -> None:
    history.execute(UpdateConfig("orders", {"validateFields": True}))
    history.register("orders", FIRST, metadata={"properties": {"confluent:reserved": "b, c"}})
    with pytest.raises(RegistryError, match="field b, which is reserved"):
        history.register("orders", SECOND)
    with pytest.raises(RegistryError, match="no longer reserves the field c"):
        history.register("orders", FIRST, metadata={"properties": {"confluent:reserved": "b"}})


def test_registry_defaults_apply_without_a_stored_config(history: History) -> None:
    defaults = {"compatibilityLevel": "NONE", "validateNewSchemas": False}
    history.subjects = Subjects(defaults, is_mode_mutable=False)
    history.register("orders", FIRST)
    assert history.register("orders", record("my-shop.Other")).version == 2
    assert history.subjects.config(None) == {"compatibilityLevel": "NONE"}
    with pytest.raises(RegistryError, match="Mode changes are not allowed"):
        history.execute(SetMode("orders", "READONLY"))


def test_hard_delete_of_a_nameless_subject_keeps_the_config_of_its_context(history: History) -> None:
    history.execute(UpdateConfig(":.shop:", {"compatibilityLevel": "FULL"}))
    history.register(":.shop:", FIRST)
    for permanent in False, True:
        assert history.execute(DeleteSubject(":.shop:", permanent)) == [1]
    assert history.subjects.config(":.shop:") == {"compatibilityLevel": "FULL"}
