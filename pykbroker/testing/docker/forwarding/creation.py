"""The requests that create objects. They add the run's label, and resolve references between the two engines."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from pykbroker.base.machine.architecture import kernel_release
from pykbroker.base.web.web_server import HttpError
from pykbroker.testing.docker.engine.config import Json, labels_of, member, objects, read_config, words
from pykbroker.testing.docker.engine.server import Request
from pykbroker.testing.docker.forwarding.forwarder import Forwarder
from pykbroker.testing.docker.forwarding.ownership import BORROWER_LABEL, RUN_LABEL
from pykbroker.testing.docker.forwarding.upstream import EngineUnavailable, Upstream

GENERATED_NAME = re.compile("[0-9a-f]{64}")
DESKTOP_SOCKET = "/var/run/docker.sock"
MOUNT_KEYS = "binds", "mounts", "volumes"


def create_network(forwarder: Forwarder, request: Request) -> None:
    body = forwarder.labelled(request.json()) | {"CheckDuplicate": True}  # the default since API 1.44
    with forwarder.janitor.creating():
        created = forwarder.upstream.send("POST", request.path, body)
    forwarder.copy_network(created["Id"])
    request.send_json(201, created)


def create_volume(forwarder: Forwarder, request: Request) -> None:
    """Create a volume. One that exists keeps its labels, so it does not become the run's."""
    with forwarder.janitor.creating():
        created = forwarder.upstream.send("POST", request.path, forwarder.labelled(request.json()))
    forwarder.engine.create_volume(created["Name"], labels_of(created))
    request.send_json(201, created)


def create_container(forwarder: Forwarder, request: Request) -> None:
    body, name = request.json(), request.query.get("name", "")
    is_local = forwarder.is_local_image(member(body, "Image", str))
    check_name(forwarder, name, is_local)
    with forwarder.janitor.creating():
        created = _create_local(forwarder, name, body) if is_local else _create_real(forwarder, request, body)
    for container in forwarder.engine.all_containers():
        for volume in forwarder.real_volumes.intersection(each.name for each in container.volumes.values()):
            forwarder.warn(
                f"{container.name} and a real container both mount the volume {volume}, but do not see each other's "
                "files in it; use a bind mount to give files to a broker"
            )
    request.send_json(201, created)


def check_name(forwarder: Forwarder, name: str, is_local: bool) -> None:
    """Reject a container name that the other engine uses."""
    name = name.removeprefix("/")
    if name and not is_local:
        with forwarder.engine.changed:
            forwarder.engine.check_name(name)
    elif name:
        with suppress(EngineUnavailable):  # Brokers can start without it.
            owner = forwarder.upstream.find(f"/containers/{name}/json")
            if owner and owner["Name"] == f"/{name}":
                raise HttpError(
                    409,
                    f'Conflict. The container name "/{name}" is already in use by container "{owner["Id"]}".',
                )


def _create_local(forwarder: Forwarder, name: str, body: Json) -> Json:
    engine, upstream = forwarder.engine, forwarder.upstream
    image = engine.images.get(body["Image"])
    config = read_config(body, image.family)
    with suppress(EngineUnavailable):
        for other in config.volumes_from:
            if not forwarder.local_container(other) and upstream.find(f"/containers/{other}/json"):
                raise HttpError(501, f"pykbroker cannot mount the volumes of the real container {other}")
        for network in config.networks:
            forwarder.copy_network(network)
        _create_named_volumes(forwarder, member(body, "HostConfig", dict))
        config.links = [each for each in config.links if not upstream.find(f"/containers/{each[0]}/json")]
    return {"Id": engine.create_container(name, image, config).id, "Warnings": []}


def _create_real(forwarder: Forwarder, request: Request, given: Json) -> Any:
    upstream, body = forwarder.upstream, forwarder.labelled(given)
    host = body["HostConfig"] = member(body, "HostConfig", dict)
    sources = [each.partition(":")[0] for each in words(host, "VolumesFrom")]
    modes = (member(host, each, str) for each in ("NetworkMode", "PidMode", "IpcMode"))
    for other in (*sources, *(each.partition("container:")[2] for each in modes)):
        if local := forwarder.local_container(other):
            raise HttpError(
                501,
                f"a real container cannot share the namespaces or volumes of {local.name}, which runs in pykbroker; "
                "put both on one network",
            )
    _resolve_links(forwarder, body)
    _resolve_socket_mount(forwarder, host)
    is_temporary = body["Labels"].get(RUN_LABEL) == forwarder.run_id
    borrowed = _borrowed_volumes(upstream, body)
    if is_temporary:
        _create_named_volumes(forwarder, host)
        if borrowed:
            body["Labels"][BORROWER_LABEL] = "true"
    created = upstream.send("POST", request.path, body)
    details = upstream.call("GET", f"/containers/{created['Id']}/json")
    forwarder.real_volumes |= (mounted := _mounted_volumes(details))
    for name in filter(GENERATED_NAME.fullmatch, mounted - borrowed if is_temporary else ()):
        forwarder.janitor.add_volume(name)
    with forwarder.engine.changed:
        forwarder.engine.created_count += 1
    return created


