"""A fetch that uses cached rows or skips idle partitions gets the same response as one that reads everything."""

from __future__ import annotations

import gc
import weakref
from collections import Counter
from contextlib import suppress
from pathlib import PurePosixPath
from random import Random
from types import SimpleNamespace
from typing import Any

import pytest
import trio
import trio.testing

from pykbroker.api.dispatch import Dispatcher
from pykbroker.api.fetching import cached as cached_fetch
from pykbroker.api.fetching.reading import FetchPass
from pykbroker.api.security.authorization import authorization_wrapper
from pykbroker.errors import ApiError
from pykbroker.server.partitions import fetch_cache
from pykbroker.server.partitions.follower_tracking import record_follower_fetch
from pykbroker.server.partitions.partition import Partition
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.handlers.dispatcher_client import DispatcherClient
from tests.support.handlers.fetch_requests import partitions_of
from tests.support.handlers.handler_client import (
    APIS_BY_NAME,
    decode_response,
    encode_request,
)
from tests.support.handlers.manual_poller import ManualPoller
from tests.support.handlers.storage_broker import NOW_MS, StorageBroker, append_batch, topic, topic_id
from tests.support.random_histories import run_history
from tests.support.seeds import seeded_random
from wire.errors import ErrorCode
from wire.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from wire.records.batch import TRANSACTIONAL_BIT
from wire.records.markers import EndMarker

REPLICAS = {"t": (0,), "replicated": (0, 1)}
PARTITIONS = 3
RACKS = ("", "rack0", "rack1", "elsewhere")  # The broker is in rack0, and its follower in rack1.


class Client(DispatcherClient):
    opened: list[Client] = []

    def __init__(self, dispatcher: Dispatcher, nursery: trio.Nursery) -> None:
        super().__init__(dispatcher, nursery)
        self.opened.append(self)


