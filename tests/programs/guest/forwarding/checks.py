"""`run --docker --forward-to` with the Docker Engine or the Podman of a guest. ../README.md has the commands."""

import json
import os
import random
import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path

import pytest
from docker import DockerClient
from docker.errors import APIError

from pykbroker.testing.docker.engine.session import Session, serve_docker
from pykbroker.testing.docker.forwarding.discovery import check_engine
from pykbroker.testing.docker.forwarding.routes import forwarding
from tests.support.processes.process import PYKBROKER
from tests.support.run.client_programs import run
from tests.support.run.containers import APACHE
from tests.support.run.forwarding import client_of
from tests.support.run.route_table import documented_routes, send
from tests.support.waiting import eventually

HERE = Path(__file__).parent
pytestmark = pytest.mark.timeout(1800)


def endpoint() -> str:
    return f"unix://{Path(os.environ['GUEST']).resolve()}/docker.sock"


def objects(engine: DockerClient) -> set[str]:
    listed = (*engine.api.containers(all=True), *engine.api.networks(), *engine.api.images())
    return {each["Id"] for each in listed} | {each.name for each in engine.volumes.list()}


@pytest.fixture(autouse=True)
def engine() -> Iterator[DockerClient]:
    """The guest's engine, with unused foreign objects. Each test must leave it as it was."""
    client = DockerClient(endpoint(), timeout=300)
    foreign = [
        client.containers.create("local/tools", "true"),
        client.networks.create("foreign"),
        client.volumes.create("foreign"),
    ]
    before = objects(client)
    yield client
    after = objects(client)
    for each in foreign:
        each.remove()
    client.close()
    assert after == before


def shell(script: str) -> None:
    _, errors = run("sh", "-exc", script, options=("--forward-to", endpoint()), cwd=HERE)
    assert "cannot reach" not in errors


@contextmanager
def forwarded() -> Iterator[Session]:
    with serve_docker() as session, forwarding(session, check_engine(endpoint())):
        yield session


def test_documented_requests_have_the_status_of_the_engine() -> None:
    """Send each request that names a missing object or only reads, except those that could contact a registry."""
    routes = [
        each
        for each in documented_routes()
        if each.handling not in ("replaced", "rejected")
        and (each.method in ("GET", "HEAD", "OPTIONS") or each.filled("", "") != each.target)
        and not re.search("search|distribution|push|fromImage|system/df", each.target)
    ]

    def statuses(host: str) -> dict[str, int]:
        found = {}
        for each in routes:
            target = each.filled("missing", "local/missing").replace("/events", "/events?since=1&until=2")
            body = '{"Container": "missing"}' if each.method == "POST" else None
            found[str(each)] = send(host, each.method, f"/v1.41{target}", body)[0].status
        return found | {
            each: send(host, "GET", f"/v{each}/_ping")[0].status for each in ("1.11", "1.44", "1.99")
        }

    with forwarded() as session:
        assert statuses(session.variables["DOCKER_HOST"]) == statuses(endpoint())


def test_proxy_works_and_is_hidden(engine: DockerClient) -> None:
    # When the fixture's container was created, by the engine's clock.
    since = engine.containers.list(all=True, sparse=True)[0].attrs["Created"]
    with forwarded() as session, client_of(session) as client:
        client.networks.create("net")
        client.containers.run(APACHE, name="kafka", network="net", detach=True)
        real = client.containers.run(
            "local/tools", "kcat -L -m 120 -b kafka:9092", network="net", detach=True
        )
        assert real.wait()["StatusCode"] == 0
        (proxy,) = engine.containers.list(filters={"name": "pykbroker-proxy"})
        with pytest.raises(APIError, match=r"active endpoints|being used"):
            client.api.remove_network("net")
        assert client.networks.prune()["NetworksDeleted"] == []
        until = engine.info()["SystemTime"]
        until = int(datetime.fromisoformat(until).timestamp())
        api = client.api
        seen = [api.containers(all=True), api.images(), api.networks(), api.inspect_network("net")]
        for filters in {}, {"type": "network"}:
            seen.append([*api.events(since, until, filters, decode=True)])
            assert seen[-1]
        for word in proxy.id, proxy.image.id.removeprefix("sha256:"), "pykbroker-proxy":
            assert [each for part in seen for each in part if word in json.dumps(each)] == []
        assert client.info()["Containers"] == len(seen[0])


def test_borrowed_volume_and_committed_image_stay(engine: DockerClient) -> None:
    earlier = engine.containers.create("local/tools", "true", volumes=["/data"])
    volume = earlier.attrs["Mounts"][0]["Name"]
    earlier.remove()
    with forwarded() as session, client_of(session) as client:
        image = client.containers.create("local/tools", "true", volumes=[f"{volume}:/data", "/own"]).commit()
        client.containers.create("local/tools", "true", volumes=["/left"]).remove()
        later = engine.containers.create(image.id, "true")
    later.remove(v=True)
    engine.images.remove(image.id)
    engine.api.remove_volume(volume)


def test_testcontainers_uses_kafka_and_postgres() -> None:
    assert run(sys.executable, HERE / "with_postgres.py", options=("--forward-to", endpoint()))[0] == ["42"]


def test_real_container_consumes_in_a_mixed_compose_file() -> None:
    shell("""
        compose=${COMPOSE:-docker compose}
        $compose up --wait
        $compose logs consumer | grep 'a book'
        test $($compose ps -q | wc -l) = 5
        $compose exec -T consumer sh -c '(echo srvr; sleep 3) | nc zookeeper 2181' | grep Mode
        $compose down --volumes
        test "$(docker volume ls -q)" = foreign
    """)


def test_streams_and_links_work() -> None:
    shell("""
        docker run -d --name kafka apache/kafka:3.9.1
        seq 100000 | docker run --rm -i --link kafka:broker local/tools kcat -P -b broker:9092 -t numbers
        docker exec kafka /opt/kafka/bin/kafka-get-offsets.sh --bootstrap-server localhost:9092 | grep numbers:0:100000
        printf 'FROM local/tools' | DOCKER_BUILDKIT=0 docker build --label org.testcontainers.sessionId=1 -t built -
        docker create --name copy -v /anonymous built true
        docker cp compose.yaml copy:/tmp
        docker cp copy:/tmp/compose.yaml - | tar xO | cmp - compose.yaml
        docker system prune --force --all --volumes
    """)


def test_twenty_runs_leave_nothing(engine: DockerClient) -> None:
    """Every second run is killed at a random moment. Only the first four start real containers, which is slow."""
    script = """
        echo started
        docker network create n$$
        docker run -d --network n$$ apache/kafka:3.9.1
        docker $0 --network n$$ -v v$$:/named -v foreign:/foreign -v /anonymous local/tools sleep 3600
        docker volume prune --force
    """
    command = [*PYKBROKER, "run", "--docker", "--forward-to", endpoint(), "--", "sh", "-ec", script]
    before, rng, duration_s = objects(engine), random.Random(1), 0.0
    for number in range(20):
        action = "run -d" if number < 4 else "create"
        with subprocess.Popen([*command, action], stdout=subprocess.PIPE, start_new_session=True) as process:
            process.stdout.readline()
            started = time.monotonic()
            if number % 2:
                time.sleep(rng.uniform(0, duration_s))
                os.killpg(process.pid, signal.SIGKILL)
            else:
                assert process.wait() == 0
                duration_s = time.monotonic() - started
    eventually(lambda: objects(engine) == before)
