"""Recognize what a service runs, also if its image belongs to no known family."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from pykbroker.base.text.files import read_text
from pykbroker.errors import ExitCode, StartError
from pykbroker.testing.docker.containers.images.families import FAMILIES, STRIMZI, family_of
from pykbroker.testing.docker.containers.images.family import Role
from pykbroker.testing.docker.containers.images.names import parse_image, without_default_prefix

if TYPE_CHECKING:
    from pykbroker.testing.docker.containers.service import Service

IMAGE_NAMES = {"kafka": Role.KAFKA, "kafka-native": Role.KAFKA, "schema-registry": Role.REGISTRY}
"""The names that identify an image of an unknown publisher."""
SERVER_VARIABLES = {
    Role.KAFKA: re.compile(
        r"KAFKA_(CFG_)?(ADVERTISED_LISTENERS|ADVERTISED_HOST_NAME|LISTENERS|PROCESS_ROLES)"
    ),
    Role.REGISTRY: re.compile(r"SCHEMA_REGISTRY_KAFKASTORE_(BOOTSTRAP_SERVERS|CONNECTION_URL)"),
    Role.ZOOKEEPER: re.compile(r"ZOOKEEPER_CLIENT_PORT|ZOO_MY_ID"),
}
"""Variables that only a server has. They identify an image that has another name or is built from a Dockerfile."""
BROKER_SETTING = re.compile(r"^\s*(broker\.id|process\.roles|zookeeper\.connect)\s*=", re.MULTILINE)
OTHER_PRODUCTS = re.compile(r"connect|rest|ksql|control-center|-ui|manager|exporter|kafdrop|akhq|cat$")


def role_of_image(image: str) -> Role | None:
    """Return what an image is for, if its name alone shows that."""
    family = family_of(image)
    return family.role if family else IMAGE_NAMES.get(parse_image(image).name)


def role_of(service: Service) -> Role | None:
    """Return what the service's image is for. Its command may still run something else."""
    name = parse_image(service.image).name
    role = role_of_image(service.image)
    if role is None:
        if OTHER_PRODUCTS.search(name):
            return None
        if "kafka-server-start" in " ".join(service.command) or (
            service.ports and broker_properties(service)
        ):
            return Role.KAFKA
        return next((each for each in SERVER_VARIABLES if has_server_variables(service, each)), None)
    if service.is_built and not (service.command or service.ports or has_server_variables(service, role)):
        return None  # it only builds on the image's tools
    return role


def broker_properties(service: Service) -> str | None:
    """Return the path of a broker's server.properties that is mounted by itself into an unknown image."""
    for path, source in service.files.mounts.items():
        if path.endswith("/server.properties") and source and os.path.isfile(source):
            with suppress(StartError):  # Reading through `service.files` would mark the file as applied.
                if BROKER_SETTING.search(read_text(source, "volumes", errors="replace")):
                    return path
    return None


def has_server_variables(service: Service, role: Role) -> bool:
    return role in SERVER_VARIABLES and any(map(SERVER_VARIABLES[role].fullmatch, service.environment))


def declared_image(image: str, declarations: Sequence[str], service: str = "") -> str:
    """Return an image of the family that `--image-family` declares for an image or a service, or else `image`.

    Args:
        declarations: Each is NAME=FAMILY[:TAG]. NAME is the service, or the image with or without its tag.

    Raises:
        StartError: A declaration is malformed.
    """
    families = {each.name: each for each in FAMILIES}
    own_tag = parse_image(image).tag
    names = {service, *parse_image(image).spellings}
    result = image
    for declaration in declarations:
        name, _, value = declaration.partition("=")
        family, _, tag = value.partition(":")
        if not name or family not in families:
            raise StartError(
                f"--image-family {declaration}: expected IMAGE=FAMILY[:TAG]; the families are {', '.join(families)}",
                ExitCode.USAGE,
            )
        if without_default_prefix(name) in names:
            is_version = families[family] is STRIMZI and tag and "kafka-" not in tag
            result = f"{families[family].example}:{'latest-kafka-' if is_version else ''}{tag or own_tag}"
    return result
