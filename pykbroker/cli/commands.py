"""The root command group. Each command has its own module, which is imported when the command runs."""

from __future__ import annotations

import os

import click

from pykbroker.cli.common.command_tree import command_group

COMMANDS = {
    "admin": ("acl", "apply", "config", "console", "group", "lag", "topic", "transactions", "user"),
    "backups": ("backup", "remove-from-backup", "restore"),
    "cluster": ("cluster",),
    "conformance_suite": ("conformance",),
    "installation": ("compile", "manual", "version"),
    "reassigning": ("reassign",),
    "records": ("consume", "copy", "export", "import", "produce"),
    "servers": ("registry", "serve", "settings", "tls", "zookeeper"),
    "storage": ("copy-metadata", "recover", "verify-logs"),
    "testing": ("dev", "fault", "run"),
    "traffic": ("record", "replay", "tap"),
}
"""The commands, by the folder that has their modules."""
KAFKA_SCRIPTS = [
    file.removesuffix(".py").replace("_", "-")
    for file in os.listdir(os.path.join(os.path.dirname(__file__), "kafka_scripts"))
    if file.startswith("kafka_")
]
"""The replacements for Kafka's scripts. Each has its own module."""
MODULES = {
    name: f"pykbroker.cli.{folder}.{name.replace('-', '_')}"
    for folder, names in COMMANDS.items()
    for name in names
}
MODULES |= {name: f"pykbroker.cli.kafka_scripts.{name.replace('-', '_')}" for name in KAFKA_SCRIPTS}
MODULES["import"] = "pykbroker.cli.records.import_records"  # `import` is a Python keyword.
SECTIONS = {
    "Run a broker": ("dev", "serve", "cluster", "run"),
    "Daily work": ("produce", "consume", "topic", "group", "lag", "console", "copy", "apply"),
    "Save and load data": ("backup", "restore", "remove-from-backup", "export", "import"),
    "Configure and secure": ("config", "settings", "user", "acl", "tls"),
    "Maintain and repair": ("reassign", "transactions", "verify-logs", "recover", "copy-metadata"),
    "Test clients and brokers": ("fault", "tap", "record", "replay", "conformance"),
    "Run other servers": ("registry", "zookeeper"),
    "About pykbroker": ("manual", "version", "compile"),
}
"""The commands that --help lists, by job. Those that most users need come first."""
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


def print_scripts(context: click.Context, _option: click.Parameter, given: bool) -> None:
    if given and not context.resilient_parsing:
        formatter = context.make_formatter()
        commands.format_section(formatter, "Replacements for Kafka's scripts", sorted(KAFKA_SCRIPTS))
        click.echo(formatter.getvalue(), nl=False)
        context.exit()


@command_group(
    "pykbroker serve",
    "pykbroker topic create orders",
    "pykbroker topic list",
    name="pykbroker",
    modules=MODULES,
    aliases=ALIASES,
    sections=SECTIONS,
    epilog="Kafka's scripts are commands too; `pykbroker --list-scripts` lists them.",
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
@click.option(
    "--list-scripts",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=print_scripts,
    help="List kafka-topics and Kafka's other scripts.",
)
def commands() -> None:
    """A Kafka-compatible broker, and tools for any Kafka cluster."""
