"""Recorded requests know the topic names as of their arrival, in memory that grows only with the number of topics."""

from pykbroker.testing import Broker, topic_names
from pykbroker.testing.topic_names import TopicNameVersions
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.settings import ClientSettings
from tests.support.seeds import seeded_random
from wire.messages.metadata import MetadataRequest, MetadataRequestTopic


def stored_names(mappings):
    """Count the entries of the distinct dictionaries behind these mappings."""
    stores = [each if isinstance(each, dict) else each._history.names for each in mappings]
    return sum({id(each): len(each) for each in stores}.values())


def test_recorded_requests_store_each_name_once():
    with Broker() as broker, Cluster.bootstrap(broker.bootstrap_servers, ClientSettings({})) as cluster:
        for number in range(30):
            topics = [MetadataRequestTopic(name=f"topic-{number}")]
            cluster.metadata(MetadataRequest(topics=topics, allow_auto_topic_creation=True))
        assert len(broker.topics) == 30
        assert 0 < stored_names(each._names for each in broker.requests) <= 30


def test_each_view_stays_equal_to_its_version(monkeypatch):
    monkeypatch.setattr(topic_names, "SPARE_NAMES", 5)
    rng, versions, current, seen = seeded_random(1), TopicNameVersions(), {}, []
    for number in range(300):
        current = {key: name for key, name in current.items() if rng.random() < 0.8}
        current |= {b"%d" % each: str(each) for each in (number, rng.randrange(300)) if rng.random() < 0.6}
        seen.append((versions.view_of(current), current))
    assert [dict(view) for view, _ in seen] == [names for _, names in seen]


def test_names_of_deleted_topics_are_dropped(monkeypatch):
    monkeypatch.setattr(topic_names, "SPARE_NAMES", 5)
    versions = TopicNameVersions()
    views = [versions.view_of({b"%d" % number: "orders"}) for number in range(100)]
    assert stored_names(views[-1:]) <= 8
