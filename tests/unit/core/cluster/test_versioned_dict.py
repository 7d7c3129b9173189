"""`changed_keys` equals a full comparison, and a change of one topic costs the same among any number of them."""

from pykbroker.core.cluster.image import ClusterImage, PartitionImage, TopicImage
from pykbroker.core.cluster.versioned_dict import VersionedDict, changed_keys
from pykbroker.core.replication.replica_commands import commands_for
from pykbroker.server.peers.control_requests import changed_topics
from pykbroker.testing.topic_names import TopicNameVersions
from tests.support.cost_counters import at_most_lines
from tests.support.seeds import seeded_random


def test_changed_keys_of_any_two_versions():
    rng, versions, values = seeded_random(1), [{}], [None, object(), object()]
    for _ in range(100):
        changes = {rng.randrange(20): rng.choice(values) for _ in range(rng.randrange(4))}
        before = rng.choice(versions[-2:])
        versions.append(VersionedDict(before, changes))
        assert versions[-1] == {key: value for key, value in (before | changes).items() if value}
    for old in versions:
        for new in versions:
            assert sorted(changed_keys(old, new)) == [
                key for key in range(20) if old.get(key) != new.get(key)
            ]


def topic(number):
    return TopicImage(f"t{number}", number.to_bytes(16, "big"), (PartitionImage(0, 0, 0, (0,), (0,)),))


def test_change_of_one_topic_scans_no_others():
    old, names = ClusterImage().with_topics(map(topic, range(1, 2000))), TopicNameVersions()
    names.view_of(old.topic_names)
    with at_most_lines(1000):
        new = old.with_topics([topic(2000)]).without_topics(["t7"]).with_topic_config("t8", {"a": "b"})
        commands = commands_for(0, old, new)
        assert ([each.topic for each in commands.host], [each.topic for each in commands.stop]) == (
            ["t2000"],
            ["t7"],
        )
        assert [each.name for each, _ in changed_topics(old, new)] == ["t7", "t2000"]
        assert [*new.topics_deleted_since(old)] == ["t7"]
        assert topic(7).topic_id not in names.view_of(new.topic_names)
