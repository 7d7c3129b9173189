"""The warning about a client's records that expire early after `clock.advance`."""

import warnings

import pytest
from confluent_kafka import Producer

from pykbroker.testing import Broker, KafkaTestWarning
from tests.support.waiting import DEADLINE_S


def produce_between_advances(broker, last_days, **arguments):
    broker.clock.advance(days=6)
    producer = Producer(broker.client_settings())
    producer.produce("orders", "new", **{name: value() for name, value in arguments.items()})
    assert producer.flush(DEADLINE_S) == 0
    broker.clock.advance(days=last_days)
    return len(broker.records("orders"))


def test_record_with_the_real_time_expires_early_with_a_warning():
    with Broker() as broker, pytest.warns(KafkaTestWarning, match="records of orders expired early"):
        assert produce_between_advances(broker, 2) == 0


@pytest.mark.parametrize(("last_days", "remaining"), [(0.5, 1), (8, 0)])
def test_record_that_is_kept_or_due_anyway_causes_no_warning(last_days, remaining):
    with Broker() as broker, warnings.catch_warnings(action="error", category=KafkaTestWarning):
        assert produce_between_advances(broker, last_days) == remaining


def test_record_with_the_brokers_time_is_kept():
    with Broker() as broker, warnings.catch_warnings(action="error", category=KafkaTestWarning):
        assert (
            produce_between_advances(broker, 2, timestamp=lambda: int(broker.clock.now().timestamp() * 1000))
            == 1
        )
