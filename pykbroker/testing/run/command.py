"""`pykbroker run`: start a stack, run a command against it, and stop the stack. `dev --compose` has no command."""

from __future__ import annotations

import gc
import os
import shlex
import sys
import threading
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.base.machine.files import DiskFiles
from pykbroker.base.processes.foreground import Outcome, run_in_foreground
from pykbroker.base.processes.ready_notification import print_status, report_ready
from pykbroker.base.processes.this_process import exit_code_queue, raise_open_files_limit
from pykbroker.config.data_directory import COMPOSE_MARKER, ignored_by_git, reject_for_compose
from pykbroker.config.paths import from_data_dir
from pykbroker.errors import ExitCode, StartError
from pykbroker.races.catalog import explain
from pykbroker.testing.cluster import inter_broker_settings
from pykbroker.testing.control_port.console_access import own_access
from pykbroker.testing.control_port.control import ControlPort
from pykbroker.testing.control_port.dev import (
    load_settings,
    read_environment,
    read_records_option,
)
from pykbroker.testing.docker.containers.spec import HOST, StackSpec, spec_of_options
from pykbroker.testing.docker.stack.running import Stack
from pykbroker.testing.docker.stack.setup import run_setup
from pykbroker.testing.kerberos_option import kerberos_security, write_client_files
from pykbroker.testing.run.application_variables import application_variables
from pykbroker.testing.security import Security
from pykbroker.tools.client.record_files.record_form import RecordForm
from pykbroker.tools.registry.settings import reject_security_variables

if TYPE_CHECKING:
    from pykbroker.testing.broker import Broker
    from pykbroker.testing.control_port.dev import OpenConsole
    from pykbroker.testing.docker.containers.planning.plan import Plan
    from pykbroker.testing.docker.stack.broker import StackBroker

BOOTSTRAP_VARIABLES = (
    "KAFKA_BOOTSTRAP_SERVERS",
    "SPRING_KAFKA_BOOTSTRAP_SERVERS",
    "PYKBROKER_BOOTSTRAP_SERVER",
)
REGISTRY_VARIABLE = "SCHEMA_REGISTRY_URL"
CONTROL_VARIABLE = "PYKBROKER_CONTROL_URL"
NOT_EXECUTABLE, NOT_FOUND = 126, 127  # as in a shell
INTERRUPTED = (129, 130, 131, 143, -1073741510)
"""The exit statuses after SIGHUP, SIGINT, SIGQUIT and SIGTERM, and after Ctrl-C on Windows (0xC000013A)."""


class RunPlan(NamedTuple):
    """The options of `pykbroker run`; see its help. A port of 0 is a free one, and None means that nothing is started."""

    command: Sequence[str]
    brokers: int = 1
    port: int | None = None
    schema_registry: int | None = None
    control: int | None = None
    exports: Sequence[str] = ()
    sets: Sequence[str] = ()
    config: str | None = None
    env_files: Sequence[str] = ()
    compose_files: Sequence[str] = ()
    profiles: Sequence[str] = ()
    services: Sequence[str] = ()
    skipped: Sequence[str] = ()
    image_families: Sequence[str] = ()
    docker: bool = False
    docker_socket: str | None = None
    ready_fd: int | None = None
    forward_to: str | None = None
    kerberos: str | None = None
    records: Sequence[str] = ()
    record_form: RecordForm = RecordForm()
    data_dir: str | None = None  # `dev --compose` sets these two.
    open_console: OpenConsole | None = None


def report(line: str, prefix: str = "pykbroker: ") -> None:
    """Write to standard error; standard output is the command's. Unlike the log, this waits if a pipe is full."""
    # Clients choose the names.
    printable = "".join(each if each.isprintable() else repr(each)[1:-1] for each in line)
    with suppress(OSError):
        if sys.stderr is not None:
            print(prefix + printable, file=sys.stderr, flush=True)


