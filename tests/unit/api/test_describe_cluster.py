"""DescribeCluster (KIP-700, KIP-919)."""

from __future__ import annotations

from pathlib import Path

import pytest

from pykbroker.core.cluster.image import BrokerImage, Endpoint
from tests.support.handlers.controller_broker import controller_client
from tests.support.handlers.handler_client import versions_of
from wire.errors import ErrorCode


@pytest.mark.parametrize("version", versions_of("DescribeCluster"))
async def test_brokers_and_controller_are_described_in_every_version(tmp_path: Path, version: int) -> None:
    other = BrokerImage(1, 0, (Endpoint("PLAINTEXT", "elsewhere", 9093),), "r1")
    async with controller_client(tmp_path, other_brokers=(other,)) as client:
        response = await client.call("DescribeCluster", version)
        assert (response.error_code, response.cluster_id) == (0, client.broker.cluster_id)
        assert response.controller_id == 0
        assert [(each.broker_id, each.host, each.port, each.rack) for each in response.brokers] == [
            (0, "127.0.0.7", 19092, None),
            (1, "elsewhere", 9093, "r1"),
        ]
        assert not any(each.is_fenced for each in response.brokers)
        assert response.cluster_authorized_operations == -(2**31)
        with_operations = await client.call(
            "DescribeCluster", version, include_cluster_authorized_operations=True
        )
        assert with_operations.cluster_authorized_operations == 8096


@pytest.mark.parametrize(
    ("endpoint_type", "code"),
    [(2, ErrorCode.MISMATCHED_ENDPOINT_TYPE), (9, ErrorCode.UNSUPPORTED_ENDPOINT_TYPE)],
)
async def test_endpoint_types_other_than_broker_are_rejected(
    tmp_path: Path, endpoint_type: int, code: ErrorCode
) -> None:
    async with controller_client(tmp_path) as client:
        response = await client.call("DescribeCluster", 1, endpoint_type=endpoint_type)
        assert response.error_code == code
        assert response.error_message


async def test_controller_without_the_clients_listener_is_not_reported(tmp_path: Path) -> None:
    async with controller_client(tmp_path) as client:
        client.broker.advertises = True
        client.connection.listener = "OTHER"
        response = await client.call("DescribeCluster", 2)
        assert (response.controller_id, list(response.brokers)) == (-1, [])
