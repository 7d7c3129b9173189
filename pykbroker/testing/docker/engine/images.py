"""Decide what an image becomes, or reject it."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from enum import Enum
from fnmatch import fnmatchcase
from typing import NamedTuple

from pykbroker.base.web.web_server import HttpError
from pykbroker.testing.docker.containers.images.families import family_of
from pykbroker.testing.docker.containers.images.family import Family
from pykbroker.testing.docker.containers.images.names import parse_image, without_default_prefix
from pykbroker.testing.docker.containers.images.recognition import declared_image, role_of_image


class UnknownImage(HttpError):
    """pykbroker has no replacement for an image."""


class Kind(Enum):
    SERVICE = "a service of one of the image families"
    REAPER = "Ryuk, the cleanup container of Testcontainers"
    SKIPPED = "a container that does nothing, because of --skip"


class Image(NamedTuple):
    """An accepted image. `runs_as` differs from `name` if `--image-family` declares its family."""

    name: str
    kind: Kind
    runs_as: str

    @property
    def id(self) -> str:
        return f"sha256:{hashlib.sha256(self.name.encode(errors='replace')).hexdigest()}"

    @property
    def family(self) -> Family | None:
        return family_of(self.runs_as) if self.kind is Kind.SERVICE else None


class Images:
    """Every accepted image exists without being pulled. The list has those that clients have named.

    Args:
        skipped: The patterns of `--skip`. Each is compared with the image's name, with and without its tag and its path.
        families: The arguments of `--image-family`.
    """

    def __init__(self, skipped: Sequence[str], families: Sequence[str]) -> None:
        declared_image("", families)  # This rejects a malformed argument before any client needs it.
        self._skipped = skipped
        self._families = families
        self.by_id: dict[str, Image] = {}

    def inspect(self, reference: str) -> Image:
        """Like `get`, but a bare name such as `zookeeper` must have been used before.

        `docker inspect NAME` looks for an image if there is no such container, and scripts rely on its failure.
        """
        is_used = any(each.name == f"{reference}:latest" for each in [*self.by_id.values()])
        if not {*"/:"} & {*reference} and role_of_image(reference) and not is_used:
            raise HttpError(404, f"No such image: {reference}:latest")
        return self.get(reference, status=404)

    def get(self, reference: str, status: int = 403) -> Image:
        """Return the image with this name or ID, or raise HttpError with `status`. Clients do not retry after a 403."""
        image = self.classify(reference, status)
        return self.by_id.setdefault(image.id, image)

    def classify(self, reference: str, status: int = 403) -> Image:
        """Like `get`, but without adding the image to the list."""
        if image := self.by_id.get(reference) or self.by_id.get(f"sha256:{reference}"):
            return image
        parsed = parse_image(reference)
        name, short_name = str(parsed), parsed.name
        spellings = [*parsed.spellings, short_name, f"{short_name}:{parsed.tag}"]
        runs_as = declared_image(reference, self._families)
        is_known = role_of_image(runs_as) is not None
        patterns = [without_default_prefix(each) for each in self._skipped if each != "*" or not is_known]
        if short_name == "ryuk":
            kind = Kind.REAPER
        elif any(fnmatchcase(each, pattern) for each in spellings for pattern in patterns):
            kind = Kind.SKIPPED
        elif is_known:
            kind = Kind.SERVICE
        else:
            raise UnknownImage(
                status,
                f"pykbroker cannot run the image {reference}: it is not Docker, and replaces only Kafka, Redpanda, "
                "ZooKeeper and Schema Registry images. Add --forward-to to `pykbroker run --docker` to run it in Docker, "
                f"`--skip {short_name}` if the tests do not need it, or --image-family if it is built on one of those",
            )
        return Image(name, kind, runs_as)
