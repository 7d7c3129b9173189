"""The JSON documents that describe containers, images, networks and volumes."""

from __future__ import annotations

import shlex
from typing import Any

from pykbroker.testing.docker.containers.spec import HOST
from pykbroker.testing.docker.engine.container import Container
from pykbroker.testing.docker.engine.engine import Engine
from pykbroker.testing.docker.engine.images import Image
from pykbroker.testing.docker.engine.networks import Network
from pykbroker.testing.docker.engine.output import timestamp
from pykbroker.testing.docker.engine.volumes import Volume

Document = dict[str, Any]


def health_of(container: Container) -> str:
    if container.config.health_check is None or container.status == "created":
        return "none"
    return "unhealthy" if container.status == "paused" else container.health


def container_details(container: Container) -> Document:
    config = container.config
    path, *arguments = [*config.entrypoint, *config.command] or [""]
    published = _published(container)
    ports = dict.fromkeys(config.exposed_ports if _has_ports(container) else ()) | {
        f"{port}/tcp": [{"HostIp": HOST, "HostPort": str(each)} for each in hosts]
        for port, hosts in published.items()
    }
    given = {
        name: value
        for name, value in config.request.items()
        if name not in ("HostConfig", "NetworkingConfig")
    }
    return {
        "Id": container.id,
        "Name": f"/{container.name}",
        "Created": timestamp(container.created),
        "Path": path,
        "Args": arguments,
        "Image": container.image.id,
        "Platform": "linux",
        "Driver": "pykbroker",
        "RestartCount": container.restart_count,
        "State": _state(container),
        "Config": {
            **given,
            "Hostname": container.hostname,
            "Entrypoint": config.entrypoint,
            "Cmd": config.command,
            "Env": [f"{name}={value}" for name, value in config.environment.items()],
            "Labels": config.labels,
            "ExposedPorts": {port: {} for port in config.exposed_ports},
            "Tty": config.is_terminal,
        },
        "HostConfig": {
            "NetworkMode": "bridge",
            "PortBindings": {},
            **config.request.get("HostConfig", {}),
            "LogConfig": {"Type": "json-file", "Config": {}},
        },
        "Mounts": _mounts(container),
        "NetworkSettings": {
            "Ports": ports,
            "Networks": _networks(container),
            **_addresses(container, next(iter(container.networks), None)),
        },
    }


def _state(container: Container) -> Document:
    state = {
        "Status": container.status,
        "Running": container.is_running,
        "Paused": container.status == "paused",
        "Restarting": container.status == "restarting",
        "OOMKilled": False,
        "Dead": False,
        "Pid": 0,  # A container has no process that a script could signal.
        "ExitCode": container.exit_code,
        "Error": container.error,
        "StartedAt": timestamp(container.started),
        "FinishedAt": timestamp(container.finished),
    }
    if (health := health_of(container)) != "none":
        failures = int(health != "healthy")
        started = timestamp(container.started)
        check = {"Start": started, "End": started, "ExitCode": failures, "Output": container.health_output}
        state["Health"] = {
            "Status": health,
            "FailingStreak": failures,
            "Log": [] if check["Output"] is None else [check],
        }
    return state


def container_summary(container: Container) -> Document:
    config = container.config
    health = {"none": "", "starting": " (health: starting)"}.get(found := health_of(container), f" ({found})")
    statuses = {
        "running": f"Up{health}",
        "paused": "Up (Paused)",
        "restarting": f"Restarting ({container.exit_code})",
        "exited": f"Exited ({container.exit_code})",
    }
    return {
        "Id": container.id,
        "Names": [f"/{container.name}"],
        "Image": config.image,
        "ImageID": container.image.id,
        "Command": shlex.join([*config.entrypoint, *config.command]),
        "Created": int(container.created),
        "Labels": config.labels,
        "State": container.status,
        "Status": statuses.get(container.status, "Created"),
        "Ports": _port_list(container),
        "HostConfig": {"NetworkMode": next((each.name for each in container.networks), "none")},
        "NetworkSettings": {"Networks": _networks(container)},
        "Mounts": _mounts(container),
    }


