"""Each request is handled as the manual's table says. tests/programs/guest checks that table with real engines."""

import json
from types import SimpleNamespace

import pytest

from pykbroker.testing.docker.engine.server import Request
from pykbroker.testing.docker.engine.session import Session
from pykbroker.testing.docker.forwarding import routes
from tests.support.run.containers import APACHE
from tests.support.run.forwarding import Run
from tests.support.run.route_table import Route, documented_routes, send

MARK = 418
LARGE_BODY = " " * 8_000_000  # more than a socket's buffer


def observe(run: Run, upstream: Session, route: Route, name: str, image: str) -> str:
    """Return what happens to a request that the engine would fail with a status and a header of its own."""
    target = route.filled(name, image)

    def dispatch(request: Request) -> object:
        if (request.command, request.resource) != (route.method, target.partition("?")[0]):
            return request.serve()
        request.body()
        request.extra_headers["X-Engine"] = "real"
        return request.send_json(MARK, {"message": "from the engine"})

    upstream.socket.dispatch = dispatch
    body = json.dumps({"Image": image, "Container": name}) if route.method == "POST" else None
    response, data = send(run.session.variables["DOCKER_HOST"], route.method, f"/v1.44{target}", body)
    if response.status != MARK:
        return f"local {response.status}"
    return "relayed" if response.headers["X-Engine"] else json.loads(data)["message"]


@pytest.mark.parametrize("name", ["real", "missing"])
def test_requests_for_objects_of_the_engine(run: Run, upstream: Session, name: str) -> None:
    expected = {
        **dict.fromkeys(("relayed", "by owner"), "relayed"),
        **dict.fromkeys(("merged", "adapted"), "from the engine"),
        "replaced": "local 200",
        "rejected": "local 501",
    }
    run.client.containers.create("redis", name="real")
    observed = {each: observe(run, upstream, each, name, "redis") for each in documented_routes()}
    assert observed == {each: expected[each.handling] for each in observed}


def test_requests_for_own_objects_stay_in_pykbroker(run: Run, upstream: Session) -> None:
    for route in (each for each in documented_routes() if each.handling == "by owner"):
        container = run.client.containers.run(APACHE, ["sleep", "1000"], volumes=["/data"], detach=True)
        if route.target.startswith("/exec"):
            name = run.client.api.exec_create(container.id, "true")["Id"]
        elif route.target.startswith("/volumes"):
            name = container.attrs["Mounts"][0]["Name"]
        else:
            name = container.id
        container.kill()
        assert observe(run, upstream, route, name, APACHE).startswith("local"), route


def test_table_lists_every_route_of_the_source() -> None:
    requests = (
        SimpleNamespace(command=each.method, resource=each.filled("a", "b").partition("?")[0])
        for each in documented_routes()
    )
    listed = {found[0] for found in map(routes.ROUTES.find, requests) if found}
    assert listed == {function for _, _, function in routes.ROUTES._routes}


def test_rejection_reaches_a_client_that_is_still_sending(run: Run) -> None:
    response, _ = send(
        run.session.variables["DOCKER_HOST"], "POST", "/v1.44/libpod/volumes/prune", LARGE_BODY
    )
    assert response.status == 501


@pytest.mark.parametrize(
    ("method", "target", "status"),
    [
        ("POST", "/containers/prune", 200),
        ("DELETE", "/volumes/data", 204),
        ("DELETE", "/networks/backend", 204),
    ],
)
def test_success_reaches_a_client_that_is_still_sending(run: Run, method, target, status) -> None:
    """These routes ignore the body."""
    run.client.volumes.create("data")
    run.client.networks.create("backend")
    response, _ = send(run.session.variables["DOCKER_HOST"], method, f"/v1.44{target}", LARGE_BODY)
    assert response.status == status
