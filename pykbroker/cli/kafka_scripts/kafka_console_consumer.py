from __future__ import annotations

from pykbroker.cli.common.client_options import CONNECT_WITH_RETRIES, Cluster, connection_options
from pykbroker.cli.common.command_tree import Command
from pykbroker.cli.common.options import flag, option, options
from pykbroker.cli.kafka_scripts.record_printer import OutputOptions, print_records
from pykbroker.cli.kafka_scripts.script import script
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.record_receiver import (
    GroupReceiver,
    RecordSource,
    TopicSubscription,
    create_standalone_receiver,
)

GROUP, RESET = "group.id", "auto.offset.reset"


@script(
    "pykbroker kafka-console-consumer --topic orders --from-beginning",
    "pykbroker kafka-console-consumer --topic orders --group reports --timeout-ms 5000",
    "pykbroker kafka-console-consumer --topic orders --max-messages 10 --property print.key=true",
    cls=Command,
)
def kafka_console_consumer(
    topic: str | None = option("NAME"),
    include: str | None = option("--include --whitelist REGEX", "Consume all topics that match."),
    from_beginning: bool = flag("Start at the earliest offset if the group has committed none."),
    partition: int | None = option("N", minimum=0),
    offset: str | None = option("N", "With --partition: start at a number, earliest or latest."),
    group: str | None = option("NAME", "Join this consumer group."),
    isolation_level: str | None = option("", choices=["read_uncommitted", "read_committed"]),
    skips: bool = flag("Skip records that cannot be deserialized.", "--skip-message-on-error"),
    output: OutputOptions = options(OutputOptions),
    cluster: Cluster = connection_options(
        settings="--consumer.config",
        properties="--consumer-property --command-property",
        connect=CONNECT_WITH_RETRIES,
    ),
) -> None:
    """Print the records of a topic."""
    properties = cluster.client.values
    if (topic is None) == (include is None):
        raise CommandError("Exactly one of --include/--topic is required.")
    if partition is None and offset is not None:
        raise CommandError("--offset needs --partition N")
    if group is not None and properties.get(GROUP, group) != group:
        raise CommandError(
            f"--group {group} conflicts with {GROUP}={properties[GROUP]}; use only one", exit_code=2
        )
    group = group or properties.get(GROUP)
    if partition is not None and (topic is None or group is not None):
        raise CommandError("--partition needs --topic NAME, and cannot be combined with --group")
    if from_beginning and (offset is not None or properties.get(RESET, "earliest") != "earliest"):
        other = "--offset" if offset is not None else f"{RESET}={properties[RESET]}"
        raise CommandError(f"--from-beginning conflicts with {other}; use only one", exit_code=2)
    formatter = output.create_formatter()
    overrides = {} if isolation_level is None else {"isolation.level": isolation_level}
    subscription = TopicSubscription(
        topic, include or "", properties.get("exclude.internal.topics") == "false"
    )
    source: RecordSource
    if group is None:
        start = offset or ("earliest" if from_beginning else properties.get(RESET, "latest"))
        source = create_standalone_receiver(cluster, subscription, start, partition, overrides)
    else:
        reset = {RESET: "earliest"} if from_beginning else {}
        source = GroupReceiver(
            cluster, subscription, group, overrides | reset, is_short_lived=output.max_messages >= 0
        )
    print_records(source, formatter, output, (lambda _: None) if skips else None)
