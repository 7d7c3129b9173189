"""A test broker starts with the topics, schemas and records of a folder, and each reset restores them."""

import json

import pytest

from pykbroker.base.machine.clock import SystemClock
from pykbroker.errors import StartError
from pykbroker.testing import Broker
from pykbroker.testing.data.startup_data import StartupData
from pykbroker.tools.client.record_files.record_form import RecordForm
from pykbroker.tools.registry.values.client import RegistryClient

ORDER = json.dumps({"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]})
FOLDER = {
    "topics.toml": '[orders]\npartitions = 3\nreplication_factor = 3\n"min.insync.replicas" = 2\n"retention.ms" = 60000',
    "orders-key.avsc": '"long"',
    "orders-value.avsc": ORDER,
    "orders.jsonl": '{"key": 7, "value": {"id": 7}}',
}


@pytest.fixture
def broker():
    with Broker() as broker:
        yield broker


@pytest.fixture
def read(tmp_path):
    def read(files):
        for name, text in files.items():
            (tmp_path / name).write_text(text)
        return StartupData([str(tmp_path)], SystemClock().now_ms(), RecordForm(is_option=True))

    return read


@pytest.fixture
def load(broker, read):
    return lambda files, is_persistent=False: read(files).load(
        broker, RegistryClient(broker.schema_registry_url), is_persistent
    )


def state(broker):
    records = [(each.partition, each.offset, each.key, each.value) for each in broker.records("orders")]
    decoded = [(each.key, each.value) for each in broker.records("orders", decoded=True)]
    return broker.topics, RegistryClient(broker.schema_registry_url).subjects(), records, decoded


def test_reset_restores_topics_schemas_and_records(broker, load, tmp_path):
    load(FOLDER)
    before = state(broker)
    assert before[0] == {"orders": ("orders", 3, {"min.insync.replicas": "1", "retention.ms": "60000"})}
    assert (before[1], before[3]) == (["orders-key", "orders-value"], [(7, {"id": 7})])

    broker.produce("orders", {"id": 8}, encoded=True)
    broker.produce("other", 1, schema=tmp_path / "orders-key.avsc")
    broker.clock.advance(days=2)
    broker.clear()
    assert state(broker) == before
    broker.delete_topic("orders")
    broker.stop()
    broker.renew()
    assert state(broker) == before


def test_encoded_key_is_placed_with_its_schema_id(broker, load):
    load(FOLDER | {"orders.jsonl": "".join(f'{{"key": {key}, "value": null}}\n' for key in range(10))})
    for key in range(10):
        broker.produce("orders", None, key=key, encoded=True, partitioner="murmur2")
    assert len({(each.key, each.partition) for each in broker.records("orders")}) == 10


def test_samples_without_a_timestamp_do_not_age_across_resets(broker, tmp_path):
    (tmp_path / "orders.jsonl").write_text(
        '{"value": "new"}\n{"value": "old", "timestamp": "2019-05-01T10:00:00Z"}'
    )
    read_ms = 1_600_000_000_000
    StartupData([str(tmp_path)], read_ms, RecordForm()).load(broker, None, False)
    broker.clear()
    new, old = (each.timestamp_ms for each in broker.records("orders"))
    assert (new > read_ms, old) == (True, 1_556_704_800_000)


@pytest.mark.parametrize("setting", ["retention.ms", "retention.bytes"])
def test_retention_that_would_delete_the_samples_is_lifted(broker, load, capsys, setting):
    load(
        {
            "topics.toml": f'[orders]\n"{setting}" = 5',
            "orders.jsonl": '{"value": "a", "timestamp": "2019-05-01"}',
        }
    )
    assert f"Topic orders gets {setting}=-1 instead of 5" in capsys.readouterr().err
    broker.clear()
    broker.clock.advance(days=30)
    assert len(broker.records("orders")) == 1


def test_stored_topic_is_replaced_only_if_it_is_empty(broker, load, capsys):
    broker.create_topic("empty", 5, {"segment.ms": 60_000})
    broker.produce("used", "a")
    load({"topics.toml": "[empty]\npartitions = 2\n[used]\npartitions = 2"}, is_persistent=True)
    assert broker.topics == {"empty": ("empty", 2, {"segment.ms": "60000"}), "used": ("used", 1, {})}
    assert "Topic used has records" in capsys.readouterr().err


def test_second_startup_with_stored_data_loads_nothing(broker, load):
    load(FOLDER, is_persistent=True)
    before = state(broker)
    load(FOLDER, is_persistent=True)
    assert state(broker) == before


def test_setting_that_the_broker_rejects_stops_the_startup(load):
    with pytest.raises(StartError, match=r"cannot create orders: .*retention\.ms"):
        load({"topics.toml": '[orders]\n"retention.ms" = "7d"'})


@pytest.mark.parametrize(
    ("files", "reason"),
    [
        (FOLDER | {"orders.jsonl": '\n{"value": {"id": "x"}}'}, r"orders\.jsonl, line 2: the value\.id is"),
        ({"ordrs-value.avsc": ORDER, "orders.jsonl": ""}, "did you mean orders"),
        (FOLDER | {"orders-value.proto": ""}, "is also the schema of orders-value"),
    ],
)
def test_mistake_is_found_without_a_broker(read, files, reason):
    with pytest.raises(StartError, match=reason):
        read(files)
