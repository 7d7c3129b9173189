"""All commands of `pykbroker` as Click sees them. What they need is imported when they run."""

from __future__ import annotations

import os
import sys
from typing import TYPE_CHECKING

import click

from pykbroker import program_log
from pykbroker.cli.command_tree import command_group
from pykbroker.cli.options import argument, declarations, flag, option, options
from pykbroker.cli.serve import EMULATE, READY_FD, ServeOptions, serve, with_emulation
from pykbroker.program_log import LEVELS
from pykbroker.text.words import same_name

if TYPE_CHECKING:
    from pykbroker.config.setting import Setting

HELP = {name: declared.more["help"] for name, _, declared in declarations(ServeOptions)}


def tell_version(context: click.Context, _option: click.Parameter, given: bool) -> None:
    if given:
        context.exit(context.invoke(version) or 0)


ASKING = [
    "acl",
    "config",
    "conformance",
    "console",
    "consume",
    "export",
    "group",
    "lag",
    "produce",
    "reassign",
    "record",
    "registry",
    "replay",
    "tap",
    "topic",
    "transactions",
    "user",
]
KAFKA_SCRIPTS = [
    file.removesuffix(".py").replace("_", "-")
    for file in os.listdir(os.path.join(os.path.dirname(__file__), "kafka_scripts"))
    if file.startswith("kafka_")
]
"""Those that stand in for a script of Kafka's: each has a module."""
MODULES = {name: f"pykbroker.cli.{name}" for name in (*ASKING, "compile", "dev", "fault", "run", "tls")}
MODULES |= {name: f"pykbroker.cli.kafka_scripts.{name.replace('-', '_')}" for name in KAFKA_SCRIPTS}
MODULES["import"] = "pykbroker.cli.import_records"  # the word is Python's own
SAME = {
    "acls": "acl",
    "configs": "config",
    "consumer-groups": "group",
    "groups": "group",
    "topics": "topic",
    "transaction": "transactions",
    "users": "user",
}
"""Other names that people type -> command."""


@command_group(
    "pykbroker serve",
    "pykbroker topic create orders",
    "pykbroker topic list",
    name="pykbroker",
    modules=MODULES,
    same=SAME,
    context_settings={"help_option_names": ["--help", "-h"]},
)
@click.option(
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=tell_version,
    help="Show the version.",
)
def commands() -> None:
    """A broker that Kafka's clients can talk to."""


@commands.command(name="serve")
def run_serve(given: ServeOptions = options(ServeOptions)) -> int:
    """Run a broker."""
    return serve(given)


@commands.command()
def cluster(
    brokers: int = argument(least=1, most=99, default=3),
    listen: str = option(
        "HOST:PORT",
        "Address of the first broker, for TLS SSL://HOST:PORT; the others take the next ports. Port 0 picks free ones.",
        usual="127.0.0.1:9092",
    ),
    data_dir: str = option(
        "DIR", "Broker N has DIR/N, the znodes lie in DIR/zk.", usual="./pykbroker-cluster"
    ),
    sets: tuple[str, ...] = option("--set NAME=VALUE", "A setting of all brokers."),
    emulate: str | None = EMULATE,
    metrics: str | None = option(
        "[HOST:]PORT",
        "Serve /metrics, /ready and /live of the first broker there; the others take the next ports. [9308]",
        alone="9308",
    ),
    schema_registry: str | None = option("[HOST:]PORT", HELP["schema_registry"], alone="8081"),
    kill_one: bool = flag(
        "Each Enter kills the controller, as kill -9 does; a number before it another broker."
    ),
    ready_fd: int | None = option(
        "N",
        "When all are ready, write their addresses, separated by commas, and a newline to this file descriptor.",
        least=0,
    ),
    log_level: str = option("LEVEL", HELP["log_level"].partition(" [")[0], usual="warning", among=LEVELS),
) -> int:
    """Run several brokers on this machine. Each is a process of its own; Ctrl-C ends them all."""
    from pykbroker.cli.cluster.member import Plan
    from pykbroker.cli.cluster.running import run

    program_log.configure(log_level)
    sets = with_emulation(sets, emulate)
    return run(Plan(brokers, listen, data_dir, sets, log_level, kill_one, ready_fd, metrics, schema_registry))


@commands.command()
def zookeeper(
    listen: str | None = option(
        "HOST:PORT", "Address for clients; port 0 picks a free one. [127.0.0.1:2181]"
    ),
    data_dir: str | None = option(
        "DIR", "Directory for snapshots and the transaction log. [./pykbroker-data/zk]"
    ),
    tick_ms: int | None = option(
        "MS", "tickTime: session timeouts range from 2 to 20 ticks. [2000]", least=10
    ),
    max_connections_per_ip: int | None = option("N", "maxClientCnxns; 0 means no limit. [60]", least=0),
    tls_certificate: str | None = option(
        "FILE", "Require TLS on the client port, with the certificate and key in this PEM file."
    ),
    tls_client_ca: str | None = option(
        "FILE", "Require client certificates signed by a CA in this PEM file."
    ),
    config: str | None = option("FILE", "Read a zoo.cfg or zookeeper.properties. Other options override it."),
    ready_fd: int | None = READY_FD,
) -> int:
    """Run a ZooKeeper-compatible server, without a broker.

    It also reads the ZOO_* and ZOOKEEPER_* environment variables of ZooKeeper's images. See docs/zookeeper.md.
    """
    from pykbroker.cli import zookeeper
    from pykbroker.config.zookeeper_plan import ZooKeeperOptions, plan_zookeeper

    program_log.configure("info")
    plan = plan_zookeeper(
        config, os.environ, ZooKeeperOptions(listen, data_dir, tick_ms, max_connections_per_ip)
    )
    return zookeeper.run(plan, zookeeper.server_tls(tls_certificate, tls_client_ca), ready_fd)


