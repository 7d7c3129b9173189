"""A client gets the API versions and the limits of the engine, and sees nothing of the proxies."""

import json
import platform
import socket

import pytest
from docker import DockerClient
from docker.errors import APIError

from pykbroker.testing.docker.engine.server import Request
from pykbroker.testing.docker.engine.session import Session
from pykbroker.testing.docker.forwarding import upstream as upstream_module
from pykbroker.testing.docker.forwarding.ownership import PROXY_LABEL
from tests.support.run.containers import APACHE
from tests.support.run.forwarding import Run, client_of, forwarding_to, replace_route
from tests.support.run.route_table import send


@pytest.mark.parametrize(
    ("oldest", "newest", "accepted"),
    [(12, 41, [32, 41]), (12, 43, [32, 41]), (44, 52, [44, 52]), (48, 52, [52])],
)
def test_engine_decides_the_api_version(upstream: Session, oldest: int, newest: int, accepted: list) -> None:
    def dispatch(request: Request) -> object:
        request.extra_headers["Api-Version"] = f"1.{newest}"
        if request.path.startswith("/v1.") and not (1, oldest) <= request.api_version <= (1, newest):
            return request.send_json(400, {"message": "unsupported version"})
        if request.resource == "/version":
            return {"ApiVersion": f"1.{newest}", "MinAPIVersion": f"1.{oldest}", "Os": "linux"}
        return request.serve()

    upstream.socket.dispatch = dispatch
    with forwarding_to(upstream) as run:
        endpoint, api = run.session.variables["DOCKER_HOST"], run.client.api
        assert api.api_version == f"1.{newest}"
        for path in "_ping", "version", "info":
            responses = {each: send(endpoint, "GET", f"/v1.{each}/{path}")[0] for each in (32, 41, 44, 52)}
            assert [each for each, response in responses.items() if response.status == 200] == accepted
            assert {each.headers["Api-Version"] for each in responses.values()} == {f"1.{newest}"}
        for image in APACHE, "redis":
            run.client.containers.create(image, volumes=["data:/data"])


def test_new_client_connects_while_the_engine_is_down(run: Run, upstream: Session) -> None:
    upstream.socket.dispatch = lambda request: request.connection.shutdown(socket.SHUT_RDWR)
    with client_of(run.session) as client:
        assert client.ping()
        client.containers.create(APACHE)


@pytest.mark.parametrize(
    ("argument", "headers"),
    [
        ("a" * 1_000_000, {}),
        ("a", {"X-Registry-Config": "t" * 1_000_000}),
        ("a", {f"X-{number}": "t" for number in range(500)}),
    ],
    ids=["request line", "one header", "many headers"],
)
def test_large_head_reaches_the_engine(run: Run, upstream: Session, argument: str, headers: dict) -> None:
    replace_route(
        upstream,
        "/build",
        lambda request: [request.query["buildargs"], {each: request.headers[each] for each in headers}],
    )
    _, body = send(run.session.variables["DOCKER_HOST"], "POST", f"/build?buildargs={argument}", "", headers)
    assert json.loads(body) == [argument, headers]


def test_head_above_dockers_limit_is_rejected(run: Run) -> None:
    with upstream_module.Upstream(run.session.variables["DOCKER_HOST"]).connect() as connection:
        connection.sendall(b"GET /_ping HTTP/1.1\r\nX: ".ljust(1024 * 1024 + 4096, b"t"))
        assert connection.recv(12, socket.MSG_WAITALL) == b"HTTP/1.1 431"


