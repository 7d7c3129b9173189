"""Build a Produce response from the rows that the appends have collected."""

from __future__ import annotations

from pykbroker.api.partitions.partition_results import node_endpoints
from pykbroker.api.producing.appender import Appender
from pykbroker.api.producing.errors import FIRST_VERSION_WITH_CURRENT_LEADER
from pykbroker.server.net.connection import Disconnect
from wire.errors import ErrorCode
from wire.messages.produce import NodeEndpoint, ProduceResponse

new_response = ProduceResponse.cls


def build_response(appender: Appender) -> ProduceResponse | None:
    """Return the response, or None for acks=0. Raises Disconnect if an append with acks=0 failed."""
    if appender.request.acks == 0:
        if appender.failures:
            name, row = appender.failures[0]
            record_failures(appender)
            raise Disconnect(
                f"its Produce with acks=0 failed: {name or 'a topic ID'}-{row.index}:"
                f" {ErrorCode(row.error_code).name}, {row.error_message}"
            )
        return None
    response = new_response()
    response.responses = appender.topics
    if appender.failures and appender.ctx.version >= FIRST_VERSION_WITH_CURRENT_LEADER:
        leaders = {
            row.current_leader.leader_id
            for _, row in appender.failures
            if row.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
        }
        response.node_endpoints = node_endpoints(appender.ctx, leaders, NodeEndpoint)
    return response


def record_failures(appender: Appender) -> None:
    """Add the errors to a test broker's request log, which otherwise takes them from the response."""
    if appender.ctx.recorded is not None:
        appender.ctx.recorded.record_errors(ProduceResponse(responses=appender.topics))
