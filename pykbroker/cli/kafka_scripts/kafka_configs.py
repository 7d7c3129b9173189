from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence

import click

from pykbroker.base.text.words import parse_list
from pykbroker.cli.common.client_options import CLUSTER, Cluster
from pykbroker.cli.common.options import Options, flag, option, options
from pykbroker.cli.common.tables import print_lines
from pykbroker.cli.kafka_scripts.script import (
    Script,
    ignored_options,
    java_number,
    java_text,
    read_properties,
    script,
)
from pykbroker.core.security.scram_limits import MIN_ITERATIONS
from pykbroker.tools.client import credentials
from pykbroker.tools.client.config_requests import (
    CLUSTER_DEFAULT,
    RESOURCE_TYPES,
    alter_configs,
    describe_configs,
    list_config_resources,
    target_node,
)
from pykbroker.tools.client.credentials import describe_credentials
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.group_descriptions import list_all_groups
from pykbroker.tools.client.quota_requests import alter_quotas, describe_client_quotas
from pykbroker.tools.client.topic_lookup import all_topics

QUOTAS = {"users": "user", "clients": "client-id", "ips": "ip"}
"""The entity types that have quotas, with their names in the quota APIs."""

SETTINGS = {
    "topics": "topic",
    "brokers": "broker",
    "broker-loggers": "broker-logger",
    "groups": "group",
    "client-metrics": "client-metrics",
}
HAVE_DEFAULTS = ("brokers", *QUOTAS)
SHORTCUTS = "topic", "broker", "broker-logger", "group", "client-metrics", "user", "client", "ip"
"""Options that abbreviate --entity-type and --entity-name. The type is the option's plural."""
ENTITY_LABELS = {"user": "user-principal", "client-id": "client-id", "ip": "ip"}
OUTSIDE_BRACKETS = re.compile(r",(?![^\[]*\])")
SCRAM = re.compile(r"SCRAM-SHA-(256|512)")
PASSWORD = re.compile(r"(?:iterations=(\d+),)?password=(.+?)(?:,iterations=(\d+))?")
SOURCES = {
    1: "DYNAMIC_TOPIC_CONFIG",
    2: "DYNAMIC_BROKER_CONFIG",
    3: "DYNAMIC_DEFAULT_BROKER_CONFIG",
    4: "STATIC_BROKER_CONFIG",
    5: "DEFAULT_CONFIG",
    6: "DYNAMIC_BROKER_LOGGER_CONFIG",
    7: "DYNAMIC_CLIENT_METRICS_CONFIG",
    8: "DYNAMIC_GROUP_CONFIG",
}

Entity = dict[str, str | None]
"""The name for each entity type, such as "users". None selects the default entity, and "" selects all."""


class ConfigsScript(Script):
    """Treats --entity-default as an empty --entity-name, so that it keeps its position among the names."""

    def normalize_args(self, ctx: click.Context, args: Sequence[str]) -> list[str]:
        words = super().normalize_args(ctx, args)
        return ["--entity-name=" if word == "--entity-default" else word for word in words]


class EntityOptions(Options):
    """The options in SHORTCUTS, and their variants for the default entity."""

    entity_default: bool = flag("Select the default entity instead of --entity-name.")
    topic: str | None = option("NAME")
    broker: str | None = option("N")
    broker_defaults: bool = flag()
    broker_logger: str | None = option("N", "The log levels of this broker.")
    group: str | None = option("NAME")
    client_metrics: str | None = option("NAME", "A client metrics subscription.")
    user: str | None = option("NAME")
    user_defaults: bool = flag()
    client: str | None = option("ID")
    client_defaults: bool = flag()
    ip: str | None = option("ADDRESS")
    ip_defaults: bool = flag()


