"""Fetch sessions that set idle partitions aside behave like the plain path, which reads and records all of them.

Each generated history runs on both. The responses, their times, the high watermarks and the ISR decisions must be equal.
"""

from contextlib import suppress
from itertools import count
from pathlib import PurePosixPath
from types import SimpleNamespace

import pytest
import trio
import trio.testing

from pykbroker.api.dispatch import Dispatcher
from pykbroker.api.fetching.reading import FetchPass
from pykbroker.errors import ApiError
from pykbroker.log.directories import move_switch
from pykbroker.server.partitions.follower_tracking import drop_isr_proposal, forget_dead_follower, propose_isr
from pykbroker.server.partitions.record_deletion import delete_records
from pykbroker.server.partitions.slow_pass import SlowPass
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.batches import records_in
from tests.support.clocks import TrioClock
from tests.support.handlers.dispatcher_client import DispatcherClient
from tests.support.handlers.handler_client import APIS_BY_NAME, decode_response, encode_request
from tests.support.handlers.storage_broker import StorageBroker, append_batch, topic
from tests.support.random_histories import run_history
from tests.support.seeds import seeded_random
from wire.messages.fetch import FetchPartition, FetchRequest, FetchTopic, ForgottenTopic, ReplicaState
from wire.records.batch import TRANSACTIONAL_BIT
from wire.records.markers import EndMarker

REPLICAS = {"alone": (0,), "replicated": (0, 1, 2)}
PARTITIONS = 4


class Fetcher:
    """A consumer or a follower that sends only the positions that have changed."""

    def __init__(self, history, version, isolation=0, replica_id=-1):
        self.broker = history.broker
        self.client = DispatcherClient(history.dispatcher, history.nursery)
        history.dispatcher._create_context(self.client).client.skips_idle_partitions = history.skips
        self.version = version
        self.isolation = isolation
        self.replica_id = replica_id
        self.session_id = 0
        self.epoch = 0
        self.offsets = {}
        self.sent = {}
        self.paused = None

    def key(self, topic, topic_id, index):
        return ("", topic_id, index) if self.version >= 13 else (topic, bytes(16), index)

    def send(self, **fields):
        if self.client.response is None:
            return
        wanted = {}
        for partition in self.broker.replicas:
            key = self.key(partition.topic, partition.topic_id, partition.index)
            if partition.index != self.paused and self.replica_id in (-1, *partition.replicas):
                offset = max(
                    partition.log_start_offset, min(self.offsets.get(key, 0), partition.log_end_offset)
                )
                wanted[key] = FetchPartition(
                    partition=partition.index,
                    current_leader_epoch=partition.leader_epoch,
                    fetch_offset=offset,
                    log_start_offset=partition.log_start_offset if self.replica_id >= 0 else -1,
                    partition_max_bytes=1000,
                )
        known = self.sent if self.epoch else {}
        if self.replica_id >= 0:
            epoch = self.broker.metadata.image.brokers[self.replica_id].epoch
            fields["replica_state"] = ReplicaState(self.replica_id, epoch)
        request = FetchRequest(
            session_id=self.session_id,
            session_epoch=self.epoch,
            isolation_level=self.isolation,
            topics=[
                FetchTopic(*key[:2], [entry]) for key, entry in wanted.items() if known.get(key) != entry
            ],
            forgotten_topics_data=[ForgottenTopic(*key[:2], [key[2]]) for key in known if key not in wanted],
            **fields,
        )
        self.sent = wanted
        self.client.send(encode_request(self.version, request))

    def receive(self):
        if not self.client.response:
            return None
        response = decode_response(APIS_BY_NAME["Fetch"], self.version, [self.client.response])
        self.client.response = b""
        self.session_id = response.session_id
        self.epoch = self.epoch + 1 if self.session_id else 0
        for each in response.responses:
            for row in each.partitions:
                for record in records_in(row.records or b""):
                    self.offsets[self.key(each.topic, each.topic_id, row.partition_index)] = record.offset + 1
        return response.error_code, response.responses


