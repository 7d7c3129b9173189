"""A service that looks like a broker and is not started gets a reason and a way out."""

import pytest

from pykbroker.testing.docker.containers.planning.omissions import explain_skipped_brokers
from pykbroker.testing.docker.containers.planning.plan import Plan
from pykbroker.testing.docker.containers.planning.selection import select


def explain(load, keys, name="kafka", skipped=()):
    services = [*load(f"\n{name}: {{{keys}}}").values()]
    selected = select(services, (), (), skipped)
    return [*explain_skipped_brokers(services, selected, Plan(selected), skipped)]


@pytest.mark.parametrize(
    ("keys", "reason", "way_out"),
    [
        ("image: acme/kafka, command: [/conf/server.properties]", "of its command", "--image-family kafka="),
        ("image: apache/kafka, entrypoint: /own.sh", "/own.sh", "`entrypoint: !reset null`"),
        ("image: apache/kafka, command: sleep infinity", "starts no server", "`command: !reset null`"),
        ("image: apache/kafka, command: sh -c 'exit 3'", "status 3", "`command: !reset null`"),
        ("image: acme/queue", "acme/queue is unknown", "--image-family kafka="),
        ("image: apache/kafka, profiles: [full]", "profile", "--profile full"),
        ("image: apache/kafka, deploy: {replicas: 0}", "0 replicas", "deploy.replicas"),
    ],
)
def test_skipped_broker_is_explained(load, keys, reason, way_out):
    [line] = explain(load, keys)
    assert reason in line
    assert way_out in line


@pytest.mark.parametrize(
    ("name", "keys"),
    [
        ("kafka", "image: apache/kafka"),
        ("kafka-ui", "image: provectuslabs/kafka-ui"),
        ("kafka-consumer", "image: python"),
        ("init", "image: apache/kafka, command: kafka-topics.sh --bootstrap-server k:1 --create --topic a"),
    ],
)
def test_other_services_need_no_explanation(load, name, keys):
    assert explain(load, keys, name) == []


def test_service_that_the_user_skips_needs_no_explanation(load):
    assert explain(load, "image: apache/kafka", skipped=["kafka"]) == []