def test_only_the_client_limits_the_time_of_a_request(
    client: DockerClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    timeouts, connect = set(), upstream_module.connect_to_file
    monkeypatch.setattr(
        upstream_module,
        "connect_to_file",
        lambda path, timeout_s: timeouts.add(timeout_s) or connect(path, timeout_s),
    )
    for each in (
        client.containers.create("redis"),
        client.networks.create("net"),
        client.volumes.create("data"),
    ):
        each.remove()
    client.containers.prune()
    assert timeouts == {None}


def test_kafka_image_is_used_from_the_engine_or_the_error_says_why_not(run: Run, upstream: Session) -> None:
    image, has_image = run.client.images.pull(APACHE), False

    def dispatch(request: Request) -> object:
        if not request.resource.startswith("/images/apache"):
            return request.serve() if has_image else request.send_json(404, {"message": "No such image"})
        return ["layer"] if has_image else request.send_json(404, {"message": "No such image"})

    upstream.socket.dispatch = dispatch
    api = run.client.api
    for reference in APACHE, image.id:
        for call in (
            api.history,
            lambda name: [*api.get_image(name)],
            lambda name: api.tag(name, "mirror/broker"),
        ):
            with pytest.raises(APIError, match=r"pykbroker replaces the image .* never downloads it"):
                call(reference)
    endpoint = run.session.variables["DOCKER_HOST"]
    assert send(endpoint, "GET", f"/images/get?names={APACHE}&names=redis")[0].status == 501
    has_image = True
    assert api.history(APACHE) == ["layer"]


def test_lists_and_counts_leave_out_proxies(
    client: DockerClient, direct: DockerClient, upstream: Session
) -> None:
    client.networks.create("net")
    direct.containers.run(
        "redis", name="pykbroker-proxy-1", labels={PROXY_LABEL: "kafka"}, network="net", detach=True
    )
    real = client.containers.run("redis", network="net", detach=True)
    assert client.containers.list(all=True) == [real]
    assert [client.info()[each] for each in ("Containers", "ContainersRunning")] == [1, 1]
    for network in *client.api.networks(["net"]), client.api.inspect_network("net"):
        assert [*network["Containers"]] == [real.id]
    image = {"Id": "1", "RepoTags": ["localhost/pykbroker-proxy:1"], "Labels": {PROXY_LABEL: "any"}}
    replace_route(upstream, "/images/json", lambda request: [image])
    assert client.api.images() == []


def test_events_leave_out_proxies(run: Run, upstream: Session) -> None:
    run.forwarder.proxies.identifiers.add("own")
    actors = [
        ("network", "net", {"container": "own"}),  # Docker
        ("network", "own", {"network": "net"}),  # Podman
        ("image", "sha256:1", {"name": "docker.io/library/pykbroker-proxy:1"}),
        ("container", "other", {PROXY_LABEL: "kafka"}),
        ("network", "net", {"container": "other"}),
        ("network", "net", {"container": "real"}),
    ]
    events = [
        {"Type": kind, "Actor": {"ID": name, "Attributes": more}, "timeNano": 1}
        for kind, name, more in actors
    ]
    lines = [json.dumps(each).encode() + b"\n" for each in events]
    replace_route(upstream, "/events", lambda request: request.send_chunks("application/json", lines))
    assert send(run.session.variables["DOCKER_HOST"], "GET", "/events?until=1")[1] == lines[-1]


@pytest.mark.parametrize(
    ("kernel", "warnings"), [(platform.release(), 0), ("6.10.14-linuxkit", 1)], ids=["same", "other"]
)
def test_mounting_the_socket_in_a_virtual_machine_is_reported(
    upstream: Session, kernel: str, warnings: int
) -> None:
    replace_route(
        upstream, "/version", lambda request: {"ApiVersion": "1.47", "Os": "linux", "KernelVersion": kernel}
    )
    with forwarding_to(upstream) as run:
        run.client.containers.create("redis", volumes=[f"{run.session.socket.path}:/var/run/docker.sock"])
        assert sum("cannot connect to it" in each for each in run.session.engine.unmet.lines()) == warnings


def test_docker_desktop_mounts_its_own_socket_in_place_of_ours(upstream: Session) -> None:
    received = []

    def create(request: Request) -> None:
        received.append(request.json()["HostConfig"])
        request.send_json(500, {"message": "recorded"})

    def dispatch(request: Request) -> object:
        routes = {"/info": lambda _: {"OperatingSystem": "Docker Desktop"}, "/containers/create": create}
        return routes.get(request.resource, Request.serve)(request)

    upstream.socket.dispatch = dispatch
    with forwarding_to(upstream) as run:
        own = run.session.socket.path
        mounts = [{"Type": "bind", "Source": own, "Target": "/b"}]
        with pytest.raises(APIError, match="recorded"):
            run.client.containers.create("redis", volumes=[f"{own}:/a:ro", f"{own}2:/c"], mounts=mounts)
        assert received[0]["Binds"] == ["/var/run/docker.sock:/a:ro", f"{own}2:/c"]
        assert received[0]["Mounts"][0]["Source"] == "/var/run/docker.sock"
        assert any("gets the engine's own" in each for each in run.session.engine.unmet.lines())
