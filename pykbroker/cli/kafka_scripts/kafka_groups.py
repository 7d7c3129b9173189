from __future__ import annotations

from pykbroker.cli.common.client_options import CLUSTER, Cluster
from pykbroker.cli.common.options import flag, option
from pykbroker.cli.kafka_scripts.script import print_rows, script
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.group_descriptions import list_all_groups

TYPES = ("classic", "consumer", "share", "streams")


@script("pykbroker kafka-groups --list", "pykbroker kafka-groups --list --share")
def kafka_groups(
    list_: bool = flag("List the groups."),
    kind: str | None = option(f"--group-type {'|'.join(TYPES)}"),
    protocol: str | None = option("NAME", "Only groups with this protocol, such as consumer or connect."),
    consumer: bool = flag("Only consumer groups, with either rebalance protocol."),
    share: bool = flag("Only share groups."),
    streams: bool = flag("Only streams groups."),
    cluster: Cluster = CLUSTER,
) -> None:
    """List groups of all types."""
    if not list_:
        raise CommandError("Command must include exactly one action: --list")
    if sum([kind is not None or protocol is not None, consumer, share, streams]) > 1:
        raise CommandError(
            "--consumer, --share and --streams cannot be combined with each other, --group-type or --protocol"
        )
    if kind is not None and kind.lower() not in TYPES:
        raise CommandError(f"--group-type must be a valid group type: {', '.join(TYPES)}")
    rows = [
        [row.name, row.type.capitalize(), row.protocol_type]
        for row in list_all_groups(cluster)
        if (kind is None or row.type == kind.lower())
        and (protocol is None or row.protocol_type == protocol)
        and (
            not consumer
            or row.type == "consumer"
            or (row.type == "classic" and row.protocol_type in ("consumer", ""))
        )
        and (not share or row.type == "share")
        and (not streams or row.type == "streams")
    ]
    print_rows(["GROUP", "TYPE", "PROTOCOL"], rows)
