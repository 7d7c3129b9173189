"""`pykbroker apply` brings a cluster to the topics and schemas of a folder."""

import json
from urllib.request import Request, urlopen

import pytest

from pykbroker.testing import Broker
from pykbroker.tools.registry.values.client import CONTENT_TYPE, RegistryClient

ORDERS = '[orders]\npartitions = 3\n"retention.ms" = 2592000000\n'


def record(name, **fields):
    return json.dumps(
        {
            "type": "record",
            "name": name,
            "fields": [{"name": each, "type": kind} for each, kind in fields.items()],
        }
    )


@pytest.fixture
def apply(run, broker, tmp_path):
    """Write files to the folder, and apply it."""

    def apply(files, *options):
        for name, text in files.items():
            path = tmp_path / "kafka" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        return run(
            "apply", str(tmp_path / "kafka"), "--schema-registry", broker.schema_registry_url, *options
        )

    return apply


def subjects(broker):
    registry = RegistryClient(broker.schema_registry_url)
    return {subject: registry.versions(subject) for subject in registry.subjects()}


def test_topics_and_schemas_are_created_once_and_without_records(apply, broker):
    files = {
        "topics.toml": ORDERS,
        "orders-value.avsc": record("Order", id="long"),
        "orders.jsonl": '{"value": {"id": 7}}',
    }
    plan = "+ schema orders-value\n+ topic orders: 3 partitions, retention.ms=2592000000\n"
    assert apply(files, "--check")[:2] == (1, plan)
    assert apply(files)[:2] == (2, plan)
    assert (broker.topics, subjects(broker)) == ({}, {})

    assert apply(files, "--yes").code == 0
    assert broker.topics["orders"] == ("orders", 3, {"retention.ms": "2592000000"})
    assert (subjects(broker), broker.records("orders")) == ({"orders-value": [1]}, [])
    for option in ("--check", "--yes"):
        done = apply(files, option)
        assert (done.code, done.out.split()[:3]) == (0, ["The", "cluster", "matches"])


def test_what_the_folder_does_not_name_stays(apply, broker):
    broker.create_topic("orders", 1, {"segment.ms": 60_000})
    broker.create_topic("other", 2)
    assert apply({"topics.toml": ORDERS}, "--yes").out.splitlines()[:3] == [
        "~ topic orders: partitions 1 -> 3",
        "  Partitions cannot be removed again, and keys will map to different partitions.",
        "~ topic orders: retention.ms 604800000 -> 2592000000",
    ]
    assert broker.topics == {
        "orders": ("orders", 3, {"segment.ms": "60000", "retention.ms": "2592000000"}),
        "other": ("other", 2, {}),
    }


def test_other_spelling_of_a_value_is_no_difference_but_an_inherited_value_is(apply, broker):
    settings = (
        '"cleanup.policy" = ["compact", "delete"]\npreallocate = false\n"min.cleanable.dirty.ratio" = 1'
    )
    broker.create_topic("orders")
    assert (
        "preallocate false (inherited) -> false"
        in apply({"topics.toml": f"[orders]\n{settings}"}, "--yes").out
    )
    assert apply({}, "--check").code == 0


def test_change_that_deletes_records_has_a_warning(apply, broker):
    broker.create_topic("orders", 3, {"retention.ms": -1})
    broker.produce("orders", "old", timestamp_ms=5)
    assert "\n  This permanently deletes " in apply({"topics.toml": ORDERS}, "--check").out


@pytest.mark.parametrize(
    ("table", "problem"),
    [
        ("[orders]\npartitions = 1", "has 2 partitions instead of 1"),
        ("[orders]\nreplication_factor = 3", "has the replication factor 1 instead of 3"),
        ("[new]\nreplication_factor = 3", "add --fit-replicas"),
        ('[orders]\n"retention.ms" = "7d"', "INVALID_CONFIG"),
        ('[new]\n"vendor.tier" = 1', "vendor.tier"),
        ('["a.b"]\n[a_b]', "a_b collides with a.b"),
    ],
)
def test_one_problem_prevents_all_changes(apply, broker, table, problem):
    broker.create_topic("orders", 2)
    done = apply({"topics.toml": f"[first]\n{table}", "first-value.avsc": '"string"'}, "--yes")
    (line,) = [line for line in done.out.splitlines() if line.startswith("!")]
    assert problem in line
    assert (done.code, broker.topics, subjects(broker)) == (1, {"orders": ("orders", 2, {})}, {})


def test_replication_is_lowered_only_on_request(apply, broker):
    files = {"topics.toml": '[orders]\nreplication_factor = 3\n"min.insync.replicas" = 2'}
    assert "Lowering the replication of orders" in apply(files, "--yes", "--fit-replicas").err
    assert broker.topics["orders"].config == {"min.insync.replicas": "1"}
    assert apply(files, "--check", "--fit-replicas").code == 0


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"id": "string"}, "id changes from long to string"),
        ({"id": "long", "note": "string"}, "note is added without a default"),
    ],
)
def test_incompatible_schema_names_the_field(apply, broker, fields, reason):
    apply({"orders-value.avsc": record("Order", id="long")}, "--yes")
    done = apply({"orders-value.avsc": record("Order", **fields)}, "--yes")
    assert done[:2] == (1, f"! orders-value is incompatible: {reason}\n")
    assert subjects(broker) == {"orders-value": [1]}


