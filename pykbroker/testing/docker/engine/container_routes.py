"""The requests about containers, and about the commands that `exec` runs in them."""

from __future__ import annotations

import base64
import json
import posixpath
import signal
from collections.abc import Iterator
from functools import partial

from pykbroker.base.web.web_server import HttpError
from pykbroker.testing.docker.containers.images.names import parse_image, without_default_prefix
from pykbroker.testing.docker.containers.programs.container import paths_of
from pykbroker.testing.docker.containers.programs.script_files import ScriptFiles
from pykbroker.testing.docker.containers.shell.system import PathKind
from pykbroker.testing.docker.engine import documents, uploads
from pykbroker.testing.docker.engine.config import member, new_id, read_config, words
from pykbroker.testing.docker.engine.container import Container
from pykbroker.testing.docker.engine.documents import Document
from pykbroker.testing.docker.engine.executions import Execution
from pykbroker.testing.docker.engine.filters import Filters, matches, matches_name
from pykbroker.testing.docker.engine.output import STDERR, STDOUT, Line, timestamp
from pykbroker.testing.docker.engine.process import Ending
from pykbroker.testing.docker.engine.server import Request, frame, route, stream_type

SIGNALS = {"KILL": Ending.KILL, "9": Ending.KILL} | dict.fromkeys(("TERM", "15", "INT", "2"), Ending.STOP)
STATUSES = {"created", "restarting", "running", "removing", "paused", "exited", "dead"}
DIRECTORY_MODE = 1 << 31 | 0o755  # Go's os.ModeDir
MAX_FINISHED_EXECUTIONS = 1000


def _is_selected(filters: Filters, container: Container) -> bool:
    return matches(
        filters,
        container.config.labels,
        id=container.id.startswith,
        name=partial(matches_name, container.name),
        status=container.status.__eq__,
        health=documents.health_of(container).__eq__,
        exited=lambda code: container.status == "exited" and code == str(container.exit_code),
        ancestor=lambda image: without_default_prefix(image) in parse_image(container.image.name).spellings,
        volume=lambda volume: any(volume in (each.source, each.target) for each in container.config.mounts),
        network=lambda network: any(network in (each.name, each.id) for each in container.networks),
    )


@route("GET", "/containers/json")
def list_containers(request: Request) -> list[Document]:
    filters = request.filters("id name status health exited ancestor volume network")
    if unknown := {*filters.get("status", ())} - STATUSES:
        raise HttpError(400, f"invalid filter 'status={min(unknown)}'")
    limit = int(max(0, request.number("limit") or 0)) or None
    lists_all = request.flag("all") or limit or "status" in filters
    with request.engine.changed:
        containers = [
            each for each in reversed(request.engine.all_containers()) if lists_all or each.is_running
        ]
        return [documents.container_summary(each) for each in containers if _is_selected(filters, each)][
            :limit
        ]


@route("POST", "/containers/create")
def create(request: Request) -> None:
    body = request.json()
    image = request.engine.images.get(member(body, "Image", str))
    config = read_config(body, image.family)
    container = request.engine.create_container(request.query.get("name", ""), image, config)
    request.send_json(201, {"Id": container.id, "Warnings": []})


@route("POST", "/containers/prune")
def prune(request: Request) -> Document:
    filters = request.filters("")
    stopped = [
        each
        for each in request.engine.all_containers()
        if not each.is_running and _is_selected(filters, each)
    ]
    for container in stopped:
        container.remove(force=False)
    return {"ContainersDeleted": [each.id for each in stopped], "SpaceReclaimed": 0}


@route("GET", "/containers/{}/json")
def inspect(request: Request, name: str) -> Document:
    with request.engine.changed:
        return documents.container_details(request.engine.container(name))


@route("POST", "/containers/{}/start")
def start(request: Request, name: str) -> None:
    request.send_status(204 if request.engine.container(name).start() else 304)


def _ending(request: Request, default: Ending) -> Ending:
    name = request.query.get("signal", "").upper().removeprefix("SIG")
    if not name or name in SIGNALS:
        return SIGNALS.get(name, default)
    if not (name.isdecimal() or f"SIG{name}" in signal.Signals.__members__):
        raise HttpError(400, f"invalid signal: {name}")
    raise HttpError(
        501,
        f"pykbroker supports only SIGTERM, SIGINT and SIGKILL, not the signal {name}; pause freezes a broker",
    )


