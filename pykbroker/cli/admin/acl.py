"""`pykbroker acl`: list, add, remove and copy ACLs. Kafka counterpart: AclCommand."""

from __future__ import annotations

from pykbroker.base.text.words import pluralize
from pykbroker.cli.common.client_options import CLUSTER, OUTPUT, YES, Cluster, confirm, connect_cluster
from pykbroker.cli.common.command_tree import command_group
from pykbroker.cli.common.options import Options, argument, flag, option, options
from pykbroker.cli.common.tables import print_line, print_rows
from pykbroker.core.security.acls import (
    ANY,
    LITERAL,
    MATCH,
    PREFIXED,
    WILDCARD_HOST,
    WILDCARD_PRINCIPAL,
    AclEntry,
    AclFilter,
    ResourcePattern,
    parse_network,
)
from pykbroker.core.security.operations import SUPPORTED_OPERATIONS, AclOperation, ResourceType
from pykbroker.core.security.quota_entities import is_address
from pykbroker.tools.client.acl_requests import (
    CLUSTER_NAME,
    OPERATIONS,
    PERMISSIONS,
    Acl,
    acl_row,
    create_acls,
    delete_acls,
    describe_acls,
)
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.settings import read_client_settings
from wire.messages.streams_group_topology_description_update import (
    StreamsGroupTopologyDescriptionUpdateRequest,
)

OPERATION_NAMES = ["all", *(each.name.lower().replace("_", "-") for each in AclOperation)]
ACLS_PER_REQUEST = 1000  # A KRaft controller rejects a request that writes more than 10,000 records.


class AclSelection(Options):
    """The principal, operations and resources that a command line names."""

    user: str = argument()
    operations: tuple[str, ...] = argument("OPERATION...", required=False, choices=OPERATION_NAMES)
    topics: tuple[str, ...] = option("--topic NAME", "A topic, or '*' for all topics; may be repeated.")
    groups: tuple[str, ...] = option("--group NAME", "A group, or '*' for all groups; may be repeated.")
    transactional_ids: tuple[str, ...] = option(
        "--transactional-id ID", "A transactional ID; may be repeated."
    )
    of_cluster: bool = flag("The cluster resource.", "--cluster")
    prefix: bool = flag("Match the names as prefixes.")

    def patterns(self) -> list[ResourcePattern]:
        names = {
            ResourceType.TOPIC: self.topics,
            ResourceType.GROUP: self.groups,
            ResourceType.TRANSACTIONAL_ID: self.transactional_ids,
        }
        pattern_type = PREFIXED if self.prefix else LITERAL
        patterns = [
            ResourcePattern(kind, name, pattern_type) for kind, of_kind in names.items() for name in of_kind
        ]
        return (
            [*patterns, ResourcePattern(ResourceType.CLUSTER, CLUSTER_NAME)] if self.of_cluster else patterns
        )


class NewAcl(AclSelection):
    host: str | None = option(
        "ADDRESS", "Apply only to clients at this IP address or network (10.0.0.0/8). [any]"
    )


@command_group(
    "pykbroker acl allow reader read --topic orders",
    "pykbroker acl list",
    "pykbroker acl remove reader",
    default_command="list",
)
def acl() -> None:
    """List, add and remove ACLs (access control lists)."""


@acl.command("pykbroker acl list", "pykbroker acl list --user reader --output json", name="list")
def list_acls(
    user: str | None = option("NAME", "List only the ACLs of this user."),
    topic: str | None = option("NAME", "List only the ACLs that apply to this topic."),
    output: str = OUTPUT,
    cluster: Cluster = CLUSTER,
) -> None:
    """List ACLs."""
    acl_filter = AclFilter(principal=None if user is None else principal_of(user))
    if topic is not None:
        acl_filter = acl_filter._replace(resource_type=ResourceType.TOPIC, name=topic, pattern_type=MATCH)
    rows = [acl_row(each) for each in describe_acls(cluster, acl_filter._replace(operation=ANY))]
    print_rows(rows, output)
    if not rows and output == "table":
        print_line("No matching ACLs.")

    if acl_filter.principal not in (None, WILDCARD_PRINCIPAL):
        of_all_users = describe_acls(cluster, acl_filter._replace(principal=WILDCARD_PRINCIPAL))
        if of_all_users:
            count = pluralize(len(of_all_users), "ACL")
            print_notice(f"{user} also has the {count} of all users, which --user '*' lists.")


@acl.command(
    "pykbroker acl allow reader read --topic orders --group reports",
    "pykbroker acl allow writer write describe --topic shop- --prefix",
    "pykbroker acl allow CN=client all --topic '*'",
)
def allow(rule: NewAcl = options(NewAcl), cluster: Cluster = CLUSTER) -> None:
    """Add ACLs that allow operations.

    An OPERATION is one of Kafka's, in lower case: read, write, create, delete, alter, describe, cluster-action,
    describe-configs, alter-configs, idempotent-write, or all.
    """
    add_acls(cluster, "allow", rule)


