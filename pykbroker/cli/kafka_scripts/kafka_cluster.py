from __future__ import annotations

from pykbroker.cli.asking import Cluster, brokers
from pykbroker.cli.kafka_scripts.script import java_text, refuse_action, script
from pykbroker.cli.options import argument, flag, option
from pykbroker.cli.tables import say_lines
from pykbroker.client.failure import Failed, require_success

ACTIONS = ("cluster-id", "list-endpoints", "api-versions", "unregister")
UNSUPPORTED = {"unregister-controller": "not supported; use Kafka's own script for an Apache Kafka cluster"}


@script("pykbroker kafka-cluster cluster-id", "pykbroker kafka-cluster list-endpoints")
def kafka_cluster(
    action: str = argument(among=[*ACTIONS, *UNSUPPORTED]),
    node: int | None = option("--id -i N", "The broker to unregister.", only_for="unregister"),
    include_fenced_brokers: bool = flag("Also list fenced brokers.", only_for="list-endpoints"),
    cluster: Cluster = brokers("-b", "--config -c"),
) -> None:
    """Show the cluster ID, brokers or API versions."""
    refuse_action(action, UNSUPPORTED)
    if action == "api-versions":
        from pykbroker.cli.kafka_scripts.kafka_broker_api_versions import tell_versions

        tell_versions(cluster)
    elif action == "unregister":
        if node is None:
            raise Failed("unregister needs --id N")
        unregister(cluster, node)
    else:
        describe_cluster(cluster, action == "list-endpoints", include_fenced_brokers)


def describe_cluster(cluster: Cluster, with_endpoints: bool, with_fenced: bool) -> None:
    from wire.messages.describe_cluster import DescribeClusterRequest

    request = DescribeClusterRequest(include_fenced_brokers=with_fenced)
    response = cluster.ask(request, versions=(2 if with_fenced else 0, 2))
    require_success(response, "the cluster")
    if not with_endpoints:
        say_lines(f"Cluster ID: {response.cluster_id}")
        return
    width = max([10, *(len(each.host) for each in response.brokers)])
    say_lines(f"{'ID':<10} {'HOST':<{width}} {'PORT':<10} {'RACK':<10} {'STATE':<10} {'ENDPOINT_TYPE':<15}")
    for each in sorted(response.brokers, key=lambda each: each.broker_id):
        state = "fenced" if each.is_fenced else "unfenced"
        columns = f"{each.broker_id:<10} {each.host:<{width}} {each.port:<10} {java_text(each.rack):<10}"
        say_lines(f"{columns} {state:<10} {'broker':<15}")


def unregister(cluster: Cluster, node: int) -> None:
    """Unregister a broker. Only a KRaft cluster keeps the registration of a stopped one."""
    from wire.messages.unregister_broker import UnregisterBrokerRequest

    if not cluster.serves(UnregisterBrokerRequest):
        say_lines("The target cluster does not support the broker unregistration API.")
        return
    response = cluster.ask_controller(UnregisterBrokerRequest(broker_id=node))
    require_success(response, f"broker {node}")
    say_lines(f"Broker {node} is no longer registered.")
