"""Lists what a compose file has and its plan leaves out, and explains each service that looks like a broker."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence

from pykbroker.testing.docker.containers.images.family import Role
from pykbroker.testing.docker.containers.images.names import parse_image
from pykbroker.testing.docker.containers.images.recognition import OTHER_PRODUCTS, role_of, role_of_image
from pykbroker.testing.docker.containers.planning.plan import Plan
from pykbroker.testing.docker.containers.planning.selection import KAFKA_PORT
from pykbroker.testing.docker.containers.planning.setup_commands import uses_kafka_tools
from pykbroker.testing.docker.containers.planning.start_command import StartCommand
from pykbroker.testing.docker.containers.service import Service

BROKER_ROLES = (Role.KAFKA, Role.REDPANDA)
BROKER_NAME = re.compile(r"(.*[-_])?(kafka|redpanda)([-_]?(broker|server|kraft))?[-_]?\d*")


def describe_omissions(services: Sequence[Service], plan: Plan) -> list[str]:
    """Return lines that list the services that are not started and the published ports that stay closed."""
    applied = [service.name for service, command in plan.commands if command.has_setup and service.family]
    others = [each.name for each in services if each.name not in (*plan.servers, *applied)]
    lists = {"services not started": others, "published ports not opened": plan.closed_ports}
    return [f"{title}: {', '.join(items)}" for title, items in lists.items() if items]


def explain_skipped_brokers(
    services: Sequence[Service], selected: Sequence[Service], plan: Plan, skipped: Collection[str]
) -> Iterator[str]:
    """Yield the reason and a way out for each service that looks like a broker and is not started.

    Args:
        skipped: The services that the user has left out, which need no explanation.
    """
    commands = {service.name: command for service, command in plan.commands}
    for each in services:
        if each.name in plan.servers or each.name in skipped or not looks_like_broker(each):
            continue
        if any(each is other for other in selected):
            reason = _explain_selected(each, commands.get(each.name))
        elif not each.replicas:
            reason = "it has 0 replicas; set deploy.replicas to 1 in a second --compose file"
        elif each.profiles:
            reason = f"its profile is not enabled; add --profile {each.profiles[0]} or --service {each.name}"
        else:
            reason = f"--service does not select it; add --service {each.name}"
        if reason is not None:
            yield f"{each.name}: not started, because {reason}"


def looks_like_broker(service: Service) -> bool:
    if (role := role_of(service) or role_of_image(service.image)) is not None:
        return role in BROKER_ROLES
    image = parse_image(service.image).name
    is_named = any(BROKER_NAME.fullmatch(name.lower()) for name in (service.name, image))
    return is_named and not OTHER_PRODUCTS.search(image)


def _explain_selected(service: Service, command: StartCommand | None) -> str | None:
    """Return None for a service that only sets up the cluster, or about which the plan has already warned."""
    declare = f"--image-family {service.name}=FAMILY"
    if command is None:
        if KAFKA_PORT in service.ports:
            return None
        if role_of_image(service.image):
            return "it is built on a broker's image, but has no ports and no listeners; publish its port if it is a broker"
        return f"{service.image or 'its image'} is unknown; if it runs a broker, use {declare}"
    is_understood = command.unsupported is None and not command.exit_status
    if not service.ports and (uses_kafka_tools(service) or (command.has_setup and is_understood)):
        return None
    key = service.command_key
    fix = f"remove that key in a second --compose file (`{key}: !reset null`)"
    fix += "" if service.family else f", or name the family of its image with {declare}"
    return f"of its {key}: {command.explain_no_server()}; if it is a broker, {fix}"