def test_schema_is_checked_with_imports_that_are_not_registered_yet(apply, broker):
    apply(
        {"orders-value.avsc": record("Order", total="Money"), "money.avsc": record("Money", cents="int")},
        "--yes",
    )
    done = apply(
        {"orders-value.avsc": record("Order", total="Price"), "money.avsc": record("Price", cents="int")},
        "--yes",
    )
    assert "! orders-value is incompatible: total changes from Money to Price" in done.out
    assert subjects(broker) == {"Money": [1], "orders-value": [1]}

    files = {"orders-value.avsc": record("Order", total="Money"), "money.avsc": record("Money", cents="long")}
    assert apply(files, "--yes").code == 0
    assert subjects(broker) == {"Money": [1, 2], "orders-value": [1, 2]}


def test_protobuf_and_json_schema_are_registered_with_their_imports(apply, broker):
    files = {
        "orders-value.proto": 'syntax = "proto3"; import "shop/money.proto"; message Order { Money total = 1; }',
        "shop/money.proto": 'syntax = "proto3"; message Money { int64 cents = 1; }',
        "orders-key.schema.json": '{"$ref": "id.json"}',
        "id.json": '{"type": "integer"}',
    }
    assert apply(files, "--yes").code == 0
    assert sorted(subjects(broker)) == ["id.json", "orders-key", "orders-value", "shop/money.proto"]
    assert apply(files, "--check").code == 0


def test_earlier_version_gets_a_notice(apply):
    for kind in ("int", "long", "int"):
        done = apply({"orders-value.avsc": record("Order", id=kind)}, "--yes")
    assert (done.code, done.err) == (
        0,
        "orders-value has the folder's schema as version 1, but its latest version is 2.\n",
    )


def test_read_only_registry_prevents_all_changes(apply, broker):
    headers = {"Content-Type": CONTENT_TYPE}
    urlopen(
        Request(f"{broker.schema_registry_url}/mode", b'{"mode": "READONLY"}', headers, method="PUT")
    ).close()
    done = apply({"topics.toml": ORDERS, "orders-value.avsc": '"long"'}, "--yes")
    assert "its mode is READONLY" in done.out
    assert not broker.topics


def test_check_passes_right_after_apply_although_changes_propagate_late(run_plain, tmp_path):
    (tmp_path / "kafka").mkdir()
    with Broker(races=True) as broker:
        words = ["apply", str(tmp_path / "kafka"), "--bootstrap-server", broker.bootstrap_servers]
        for text in ("[orders]", ORDERS):
            (tmp_path / "kafka/topics.toml").write_text(text)
            assert [run_plain(*words, option).code for option in ("--yes", "--check")] == [0, 0]


def test_files_with_a_prefix_are_skipped(apply, broker):
    skipped = dict.fromkeys(["_old.jsonl", "_orders-value.avsc", "README.md", ".gitattributes"], "?")
    assert apply({"topics.toml": ORDERS} | skipped, "--yes").code == 0
    assert ([*broker.topics], subjects(broker)) == (["orders"], {})


def test_schemas_need_a_registry(run, tmp_path):
    (tmp_path / "kafka").mkdir()
    (tmp_path / "kafka/orders-value.avsc").write_text('"long"')
    done = run("apply", str(tmp_path / "kafka"), "--check")
    assert done.code == 2
    assert "give --schema-registry" in done.err


def test_check_needs_no_permission_to_change(apply, broker):
    broker.faults.on("CreateTopics").fail("TOPIC_AUTHORIZATION_FAILED")
    assert apply({"topics.toml": "[orders]"}, "--check")[:2] == (1, "+ topic orders: default partitions\n")
    assert "needs the CREATE permission" in apply({}, "--yes").out


@pytest.mark.parametrize(
    ("name", "text", "reason"),
    [
        ("topics.toml", "[orders.dlq]\npartitions = 3", 'write ["orders.dlq"] instead of [orders.dlq]'),
        ("topics.toml", "[orders]\n[orders.eu.dlq]", 'write ["orders.eu.dlq"]'),
        ("topics.toml", "[orders.dlq]\nretention.ms = 3", 'write ["orders.dlq"]'),
        ("topics.toml", "[orders]\nretention.ms = 3", 'write "retention.ms" = '),
        ("topics.toml", "[orders]\npartition = 3", "unknown key partition; did you mean partitions?"),
        ("topics.toml", "[orders]\nreplicas = 3", "did you mean replication_factor?"),
        ("topics.toml", '[orders]\n"retension.ms" = 3', "did you mean retention.ms?"),
        ("topics.toml", "[orders]\npartitions = true", "partitions is True"),
        ("topics.toml", '[orders]\n"retention.ms" = 2026-01-01', "must be a string"),
        ("topics.toml", "partitions = 3", "begin each topic with its name"),
        ("topics.toml", "[orders\n", "line 1"),
        ("topics.toml", "[__consumer_offsets]", "is internal"),
        ("topics.toml", "", "no topics"),
        ("topic.toml", "", "did you mean topics.toml?"),
        ("orders.avsc", '"long"', "did you mean orders-value.avsc?"),
        ("orders-value.json", "{}", "name it orders-value.schema.json"),
        ("ordrs-value.avsc", '"long"', "has no topic ordrs; did you mean orders?"),
        ("ordrs.jsonl", "", "has no topic ordrs; did you mean orders?"),
        ("orders-value.avsc", '{"type": "record"', "orders-value.avsc: "),
        ("orders-value.avsc", '"Money"', "refers to the type Money"),
    ],
)
def test_mistake_in_the_folder_is_named(apply, broker, name, text, reason):
    done = apply({"topics.toml": ORDERS, name: text}, "--yes")
    assert reason in done.err
    assert (done.code, broker.topics) == (1, {})