class History:
    """One broker, with a dispatcher that has the cache and one that has not."""

    def __init__(self, rng: Random, nursery: trio.Nursery, partitions: int = PARTITIONS) -> None:
        self.rng, self.nursery = rng, nursery
        self.clock: Any = trio.lowlevel.current_clock()
        broker: Any = StorageBroker(PurePosixPath("/data"), files=MemoryDisk(), threads=InlineThreads())
        self.broker = broker
        self.denied, self.generations, self.producer_ids = set(), Counter(), iter(range(10**6))
        broker.world = SimpleNamespace(
            threads=broker.threads, network=SimpleNamespace(translated_address=lambda *_: None)
        )
        broker.client_authorizer = SimpleNamespace(
            allows=lambda *arguments: arguments[-1] not in self.denied,
            log_denial=lambda *_: None,
            identify_permissions=lambda _: frozenset(self.denied),
        )
        broker.set_topics(*(topic(name, partitions, replicas=each) for name, each in REPLICAS.items()))
        self.fast = Dispatcher(broker, authorization_wrapper(broker.client_authorizer))
        self.slow = Dispatcher(
            broker, lambda bound: lambda ctx, request, handle=bound.handle: handle(ctx, request)
        )
        self.frames, self.waiting, self.idle, self.sessions = [], [], [], None
        self.waiting_frame = None

    def enable_rack_selector(self) -> None:
        replicas = self.broker.replicas
        replicas.options = replicas.options._replace(allows_follower_reads=True)
        for partition in replicas:
            partition.options = replicas.options

    def partition(self) -> Partition:
        return self.broker.partition(self.rng.choice([*REPLICAS]), self.rng.randrange(PARTITIONS))

    def append(self) -> None:
        with suppress(ApiError):
            append_batch(self.partition(), b"v" * self.rng.choice((1, 200, 20_000)), acks=1)

    def begin_or_end_transaction(self) -> None:
        partition = self.partition()
        with suppress(ApiError):
            for producer_id in partition.log.producers.ongoing.values():
                partition.append_marker(EndMarker(self.rng.random() < 0.7, 0), producer_id, 0, False)
                return
            producer = {"producer_id": next(self.producer_ids), "producer_epoch": 0, "base_sequence": 0}
            append_batch(partition, acks=1, attributes=TRANSACTIONAL_BIT, **producer)

    def replicate(self) -> None:
        for partition in self.broker.replicas:
            if partition.followers is not None:
                record_follower_fetch(partition, 1, partition.log_end_offset, 0, 1)
            elif not partition.is_leader and partition.high_watermark < partition.log_end_offset:
                partition.set_high_watermark(partition.log_end_offset)
                partition.wake_committed()

    def delete_records(self) -> None:
        partition = self.partition()
        partition.log.increment_log_start_offset(partition.high_watermark)

    def roll(self) -> None:
        log = self.partition().log
        log.roll_segment(log.log_end_offset, NOW_MS)

    def elect(self) -> None:
        epoch = self.broker.partition("replicated").leader_epoch + 1
        self.broker.update_partitions("replicated", leader=self.rng.choice((0, 0, 1)), leader_epoch=epoch)

    def recreate(self) -> None:
        self.broker.delete_topics("t")
        self.generations["t"] += 1
        self.broker.set_topics(topic("t", PARTITIONS, generation=self.generations["t"]))

    def change_acls(self) -> None:
        self.denied = self.rng.choice((set(), set(), {"t"}))

    def mostly(self, usual: Any, *others: Any) -> Any:
        return usual if self.rng.random() < 0.95 else self.rng.choice(others)

    def topics(self) -> list[FetchTopic]:
        def entry(name: str, index: int) -> FetchPartition:
            partition = self.broker.partition(name, index)
            end, epoch = partition.high_watermark, partition.leader_epoch
            offset = self.rng.choice((end, end, max(partition.log_start_offset, end - 2)))
            return FetchPartition(
                partition=self.mostly(index, 0, 9),
                current_leader_epoch=self.mostly(self.rng.choice((epoch, -1)), epoch - 1, epoch + 1, -2),
                fetch_offset=self.mostly(offset, 0, end + 1),
                last_fetched_epoch=self.mostly(-1, 0, epoch, -2),
                partition_max_bytes=self.mostly(self.rng.choice((100_000, 100_000, 20_100)), 0, -1, 100, 300),
                high_watermark=self.mostly(2**63 - 1, 0),
            )

        return [
            FetchTopic(
                name,
                topic_id(name, self.generations[name]),
                [entry(name, index) for index in self.rng.sample(range(PARTITIONS), self.mostly(2, 0, 1, 3))],
            )
            for name in self.rng.choice(
                (["t"], ["replicated"], [*REPLICAS], self.mostly(["t"], ["t", "t"], [*REPLICAS, "t"]))
            )
        ]

    def frame(self, max_wait_ms: int) -> bytes:
        request = FetchRequest(
            max_wait_ms=max_wait_ms,
            min_bytes=self.mostly(self.rng.choice((1, 1, 100, 500, 30_000)), 0, -1, 10**7),
            rack_id=self.rng.choice(RACKS),
            max_bytes=self.mostly(10**6, 0, 100, 300),
            isolation_level=self.mostly(self.rng.randrange(2), 2),
            topics=self.topics(),
        )
        frame = encode_request(self.rng.randint(9, FetchRequest.versions.last), request)
        return self.mostly(frame, frame[:-1], frame[:-20], frame + b"x")

    def send_to_both(self, frame: bytes) -> tuple[Client, Client]:
        if self.idle and self.rng.random() < 0.9:  # Its suspended waiter may have the same partitions.
            clients = self.idle.pop()
        else:
            clients = Client(self.fast, self.nursery), Client(self.slow, self.nursery)
        for client in clients:
            client.send(frame)
        return clients

    def change_request(self) -> None:
        self.frames = [*self.frames[-3:], self.frame(0)]

    def wait(self) -> None:
        if self.waiting_frame is None or self.rng.random() < 0.5:
            self.waiting_frame = self.frame(self.rng.choice((500, 1500)))
        self.waiting.append(self.send_to_both(self.waiting_frame))

    def pass_time(self) -> None:
        self.clock.jump(1)

    def create_sessions(self) -> None:
        request = FetchRequest(session_epoch=0, topics=self.topics())
        self.sessions = [self.broker.client.send(13, request).session_id for _ in range(2)]

    def check(self) -> None:
        idle, self.idle = self.idle, []
        for fast, slow in (*self.waiting, *map(self.send_to_both, self.frames)):
            assert fast.response == slow.response
        self.idle = idle
        self.idle += [each for each in self.waiting if each[0].response is not None]
        self.waiting = [each for each in self.waiting if each[0].response is None]
        sessions = [self.broker.fetches.sessions._sessions.get(each) for each in self.sessions or [0]]
        if all(sessions):
            for each in sessions[1].partitions.values():
                each.is_reported = False
            sessions[1].activate_all()
            fields = {"topics": self.mostly([], self.topics()), "isolation_level": self.mostly(1, 0)}
            fields["rack_id"] = self.mostly("rack1", *RACKS)
            skipping, reading = (
                self.broker.client.send(
                    13, FetchRequest(session_id=each.id, session_epoch=each.epoch, **fields)
                )
                for each in sessions
            )
            assert skipping.responses == reading.responses


