from __future__ import annotations

from typing import TYPE_CHECKING

from pykbroker.cli.asking import PATIENTLY, Cluster, brokers
from pykbroker.cli.command_tree import Command
from pykbroker.cli.kafka_scripts.record_printer import Printed, print_all
from pykbroker.cli.kafka_scripts.script import script
from pykbroker.cli.options import flag, option, options
from pykbroker.client.failure import Failed

if TYPE_CHECKING:
    from pykbroker.client.record_receiver import Source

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
    partition: int | None = option("N", least=0),
    offset: str | None = option("N", "With --partition: start at a number, earliest or latest."),
    group: str | None = option("NAME", "Join this consumer group."),
    isolation_level: str | None = option("", among=["read_uncommitted", "read_committed"]),
    skips: bool = flag("Skip records that cannot be deserialized.", "--skip-message-on-error"),
    output: Printed = options(Printed),
    cluster: Cluster = brokers(
        settings="--consumer.config",
        properties="--consumer-property --command-property",
        reach=PATIENTLY,
    ),
) -> None:
    """Print the records of a topic."""
    from pykbroker.client.record_receiver import GroupReceiver, Wanted, alone

    properties = cluster.client.values
    if (topic is None) == (include is None):
        raise Failed("Exactly one of --include/--topic is required.")
    if partition is None and offset is not None:
        raise Failed("--offset needs --partition N")
    if group is not None and properties.get(GROUP, group) != group:
        raise Failed(f"--group {group} conflicts with {GROUP}={properties[GROUP]}; use only one", exit_code=2)
    group = group or properties.get(GROUP)
    if partition is not None and (topic is None or group is not None):
        raise Failed("--partition needs --topic NAME, and cannot be combined with --group")
    if from_beginning and (offset is not None or properties.get(RESET, "earliest") != "earliest"):
        other = "--offset" if offset is not None else f"{RESET}={properties[RESET]}"
        raise Failed(f"--from-beginning conflicts with {other}; use only one", exit_code=2)
    format_record = output.line_of()
    overrides = {} if isolation_level is None else {"isolation.level": isolation_level}
    subscription = Wanted(topic, include or "", properties.get("exclude.internal.topics") == "false")
    source: Source
    if group is None:
        start = offset or ("earliest" if from_beginning else properties.get(RESET, "latest"))
        source = alone(cluster, subscription, start, partition, overrides)
    else:
        reset = {RESET: "earliest"} if from_beginning else {}
        source = GroupReceiver(
            cluster, subscription, group, overrides | reset, is_brief=output.max_messages >= 0
        )
    print_all(source, format_record, output, (lambda _: None) if skips else None)
