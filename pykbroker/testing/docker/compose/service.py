"""Read the services of a compose project into the container model."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Any

from pykbroker.base.text.addresses import MAX_PORT
from pykbroker.base.text.variables import read_env_file
from pykbroker.testing.docker.compose.command_words import split_command
from pykbroker.testing.docker.compose.dockerfile import BuiltImage, read_dockerfile, report_instructions
from pykbroker.testing.docker.compose.document import (
    ERRORS,
    NOT_PASSED,
    UNSET,
    WARNINGS,
    Project,
    Tree,
    reporting,
)
from pykbroker.testing.docker.compose.service_keys import BUILD_FOLDER
from pykbroker.testing.docker.containers.files import ContainerFiles
from pykbroker.testing.docker.containers.images.recognition import declared_image
from pykbroker.testing.docker.containers.report import Report
from pykbroker.testing.docker.containers.service import Hook, Service
from pykbroker.testing.docker.containers.yaml_tree import as_list

PORT_RANGE = re.compile(r"(\d{1,5})(?:-(\d{1,5}))?", re.ASCII)


def services_of(project: Project, image_families: Sequence[str] = ()) -> list[Service]:
    """Return all services of a project.

    Args:
        image_families: The arguments of `--image-family`.

    Raises:
        StartError: A service's definition is invalid.
    """
    services = {
        name: _service(name, tree, project, image_families) for name, tree in project.services.items()
    }
    for name, tree in project.services.items():
        for link in map(str, as_list(tree.get("links"))):
            target, _, alias = link.partition(":")
            services[name].dependencies.append(target)
            if alias and target in services:
                services[target].hostnames.add(alias.lower())
        kind, _, target = str(tree.get("network_mode")).partition(":")
        if kind == "service" and target in services:
            services[name].ports = services[target].ports
            services[name].dependencies.append(target)
    return [*services.values()]


def _service(name: str, tree: Tree, project: Project, image_families: Sequence[str]) -> Service:
    service = Service(name, is_built="build" in tree, hostname=str(tree.get("hostname") or ""))
    service.unset_variables = sorted({*tree[UNSET]})
    service.report = Report([*tree[WARNINGS]], [*tree[ERRORS]])
    service.uses_host_network = tree.get("network_mode") == "host"
    service.profiles = [*map(str, as_list(tree.get("profiles")))]
    names = [name, tree.get("hostname"), tree.get("container_name")]

    @contextmanager
    def reading(key: str) -> Iterator[Any]:
        with reporting(key, service.report):
            yield tree.get(key)

    def resolve_image(base: str) -> str:
        return declared_image(base, image_families, name)

    image = BuiltImage(str(tree.get("image") or ""))
    with reading("build") as build:
        if build:
            image = read_dockerfile({"context": build[BUILD_FOLDER]} | build, service.files, resolve_image)
    service.environment = image.environment
    working_dir = str(tree.get("working_dir") or "") or image.working_dir
    service.use_image(resolve_image(image.base), working_dir)
    service.is_derived = service.is_built or service.image != image.base
    report_instructions(image, service.report)
    own: dict[str, str] = {}
    with reading("environment") as environment:
        _set_variables(own, environment, project)
    with reading("env_file") as entries:
        service.environment |= _read_env_files(as_list(entries), own, project)
    with reading("environment") as environment:
        _set_variables(service.environment, environment, project)
    for each in sorted({*tree.get(NOT_PASSED, ())} - service.environment.keys()):
        advice = f"write `{each}: ${{{each}}}` to use the value in the env file of the included project"
        service.report.warn(each, f"not set, as in Docker Compose; {advice}")
    # An `entrypoint` key discards the image's command.
    defaults = {"entrypoint": image.entrypoint, "command": None if tree.get("entrypoint") else image.command}
    for key, default in defaults.items():
        with reading(key) as words:
            service.command += _words(default if words is None else words, key, service)
    if service.command[:1] == [""]:  # this clears the image's entry point
        del service.command[0]
    service.command_key = "entrypoint" if tree.get("entrypoint") or image.entrypoint else "command"
    with reading("post_start") as hooks:
        for hook in as_list(hooks):
            service.hooks.append(
                Hook(
                    "post_start", _words(hook["command"], "post_start", service), {}, hook.get("working_dir")
                )
            )
            _set_variables(service.hooks[-1].environment, hook.get("environment"), project)
    with reading("healthcheck") as check:
        if argv := _health_check(check or {}):
            service.hooks.append(Hook("healthcheck", argv, {}))
    with reading("ports") as entries:
        for entry in as_list(entries):
            _publish(service, entry, project)
    with reading("networks") as networks:
        names += [alias for each in (networks or {}).values() for alias in (each or {}).get("aliases", ())]
    with reading("depends_on") as dependencies:
        for other, options in (dependencies or {}).items():
            service.dependencies.append(other)
            if (options or {}).get("required") == "false":
                service.optional_dependencies.add(other)
    with reading("deploy") as deploy:
        service.replicas = int(str((deploy or {}).get("replicas", tree.get("scale", 1))))
    with reading("volumes_from") as sources:
        owners = [each.partition(":")[0] for each in as_list(sources)]
        service.dependencies += owners
        others = [project.services.get(each, {}) for each in owners]
        with reading("volumes"):
            for volume in (volume for each in (*others, tree) for volume in as_list(each.get("volumes"))):
                service.files.mount(volume["target"], volume["source"])
    for key, sources, folder in (
        ("secrets", project.secrets, "/run/secrets"),
        ("configs", project.configs, ""),
    ):
        with reading(key) as entries:
            for entry in as_list(entries):
                entry = entry if isinstance(entry, dict) else {"source": entry}
                if entry["source"] not in sources:
                    raise ValueError(f"{entry['source']} is not defined in the top-level `{key}`")
                target = entry.get("target") or entry["source"]
                path = target if target.startswith("/") else f"{folder}/{target}"
                _add_file(service.files, path, sources[entry["source"]] or {}, project)
    service.hostnames = {str(each).lower() for each in names if each}
    return service


def _publish(service: Service, entry: str | Tree, project: Project) -> None:
    pairs = port_mappings(entry)
    project.count(0, len(pairs))
    for container, host in pairs:
        if host not in service.ports.setdefault(container, []):
            service.ports[container].append(host)
    address = entry.get("host_ip") if isinstance(entry, dict) else ":".join(entry.split(":")[:-2])
    if pairs and address and address.strip("[]") not in ("127.0.0.1", "0.0.0.0", "::"):
        service.report.warn("ports", f"listening on 127.0.0.1, not on {address}")


def _set_variables(target: dict[str, str], environment: Tree | None, project: Project) -> None:
    """Apply an `environment` key. A variable without a value is taken from the project, or else removed."""
    for name, given in (environment or {}).items():
        value = project.variables.get(name) if given is None else given
        if value is None:
            target.pop(name, None)
        elif isinstance(value, str):
            target[name] = value
        else:
            raise ValueError(f"{name} must be text; put its value in quotes")


def _read_env_files(entries: list[Tree], environment: dict[str, str], project: Project) -> dict[str, str]:
    """Read the files of an `env_file` key. Their references can use the service's `environment`."""
    found: dict[str, str] = {}
    for path, entry in {each["path"]: each for each in entries}.items():
        if entry.get("format") not in (None, "raw"):
            raise ValueError(f"the format {entry['format']} is not supported")
        if entry.get("required") != "false" or os.path.exists(path):
            values = read_env_file(
                path, "env_file", environment | project.variables, "format" in entry, found
            )
            project.count(sum(map(len, values.values())), len(values))
            found |= values
    return found