@route("POST", "/containers/{}/stop")
def stop(request: Request, name: str) -> None:
    container = request.engine.container(name)
    was_running = container.stop(_ending(request, Ending.STOP))
    if was_running:
        request.engine.publish(container, "stop")
    request.send_status(204 if was_running else 304)


@route("POST", "/containers/{}/kill")
def kill(request: Request, name: str) -> None:
    ending, container = _ending(request, Ending.KILL), request.engine.container(name)
    if not container.stop(ending):
        raise HttpError(409, f"cannot kill container: {name}: container {container.id} is not running")
    request.send_status()


@route("POST", "/containers/{}/restart")
def restart(request: Request, name: str) -> None:
    container = request.engine.container(name)
    if container.stop(Ending.RESTART):
        request.engine.publish(container, "stop")
    container.start()
    request.engine.publish(container, "restart")
    request.send_status()


@route("POST", "/containers/{}/pause")
def pause(request: Request, name: str) -> None:
    request.engine.container(name).pause()
    request.send_status()


@route("POST", "/containers/{}/unpause")
def unpause(request: Request, name: str) -> None:
    request.engine.container(name).unpause()
    request.send_status()


@route("POST", "/containers/{}/rename")
def rename(request: Request, name: str) -> None:
    request.engine.container(name).rename(request.query.get("name", ""))
    request.send_status()


@route("DELETE", "/containers/{}")
def remove(request: Request, name: str) -> None:
    request.engine.container(name).remove(request.flag("force"), request.flag("v"))
    request.send_status()


@route("POST", "/containers/{}/wait")
def wait(request: Request, name: str) -> None:
    if (awaited := request.query.get("condition", "not-running")) not in (
        "not-running",
        "next-exit",
        "removed",
    ):
        raise HttpError(400, "the condition must be not-running, next-exit or removed")
    container = request.engine.container(name)
    exit_count = container.exit_count

    def condition() -> bool:
        has_exited = container.exit_count > exit_count or (
            awaited == "not-running" and not container.is_running
        )
        return container.is_removed or (has_exited and awaited != "removed")

    def chunks() -> Iterator[bytes]:  # The client starts the container when it has the headers.
        if request.wait_for(condition):
            yield json.dumps({"StatusCode": container.exit_code}).encode() + b"\n"

    request.send_chunks("application/json", chunks())


def _lines(request: Request, container: Container, position: int, last_exit: int) -> Iterator[Line]:
    """Yield the requested streams from line `position` on, until the container has exited `last_exit` times."""
    output = container.output
    streams = [stream for stream, name in ((STDOUT, "stdout"), (STDERR, "stderr")) if request.flag(name)]

    if container.config.is_terminal:  # It has only one stream.
        streams = [STDOUT, STDERR] if STDOUT in streams else []

    def has_ended() -> bool:
        return container.exit_count >= last_exit or container.is_removed

    is_last = False
    while not is_last and request.wait_for(lambda: output.end > position or has_ended()):  # noqa: B023
        with request.engine.changed:
            lines, position, is_last = output.read(position), output.end, has_ended()
        yield from (each for each in lines if each.stream in streams)


@route("GET", "/containers/{}/logs")
def logs(request: Request, name: str) -> None:
    if not (request.flag("stdout") or request.flag("stderr")):
        raise HttpError(400, "choose at least one of the streams stdout and stderr")
    container = request.engine.container(name)
    container.was_log_read = True
    since, until, tail = request.number("since") or 0, request.number("until"), request.number("tail")
    with request.engine.changed:
        position = 0 if tail is None or tail < 0 else container.output.end - int(tail)
        last_exit = container.exit_count + (request.flag("follow") and container.is_running)
    is_terminal = container.config.is_terminal

    def encode(line: Line) -> bytes:
        prefix = f"{timestamp(line.time)} ".encode() if request.flag("timestamps") else b""
        return frame(line.stream, prefix + line.data, is_terminal)

    lines = _lines(request, container, position, last_exit)
    chunks = (encode(each) for each in lines if since <= each.time <= (until or each.time))
    request.send_chunks(stream_type(is_terminal), chunks)