@script(
    "pykbroker kafka-configs --describe --topic orders",
    "pykbroker kafka-configs --alter --topic orders --add-config retention.ms=3600000",
    "pykbroker kafka-configs --alter --entity-type users --entity-name alice --add-config producer_byte_rate=1000",
    actions={"describe": "Show dynamic configs.", "alter": "Add or delete dynamic configs."},
    cls=ConfigsScript,
)
@ignored_options(flags=["--force"])
def kafka_configs(
    action: str,
    with_defaults: bool = flag("Also show static and default values.", "--all", only_for="describe"),
    types: tuple[str, ...] = option("--entity-type", choices=[*SETTINGS, *QUOTAS]),
    names: tuple[str, ...] = option("--entity-name NAME"),
    named: EntityOptions = options(EntityOptions),
    added: str = option("--add-config NAME=VALUE,NAME=[A,B],...", default="", only_for="alter"),
    add_config_file: str | None = option(
        "FILE", "A properties file with the configs to add.", only_for="alter"
    ),
    deleted: tuple[str, ...] = option("--delete-config NAME,...", only_for="alter"),
    cluster: Cluster = CLUSTER,
) -> None:
    """Manage configs, quotas and SCRAM credentials."""
    entity = parse_entity(types, names, vars(named))
    kind = next(iter(entity), None)
    if kind is None:
        raise CommandError(
            "no entity is selected; use --entity-type TYPE, --topic NAME, --user NAME or the like"
        )
    if entity[kind] is None and kind not in HAVE_DEFAULTS:
        raise CommandError(
            f"{kind} have no default entity (only {', '.join(HAVE_DEFAULTS)} do); use --entity-name NAME"
        )
    if action == "describe":
        if kind in SETTINGS:
            describe_settings(cluster, kind, entity[kind], with_defaults)
        else:
            describe_quotas(cluster, entity)
        return
    if added and add_config_file is not None:
        raise CommandError("--add-config and --add-config-file are mutually exclusive")
    changes: dict[str, str | None] = {
        **read_properties("--add-config-file", add_config_file),
        **parse_add_config(added),
    }
    changes |= dict.fromkeys(parse_list(",".join(deleted)))
    if not changes:
        raise CommandError("--alter needs --add-config, --add-config-file or --delete-config")
    if "" in entity.values():
        raise CommandError("--alter needs --entity-name NAME or --entity-default for each --entity-type")
    if kind in SETTINGS:
        alter_configs(cluster, RESOURCE_TYPES[SETTINGS[kind]], entity[kind] or "", changes)
    else:
        change_quotas(cluster, entity, changes)
    name = entity[kind]
    subject = f"config for {kind[:-1]} {name}." if name else f"default config for {kind} in the cluster."
    print_lines(f"Completed updating {subject}")


def parse_entity(
    types: Sequence[str], names: Sequence[str], shortcuts: Mapping[str, str | bool | None]
) -> Entity:
    entity: Entity = {}
    if len(names) > len(types) or len({*types}) < len(types):
        raise CommandError("each --entity-type can be given once, with one --entity-name or --entity-default")
    for index, type in enumerate(types):
        entity[type] = (names[index] or None) if index < len(names) else ""
    for word in SHORTCUTS:
        field, type = word.replace("-", "_"), f"{word.removesuffix('s')}s"
        is_default, name = shortcuts.get(f"{field}_defaults"), shortcuts.get(field)
        if types and (is_default or name is not None):
            raise CommandError(
                f"--{word} is short for --entity-type {type}, and cannot be combined with --entity-type"
            )
        if is_default:
            entity[type] = None
        elif name is not None:
            entity[type] = str(name)
    if len(entity) > 1 and entity.keys() != {"users", "clients"}:
        raise CommandError(f"{' and '.join(entity)} cannot be combined; only users and clients can")
    return entity


def parse_add_config(text: str) -> dict[str, str]:
    """Parse NAME=VALUE,NAME=[A,B]."""
    changes = {}
    for part in filter(None, OUTSIDE_BRACKETS.split(text)):
        name, equals, value = part.partition("=")
        if not equals:
            raise CommandError(f"--add-config {part}: expected NAME=VALUE")
        changes[name.strip()] = value.strip().removeprefix("[").removesuffix("]")
    return changes


