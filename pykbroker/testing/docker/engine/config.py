"""The body of a request that creates a container."""

from __future__ import annotations

import posixpath
import re
import secrets
from collections.abc import Mapping
from dataclasses import dataclass
from ipaddress import IPv4Address
from typing import Any, NamedTuple

from pykbroker.base.text.addresses import MAX_PORT
from pykbroker.base.web.web_server import HttpError
from pykbroker.testing.docker.containers.images.family import Family

Json = Mapping[str, Any]
NANOSECONDS = 1e9
RESTART_POLICIES = ("no", "always", "unless-stopped", "on-failure")


def new_id() -> str:
    return secrets.token_hex(32)


class Attachment(NamedTuple):
    """A container's further names in a network, and its fixed address there, if it has one."""

    aliases: tuple[str, ...] = ()
    address: str = ""


class RestartPolicy(NamedTuple):
    """When a container runs again after its command has ended by itself. A `limit` of 0 means no limit."""

    name: str
    limit: int

    def applies(self, exit_code: int, restart_count: int) -> bool:
        if self.name == "on-failure":
            return exit_code != 0 and not 0 < self.limit <= restart_count
        return self.name != "no"


class Mount(NamedTuple):
    """A mount. `source` is a path of this machine for the kind "bind", and a name for the kind "volume"."""

    kind: str
    source: str
    target: str
    is_writable: bool = True


class HealthCheck(NamedTuple):
    """A command, how long it may take, and how long it may keep failing before the container is unhealthy."""

    argv: list[str]
    timeout_s: float
    failing_s: float


@dataclass
class ContainerConfig:
    """What a container is created with.

    Attributes:
        request: The body as it was sent, which `docker inspect` returns.
        start_command: The entry point and the command that the request has, without the image's defaults.
        start_key: "entrypoint" if it replaces the image's entry point, and otherwise "command".
        bindings: Maps a container's TCP port to its host ports; 0 is a free port.
        networks: Maps the name or ID of a network to the container's membership.
        links: Pairs of a container and a further name for it.
    """

    request: Json
    image: str
    entrypoint: list[str]
    command: list[str]
    start_command: list[str]
    start_key: str
    environment: dict[str, str]
    labels: dict[str, str]
    hostname: str
    working_dir: str
    exposed_ports: list[str]
    bindings: dict[int, list[int]]
    mounts: list[Mount]
    volumes_from: list[str]
    networks: dict[str, Attachment]
    links: list[tuple[str, str]]
    health_check: HealthCheck | None
    is_terminal: bool
    opens_stdin: bool
    auto_remove: bool
    restart_policy: RestartPolicy


def member(body: Json, name: str, kind: type[Any]) -> Any:
    """Return a member of a JSON object, or the empty value of its type.

    Raises:
        HttpError: The member has another type.
    """
    value = body.get(name)
    if value is not None and not isinstance(value, kind):
        raise HttpError(400, f"{name} must be of the type {kind.__name__}, not {type(value).__name__}")
    return kind() if value is None else value


def words(body: Json, name: str) -> list[str]:
    """Return a member that is a list of strings, or one string.

    Raises:
        HttpError: The member has another type.
    """
    found = [body[name]] if isinstance(body.get(name), str) else member(body, name, list)
    if not all(isinstance(each, str) for each in found):
        raise HttpError(400, f"{name} must be a list of strings")
    return [*found]


def labels_of(body: Json) -> dict[str, str]:
    labels = member(body, "Labels", dict)
    return {name: member(labels, name, str) for name in labels}


def environment_of(body: Json) -> dict[str, str]:
    """Return the variables of Env. A name without `=` is unset."""
    return dict(each.split("=", 1) for each in words(body, "Env") if "=" in each)


def objects(body: Json, name: str) -> list[Json]:
    """Return a member that is a list of objects.

    Raises:
        HttpError: The member has another type.
    """
    return [member({name: each}, name, dict) for each in member(body, name, list)]