def run(test: Any, seed: int = 0, partitions: int = PARTITIONS) -> None:
    async def main() -> None:
        async with trio.open_nursery() as nursery:
            history = History(seeded_random(seed), nursery, partitions)
            await test(history)
            nursery.cancel_scope.cancel()
        while Client.opened:
            Client.opened.pop().close()
        assert not any(any(each.waiters.fetches) for each in history.broker.replicas)

    trio.run(main, clock=trio.testing.MockClock())


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("seed", range(6))
def test_generated_history_matches_the_uncached_responses(seed: int) -> None:
    async def test(h: History) -> None:
        if seed % 2:
            h.enable_rack_selector()
        weights = {h.append: 8, h.change_request: 6, h.wait: 6, h.replicate: 4, h.begin_or_end_transaction: 3}
        rare = h.delete_records, h.roll, h.elect, h.recreate, h.change_acls, h.pass_time, h.create_sessions
        sizes = set()
        await run_history(
            h.rng,
            weights | dict.fromkeys(rare, 1),
            400,
            lambda: (h.check(), sizes.add(h.broker.fetches.cache.size)),
        )
        assert len(sizes) > 30, "the history hardly used the cache"

    run(test, seed)


def test_idle_session_without_a_current_leader_epoch_learns_of_a_divergence() -> None:
    async def test(h: History) -> None:
        append_batch(h.broker.partition("t"), acks=1)
        h.broker.update_partitions("t", leader_epoch=1)
        log_end = h.broker.partition("t").log_end_offset
        entry = FetchPartition(fetch_offset=log_end, last_fetched_epoch=1, partition_max_bytes=1000)
        request = FetchRequest(session_epoch=0, topics=[FetchTopic("t", topic_id("t"), [entry])])
        session_id = h.broker.client.send(13, request).session_id
        assert not h.broker.client.send(13, FetchRequest(session_id=session_id, session_epoch=1)).responses
        h.broker.update_partitions("t", leader_epoch=2)  # This replaces epoch 1, which has no records.
        response = h.broker.client.send(13, FetchRequest(session_id=session_id, session_epoch=2))
        assert [row.diverging_epoch.epoch for each in response.responses for row in each.partitions] == [0]

    run(test)


def request_of(indexes: Any, max_bytes: int = 1000, min_bytes: int = 1, **fields: Any) -> FetchRequest:
    entries = [FetchPartition(partition=index, partition_max_bytes=max_bytes) for index in indexes]
    return FetchRequest(min_bytes=min_bytes, topics=[FetchTopic("t", topic_id("t"), entries)], **fields)


def count_calls(monkeypatch: pytest.MonkeyPatch, owner: Any, name: str) -> list[Any]:
    calls, function = [], getattr(owner, name)

    def count_and_call(*arguments: Any, **options: Any) -> Any:
        calls.append(arguments[0])
        return function(*arguments, **options)

    monkeypatch.setattr(owner, name, count_and_call)
    return calls


