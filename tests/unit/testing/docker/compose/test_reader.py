"""The reader gives the same services as `docker-compose config` 5.5.1, whose results reader_cases.py has recorded."""

from __future__ import annotations

import json
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest

from pykbroker.errors import StartError
from pykbroker.testing.docker.compose.document import load_project
from pykbroker.testing.docker.compose.service import services_of
from pykbroker.testing.docker.containers.service import Service
from tests.unit.testing.docker.compose.reader_cases import RESULTS, Case, load_cases, relative

EXPECTED = json.loads(RESULTS.read_text(encoding="utf-8"))
UNAMBIGUOUS = {
    "yaml: two merge keys",
    "yaml: numeric service name",
    "yaml: numeric image",
    "override: empty services",
    "keys: no image",
    "keys: missing dependency",
    "command: numbers in a list",
}
"""Compose rejects these. The reader accepts them without a message, because their meaning is clear."""


def summary(service: Service, folder: Path) -> dict[str, Any]:
    found = {
        "image": service.image,
        "environment": service.environment,
        "command": service.command,
        "ports": sorted(f"{host}:{port}" for port, hosts in service.ports.items() for host in hosts),
        "mounts": {target: relative(source, folder) for target, source in service.files.mounts.items()},
        "hostnames": sorted(service.hostnames - {service.name, "alias"}),  # `config` does not resolve links
        "hooks": [hook.argv for hook in service.hooks],
        "working_dir": service.working_dir.rstrip("/"),
        "profiles": service.profiles,
        "dependencies": sorted(service.dependencies),
        "replicas": "" if service.replicas == 1 else str(service.replicas),
    }
    return {key: value for key, value in found.items() if value}


@pytest.mark.parametrize("case", load_cases(), ids=lambda case: case.name)
def test_reader_agrees_with_docker_compose(
    case: Case, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    folder = case.write(tmp_path.resolve())
    monkeypatch.chdir(folder)
    paths, env_files = (
        [value for word, value in pairwise(case.arguments) if word == option]
        for option in ("-f", "--env-file")
    )
    try:
        services = services_of(load_project(paths, case.environ, env_files))
    except StartError:
        assert EXPECTED[case.name] is None
        return
    errors = [error for each in services for error in each.report.errors]
    if EXPECTED[case.name] is None:
        is_reported = errors or caplog.messages or any(each.report.warnings for each in services)
        assert bool(is_reported) == (case.name not in UNAMBIGUOUS)
    else:
        assert (errors, {each.name: summary(each, folder) for each in services}) == ([], EXPECTED[case.name])
