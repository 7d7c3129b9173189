from __future__ import annotations

import sys
from collections.abc import Iterable, Mapping, Sequence
from itertools import groupby

import click

from pykbroker.cli.common.client_options import Cluster, connection_options
from pykbroker.cli.common.options import Options, flag, option, options
from pykbroker.cli.common.tables import print_lines
from pykbroker.cli.kafka_scripts.script import ignored_options, parse_principal, script
from pykbroker.core.security.acls import (
    ALL,
    ALLOW,
    ANY,
    DENY,
    WILDCARD_HOST,
    AclEntry,
    AclFilter,
    ResourcePattern,
)
from pykbroker.core.security.operations import SUPPORTED_OPERATIONS, ResourceType
from pykbroker.core.security.operations import AclOperation as Operation
from pykbroker.tools.client.acl_requests import (
    CLUSTER_NAME,
    OPERATIONS,
    PERMISSIONS,
    RESOURCE_TYPES,
    Acl,
    code_name,
    create_acls,
    delete_acls,
    describe_acls,
)
from pykbroker.tools.client.errors import CommandError

PATTERN_TYPES = {"any": 1, "match": 2, "literal": 3, "prefixed": 4}
NO_ZOOKEEPER = "ACLs are managed through a broker; remove this option and use --bootstrap-server"


class PrincipalOptions(Options):
    """The principals and hosts to allow or deny."""

    allowed: tuple[str, ...] = option(
        "--allow-principal User:NAME", "A principal to allow.", only_for="add remove"
    )
    denied: tuple[str, ...] = option(
        "--deny-principal User:NAME", "A principal to deny.", only_for="add remove"
    )
    allowed_hosts: tuple[str, ...] = option(
        "--allow-host ADDRESS", "Allow only from this IP address. [any]", only_for="add remove"
    )
    denied_hosts: tuple[str, ...] = option(
        "--deny-host ADDRESS", "Deny only from this IP address. [any]", only_for="add remove"
    )


