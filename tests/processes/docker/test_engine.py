"""The engine rejects what it cannot do, protects its files, and leaves nothing behind."""

import io
import os
import shlex
import stat
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest
from click.testing import CliRunner
from docker import DockerClient
from docker.errors import APIError

from pykbroker.cli.testing import run as run_command
from pykbroker.testing.docker.engine import uploads
from pykbroker.testing.docker.engine.images import Images, Kind
from pykbroker.testing.docker.engine.session import Session
from tests.support.processes.process import PYKBROKER
from tests.support.run.containers import APACHE, WAITING, archive, start, state
from tests.support.waiting import eventually

RUN = [*PYKBROKER, "run"]


def test_version_and_info_name_pykbroker(client: DockerClient) -> None:
    assert client.version()["Platform"]["Name"].startswith("pykbroker ")
    assert client.info()["OperatingSystem"].endswith("(not Docker)")


@pytest.mark.parametrize(
    "image", ["postgres:17", "confluentinc/cp-kafka-connect:7.6.0", "provectuslabs/kafka-ui"]
)
def test_other_images_are_rejected(client: DockerClient, image: str) -> None:
    for attempt in client.containers.create, client.images.pull, client.images.get:
        with pytest.raises(APIError, match=f"pykbroker cannot run the image {image}.*--skip"):
            attempt(image)
    assert client.containers.list(all=True) == []


def test_skipped_image_runs_nothing_and_says_so(client: DockerClient) -> None:
    container = start(client, "docker.io/library/redis:7", healthcheck={"test": "redis-cli ping"})
    assert state(container)["Health"]["Status"] == "healthy"
    assert b"nothing runs in this container" in container.logs()
    with pytest.raises(APIError, match="because --skip matches"):
        container.exec_run("true")


def test_star_skips_only_unknown_images() -> None:
    images = Images(["*", "cp-schema-*"], [])
    names = [APACHE, "postgres:17", "confluentinc/cp-schema-registry:7.6.0"]
    assert [images.get(each).kind for each in names] == [Kind.SERVICE, Kind.SKIPPED, Kind.SKIPPED]


def test_unsupported_requests_say_why(client: DockerClient) -> None:
    container = start(client)
    with pytest.raises(APIError, match="cannot build images"):
        client.images.build(fileobj=io.BytesIO(b"FROM apache/kafka"))
    with pytest.raises(APIError, match=r"does not support GET /containers/\w+/top"):
        container.top()
    with pytest.raises(APIError, match="supports only SIGTERM, SIGINT and SIGKILL"):
        container.kill("SIGHUP")
    with pytest.raises(APIError, match="does not support the filter 'before'"):
        client.containers.list(filters={"before": "x"})
    with pytest.raises(APIError, match="container is running"):
        container.remove()
    assert state(container)["Running"]


@pytest.mark.parametrize(
    "config",
    [
        {"Env": "A=1", "Cmd": [1]},
        {"Labels": {"a": 1}},
        {"ExposedPorts": {"70000/tcp": {}}},
        {"HostConfig": []},
        {"HostConfig": {"PortBindings": {"9092/tcp": ["9092"]}}},
        {"HostConfig": {"Mounts": [7]}},
        {"NetworkingConfig": {"EndpointsConfig": {"bridge": {"Aliases": [None]}}}},
        {"Healthcheck": {"Test": ["CMD", "true"], "Interval": "1s"}},
    ],
)
def test_malformed_configuration_is_a_client_error(client: DockerClient, config: dict[str, object]) -> None:
    with pytest.raises(APIError) as raised:
        client.api.create_container_from_config({"Image": APACHE, **config})
    assert raised.value.status_code == 400


def test_lists_and_events_are_filtered(client: DockerClient) -> None:
    first = client.containers.create(APACHE, name="first", labels={"a": "1", "b": "2"})
    client.containers.create(APACHE, name="second", labels={"a": "1"})
    with pytest.raises(APIError, match="already in use"):
        client.containers.create(APACHE, name="first")

    def names(**filters: object) -> list[str]:
        return [each.name for each in client.containers.list(all=True, filters=filters)]

    assert client.containers.list() == []
    assert names(label="a") == ["second", "first"]
    assert names(label=["a=1", "b=2"]) == names(name="^/fir") == ["first"]
    assert names(label="a=2") == names(status="running") == []
    events = client.events(decode=True, since=1, filters={"container": "first"})
    first.remove()
    assert [next(events)["Action"], next(events)["Action"]] == ["create", "destroy"]
    events.close()
    events._response.close()


def test_archive_cannot_leave_the_container(session: Session, client: DockerClient, tmp_path: Path) -> None:
    (tmp_path / "mounted").write_text("original")
    container = client.containers.create(APACHE, volumes=[f"{tmp_path}:/data"])
    names = ["mounted", f"../../../..{tmp_path}/escaped", f"{tmp_path}/absolute"]
    container.put_archive("/data", archive(dict.fromkeys(names, "uploaded"), "w:gz"))
    assert {each.name: each.read_text() for each in tmp_path.iterdir()} == {"mounted": "original"}
    for path in "/data/mounted", f"{tmp_path}/escaped":
        with tarfile.open(fileobj=io.BytesIO(b"".join(container.get_archive(path)[0]))) as tar:
            assert tar.extractfile(os.path.basename(path)).read() == b"uploaded"
    with pytest.raises(APIError, match="Could not find the file"):
        container.get_archive(__file__)


