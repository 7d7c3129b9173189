from __future__ import annotations

from collections.abc import Mapping

from pykbroker.cli.common.client_options import CLUSTER, Cluster
from pykbroker.cli.common.tables import print_lines
from pykbroker.cli.kafka_scripts.script import java_text, script
from pykbroker.tools.client.errors import require_success
from wire.catalog import apis
from wire.messages.api_versions import ApiVersionsRequest
from wire.messages.metadata import MetadataRequest

Versions = tuple[int, int]


@script("pykbroker kafka-broker-api-versions")
def kafka_broker_api_versions(cluster: Cluster = CLUSTER) -> None:
    """List the API versions that each broker supports."""
    print_api_versions(cluster)


def print_api_versions(cluster: Cluster) -> None:
    known = {
        key: (repr(request).removesuffix("Request"), (request.versions.first, request.versions.last))
        for key, (request, _) in apis().items()
    }
    for broker in sorted(cluster.metadata(MetadataRequest(topics=[])).brokers, key=lambda each: each.node_id):
        response = cluster.send(ApiVersionsRequest(), broker.node_id, versions=(0, 2))
        require_success(response, f"broker {broker.node_id}")
        supported = {row.api_key: (row.min_version, row.max_version) for row in response.api_keys}
        heading = f"{broker.host}:{broker.port} (id: {broker.node_id} rack: {java_text(broker.rack)} isFenced: false)"
        print_lines(f"{heading} -> (\n{api_lines(supported, known)}\n)")


def api_lines(supported: Mapping[int, Versions], known: Mapping[int, tuple[str, Versions]]) -> str:
    """Format a broker's API versions. `known` has this program's name and versions for each API key."""
    lines = []
    for key in sorted({*supported, *known}):
        name, client_range = known.get(key, ("UNKNOWN", None))
        broker_range = supported.get(key)
        text = (
            "UNSUPPORTED"
            if broker_range is None
            else format_range(broker_range) + format_usable(broker_range, client_range)
        )
        lines.append(f"\t{name}({key}): {text}")
    return ",\n".join(lines)


def format_range(versions: Versions) -> str:
    lowest, highest = versions
    return str(lowest) if lowest == highest else f"{lowest} to {highest}"


def format_usable(broker_range: Versions, client_range: Versions | None) -> str:
    if client_range is None:
        return ""
    if broker_range[1] < client_range[0]:
        return " [unusable: node too old]"
    return (
        " [unusable: node too new]"
        if broker_range[0] > client_range[1]
        else f" [usable: {min(broker_range[1], client_range[1])}]"
    )