@script(
    "pykbroker kafka-acls --list",
    "pykbroker kafka-acls --add --allow-principal User:reader --consumer --topic orders --group reports",
    "pykbroker kafka-acls --remove --topic orders --force",
    actions={"list": "List ACLs.", "add": "Add ACLs.", "remove": "Remove ACLs."},
)
@ignored_options(
    "--authorizer", "--authorizer-properties", "--zk-tls-config-file", reason=NO_ZOOKEEPER, is_rejected=True
)
def kafka_acls(
    action: str,
    topics: tuple[str, ...] = option("--topic NAME"),
    groups: tuple[str, ...] = option("--group NAME"),
    transactional_ids: tuple[str, ...] = option("--transactional-id ID"),
    tokens: tuple[str, ...] = option("--delegation-token ID"),
    users: tuple[str, ...] = option("--user-principal KIND:NAME"),
    of_cluster: bool = flag(words="--cluster"),
    form: str = option(
        "--resource-pattern-type",
        shown_default="literal",
        type=click.Choice(list(PATTERN_TYPES), case_sensitive=False),
    ),
    principal_options: PrincipalOptions = options(PrincipalOptions),
    principals: tuple[str, ...] = option(
        "--principal User:NAME", "List only this principal's ACLs.", only_for="list"
    ),
    operations: tuple[str, ...] = option("--operation NAME", "Read, Write, DescribeConfigs ... [All]"),
    producer: bool = flag("The operations that a producer needs.", only_for="add remove"),
    consumer: bool = flag("The operations that a consumer needs.", only_for="add remove"),
    idempotent: bool = flag("With --producer: also IdempotentWrite on the cluster."),
    force: bool = flag("Do not ask for confirmation."),
    cluster: Cluster = connection_options("--bootstrap-controller"),
) -> None:
    """List, add and remove ACLs."""
    conflicting = {
        "--operation": operations,
        "--deny-principal": principal_options.denied,
        "--deny-host": principal_options.denied_hosts,
    }
    if (producer or consumer) and (extra := [name for name, given in conflicting.items() if given]):
        raise CommandError(f"--producer and --consumer determine the operations to allow; remove {extra[0]}")
    if producer and not topics:
        raise CommandError("With --producer you must specify a --topic")
    if consumer and not (topics and groups):
        raise CommandError("With --consumer you must specify a --topic and a --group")
    if consumer and not producer and (of_cluster or transactional_ids):
        raise CommandError("With --consumer, no --cluster or --transactional-id should be specified")
    if idempotent and not producer:
        raise CommandError("The --idempotent option is only available if --producer is set")
    number = PATTERN_TYPES[form.lower()]
    names = {
        ResourceType.TOPIC: topics,
        ResourceType.GROUP: groups,
        ResourceType.TRANSACTIONAL_ID: transactional_ids,
        ResourceType.DELEGATION_TOKEN: tokens,
        ResourceType.USER: users,
    }
    patterns = [
        ResourcePattern(kind, name.strip(), number) for kind, of_kind in names.items() for name in of_kind
    ]
    if of_cluster or idempotent:
        patterns.append(ResourcePattern(ResourceType.CLUSTER, CLUSTER_NAME))
    if action == "list":
        print_acls(
            cluster,
            [AclFilter(*pattern) for pattern in patterns] or [AclFilter(pattern_type=ANY)],
            principals,
        )
        return
    if not patterns:
        raise CommandError(
            "You must provide at least one resource: --topic, --group, --transactional-id or --cluster"
        )
    roles = [role for role, is_given in (("producer", producer), ("consumer", consumer)) if is_given]
    entries_by_pattern = {
        pattern: entries
        for pattern in patterns
        if (entries := entries_for(pattern, roles, principal_options, operations)) is not None
    }
    if action == "remove":
        remove_acls(cluster, entries_by_pattern, force)
    elif number not in (PATTERN_TYPES["literal"], PATTERN_TYPES["prefixed"]):
        raise CommandError(f"A '--resource-pattern-type' value of '{form}' is not valid when adding acls.")
    elif not all(entries_by_pattern.values()):
        raise CommandError("--add needs --allow-principal User:NAME or --deny-principal User:NAME")
    else:
        add_acls(cluster, entries_by_pattern)


def print_acls(cluster: Cluster, filters: Sequence[AclFilter], principals: Sequence[str]) -> None:
    for principal in principals or (None,):
        if principal is not None:
            print_lines(f"ACLs for principal `{principal}`")
        acls = {acl for each in filters for acl in describe_acls(cluster, each._replace(principal=principal))}
        for pattern, rows in groupby(sorted(acls), lambda acl: acl.pattern):
            print_entries(
                f"Current ACLs for resource `{pattern_text(pattern)}`:", [entry for _, entry in rows]
            )


def add_acls(cluster: Cluster, entries_by_pattern: Mapping[ResourcePattern, Sequence[AclEntry]]) -> None:
    for pattern, entries in entries_by_pattern.items():
        existing = {entry for _, entry in describe_acls(cluster, AclFilter(*pattern))}
        for entry in entries:
            if entry in existing:
                print_lines(
                    f"Acl (pattern={pattern_text(pattern)}, entry={entry_text(entry)}) already exists."
                )
        if new := [entry for entry in entries if entry not in existing]:
            create_acls(cluster, [Acl(pattern, entry) for entry in new])
            print_entries(f"Adding ACLs for resource `{pattern_text(pattern)}`: ", new)