def run(plan: RunPlan) -> int:
    """Return the command's exit status. Without a command, serve until SIGTERM, Ctrl-C or SIGHUP.

    Raises:
        StartError: A service or the command could not start.
        KeyboardInterrupt: Ctrl-C ended the startup or the command.
    """
    if plan.docker:
        return _run_with_docker(plan)
    compose = _compose_plan(plan) if plan.compose_files else None
    spec, security = (compose.spec, Security()) if compose else _options_spec(plan)
    data = read_records_option(plan.records, plan.record_form)
    if plan.schema_registry is not None:
        spec.clusters[0].add_registry(plan.schema_registry)
    elif data is not None and data.has_schemas and not spec.clusters[0].registries:
        spec.clusters[0].add_registry(0)
    with ExitStack() as cleanup:
        cleanup.callback(security.hold_environment())
        data_dir = None
        if plan.data_dir is not None:
            (data_dir,) = from_data_dir(plan.data_dir).parents
            reject_for_compose(DiskFiles(), data_dir)
            cleanup.enter_context(ignored_by_git(DiskFiles(), data_dir))
        stack = Stack(spec, data_dir)
        cleanup.callback(stack.stop)
        if data_dir is not None:
            DiskFiles().atomic_write(os.path.join(data_dir, COMPOSE_MARKER), b"")
        if compose is not None:
            run_setup(compose, stack)
        first_broker = stack.brokers[spec.clusters[0].brokers[0].name]
        variables = dict.fromkeys((*BOOTSTRAP_VARIABLES, *plan.exports), stack.bootstrap_servers)
        if stack.registry_urls:
            variables[REGISTRY_VARIABLE] = stack.registry_urls.get("") or next(
                iter(stack.registry_urls.values())
            )
        if data is not None:
            from pykbroker.tools.registry.values.client import RegistryClient  # noqa: PLC0415

            registry = RegistryClient(variables[REGISTRY_VARIABLE]) if spec.clusters[0].registries else None
            data.load(first_broker, registry, is_persistent=data_dir is not None)
            stack.forget_activity()
        if security.uses_kerberos:
            exported, script = write_client_files(security, stack.bootstrap_servers)
            variables |= exported
            stack.addresses.append(("Kerberos variables", script))
        control = None
        if plan.control is not None:
            control = cleanup.enter_context(_open_control(stack, first_broker, plan.control))
            variables[CONTROL_VARIABLE] = control.url
        if plan.open_console is not None:
            access = own_access(first_broker, lambda: variables.get(REGISTRY_VARIABLE))
            if access is not None:
                url = plan.open_console(first_broker, control.pool if control else None, access)
                stack.addresses.append(("console", url))
        for broker in stack.brokers.values():
            broker.reset_races()
        gc.freeze()
        gc.enable()
        if not plan.command:
            return _serve(stack, plan)
        report_ready(plan.ready_fd, stack.bootstrap_servers)
        outcome = _run_command(plan.command, os.environ | variables)
        was_rejected = any(broker.has_rejected_clients for broker in stack.brokers.values())
    warning = _explain_no_client(stack.bootstrap_servers, outcome.status)
    was_used = stack.activity.has_clients or was_rejected or (control and control.pool.has_started_any)
    return _conclude(outcome, stack, None if was_used else warning)


def _explain_no_client(address: str, status: int) -> str:
    fix = "read KAFKA_BOOTSTRAP_SERVERS in your tests, or give them the address with --export NAME or --port"
    if status:
        # It may have crashed at startup, for a reason that has nothing to do with Kafka.
        return (
            f"the command failed before any client sent a request to {address};"
            f" if its error is about connecting to Kafka, {fix}"
        )
    return f"no client sent a request to {address}, so the command may have used another broker; {fix}"


def _run_with_docker(plan: RunPlan) -> int:
    from pykbroker.testing.docker.engine.session import OVERRIDING_VARIABLES, serve_docker  # noqa: PLC0415

    found = None
    if plan.forward_to is not None:
        from pykbroker.testing.docker.forwarding.discovery import check_engine, find_endpoint  # noqa: PLC0415

        found = check_engine(find_endpoint(plan.forward_to, os.environ))
    with ExitStack() as cleanup:
        session = cleanup.enter_context(
            serve_docker(plan.sets, plan.skipped, plan.image_families, plan.docker_socket)
        )
        if found is not None:
            from pykbroker.testing.docker.forwarding.routes import forwarding  # noqa: PLC0415

            cleanup.enter_context(forwarding(session, found))
        if plan.control is not None:
            from pykbroker.testing.docker.engine.brokers import open_control  # noqa: PLC0415

            session.variables[CONTROL_VARIABLE] = cleanup.enter_context(
                open_control(session.engine, plan.control)
            ).url
        gc.freeze()
        gc.enable()
        if not plan.command:
            return _serve_docker(session.variables, plan.ready_fd)
        report_ready(plan.ready_fd, session.variables["DOCKER_HOST"])
        inherited = {name: value for name, value in os.environ.items() if name not in OVERRIDING_VARIABLES}
        outcome = _run_command(plan.command, inherited | session.variables)
    warning = (
        "the command created no container, so it may have skipped its tests or used another engine; "
        "see `pykbroker manual docker`"
    )
    if outcome.status and (unmet := session.engine.unmet.lines()):
        report("the command or its containers asked for these things and did not get them:")
        for line in unmet:
            report(line, prefix="  ")
    return _conclude(
        outcome, session.stack, None if session.engine.created_count or outcome.status else warning
    )


def _run_command(command: Sequence[str], environ: Mapping[str, str]) -> Outcome:
    try:
        return run_in_foreground(command, environ, raise_open_files_limit)
    except OSError as error:
        if isinstance(error, FileNotFoundError):
            raise StartError(f"{command[0]}: command not found", NOT_FOUND) from None
        raise StartError(f"{command[0]}: {error.strerror}", NOT_EXECUTABLE) from None


