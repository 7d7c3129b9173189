"""`pykbroker dev`: the command-line options and the web console. pykbroker/testing/control_port/dev.py runs the broker."""

from __future__ import annotations

import gc
from functools import cache, partial
from typing import TYPE_CHECKING

import click

from pykbroker.base import program_log
from pykbroker.base.machine.localhost import LOCALHOST
from pykbroker.base.program_log import LEVELS
from pykbroker.base.text.addresses import parse_host_port
from pykbroker.cli.common.command_tree import command
from pykbroker.cli.common.options import integer_range, option, options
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
from pykbroker.errors import StartError
from pykbroker.testing.broker import HOST
from pykbroker.testing.control_port.dev import DevPlan, run
from pykbroker.tools.console.listener import DEFAULT_PORT, ConsoleListener

if TYPE_CHECKING:
    from pykbroker.testing.broker import Broker
    from pykbroker.testing.control_port.broker_pool import BrokerPool
    from pykbroker.testing.control_port.console_access import ConsoleAccess
    from pykbroker.tools.console.routes import ConsoleApi

PORT = integer_range(0, 65535)


def validate_address(context: click.Context, parameter: click.Parameter, value: str | None) -> str | None:
    try:
        parse_host_port(value or "0", host=LOCALHOST)
    except ValueError as error:
        raise click.BadParameter(f"{value}: {error}") from None
    return value


@command(
    "pykbroker dev",
    "pykbroker dev --control",
    "pykbroker dev --records orders=orders.jsonl",
    "pykbroker dev --compose docker-compose.yml --data-dir kafka-data",
    "pykbroker dev --set num.partitions=3",
)
def dev(
    port: int | None = option(
        "PORT", "Port for clients; 0 picks a free one. [from `listeners`, or 9092]", type=PORT
    ),
    control: str | None = option(
        "[[HOST:]PORT]",
        "Open the HTTP control port for fault injection; without a value, at 9090. It has no authentication."
        " [off]",
        bare_value="9090",
        callback=validate_address,
    ),
    console: str | None = option(
        "[HOST:]PORT",
        "Address of the web console (`pykbroker manual console`). [8092, or a free port if that is in use]",
        callback=validate_address,
    ),
    schema_registry: str | None = option(
        "[[HOST:]PORT]",
        "Start a schema registry (`pykbroker manual registry`); without a value, at 8081. [off]",
        bare_value="8081",
        callback=validate_address,
    ),
    data_dir: str | None = option("DIR", "Store the data in this directory instead of in memory."),
    loading: RecordsOptions = options(RecordsOptions),
    sets: tuple[str, ...] = option("--set NAME=VALUE", "Set a Kafka setting."),
    config: str | None = option("FILE", "Read settings from a server.properties."),
    env_files: tuple[str, ...] = option(
        "--env-file FILE", "Read KAFKA_* settings from this file; with --compose, read it instead of .env."
    ),
    compose_files: tuple[str, ...] = COMPOSE,
    profiles: tuple[str, ...] = PROFILES,
    services: tuple[str, ...] = SERVICES,
    skipped: tuple[str, ...] = option("--skip NAME", "Do not start this service."),
    image_families: tuple[str, ...] = IMAGE_FAMILIES,
    emulate: str | None = EMULATE,
    races: bool = RACES,
    kerberos: str | None = KERBEROS,
    ready_fd: int | None = READY_FD,
    log_level: str = option("LEVEL", shown_default="warning", choices=LEVELS),
) -> int:
    """Run an in-memory broker for development and tests.

    With --control, `pykbroker fault` can inject faults into it.
    """
    if compose_files:
        reject_with_compose({"--port": port, "--config": config, "--kerberos": kerberos})
    elif profiles or services or skipped or image_families:
        raise click.UsageError("--profile, --service, --skip and --image-family need --compose FILE.")

    gc.disable()  # until the broker is ready, as in `serve`
    program_log.configure(log_level)
    sets = with_emulation(sets, emulate, races)
    if compose_files:
        from pykbroker.testing.run import command as running  # noqa: PLC0415

        compose_plan = running.RunPlan(
            command=(),
            schema_registry=loopback_port("--schema-registry", schema_registry),
            control=loopback_port("--control", control),
            sets=sets,
            env_files=env_files,
            compose_files=compose_files,
            profiles=profiles,
            services=services,
            skipped=skipped,
            image_families=image_families,
            ready_fd=ready_fd,
            records=loading.records,
            record_form=loading.form(),
            data_dir=data_dir,
            open_console=partial(open_console, console),
        )
        return running.run(compose_plan)
    plan = DevPlan(
        port,
        control,
        sets,
        data_dir,
        ready_fd,
        schema_registry,
        config,
        env_files,
        kerberos,
        loading.records,
        loading.form(),
    )
    return run(plan, partial(open_console, console))


def loopback_port(name: str, address: str | None) -> int | None:
    if address is None:
        return None
    host, port = parse_host_port(address, host=LOCALHOST)
    if host not in (LOCALHOST, HOST):
        raise click.UsageError(
            f"with --compose, {name} takes only a port, because all services listen on loopback."
        )
    return port


def open_console(address: str | None, broker: Broker, pool: BrokerPool | None, access: ConsoleAccess) -> str:
    """Open the console's port and return its URL. The console itself is imported at the first request."""

    @cache
    def create_backend() -> ConsoleApi:
        from pykbroker.tools.client.settings import ClientSettings  # noqa: PLC0415
        from pykbroker.tools.console.client_pool import ClientPool  # noqa: PLC0415
        from pykbroker.tools.console.routes import ConsoleApi  # noqa: PLC0415

        schemas = None
        if (registry_url := access.registry_url()) is not None:
            from pykbroker.tools.registry.values.client import RegistryClient  # noqa: PLC0415

            schemas = RegistryClient(registry_url)
        clusters = ClientPool(access.bootstrap_servers, ClientSettings(access.client_settings()))
        return ConsoleApi(clusters, broker.requests, may_write=True, additional_brokers=pool, schemas=schemas)

    # The console shows what authenticated clients have sent, so it then requires a token.
    entrance = partial(
        ConsoleListener, requires_token=any(each.protocol != "PLAINTEXT" for each in broker.listeners)
    )
    if address is not None:
        host, port = parse_host_port(address, host=LOCALHOST)
        return entrance(create_backend, port, host or LOCALHOST).url
    try:
        return entrance(create_backend, DEFAULT_PORT).url
    except StartError:
        return entrance(create_backend, 0).url