def remove_acls(
    cluster: Cluster, entries_by_pattern: Mapping[ResourcePattern, Sequence[AclEntry]], force: bool
) -> None:
    """Remove the given entries. A pattern without entries loses all its ACLs."""
    for pattern, entries in entries_by_pattern.items():
        where = f"resource filter `{pattern_text(pattern)}`? (y/n)"
        filters = [AclFilter(*pattern)._replace(**entry._asdict()) for entry in entries]
        if not force:
            if entries:
                print_entries("Are you sure you want to remove ACLs: ", entries, f" from {where}")
            else:
                print_lines(f"Are you sure you want to delete all ACLs for {where}")
            if not read_confirmation():
                continue
        matching = {acl for each in filters or [AclFilter(*pattern)] for acl in describe_acls(cluster, each)}
        delete_acls(cluster, sorted(matching))


def read_confirmation() -> bool:
    """Read a confirmation from standard input, which can be a terminal or a pipe."""
    sys.stdout.flush()
    reply = sys.stdin.readline()
    if not reply:
        raise CommandError("no confirmation on standard input; add --force to skip it")
    return reply.strip().lower() == "y"


def entries_for(
    pattern: ResourcePattern,
    roles: Sequence[str],
    principal_options: PrincipalOptions,
    operation_names: Sequence[str],
) -> list[AclEntry] | None:
    """Return a resource's entries, or None if the roles ("producer", "consumer") need none for its type."""
    needed = {
        ("producer", ResourceType.TOPIC): (Operation.DESCRIBE, Operation.WRITE, Operation.CREATE),
        ("producer", ResourceType.TRANSACTIONAL_ID): (Operation.DESCRIBE, Operation.WRITE),
        ("producer", ResourceType.CLUSTER): (Operation.IDEMPOTENT_WRITE,),
        ("consumer", ResourceType.TOPIC): (Operation.READ, Operation.DESCRIBE),
        ("consumer", ResourceType.GROUP): (Operation.READ,),
    }
    kind = ResourceType(pattern.resource_type)
    if roles:
        operations = {int(each) for role in roles for each in needed.get((role, kind), ())}
        if not operations:
            return None
    else:
        operations = {operation_number(name) for name in operation_names} or {ALL}
        if not operations <= {ALL, *SUPPORTED_OPERATIONS[kind]}:
            known = ", ".join(["ALL", *(each.name for each in SUPPORTED_OPERATIONS[kind])])
            raise CommandError(f"ResourceType {kind.name} only supports operations [{known}]")
    return [
        AclEntry(":".join(parse_principal(principal)), host.strip(), operation, permission)
        for permission, principals, hosts in (
            (ALLOW, principal_options.allowed, principal_options.allowed_hosts),
            (DENY, principal_options.denied, principal_options.denied_hosts),
        )
        for principal in dict.fromkeys(principals)
        for host in dict.fromkeys(hosts or (WILDCARD_HOST,))
        for operation in sorted(operations)
    ]


def operation_number(operation: str) -> int:
    """Parse an operation such as DescribeConfigs or DESCRIBE_CONFIGS."""
    known = {word.replace("-", ""): number for word, number in OPERATIONS.items()}
    code = known.get(operation.strip().lower().replace("_", ""))
    if code is None:
        names = ", ".join(word.title().replace("-", "") for word in OPERATIONS)
        raise CommandError(f"--operation {operation}: use one of {names}")
    return code


def print_entries(heading: str, entries: Iterable[AclEntry], end: str = "") -> None:
    print_lines("\n".join([heading, *(f"\t{entry_text(entry)}" for entry in entries), end]))


def pattern_text(pattern: ResourcePattern) -> str:
    kind, form = (
        enum_name(RESOURCE_TYPES, pattern.resource_type),
        enum_name(PATTERN_TYPES, pattern.pattern_type),
    )
    return f"ResourcePattern(resourceType={kind}, name={pattern.name}, patternType={form})"


def entry_text(entry: AclEntry) -> str:
    operation, permission = enum_name(OPERATIONS, entry.operation), enum_name(PERMISSIONS, entry.permission)
    subject = f"principal={entry.principal}, host={entry.host}"
    return f"({subject}, operation={operation}, permissionType={permission})"


def enum_name(numbers: dict[str, int], number: int) -> str:
    return code_name(numbers, number).upper().replace("-", "_")
