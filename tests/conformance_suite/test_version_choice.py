"""The API versions that the suite uses when a broker's Metadata responses provide no topic IDs."""

from types import SimpleNamespace

import pytest

from pykbroker_conformance.frame.broker_info import BrokerInfo
from pykbroker_conformance.frame.cases import Case, Check, NotObservable
from pykbroker_conformance.frame.housekeeping import detect_topic_ids
from pykbroker_conformance.frame.kafka import NO_ID, Kafka
from wire.messages.api_versions import ApiVersionsRequest
from wire.messages.fetch import FetchRequest

CASE = Case((FetchRequest,), "all", "fetch", "KIP-516", (), (), None, None)


def broker_info_with(metadata_version: int) -> BrokerInfo:
    broker_info = BrokerInfo("127.0.0.1:1")
    vars(broker_info).update(announced={FetchRequest.key: (4, 16)}, metadata_version=metadata_version)
    return broker_info


@pytest.mark.parametrize(("metadata_version", "fetch_version"), [(9, 12), (10, 16)])
def test_latest_version_depends_on_topic_ids(metadata_version: int, fetch_version: int) -> None:
    assert broker_info_with(metadata_version).version(FetchRequest) == fetch_version


def test_check_that_needs_topic_ids_is_not_observable() -> None:
    with pytest.raises(NotObservable, match="topic IDs"):
        Check(CASE, FetchRequest, 13).resolve(broker_info_with(9))


@pytest.mark.parametrize(("topic_id", "fetch_version"), [(NO_ID, 12), (b"1" * 16, 16), (None, 16)])
def test_only_the_topic_id_zero_selects_topic_names(
    monkeypatch: pytest.MonkeyPatch, topic_id: bytes | None, fetch_version: int
) -> None:
    def metadata(*_: object, **__: object) -> object:
        if topic_id is None:
            raise ConnectionResetError
        partitions = [SimpleNamespace(leader_id=0, error_code=0)]
        return SimpleNamespace(
            topics=[SimpleNamespace(error_code=0, topic_id=topic_id, partitions=partitions)]
        )

    monkeypatch.setattr(Kafka, "_metadata", metadata)
    monkeypatch.setattr(Kafka, "_offset", lambda *_: SimpleNamespace(error_code=0))
    broker_info = broker_info_with(12)
    vars(broker_info).update(nodes={0: broker_info.address})
    detect_topic_ids(broker_info, ApiVersionsRequest)
    assert broker_info.assigns_topic_ids is None, "a check without topics must not create one"
    detect_topic_ids(broker_info, FetchRequest)
    assert broker_info.version(FetchRequest) == fetch_version


@pytest.mark.parametrize(
    ("keys", "features", "accepts_kraft"), [((3, 4, 6), {}, False), ((3,), {"metadata.version": 21}, True)]
)
def test_expectation_follows_the_mode_of_kafka_3_9(keys, features, accepts_kraft) -> None:
    broker_info = BrokerInfo("127.0.0.1:1")
    vars(broker_info).update(announced=dict.fromkeys(keys, (0, 12)), features=features)
    assert ("b" in Kafka(broker_info).by_mode(zookeeper="a", kraft="b")) == accepts_kraft
