"""Normalize the name of an image, so that `kafka` and `docker.io/library/kafka:latest` are equal."""

from __future__ import annotations

import re
from typing import NamedTuple

DEFAULT_PREFIX = re.compile(r"^((index\.)?docker\.io/)?(library/(?=[^/]+$))?")


class ImageName(NamedTuple):
    """An image reference. `repository` is in the short form that `docker images` shows."""

    repository: str
    tag: str
    digest: str

    def __str__(self) -> str:
        return f"{self.repository}:{self.tag}{self.digest and f'@{self.digest}'}"

    @property
    def name(self) -> str:
        return self.repository.rpartition("/")[2]

    @property
    def publisher(self) -> str:
        """The path component before the name. A mirror usually keeps it."""
        return ("", *self.repository.split("/"))[-2]

    @property
    def spellings(self) -> list[str]:
        """The ways in which an option can name it, once `without_default_prefix` has been applied to the option."""
        return [str(self), f"{self.repository}:{self.tag}", self.repository]


def without_default_prefix(reference: str) -> str:
    """Remove Docker's default registry and namespace from a reference or a pattern."""
    return DEFAULT_PREFIX.sub("", reference)


def parse_image(reference: str) -> ImageName:
    tagged, _, digest = without_default_prefix(reference).partition("@")
    path, slash, last = tagged.rpartition("/")
    name, _, tag = last.partition(":")
    return ImageName((path + slash + name).lower(), tag or "latest", digest)