def describe_settings(cluster: Cluster, kind: str, name: str | None, with_defaults: bool) -> None:
    number = RESOURCE_TYPES[SETTINGS[kind]]
    target_node(number, name or "")  # This rejects an invalid broker ID.
    if name and name not in entity_names(cluster, "brokers" if kind == "broker-loggers" else kind):
        print_lines(f"The {kind[:-1]} '{name}' doesn't exist and doesn't have dynamic config.")
        return
    for each in entity_names(cluster, kind) if name == "" else [name]:
        heading = f"for {kind[:-1]} {each}" if each else f"for {kind} in the cluster"
        configs = describe_configs(cluster, number, each or "")
        print_lines(f"{'All' if with_defaults else 'Dynamic' if each else 'Default'} configs {heading} are:")
        for row in sorted(configs):
            is_shared = bool(each) and row.source == CLUSTER_DEFAULT
            if (row.is_override and not is_shared) or with_defaults:
                synonyms = ", ".join(
                    f"{SOURCES.get(source)}:{name}={java_text(value)}" for name, value, source in row.synonyms
                )
                value = java_text(None if row.is_sensitive else row.value)
                sensitive = str(row.is_sensitive).lower()
                print_lines(f"  {row.name}={value} sensitive={sensitive} synonyms={{{synonyms}}}")


def entity_names(cluster: Cluster, kind: str) -> Iterable[str | None]:
    """Return the names of all entities of a type. None is the default entity."""
    if kind == "topics":
        return [topic.name for topic in all_topics(cluster)]
    if kind == "brokers":
        return [*map(str, cluster.nodes()), None]
    if kind == "broker-loggers":
        raise CommandError("broker-loggers needs a broker ID: --entity-name N")
    names = {*list_config_resources(cluster, RESOURCE_TYPES[SETTINGS[kind]])}
    if kind == "groups":
        names |= {group.name for group in list_all_groups(cluster)}
    return sorted(names)


def describe_quotas(cluster: Cluster, entity: Entity) -> None:
    for names, values in describe_client_quotas(
        cluster, {QUOTAS[type]: name for type, name in entity.items()}
    ):
        subject = ", ".join(
            f"{label} '{names[type]}'" if names[type] is not None else f"the default {label}"
            for type, label in ENTITY_LABELS.items()
            if type in names
        )
        print_lines(
            f"Quota configs for {subject} are {', '.join(f'{key}={java_number(each)}' for key, each in values.items())}"
        )
    user = entity.get("users")
    if entity.keys() == {"users"} and user is not None:
        for name, mechanisms in describe_credentials(cluster, *([user] if user else [])).items():
            label = ", ".join(f"{mechanism}=iterations={count}" for mechanism, count in mechanisms.items())
            if label:
                print_lines(f"SCRAM credential configs for user-principal '{name}' are {label}")


def change_quotas(cluster: Cluster, entity: Entity, changes: Mapping[str, str | None]) -> None:
    """Change the quotas of an entity, or the SCRAM credentials of a user."""
    scram_changes = {name: value for name, value in changes.items() if SCRAM.fullmatch(name)}
    if scram_changes:
        if entity.keys() != {"users"} or entity["users"] is None:
            raise CommandError("SCRAM credentials need a named user: --entity-type users --entity-name NAME")
        if len(scram_changes) < len(changes):
            raise CommandError("SCRAM credentials and quotas cannot be changed together; use two commands")
        change_scram_credentials(cluster, entity["users"], scram_changes)
        return
    quotas = {QUOTAS[type]: name for type, name in entity.items()}
    current = {key for _, values in describe_client_quotas(cluster, quotas) for key in values}
    if unknown := [name for name, value in changes.items() if value is None and name not in current]:
        raise CommandError(f"Invalid config(s): {','.join(unknown)}: cannot delete a config that is not set")
    alter_quotas(cluster, quotas, changes)


def change_scram_credentials(cluster: Cluster, user: str, scram_changes: Mapping[str, str | None]) -> None:
    """Set each mechanism's credential from "iterations=N,password=...", or delete it for None."""
    for mechanism, spec in scram_changes.items():
        if spec is None:
            credentials.delete_credentials(cluster, user, [mechanism])
            continue
        parts = PASSWORD.fullmatch(spec)
        if parts is None:
            raise CommandError(f"{mechanism}: expected [iterations=8192,password=...]")
        iterations = int(parts[1] or parts[3] or MIN_ITERATIONS)
        credentials.upsert_credentials(cluster, user, parts[2], [mechanism], iterations)
