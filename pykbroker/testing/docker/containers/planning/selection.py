"""Choose the services to start, and check that each can be started."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from graphlib import CycleError, TopologicalSorter

from pykbroker.errors import ExitCode, StartError
from pykbroker.testing.docker.containers.images.family import Role
from pykbroker.testing.docker.containers.images.recognition import has_server_variables
from pykbroker.testing.docker.containers.planning.start_command import StartCommand
from pykbroker.testing.docker.containers.report import Report
from pykbroker.testing.docker.containers.service import Service

KAFKA_PORT = 9092


def select(
    services: Sequence[Service], names: Collection[str], profiles: Collection[str], skipped: Collection[str]
) -> list[Service]:
    """Return what `docker compose --profile PROFILE up NAMES` would start, without `skipped`.

    Raises:
        StartError: A name matches no service.
    """
    by_name = {each.name: each for each in services}
    for name in (*names, *skipped):
        if name not in by_name:
            raise StartError(
                f"there is no service {name}; the services are {', '.join(by_name)}", ExitCode.USAGE
            )
    active = [each.name for each in services if not each.profiles or {"*", *each.profiles} & {*profiles}]
    pending, chosen = [*(names or active)], set()
    while pending:
        if (name := pending.pop()) in by_name and name not in chosen and name not in skipped:
            chosen.add(name)
            disabled = by_name[name].optional_dependencies - {*active}
            pending += [each for each in by_name[name].dependencies if each not in disabled]
    return [each for each in services if each.name in chosen and each.replicas]


def in_dependency_order(services: Sequence[Service]) -> list[Service]:
    """Return the services so that each follows those that it depends on. With a cycle, they keep their order."""
    by_name = {each.name: each for each in services}
    try:
        order = TopologicalSorter({each.name: each.dependencies for each in services}).static_order()
        return [by_name[name] for name in order if name in by_name]
    except CycleError:
        return [*services]


def warn_if_possible_broker(service: Service) -> None:
    """Explain why a service that is not recognized as a server, but might be one, is not started."""
    report = Report([each for each in service.report.errors if each.key in ("image", "extends")])
    if KAFKA_PORT in service.ports:
        report.warn(
            "image",
            f"not started, because {service.image or 'the image'} is unknown; if it runs a broker, use --image-family",
        )
    report.flush(service.name)


def is_helper(service: Service, role: Role, command: StartCommand) -> bool:
    """Return whether the service only uses the tools of a server's image, for example to create topics."""
    return not command.starts_server and not (service.ports and has_server_variables(service, role))


def check_server(service: Service, role: Role, command: StartCommand) -> None:
    """Log the warnings about a server that is to be started.

    Raises:
        StartError: The server's report contains an error.
    """
    report, unset = service.report, ", ".join(service.unset_variables)
    if service.replicas > 1:
        report.error("deploy.replicas", "more than 1 is not supported; define one service for each node")
    if report.errors:
        raise StartError(f"{report.errors[0]}{unset and f' (unset variables: {unset})'}", ExitCode.CONFIG)
    command.require_supported(service)
    if unset:
        report.warn(unset, "not set, so empty values are used")
    if service.family is None:
        report.warn(
            "image",
            f"starting {service.image or 'it'} as {role.value}, without the files and settings inside the image; "
            "if it is based on a known image, use --image-family",
        )
    report.flush(service.name)
