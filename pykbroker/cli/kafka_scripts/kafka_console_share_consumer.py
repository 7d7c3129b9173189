from __future__ import annotations

from pykbroker.base.installation.install_commands import install_command
from pykbroker.cli.common.client_options import CONNECT_WITH_RETRIES, Cluster, connection_options
from pykbroker.cli.common.command_tree import Command
from pykbroker.cli.common.options import flag, option, options
from pykbroker.cli.kafka_scripts.record_printer import OutputOptions, print_records
from pykbroker.cli.kafka_scripts.script import script
from pykbroker.tools.client.errors import CommandError

GROUP = "group.id"
DEFAULT_GROUP = "console-share-consumer"


@script(
    "pykbroker kafka-console-share-consumer --topic orders",
    "pykbroker kafka-console-share-consumer --topic orders --group packers --max-messages 1 --release",
    cls=Command,
)
def kafka_console_share_consumer(
    topic: str = option("NAME"),
    group: str | None = option("NAME", f"[{DEFAULT_GROUP}]"),
    rejects: bool = flag("Reject each record, so that it is not redelivered.", "--reject"),
    releases: bool = flag("Release each record, so that it is redelivered.", "--release"),
    rejects_on_error: bool = flag(
        "Reject records that cannot be deserialized, and continue.", "--reject-message-on-error"
    ),
    output: OutputOptions = options(OutputOptions),
    cluster: Cluster = connection_options(
        settings="--consumer-config",
        properties="--consumer-property --command-property",
        connect=CONNECT_WITH_RETRIES,
    ),
) -> None:
    """Print records as a member of a share group."""
    try:
        from confluent_kafka import AcknowledgeType  # noqa: PLC0415
    except ImportError:
        fix = install_command(["confluent-kafka>=2.16"])
        raise CommandError(f"this version of confluent-kafka does not support share groups: {fix}") from None
    from pykbroker.tools.client.share_receiver import ShareReceiver  # noqa: PLC0415

    if rejects and releases:
        raise CommandError("--reject conflicts with --release; use only one", exit_code=2)
    configured = cluster.client.values.get(GROUP)
    if None not in (group, configured) and group != configured:
        raise CommandError(f"--group {group} conflicts with {GROUP}={configured}; use only one", exit_code=2)
    formatter = output.create_formatter()
    outcome = AcknowledgeType.ACCEPT
    if rejects or releases:
        outcome = AcknowledgeType.REJECT if rejects else AcknowledgeType.RELEASE
    source = ShareReceiver(cluster, topic, group or configured or DEFAULT_GROUP, outcome)
    print_records(source, formatter, output, source.reject if rejects_on_error else None)
