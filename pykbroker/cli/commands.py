"""The root command group. Each command has its own module, which is imported when the command runs."""

from __future__ import annotations

import os

import click

from pykbroker.cli.command_tree import command_group

COMMANDS = """
    acl backup compile config conformance console consume copy-metadata dev export fault group lag manual produce reassign
    record recover registry replay restore run serve settings tap tls topic transactions user verify-logs version zookeeper
"""
KAFKA_SCRIPTS = [
    file.removesuffix(".py").replace("_", "-")
    for file in os.listdir(os.path.join(os.path.dirname(__file__), "kafka_scripts"))
    if file.startswith("kafka_")
]
"""The replacements for Kafka's scripts. Each has its own module."""
MODULES = {name: f"pykbroker.cli.{name.replace('-', '_')}" for name in COMMANDS.split()}
MODULES |= {name: f"pykbroker.cli.kafka_scripts.{name.replace('-', '_')}" for name in KAFKA_SCRIPTS}
MODULES["cluster"] = "pykbroker.cli.cluster.cluster"
MODULES["import"] = "pykbroker.cli.import_records"  # `import` is a Python keyword.
ALIASES = {
    "acls": "acl",
    "configs": "config",
    "consumer-groups": "group",
    "groups": "group",
    "topics": "topic",
    "transaction": "transactions",
    "users": "user",
}
"""Maps aliases to commands."""


def print_version(context: click.Context, _option: click.Parameter, given: bool) -> None:
    if given and (version := commands.get_command(context, "version")):
        context.exit(context.invoke(version) or 0)


@command_group(
    "pykbroker serve",
    "pykbroker topic create orders",
    "pykbroker topic list",
    name="pykbroker",
    modules=MODULES,
    aliases=ALIASES,
    context_settings={"help_option_names": ["--help", "-h"]},
)
@click.option(
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=print_version,
    help="Show the version.",
)
def commands() -> None:
    """A Kafka-compatible broker, and tools for any Kafka cluster."""