@commands.command()
def recover(
    data_dir: str | None = option("DIR", "The data of a broker that does not run. [./pykbroker-data]"),
    config: str | None = option("FILE", HELP["config"]),
    sets: tuple[str, ...] = option("--set NAME=VALUE", HELP["set"]),
    zookeeper: str | None = option(
        "HOST:PORT[,...]", "Where the znodes are, if the broker does not keep them itself."
    ),
) -> None:
    """Bring back lost topics from their logs. Those are topics that the broker does not know any more."""
    import trio

    from pykbroker.cli.quorum_plan import plan_quorum
    from pykbroker.cli.recover import recover
    from pykbroker.config.loading import Options, load
    from pykbroker.machine.world import machine

    program_log.configure("warning")
    settings, paths, *_ = load(config, os.environ, sets, Options(None, data_dir, None, zookeeper))
    said = trio.run(recover, paths, machine(), settings, plan_quorum(settings, paths))
    print("\n".join(said) or "There are no topics to bring back.")


@commands.command(
    "pykbroker copy-metadata ./pykbroker-data zk1:2181,zk2:2181,zk3:2181",
    "pykbroker copy-metadata zk1:2181/kafka /var/lib/znodes",
)
def copy_metadata(
    source: str = argument("FROM"),
    target: str = argument("TO"),
    config: str | None = option("FILE", "A server.properties with zookeeper.ssl.* for servers with TLS."),
    sets: tuple[str, ...] = option("--set NAME=VALUE", HELP["set"]),
) -> None:
    """Copy a stopped cluster's metadata elsewhere.

    FROM and TO are each a directory (the --data-dir of a broker, or of a server of znodes), or HOST:PORT,HOST:PORT/CHROOT of
    servers that run, pykbroker's or Apache ZooKeeper's.
    """

    import trio

    from pykbroker import program_log
    from pykbroker.cli.copy_metadata import copy
    from pykbroker.config.loading import Options, load
    from pykbroker.machine.world import machine

    program_log.configure("warning")
    settings = load(config, os.environ, sets, Options(None, None, None, None)).config
    print(trio.run(copy, source, target, machine(), settings))


@commands.command()
def version() -> None:
    """Show the version."""

    from importlib import metadata

    from wire.records.parsing import IS_COMPILED

    print(f"pykbroker {metadata.version('pykbroker')} ({'compiled' if IS_COMPILED else 'plain Python'})")


@commands.command("pykbroker settings", "pykbroker settings log.retention.ms")
def settings(
    name: str | None = argument(),
    from_environment: bool = flag(
        "Print the server.properties that the KAFKA_* variables make, with the variable behind each line."
    ),
    show_passwords: bool = flag("Do not hide passwords there."),
) -> int:
    """List all settings, or tell all about one. That is what it does here, its default, its type."""
    if from_environment:
        from pykbroker.cli.environment_file import print_file

        return print_file(show_passwords)
    from pykbroker.config.broker import BROKER, PLUG_INS, base_setting
    from pykbroker.config.group import GROUP
    from pykbroker.config.topic import TOPIC

    tables = {"broker": BROKER, "broker's plug-ins": PLUG_INS, "topic": TOPIC, "group": GROUP}
    if name is None:
        for kind, table in tables.items():
            print(f"# {kind}")
            for setting in table.rows():
                default = "null" if setting.default is None else setting.default
                print(f"{setting.name}  {setting.type}  {default!s}  {setting.handling}")
        return 0
    name = same_name(name, [each for table in tables.values() for each in table]) or name
    found = [(kind, table[name]) for kind, table in tables.items() if name in table]
    behind = base_setting(name)
    if not found and behind is not None:
        found = [("broker, for one listener", behind)]
    for kind, setting in found:
        print(setting_in_words(kind, setting))
    if not found:
        near = next((table.nearest(name) for table in tables.values() if table.nearest(name)), None)
        hint = f"; nearest: {near}" if near else ""
        print(f"pykbroker: {name} is not a setting of Kafka's{hint}", file=sys.stderr)
        return 1
    return 0


def setting_in_words(kind: str, setting: Setting) -> str:
    """All about one setting, a fact a line."""
    from pykbroker.config.setting import REASONS, REFUSALS
    from pykbroker.config.values import expected

    handling = setting.handling
    if handling == "ignored":
        handling += f": it {REASONS[setting.why]}"
    elif handling == "refused":
        handling += f", unless it is Kafka's default: it {REFUSALS[setting.why]}"
    default = "none" if setting.default is None else setting.default or "(empty)"
    if setting.kafka_default != setting.default:
        default += f" (Kafka: {'none' if setting.kafka_default is None else setting.kafka_default})"
    lines = [
        f"{setting.name}  ({kind})",
        f"  {setting.doc}",
        f"  default   {default}",
        f"  takes     {setting.type}: {expected(setting.type, setting.rule)}",
        f"  changes   {setting.mode}",
        f"  here      {handling}",
    ]
    return "\n".join(lines)
