"""DescribeCluster (key 60): return the cluster ID, the controller and the brokers (KIP-700).

No broker is ever reported as fenced, because a registration disappears with its broker's session.

Versions: v1 adds endpoint_type, of which only brokers are supported (KIP-919). v2 can include fenced brokers (KIP-1073).
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.security.operations import CLUSTER_OPERATIONS
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.describe_cluster import (
    DescribeClusterBroker,
    DescribeClusterRequest,
    DescribeClusterResponse,
)

BROKERS = 1
CONTROLLERS = 2


@eager
async def handle(ctx: Context, request: DescribeClusterRequest) -> DescribeClusterResponse:
    if request.endpoint_type != BROKERS:
        raise _wrong_endpoint(ctx.version, request.endpoint_type)
    image = ctx.broker.metadata.image
    brokers = []
    for broker in image.brokers.values():
        endpoint = ctx.endpoint(broker.id)
        if endpoint is not None:
            brokers.append(
                DescribeClusterBroker(
                    broker_id=broker.id, host=endpoint[0], port=endpoint[1], rack=broker.rack
                )
            )
    controller_id = ctx.controller_id
    reachable = any(each.broker_id == controller_id for each in brokers)
    response = DescribeClusterResponse(
        cluster_id=image.cluster_id, controller_id=controller_id if reachable else -1, brokers=brokers
    )
    if request.include_cluster_authorized_operations:
        response.cluster_authorized_operations = CLUSTER_OPERATIONS
    return response


def _wrong_endpoint(version: int, endpoint_type: int) -> ApiError:
    if endpoint_type == CONTROLLERS:
        code = ErrorCode.MISMATCHED_ENDPOINT_TYPE
        message = (
            "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER."
            " This cluster has no separate controller endpoint; use endpoint type 1 (BROKER)."
        )
    else:
        code = ErrorCode.UNSUPPORTED_ENDPOINT_TYPE
        message = f"Unsupported endpoint type {endpoint_type}; use endpoint type 1 (BROKER)."
    return ApiError(ErrorCode.INVALID_REQUEST if version == 0 else code, message)