@acl.command("pykbroker acl deny reader write --topic orders", "pykbroker acl deny '*' delete --topic '*'")
def deny(rule: NewAcl = options(NewAcl), cluster: Cluster = CLUSTER) -> None:
    """Add ACLs that deny operations.

    A deny ACL overrides every allow ACL. The operations are those of `pykbroker acl allow`.
    """
    add_acls(cluster, "deny", rule)


@acl.command("pykbroker acl remove reader", "pykbroker acl remove reader write --topic orders --yes")
def remove(
    selection: AclSelection = options(AclSelection), yes: bool = YES, cluster: Cluster = CLUSTER
) -> None:
    """Remove a user's ACLs.

    Give operations or resources to remove only the ACLs for these.
    """
    principal, patterns = principal_of(selection.user), selection.patterns()
    codes = {OPERATIONS[word] for word in selection.operations}
    matching = [
        each
        for each in describe_acls(cluster, AclFilter(principal=principal))
        if (not patterns or each.pattern in patterns) and (not codes or each.entry.operation in codes)
    ]
    if not matching:
        raise CommandError(f"{principal} has no matching ACL; `pykbroker acl list` lists the ACLs")
    print_rows([acl_row(each) for each in matching], "table")
    confirm(f"This removes {pluralize(len(matching), 'ACL')}. Continue?", yes)
    delete_acls(cluster, matching)


@acl.command("pykbroker acl copy --bootstrap-server old:9092 --to new:9092")
def copy(
    target: str = option("--to HOST:PORT", "Any broker of the cluster that gets the ACLs."),
    target_config: str | None = option("--to-command-config FILE", "Client settings for that cluster."),
    cluster: Cluster = CLUSTER,
) -> None:
    """Copy all ACLs to another cluster.

    The other cluster keeps the ACLs that it already has, so the command is safe to repeat.
    """
    acls = describe_acls(cluster, AclFilter())
    other = connect_cluster(target, read_client_settings(target_config))
    existing = set(describe_acls(other, AclFilter()))
    missing = [each for each in acls if each not in existing]
    for start in range(0, len(missing), ACLS_PER_REQUEST):
        create_acls(other, missing[start : start + ACLS_PER_REQUEST])
    print_line(
        f"Copied {pluralize(len(missing), 'ACL')} to {target}. Already there: {len(acls) - len(missing)}."
        f" Only there: {len(existing.difference(acls))}."
    )


def add_acls(cluster: Cluster, permission: str, rule: NewAcl) -> None:
    principal, operations, host = principal_of(rule.user), rule.operations, rule.host
    patterns = rule.patterns()
    if not operations:
        raise CommandError(f"give an operation after {rule.user}: {', '.join(OPERATION_NAMES)}", exit_code=2)
    if not principal.removeprefix("User:").strip():
        raise CommandError("give a user name, or '*' for all users", exit_code=2)
    if host is not None:
        check_host(cluster, host)
    if not patterns:
        raise CommandError("give a resource: --topic, --group, --transactional-id or --cluster", exit_code=2)
    for pattern in patterns:
        kind = ResourceType(pattern.resource_type)
        known = ["all", *(each.name.lower().replace("_", "-") for each in SUPPORTED_OPERATIONS[kind])]
        if invalid := [word for word in operations if word not in known]:
            resource = f"a {kind.name.lower().replace('_', ' ')}"
            raise CommandError(
                f"{invalid[0]} does not apply to {resource}; its operations are {', '.join(known)}",
                exit_code=2,
            )
    acls = [
        Acl(pattern, AclEntry(principal, host or WILDCARD_HOST, OPERATIONS[word], PERMISSIONS[permission]))
        for pattern in patterns
        for word in operations
    ]
    create_acls(cluster, acls)
    print_rows([acl_row(each) for each in acls], "table")


def check_host(cluster: Cluster, host: str) -> None:
    """Raise CommandError if an ACL with this host would never apply."""
    if "/" in host:
        try:
            parse_network(host)
        except ValueError as error:
            raise CommandError(f"--host: {error}", exit_code=2) from None
        # An older Kafka would store the network and match no client with it. This API came with the same release.
        if not cluster.supports(StreamsGroupTopologyDescriptionUpdateRequest):
            raise CommandError(
                f"--host {host}: a network needs pykbroker or Kafka 4.4, so the ACL would never apply; give each address",
                exit_code=2,
            )
    elif host != WILDCARD_HOST and not is_address(host):
        raise CommandError(
            f"{host!r} is not an IP address; brokers do not match host names, so the ACL would never apply",
            exit_code=2,
        )


def principal_of(user: str) -> str:
    """Return the principal for a user name: `alice` becomes `User:alice`."""
    return user if user.startswith("User:") else f"User:{user}"
