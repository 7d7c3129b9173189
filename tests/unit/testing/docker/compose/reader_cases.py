"""Load the cases of reader_cases.txt. As a program, record what `docker-compose config` makes of them.

    python -m tests.unit.testing.docker.compose.reader_cases [DOCKER_COMPOSE]

That needs no Docker engine. conda-forge has the program as the package docker-compose.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

CASES = Path(__file__).with_suffix(".txt")
RESULTS = CASES.with_name("reader_results.json")
CHARACTERS = {"<TAB>": "\t", "<CR>": "\r", "<SPACE>": " ", "<BOM>": "\ufeff"}


class Case(NamedTuple):
    name: str
    arguments: list[str]
    environ: dict[str, str]
    files: dict[str, str]

    def write(self, parent: Path) -> Path:
        """Write the files, and return the project's folder."""
        folder = parent / "project"
        for name, text in self.files.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_bytes(text.encode())
        return folder


def load_cases() -> list[Case]:
    cases = []
    for block in re.split(r"^=== ", CASES.read_text(encoding="utf-8"), flags=re.MULTILINE)[1:]:
        text = re.sub("|".join(CHARACTERS), lambda found: CHARACTERS[found[0]], block.rstrip("\n") + "\n")
        header, *parts = re.split(r"^--- (.+)\n", text, flags=re.MULTILINE)
        name, *lines = header.splitlines()
        options = {key: shlex.split(value) for key, value in (line.split(": ", 1) for line in lines)}
        arguments = options.get("args", [])
        environ = dict(each.split("=", 1) for each in options.get("env", []))
        files = dict(zip(parts[::2], parts[1::2], strict=True))
        cases.append(
            Case(name, arguments if "-f" in arguments else ["-f", "compose.yml", *arguments], environ, files)
        )
    return cases


def relative(path: str | None, folder: Path) -> str | None:
    """Return a path in a form that does not depend on where the project is."""
    is_near = path is not None and Path(path).is_relative_to(folder.parent)
    return Path(os.path.relpath(path, folder)).as_posix() if path and is_near else path and "absolute"


def _summary(service: dict[str, Any], project: dict[str, Any], folder: Path) -> dict[str, Any]:
    """Reduce a service of `config --format json` to what pykbroker uses."""
    mounts = {
        each["target"].rstrip("/"): each["source"] if each["type"] == "bind" else None
        for each in service.get("volumes", ())
    }
    for key, prefix in ("secrets", "/run/secrets/"), ("configs", "/"):
        for each in service.get(key, ()):
            target = each.get("target", each["source"])
            mounts[target if target[0] == "/" else prefix + target] = project[key][each["source"]]["file"]
    check = service.get("healthcheck", {})
    kind, *test = ["NONE"] if check.get("disable") else check.get("test", ["NONE"])
    hooks = [each["command"] for each in service.get("post_start", ())]
    aliases = [
        alias for each in service.get("networks", {}).values() for alias in (each or {}).get("aliases", ())
    ]
    summary = {
        "image": service["image"],
        "environment": {
            name: value for name, value in service.get("environment", {}).items() if value is not None
        },
        "command": [*filter(None, service.get("entrypoint") or ()), *(service.get("command") or ())],
        "ports": sorted(
            {
                f"{each.get('published', '0').partition('-')[0]}:{each['target']}"
                for each in service.get("ports", ())
                if each["protocol"].lower() == "tcp"
            }
        ),
        "mounts": {target: relative(source, folder) for target, source in mounts.items()},
        "hostnames": sorted(filter(None, {service.get("hostname"), service.get("container_name"), *aliases})),
        "hooks": hooks + ([] if kind == "NONE" else [test if kind == "CMD" else ["sh", "-c", *test]]),
        "working_dir": service.get("working_dir"),
        "profiles": service.get("profiles"),
        "dependencies": sorted(service.get("depends_on", ())),
        "replicas": str(service.get("deploy", {}).get("replicas", service.get("scale", ""))),
    }
    return {key: value for key, value in summary.items() if value}


def record(program: str, case: Case) -> dict[str, Any] | None:
    """Return the services as Docker Compose reads them, or None if it rejects the project."""
    with TemporaryDirectory() as parent:
        folder = case.write(Path(parent).resolve())
        command = [program, *case.arguments, "--profile", "*", "config", "--format", "json"]
        done = subprocess.run(
            command,
            cwd=folder,
            env={"HOME": parent, **case.environ},
            capture_output=True,
            text=True,
            check=False,
        )
    if done.returncode:
        print(f"{case.name}: {done.stderr.strip().splitlines()[-1]}")
        return None
    project = json.loads(done.stdout.replace("$$", "$"))  # the output is escaped for reading it again
    return {name: _summary(each, project, folder) for name, each in project["services"].items()}


def main() -> None:
    program = shutil.which(sys.argv[1] if sys.argv[1:] else "docker-compose")
    if program is None:
        sys.exit("docker-compose was not found; give its path as the argument")
    results = {case.name: record(os.path.abspath(program), case) for case in load_cases()}
    lines = [f" {json.dumps(name)}: {json.dumps(result)}" for name, result in results.items()]
    RESULTS.write_text("{\n" + ",\n".join(lines) + "\n}\n", encoding="utf-8")


if __name__ == "__main__":
    main()
