"""The requests whose responses combine both engines. They leave out the proxies."""

from __future__ import annotations

import json
import time
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from http.client import HTTPException
from itertools import chain

from pykbroker.base.machine.daemon_thread import DaemonThread
from pykbroker.testing.docker.engine import container_routes, documents, routes
from pykbroker.testing.docker.engine.config import labels_of
from pykbroker.testing.docker.engine.documents import Document
from pykbroker.testing.docker.engine.server import Request
from pykbroker.testing.docker.forwarding.forwarder import Forwarder
from pykbroker.testing.docker.forwarding.ownership import PROXY_LABEL
from pykbroker.testing.docker.forwarding.proxy import NAME_PREFIX
from pykbroker.testing.docker.forwarding.proxy_image import REPOSITORY
from pykbroker.testing.docker.forwarding.relay import shut_down
from pykbroker.testing.docker.forwarding.upstream import EngineUnavailable


def version(forwarder: Forwarder, request: Request) -> Document:
    name = f"{routes.PRODUCT}, forwarding to {forwarder.upstream.endpoint}"
    try:
        real = forwarder.upstream.send("GET", request.path)
    except EngineUnavailable:  # A new client can still use the brokers.
        real = forwarder.found.version
    return {**real, "Platform": {"Name": name}}


def info(forwarder: Forwarder, request: Request) -> Document:
    upstream, filters = forwarder.upstream, {"label": [PROXY_LABEL]}
    local, real = routes.info(request), upstream.send("GET", request.path)
    states = [each["State"] for each in upstream.call("GET", "/containers/json", all=1, filters=filters)]
    hidden = {
        "Containers": len(states),
        "ContainersRunning": states.count("running"),
        "ContainersPaused": states.count("paused"),
        "ContainersStopped": sum(each not in ("running", "paused") for each in states),
        "Images": len(upstream.call("GET", "/images/json", filters=filters)),
    }
    counts = {name: local[name] + max(0, real.get(name, 0) - count) for name, count in hidden.items()}
    return {**real, "Name": local["Name"], **counts}


def list_containers(forwarder: Forwarder, request: Request) -> list[Document]:
    local = container_routes.list_containers(request)
    limit = int(max(0, request.number("limit") or 0)) or None
    real = forwarder.upstream.send("GET", request.target_with(limit="0", all="1") if limit else request.path)
    merged = [*local, *(each for each in real if PROXY_LABEL not in labels_of(each))]
    return sorted(merged, key=lambda each: -each["Created"])[:limit]


def list_images(forwarder: Forwarder, request: Request) -> list[Document]:
    real = forwarder.upstream.send("GET", request.path)
    return [*routes.list_images(request), *(each for each in real if PROXY_LABEL not in labels_of(each))]


def list_volumes(forwarder: Forwarder, request: Request) -> Document:
    """List the volumes. The local engine decides about those that it uses, because they look unused upstream."""
    engine, real = forwarder.engine, forwarder.upstream.send("GET", request.path)
    used = {each.name for each in [*engine.volumes.values()] if each.is_anonymous or engine.is_in_use(each)}
    listed = {each["Name"]: each for each in routes.list_volumes(request)["Volumes"] if each["Name"] in used}
    depends_on_use = "dangling" in request.filters("name dangling driver")
    listed |= {
        each["Name"]: each for each in real["Volumes"] or () if not (depends_on_use and each["Name"] in used)
    }
    return {**real, "Volumes": [*listed.values()]}


def list_networks(forwarder: Forwarder, request: Request) -> list[Document]:
    """List the networks. Unlike Docker, Podman names their containers here too."""
    real = forwarder.upstream.send("GET", request.path)
    return [_with_local_members(forwarder, each) if each.get("Containers") else each for each in real]


def inspect_network(forwarder: Forwarder, request: Request, name: str) -> Document:
    return _with_local_members(forwarder, forwarder.upstream.send("GET", request.path))


def _with_local_members(forwarder: Forwarder, real: Document) -> Document:
    members = {
        key: each
        for key, each in (real.get("Containers") or {}).items()
        if not each["Name"].startswith(NAME_PREFIX)
    }
    if network := forwarder.engine.networks.get(real["Id"]):
        members |= documents.network_details(forwarder.engine, network)["Containers"]
    return {**real, "Containers": members}


def events(forwarder: Forwarder, request: Request) -> None:
    """Send the events of both engines. If the upstream engine stops, the response ends incomplete, as its own would."""
    upstream, until = forwarder.upstream, request.number("until")
    # The upstream engine reports the creation and removal of networks and volumes.
    local = (
        each
        for each in routes.follow_events(request)
        if each["Type"] == "container" or each["Action"] not in ("create", "destroy")
    )
    request.close_connection = True
    with (
        upstream.connect() as connection,
        upstream.open(connection, "GET", request.path) as response,
    ):
        real = _without_proxies(map(json.loads, response), forwarder.proxies.identifiers)
        if until is not None and until <= time.time():
            with upstream.translating_errors():
                past = sorted(chain(local, real), key=lambda each: each["timeNano"])
            request.send_chunks("application/json", map(routes.encode_event, past))
            return

        def copy_real() -> None:
            with suppress(OSError, HTTPException, ValueError):
                for each in real:
                    send(routes.encode_event(each))
                if until is not None:
                    return
            shut_down(request.connection)

        with request.chunked("application/json") as send:
            thread = DaemonThread(target=copy_real, name="docker events")
            thread.start()
            try:
                for each in local:
                    send(routes.encode_event(each))
                if until is not None and until <= time.time():
                    thread.join()
            finally:
                shut_down(connection)
                thread.join()


def _without_proxies(real: Iterable[Document], own: Collection[str]) -> Iterator[Document]:
    """Leave out the events of proxies and their images. `own` has the IDs of this run's, and grows meanwhile."""
    labelled = set()
    for event in real:
        identifier, attributes = event["Actor"]["ID"], event["Actor"].get("Attributes") or {}
        is_image = event["Type"] == "image" and f"{REPOSITORY}:" in attributes.get("name", "")
        if is_image or PROXY_LABEL in attributes:
            labelled.add(identifier)
        # A network's event has no labels. Docker names the container in an attribute, and Podman as the actor.
        elif not any(
            each in own or each in labelled for each in (identifier, attributes.get("container")) if each
        ):
            yield event
