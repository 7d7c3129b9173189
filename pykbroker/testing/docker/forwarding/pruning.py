"""The prune requests. They never reach the upstream engine, but remove the run's objects one by one.

Like Docker, they skip an object that the engine refuses to remove. The status does not tell why: for a network that is
in use, Docker responds with 403 and Podman with 500.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from pykbroker.base.web.web_server import HttpError
from pykbroker.testing.docker.engine import container_routes, routes
from pykbroker.testing.docker.engine.documents import Document
from pykbroker.testing.docker.engine.engine import ANONYMOUS_LABEL
from pykbroker.testing.docker.engine.filters import parse_time
from pykbroker.testing.docker.engine.server import Request
from pykbroker.testing.docker.forwarding.cleanup import remove_images, remove_unused_image
from pykbroker.testing.docker.forwarding.forwarder import Forwarder
from pykbroker.testing.docker.forwarding.ownership import PROXY_LABEL, Kind, own_objects
from pykbroker.testing.docker.forwarding.upstream import EngineUnavailable

STOPPED = "created", "exited", "dead", "configured", "initialized", "stopped"  # The last three are Podman's.


def _candidates(
    forwarder: Forwarder, request: Request, kind: Kind, supported: str = "", **query: object
) -> list[Document]:
    labels = request.filters(supported).get("label", ())
    found = own_objects(forwarder.upstream, kind, forwarder.run_id, labels, **query)
    return [each for each in found if PROXY_LABEL not in each["Labels"]]


@contextmanager
def _skipping_refusal() -> Iterator[None]:
    try:
        yield
    except EngineUnavailable:
        raise
    except HttpError:
        pass


def prune_containers(forwarder: Forwarder, request: Request) -> Document:
    deleted, size = [], 0
    for each in _candidates(forwarder, request, "containers", all=1, size=1):
        if each["State"] in STOPPED:
            with _skipping_refusal():
                forwarder.upstream.call("DELETE", f"/containers/{each['Id']}")
                deleted.append(each["Id"])
                size += each.get("SizeRw") or 0
    local = container_routes.prune(request)
    return {"ContainersDeleted": [*local["ContainersDeleted"], *deleted], "SpaceReclaimed": size}


def prune_images(forwarder: Forwarder, request: Request) -> Document:
    filters = request.filters("dangling until")
    removes_tagged = any(each.lower() in ("false", "0") for each in filters.get("dangling", ()))
    limits = [*map(parse_time, filters.get("until", ()))]

    def select() -> list[Document]:
        return [
            each
            for each in _candidates(forwarder, request, "images", "dangling until")
            if (removes_tagged or not {*(each["RepoTags"] or ())} - {"<none>:<none>"})
            and all(each["Created"] <= limit for limit in limits)
        ]

    def remove(image: Mapping[str, Any]) -> list[Any]:
        with _skipping_refusal():
            return remove_unused_image(forwarder.upstream, image)
        return []

    return {"ImagesDeleted": remove_images(select, remove), "SpaceReclaimed": 0}


def prune_networks(forwarder: Forwarder, request: Request) -> Document:
    deleted = []
    for each in _candidates(forwarder, request, "networks"):
        with _skipping_refusal():
            forwarder.remove_network(each["Id"])
            deleted.append(each["Name"])
    return {"NetworksDeleted": deleted}


def prune_volumes(forwarder: Forwarder, request: Request) -> Document:
    removes_named, deleted = routes.prunes_named(request), []
    real = _candidates(forwarder, request, "volumes", "all")
    local = routes.select_volumes(request, request.filters("all"))
    for name in (
        *(each["Name"] for each in real if removes_named or ANONYMOUS_LABEL in each["Labels"]),
        *(each.name for each in local if each.is_anonymous),
    ):
        with _skipping_refusal():
            forwarder.remove_volume(name)
            deleted.append(name)
    return {"VolumesDeleted": deleted, "SpaceReclaimed": 0}


def reject_native_prune(forwarder: Forwarder, request: Request) -> None:
    raise HttpError(
        501,
        f"pykbroker does not forward {request.resource}, because Podman would also remove objects from outside "
        "this run; prune with a client of Docker's API",
    )
