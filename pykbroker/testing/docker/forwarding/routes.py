"""Route each request to the engine that owns its object. A request without a route here is relayed."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from urllib.parse import parse_qs, urlencode

from pykbroker.base.processes.programs import quote_argument
from pykbroker.base.web.web_server import HttpError
from pykbroker.testing.docker.engine.config import member
from pykbroker.testing.docker.engine.routes import pulled_image
from pykbroker.testing.docker.engine.server import Request, RouteTable
from pykbroker.testing.docker.engine.session import Session
from pykbroker.testing.docker.forwarding import creation, merging, pruning
from pykbroker.testing.docker.forwarding.discovery import FoundEngine
from pykbroker.testing.docker.forwarding.forwarder import Forwarder
from pykbroker.testing.docker.forwarding.ownership import IMAGE_LABEL, RUN_LABEL, SESSION_LABELS
from pykbroker.testing.docker.forwarding.relay import relay
from pykbroker.testing.docker.forwarding.upstream import EngineUnavailable

ROUTES = RouteTable()
route = ROUTES.route


@contextmanager
def forwarding(session: Session, found: FoundEngine) -> Iterator[Forwarder]:
    """Forward a session's requests until the block ends, and then remove what they created in the upstream engine."""
    engine = session.engine
    forwarder = Forwarder(engine, found, session.socket.path)
    try:
        forwarder.adopt_built_in_networks()
        engine.on_reap, engine.real_endpoints = forwarder.reap, forwarder.proxies.real_endpoints
        engine.servers.has_real_clients = True
        session.socket.dispatch = partial(_dispatch, forwarder)
        yield forwarder
    finally:
        forwarder.close()


def _dispatch(forwarder: Forwarder, request: Request) -> object:
    request.extra_headers["Api-Version"] = forwarder.found.version["ApiVersion"]
    request.extra_headers["Builder-Version"] = forwarder.found.builder_version
    try:
        if found := ROUTES.find(request):
            function, parts = found
            return function(forwarder, request, *parts)
        return _pass(forwarder, request, is_local=False)
    except EngineUnavailable as error:
        if not request.is_abandoned():
            forwarder.warn(f"{error}; the brokers keep running")
        raise


def _pass(forwarder: Forwarder, request: Request, is_local: bool) -> object:
    if is_local:
        return request.serve()
    relay(request, forwarder.upstream)
    return None


route("GET", "/version")(merging.version)
route("GET", "/info")(merging.info)
route("GET", "/events")(merging.events)
route("GET", "/containers/json")(merging.list_containers)
route("GET", "/images/json")(merging.list_images)
route("GET", "/volumes")(merging.list_volumes)
route("GET", "/networks")(merging.list_networks)
route("GET", "/networks/{}")(merging.inspect_network)
route("POST", "/containers/prune")(pruning.prune_containers)
route("POST", "/images/prune")(pruning.prune_images)
route("POST", "/networks/prune")(pruning.prune_networks)
route("POST", "/volumes/prune")(pruning.prune_volumes)
route("POST", "/libpod/(?:[^/]+)/prune")(pruning.reject_native_prune)
route("POST", "/containers/create")(creation.create_container)
route("POST", "/networks/create")(creation.create_network)
route("POST", "/volumes/create")(creation.create_volume)


@route("GET HEAD", "/_ping")
def ping(forwarder: Forwarder, request: Request) -> object:
    """Let the engine accept or reject the API version in the path, by which clients choose theirs."""
    try:
        return _pass(forwarder, request, is_local=False)
    except EngineUnavailable:  # A new client can still use the brokers.
        request.send_data(200, "text/plain", b"OK")
        return None


@route("POST", "/build/prune")  # The build cache is not the run's own.
def serve_locally(forwarder: Forwarder, request: Request) -> object:
    return request.serve()


@route("GET HEAD POST PUT DELETE", "/containers/{}(?:/(.+?))?")
def container_request(forwarder: Forwarder, request: Request, name: str, action: str | None) -> object:
    is_local = forwarder.local_container(name) is not None
    if action == "rename":
        creation.check_name(forwarder, request.query.get("name", ""), is_local)
    elif action in ("start", "restart", "exec") and not is_local:
        forwarder.prepare_networks(name)
    return _pass(forwarder, request, is_local)


@route("GET POST", "/exec/{}/.+")
def execution_request(forwarder: Forwarder, request: Request, identifier: str) -> object:
    return _pass(forwarder, request, identifier in forwarder.engine.executions)


@route("POST", "/images/create")
def pull_image(forwarder: Forwarder, request: Request) -> object:
    return _pass(
        forwarder, request, "fromImage" in request.query and forwarder.is_local_image(pulled_image(request))
    )


@route("GET", "/images/{/}/json")
@route("DELETE", "/images/{/}")
def image_request(forwarder: Forwarder, request: Request, name: str) -> object:
    return _pass(forwarder, request, forwarder.is_local_image(name))


@route("GET", "/images/{/}/(?:history|get|attestations)")
@route("POST", "/images/{/}/(?:tag|push)")
@route("GET", "/images/get")
def use_image_files(forwarder: Forwarder, request: Request, *names: str) -> None:
    """Relay a request that needs an image's layers, which only the upstream engine can have."""
    for name in names or parse_qs(request.path.partition("?")[2]).get("names", ()):
        if forwarder.is_local_image(name) and not forwarder.upstream.find(f"/images/{name}/json"):
            raise HttpError(
                501,
                f"pykbroker replaces the image {name} and never downloads it, so the engine lacks its layers; "
                f"get them with `docker -H {quote_argument(forwarder.upstream.endpoint)} pull`,"
                " and use the image's name",
            )
    relay(request, forwarder.upstream)


@route("POST", "/build")
def build(forwarder: Forwarder, request: Request) -> None:
    with suppress(ValueError, TypeError):  # The engine reports malformed labels.
        if SESSION_LABELS.intersection(labels := json.loads(request.query.get("labels", "{}"))):
            request.path = request.target_with(labels=json.dumps(labels | {IMAGE_LABEL: forwarder.run_id}))
    relay(request, forwarder.upstream)


@route("POST", "/commit")
def commit(forwarder: Forwarder, request: Request) -> object:
    """Clear the run's label, which the image would pass on to other clients' containers."""
    if name := request.query.get("container", ""):
        request.path += "&" + urlencode({"changes": f'LABEL {RUN_LABEL}=""'})
    return _pass(forwarder, request, forwarder.local_container(name) is not None)


@route("POST", "/networks/{}/(?:connect|disconnect)")
def connect_network(forwarder: Forwarder, request: Request, name: str) -> object:
    container = member(body := request.json(), "Container", str)
    if forwarder.local_container(container):
        with suppress(EngineUnavailable):
            forwarder.copy_network(name)
        return request.serve()
    forwarder.upstream.send("POST", request.path, body)
    forwarder.prepare_networks(container)
    request.send_status(200)
    return None


@route("DELETE", "/networks/{}")
def remove_network(forwarder: Forwarder, request: Request, name: str) -> None:
    forwarder.remove_network(name)
    request.send_status()


@route("GET", "/volumes/{}")
def inspect_volume(forwarder: Forwarder, request: Request, name: str) -> object:
    volume = forwarder.engine.volumes.get(name)
    return _pass(forwarder, request, volume is not None and volume.is_anonymous)


@route("DELETE", "/volumes/{}")
def remove_volume(forwarder: Forwarder, request: Request, name: str) -> None:
    forwarder.remove_volume(name, request.flag("force"))
    request.send_status()
