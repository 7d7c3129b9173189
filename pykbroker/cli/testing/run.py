"""`pykbroker run`: the command-line options. pykbroker/testing/run/command.py does the work."""

from __future__ import annotations

import gc

import click

from pykbroker.base import program_log
from pykbroker.base.machine.unix_sockets import HAS_UNIX_SOCKETS
from pykbroker.base.processes.foreground import exit_by_interrupt
from pykbroker.base.program_log import LEVELS
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.options import argument, flag, integer_range, option, options
from pykbroker.cli.common.server_options import (
    COMPOSE,
    EMULATE,
    IMAGE_FAMILIES,
    KERBEROS,
    PROFILES,
    RACES,
    READY_FD,
    SERVICES,
    reject_with_compose,
    with_emulation,
)
from pykbroker.cli.testing.records_options import RecordsOptions
from pykbroker.testing.run import command as running

PORT = integer_range(0, 65535)


@command(
    "pykbroker run -- go test ./...",
    "pykbroker run --brokers 3 --schema-registry -- mvn test",
    "pykbroker run --compose docker-compose.yml -- npm test",
    "pykbroker run --docker -- mvn test",
    "pykbroker run --docker --forward-to -- mvn verify",
    context_settings={"allow_interspersed_args": False},
)
def run(
    command_line: tuple[str, ...] = argument("[-- COMMAND...]"),
    brokers: int | None = option("N", "Start a cluster of N brokers. [1]", minimum=1, maximum=99),
    port: int | None = option(
        "PORT",
        "Port of the first broker; other brokers take the next ports. [from `listeners`, or a free port]",
        type=PORT,
    ),
    schema_registry: int | None = option(
        "[PORT]",
        "Start a schema registry and export SCHEMA_REGISTRY_URL. Without PORT, at a free port.",
        bare_value="0",
        type=PORT,
    ),
    control: int | None = option(
        "[PORT]",
        "Open the HTTP control port for fault injection and export PYKBROKER_CONTROL_URL. Without PORT, at a free port.",
        bare_value="0",
        type=PORT,
    ),
    exports: tuple[str, ...] = option(
        "--export NAME", "Also export the brokers' address as this environment variable."
    ),
    loading: RecordsOptions = options(RecordsOptions),
    emulate: str | None = EMULATE,
    races: bool = RACES,
    kerberos: str | None = KERBEROS,
    sets: tuple[str, ...] = option("--set NAME=VALUE", "Set a Kafka setting on every broker."),
    config: str | None = option("FILE", "Read broker settings from a server.properties."),
    env_files: tuple[str, ...] = option(
        "--env-file FILE", "Read KAFKA_* settings from this file; with --compose, read it instead of .env."
    ),
    compose_files: tuple[str, ...] = COMPOSE,
    profiles: tuple[str, ...] = PROFILES,
    services: tuple[str, ...] = SERVICES,
    skipped: tuple[str, ...] = option(
        "--skip NAME", "Do not start this service; with --docker, run nothing for this image."
    ),
    image_families: tuple[str, ...] = IMAGE_FAMILIES,
    docker: bool = flag(
        "Act as a Docker engine for Testcontainers, `docker` and `docker compose`, which then start the brokers."
    ),
    docker_socket: str | None = option("PATH", "The socket of --docker. [in a temporary directory]"),
    forward_to: str | None = option(
        "[ENDPOINT]",
        "With --docker, run all other images in this Docker engine. Without ENDPOINT, in the one that `docker` uses.",
        bare_value="",
    ),
    ready_fd: int | None = READY_FD,
    log_level: str = option("LEVEL", shown_default="warning", choices=LEVELS),
) -> int:
    """Run your tests against temporary brokers.

    The command finds the brokers in KAFKA_BOOTSTRAP_SERVERS and SPRING_KAFKA_BOOTSTRAP_SERVERS. Its exit status becomes
    that of pykbroker. Without a command, the brokers run until Ctrl-C. See `pykbroker manual replace-docker`.
    """
    if docker:
        if not HAS_UNIX_SOCKETS:
            raise click.UsageError("--docker is not supported on Windows; use WSL, or --compose FILE.")
        given = {
            "--brokers": brokers,
            "--port": port,
            "--schema-registry": schema_registry,
            "--kerberos": kerberos,
        }
        given_text = {
            "--config": config,
            "--export": exports,
            "--records": loading.records,
            "--env-file": env_files,
            "--compose": compose_files,
        }
        for name, each in {**given, **given_text, "--profile": profiles, "--service": services}.items():
            if each not in (None, ()):
                raise click.UsageError(
                    f"{name} cannot be used with --docker, because the command starts the brokers."
                )
    elif docker_socket is not None:
        raise click.UsageError("--docker-socket needs --docker.")
    elif forward_to is not None:
        raise click.UsageError("--forward-to needs --docker.")
    elif compose_files:
        reject_with_compose(
            {"--brokers": brokers, "--port": port, "--config": config, "--kerberos": kerberos}
        )
    elif profiles or services:
        raise click.UsageError("--profile and --service need --compose FILE.")
    elif skipped or image_families:
        raise click.UsageError("--skip and --image-family need --compose FILE or --docker.")
    for name in exports:
        if not name or "=" in name:
            raise click.UsageError(
                f"--export takes the name of a variable, such as KAFKA_BROKERS, not {name!r}."
            )
    gc.disable()  # until the brokers are ready, as in `serve`
    program_log.configure(log_level)
    plan = running.RunPlan(
        command_line,
        brokers=brokers or 1,
        port=port,
        schema_registry=schema_registry,
        control=control,
        exports=exports,
        sets=with_emulation(sets, emulate, races),
        config=config,
        env_files=env_files,
        compose_files=compose_files,
        profiles=profiles,
        services=services,
        skipped=skipped,
        image_families=image_families,
        docker=docker,
        docker_socket=docker_socket,
        forward_to=forward_to,
        ready_fd=ready_fd,
        kerberos=kerberos,
        records=loading.records,
        record_form=loading.form(),
    )
    try:
        return running.run(plan)
    except KeyboardInterrupt:
        exit_by_interrupt()
