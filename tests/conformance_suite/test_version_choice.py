"""The API versions that the suite uses when a broker's Metadata responses provide no topic IDs."""

import pytest

from pykbroker_conformance.frame.cases import Case, Check, NotObservable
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
