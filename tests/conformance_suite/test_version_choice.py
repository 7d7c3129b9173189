"""The API versions that the suite uses when a broker's Metadata responses provide no topic IDs."""

import pytest

from pykbroker_conformance.frame.brokers import Topic
from pykbroker_conformance.frame.cases import Case, Check, NotObservable
from pykbroker_conformance.frame.housekeeping import detect_topic_ids
from pykbroker_conformance.frame.kafka import NO_ID, Kafka
from pykbroker_conformance.frame.subject import Subject
from wire.messages.fetch import FetchRequest

CASE = Case((FetchRequest,), "all", "fetch", "KIP-516", (), (), None, None)


def subject_with(metadata_version: int) -> Subject:
    subject = Subject("127.0.0.1:1")
    vars(subject).update(announced={FetchRequest.key: (4, 16)}, metadata_version=metadata_version)
    return subject


@pytest.mark.parametrize(("metadata_version", "fetch_version"), [(9, 12), (10, 16)])
def test_latest_version_depends_on_topic_ids(metadata_version: int, fetch_version: int) -> None:
    assert subject_with(metadata_version).version(FetchRequest) == fetch_version


def test_check_that_needs_topic_ids_is_not_observable() -> None:
    with pytest.raises(NotObservable, match="topic IDs"):
        Check(CASE, FetchRequest, 13).resolve(subject_with(9))


@pytest.mark.parametrize(("topic_id", "fetch_version"), [(NO_ID, 12), (b"1" * 16, 16), (None, 16)])
def test_only_the_topic_id_zero_selects_topic_names(
    monkeypatch: pytest.MonkeyPatch, topic_id: bytes | None, fetch_version: int
) -> None:
    def create_topic(_: Kafka) -> Topic:
        if topic_id is None:
            raise ConnectionResetError
        return Topic("orders", topic_id, 1)

    monkeypatch.setattr(Kafka, "topic", create_topic)
    subject = subject_with(12)
    detect_topic_ids(subject)
    assert subject.version(FetchRequest) == fetch_version