class History:
    def __init__(self, rng, nursery, skips):
        self.rng = rng
        self.nursery = nursery
        self.skips = skips
        self.denied = ()
        self.numbers = count(1)
        self.transcript = []
        self.broker = StorageBroker(
            PurePosixPath("/data"), dirs=2, files=MemoryDisk(), threads=InlineThreads(), clock=TrioClock()
        )
        self.broker.follower_caught_up = lambda _: None
        self.broker.client_authorizer = SimpleNamespace(
            allows=lambda *arguments: arguments[-1] not in self.denied,
            identify_permissions=lambda _: self.denied,
            log_denial=lambda *_: None,
        )
        self.register_again()
        for name in REPLICAS:
            self.create(name)
        self.dispatcher = Dispatcher(self.broker)
        self.fetchers = [Fetcher(self, 10), Fetcher(self, 12, isolation=1), Fetcher(self, 16, isolation=1)]
        self.fetchers += [Fetcher(self, 15, replica_id=follower) for follower in (1, 2)]

    def create(self, name):
        self.broker.set_topics(
            topic(name, PARTITIONS, replicas=REPLICAS[name], generation=next(self.numbers))
        )
        list(self.broker.replicas.open_deferred())

    def partition(self):
        return self.rng.choice(list(self.broker.replicas))

    def fetch(self):
        self.rng.choice(self.fetchers).send(
            max_wait_ms=self.rng.choice((0, 0, 500)),
            min_bytes=self.rng.choice((1, 1, 1, 100)),
            max_bytes=self.rng.choice((10**6, 10**6, 1)),
        )

    def append(self):
        with suppress(ApiError):
            append_batch(self.partition(), acks=1)

    def begin_or_end_transaction(self):
        with suppress(ApiError):
            for partition in self.broker.replicas:
                for producer_id in partition.log.producers.ongoing.values():
                    partition.append_marker(EndMarker(self.rng.random() < 0.5, 0), producer_id, 0, False)
                    return
            producer = {"producer_id": next(self.numbers), "producer_epoch": 0, "base_sequence": 0}
            append_batch(self.partition(), acks=1, attributes=TRANSACTIONAL_BIT, **producer)

    def pass_time(self):
        trio.lowlevel.current_clock().jump(self.rng.choice((1, 1, 16, 3600)))

    def delete_records(self):
        with suppress(ApiError):
            delete_records(self.partition(), -1)

    def elect(self):
        leader = self.rng.choice((0, 0, 0, 1))
        self.broker.update_partitions("replicated", leader=leader, leader_epoch=next(self.numbers))

    def change_isr(self):
        isr = self.rng.choice(((0, 1), (0, 1, 2)))
        self.broker.update_partitions("replicated", isr=isr, partition_epoch=next(self.numbers))

    def check_isrs(self):
        for partition in self.broker.replicas:
            self.transcript.append(propose_isr(partition, (1, 2)))
            drop_isr_proposal(partition)

    def register_again(self):
        image = self.broker.metadata.image
        registered = image.brokers[1]._replace(id=2, epoch=next(self.numbers))
        self.broker.metadata.swap(image._replace(brokers=image.brokers | {2: registered}))
        for partition in self.broker.replicas:
            forget_dead_follower(partition, 2)

    def suspend_or_resume(self):
        partition = self.broker.partition("replicated")
        if partition.is_leader:
            partition.doubt_leadership()
            partition.suspend()
        else:
            partition.confirm_leadership()

    def recreate(self):
        name = self.rng.choice(list(REPLICAS))
        self.broker.delete_topics(name)
        self.create(name)

    def move_log(self):
        partition = self.partition()
        dirs = self.broker.log_dirs
        (other,) = (each for each in dirs.dirs if (partition.topic, partition.index) not in each.logs)
        move = move_switch.begin(dirs, partition.log, other, self.rng.randbytes(16), 0)
        move.sync_topic_id()
        while move.step(0):
            pass
        partition.replace_log(move_switch.replace(dirs, move))

    def change_acls(self):
        self.denied = self.rng.choice(((), (), ("alone",)))

    def pause_partition(self):
        self.rng.choice(self.fetchers).paused = self.rng.choice((None, 0, 1))

    def evict_session(self):
        self.broker.fetches.sessions._remove(self.rng.choice(self.fetchers).session_id)

    def abandon_session(self):
        fetcher = self.rng.choice(self.fetchers)
        if fetcher.client.response is not None:
            fetcher.session_id = 0
            fetcher.epoch = 0

    def record(self):
        self.transcript += [fetcher.receive() for fetcher in self.fetchers]
        now_ms = self.broker.clock.monotonic_ms()
        for partition in self.broker.replicas:
            followers = partition.followers.followers.values() if partition.followers else ()
            states = [
                (each.last_seen_ms, each.keeps_up(partition.log_end_offset, now_ms, 30_000))
                for each in followers
            ]
            self.transcript.append((str(partition), partition.high_watermark, states))


