"""Find the objects that a run has created in the upstream engine.

An engine's filters only shorten a list, and never decide what is removed: Podman 4 returns the volumes and images that
have any of several labels, where Docker requires all. So each object's own labels are checked here.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Literal

from pykbroker.testing.docker.engine.filters import matches
from pykbroker.testing.docker.forwarding.upstream import Upstream

RUN_LABEL = "org.pykbroker.run"
IMAGE_LABEL = "org.pykbroker.image-of-run"
"""Images have their own label, because containers inherit the labels of their image."""
BORROWER_LABEL = "org.pykbroker.borrows-volumes"
"""Marks a container that mounts another's anonymous volume, which Podman would remove together with it."""
PROXY_LABEL = "org.pykbroker.proxy-for"
SESSION_LABELS = frozenset(("org.testcontainers.sessionId", "org.testcontainers.session-id"))
"""Testcontainers gives one of these to each object that Ryuk is to remove."""

Kind = Literal["containers", "images", "networks", "volumes"]


def own_objects(
    upstream: Upstream, kind: Kind, run_id: str, labels: Sequence[str] = (), **query: object
) -> list[dict[str, Any]]:
    """Return the run's objects that have all `labels`, each of which is NAME or NAME=VALUE.

    Raises:
        HttpError: A request to the engine failed.
    """
    own = f"{IMAGE_LABEL if kind == 'images' else RUN_LABEL}={run_id}"
    path = f"/{kind}/json" if kind in ("containers", "images") else f"/{kind}"
    listed = upstream.call("GET", path, filters={"label": [own]}, **query)
    return [
        each
        for each in (listed["Volumes"] if kind == "volumes" else listed) or ()
        if matches({"label": [own, *labels]}, each.get("Labels") or {})
    ]