def read_config(body: Json, family: Family | None) -> ContainerConfig:
    """Combine a request with the defaults of its image's family.

    Raises:
        HttpError: The request is invalid, or its network mode is unsupported.
    """
    host = member(body, "HostConfig", dict)
    entrypoint, command = words(body, "Entrypoint"), words(body, "Cmd")
    start_command = [*filter(None, entrypoint[:1]), *entrypoint[1:], *command]
    start_key = "entrypoint" if entrypoint else "command"
    exposed = [_with_protocol(each) for each in member(body, "ExposedPorts", dict)]
    if family is not None:
        exposed += [f"{port}/tcp" for port in family.exposed_ports]
        command = command or ([] if entrypoint else [*family.command])
        entrypoint = entrypoint or [*family.entrypoint]
    mode = member(host, "NetworkMode", str)
    if mode.startswith("container:"):
        raise HttpError(501, f"pykbroker does not support the network mode {mode}; put both on one network")
    endpoints = member(member(body, "NetworkingConfig", dict), "EndpointsConfig", dict)
    networks = {name: attachment_of(member(endpoints, name, dict)) for name in endpoints}
    links = [each for name in endpoints for each in words(member(endpoints, name, dict), "Links")]
    links += words(host, "Links")
    if (working_dir := member(body, "WorkingDir", str)) and not working_dir.startswith("/"):
        raise HttpError(
            400, f"the working directory {working_dir!r} is invalid, it needs to be an absolute path"
        )
    return ContainerConfig(
        request=body,
        image=member(body, "Image", str),
        entrypoint=[] if entrypoint == [""] else entrypoint,
        command=command,
        start_command=start_command,
        start_key=start_key,
        environment=environment_of(body),
        labels=labels_of(body),
        hostname=member(body, "Hostname", str),
        working_dir=working_dir,
        exposed_ports=[*dict.fromkeys(exposed)],
        bindings=_bindings(host, exposed),
        mounts=_mounts(body, host),
        volumes_from=[each.partition(":")[0] for each in words(host, "VolumesFrom")],
        networks=networks
        if mode in ("", "default") and networks
        else {mode or "default": Attachment()} | networks,
        links=[(each.partition(":")[0], each.rpartition(":")[2].rpartition("/")[2]) for each in links],
        health_check=_health_check(member(body, "Healthcheck", dict)),
        is_terminal=member(body, "Tty", bool),
        opens_stdin=member(body, "OpenStdin", bool),
        auto_remove=member(host, "AutoRemove", bool),
        restart_policy=_restart_policy(host),
    )


def attachment_of(endpoint: Json) -> Attachment:
    """Read the settings of a network endpoint.

    Raises:
        HttpError: A setting, such as the IPv4 address, is invalid.
    """
    address = member(member(endpoint, "IPAMConfig", dict), "IPv4Address", str)
    try:
        return Attachment(tuple(words(endpoint, "Aliases")), address and str(IPv4Address(address)))
    except ValueError:
        raise HttpError(400, f"invalid IPv4 address: {address}") from None


def _restart_policy(host: Json) -> RestartPolicy:
    given = member(host, "RestartPolicy", dict)
    policy = RestartPolicy(member(given, "Name", str) or "no", member(given, "MaximumRetryCount", int))
    if policy.name not in RESTART_POLICIES:
        raise HttpError(
            400, f"invalid restart policy {policy.name!r}; use one of {', '.join(RESTART_POLICIES)}"
        )
    if policy.name != "no" and host.get("AutoRemove"):
        raise HttpError(400, "a container cannot have both AutoRemove and a restart policy")
    return policy


def _with_protocol(port: str) -> str:
    number, _, protocol = port.partition("/")
    return f"{_port(number)}/{protocol.lower() or 'tcp'}"


def _port(text: str) -> int:
    if not re.fullmatch(r"\d{1,5}", text, re.ASCII) or int(text) > MAX_PORT:
        raise HttpError(400, f"{text!r} is not a port number; pykbroker does not support a range here")
    return int(text)


def _bindings(host: Json, exposed: list[str]) -> dict[int, list[int]]:
    given = member(host, "PortBindings", dict)
    bindings = dict.fromkeys(exposed if member(host, "PublishAllPorts", bool) else (), [0])  # noqa: RUF024
    for port in given:
        # Each host address means loopback, so a port that is given for IPv4 and IPv6 is bound once.
        host_ports = [_port(member(each, "HostPort", str) or "0") for each in objects(given, port)]
        bindings[_with_protocol(port)] = [*dict.fromkeys(host_ports)] or [0]
    return {int(port[:-4]): ports for port, ports in bindings.items() if port.endswith("/tcp")}


def _mounts(body: Json, host: Json) -> list[Mount]:
    mounts = [Mount("tmpfs", "", target) for target in member(host, "Tmpfs", dict)]
    for bind in words(host, "Binds"):
        source, target, options = (*bind.split(":"), "")[:3] if ":" in bind else ("", bind, "")
        mounts.append(
            Mount(
                "bind" if source.startswith("/") else "volume", source, target, "ro" not in options.split(",")
            )
        )
    for each in objects(host, "Mounts"):
        kind, source, target = (member(each, name, str) for name in ("Type", "Source", "Target"))
        if kind not in ("bind", "volume", "tmpfs"):
            raise HttpError(501, f"pykbroker does not support the mount type {kind!r}")
        mounts.append(Mount(kind, source, target, not member(each, "ReadOnly", bool)))
    mounts = [each._replace(target=posixpath.normpath(each.target)) for each in mounts]
    anonymous = {*map(posixpath.normpath, member(body, "Volumes", dict))} - {each.target for each in mounts}
    return mounts + [Mount("volume", "", target) for target in sorted(anonymous)]


def _health_check(check: Json) -> HealthCheck | None:
    kind, *argv = words(check, "Test") or ["NONE"]
    if kind == "NONE":
        return None
    interval_s = member(check, "Interval", int) / NANOSECONDS or 30
    failing_s = member(check, "StartPeriod", int) / NANOSECONDS + interval_s * (
        member(check, "Retries", int) or 3
    )
    # Our tools start slowly on a busy machine, so a short limit would fail where the real check passes.
    timeout_s = max(member(check, "Timeout", int) / NANOSECONDS, 30)
    return HealthCheck(["sh", "-c", " ".join(argv)] if kind == "CMD-SHELL" else argv, timeout_s, failing_s)
