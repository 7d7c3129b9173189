"""Apply the setup commands of a compose file to its running stack."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from functools import partial

from pykbroker.testing.docker.containers.images.family import Role
from pykbroker.testing.docker.containers.planning.clusters import ZOOKEEPER_CONNECT, ZOOKEEPER_PORT
from pykbroker.testing.docker.containers.planning.plan import Plan
from pykbroker.testing.docker.containers.planning.server import Server
from pykbroker.testing.docker.containers.planning.setup_commands import (
    SetupFailure,
    SetupSystem,
    command_texts,
)
from pykbroker.testing.docker.containers.programs import Endpoint, Network
from pykbroker.testing.docker.containers.service import Hook, Service
from pykbroker.testing.docker.containers.spec import errors_of_service
from pykbroker.testing.docker.stack.running import Stack

DOCKER_HOST_NAMES = ("host.docker.internal", "172.17.0.1")
CHANGES = re.compile(r"\b(create|alter|add)\b")
WAY_OUT = "if your tests need it, do it in their own setup, or change the script in a second --compose file"


def run_setup(plan: Plan, stack: Stack) -> None:
    """Run each service's command and hooks in dependency order, and log what was not applied.

    Raises:
        StartError: A command that changes the cluster was not applied.
    """
    may_repeat = stack.data_dir is not None
    for service, command in plan.commands:
        _start_late_registries(plan, stack, service.dependencies)
        network = partial(_endpoints, plan, stack, service)
        failures = [(service.command_key, each) for each in command.finish(network, may_repeat=may_repeat)]
        for hook in service.hooks:
            failures += [(hook.key, each) for each in _run_hook(service, hook, network, may_repeat)]
        for key, failure in failures:
            if failure.is_fatal:
                service.report.error(
                    key, f"{failure.message}; change the command, or leave out the service with --skip"
                )
            else:
                service.report.warn(key, failure.message)
        if failures and not service.report.errors:
            key, message = service.report.warnings.pop()
            service.report.warn(key, f"{message}; {WAY_OUT}")
        with errors_of_service(service.name):
            service.report.flush(service.name)
    _start_late_registries(plan, stack, plan.servers)
    stack.forget_activity()


def _start_late_registries(plan: Plan, stack: Stack, names: Collection[str]) -> None:
    for cluster, registry in plan.late_registries:
        if registry.name in names and registry.name not in stack.registry_urls:
            count = len(cluster.registries) + sum(each is cluster for each, _ in plan.late_registries)
            brokers = [stack.brokers[broker.name] for broker in cluster.brokers]
            stack.add_registry(registry, brokers, is_alone=count == 1)


def _run_hook(service: Service, hook: Hook, network: Network, may_repeat: bool) -> list[SetupFailure]:
    if hook.key == "healthcheck" and not any(map(CHANGES.search, command_texts(service, hook.argv))):
        return []  # most health checks only read
    system = SetupSystem(service, service.files, network, may_repeat=may_repeat)
    system.apply(hook.argv, service.environment | hook.environment, hook.working_dir)
    return system.failures


def _endpoints(plan: Plan, stack: Stack, caller: Service) -> list[Endpoint]:
    found = []
    for server in plan.servers.values():
        service = server.service
        are_both_on_host = service.uses_host_network and caller.uses_host_network
        shares_network = service.ports is caller.ports or are_both_on_host
        for endpoint in _endpoints_of(server, plan, stack):
            found.append(endpoint._replace(is_own=shares_network))
            found += [
                endpoint._replace(
                    hostnames=DOCKER_HOST_NAMES, container_port=port, is_own=caller.uses_host_network
                )
                for port in service.host_ports(endpoint.container_port)
            ]
    return found


def _endpoints_of(server: Server, plan: Plan, stack: Stack) -> Iterator[Endpoint]:
    name = server.service.name
    ports = server.ports.container_ports
    endpoint = partial(Endpoint, server.service.hostnames, is_own=False)
    broker = stack.brokers.get(name)
    if broker is not None:
        for listener in broker.listeners:
            if listener.name in ports:
                yield endpoint(ports[listener.name], "kafka", listener.port, broker)
    if name in stack.registry_urls:
        registry_port = int(stack.registry_urls[name].rpartition(":")[2])
        yield endpoint(ports.get("registry", 8081), "registry", registry_port, None)
    if server.role is Role.ZOOKEEPER:
        users = (
            stack.brokers.get(other) for other, each in plan.servers.items() if each.store is server.store
        )
        first_broker = next(filter(None, users), None)
        yield endpoint(ports.get("zookeeper", ZOOKEEPER_PORT), "zookeeper", 0, first_broker)
    elif server.node and server.node.settings.get(ZOOKEEPER_CONNECT):
        # It may run ZooKeeper in its own container.
        yield endpoint(server.zookeeper_port, "zookeeper", 0, broker)
