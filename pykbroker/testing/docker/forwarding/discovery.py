"""Find the upstream engine as the Docker CLI does, and check that pykbroker can use it."""

from __future__ import annotations

import hashlib
import json
import os
import re
import socket
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from pykbroker.base.program_log import get_logger
from pykbroker.base.text.addresses import MAX_PORT, is_loopback
from pykbroker.base.web.web_server import HttpError
from pykbroker.errors import ExitCode, StartError
from pykbroker.testing.docker.engine.server import API_VERSION
from pykbroker.testing.docker.forwarding.upstream import EngineUnavailable, Upstream

logger = get_logger(__package__)

DEFAULT_ENDPOINT = "unix:///var/run/docker.sock"
DEFAULT_PORT = 2375
OLDEST_API_VERSION, OLDEST_RELEASE = "1.41", "20.10"
PING_TIMEOUT_S = 30.0  # A socket-activated engine starts at the first connection.


class FoundEngine(NamedTuple):
    """A usable engine, its response to GET /version, and the version of its default image builder."""

    upstream: Upstream
    version: Mapping[str, Any]
    builder_version: str


def find_endpoint(given: str, environ: Mapping[str, str]) -> str:
    """Return the endpoint for the value of --forward-to, which may be empty.

    Raises:
        StartError: Docker's configuration is unreadable, or names no usable endpoint.
    """
    if given:
        return _supported(f"unix://{given}" if given.startswith("/") else given, uses_tls=False)
    if host := environ.get("DOCKER_HOST"):
        uses_tls = bool(environ.get("DOCKER_TLS_VERIFY") or environ.get("DOCKER_TLS"))
        return _supported(host if "://" in host else f"tcp://{host}", uses_tls)
    directory = Path(environ.get("DOCKER_CONFIG") or os.path.expanduser("~/.docker"))
    context = environ.get("DOCKER_CONTEXT") or _read(directory / "config.json", "currentContext")
    if context in ("", "default"):
        return DEFAULT_ENDPOINT
    digest = hashlib.sha256(os.fsencode(context)).hexdigest()
    if not (host := _read(directory / "contexts/meta" / digest / "meta.json", "Endpoints", "docker", "Host")):
        raise StartError(
            f"--forward-to: there is no Docker context {context!r} in {directory}; see `docker context ls`",
            ExitCode.CONFIG,
        )
    return _supported(host, uses_tls=(directory / "contexts/tls" / digest / "docker").exists())


def _read(path: Path, *keys: str) -> str:
    """Return a nested member of a JSON file, or "" if the file or the member is missing.

    Raises:
        StartError: The file is unreadable or malformed.
    """
    try:
        value = json.loads(path.read_bytes().strip() or b"{}")
        for key in keys:
            value = value[key]
    except (FileNotFoundError, KeyError):
        return ""
    except (OSError, ValueError, TypeError) as error:
        raise StartError(f"--forward-to: cannot read {path}: {error}", ExitCode.CONFIG) from None
    return str(value or "")


def _supported(endpoint: str, uses_tls: bool) -> str:
    if re.fullmatch("unix://.+", endpoint):
        return endpoint
    tcp = re.fullmatch(r"tcp://([\w.-]+|\[[\w:]+\])(?::(\d{1,5}))?/?", endpoint, re.ASCII)
    if endpoint.startswith("ssh://") or (tcp and not is_loopback(tcp[1].strip("[]"))):
        reason = (
            "a remote engine is not supported, because the tests look for all published ports on this machine; "
            "run pykbroker on the engine's machine"
        )
    elif not tcp or int(tcp[2] or 0) > MAX_PORT:
        reason = "expected unix://PATH or tcp://localhost:PORT; put -- before the command"
    elif uses_tls:
        reason = "TLS to the engine is not supported; give its Unix socket"
    else:
        return f"tcp://{tcp[1]}:{tcp[2] or DEFAULT_PORT}"
    raise StartError(f"--forward-to {re.sub('//.*@', '//', endpoint)}: {reason}", ExitCode.USAGE)


def check_engine(endpoint: str) -> FoundEngine:
    """Connect to an engine, and choose the API version of pykbroker's own requests.

    Raises:
        StartError: The engine is unreachable or unusable.
    """
    upstream = Upstream(endpoint)
    try:
        with (
            Upstream(endpoint, timeout_s=PING_TIMEOUT_S).connect() as connection,
            upstream.open(connection, "GET", "/_ping") as ping,
        ):
            builder_version = ping.headers.get("Builder-Version", "1")
        version = upstream.call("GET", "/version")
        newest, oldest, system = version["ApiVersion"], version.get("MinAPIVersion", "1"), version["Os"]
        upstream.api_version = max(min(newest, API_VERSION, key=_numbers), oldest, key=_numbers)
    except EngineUnavailable as error:
        reason = f"{error}; check that `docker info` works, or give the engine's socket"
    except (HttpError, LookupError, TypeError, ValueError, AttributeError):
        reason = f"the server at {endpoint} does not respond like a Docker engine"
    else:
        if _numbers(newest) < _numbers(OLDEST_API_VERSION):
            reason = (
                f"the Docker engine at {endpoint} is too old: it has API version {newest}, "
                f"and pykbroker needs {OLDEST_API_VERSION} (Docker {OLDEST_RELEASE})"
            )
        elif system != "linux":
            reason = (
                f"the Docker engine at {endpoint} runs {system} containers; switch it to Linux containers"
            )
        else:
            _warn_about_ports(upstream)
            return FoundEngine(upstream, version, builder_version)
    raise StartError(f"--forward-to: {reason}", ExitCode.UNAVAILABLE)


def _warn_about_ports(upstream: Upstream) -> None:
    """Warn if this process runs in one of the engine's containers, whose host name is its ID by default."""
    with suppress(HttpError):
        name = socket.gethostname()
        own = upstream.find(f"/containers/{name}/json")
        if own and own["Config"]["Hostname"] == name and own["HostConfig"]["NetworkMode"] != "host":
            logger.warning(
                "pykbroker runs in the container %s, so the tests cannot reach the ports that real containers publish; "
                "start it with --network host",
                name,
            )


def _numbers(version: str) -> list[int]:
    return [int(each) for each in version.split(".")]
