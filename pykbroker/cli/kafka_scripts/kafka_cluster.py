from __future__ import annotations

from pykbroker.cli.common.client_options import Cluster, connection_options
from pykbroker.cli.common.options import argument, flag, option
from pykbroker.cli.common.tables import print_lines
from pykbroker.cli.kafka_scripts.kafka_broker_api_versions import print_api_versions
from pykbroker.cli.kafka_scripts.script import java_text, reject_unsupported, script
from pykbroker.tools.client.errors import CommandError, require_success
from wire.messages.describe_cluster import DescribeClusterRequest
from wire.messages.unregister_broker import UnregisterBrokerRequest

ACTIONS = ("cluster-id", "list-endpoints", "api-versions", "unregister")
UNSUPPORTED = {"unregister-controller": "not supported; use Kafka's own script for an Apache Kafka cluster"}


@script("pykbroker kafka-cluster cluster-id", "pykbroker kafka-cluster list-endpoints")
def kafka_cluster(
    action: str = argument(choices=[*ACTIONS, *UNSUPPORTED]),
    node: int | None = option("--id -i N", "The broker to unregister.", only_for="unregister"),
    include_fenced_brokers: bool = flag("Also list fenced brokers.", only_for="list-endpoints"),
    cluster: Cluster = connection_options("-b", "--config -c"),
) -> None:
    """Show the cluster ID, brokers or API versions."""
    reject_unsupported(action, UNSUPPORTED)
    if action == "api-versions":
        print_api_versions(cluster)
    elif action == "unregister":
        if node is None:
            raise CommandError("unregister needs --id N")
        unregister(cluster, node)
    else:
        describe_cluster(cluster, action == "list-endpoints", include_fenced_brokers)


def describe_cluster(cluster: Cluster, with_endpoints: bool, with_fenced: bool) -> None:
    request = DescribeClusterRequest(include_fenced_brokers=with_fenced)
    response = cluster.send(request, versions=(2 if with_fenced else 0, 2))
    require_success(response, "the cluster")
    if not with_endpoints:
        print_lines(f"Cluster ID: {response.cluster_id}")
        return
    width = max([10, *(len(each.host) for each in response.brokers)])
    print_lines(f"{'ID':<10} {'HOST':<{width}} {'PORT':<10} {'RACK':<10} {'STATE':<10} {'ENDPOINT_TYPE':<15}")
    for each in sorted(response.brokers, key=lambda each: each.broker_id):
        state = "fenced" if each.is_fenced else "unfenced"
        columns = f"{each.broker_id:<10} {each.host:<{width}} {each.port:<10} {java_text(each.rack):<10}"
        print_lines(f"{columns} {state:<10} {'broker':<15}")


def unregister(cluster: Cluster, node: int) -> None:
    """Unregister a broker. Only a KRaft cluster keeps the registration of a stopped one."""
    if not cluster.supports(UnregisterBrokerRequest):
        print_lines("The target cluster does not support the broker unregistration API.")
        return
    response = cluster.send_to_controller(UnregisterBrokerRequest(broker_id=node))
    require_success(response, f"broker {node}", "ALTER")
    print_lines(f"Broker {node} is no longer registered.")