def _port_list(container: Container) -> list[Document]:
    published = _published(container)
    exposed = [each.split("/") for each in container.config.exposed_ports if _has_ports(container)]
    return [
        *(
            {"IP": HOST, "PrivatePort": port, "PublicPort": each, "Type": "tcp"}
            for port in published
            for each in published[port]
        ),
        *({"PrivatePort": int(port), "Type": kind} for port, kind in exposed if int(port) not in published),
    ]


def _has_ports(container: Container) -> bool:
    return container.is_running and any(each.has_addresses for each in container.networks)


def _published(container: Container) -> dict[int, list[int]]:
    return container.ports.by_container_port if _has_ports(container) else {}


def _addresses(container: Container, network: Network | None) -> Document:
    if network is None or not (container.is_running and network.has_addresses):
        return {"IPAddress": "", "IPPrefixLen": 0, "Gateway": ""}
    return {
        "IPAddress": container.networks[network].address or container.address,
        "IPPrefixLen": 16,
        "Gateway": HOST,
    }


def _networks(container: Container) -> Document:
    return {
        network.name: {
            "NetworkID": network.id,
            "EndpointID": container.id,
            "Aliases": attachment.aliases,
            "IPAMConfig": {"IPv4Address": attachment.address} if attachment.address else None,
            **_addresses(container, network),
        }
        for network, attachment in container.networks.items()
    }


def _mounts(container: Container) -> list[Document]:
    return [
        {
            "Type": each.kind,
            "Name" if each.kind == "volume" else "Source": each.source,
            "Destination": each.target,
        }
        | {"Mode": "", "RW": each.is_writable}
        for each in container.config.mounts
    ]


def image_details(image: Image) -> Document:
    family = image.family
    config: Document = {"Env": [], "Labels": {}, "ExposedPorts": {}}
    if family is not None:
        config |= {"Entrypoint": family.entrypoint, "Cmd": family.command, "WorkingDir": family.working_dir}
        config["ExposedPorts"] = {f"{port}/tcp": {} for port in family.exposed_ports}
    return image_summary(image) | {
        "Created": timestamp(0),
        "Comment": f"pykbroker's replacement: {image.kind.value}",
        "Os": "linux",
        "Architecture": "amd64",
        "Config": config,
        "RootFS": {"Type": "layers", "Layers": []},
    }


def image_summary(image: Image) -> Document:
    names = {"Id": image.id, "ParentId": "", "RepoTags": [image.name], "RepoDigests": []}
    return {**names, "Created": 0, "Size": 0, "SharedSize": 0, "Containers": -1, "Labels": {}}


def network_details(engine: Engine, network: Network) -> Document:
    with engine.changed:
        members = {each: _addresses(each, network)["IPAddress"] for each in engine.members(network)}
    return {
        "Name": network.name,
        "Id": network.id,
        "Created": timestamp(network.created),
        "Scope": "local",
        "Driver": network.driver,
        "IPAM": {
            "Driver": "default",
            "Config": network.pools or [{"Subnet": "127.0.0.0/8", "Gateway": HOST}],
        },
        "Containers": {
            each.id: {"Name": each.name, "IPv4Address": address and f"{address}/16"}
            for each, address in members.items()
        },
        "Options": network.request.get("Options", {}),
        **{name: bool(network.request.get(name)) for name in ("Internal", "Attachable", "EnableIPv6")},
        "Labels": network.labels,
    }


def volume_details(volume: Volume) -> Document:
    details = {"Name": volume.name, "Driver": "local", "Mountpoint": "", "Scope": "local", "Options": {}}
    return {**details, "Labels": volume.labels, "CreatedAt": timestamp(volume.created)}
