"""A run removes what it created in the other engine, and nothing else."""

import json
import threading
from contextlib import closing
from urllib.parse import quote

import pytest
from docker import DockerClient
from docker.errors import APIError

from pykbroker.testing.docker.engine.server import Request
from pykbroker.testing.docker.engine.session import Session
from pykbroker.testing.docker.forwarding.ownership import IMAGE_LABEL
from pykbroker.testing.docker.forwarding.upstream import Upstream
from tests.support.run.containers import connect, host_port, start
from tests.support.run.forwarding import Run, forwarding_process, forwarding_to, names, replace_route
from tests.support.run.podman import imitate_podman
from tests.support.run.route_table import send
from tests.support.waiting import DEADLINE_S, eventually

VOLUME = "f" * 64  # It looks like an anonymous one.
FOREIGN = {"foreign-container", "foreign-network", VOLUME}
LABELS = {"project": "shop"}
SESSION = {"org.testcontainers.sessionId": "1"}


@pytest.fixture(autouse=True, params=["docker", "podman"])
def foreign_objects(direct: DockerClient, upstream: Session, request: pytest.FixtureRequest) -> None:
    if request.param == "podman":
        imitate_podman(upstream)
    direct.containers.create("redis", name="foreign-container", labels=LABELS)
    direct.networks.create("foreign-network", labels=LABELS)
    direct.volumes.create(VOLUME, labels=LABELS)


def create_objects(client: DockerClient) -> None:
    client.networks.create("net")
    client.volumes.create(VOLUME)
    client.volumes.create("of-a-test", labels=SESSION)
    client.containers.run("redis", network="net", volumes=["of-a-test:/a", f"{VOLUME}:/b"], detach=True)
    client.api.remove_container(client.api.create_container("redis", volumes=["/anonymous"]))


def test_only_reused_and_foreign_objects_remain(upstream: Session) -> None:
    with forwarding_to(upstream) as run:
        create_objects(run.client)
        run.client.networks.create("its-network")
        labels = {"org.testcontainers.hash": "1"}
        run.client.containers.create(
            "redis", name="reused", labels=labels, network="its-network", volumes=["its-volume:/a"]
        )
    assert names(upstream) == FOREIGN | {"reused", "its-network", "its-volume"}


def test_named_volumes_stay(upstream: Session) -> None:
    with forwarding_to(upstream) as run:
        run.client.volumes.create("shop_database", labels={"com.docker.compose.project": "shop"})
        run.client.containers.create("redis", volumes=["shop_database:/a", "implicit:/b"])
    assert names(upstream) == FOREIGN | {"shop_database", "implicit"}


def test_prune_spares_foreign_objects(client: DockerClient, upstream: Session) -> None:
    client.networks.create("net")
    client.containers.create("redis", volumes=["own:/a"])
    client.containers.prune()
    client.networks.prune()
    client.volumes.prune({"all": True})
    assert names(upstream) == FOREIGN


def test_prune_skips_what_is_in_use_or_has_other_labels(client: DockerClient, upstream: Session) -> None:
    for name, labels in ("used", LABELS), ("unused", LABELS), ("other", {}):
        client.networks.create(name, labels=labels)
    client.containers.run("redis", name="running", network="used", labels=LABELS, detach=True)
    assert client.containers.prune()["ContainersDeleted"] == []
    assert client.networks.prune({"label": "project=shop"})["NetworksDeleted"] == ["unused"]
    assert names(upstream) == FOREIGN | {"running", "used", "other"}


@pytest.mark.parametrize("prefix", ["/v1.41.0", "/v5.4.2-dev", "http://localhost/v1.41"])
def test_no_spelling_of_the_path_prunes_foreign_objects(run: Run, upstream: Session, prefix: str) -> None:
    response, _ = send(run.session.variables["DOCKER_HOST"], "POST", f"{prefix}/containers/prune")
    assert (response.status, names(upstream)) == (200, FOREIGN)


