"""The options of `serve`, several of which the other commands that run a server share."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import click

from pykbroker.cli.common.options import Options, declarations, flag, option

READY_FD = option("N", "When ready, write HOST:PORT and a newline to this file descriptor.", minimum=0)
EMULATE = option(
    "VERSION", "Behave like this Apache Kafka release, such as 3.9 (`pykbroker manual emulation`)."
)
KERBEROS = option(
    "[USER,...]",
    "Require Kerberos, with a private KDC that has these users. Without USER, one named tester.",
    bare_value="tester",
)
COMPOSE = option(
    "--compose FILE",
    "Start the Kafka, ZooKeeper, Schema Registry and Redpanda services of a compose file. Repeat it to merge files.",
)
PROFILES = option("--profile NAME", "Enable a profile of the compose file.")
SERVICES = option("--service NAME", "Start only this service and its dependencies.")
IMAGE_FAMILIES = option(
    "--image-family IMAGE=FAMILY[:TAG]",
    "Treat an image or a service like a known image, such as corp/kafka=confluent:7.6.",
)
RACES = flag(
    "For tests: make Kafka's races happen every time, to find missing waits (`pykbroker manual races`)."
)


class ServeOptions(Options):
    """The options of `serve`. Those that were not given are None."""

    listen: str | None = option(
        "HOST:PORT",
        "Address to listen on, or SSL://HOST:PORT for TLS; port 0 picks a free one. [127.0.0.1:9092]",
    )
    data_dir: str | None = option(
        "DIR", "The data directory: logs are in DIR/log, and metadata in DIR/zk. [./pykbroker-data]"
    )
    broker_id: str | None = option("N", "The broker ID. [0]")
    config: str | None = option("FILE", "Read settings from a server.properties.")
    set: tuple[str, ...] = option("NAME=VALUE", "Set a Kafka setting; may be repeated.")
    emulate: str | None = EMULATE
    races: bool = RACES
    zookeeper: str | None = option(
        "HOST:PORT[,...]",
        "Join the cluster whose metadata is in these ZooKeeper servers (zookeeper.connect).",
    )
    zookeeper_listen: str | None = option(
        "HOST:PORT", "Also serve the broker's metadata to ZooKeeper clients at this address."
    )
    metrics: str | None = option(
        "[HOST:]PORT",
        "Serve /metrics, /ready and /live; without a host, on loopback, and without a value, at 9308. [off]",
        bare_value="9308",
    )
    schema_registry: str | None = option(
        "[HOST:]PORT",
        "Start a schema registry (`pykbroker manual registry`); without a host, on loopback,"
        " and without a value, at 8081. [off]",
        bare_value="8081",
    )
    ready_fd: int | None = READY_FD
    log_level: str = option(
        "LEVEL",
        "debug, info, warning or error. [info]",
        default="info",
        choices=("debug", "info", "warning", "error"),
    )


SERVE_HELP = {name: declared.kwargs["help"] for name, _, declared in declarations(ServeOptions)}


def reject_with_compose(options: Mapping[str, object]) -> None:
    """Raise a usage error if one of these options, by name, was given."""
    for name, value in options.items():
        if value is not None:
            raise click.UsageError(
                f"{name} cannot be used with --compose, because the file defines the brokers."
            )


def with_emulation(sets: Sequence[str], version: str | None, races: bool) -> tuple[str, ...]:
    """Return the arguments of --set, followed by the settings that --emulate and --races stand for."""
    emulated = () if version is None else (f"pykbroker.emulate={version}",)
    return (*sets, *emulated, *(("pykbroker.races=true",) if races else ()))
