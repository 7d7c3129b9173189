"""`pykbroker group reset` changes all offsets, or says which ones it has changed."""

import pytest

from pykbroker.testing import Broker
from pykbroker.tools.client import group_offsets
from pykbroker.tools.client.cluster import Cluster

AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}


@pytest.fixture(scope="module")
def module_broker():
    with Broker(AUTHORIZER) as broker:
        yield broker


@pytest.fixture(autouse=True)
def group_at_the_start(broker):
    for topic in ("orders", "payments"):
        broker.produce(topic, "a")
    with Cluster.bootstrap(broker.bootstrap_servers, None) as cluster:
        group_offsets.commit(cluster, "readers", {("orders", 0): 0, ("payments", 0): 0})


def committed(run):
    return [
        row["committed"]
        for row in run("group", "reset", "readers", "--to", "latest", "--output", "json").json
    ]


def test_reset_changes_nothing_if_one_topic_is_not_readable(run):
    run("acl", "allow", "*", "describe", "--topic", "payments")
    done = run("group", "reset", "readers", "--to", "latest", "--execute")
    offsets = committed(run)
    run("acl", "remove", "*", "--yes")

    assert done.code != 0
    assert "no offset was changed, because of topic payments" in done.err
    assert offsets == [0, 0]


def test_reset_that_fails_halfway_names_the_changed_offsets(run, broker, monkeypatch):
    monkeypatch.setattr(group_offsets, "MAX_OFFSETS_PER_COMMIT", 1)
    broker.faults.on("OffsetCommit", topic="payments").fail("TOPIC_AUTHORIZATION_FAILED")
    done = run("group", "reset", "readers", "--to", "latest", "--execute")

    assert done.code != 0
    assert done.err.endswith("the offsets of orders-0 were changed\n")
    assert committed(run) == [1, 0]
