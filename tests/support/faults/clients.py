"""Clients for tests of fault injection: a confluent-kafka producer and the HTTP control port."""

from __future__ import annotations

import json
from typing import Any

from confluent_kafka import KafkaError, Producer

from pykbroker.testing import Broker
from pykbroker.testing.control_port.control import ControlPort
from tests.support.json_http import request_json
from tests.support.waiting import DEADLINE_MS, DEADLINE_S

# For each kind of fault that needs any, with the group "g" and the topic "t".
FAULT_ARGUMENTS: dict[str, dict[str, Any]] = {
    "fail": {"error": "COORDINATOR_NOT_AVAILABLE", "api": "FindCoordinator"},
    "fail_after": {"error": "NOT_ENOUGH_REPLICAS_AFTER_APPEND", "api": "Produce"},
    "delay": {"seconds": 0.01},
    "delay_response": {"seconds": 0.01},
    "trickle": {"seconds": 0.01},
    "throttle": {"milliseconds": 10},
    "truncate_response": {"size": 20},
    "disk_slow": {"seconds": 0.001},
    "expire_session": {"group": "g"},
    "rebalance": {"group": "g"},
    "lose_records": {"topic": "t"},
}


def send(broker: Broker, value: bytes, **settings: object) -> str | None:
    """Produce a record to topic "t", and return the name of the delivery error, or None."""
    errors: list[KafkaError | None] = []
    defaults = {"bootstrap.servers": broker.bootstrap_servers, "message.timeout.ms": DEADLINE_MS}
    producer = Producer(defaults | settings)
    producer.produce("t", value, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(DEADLINE_S) == 0
    (error,) = errors
    return None if error is None else error.name()


def stored_values(broker: Broker) -> list[bytes | None]:
    return [record.value for record in broker.records("t")]


def control_request(
    control: ControlPort, method: str, path: str, body: Any = None, /, **headers: str
) -> tuple[int, Any]:
    """Send an HTTP request to the control port, and return the status and the JSON body."""
    data = body if isinstance(body, str | None) else json.dumps(body)
    return request_json(f"http://127.0.0.1:{control.port}", method, path, data, headers)
