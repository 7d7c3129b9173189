"""Load compose files: interpolate them, resolve `include` and `extends`, and merge them.

Unlike Compose, this defers a service's problems, such as a required variable that is unset, until the service is started.
An application container that is not started anyway must not keep Kafka from starting.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

from pykbroker.base.program_log import get_logger
from pykbroker.base.text.variables import MAX_TOTAL, interpolate, read_env_file
from pykbroker.base.text.words import parse_list
from pykbroker.errors import ExitCode, StartError
from pykbroker.testing.docker.compose.service_keys import (
    APPLIED,
    ListedVariables,
    MergedVariables,
    absolute,
    long_form,
    report_key,
)
from pykbroker.testing.docker.compose.service_keys import Tree as Tree
from pykbroker.testing.docker.containers.report import Report
from pykbroker.testing.docker.containers.yaml_tree import (
    RESET,
    Replacement,
    as_list,
    checking_syntax,
    read_yaml,
)

logger = get_logger(__package__)

MAX_FILES = 200
VALUE_OVERHEAD = 20
"""What a value counts for besides its characters, so that the limit also bounds the number of values."""
ERRORS, WARNINGS, UNSET = "\0errors", "\0warnings", "\0unset"
"""Keys that this module adds to a service: its findings, and the names of unset variables that it refers to."""
NOT_PASSED = "\0not passed"
"""The key for the variables of an included project's env files that a service names, but that Compose does not pass."""
TOP_LEVEL_KEYS = {
    "configs",
    "include",
    "models",
    "name",
    "networks",
    "secrets",
    "services",
    "version",
    "volumes",
}
REPLACED_AS_A_WHOLE = ("command", "entrypoint", "test")


class ProjectTooLarge(StartError):
    """The files exceed the size limit. That is an error of the whole project, whichever service reached it."""


@dataclass
class Project:
    """The merged files, with the values in their long form (see service_keys.py).

    Attributes:
        size: The number of characters that the files have expanded to.
    """

    variables: dict[str, str]
    services: dict[str, Tree] = field(default_factory=dict)
    secrets: dict[str, Tree] = field(default_factory=dict)
    configs: dict[str, Tree] = field(default_factory=dict)
    size: int = 0

    def count(self, characters: int, values: int = 1) -> None:
        """Add to `size`.

        Raises:
            ProjectTooLarge: The total exceeds the limit.
        """
        self.size += characters + values * VALUE_OVERHEAD
        if self.size > MAX_TOTAL:
            raise ProjectTooLarge(
                f"the compose files expand to more than {MAX_TOTAL >> 20} MiB", ExitCode.CONFIG
            )


def load_project(paths: Sequence[str], environ: Mapping[str, str], env_files: Sequence[str] = ()) -> Project:
    """Load files as `docker compose -f PATH ... --env-file FILE ...` would.

    Raises:
        StartError: A file is unreadable or invalid.
    """
    folder = os.path.dirname(os.path.abspath(paths[0]))
    env_files = env_files or parse_list(environ.get("COMPOSE_ENV_FILES", ""))
    if not env_files and environ.get("COMPOSE_DISABLE_ENV_FILE", "").lower() not in ("true", "1"):
        env_files = _default_env_file(folder)
    project = Project(_variables(environ, env_files))
    loader = _Loader(project)
    documents = [(path, each) for path in paths for each in loader.read(path, "--compose")]
    if not documents:
        raise StartError(f"--compose {paths[0]}: not a compose file, because it is empty", ExitCode.CONFIG)
    if not project.variables.get("COMPOSE_PROJECT_NAME"):
        names = [each["name"] for _, each in documents if isinstance(each.get("name"), str)]
        with checking_syntax(f"{paths[0]}: name"):
            name = interpolate(names[-1], project.variables) if names else os.path.basename(folder)
        project.variables["COMPOSE_PROJECT_NAME"] = re.sub("[^a-z0-9_-]", "", name.lower()).lstrip("_-")
    for path, document in documents:
        loader.add(path, document, folder, project.variables)
    return project


