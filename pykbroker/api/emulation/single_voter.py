"""The APIs that change a KRaft cluster's membership, for a standalone broker that emulates a KRaft release.

Such a broker is the only voter of a static quorum (kraft.version 0). The brokers of a cluster do not offer these APIs:
they cannot change the voters, and do not know the registrations of stopped brokers.
"""

from __future__ import annotations

from pykbroker.api.context import Context, Handler
from pykbroker.api.served_versions import ALTER, CLUSTER, Api
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.add_raft_voter import AddRaftVoterRequest
from wire.messages.remove_raft_voter import RemoveRaftVoterRequest
from wire.messages.unregister_broker import UnregisterBrokerRequest
from wire.messages.unregister_controller import UnregisterControllerRequest


async def change_voters(ctx: Context, request: AddRaftVoterRequest | RemoveRaftVoterRequest) -> None:
    """Reject the change with the error of a static quorum."""
    cluster_id = ctx.broker.metadata.image.cluster_id
    if request.cluster_id not in (None, cluster_id):
        raise ApiError(ErrorCode.INCONSISTENT_CLUSTER_ID, f"The ID of this cluster is {cluster_id}.")
    if request.voter_id < 0 or not any(request.voter_directory_id):
        raise ApiError(ErrorCode.INVALID_REQUEST, "A voter needs a node ID and a directory ID.")
    raise ApiError(ErrorCode.UNSUPPORTED_VERSION, "The voters cannot change because kraft.version is 0.")


async def unregister_broker(ctx: Context, request: UnregisterBrokerRequest) -> None:
    if request.broker_id == ctx.broker.id:
        raise ApiError(ErrorCode.INVALID_REQUEST, "The only broker of the cluster cannot be unregistered.")
    raise ApiError(ErrorCode.BROKER_ID_NOT_REGISTERED, f"Broker {request.broker_id} is not registered.")


async def unregister_controller(ctx: Context, request: UnregisterControllerRequest) -> None:
    if request.controller_id == ctx.broker.id:
        raise ApiError(ErrorCode.INVALID_REQUEST, "The active controller cannot be unregistered.")
    raise ApiError(
        ErrorCode.CONTROLLER_ID_NOT_REGISTERED, f"Controller {request.controller_id} is not registered."
    )


HANDLERS: dict[str, Handler] = {
    "UnregisterBroker": unregister_broker,
    "AddRaftVoter": change_voters,
    "RemoveRaftVoter": change_voters,
    "UnregisterController": unregister_controller,
}


class QuorumApi(Api):
    """An API whose handler is in this module."""

    __slots__ = ()

    def handler(self) -> tuple[Handler, None]:
        return HANDLERS[self.name], None


QUORUM_APIS = (
    QuorumApi("UnregisterBroker", 0, 0, ALTER.on(CLUSTER)),
    QuorumApi("AddRaftVoter", 0, 1, ALTER.on(CLUSTER)),
    QuorumApi("RemoveRaftVoter", 0, 0, ALTER.on(CLUSTER)),
    QuorumApi("UnregisterController", 0, 0, ALTER.on(CLUSTER)),
)
