"""Reduce an engine's responses to what clients read, and record those of a real Docker Engine.

tests/programs/guest/guest.sh image GUEST apache/kafka:3.9.1 '--change=EXPOSE 9092'
python -m tests.processes.docker.docker_answers GUEST/docker.sock

Without KVM, this takes an hour or more. The guest is several times faster without transparent huge pages, and if dockerd
runs with `--iptables=false --seccomp-profile unconfined --exec-opt native.cgroupdriver=cgroupfs`, as it did
for the recording.
"""

import gzip
import json
import re
import sys
from collections import defaultdict
from pathlib import Path
from typing import Any

from tests.processes.docker.api_sequences import Call, Engine, Generator

RECORDING = Path(__file__).with_suffix(".json.gz")
SEEDS = range(200)
UNSENT_EVENTS = ("mount", "unmount", "prune", "archive-path", "extract-to-dir")
"""docs/testing/docker.md lists these as a difference."""


def fields(document: dict, names: str) -> dict:
    """Return the fields that are not empty. Clients treat null, a missing field and an empty value alike."""
    return {name: document[name] for name in names.split() if document.get(name)}


def mounts(document: dict) -> dict:
    return {each["Destination"]: fields(each, "Type Name RW") for each in document["Mounts"]}


def container(details: dict) -> dict:
    state, config, settings = details["State"], details["Config"], details["NetworkSettings"]
    return {
        **fields(details, "Name Path Args RestartCount"),
        **fields(state, "Status Running Paused Restarting ExitCode"),
        **fields(config, "Image Cmd Entrypoint Env Labels Tty WorkingDir ExposedPorts"),
        "own host name": config["Hostname"] == "own",
        "has error": bool(state["Error"]),
        "times": [not state[each].startswith("0001") for each in ("StartedAt", "FinishedAt")],
        "health": state.get("Health", {}).get("Status"),
        "ports": {port: bool(bindings) for port, bindings in (settings["Ports"] or {}).items()},
        "mounts": mounts(details),
        "networks": {
            name: [
                each["Aliases"] or [],
                each["IPAddress"]
                if fields(each["IPAMConfig"] or {}, "IPv4Address")
                else bool(each["IPAddress"]),
            ]
            for name, each in settings["Networks"].items()
        },
    }


def summary(each: dict) -> dict:
    return {
        **fields(each, "Names Image Command State Labels"),
        "status": re.findall(r"^\w+|\(.*\)", each["Status"]),
        "ports": sorted({(port["PrivatePort"], "PublicPort" in port) for port in each["Ports"]}),
        "mounts": mounts(each),
    }


def streams(text: str) -> str:
    """Replace the frame headers by the stream's number where it changes, because the frames' sizes vary."""
    frames = re.findall(r"(?s)([\1\2])\0{6}.([^\1\2]*)", text)
    return (
        "".join(
            f"{ord(stream)}:{''.join(data for each, data in frames if each == stream)}"
            for stream in dict(frames)
        )
        or text
    )


def body_of(call: Call, body: Any) -> object:
    match call.kind:
        case "containers":
            return [*map(summary, body)]
        case "logs":
            return streams(body)
        case "exec":
            return [body[0], streams(body[1]), body[2]]
        case "network":
            members = sorted(each["Name"] for each in body["Containers"].values())
            return {**fields(body, "Name Driver Scope Labels Attachable Internal"), "members": members}
        case "networks":
            return sorted(each["Name"] for each in body)
        case "volume":
            return fields(body, "Name Driver Scope Labels")
        case "volumes":
            return sorted(each["Name"] for each in body["Volumes"])
        case "prune":
            return sorted(
                name for key, names in body.items() if key.endswith("Deleted") for name in names or ()
            )
        case "image":
            return body["RepoTags"]
    return None


def observations(seed: int, result: dict) -> list:
    """Return one entry for each call, and a last one with the events of each object."""
    generator, found, events = Generator(seed), [], defaultdict(list)
    result = json.loads(re.sub(r"""[0-9a-f]{64}(?!":)""", "ID", json.dumps(result)))
    for call, (status, body, details) in zip(generator.calls(), result["responses"], strict=True):
        if call.method == "GET" and call.path.endswith("archive?path=/tmp"):
            status = 0  # pykbroker does not copy directories, as docs/testing/docker.md says.
        found.append([status, body_of(call, body) if status < 300 else None, details and container(details)])
        if "Duplicate mount point" in str(body):
            # Only Docker leaves a volume behind, as docs/testing/docker.md says.
            return json.loads(json.dumps(found))
    for event in result["events"]:
        action, attributes = event["Action"], event["Actor"]["Attributes"]
        name = attributes.get("name", event["Actor"]["ID"])
        # How often a health check runs depends on the time.
        is_health = re.match("health_status|exec_die|exec_.*: (true|false)", action)
        if action == "disconnect" and events.get(name, [])[-1:] == [action]:
            continue  # Docker sends it twice for a running container.
        if name.startswith(generator.prefix) and action not in UNSENT_EVENTS and not is_health:
            events[name].append(" ".join([action, *fields(attributes, "exitCode signal").values()]))
    # Docker sends `stop` and `restart` concurrently with `die`.
    ordered = {
        name: sorted(each, key=lambda action: action in ("stop", "restart")) for name, each in events.items()
    }
    return json.loads(json.dumps([*found, ordered]))


def save(results: list[dict]) -> None:
    answers = [observations(seed, result) for seed, result in enumerate(results)]
    RECORDING.write_bytes(gzip.compress(json.dumps(answers).encode(), mtime=0))


if __name__ == "__main__":
    save([*map(Engine(sys.argv[1], poll_interval_s=0.5).run, SEEDS)])