def test_consumers_share_one_read_of_the_changed_partition_in_any_order(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def test(h: History) -> None:
        indexes = [*range(cached_fetch.MAX_READS + 50)]
        client = Client(h.fast, h.nursery)
        for _ in range(cached_fetch.UNCACHED_FETCHES + 2):  # One request may not read all of them.
            client.send(encode_request(16, request_of(indexes)))
            await trio.testing.wait_all_tasks_blocked()
        rows, reads = (
            count_calls(monkeypatch, cached_fetch, "row_of"),
            count_calls(monkeypatch, Partition, "read"),
        )
        append_batch(h.broker.partition("t", 7))
        for _ in range(3):
            h.rng.shuffle(indexes)
            frame = Client(h.fast, h.nursery).send(encode_request(16, request_of(indexes)))
            response = partitions_of(decode_response(APIS_BY_NAME["Fetch"], 16, [frame]))
            assert [(row.partition_index, bool(row.records)) for row in response] == [
                (i, i == 7) for i in indexes
            ]
        assert (len(rows), reads) == (1, [h.broker.partition("t", 7)])

    run(test, partitions=cached_fetch.MAX_READS + 50)


@pytest.mark.parametrize(
    ("has_selector", "leader", "topic_count", "fields"),
    [
        pytest.param(False, 0, 1, {"min_bytes": 1024}, id="min_bytes"),
        pytest.param(False, 0, 1, {"rack_id": "rack1"}, id="rack without a selector"),
        pytest.param(True, 0, 1, {"rack_id": "rack0"}, id="leader in the rack"),
        pytest.param(True, 1, 1, {"rack_id": "rack0"}, id="follower in the rack"),
        pytest.param(True, 0, 1, {"rack_id": "elsewhere"}, id="no replica in the rack"),
        pytest.param(False, 0, 150, {}, id="many topics"),
    ],
)
def test_ordinary_consumer_reads_no_unchanged_partition(
    monkeypatch, has_selector, leader, topic_count, fields
) -> None:
    async def test(h: History) -> None:
        if has_selector:
            h.enable_rack_selector()
        names = [f"topic{number}" for number in range(topic_count)]
        h.broker.set_topics(*(topic(name, replicas=(0, 1)) for name in names))
        h.broker.update_partitions(names[0], leader=leader, leader_epoch=1)
        topics = [
            FetchTopic(name, topic_id(name), [FetchPartition(partition_max_bytes=1000)]) for name in names
        ]
        frame = encode_request(16, FetchRequest(topics=topics, **({"min_bytes": 1} | fields)))
        fast, slow = h.send_to_both(frame)
        await trio.testing.wait_all_tasks_blocked()
        reads = count_calls(monkeypatch, Partition, "read")
        assert fast.send(frame) == slow.response
        assert reads == []

    run(test)


@pytest.mark.parametrize("reason", ["enough bytes", "cut-off batch", "end of a segment"])
def test_cached_fetch_waits_for_min_bytes_only_while_more_can_be_returned(monkeypatch, reason: str) -> None:
    async def test(h: History) -> None:
        handovers = count_calls(monkeypatch, cached_fetch.CachedFetch, "_pass_to_handler")
        partition = h.broker.partition("t")
        append_batch(partition)
        frame = encode_request(16, request_of([0], max_bytes=1000, min_bytes=500, max_wait_ms=30_000))
        fast, slow = h.send_to_both(frame)
        await trio.testing.wait_all_tasks_blocked()
        assert (fast.response, slow.response) == (None, None)
        assert fast.context.client.fetch_waiter is not None
        if reason == "end of a segment":
            partition.log.roll_segment(partition.log_end_offset, NOW_MS)
            fast, slow = h.send_to_both(frame)  # It finds the row from before the new segment.
        else:
            append_batch(partition, b"v" * (500 if reason == "enough bytes" else 2000))
        await trio.testing.wait_all_tasks_blocked()
        assert fast.response is not None
        assert fast.response == slow.response
        assert handovers == []

    run(test)


def test_cache_leaves_the_unread_bytes_of_many_partitions_to_the_handler(monkeypatch) -> None:
    async def test(h: History) -> None:
        for index in range(PARTITIONS):
            append_batch(h.broker.partition("t", index))
        frame = encode_request(16, request_of(range(PARTITIONS), min_bytes=10_000))
        cached_response = Client(h.fast, h.nursery).send(frame)
        monkeypatch.setattr(cached_fetch, "MAX_READS", PARTITIONS - 1)
        handler_reads = count_calls(monkeypatch, FetchPass, "read_partitions")
        assert Client(h.fast, h.nursery).send(frame) == cached_response
        assert len(handler_reads) == 1

    run(test)


@pytest.mark.parametrize("min_bytes", [100_000, 300_000])
def test_consumer_with_min_bytes_and_large_responses_skips_the_cache(monkeypatch, min_bytes: int) -> None:
    async def test(h: History) -> None:
        handovers = count_calls(monkeypatch, cached_fetch.CachedFetch, "_pass_to_handler")
        client = Client(h.fast, h.nursery)
        for index in range(PARTITIONS):
            partition = h.broker.partition("t", index)
            request = request_of([index], max_bytes=10**6, min_bytes=min_bytes, max_wait_ms=500)
            assert client.send(encode_request(16, request)) is None
            append_batch(partition, b"v" * 300_000)
            await trio.testing.wait_all_tasks_blocked()
            assert len(client.response) > 300_000
        assert len(handovers) == 1

    run(test)


def test_session_looks_only_at_the_changed_partition(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(h: History) -> None:
        session_id = h.broker.client.send(16, request_of(range(PARTITIONS), session_epoch=0)).session_id
        for epoch in 1, 2:
            h.broker.client.send(16, FetchRequest(session_id=session_id, session_epoch=epoch))
        lookups = count_calls(monkeypatch, h.broker.replicas, "partition_by_id")
        append_batch(h.broker.partition("t", 1))
        (row,) = partitions_of(h.broker.client.send(16, FetchRequest(session_id=session_id, session_epoch=3)))
        assert (row.partition_index, len(lookups)) == (1, 2)  # one to prepare it, and one to read it

    run(test)


def test_varied_requests_cannot_grow_the_cache(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fetch_cache, "MAX_CACHE_BYTES", 20_000)

    async def test(h: History) -> None:
        cache = h.broker.fetches.cache
        for max_bytes in range(100):
            Client(h.fast, h.nursery).send(encode_request(16, request_of(range(PARTITIONS), max_bytes)))
            assert 0 < sum(map(len, cache.tables.values())) * fetch_cache.OVERHEAD_BYTES < 20_000
        h.broker.delete_topics("t")
        assert (cache.size, cache.tables) == (0, {})

    run(test)


def test_each_waiting_request_of_a_connection_has_its_own_timeout() -> None:
    async def test(h: History) -> None:
        client = Client(h.fast, h.nursery)

        async def is_answered_after(seconds: float) -> bool:
            await trio.testing.wait_all_tasks_blocked()
            h.clock.jump(seconds)
            await trio.testing.wait_all_tasks_blocked()
            return client.response is not None

        for index, (first_ms, second_ms) in enumerate(((9000, 2000), (1000, 2000))):
            soon = []  # As in the poller's turn, so that the timer of the first request keeps running.
            client.poller.call_soon = lambda call, soon=soon: not soon.append(call)
            client.send(encode_request(16, request_of([index], max_wait_ms=first_ms)))
            assert not await is_answered_after(0)
            append_batch(h.broker.partition("t", index))
            soon.pop()(False)
            assert client.response is not None
            client.poller = ManualPoller()
            client.send(encode_request(16, request_of([2], max_wait_ms=second_ms)))
            assert not await is_answered_after(1.5)
            assert await is_answered_after(0.5)

    run(test)


def suspended_client(h: History) -> Client:
    """Return a client whose Fetch of two partitions has waited and got a record of partition 0."""
    client, soon = Client(h.fast, h.nursery), []
    client.poller.call_soon = lambda call: not soon.append(call)
    client.send(encode_request(16, request_of([0, 1], max_wait_ms=500)))
    append_batch(h.broker.partition("t", 0))
    soon.pop()(False)
    client.poller.call_soon, client.woken = lambda call: not soon.append(call), soon
    assert client.response
    return client


def test_next_fetch_of_the_same_partitions_reuses_the_waiter() -> None:
    async def test(h: History) -> None:
        client = suspended_client(h)
        waiter, request = client.context.client.fetch_waiter, request_of([1, 0], max_wait_ms=500)
        request.topics[0].partitions[1].fetch_offset = 1
        assert client.send(encode_request(16, request)) is None
        assert [*h.broker.partition("t", 1).waiters.fetches[0]] == [waiter]
        append_batch(h.broker.partition("t", 1))
        client.woken.pop()(False)
        rows = partitions_of(decode_response(APIS_BY_NAME["Fetch"], 16, [client.response]))
        assert [(row.partition_index, bool(row.records)) for row in rows] == [(1, True), (0, False)]

    run(test)


@pytest.mark.parametrize("event", ["appends", "deletion", "other partitions", "close"])
def test_suspended_waiter_leaves_its_partitions(event: str) -> None:
    async def test(h: History) -> None:
        client, partition = suspended_client(h), h.broker.partition("t", 1)
        assert any(partition.waiters.fetches)
        if event == "appends":
            for _ in range(3):
                append_batch(partition)
        elif event == "deletion":
            h.broker.delete_topics("t")
        elif event == "other partitions":
            client.send(encode_request(16, request_of([2], max_wait_ms=500)))
        else:
            client.close()
        assert not any(partition.waiters.fetches)
        assert not client.woken

    run(test)


def test_bug_in_a_waiting_fetch_becomes_an_error_response(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(h: History) -> None:
        client = Client(h.slow, h.nursery)
        client.send(encode_request(16, request_of([0], max_wait_ms=500)))
        monkeypatch.setattr(Partition, "read", None)
        append_batch(h.broker.partition())
        await trio.testing.wait_all_tasks_blocked()
        response = decode_response(APIS_BY_NAME["Fetch"], 16, [client.response])
        assert response.error_code == ErrorCode.UNKNOWN_SERVER_ERROR

    run(test)


def test_fetch_by_name_does_not_wait_for_a_replica_that_was_replaced() -> None:
    async def test(h: History) -> None:
        h.broker.partition("t", 0)
        clients = h.send_to_both(encode_request(12, request_of([0], max_wait_ms=30_000)))
        await trio.testing.wait_all_tasks_blocked()
        h.recreate()
        h.broker.partition("t", 0)
        await trio.testing.wait_all_tasks_blocked()
        assert [client.response is not None for client in clients] == [True, True]

    run(test)


def test_fetch_notices_a_replica_that_closes_between_its_read_and_its_wait() -> None:
    async def test(h: History) -> None:
        h.broker.partition("t", 0)
        clients = h.send_to_both(encode_request(16, request_of([0], max_wait_ms=30_000, session_epoch=0)))
        h.broker.delete_topics("t")
        await trio.testing.wait_all_tasks_blocked()
        assert [client.response is not None for client in clients] == [True, True]

    run(test)


def test_abandoned_session_does_not_keep_a_deleted_log_in_memory() -> None:
    async def test(h: History) -> None:
        session = h.broker.client.send(16, request_of([0], session_epoch=0)).session_id
        for epoch in 1, 2:
            assert not h.broker.client.send(
                16, FetchRequest(session_id=session, session_epoch=epoch)
            ).responses
        log = weakref.ref(h.broker.partition("t", 0).log)
        h.broker.delete_topics("t")
        gc.collect()
        assert log() is None
        (deleted,) = h.broker.client.send(16, FetchRequest(session_id=session, session_epoch=3)).responses
        assert deleted.partitions[0].error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION

    run(test)


@pytest.mark.parametrize("cached", [False, True])
@pytest.mark.parametrize("in_task", [False, True])
def test_idle_connection_does_not_keep_a_log_that_was_deleted_during_its_fetch(
    cached: bool, in_task: bool
) -> None:
    async def test(h: History) -> None:
        log = weakref.ref(h.broker.partition("t", 0).log)
        client = Client(h.fast, h.nursery)
        # A fetch that opens a session is never cached, and one of many partitions needs a task.
        indexes = range(60 if in_task else 1)
        client.send(
            encode_request(16, request_of(indexes, max_wait_ms=500, session_epoch=-1 if cached else 0))
        )
        await trio.testing.wait_all_tasks_blocked()
        assert client.response is None
        h.broker.delete_topics("t")
        await trio.testing.wait_all_tasks_blocked()
        assert client.response
        client.on_ended = client.on_expire = None  # A real connection does this when it responds.
        gc.collect()
        assert log() is None

    run(test, partitions=60)


def test_fetch_of_many_partitions_does_not_wait_if_the_connection_has_already_ended() -> None:
    async def test(h: History) -> None:
        client = Client(h.fast, h.nursery)
        client.ended, client.when_ended = True, lambda callback: callback()
        client.send(encode_request(16, request_of(range(60), max_wait_ms=30_000, session_epoch=0)))
        await trio.testing.wait_all_tasks_blocked()
        assert client.response

    run(test, partitions=60)


def test_fetch_notices_an_append_between_its_inline_read_and_its_task() -> None:
    async def test(h: History) -> None:
        for index in range(60):
            h.broker.partition("t", index)
        client = Client(h.slow, h.nursery)
        assert client.send(encode_request(16, request_of(range(60), max_wait_ms=30_000))) is None
        append_batch(h.broker.partition("t", 0))
        await trio.testing.wait_all_tasks_blocked()
        rows = partitions_of(decode_response(APIS_BY_NAME["Fetch"], 16, [client.response]))
        assert [bool(row.records) for row in rows] == [True] + [False] * 59

    run(test, partitions=60)
