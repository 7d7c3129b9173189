"""InitProducerId on a real metadata store: a producer ID is never allocated twice."""

from __future__ import annotations

from collections.abc import AsyncIterator, Coroutine
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from pykbroker.base.machine.files import DiskFiles
from pykbroker.errors import ApiError
from pykbroker.server.cluster.producer_ids import BLOCK_SIZE, MAX_PRODUCER_ID, PATH, ProducerIdManager
from tests.support.handlers.handler_client import HandlerClient, versions_of
from wire.errors import ErrorCode
from wire.messages.init_producer_id import InitProducerIdRequest
from zk.embedded import EmbeddedStore
from zk.errors import ConnectionLoss


@asynccontextmanager
async def open_store(path: Path) -> AsyncIterator[EmbeddedStore]:
    store = EmbeddedStore.open(str(path), now_ms=lambda: 1_700_000_000_000, files=DiskFiles())
    async with trio.open_nursery() as nursery:
        nursery.start_soon(store.database.run)
        yield store
        await store.close()
        nursery.cancel_scope.cancel()


def send(ids: ProducerIdManager, version: int = 4, **fields: Any) -> Any:
    """Send InitProducerId without a transactional ID. Return the response, or a coroutine if it must wait."""
    client = HandlerClient(SimpleNamespace(producer_ids=ids))
    return client.send(version, InitProducerIdRequest(transactional_id=None, **fields))


async def init(ids: ProducerIdManager, version: int = 4, **fields: Any) -> Any:
    response = send(ids, version, **fields)
    return await response if isinstance(response, Coroutine) else response


@pytest.mark.parametrize("version", versions_of("InitProducerId"))
async def test_each_producer_gets_its_own_id_at_epoch_0(tmp_path: Path, version: int) -> None:
    async with open_store(tmp_path) as store:
        ids = ProducerIdManager(store, 3)
        responses = [await init(ids, version) for _ in range(3)]
        assert [(each.error_code, each.producer_id, each.producer_epoch) for each in responses] == [
            (0, 0, 0),
            (0, 1, 0),
            (0, 2, 0),
        ]
        data, stat = await store.get(PATH)
        assert data == b'{"version":1,"broker":3,"block_start":"0","block_end":"999"}'
        assert stat.version == 1


async def test_second_id_of_a_block_needs_no_wait(tmp_path: Path) -> None:
    async with open_store(tmp_path) as store:
        ids = ProducerIdManager(store, 0)
        await init(ids)
        assert not isinstance(send(ids), Coroutine)


async def test_blocks_are_consecutive_and_not_reused_after_a_restart(tmp_path: Path) -> None:
    async with open_store(tmp_path) as store:
        ids = ProducerIdManager(store, 0)
        assert [await ids.next() for _ in range(BLOCK_SIZE + 1)] == list(range(BLOCK_SIZE + 1))
    async with open_store(tmp_path) as store:
        assert await ProducerIdManager(store, 0).next() == 2 * BLOCK_SIZE


async def test_brokers_that_share_a_store_never_allocate_the_same_id(tmp_path: Path) -> None:
    async with open_store(tmp_path) as store:
        brokers = [ProducerIdManager(store, number) for number in range(3)]
        allocated: list[int] = []

        async def allocate(ids: ProducerIdManager) -> None:
            for _ in range(BLOCK_SIZE + 10):
                allocated.append(await ids.next())

        async with trio.open_nursery() as nursery:
            for ids in brokers:
                nursery.start_soon(allocate, ids)
        assert len(set(allocated)) == len(allocated) == 3 * (BLOCK_SIZE + 10)
        assert max(allocated) < 6 * BLOCK_SIZE


async def test_concurrent_requests_allocate_one_block(tmp_path: Path) -> None:
    async with open_store(tmp_path) as store:
        ids = ProducerIdManager(store, 0)
        allocated: list[int] = []

        async def allocate() -> None:
            allocated.append(await ids.next())

        async with trio.open_nursery() as nursery:
            for _ in range(20):
                nursery.start_soon(allocate)
        assert sorted(allocated) == list(range(20))


async def test_allocation_continues_after_a_block_written_by_kafka(tmp_path: Path) -> None:
    async with open_store(tmp_path) as store:
        await store.create(PATH, b'{"block_end":"7999","version":1,"block_start":"7000","broker":1}')
        assert await ProducerIdManager(store, 0).next() == 8000


async def test_ids_are_not_reused_after_the_store_is_rolled_back(tmp_path: Path) -> None:
    now_ms = iter(range(1_700_000_000_000, 1_700_000_009_000, 1000))
    allocated: list[int] = []
    async with open_store(tmp_path) as store:
        for _ in range(3):
            allocated += [
                await ProducerIdManager(store, each, lambda: next(now_ms)).next() for each in range(2)
            ]
            await store.set(PATH, b'{"block_end":"7999","version":1,"block_start":"7000","broker":1}')
    assert sorted(set(allocated)) == allocated
    assert allocated[0] == 1_700_000_000_000 * BLOCK_SIZE


@pytest.mark.parametrize(
    "data",
    [b"nonsense", b"{}", b'{"block_end":"x"}', b"[1]", b'{"version":1,"block_end":"%d"}' % MAX_PRODUCER_ID],
)
async def test_invalid_or_exhausted_block_fails_and_is_left_unchanged(tmp_path: Path, data: bytes) -> None:
    async with open_store(tmp_path) as store:
        await store.create(PATH, data)
        with pytest.raises(ApiError) as raised:
            await ProducerIdManager(store, 0).next()
        assert raised.value.code == ErrorCode.UNKNOWN_SERVER_ERROR
        assert (await store.get(PATH))[0] == data


async def test_invalid_block_is_replaced_using_the_current_time(tmp_path: Path) -> None:
    async with open_store(tmp_path) as store:
        await store.create(PATH, b"x")
        ids = [await ProducerIdManager(store, each, lambda: 1_700_000_000_000).next() for each in range(2)]
        assert ids == [1_700_000_000_000 * BLOCK_SIZE, 1_700_000_000_001 * BLOCK_SIZE]


async def test_failing_store_is_retriable() -> None:
    class DisconnectedStore:
        async def get(self, path: str) -> None:
            raise ConnectionLoss(path)

    store: Any = DisconnectedStore()
    with pytest.raises(ApiError) as raised:
        await ProducerIdManager(store, 0).next()
    assert raised.value.code == ErrorCode.COORDINATOR_NOT_AVAILABLE
    assert raised.value.code.retriable


@pytest.mark.parametrize(("producer_id", "epoch"), [(5, -1), (-1, 5)])
async def test_producer_id_and_epoch_must_be_given_together(
    tmp_path: Path, producer_id: int, epoch: int
) -> None:
    async with open_store(tmp_path) as store:
        with pytest.raises(ApiError) as raised:
            await init(ProducerIdManager(store, 0), producer_id=producer_id, producer_epoch=epoch)
        assert raised.value.code == ErrorCode.INVALID_REQUEST


async def test_idempotent_producer_with_an_existing_id_gets_a_new_one(tmp_path: Path) -> None:
    """Kafka does the same, because an idempotent producer bumps its epoch by itself (KIP-360)."""
    async with open_store(tmp_path) as store:
        ids = ProducerIdManager(store, 0)
        await init(ids)
        response = await init(ids, producer_id=0, producer_epoch=3)
        assert (response.producer_id, response.producer_epoch) == (1, 0)
