"""The requests about the engine itself, and about images, networks and volumes."""

from __future__ import annotations

import json
import math
import mmap
import os
import time
from collections.abc import Iterator
from fnmatch import fnmatchcase
from functools import partial
from importlib import metadata

from pykbroker.base.web.web_server import HttpError
from pykbroker.testing.docker.engine import documents
from pykbroker.testing.docker.engine.config import attachment_of, labels_of, member
from pykbroker.testing.docker.engine.documents import Document
from pykbroker.testing.docker.engine.filters import Filters, is_true, matches, matches_name
from pykbroker.testing.docker.engine.networks import BUILT_IN_NETWORKS, Network
from pykbroker.testing.docker.engine.server import API_VERSION, MIN_API_VERSION, Request, route
from pykbroker.testing.docker.engine.volumes import Volume

PRODUCT = f"pykbroker {metadata.version('pykbroker')} (not Docker)"
ENGINE_VERSION = "27.5.1-pykbroker"
"""Clients compare this number with the Docker releases that they need. It is the release that has API_VERSION."""


@route("GET HEAD", "/_ping")
def ping(request: Request) -> None:
    request.send_data(200, "text/plain", b"OK")


@route("GET", "/version")
def version(request: Request) -> Document:
    details = {"ApiVersion": API_VERSION, "MinAPIVersion": MIN_API_VERSION, "Os": "linux", "Arch": "amd64"}
    component = {"Name": "Engine", "Version": ENGINE_VERSION, "Details": details}
    return {"Platform": {"Name": PRODUCT}, "Version": ENGINE_VERSION, "Components": [component], **details}


@route("GET", "/info")
def info(request: Request) -> Document:
    statuses = [each.status for each in request.engine.all_containers()]
    running, paused = statuses.count("running"), statuses.count("paused")
    return {
        "ID": request.engine.id,
        "Name": "pykbroker",
        "ServerVersion": ENGINE_VERSION,
        "OperatingSystem": PRODUCT,
        "OSType": "linux",
        "Architecture": "x86_64",
        "Driver": "pykbroker",
        "NCPU": os.cpu_count(),
        "MemTotal": getattr(os, "sysconf", lambda _: 0)("SC_PHYS_PAGES") * mmap.PAGESIZE,
        "Containers": len(statuses),
        "ContainersRunning": running,
        "ContainersPaused": paused,
        "ContainersStopped": len(statuses) - running - paused,
        "Images": len(request.engine.images.by_id),
        "IndexServerAddress": "",
        "Labels": [],
        "Runtimes": {},
        "Swarm": {"LocalNodeState": "inactive"},
    }


@route("GET", "/events")
def events(request: Request) -> None:
    request.send_chunks("application/json", map(encode_event, follow_events(request)))


def encode_event(event: Document) -> bytes:
    return json.dumps(event).encode() + b"\n"


def follow_events(request: Request) -> Iterator[Document]:
    """Check the request at once, and return the events that it selects as they happen."""
    engine, filters = request.engine, request.filters("type event container network volume")
    since, until = request.number("since"), request.number("until")

    def is_selected(event: Document) -> bool:
        attributes = event["Actor"]["Attributes"]
        return (since or 0) <= event["timeNano"] / 1e9 and matches(
            filters,
            attributes,
            type=lambda each: each == event["Type"],
            event=lambda each: each in (event["Action"], event["Action"].partition(":")[0]),
            **dict.fromkeys(
                ("container", "network", "volume"),
                lambda each: each == attributes.get("name") or event["Actor"]["ID"].startswith(each),
            ),
        )

    def follow(seen: int) -> Iterator[Document]:
        def has_news() -> bool:
            return engine.event_count > seen or time.time() > (until or math.inf)

        while request.wait_for(has_news):
            with engine.changed:
                new, seen = [*engine.events][::-1][: engine.event_count - seen], engine.event_count
            yield from filter(is_selected, reversed(new))
            if time.time() > (until or math.inf):
                return

    return follow(engine.event_count if since is None else 0)


@route("POST", "/(?:build|session|grpc)")
def build(request: Request) -> None:
    raise HttpError(
        501,
        "pykbroker is not Docker, and cannot build images; add --forward-to to let a Docker engine build them",
    )


@route("GET", "/images/json")
def list_images(request: Request) -> list[Document]:
    def has_name(name: str, pattern: str) -> bool:
        return fnmatchcase(name, pattern) or fnmatchcase(name.rpartition(":")[0], pattern)

    return [
        documents.image_summary(each)
        for each in [*request.engine.images.by_id.values()]
        if matches(
            request.filters("reference dangling"),
            {},
            reference=partial(has_name, each.name),
            dangling=is_true(False),
        )
    ]


@route("GET", "/images/{/}/json")
def inspect_image(request: Request, name: str) -> Document:
    return documents.image_details(request.engine.images.inspect(name))