def test_borrowed_anonymous_volume_stays(upstream: Session, direct: DockerClient) -> None:
    """Like Podman, the second pykbroker removes an anonymous volume with its last container, whichever created it."""
    earlier = direct.containers.create("redis", volumes=["/data"])
    volume = earlier.attrs["Mounts"][0]["Name"]
    with forwarding_to(upstream) as run:
        run.client.containers.create("redis", volumes=[f"{volume}:/data", "/own"])
        run.client.containers.create("redis", volumes_from=[earlier.id])
        earlier.remove()
    assert names(upstream) == FOREIGN | {volume}


@pytest.mark.slower(keep=8)
@pytest.mark.parametrize(
    ("filters", "removed"),
    [
        ({}, ["dangling"]),
        ({"dangling": ["false"]}, ["tagged", "dangling"]),
        ({"dangling": ["false"], "label": ["project=shop"]}, ["tagged"]),
        ({"dangling": ["false"], "until": ["1500"]}, ["dangling"]),
        ({"dangling": ["false"], "until": ["1970-01-01T00:25:00Z"]}, ["dangling"]),
        ({"until": ["1h30m"]}, ["dangling"]),
        ({"until": ["2000000h"]}, []),
        (None, ["tagged", "dangling"]),
    ],
)
def test_only_the_runs_images_are_removed(
    run: Run, upstream: Session, filters: dict | None, removed: list
) -> None:
    own, deleted, serve = {IMAGE_LABEL: run.forwarder.run_id}, [], upstream.socket.dispatch
    images = [
        {"Id": "foreign", "RepoTags": None, "Labels": LABELS, "Created": 1},
        {"Id": "of another run", "RepoTags": None, "Labels": {IMAGE_LABEL: "0"}, "Created": 1},
        {"Id": "dangling", "RepoTags": ["<none>:<none>"], "Labels": own, "Created": 1000},
        {"Id": "tagged", "RepoTags": ["tagged:1"], "Labels": own | LABELS, "Created": 2000},
    ]

    def dispatch(request: Request) -> object:
        if request.command == "DELETE" and request.flag("noprune"):
            deleted.append(request.resource.removeprefix("/images/"))
            return []
        return images if request.resource == "/images/json" else serve(request)

    upstream.socket.dispatch = dispatch
    if filters is None:
        run.forwarder.reap([])
    else:
        send(
            run.session.variables["DOCKER_HOST"],
            "POST",
            f"/images/prune?filters={quote(json.dumps(filters))}",
        )
    assert deleted == removed


def test_malformed_time_is_rejected(client: DockerClient) -> None:
    with pytest.raises(APIError, match="invalid filter 'until=yesterday'"):
        client.images.prune({"until": "yesterday"})


def test_ryuk_removes_only_matching_objects_of_the_run(client: DockerClient, upstream: Session) -> None:
    client.containers.create("redis", labels=LABELS)
    client.containers.create("redis", name="unlabelled")
    ryuk = start(
        client, "testcontainers/ryuk", ports={8080: None}, environment={"RYUK_RECONNECTION_TIMEOUT": "1ms"}
    )
    with connect(host_port(ryuk, 8080)) as connection:
        connection.sendall(b"label=project=shop\n")
        assert connection.recv(4) == b"ACK\n"
    ryuk.wait()
    assert names(upstream) == FOREIGN | {"unlabelled"}


@pytest.mark.slower(keep=1)
def test_killed_run_is_cleaned_up_including_an_unfinished_request(upstream: Session) -> None:
    has_arrived, may_finish, has_finished = (threading.Event() for _ in range(3))

    def create_late(request: Request) -> None:
        labels = request.json()["Labels"] | SESSION
        has_arrived.set()
        may_finish.wait(DEADLINE_S)
        upstream.engine.create_volume("late", labels)
        has_finished.set()

    with forwarding_process(upstream) as (_, endpoint):
        with closing(DockerClient(endpoint, timeout=200)) as client:
            create_objects(client)
        replace_route(upstream, "/volumes/create", create_late)
        with Upstream(endpoint).connect() as connection:
            connection.sendall(b"POST /volumes/create HTTP/1.1\r\n\r\n")
            assert has_arrived.wait(DEADLINE_S)
    eventually(lambda: names(upstream) == FOREIGN)
    may_finish.set()
    assert has_finished.wait(DEADLINE_S)
    eventually(lambda: names(upstream) == FOREIGN)
