"""All options that Kafka's administrative scripts have in 3.9 and 4.4: each is taken, or refused with a reason."""

from __future__ import annotations

import click
import pytest

from pykbroker.cli import suggestions
from pykbroker.cli.commands import commands

ASKING = "--bootstrap-server --command-config --help "
LOOKING = "--version "
OPTIONS = {
    "kafka-topics": ASKING
    + LOOKING
    + "--alter --create --delete --describe --list --topic --topic-id --partitions"
    " --replication-factor --replica-assignment --config --delete-config --if-exists --if-not-exists --exclude-internal"
    " --partition-size-limit-per-response --topics-with-overrides --unavailable-partitions --under-min-isr-partitions"
    " --at-min-isr-partitions --under-replicated-partitions",
    "kafka-configs": ASKING
    + LOOKING
    + "--add-config --add-config-file --delete-config --all --alter --describe --force"
    " --bootstrap-controller --zookeeper --zk-tls-config-file --entity-type --entity-name --entity-default --topic --broker"
    " --broker-defaults --broker-logger --client --client-defaults --client-metrics --group --ip --ip-defaults --user"
    " --user-defaults",
    "kafka-reassign-partitions": ASKING
    + LOOKING
    + "--generate --execute --verify --cancel --list --additional"
    " --broker-list --bootstrap-controller --disable-rack-aware --disallow-replication-factor-change --preserve-throttles"
    " --reassignment-json-file --replica-alter-log-dirs-throttle --throttle --timeout --topics-to-move-json-file",
    "kafka-leader-election": ASKING
    + LOOKING
    + "--admin.config --all-topic-partitions --election-type --partition"
    " --path-to-json-file --topic",
    "kafka-log-dirs": ASKING + LOOKING + "--broker-list --describe --topic-list",
    "kafka-delete-records": ASKING + LOOKING + "--offset-json-file",
    "kafka-broker-api-versions": ASKING + LOOKING,
    "kafka-client-metrics": ASKING
    + LOOKING
    + "--alter --delete --describe --list --name --generate-name --interval --match"
    " --metrics",
    "kafka-cluster": ASKING + "--config --id --include-fenced-brokers --bootstrap-controller -C -b -c -h -i",
    "kafka-features": ASKING + "--dry-run --feature --metadata --node-id --release-version --unsafe -h"
    " --bootstrap-controller",
    "kafka-metadata-quorum": ASKING
    + "--controller-directory-id --controller-id --dry-run --human-readable --replication"
    " --status --unregister --bootstrap-controller -d -h -i",
    "kafka-storage": "--help --add-scram --cluster-id --config --feature --ignore-formatted --initial-controllers"
    " --no-initial-controllers --release-version --standalone -I -N -S -c -f -g -h -r -s -t",
}


@pytest.mark.parametrize("script", OPTIONS)
def test_none_is_passed_over(script: str) -> None:
    context = click.Context(commands, info_name="pykbroker")
    command = commands.get_command(context, script)
    assert command is not None
    own = {name for option in command.get_params(click.Context(command)) for name in option.opts}
    own |= {*command.context_settings.get("help_option_names", ())}
    unknown = [
        each for each in OPTIONS[script].split() if each not in own and not suggestions.option_hint(each, own)
    ]
    assert not unknown
