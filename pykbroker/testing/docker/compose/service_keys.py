"""The keys of a Compose service: which are applied, which have no effect on clients, and the long form of their values."""

from __future__ import annotations

import os
import re
from typing import Any

from pykbroker.base.text.words import closest_name
from pykbroker.testing.docker.containers.report import Report
from pykbroker.testing.docker.containers.yaml_tree import Replacement, as_list

APPLIED = frozenset(
    """
    build command configs container_name depends_on deploy entrypoint env_file environment extends healthcheck hostname
    image links network_mode networks ports post_start profiles scale secrets volumes volumes_from working_dir
    """.split()  # noqa: SIM905
)
WITHOUT_EFFECT = re.compile(
    r"x-.*|(cap|cgroup|cpu|device|dns|log|mem|oom|pid|pull|stop)\w*|annotations|attach|blkio_config|credential_spec|develop"
    r"|domainname|expose|external_links|extra_hosts|gpus|group_add|init|ipc|isolation|label_file|labels|mac_address|models"
    r"|platform|pre_stop|privileged|read_only|restart|runtime|security_opt|shm_size|stdin_open|storage_opt|sysctls|tmpfs"
    r"|tty|ulimits|use_api_socket|user|userns_mode|uts|volume_driver"
)
"""The keys about the container's resources, privileges, lifecycle and view of other hosts."""
NOT_SUPPORTED = ("pre_start", "provider", "net")
BUILD_FOLDER = "\0folder"
"""A key that is added to `build`: the context, if no file gives one."""
PORT_KEYS = {"target", "published", "protocol", "host_ip", "mode", "name", "app_protocol"}
SHORT_VOLUME = re.compile(r"((?:[A-Za-z]:(?=[\\/].*:))?[^:]*):([^:]*)(?::.*)?", re.DOTALL)

Tree = dict[str, Any]


class ListedVariables(Tree):
    """An `environment` that was written as a list. Compose cannot `!reset` one of its variables."""


class MergedVariables(Tree):
    """An `environment` that was merged from two. Compose passes an included project's variables to it, as to a list."""


def report_key(key: str, report: Report) -> None:
    """Report a key that is not applied. A misspelled key or a misplaced variable might configure security."""
    if key in NOT_SUPPORTED:
        report.warn(key, "not supported, so it is ignored")
    elif WITHOUT_EFFECT.fullmatch(key):
        return
    elif key.isupper():
        report.error(key, "not a key of a service; indent it below `environment`")
    elif similar := closest_name(key.lower(), sorted(APPLIED), 0.8):
        report.error(key, f"not a key of a service; did you mean {similar}?")
    else:
        report.warn(key, "ignored, because it is not a key of a service")


def absolute(path: str, folder: str) -> str:
    return os.path.normpath(os.path.join(folder, os.path.expanduser(path)))


def long_form(key: str, value: Any, folder: str) -> Any:
    """Return a value in the form in which files are merged, with paths relative to `folder` made absolute.

    Raises:
        ValueError: Also TypeError, AttributeError or KeyError, if the value has the wrong shape.
    """
    match key, value:
        case _, Replacement():
            return Replacement(long_form(key, value.value, folder))
        case "environment" | "args", list():
            return _variables(value)
        case "depends_on" | "networks", list():
            return dict.fromkeys(value)
        case _, None:
            return None
        case "post_start", _:
            return [{name: long_form(name, each, folder) for name, each in hook.items()} for hook in value]
        case "env_file", _:
            entries = (each if isinstance(each, dict) else {"path": each} for each in as_list(value))
            return [each | {"path": absolute(each["path"], folder)} for each in entries]
        case "build", _:
            build = value if isinstance(value, dict) else {"context": value}
            return {name: long_form(name, each, folder) for name, each in build.items()} | {
                BUILD_FOLDER: folder
            }
        case "context", str():
            return absolute(value, folder)
        case "volumes", _:
            return [_volume(each, folder) for each in as_list(value)]
        case "ports", _:
            for entry in as_list(value):
                for name in entry.keys() - PORT_KEYS if isinstance(entry, dict) else ():
                    if not name.startswith("x-"):
                        raise ValueError(f"{name} is not a key of a port")
    return value


def _variables(entries: list[Any]) -> ListedVariables:
    found = ListedVariables()
    for entry in filter(None, entries):
        if isinstance(entry, dict):
            raise ValueError(
                f"write {', '.join(entry)} as `- NAME=VALUE`, or as `NAME: VALUE` without the dash"
            )
        name, equals, text = entry.partition("=")
        if name != name.rstrip():
            raise ValueError(f"remove the space after {name.rstrip()}")
        found[name] = text if equals else None
    return found


def _volume(entry: str | Tree, folder: str) -> Tree:
    """Return the target, and the host path; that is None for a named volume, which starts empty."""
    if isinstance(entry, dict):
        source, target, is_bind = entry.get("source"), entry["target"], entry.get("type") == "bind"
    elif found := SHORT_VOLUME.fullmatch(entry):
        source, target = found.groups()
        is_bind = not source or source.startswith((".", "/", "~")) or os.path.isabs(source)
        if not is_bind and "/" in source:
            raise ValueError(f"{source} is not the name of a volume; write ./{source} for a path")
    else:
        return {"target": entry, "source": None}
    if is_bind and not source:
        raise ValueError(f"the mount at {target} has no source")
    return {"target": target, "source": absolute(source or "", folder) if is_bind else None}
