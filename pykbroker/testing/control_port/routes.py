"""The routes of the control port (control.py). Their docstrings are the rows of the table in the API reference.

Each function takes the addressed broker and the request, and returns the JSON value of the response. It reports a
failure by raising `HttpError`, ApiError, ValueError, StartError or TimeoutError.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from inspect import Parameter
from typing import Any, NamedTuple

from pykbroker.base.web.web_server import HttpError
from pykbroker.testing.broker import Broker
from pykbroker.testing.control_port import json_faults
from pykbroker.testing.control_port.broker_pool import BrokerPool
from pykbroker.testing.data.contents import StoredRecord
from pykbroker.testing.requests import Filter, Request, Requests
from wire.records.json_lines import record_from_json, to_json_value

MAX_REQUESTS = 1000
MAX_RECORDS = 10_000
MAX_RECORD_BYTES = 64 * 1024 * 1024
DEFAULT_WAIT_S = 10.0
MAX_WAIT_S = 60.0
MAX_ADVANCE = 100_000
NOW = -1  # A timestamp that means the broker's time.


class ControlRequest(NamedTuple):
    """`host` is the Host header, and `rest` holds the path segments after the route."""

    host: str
    rest: tuple[str, ...]
    query: Mapping[str, str]
    body: Mapping[str, Any]


def health(broker: Broker, _: ControlRequest) -> Any:
    """Return `bootstrap_servers` as soon as the broker is ready."""
    return {"bootstrap_servers": broker.bootstrap_servers}


def client_settings(broker: Broker, request: ControlRequest) -> Any:
    """Return the settings that a client needs, for librdkafka or for `?library=java`. `user` selects a SASL user."""
    known = json_faults.parameters(Broker.client_settings)
    return broker.client_settings(**json_faults.check_arguments("client_settings", request.query, known))


def schema_registry(broker: Broker, _: ControlRequest) -> Any:
    """Return the `url` of the broker's schema registry."""
    return {"url": broker.schema_registry_url}


def add_fault(broker: Broker, request: ControlRequest) -> Any:
    """Add a fault, and return it with its `id`. The body holds its `kind`, its arguments and those of `Faults.on`:
    `{"kind": "fail", "error": "NOT_LEADER_OR_FOLLOWER", "api": "Produce", "nth": 3}`.
    """
    given = dict(request.body)
    kind = str(given.pop("kind", ""))
    fault = json_faults.add(broker.faults, kind, given)
    return {"done": True} if fault is None else json_faults.describe_fault(fault)


def list_faults(broker: Broker, _: ControlRequest) -> Any:
    """Return the active faults and their hit counts."""
    return [json_faults.describe_fault(fault) for fault in broker.faults.list()]


def remove_faults(broker: Broker, request: ControlRequest) -> Any:
    """Remove all faults, or one with `/faults/ID`."""
    faults = broker.faults.list()
    if request.rest:
        faults = [fault for fault in faults if (str(fault.id),) == request.rest]
        if not faults:
            raise HttpError(404, "there is no such fault; it may have been removed already")
        faults[0].remove()
    else:
        broker.faults.clear()
    return {"removed": len(faults)}


def list_requests(broker: Broker, request: ControlRequest) -> Any:
    """Return the latest 1,000 requests that match filters such as `?api=Produce&topic=orders`. `count=2` waits for two."""
    known = json_faults.parameters(Requests.wait) | json_faults.parameters(Filter.__init__)
    del known["filters"]
    arguments = wait_arguments("requests", request, known)
    arguments.setdefault("count", 0)
    matching = broker.requests.wait(**arguments)
    return [request_as_json(each) for each in matching[-MAX_REQUESTS:]]


def request_as_json(request: Request) -> Any:
    return {
        "api": request.api,
        "version": request.version,
        "client_id": request.client_id,
        "at_ms": request.at_ms,
        "topics": request.topics,
        "groups": request.groups,
        "faults": request.faults,
        "errors": request.errors,
        "body": request.body,
    }


def clear_requests(broker: Broker, _: ControlRequest) -> Any:
    """Discard the recorded requests."""
    broker.requests.clear()
    return {"done": True}


def now(broker: Broker, _: ControlRequest) -> Any:
    """Return the broker's time."""
    return {"now": broker.clock.now().isoformat()}


def advance(broker: Broker, request: ControlRequest) -> Any:
    """Advance the broker's clock, and respond when everything that was due has finished: `{"days": 7}`."""
    known = json_faults.parameters(type(broker.clock).advance)
    amounts = json_faults.check_arguments("advance", request.body, known)
    if any(not 0 <= each <= MAX_ADVANCE for each in amounts.values()):
        raise ValueError(f"each of days, hours, minutes and seconds must be between 0 and {MAX_ADVANCE}")
    broker.clock.advance(**amounts)
    return now(broker, request)


def list_topics(broker: Broker, _: ControlRequest) -> Any:
    """Return the topics with their partition counts and settings."""
    return [topic._asdict() for topic in broker.topics.values()]


def create_topic(broker: Broker, request: ControlRequest) -> Any:
    """Create a topic: `{"name": "orders", "partitions": 3, "config": {"retention.ms": "1000"}}`."""
    known = json_faults.parameters(Broker.create_topic)
    broker.create_topic(**json_faults.check_arguments("a topic", request.body, known))
    return {"done": True}


def delete_topics(broker: Broker, request: ControlRequest) -> Any:
    """Delete all topics, or one with `/topics/NAME`."""
    names = request.rest or tuple(broker.topics)
    for name in names:
        broker.delete_topic(name)
    return {"deleted": len(names)}