def _resolve_socket_mount(forwarder: Forwarder, host: dict[str, Any]) -> None:
    """Handle a mount of pykbroker's socket, which cannot work if the engine runs in a virtual machine.

    On Docker Desktop, mount the engine's own socket, as Testcontainers does without pykbroker. The path of that
    socket is unknown in other virtual machines.
    """
    own, binds = forwarder.socket_path, words(host, "Binds")
    mounts = objects(host, "Mounts")
    sources = [each.partition(":")[0] for each in binds] + [member(each, "Source", str) for each in mounts]
    if own not in sources:
        return
    kernel = forwarder.found.version.get("KernelVersion")
    if (forwarder.upstream.find("/info") or {}).get("OperatingSystem") == "Docker Desktop":
        host["Binds"] = [
            DESKTOP_SOCKET + each.removeprefix(own) if each.startswith(f"{own}:") else each for each in binds
        ]
        host["Mounts"] = [
            {**each, "Source": DESKTOP_SOCKET} if each.get("Source") == own else each for each in mounts
        ]
        forwarder.warn(
            f"Docker Desktop cannot mount pykbroker's socket, so a real container gets the engine's own, {DESKTOP_SOCKET}; "
            "it sees no Kafka container there, and pykbroker does not remove what it creates"
        )
    elif kernel and kernel != kernel_release():
        forwarder.warn(
            f"a real container mounts {forwarder.socket_path}, but cannot connect to it from the engine's virtual machine; "
            "mount the engine's own socket, for example with TESTCONTAINERS_DOCKER_SOCKET_OVERRIDE=/var/run/docker.sock"
        )


def _borrowed_volumes(upstream: Upstream, body: Json) -> set[str]:
    """Return the generated volume names that a request refers to. The engine creates all others for the container.

    The container's description cannot tell them apart, because Podman lists both among its `Binds`.
    """
    host = body["HostConfig"]
    named = [value for key, value in [*body.items(), *host.items()] if key.lower() in MOUNT_KEYS]
    for source in words(host, "VolumesFrom"):
        named += _mounted_volumes(upstream.find(f"/containers/{source.partition(':')[0]}/json") or {})
    return {*GENERATED_NAME.findall(json.dumps(named))}


def _mounted_volumes(details: Json) -> set[str]:
    return {each["Name"] for each in objects(details, "Mounts") if each["Type"] == "volume"}


def _named_volumes(host: Json) -> Iterator[Json]:
    """Yield the request that would create each volume that a container mounts by name."""
    for bind in words(host, "Binds"):
        if ":" in bind and not bind.startswith(("/", ":")):
            yield {"Name": bind.partition(":")[0], "Driver": member(host, "VolumeDriver", str)}
    for mount in objects(host, "Mounts"):
        if mount.get("Type") == "volume" and member(mount, "Source", str):
            options = member(mount, "VolumeOptions", dict)
            driver = member(options, "DriverConfig", dict)
            yield {
                "Name": mount["Source"],
                "Labels": labels_of(options),
                "Driver": driver.get("Name"),
                "DriverOpts": driver.get("Options"),
            }


def _create_named_volumes(forwarder: Forwarder, host: Json) -> None:
    """Create the missing volumes of a container, which the engine would create without the run's label."""
    for each in _named_volumes(host):
        if forwarder.upstream.find(f"/volumes/{each['Name']}") is None:
            forwarder.upstream.call("POST", "/volumes/create", forwarder.labelled(each))


def _resolve_links(forwarder: Forwarder, body: Json) -> None:
    """Replace a real container's links to local containers, which the upstream engine does not know."""
    host = body["HostConfig"]
    endpoints = member(member(body, "NetworkingConfig", dict), "EndpointsConfig", dict)
    for settings in (host, *(member(endpoints, each, dict) for each in endpoints)):
        for link in words(settings, "Links"):
            if (container := forwarder.local_container(link.partition(":")[0])) is None:
                continue
            settings["Links"] = [each for each in words(settings, "Links") if each != link]
            alias = link.rpartition(":")[2].rpartition("/")[2]
            if member(host, "NetworkMode", str) in ("", "default", "bridge"):
                address = forwarder.proxies.link(container)
                names = sorted({alias, container.name, container.hostname})
                host["ExtraHosts"] = [*words(host, "ExtraHosts"), *(f"{each}:{address}" for each in names)]
            else:
                with forwarder.engine.changed:
                    container.link_names.append(alias)
                    container.update_hostnames()