def _conclude(outcome: Outcome, stack: Stack, warning: str | None) -> int:
    """Report what may explain the command's result, after the stack has stopped, and return its exit status."""
    status = outcome.status
    if outcome.left_processes and status not in INTERRUPTED:
        report("warning: killed the processes that the command left running")
    if warning and status not in INTERRUPTED:
        report(f"warning: {warning}")
    if status and (failed := stack.activity.failed_requests()):
        report(
            f"the command exited with status {status}; these requests got errors, which clients may have retried:"
        )
        for line in failed:
            report(line, prefix="  ")
    if status and stack.race_hits:
        report(
            "these requests saw the state from before a change, as they sometimes would on Kafka (`pykbroker manual races`):"
        )
        for line in explain(stack.race_hits):
            report(line, prefix="  ")
    if outcome.was_interrupted:
        raise KeyboardInterrupt
    return status


def _options_spec(plan: RunPlan) -> tuple[StackSpec, Security]:
    ignored = (*BOOTSTRAP_VARIABLES, *plan.exports, *application_variables(os.environ))
    environ = read_environment(plan.env_files, ignored)
    if plan.schema_registry is not None:
        reject_security_variables(environ, "pykbroker run")
    settings = load_settings(plan.config, environ, plan.sets, container_defaults=False)
    security = Security()
    if plan.kerberos is not None:
        security = kerberos_security(plan.kerberos, settings)
        listeners = {"listeners": f"{security.protocol}://{HOST}:0"}
        if plan.brokers > 1 or plan.schema_registry is not None:
            listeners = inter_broker_settings(security.protocol, 0)
        settings |= listeners | security.settings()
    return spec_of_options(settings, plan.brokers, plan.port), security


def _compose_plan(plan: RunPlan) -> Plan:
    from pykbroker.testing.docker.compose.document import load_project  # imports PyYAML  # noqa: PLC0415
    from pykbroker.testing.docker.compose.service import services_of  # noqa: PLC0415
    from pykbroker.testing.docker.containers.planning import omissions  # noqa: PLC0415
    from pykbroker.testing.docker.containers.planning.plan import Plan  # noqa: PLC0415
    from pykbroker.testing.docker.containers.planning.selection import select  # noqa: PLC0415

    project = load_project(plan.compose_files, os.environ, plan.env_files)
    services = services_of(project, plan.image_families)
    profiles = plan.profiles or project.variables.get("COMPOSE_PROFILES", "").split(",")
    selected = select(services, plan.services, profiles, plan.skipped)
    compose = Plan(selected, plan.sets)
    reasons = omissions.explain_skipped_brokers(services, selected, compose, plan.skipped)
    for line in (*omissions.describe_omissions(services, compose), *reasons):
        report(line)
    if not compose.spec.clusters:
        known = sorted({profile for each in services for profile in each.profiles})
        hint = f"; enable one of its profiles with --profile: {', '.join(known)}" if known else ""
        raise StartError(
            f"{plan.compose_files[0]} has no Kafka or Redpanda broker to start{hint}", ExitCode.CONFIG
        )
    return compose


def _open_control(stack: Stack, first_broker: StackBroker, port: int) -> ControlPort:
    """The control port addresses the first broker. If there are several, each is also available at /brokers/NAME."""
    control = ControlPort(first_broker, port)
    if len(stack.brokers) > 1:
        control.pool.permanent = stack.brokers
    stack.addresses.append(("control port", control.url))
    return control


def _serve(stack: Stack, plan: RunPlan) -> int:
    raise_open_files_limit()
    with exit_code_queue() as exit_codes:
        print_status(f"pykbroker is ready on {stack.bootstrap_servers}; data in {plan.data_dir or 'memory'}")
        width = max(len(name) for name, _ in stack.addresses)
        for name, address in stack.addresses:
            print_status(f"  {name:{width}}  {address}")
        report_ready(plan.ready_fd, stack.bootstrap_servers)

        def exit_when_it_ends(broker: Broker) -> None:
            broker.wait()
            exit_codes.put(1)

        for broker in stack.brokers.values():
            threading.Thread(target=exit_when_it_ends, args=(broker,), daemon=True).start()
        return exit_codes.get()


def _serve_docker(variables: Mapping[str, str], ready_fd: int | None) -> int:
    raise_open_files_limit()
    with exit_code_queue() as exit_codes:
        print_status("# pykbroker is ready to replace Docker; give your tests these variables")
        for name, value in variables.items():
            print_status(f"export {name}={shlex.quote(value)}")
        report_ready(ready_fd, variables["DOCKER_HOST"])
        return exit_codes.get()
