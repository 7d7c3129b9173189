"""Every option of Kafka's admin scripts in 3.9 and 4.4 is either supported or rejected with a reason."""

from __future__ import annotations

import click
import pytest

from pykbroker.cli.commands import commands
from pykbroker.cli.common import suggestions

CONNECTION = "--bootstrap-server --command-config --help "
VERSION = "--version "
OPTIONS = {
    "kafka-topics": CONNECTION
    + VERSION
    + "--alter --create --delete --describe --list --topic --topic-id --partitions"
    " --replication-factor --replica-assignment --config --delete-config --if-exists --if-not-exists --exclude-internal"
    " --partition-size-limit-per-response --topics-with-overrides --unavailable-partitions --under-min-isr-partitions"
    " --at-min-isr-partitions --under-replicated-partitions",
    "kafka-configs": CONNECTION
    + VERSION
    + "--add-config --add-config-file --delete-config --all --alter --describe --force"
    " --bootstrap-controller --zookeeper --zk-tls-config-file --entity-type --entity-name --entity-default --topic --broker"
    " --broker-defaults --broker-logger --client --client-defaults --client-metrics --group --ip --ip-defaults --user"
    " --user-defaults",
    "kafka-reassign-partitions": CONNECTION
    + VERSION
    + "--generate --execute --verify --cancel --list --additional"
    " --broker-list --bootstrap-controller --disable-rack-aware --disallow-replication-factor-change --preserve-throttles"
    " --reassignment-json-file --replica-alter-log-dirs-throttle --throttle --timeout --topics-to-move-json-file",
    "kafka-leader-election": CONNECTION
    + VERSION
    + "--admin.config --all-topic-partitions --election-type --partition"
    " --path-to-json-file --topic",
    "kafka-log-dirs": CONNECTION + VERSION + "--broker-list --describe --topic-list",
    "kafka-delete-records": CONNECTION + VERSION + "--offset-json-file",
    "kafka-broker-api-versions": CONNECTION + VERSION,
    "kafka-client-metrics": CONNECTION
    + VERSION
    + "--alter --delete --describe --list --name --generate-name --interval --match"
    " --metrics",
    "kafka-cluster": CONNECTION
    + "--config --id --include-fenced-brokers --bootstrap-controller -C -b -c -h -i",
    "kafka-features": CONNECTION + "--dry-run --feature --metadata --node-id --release-version --unsafe -h"
    " --bootstrap-controller",
    "kafka-metadata-quorum": CONNECTION
    + "--controller-directory-id --controller-id --dry-run --human-readable --replication"
    " --status --unregister --bootstrap-controller -d -h -i",
    "kafka-storage": "--help --add-scram --cluster-id --config --feature --ignore-formatted --initial-controllers"
    " --no-initial-controllers --release-version --standalone -I -N -S -c -f -g -h -r -s -t",
}


@pytest.mark.parametrize("script", OPTIONS)
def test_every_kafka_option_is_supported_or_has_a_hint(script: str) -> None:
    context = click.Context(commands, info_name="pykbroker")
    command = commands.get_command(context, script)
    assert command is not None
    own = {name for option in command.get_params(click.Context(command)) for name in option.opts}
    own |= {*command.context_settings.get("help_option_names", ())}
    unknown = [
        each for each in OPTIONS[script].split() if each not in own and not suggestions.option_hint(each, own)
    ]
    assert not unknown