@route("POST", "/containers/{}/attach")
def attach(request: Request, name: str) -> None:
    container = request.engine.container(name)
    with request.engine.changed:
        position = 0 if request.flag("logs") else container.output.end
        last_exit = container.exit_count + request.flag("stream")
        if request.flag("stdin") and container.config.opens_stdin:
            container.stdin = request.input
    with request.take_over(container.config.is_terminal) as write:
        for line in _lines(request, container, position, last_exit):
            write(line.stream, line.data)


@route("POST", "/(?:containers|exec)/[^/]+/resize")
def resize(request: Request) -> None:
    request.send_status(200)  # No output depends on the size of a terminal.


def _path_kind(container: Container, path: str) -> PathKind | None:
    service = container.service()
    return ScriptFiles(service.files, paths_of(service), list).kind(path)


@route("PUT", "/containers/{}/archive")
def upload(request: Request, name: str) -> None:
    container = request.engine.container(name)
    path = uploads.container_path(request.query.get("path", "/"))
    if (kind := _path_kind(container, path)) in ("missing", "file"):
        raise HttpError(
            404 if kind == "missing" else 400, f"Could not find the directory {path} in container {name}"
        )
    container.upload(uploads.unpack(request.body(), path))
    request.send_status(200)


@route("GET HEAD", "/containers/{}/archive")
def download(request: Request, name: str) -> None:
    container = request.engine.container(name)
    files = container.service().files
    path = uploads.container_path(request.query.get("path", ""))
    content = None
    if files.is_file(path) and not files.is_from_image(path):
        content = uploads.read_file(files, path)
    elif request.command == "GET" or _path_kind(container, path) != "directory":
        fix = "with pykbroker, only a single file that was uploaded, mounted or written by a script can be copied"
        raise HttpError(404, f"Could not find the file {path} in container {name}; {fix}")
    status = {
        "name": posixpath.basename(path),
        "size": len(content or b""),
        "mtime": timestamp(0),
        "linkTarget": "",
    }
    status["mode"] = DIRECTORY_MODE if content is None else 0o644
    request.extra_headers["X-Docker-Container-Path-Stat"] = base64.b64encode(
        json.dumps(status).encode()
    ).decode()
    request.send_data(200, "application/x-tar", uploads.pack(posixpath.basename(path) or ".", content or b""))


@route("POST", "/containers/{}/exec")
def create_execution(request: Request, name: str) -> None:
    engine = request.engine
    if not words(body := request.json(), "Cmd"):
        raise HttpError(400, "No exec command specified")
    execution = Execution(new_id(), engine.container(name), body)
    with engine.changed:
        execution.container.require_running()
        finished = [each for each in engine.executions.values() if not each.is_running]
        for each in finished[:-MAX_FINISHED_EXECUTIONS]:
            del engine.executions[each.id]
        engine.executions[execution.id] = execution
        execution.publish("exec_create")
    request.send_json(201, {"Id": execution.id})


def _execution(request: Request, identifier: str) -> Execution:
    if (execution := request.engine.executions.get(identifier)) is None:
        raise HttpError(404, f"No such exec instance: {identifier}")
    return execution


@route("POST", "/exec/{}/start")
def start_execution(request: Request, identifier: str) -> None:
    execution, body = _execution(request, identifier), request.json()
    is_detached, is_terminal = member(body, "Detach", bool), member(body, "Tty", bool)
    process = execution.begin()
    if is_detached:
        execution.run_detached(process)
        request.send_status(200)
    else:
        with request.take_over(is_terminal) as write:
            execution.run(process, request.input, write)


@route("GET", "/exec/{}/json")
def inspect_execution(request: Request, identifier: str) -> Document:
    execution = _execution(request, identifier)
    return {
        "ID": execution.id,
        "ContainerID": execution.container.id,
        "Running": execution.is_running,
        "ExitCode": execution.exit_code,
        "Pid": 0,
        "ProcessConfig": {"entrypoint": execution.argv[0], "arguments": execution.argv[1:]},
    }
