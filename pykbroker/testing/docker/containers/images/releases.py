"""Find the release of Apache Kafka or of Confluent's Schema Registry that an image contains."""

from __future__ import annotations

import re

from pykbroker.config.emulation import recordings
from pykbroker.testing.docker.containers.images import families
from pykbroker.testing.docker.containers.images.families import family_of
from pykbroker.testing.docker.containers.images.family import Release, Role
from pykbroker.testing.docker.containers.images.names import parse_image

LAST_WITH_ZOOKEEPER = (3, 9)
LAST_MINOR = 99
"""Stands for the newest minor release, in a tag that gives only the major release."""


def kafka_release(image: str, uses_zookeeper: bool) -> Release | None:
    """Return the Kafka release in an image, or None if the image does not state it."""
    family, tag = family_of(image), parse_image(image).tag
    if embedded := re.search(r"kafka-(\d+)\.(\d+)", tag):  # Strimzi: 0.40.0-kafka-3.7.0
        return int(embedded[1]), int(embedded[2])
    if family is None or family.role is not Role.KAFKA or family is families.STRIMZI:
        return None
    newest = family.latest or supported_releases()[-1]
    # wurstmeister puts Scala's version first: 2.13-2.8.1
    version = _version(re.sub(r"^2\.\d\d-(?=\d)", "", tag) if family is families.WURSTMEISTER else tag)
    if version is None:
        # A file with ZooKeeper was written when `latest` still supported it.
        return min(newest, LAST_WITH_ZOOKEEPER) if uses_zookeeper else newest
    if family is families.DEBEZIUM:
        return max(kafka for first, kafka in families.DEBEZIUM_RELEASES.items() if first <= version)
    major, minor = version
    if family in (families.CONFLUENT, families.CONFLUENT_LOCAL):
        if major < 7:  # 5.0 to 5.5 contain Kafka 2.0 to 2.5, and 6.0 to 6.2 contain 2.6 to 2.8
            return (2, min(minor + 6 * (major - 5), 8)) if major >= 5 else (1, 0)
        major -= 4
    if minor != LAST_MINOR:
        return major, minor
    return min(max((each for each in supported_releases() if each[0] == major), default=(major, 0)), newest)


def registry_release(image: str) -> Release | None:
    """Return the Confluent Platform release of a Schema Registry image, or None if its tag does not state it."""
    return _version(parse_image(image).tag) if family_of(image) else None


def _version(tag: str) -> Release | None:
    found = re.match(r"(\d{1,4})(?:\.(\d{1,4}))?(?!\w)", tag)
    return None if found is None else (int(found[1]), int(found[2] or LAST_MINOR))


def supported_releases() -> list[Release]:
    """Return the releases that can be emulated, oldest first."""
    return [(int(major), int(minor)) for major, minor in (each.split(".") for each in recordings())]


def nearest_supported(release: Release) -> Release:
    releases = supported_releases()
    return max((each for each in releases if each <= release), default=releases[0])