def _words(command: Any, key: str, service: Service) -> list[str]:
    if isinstance(command, str):
        return split_command(command, partial(service.report.warn, key))
    if not all(isinstance(word, str) for word in as_list(command)):
        raise ValueError("each item must be text; put it in quotes")
    return as_list(command)


def _health_check(check: Tree) -> list[str]:
    """Return the command of a `healthcheck` key, or nothing if it is disabled."""
    test = check.get("test") or ["NONE"]
    kind, *words = ["CMD-SHELL", test] if isinstance(test, str) else map(str, test)
    if check.get("disable") == "true" or kind == "NONE":
        return []
    return words if kind == "CMD" else ["sh", "-c", *words]


def _add_file(files: ContainerFiles, path: str, source: Tree, project: Project) -> None:
    """Add a secret or a config. An external one stays missing, which is an error if a setting needs it."""
    text = source.get("content", project.variables.get(source.get("environment", "")))
    if text is None:
        files.mount(path, source.get("file"))
    else:
        project.count(len(text))
        files.write(path, text)


def port_mappings(entry: str | Tree) -> list[tuple[int, int]]:
    """Return the (container port, host port) pairs of a `ports` entry, ignoring its host address.

    Raises:
        ValueError: The entry is malformed, or its ranges differ in length.
    """
    if isinstance(entry, dict):
        host, container, protocol = entry.get("published") or "", entry["target"], entry.get("protocol")
    else:
        mapping, _, protocol = entry.partition("/")
        address, _, container = mapping.rpartition(":")
        host = address.rpartition(":")[2]
    if (protocol or "tcp").lower() != "tcp":
        return []
    containers = _port_range(container)
    hosts = _port_range(host) if host else [0] * len(containers)
    if len(containers) not in (1, len(hosts)):
        raise ValueError(f"the ranges {host} and {container} differ in length")
    return list(zip(containers, hosts, strict=False))


def _port_range(text: str) -> list[int]:
    found = PORT_RANGE.fullmatch(text.strip())
    if found is None or not int(found[1]) <= int(found[2] or found[1]) <= MAX_PORT:
        raise ValueError(f"{text!r} is not a port or a range of ports")
    return list(range(int(found[1]), int(found[2] or found[1]) + 1))