def produce(broker: Broker, request: ControlRequest) -> Any:
    """Append a record and return its `offset`: `{"topic": "orders", "key": "42", "value": "a book"}`. The body may also
    have `partition`, `timestamp` and `headers`.
    """
    topic = request.body.get("topic")
    if not isinstance(topic, str):
        raise ValueError("a record needs a topic")
    partition, record, _ = record_from_json(request.body, NOW)
    offset = broker.produce(
        topic,
        record.value,
        key=record.key,
        headers=record.headers,
        partition=partition or 0,
        timestamp_ms=None if record.timestamp == NOW else record.timestamp,
    )
    return {"offset": offset}


def list_records(broker: Broker, request: ControlRequest) -> Any:
    """Return the records of `?topic=orders`, up to 10,000. `count=2` waits for two. As in `pykbroker export`, data that
    is not UTF-8 appears as `{"base64": "AAAAAAf/"}`.
    """
    known = json_faults.parameters(Broker.records)
    del known["where"]  # A query cannot hold a function.
    matching = broker.records(**wait_arguments("records", request, known))
    size = sum(len(each.key or b"") + len(each.value or b"") for each in matching)
    if len(matching) > MAX_RECORDS or size > MAX_RECORD_BYTES:
        limit = f"{MAX_RECORDS} records and {MAX_RECORD_BYTES} bytes"
        raise HttpError(
            413,
            f"the topic has {len(matching)} records of {size} bytes, but the limit is {limit}; use a consumer",
        )
    return [record_as_json(record) for record in matching]


def record_as_json(record: StoredRecord) -> dict[str, Any]:
    return {
        "topic": record.topic,
        "partition": record.partition,
        "offset": record.offset,
        "timestamp": record.timestamp_ms,
        "key": to_json_value(record.key),
        "value": to_json_value(record.value),
        "headers": [
            {"name": to_json_value(name.encode("utf-8", "surrogateescape")), "value": to_json_value(value)}
            for name, value in record.headers
        ],
    }


def list_groups(broker: Broker, _: ControlRequest) -> Any:
    """Return the groups with their members and committed offsets."""
    groups = []
    for group in broker.groups.values():
        offsets = [
            {"topic": topic, "partition": partition, "offset": offset}
            for (topic, partition), offset in group.offsets.items()
        ]
        groups.append(group._asdict() | {"offsets": offsets})
    return groups


def wait_consumed(broker: Broker, request: ControlRequest) -> Any:
    """Wait until a group has committed all records of a topic: `?topic=orders&group=billing`."""
    broker.wait_consumed(**wait_arguments("consumed", request, json_faults.parameters(Broker.wait_consumed)))
    return {"done": True}


def wait_arguments(what: str, request: ControlRequest, known: Mapping[str, Parameter]) -> dict[str, Any]:
    """Return the checked query parameters of a route that waits, with a limited timeout."""
    given = json_faults.check_arguments(what, request.query, known)
    return given | {"timeout": min(given.get("timeout", DEFAULT_WAIT_S), MAX_WAIT_S)}


def reset(broker: Broker, _: ControlRequest) -> Any:
    """Reset the broker between two tests, as `Broker.clear` does. The body is `{}`."""
    broker.clear()
    return {"done": True}


def start_broker(brokers: BrokerPool, request: ControlRequest) -> Any:
    """Start an additional broker, and return its `name`, `bootstrap_servers` and `control` URL. The optional fields are
    `name`, `settings`, `sasl`, `tls` and `users`, as for `Broker`.
    """
    known = json_faults.parameters(BrokerPool.start)
    name = brokers.start(**json_faults.check_arguments("a broker", request.body, known))
    return described(name, brokers.named(name), request)


def list_brokers(brokers: BrokerPool, request: ControlRequest) -> Any:
    """Return the additional brokers."""
    return [described(name, broker, request) for name, broker in brokers.all().items()]


def described(name: str, broker: Broker, request: ControlRequest) -> Any:
    control = f"http://{request.host}/brokers/{name}"
    return {"name": name, "bootstrap_servers": broker.bootstrap_servers, "control": control}


def stop_brokers(brokers: BrokerPool, request: ControlRequest) -> Any:
    """Stop all additional brokers, or one with `/brokers/NAME`."""
    names = request.rest or tuple(brokers.all())
    ended = 0
    for name in names:
        if brokers.end(name):
            ended += 1
    if request.rest and not ended:
        raise HttpError(404, "there is no such broker; it may have been stopped already")
    return {"ended": ended}


ROUTES: dict[str, Callable[[Broker, ControlRequest], Any]] = {
    "GET /health": health,
    "GET /client_settings": client_settings,
    "GET /schema_registry": schema_registry,
    "GET /faults": list_faults,
    "POST /faults": add_fault,
    "DELETE /faults": remove_faults,
    "GET /requests": list_requests,
    "DELETE /requests": clear_requests,
    "GET /clock": now,
    "POST /clock/advance": advance,
    "GET /topics": list_topics,
    "POST /topics": create_topic,
    "DELETE /topics": delete_topics,
    "GET /records": list_records,
    "POST /records": produce,
    "GET /groups": list_groups,
    "GET /consumed": wait_consumed,
    "POST /reset": reset,
}
POOL_ROUTES: dict[str, Callable[[BrokerPool, ControlRequest], Any]] = {
    "GET /brokers": list_brokers,
    "POST /brokers": start_broker,
    "DELETE /brokers": stop_brokers,
}
ROUTES_WITH_ID = ("DELETE /faults", "DELETE /topics", "DELETE /brokers")
"""The routes that apply to one item if its ID or name follows in the path, and otherwise to all."""