def _default_env_file(folder: str) -> list[str]:
    return [*filter(os.path.isfile, [os.path.join(folder, ".env")])]


def _variables(environ: Mapping[str, str], env_files: Sequence[str]) -> dict[str, str]:
    found: dict[str, str] = {}
    for path in env_files:
        found |= read_env_file(path, "the env file", environ, earlier=found)
    return {**found, **environ}


@contextmanager
def reporting(key: str, report: Report) -> Iterator[None]:
    """Record an error of a service's key in place of raising it."""
    try:
        with checking_syntax(key):
            yield
    except ProjectTooLarge:
        raise
    except StartError as error:
        report.error(key, str(error).removeprefix(f"{key}: ").removeprefix(f"{key} "))


class _Loader:
    def __init__(self, project: Project) -> None:
        self._project = project
        self._files_read = 0
        self._including: list[str] = []
        self._included: list[tuple[Tree, str]] = []

    def read(self, path: str, named_by: str) -> list[Tree]:
        self._count_file(path)
        documents = [each for each in read_yaml(path, named_by) if each is not None]
        if not all(isinstance(each, dict) for each in documents):
            raise StartError(
                f"{named_by} {path}: not a compose file, because it has no `services`", ExitCode.CONFIG
            )
        return documents

    def _count_file(self, path: str) -> None:
        self._files_read += 1
        if self._files_read > MAX_FILES:
            raise StartError(
                f"{path}: `include` or `extends` forms a cycle, or is used too often", ExitCode.CONFIG
            )

    def _interpolated(self, value: Any, variables: Mapping[str, str], unset: list[str]) -> Any:
        """Return a copy with all variables replaced."""
        if isinstance(value, str):
            value = interpolate(value, variables, unset.append)
        self._project.count(len(value) if isinstance(value, str) else 0)
        match value:
            case Replacement():
                return Replacement(self._interpolated(value.value, variables, unset))
            case list():
                return [self._interpolated(each, variables, unset) for each in value]
            case dict():
                return {key: self._interpolated(each, variables, unset) for key, each in value.items()}
        return value

    def add(self, path: str, document: Tree, folder: str, variables: Mapping[str, str]) -> None:
        """Merge a document into the project.

        Args:
            folder: The folder that its relative paths refer to.
        """
        project = self._project
        for key in document if not _is_version_1(document) else ():
            if key not in TOP_LEVEL_KEYS and not key.startswith("x-"):
                logger.warning("%s: %s: ignored, because it is not a top-level key of Compose", path, key)
        with checking_syntax(f"{path}: include"):
            for entry in as_list(self._interpolated(document.get("include"), variables, [])):
                self._include(entry if isinstance(entry, dict) else {"path": entry}, folder, variables)
        with checking_syntax(f"{path}: services"):
            services: Tree = {}
            for name, given in _services_of(document).items():
                service = None if given == RESET else self._service(path, document, name, folder, variables)
                services[name] = Replacement(service) if isinstance(given, Replacement) else service
            if isinstance(document.get("services"), Replacement):
                project.services = {}
            project.services = _merged(project.services, services, "services")
        for key in "secrets", "configs":
            with checking_syntax(f"{path}: {key}"):
                sources = self._interpolated(document.get(key), variables, [])
                for source in map(_untagged, (_untagged(sources) or {}).values()):
                    if source and source.get("file"):
                        source["file"] = absolute(source["file"], folder)
                setattr(project, key, _merged(getattr(project, key), sources, key) or {})

    def _include(self, entry: Tree, folder: str, variables: Mapping[str, str]) -> None:
        paths = [absolute(each, folder) for each in as_list(entry["path"])]
        if cycle := next((path for path in paths if path in self._including), None):
            raise ValueError(f"{cycle} forms a cycle")
        if not paths or (entry, folder) in self._included:
            return
        self._included.append((entry, folder))
        own_folder = absolute(entry.get("project_directory") or os.path.dirname(paths[0]), folder)
        env_files = [absolute(each, folder) for each in as_list(entry.get("env_file"))]
        own = _variables(variables, env_files or _default_env_file(own_folder))
        self._project.count(sum(map(len, own.values())))
        outer, self._project.services = self._project.services, {}
        for path in paths:
            self._including.append(path)
            for document in self.read(path, "include"):
                self.add(path, document, own_folder, own)
            self._including.pop()
        for service in filter(None, self._project.services.values()):
            _pass_variables(service, own)
        self._project.services = _merged(outer, self._project.services, "services")

    def _service(
        self, path: str, document: Tree, name: str, folder: str, variables: Mapping[str, str]
    ) -> Tree:
        """Return a service with what it extends."""
        report = Report()
        service: Tree = {ERRORS: report.errors, WARNINGS: report.warnings, UNSET: []}
        for key, value in (_untagged(_services_of(document)[name]) or {}).items():
            if key in APPLIED:
                with reporting(key, report):
                    service[key] = long_form(
                        key, self._interpolated(value, variables, service[UNSET]), folder
                    )
            else:
                report_key(key, report)
        if not (base := _untagged(service.pop("extends", None))):
            return service
        self._count_file(path)
        with checking_syntax(f"{name}: extends"):
            base = base if isinstance(base, dict) else {"service": base}
            if base.get("file"):
                path = absolute(base["file"], folder)
                document, folder = (*self.read(path, f"{name}: extends"), {})[0], os.path.dirname(path)
            if base["service"] in _services_of(document):
                extended = _merged(None, self._service(path, document, base["service"], folder, variables))
            elif base["service"] in self._project.services and document.get("include") and "file" not in base:
                extended = self._project.services[base["service"]]
            else:
                raise ValueError(f"{path} has no service {base['service']}")
            merged: Tree = _merged(extended, service)
            return merged


