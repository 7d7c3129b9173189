"""`consume` and `export` select topics by pattern, and records by field and time."""

import json

import pytest

CUSTOMER = {"type": "record", "name": "Customer", "fields": [{"name": "id", "type": ["string", "bytes"]}]}
COMPANY = CUSTOMER | {"name": "Company"}
ORDER = {"type": "record", "name": "Order", "fields": [{"name": "customer", "type": [CUSTOMER, COMPANY]}]}


@pytest.fixture
def topics(broker):
    for topic in ("orders", "orders.eu", "payments", "other"):
        for customer in ("c2", "c3"):
            broker.produce(topic, json.dumps({"customer": {"id": customer}}))


@pytest.mark.parametrize("limit", [["--stop-at-end"], ["--max-messages", "3"]])
def test_several_topics_are_filtered_and_named(run, topics, limit):
    done = run("consume", "orders*", "payments", "--where", "customer.id=c3", *limit)
    lines = [f'{topic}\t{{"customer": {{"id": "c3"}}}}' for topic in ("orders", "orders.eu", "payments")]
    assert (done.code, sorted(done.out.splitlines()), done.err) == (0, lines, "3 of 6 records match.\n")


def test_until_stops_and_one_topic_is_not_named(run, topics):
    assert run("consume", "orders", "--until", "1") == (0, '{"customer": {"id": "c2"}}\n', "")
    assert run("consume", "paym*", "--until", "1").out.startswith("payments\t")


def test_pattern_without_a_match_fails(run, topics):
    done = run("consume", "orders", "refund*", "--stop-at-end")
    assert (done.code, done.out) == (1, "")
    assert "no topic matches refund*" in done.err


def test_export_writes_the_matches_of_each_topic(run, topics, tmp_path):
    done = run("export", "orders*", "--to", str(tmp_path / "out"), "--where", "customer.id=c3")
    assert done.err.endswith("2 of 4 records match.\n")
    offsets = {path.name: json.loads(path.read_text())["offset"] for path in (tmp_path / "out").iterdir()}
    assert offsets == {"orders.jsonl": 1, "orders.eu.jsonl": 1}
    assert run("export", "orders", "--to", str(tmp_path), "--format", "segments", "--where", "a=1").code == 2


@pytest.mark.parametrize("path", ["customer.id", "customer.Company.id"])
def test_field_is_found_inside_an_avro_union(run, broker, tmp_path, path):
    (tmp_path / "order.avsc").write_text(json.dumps(ORDER))
    registry = "--schema-registry", broker.schema_registry_url
    orders = [json.dumps({"customer": {"Company": {"id": {"string": each}}}}) for each in ("c2", "c3")]
    assert (
        run("produce", "orders", *orders, "--value-schema", str(tmp_path / "order.avsc"), *registry).code == 0
    )

    command = "consume", "orders", "--stop-at-end", "--where", f"{path}=c3"
    assert run(*command, *registry).out == f"{orders[1]}\n"
    assert "2 records could not be decoded" in run(*command).err
