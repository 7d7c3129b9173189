"""Remove what a run created in the upstream engine, however the run ends.

Each object gets the run's label in the request that creates it, so there is no moment at which it exists unrecorded.
Anonymous volumes cannot be labelled: they are removed with their container, and are recorded by name in case the client
removes the container without them. A separate process does the work when its standard input closes.
"""

from __future__ import annotations

import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Any

from pykbroker.base.processes.interpreter import python_command
from pykbroker.base.web.web_server import HttpError
from pykbroker.testing.docker.forwarding.ownership import BORROWER_LABEL, SESSION_LABELS, own_objects
from pykbroker.testing.docker.forwarding.upstream import EngineUnavailable, Upstream

BEGIN, END = "+", "-"
UNFINISHED_TIMEOUT_S = 60
"""How long the engine may take for a request that it had not finished when the run ended."""
REMOVAL_TIMEOUT_S = 30.0
POLL_S = 0.2
GONE_OR_IN_USE = 403, 404, 409


class Janitor:
    """The cleanup process of a run. Any thread may call its methods."""

    def __init__(self, upstream: Upstream, run_id: str) -> None:
        self._lock = threading.Lock()
        command = python_command(__name__, upstream.endpoint, upstream.api_version, run_id)
        self._process = subprocess.Popen(
            command.arguments,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            bufsize=0,
            env=command.environ,
            start_new_session=True,  # It must survive a signal to this process's group.
        )

    def _send(self, line: str) -> None:
        assert self._process.stdin is not None
        try:
            with self._lock:
                self._process.stdin.write(f"{line}\n".encode())
        except (OSError, ValueError):
            raise HttpError(
                503, "pykbroker creates nothing more, because its cleanup process has ended"
            ) from None

    @contextmanager
    def creating(self) -> Iterator[None]:
        """Announce a request that creates an object, which the engine completes even if this process is killed."""
        self._send(BEGIN)
        try:
            yield
        finally:
            self._send(END)

    def add_volume(self, name: str) -> None:
        self._send(name)

    def finish(self) -> str:
        """Wait for the cleanup. Return why it is incomplete, or "" if it is complete."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        with self._lock:
            self._process.stdin.close()
        with self._process.stdout as output:
            line = output.readline().decode(errors="replace")
        # It may keep watching for the result of an unfinished request.
        threading.Thread(target=self._process.wait, daemon=True).start()
        return line.strip() if line else "the cleanup process has failed"


def remove_objects(
    upstream: Upstream, run_id: str, labels: Sequence[str] = (), volumes: Collection[str] = ()
) -> list[str]:
    """Remove the run's objects that have all `labels`, and the `volumes`. Return the errors.

    A named volume may have a user's data, so it stays unless `labels` select it or Testcontainers has labelled it.
    The engine refuses to remove what a reused or foreign container still uses, which is no error.
    """
    errors = []

    @contextmanager
    def recording(*expected: int) -> Iterator[None]:
        try:
            yield
        except EngineUnavailable:
            raise
        except HttpError as error:
            if error.status not in expected:
                errors.append(str(error))

    def remove_image(image: Mapping[str, Any]) -> list[Any]:
        with recording(*GONE_OR_IN_USE):
            return remove_unused_image(upstream, image)
        return []

    try:
        for each in own_objects(upstream, "containers", run_id, labels, all=1):
            with recording():
                # Podman's forced removal would first wait for a graceful stop.
                if each["State"] == "running":
                    with recording(*GONE_OR_IN_USE, 500):
                        upstream.call("POST", f"/containers/{each['Id']}/kill")
                remove_container(upstream, each["Id"], BORROWER_LABEL not in each["Labels"])
        for each in own_objects(upstream, "networks", run_id, labels):
            # Docker would remove the network of a stopped container, which then could not start again.
            users = {"network": [each["Id"], each["Name"]]}
            if not upstream.call("GET", "/containers/json", all=1, filters=users):
                with recording(*GONE_OR_IN_USE):
                    upstream.call("DELETE", f"/networks/{each['Id']}")
        named = own_objects(upstream, "volumes", run_id, labels)
        temporary = [each["Name"] for each in named if labels or SESSION_LABELS.intersection(each["Labels"])]
        for name in {*volumes, *temporary}:
            with recording(*GONE_OR_IN_USE):
                upstream.call("DELETE", f"/volumes/{name}")
        remove_images(lambda: own_objects(upstream, "images", run_id, labels), remove_image)
    except HttpError as error:
        errors.append(str(error))
    return errors


def remove_images(
    select: Callable[[], list[dict[str, Any]]], remove: Callable[[Mapping[str, Any]], list[Any]]
) -> list[Any]:
    """Try each selected image once, including the parents that a removal uncovers. Return the engine's reports."""
    tried: set[str] = set()
    reports = []
    while images := [each for each in select() if each["Id"] not in tried]:
        for each in sorted(images, key=lambda each: -each["Created"]):
            tried.add(each["Id"])
            reports += remove(each)
    return reports


def remove_unused_image(upstream: Upstream, image: Mapping[str, Any]) -> list[Any]:
    """Remove an image without its untagged parents, which need not be the run's.

    Raises:
        HttpError: A request to the engine failed.
    """
    extra_tags = (image["RepoTags"] or ())[1:]
    if extra_tags and upstream.call("GET", "/containers/json", all=1, filters={"ancestor": [image["Id"]]}):
        return []  # The engine would keep the image, but not its tags.
    names = [*extra_tags, image["Id"]]
    return [each for name in names for each in upstream.call("DELETE", f"/images/{name}", noprune=1) or ()]


def remove_container(upstream: Upstream, identifier: str, removes_volumes: bool = True) -> None:
    """Remove a container, or wait for a removal that is in progress.

    Raises:
        HttpError: A request to the engine failed.
    """
    deadline = time.monotonic() + REMOVAL_TIMEOUT_S
    while True:
        try:
            upstream.call("DELETE", f"/containers/{identifier}", force=1, v=int(removes_volumes))
            return
        except HttpError as error:
            # Podman reports a concurrent removal as an internal error.
            if error.status == 404 or (
                error.status == 500 and not upstream.find(f"/containers/{identifier}/json")
            ):
                return
            if error.status != 409 or time.monotonic() > deadline:
                raise
        time.sleep(POLL_S)


def main(endpoint: str, api_version: str, run_id: str) -> None:
    for each in signal.SIGINT, signal.SIGTERM:
        signal.signal(each, signal.SIG_IGN)
    upstream, lines = Upstream(endpoint, api_version), sys.stdin.read().split()
    errors = remove_objects(upstream, run_id, volumes={*lines} - {BEGIN, END})
    with suppress(OSError):
        print(" ".join("; ".join(errors).split()), flush=True)
    deadline = time.monotonic() + UNFINISHED_TIMEOUT_S
    while lines.count(BEGIN) > lines.count(END) and not errors and time.monotonic() < deadline:
        time.sleep(1)
        errors = remove_objects(upstream, run_id)


if __name__ == "__main__":
    main(*sys.argv[1:])
