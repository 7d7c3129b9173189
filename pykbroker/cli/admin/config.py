"""`pykbroker config`: settings of topics, brokers and groups, and quotas. Kafka counterpart: ConfigCommand."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import click

from pykbroker.cli.admin.setting_changes import review_settings
from pykbroker.cli.common.client_options import CLUSTER, DRY_RUN, OUTPUT, YES, Cluster, parse_pairs
from pykbroker.cli.common.command_tree import command_group
from pykbroker.cli.common.options import Options, argument, flag, option, options
from pykbroker.cli.common.tables import print_line, print_rows
from pykbroker.tools.client.config_requests import BROKER, RESOURCE_TYPES, alter_configs, describe_configs
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.quota_requests import ENTITY_TYPES, Entity, alter_quotas, quota_rows

SETTING_KINDS = ("topic", "broker", "group", "client-metrics")
QUOTA_KINDS = ("user", "client", "ip")


class ConfigKind(click.Choice[str]):
    """A choice that also accepts the plural."""

    def convert(self, value: str, param: click.Parameter | None, ctx: click.Context | None) -> str:
        for name in (value, value.removesuffix("s")):
            if name in self.choices:
                return name
        hint = f"Did you mean 'topic {value}'?"
        return self.fail(f"{value!r} is not one of {', '.join(self.choices)}. {hint}", param, ctx)


class ConfigTarget(Options):
    kind: str = argument("KIND", type=ConfigKind([*SETTING_KINDS, *QUOTA_KINDS]))
    is_default: bool = flag(
        "Instead of NAME: the default for all brokers, users, clients or IP addresses.", "--default"
    )
    client: str | None = option("ID", "With a user: the quota for this client ID only.")

    def entity(self, name: str | None) -> Entity:
        entity: Entity = {ENTITY_TYPES[self.kind]: name}
        return entity if self.client is None else entity | {ENTITY_TYPES["client"]: self.client}

    def has_quotas(self) -> bool:
        """Return whether the kind has quotas rather than settings. Reject --client unless the kind is `user`."""
        if self.client is not None and self.kind != "user":
            raise CommandError(
                "--client applies only to a user: pykbroker config set user NAME --client ID ...", 2
            )
        return self.kind in QUOTA_KINDS

    def split_name(self, words: tuple[str, ...]) -> tuple[str | None, tuple[str, ...]]:
        name, rest = (None, words) if self.is_default else (words[0], words[1:])
        if not rest:
            example = f"pykbroker config set {self.kind} NAME SETTING=VALUE"
            if self.kind == "broker":
                example += ". --default in place of NAME changes all brokers"
            raise CommandError(f"give the name of the {self.kind}, followed by the settings: {example}", 2)
        return name, rest


@command_group(
    "pykbroker config describe topic orders",
    "pykbroker config set topic orders retention.ms=3600000",
    "pykbroker config set user alice producer_byte_rate=1000000",
)
def config() -> None:
    """Show and change settings and quotas.

    KIND is topic, broker, group or client-metrics for settings, and user, client or ip for quotas. `pykbroker settings
    NAME` explains a setting.
    """


@config.command(
    "pykbroker config describe topic orders",
    "pykbroker config describe broker 0 --all",
    "pykbroker config describe user",
)
def describe(
    target: ConfigTarget = options(ConfigTarget),
    name: str | None = argument(),
    with_defaults: bool = flag("Also show inherited and default values.", "--all"),
    output: str = OUTPUT,
    cluster: Cluster = CLUSTER,
) -> None:
    """Show settings or quotas.

    KIND is topic, broker, group, client-metrics, user, client or ip. Without NAME, it shows the cluster-wide broker
    settings, or all quotas of that kind.
    """
    kind = target.kind
    if target.has_quotas():
        is_one = name is not None or target.is_default
        entity = target.entity(None if target.is_default else name) if is_one else None
        print_rows(quota_rows(cluster, kind, entity), output)
        return
    resource_type = RESOURCE_TYPES[kind]
    if name is None and resource_type != BROKER:
        raise CommandError(f"give the name of the {kind}: pykbroker config describe {kind} NAME", exit_code=2)
    rows: list[dict[str, Any]] = [
        {"setting": each.name, "value": each.value, "set_for": each.source}
        for each in sorted(describe_configs(cluster, resource_type, name or ""))
        if with_defaults or each.is_override
    ]
    print_rows(rows, output)
    if not rows and output == "table":
        print_line(f"No settings are overridden for this {kind}. --all shows the defaults.")


@config.command(
    "pykbroker config set topic orders retention.ms=3600000 cleanup.policy=compact",
    "pykbroker config set broker --default log.retention.ms=86400000",
    "pykbroker config set user alice --client shop producer_byte_rate=1000000",
    "pykbroker config set client-metrics all 'metrics=*' interval.ms=60000",
    name="set",
)
def set_config(
    target: ConfigTarget = options(ConfigTarget),
    words: tuple[str, ...] = argument("[NAME] SETTING=VALUE...", required=True),
    dry_run: bool = DRY_RUN,
    yes: bool = YES,
    cluster: Cluster = CLUSTER,
) -> None:
    """Change settings or quotas.

    KIND is topic, broker, group, client-metrics, user, client or ip.
    """
    name, rest = target.split_name(words)
    changes = dict(parse_pairs("SETTING=VALUE", rest))
    change_settings(cluster, target, name, changes, dry_run, yes)
    if target.kind == "broker":
        warn_of_misspelled_settings(changes)


@config.command(
    "pykbroker config delete topic orders retention.ms",
    "pykbroker config delete user alice producer_byte_rate",
)
def delete(
    target: ConfigTarget = options(ConfigTarget),
    words: tuple[str, ...] = argument("[NAME] SETTING...", required=True),
    dry_run: bool = DRY_RUN,
    yes: bool = YES,
    cluster: Cluster = CLUSTER,
) -> None:
    """Reset settings to their defaults, or remove quotas.

    KIND is topic, broker, group, client-metrics, user, client or ip.
    """
    name, rest = target.split_name(words)
    change_settings(cluster, target, name, dict.fromkeys(rest), dry_run, yes)


def change_settings(
    cluster: Cluster,
    target: ConfigTarget,
    name: str | None,
    changes: dict[str, str] | dict[str, str | None],
    dry_run: bool,
    yes: bool,
) -> None:
    if target.has_quotas():
        alter_quotas(cluster, target.entity(name), changes, dry_run)
    else:
        kind = RESOURCE_TYPES[target.kind]
        review_settings(cluster, kind, name or "", changes, dry_run=dry_run, yes=yes)
        if not dry_run:
            alter_configs(cluster, kind, name or "", changes)
    subject = f"{target.kind} {name or '(default)'}"
    print_line(f"The change to {subject} is valid." if dry_run else f"Updated {subject}.")


def warn_of_misspelled_settings(names: Iterable[str]) -> None:
    """Report unknown `pykbroker.` names. A broker stores any name, as in Kafka, where it may belong to a plug-in."""
    from pykbroker.config.tables import BROKER as BROKER_SETTINGS  # noqa: PLC0415

    for name in names:
        if name.startswith("pykbroker.") and name not in BROKER_SETTINGS:
            nearest = BROKER_SETTINGS.closest_name(name)
            hint = f"; nearest: {nearest}" if nearest else ""
            print_notice(f"Warning: {name} is not a setting of this version, and has no effect on it{hint}")