def pulled_image(request: Request) -> str:
    name, tag = request.query.get("fromImage", ""), request.query.get("tag")
    return f"{name}{'@' if ':' in tag else ':'}{tag}" if tag else name


@route("POST", "/images/create")
def pull_image(request: Request) -> None:
    if "fromSrc" in request.query:
        raise HttpError(501, "pykbroker is not Docker, and cannot import images")
    image = request.engine.images.get(pulled_image(request))
    status = {"status": f"Status: Image is up to date for {image.name}"}  # Clients look for these words.
    request.send_chunks("application/json", [json.dumps(status).encode() + b"\r\n"])


@route("DELETE", "/images/{/}")
def remove_image(request: Request, name: str) -> list[Document]:
    image = request.engine.images.get(name, status=404)
    request.engine.images.by_id.pop(image.id, None)
    return [{"Untagged": image.name}]


@route("POST", "/(?:images|build)/prune")
def prune_images(request: Request) -> Document:
    return {"ImagesDeleted": [], "CachesDeleted": [], "SpaceReclaimed": 0}


def _networks(request: Request) -> list[Network]:
    filters = request.filters("name id driver type")
    return [
        each
        for each in [*request.engine.networks.values()]
        if matches(
            filters,
            each.labels,
            name=partial(matches_name, each.name),
            id=each.id.startswith,
            driver=each.driver.__eq__,
            type=("builtin" if each.name in BUILT_IN_NETWORKS else "custom").__eq__,
        )
    ]


@route("GET", "/networks")
def list_networks(request: Request) -> list[Document]:
    return [documents.network_details(request.engine, each) for each in _networks(request)]


@route("POST", "/networks/create")
def create_network(request: Request) -> None:
    body, engine = request.json(), request.engine
    network = Network(
        member(body, "Name", str), labels_of(body), member(body, "Driver", str) or "bridge", body
    )
    engine.add_network(network)
    request.send_json(201, {"Id": network.id, "Warning": ""})


@route("POST", "/networks/prune")
def prune_networks(request: Request) -> Document:
    engine = request.engine
    with engine.changed:
        unused = [
            each
            for each in _networks(request)
            if not (each.name in BUILT_IN_NETWORKS or engine.members(each))
        ]
        for network in unused:
            engine.remove_network(network)
    return {"NetworksDeleted": [each.name for each in unused]}


@route("GET", "/networks/{}")
def inspect_network(request: Request, name: str) -> Document:
    return documents.network_details(request.engine, request.engine.network(name))


@route("DELETE", "/networks/{}")
def remove_network(request: Request, name: str) -> None:
    request.engine.remove_network(request.engine.network(name))
    request.send_status()


@route("POST", "/networks/{}/(connect|disconnect)")
def connect_network(request: Request, name: str, action: str) -> None:
    body = request.json()
    container = request.engine.container(member(body, "Container", str))
    if action == "connect":
        container.connect(name, attachment_of(member(body, "EndpointConfig", dict)))
    else:
        container.disconnect(name)
    request.send_status(200)


def select_volumes(request: Request, filters: Filters) -> list[Volume]:
    engine = request.engine
    return [
        each
        for each in [*engine.volumes.values()]
        if matches(
            filters,
            each.labels,
            name=partial(matches_name, each.name),
            dangling=is_true(not engine.is_in_use(each)),
            driver="local".__eq__,
            all=bool,
        )
    ]


@route("GET", "/volumes")
def list_volumes(request: Request) -> Document:
    return {
        "Volumes": [
            *map(documents.volume_details, select_volumes(request, request.filters("name dangling driver")))
        ],
        "Warnings": [],
    }


@route("POST", "/volumes/create")
def create_volume(request: Request) -> None:
    body = request.json()
    volume = request.engine.create_volume(member(body, "Name", str), labels_of(body))
    request.send_json(201, documents.volume_details(volume))


def prunes_named(request: Request) -> bool:
    """Return whether a prune request also removes named volumes, as all did before API 1.42."""
    return any(map(is_true(True), request.filters("all").get("all", ()))) or request.api_version < (1, 42)


@route("POST", "/volumes/prune")
def prune_volumes(request: Request) -> Document:
    filters, removes_named = request.filters("all"), prunes_named(request)
    with request.engine.changed:
        unused = [
            each
            for each in select_volumes(request, filters)
            if (removes_named or each.is_anonymous) and not request.engine.is_in_use(each)
        ]
        for volume in unused:
            request.engine.remove_volume(volume)
    return {"VolumesDeleted": [each.name for each in unused], "SpaceReclaimed": 0}


@route("GET", "/volumes/{}")
def inspect_volume(request: Request, name: str) -> Document:
    return documents.volume_details(request.engine.volume(name))


@route("DELETE", "/volumes/{}")
def remove_volume(request: Request, name: str) -> None:
    if name in request.engine.volumes or not request.flag("force"):
        request.engine.remove_volume(request.engine.volume(name))
    request.send_status()