def _pass_variables(service: Tree, variables: Mapping[str, str]) -> None:
    """Fill in an included service's variables that have no value. Compose does that only if they are a list or merged."""
    environment = service.get("environment") or {}
    found = {
        name: variables[name] for name, each in environment.items() if each is None and name in variables
    }
    if isinstance(environment, ListedVariables | MergedVariables):
        environment |= found
    else:
        service[NOT_PASSED] = [*service.get(NOT_PASSED, ()), *found]


def _untagged(value: Any) -> Any:
    return value.value if isinstance(value, Replacement) else value


def _is_version_1(document: Tree) -> bool:
    return TOP_LEVEL_KEYS.isdisjoint(document)


def _services_of(document: Tree) -> Tree:
    """Version 1 of the format has the services at the top level."""
    if not _is_version_1(document):
        return _untagged(document.get("services")) or {}
    return {
        name: each for name, each in document.items() if isinstance(each, dict) and not name.startswith("x-")
    }


def _merged(old: Any, new: Any, key: str = "") -> Any:
    """Merge the values of a key: mappings by their keys, and lists by appending. An empty value changes nothing."""
    if isinstance(new, Replacement):
        return _merged(None, new.value, key)
    if isinstance(new, dict):
        merged = type(new)() if old is None else {**old}
        for name, value in new.items():
            is_replaced = key in ("environment", "args") or (
                name in REPLACED_AS_A_WHOLE and key != "services"
            )
            if value != RESET:
                merged[name] = _merged(
                    None if is_replaced else merged.get(name), value, "" if key == "services" else name
                )
            elif not isinstance(old, ListedVariables):
                merged.pop(name, None)
        return MergedVariables(merged) if key == "environment" and old is not None else merged
    if isinstance(old, list) and isinstance(new, list):
        return old + new
    return old if new is None else new