@pytest.mark.parametrize("kind", [tarfile.SYMTYPE, tarfile.LNKTYPE, tarfile.FIFOTYPE])
def test_links_and_special_files_are_rejected(client: DockerClient, kind: bytes) -> None:
    member = tarfile.TarInfo("link")
    member.type, member.linkname = kind, __file__
    with pytest.raises(APIError, match="only files and folders"):
        client.containers.create(APACHE).put_archive("/", member.tobuf() + bytes(1024))


def test_uploads_are_limited(client: DockerClient, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(uploads, "MAX_ARCHIVE_BYTES", 2 << 20)
    monkeypatch.setattr(uploads, "MAX_STORED_BYTES", 2 << 20)
    container = client.containers.create(APACHE)
    with pytest.raises(APIError, match="not a valid tar archive"):
        container.put_archive("/", b"text" * 200)
    with pytest.raises(APIError, match="limit of 2 MiB"):
        container.put_archive("/", archive({"large": bytes(3 << 20)}, "w:gz"))
    for name in "a", "a", "a", "b":  # A replaced file no longer counts.
        container.put_archive("/", archive({name: bytes(1 << 20)}))
    with pytest.raises(APIError, match="the uploads of all containers exceed"):
        container.put_archive("/", archive({"c": ""}))


def test_only_this_user_can_reach_the_socket_and_the_uploads(session: Session) -> None:
    path = Path(session.variables["DOCKER_HOST"].removeprefix("unix://"))
    assert [stat.S_IMODE(each.stat().st_mode) for each in (path, path.parent)] == [0o600, 0o700]


def test_command_gets_the_variables_and_no_other_engine() -> None:
    script = 'test -S "${DOCKER_HOST#unix://}" && echo "$DOCKER_HOST ${DOCKER_CONTEXT-unset}"'
    environ = os.environ | {"DOCKER_CONTEXT": "other"}
    result = subprocess.run(
        [*RUN, "--docker", "--", "sh", "-c", script], env=environ, capture_output=True, text=True
    )
    host, context = result.stdout.split()
    assert (result.returncode, context) == (0, "unset")
    assert "warning: the command created no container" in result.stderr
    assert not Path(host.removeprefix("unix://")).parent.exists()


def test_failed_command_gets_a_list_of_what_was_not_provided() -> None:
    program = f"""if True:
        import docker
        client = docker.from_env()
        client.containers.run({APACHE!r}, {WAITING!r}, name="kafka", detach=True).exec_run("jps")
        client.images.pull("postgres:17")
    """
    result = subprocess.run(
        [*RUN, "--docker", "--", sys.executable, "-c", program], capture_output=True, text=True
    )
    listed = result.stderr.partition("did not get them:\n")[2].splitlines()
    for line, text in zip(listed, ["`jps`", "image postgres:17", "while [ ! -f /start.sh ]"], strict=True):
        assert text in line


def test_nothing_is_left_after_sigkill(tmp_path_factory: pytest.TempPathFactory) -> None:
    folder = tmp_path_factory.mktemp("t")  # The path of a socket must be short.
    command = [*RUN, "--docker", "--docker-socket", str(folder / "s")]
    with subprocess.Popen(
        command, env=os.environ | {"TMPDIR": str(folder)}, stdout=subprocess.PIPE, text=True
    ) as process:
        try:
            process.stdout.readline()
            assert shlex.split(process.stdout.readline()) == ["export", f"DOCKER_HOST=unix://{folder}/s"]
            client = DockerClient(f"unix://{folder}/s")
            start(client).put_archive("/", archive({"secret": "key"}))
            client.close()
            second = subprocess.run(command, capture_output=True, text=True)
            assert "the file exists" in second.stderr
            assert len([*folder.rglob("*")]) == 3
        finally:
            process.kill()
    eventually(lambda: not os.listdir(folder))


@pytest.mark.parametrize(
    ("options", "error"),
    [
        (["--docker", "--port", "0"], "--port cannot be used with --docker"),
        (["--docker-socket", "s"], "--docker-socket needs --docker"),
        (["--docker", "--image-family", "corp/kafka"], "expected IMAGE=FAMILY"),
    ],
)
def test_wrong_options_are_rejected(options: list[str], error: str) -> None:
    result = subprocess.run([*RUN, *options, "--", "true"], capture_output=True, text=True)
    assert result.returncode
    assert error in result.stderr


def test_option_is_rejected_on_windows(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pykbroker.cli.testing.run.HAS_UNIX_SOCKETS", False)
    result = CliRunner().invoke(run_command.run, ["--docker", "--", "true"])
    assert (result.exit_code, "not supported on Windows" in result.output) == (2, True)