def run(test, seed=0, skips=True):
    async def main():
        async with trio.open_nursery() as nursery:
            history = History(seeded_random(seed), nursery, skips)
            await test(history)
            nursery.cancel_scope.cancel()
        return history.transcript

    return trio.run(main, clock=trio.testing.MockClock())


@pytest.fixture
def read(monkeypatch):
    """The partitions that were read."""
    partitions = []
    read_partitions = FetchPass.read_partitions

    def record(fetch_pass, requested):
        partitions.extend(requested)
        return read_partitions(fetch_pass, requested)

    monkeypatch.setattr(FetchPass, "read_partitions", record)
    return partitions


@pytest.mark.slower(keep=2)
@pytest.mark.parametrize("seed", range(20))
def test_generated_history_matches_the_plain_path(seed, read):
    async def test(h):
        weights = {
            h.fetch: 120,
            h.append: 15,
            h.pass_time: 12,
            h.begin_or_end_transaction: 4,
            h.check_isrs: 4,
        }
        rare = [h.delete_records, h.elect, h.change_isr, h.register_again, h.suspend_or_resume, h.recreate]
        rare += [h.move_log, h.change_acls, h.pause_partition, h.evict_session, h.abandon_session]
        await run_history(h.rng, weights | dict.fromkeys(rare, 1), 1000, h.record)

    expected = run(test, seed, skips=False)
    plain_reads = len(read)
    read.clear()
    for entry, expected_entry in zip(run(test, seed), expected, strict=True):
        assert entry == expected_entry
    assert len(read) < 0.8 * plain_reads, "hardly any partition was idle"


def test_fetch_reads_only_the_partition_that_has_changed(read):
    async def test(h):
        consumer = h.fetchers[0]
        consumer.send()
        consumer.receive()
        read.clear()
        consumer.send(min_bytes=1, max_wait_ms=500)
        assert not any(any(each.waiters.fetches) for each in h.broker.replicas)
        append_batch(h.broker.partition("alone", 2))
        await trio.testing.wait_all_tasks_blocked()
        assert consumer.receive()
        assert [each.key for each in read] == [("alone", 2)]

    run(test)


def test_partition_is_idle_while_another_isr_member_lags(read):
    async def test(h):
        def fetch(follower, times):
            for _ in range(times):
                follower.send()
                response = follower.receive()
            return response

        healthy, lagging = h.fetchers[-2:]
        partition = h.broker.partition("replicated")
        append_batch(partition, acks=1)
        fetch(healthy, times=2)
        read.clear()
        fetch(healthy, times=1)
        assert partition.high_watermark == 0
        assert read == []

        fetch(lagging, times=2)
        _, (changed,) = fetch(healthy, times=1)
        assert [row.high_watermark for row in changed.partitions] == [1]

    run(test)


def test_slow_pass_turns_a_missed_notification_into_a_delay(monkeypatch):
    missed = []
    monkeypatch.setattr(SlowPass, "report_missed_change", missed.append)

    async def test(h):
        def replicate():
            for follower in h.fetchers[-2:] * 3:
                follower.send()
                follower.receive()

        replicate()
        partition = h.broker.partition("replicated")
        partition.log.watchers.clear()
        append_batch(partition)
        replicate()
        assert partition.high_watermark == 0
        trio.lowlevel.current_clock().jump(1)
        replicate()
        assert partition.high_watermark == 1
        assert missed == [partition, partition]

    run(test)
