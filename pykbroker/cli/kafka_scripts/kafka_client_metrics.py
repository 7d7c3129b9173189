from __future__ import annotations

from pykbroker.base.machine.clock import SystemClock, random_uuid
from pykbroker.base.uuids import format_uuid
from pykbroker.cli.common.client_options import CLUSTER, Cluster
from pykbroker.cli.common.options import flag, option
from pykbroker.cli.common.tables import print_lines
from pykbroker.cli.kafka_scripts.script import java_text, print_failure, script
from pykbroker.tools.client.config_requests import (
    CLIENT_METRICS,
    alter_configs,
    describe_configs,
    list_config_resources,
)
from pykbroker.tools.client.errors import CommandError


@script(
    "pykbroker kafka-client-metrics --alter --name all --metrics org.apache.kafka.producer. --interval 30000",
    "pykbroker kafka-client-metrics --describe",
    actions={
        "alter": "Create or change a metrics subscription.",
        "delete": "Delete a subscription.",
        "describe": "Show the settings of subscriptions.",
        "list": "List the subscriptions.",
    },
)
def kafka_client_metrics(
    action: str,
    name: str | None = option("NAME", "The subscription.", only_for="alter delete describe"),
    generate_name: bool = flag("Use a random name instead of --name.", only_for="alter"),
    interval: str | None = option(
        "MS", "The push interval. An empty value restores the default.", only_for="alter"
    ),
    match: str | None = option(
        "NAME=REGEX,...", "The clients to match, such as client_id=app.*", only_for="alter"
    ),
    metrics: str | None = option("PREFIX,...", "Prefixes of the metrics to collect.", only_for="alter"),
    cluster: Cluster = CLUSTER,
) -> int:
    """Manage client metrics subscriptions."""
    if action == "delete" and name is None:
        raise CommandError("--delete needs --name NAME")
    if action == "alter" and (name is None) != generate_name:
        raise CommandError("--alter needs one of --name NAME and --generate-name")
    with print_failure("Error while executing client metrics command : ") as outcome:
        if action == "list":
            print_lines("\n".join(list_config_resources(cluster, CLIENT_METRICS)))
        elif action == "describe":
            known = list_config_resources(cluster, CLIENT_METRICS)
            if name is not None and name not in known:
                print_lines(
                    f"The client metric resource {name} doesn't exist and doesn't have dynamic config."
                )
                return 0
            for each in known if name is None else [name]:
                print_lines(f"Client metrics configs for {each} are:")
                for row in describe_configs(cluster, CLIENT_METRICS, each):
                    print_lines(f"  {row.name}={java_text(row.value)}")
        elif action == "delete":
            assert name is not None
            overrides = [
                row.name for row in describe_configs(cluster, CLIENT_METRICS, name) if row.is_override
            ]
            alter_configs(cluster, CLIENT_METRICS, name, dict.fromkeys(overrides))
            print_lines(f"Deleted client metrics config for {name}.")
        else:
            if name is None:
                name = format_uuid(random_uuid(SystemClock()))
            values = {"interval.ms": interval, "match": match, "metrics": metrics}
            changes = {setting: value or None for setting, value in values.items() if value is not None}
            alter_configs(cluster, CLIENT_METRICS, name, changes)
            print_lines(f"Altered client metrics config for {name}.")
    return outcome.exit_code
